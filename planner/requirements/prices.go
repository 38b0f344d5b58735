package requirements

import (
	"strings"

	"headroom/planner/catalog"
)

// AllProviders is the value of catalog.provider that compares all providers, whatever today.type is.
const AllProviders = "all"

// The keys of the costs that each server has besides its price.
const (
	KeyServerOverhead = "overhead-usd-per-server-month"
	KeyLicensePerNode = "license.usd-per-node-month"
)

// License is the price of a store's license, in US dollars a month.
type License struct {
	PerNode float64
	PerTB   float64 // for 10^12 bytes of records, without their replicas
	Store   string  // the store that needs the license; empty means every planned store
}

// For returns the license that applies to the named store.
func (l License) For(store string) License {
	if l.Store != "" && l.Store != store {
		return License{}
	}
	return l
}

// Priced reports whether the license costs anything.
func (l License) Priced() bool { return l.PerNode+l.PerTB > 0 }

func (r *Requirements) priceFields() []field {
	return markOptional(
		shortTextField("catalog.provider", catalog.ProviderName, &r.Provider),
		shortTextField("catalog.region", catalog.RegionName, &r.Region),
		floatField(KeyLicensePerNode, kindDollars, 1e9, &r.License.PerNode),
		floatField("license.usd-per-tb-month", kindDollars, 1e9, &r.License.PerTB),
		shortTextField("license.store", strings.ToLower, &r.License.Store),
		floatField(KeyServerOverhead, kindDollars, 1e9, &r.ServerOverhead),
	)
}

// shortTextField returns a field that holds a short name, which is normalized when it is set.
func shortTextField(name string, normal func(string) string, at *string) field {
	return textField(name, at, func(s string) (string, error) {
		s, err := maxLengthParser(64)(s)
		return normal(strings.TrimSpace(s)), err
	})
}
