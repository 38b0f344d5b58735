package pricelist

import (
	"strings"
	"time"

	"headroom/planner/catalog"
)

// azureItem is an entry of the Azure Retail Prices API, or a page of entries.
type azureItem struct {
	Items []azureItem

	CurrencyCode       string
	RetailPrice        float64 // per hour, or for the whole term of a reservation
	ArmRegionName      string
	Location           string
	ArmSkuName         string
	ServiceName        string
	ProductName        string
	SkuName            string
	Type               string
	ReservationTerm    string
	EffectiveStartDate string
	EffectiveEndDate   string
}

// readAzure reads the next item.
func (l *List) readAzure(w *jsonWalker) error {
	var item azureItem
	if err := w.Decode(&item); err != nil {
		return err
	}
	l.fileSource = "Azure Retail Prices API"
	for _, it := range append(item.Items, item) {
		if err := l.addAzure(&it); err != nil {
			return err
		}
	}
	return nil
}

// addAzure records the price of a Linux machine that applies today. The same size is also sold with
// Windows, as a Cloud Service, for development and at low priority.
func (l *List) addAzure(it *azureItem) error {
	product := strings.ToLower(strings.ReplaceAll(it.ProductName, " ", ""))
	today := l.cfg.Now.Format(time.DateOnly)
	day := func(s string) string { return s[:min(len(s), len(time.DateOnly))] }
	if it.ServiceName != "Virtual Machines" || it.ArmRegionName == "" || strings.Contains(it.SkuName, "Low Priority") ||
		strings.Contains(product, "windows") || strings.Contains(product, "cloudservices") ||
		day(it.EffectiveStartDate) > today || it.EffectiveEndDate != "" && day(it.EffectiveEndDate) < today {
		return nil
	}
	by, hours := catalog.OnDemand, 1.0
	switch {
	case it.Type == "Reservation" && it.ReservationTerm == "1 Year":
		by, hours = catalog.Reserved1Yr, hoursPerYear
	case it.Type == "Reservation" && it.ReservationTerm == "3 Years":
		by, hours = catalog.Reserved3Yr, 3*hoursPerYear
	case it.Type != "Consumption":
		return nil
	case strings.Contains(it.SkuName, "Spot"):
		by = catalog.Spot
	}
	t := l.find("azure", strings.TrimPrefix(it.ArmSkuName, "Standard_"), it.ArmRegionName, it.Location)
	if t == nil {
		return nil
	}
	key := priceKey{machineType: t, price: by}
	return l.add(key, price{usdPerHour: it.RetailPrice / hours, effectiveFrom: it.EffectiveStartDate}, it.CurrencyCode)
}
