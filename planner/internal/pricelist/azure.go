package pricelist

import (
	"cmp"
	"regexp"
	"strings"
	"time"

	"headroom/planner/catalog"
)

// azureItem is an entry of the Azure Retail Prices API, a page of entries, or an error response.
type azureItem struct {
	Items          []azureItem
	NextPageLink   string
	Error, Message any

	CurrencyCode       string
	RetailPrice        float64 // per hour, or for the whole term of a reservation
	ArmRegionName      string
	Location           string
	ArmSkuName         string
	ServiceName        string
	ProductName        string
	SkuName            string
	MeterName          string
	Type               string
	ReservationTerm    string
	EffectiveStartDate string
	EffectiveEndDate   string
}

// readAzure reads the next item and adds it to the enclosing page.
func (l *List) readAzure(w *jsonWalker, enclosing *page) error {
	var item azureItem
	if err := w.decode(&item); err != nil {
		return err
	}
	l.fileSource = "Azure Retail Prices API"
	if item.Items == nil {
		if body := cmp.Or(item.Error, item.Message); body != nil {
			return l.errorResponse(body)
		}
		enclosing.add(&item)
		return l.addAzure(&item)
	}
	p := page{next: item.NextPageLink}
	for _, it := range item.Items {
		p.add(&it)
		if err := l.addAzure(&it); err != nil {
			return err
		}
	}
	return l.pages.add(p)
}

// redisProductPattern matches the products of both Redis services, in lower case and without spaces. The group is the tier.
var redisProductPattern = regexp.MustCompile(`^azure(?:managedredis-?|rediscache)([a-z]+)$`)

// typeName returns the catalog's name for the item's server, or "" unless the item prices one Linux machine or one cache node.
func (it *azureItem) typeName() string {
	product := strings.ToLower(strings.ReplaceAll(it.ProductName, " ", ""))

	// The meter "C1 Cache Instance" is one node. "C1 Cache" is a whole cache, which has one node only in the Basic tier.
	if match := redisProductPattern.FindStringSubmatch(product); match != nil {
		if match[1] == "basic" || strings.HasSuffix(it.MeterName, "Cache Instance") {
			return match[1] + "_" + it.SkuName
		}
		return ""
	}

	// The same size is also sold with Windows, as a Cloud Service and at low priority.
	isVariant := strings.Contains(product, "windows") || strings.Contains(product, "cloudservices") ||
		strings.Contains(it.SkuName, "Low Priority")
	if it.ServiceName != "Virtual Machines" || isVariant {
		return ""
	}
	return strings.TrimPrefix(it.ArmSkuName, "Standard_")
}

// addAzure records the price of a server, if it applies today.
func (l *List) addAzure(it *azureItem) error {
	name := it.typeName()
	today := l.cfg.Now.Format(time.DateOnly)
	day := func(s string) string { return s[:min(len(s), len(time.DateOnly))] }
	hasEnded := it.EffectiveEndDate != "" && day(it.EffectiveEndDate) < today
	if name == "" || it.ArmRegionName == "" || day(it.EffectiveStartDate) > today || hasEnded {
		return nil
	}

	priceType, hours := catalog.OnDemand, 1.0
	switch {
	case it.Type == "Reservation" && it.ReservationTerm == "1 Year":
		priceType, hours = catalog.Reserved1Yr, hoursPerYear
	case it.Type == "Reservation" && it.ReservationTerm == "3 Years":
		priceType, hours = catalog.Reserved3Yr, 3*hoursPerYear
	case it.Type != "Consumption":
		return nil
	case strings.Contains(it.SkuName, "Spot"):
		priceType = catalog.Spot
	}
	t := l.findType("azure", name, it.ArmRegionName, it.Location)
	if t == nil {
		return nil
	}
	key := priceKey{machineType: t, price: priceType}
	return l.addPrice(key, price{usdPerHour: it.RetailPrice / hours, effectiveFrom: it.EffectiveStartDate}, it.CurrencyCode)
}
