package catalog

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"strings"
)

// regionSchemes match each provider's regions and zones. The first group is the region.
var regionSchemes = []struct {
	provider string
	pattern  *regexp.Regexp
}{
	{"aws", regexp.MustCompile(`^([a-z]{2,4}(?:-[a-z]+)+-\d+)[a-z]?$`)},
	{"gcp", regexp.MustCompile(`^([a-z]+-[a-z]+\d+)(?:-[a-z])?$`)},
	{"azure", regexp.MustCompile(`^([a-z]*(?:north|south|east|west|central|usgov)[a-z]*\d?)(?:-\d)?$`)},
}

// parseRegion returns the code of a region, and the provider that spells its regions that way, if any.
func parseRegion(s string) (code, provider string) {
	s = strings.ToLower(s)
	for _, scheme := range regionSchemes {
		if m := scheme.pattern.FindStringSubmatch(strings.ReplaceAll(s, " ", "")); m != nil {
			return m[1], scheme.provider
		}
	}
	return s, ""
}

// RegionName returns the code of a region or of a zone's region, such as westeurope for "West Europe"
// and us-east-1 for us-east-1a. It returns other names in lower case.
func RegionName(s string) string {
	code, _ := parseRegion(s)
	return code
}

// RegionProvider returns the provider of a region from the types that are priced there, or else from the format of the
// region's name. The provider is empty for a region of the user's own machines. known is false if neither method
// identifies the region.
func RegionProvider(types []MachineType, region string) (provider string, known bool) {
	_, provider = parseRegion(region)
	for i := range types {
		if types[i].Region != "" && types[i].pricedIn(region) {
			return cmp.Or(types[i].Provider, provider), true
		}
	}
	return provider, provider != ""
}

// ShippedRegion returns the region of a provider's shipped prices, or "" if there are none.
func ShippedRegion(provider string) string {
	if types := shippedTypes()[provider]; len(types) > 0 {
		return types[0].Region
	}
	return ""
}

// pricedIn reports whether the type's prices apply in region, which must be normalized by RegionName. An empty region
// matches every type.
func (t *MachineType) pricedIn(region string) bool {
	return region == "" || t.Region == "" || t.Region == region || RegionName(t.Region) == region
}

// InRegion returns the type without its prices if they are for another region. Prices that state no
// region apply everywhere. An empty region changes nothing.
func (t MachineType) InRegion(region string) MachineType {
	if region == "" {
		return t
	}
	t.OtherRegion = !t.pricedIn(region)
	for _, c := range numericColumns {
		if c.isPrice && t.OtherRegion {
			*c.field(&t) = math.NaN()
		}
	}
	return t
}

// importCommand returns a shell command that downloads the prices of a provider's machines or managed
// service in a region, and the catalog file that it writes. Both are empty if no list can be imported.
func importCommand(provider, service, region string) (command, file string) {
	if _, owner := parseRegion(region); owner != provider {
		return "", ""
	}
	switch {
	case provider == "aws" && (service == "" || service == "ElastiCache"):
		command = "curl -fsS https://pricing.us-east-1.amazonaws.com/offers/v1.0/aws/" + PriceList(provider, service, region)
	case provider == "azure" && service == "":
		command = `url='https://prices.azure.com/api/retail/prices?$filter=serviceName+eq+%27Virtual+Machines%27` +
			`+and+armRegionName+eq+%27` + region + `%27'; while [ -n "$url" ] && page=$(curl -fsS --retry 5 "$url"); ` +
			`do printf %s "$page"; url=$(printf %s "$page" | jq -r 'select(.Count > 0).NextPageLink // empty'); done`
	case provider == "gcp" && service == "":
		command = "curl -fsSL https://github.com/Cyclenerd/google-cloud-pricing-cost-calculator/raw/master/pricing.yml"
	default:
		return "", ""
	}
	file = strings.ToLower(cmp.Or(service, provider)) + "-" + region + ".csv"
	return fmt.Sprintf("%s | headroom-planner catalog import - --region %s -o %s", command, region, file), file
}

// MissingPricesError reports that the catalogs lack prices for the required region.
type MissingPricesError struct {
	Provider, Region string
	Services         []string // the missing price lists; "" stands for the provider's plain machines
}

// Error says how to get the prices.
func (e *MissingPricesError) Error() string {
	var commands, flags string
	var titles []string
	for _, service := range e.Services {
		titles = append(titles, priceListTitle(e.Provider, service))
		if command, file := importCommand(e.Provider, service, e.Region); command != "" {
			commands += "\n  " + command
			flags += " --catalog " + file
		}
	}
	text := fmt.Sprintf("catalog.region: the catalogs have no prices of %s in %s", strings.Join(titles, " or "), e.Region)
	if commands == "" {
		return text + "; add a --catalog with the columns type, region and od_usd_h"
	}
	return fmt.Sprintf("%s. Import them:%s\nThen add%s. To plan with the shipped prices instead, use --region %s",
		text, commands, flags, ShippedRegion(e.Provider))
}

func priceListTitle(provider, service string) string {
	return cmp.Or(service, strings.TrimSpace(ProviderTitle(provider)+" servers"))
}

// MissingPricesWarning says that a plan leaves out a provider's machines or service, and how to add them.
func MissingPricesWarning(provider, service, region string) string {
	text := fmt.Sprintf("the plan leaves out %s, for lack of prices in %s", priceListTitle(provider, service), region)
	if command, _ := importCommand(provider, service, region); command != "" {
		text += "; import them with: " + command
	}
	return text
}
