package explain

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/store/registry"
	"headroom/workloads/display"
	"headroom/workloads/numeric"
)

// writeCost writes the cost section of the summary.
func writeCost(pl *plan.Planner, s *summaryBuilder, p *planfile.Plan, candidates []plan.Candidate) {
	s.add(describeTotalCost(pl, &candidates[0])+".", missingPriceText(p))
	if len(p.CostItems) > 1 {
		for _, item := range p.CostItems {
			isDerived := item.Item == "machines" && candidates[0].HasDerivedPrice()
			s.addf("%s: %s (%s).", item.Name, Price(item.USDPerMonth, isDerived), item.Basis)
		}
	}
	section := &(*s)[len(*s)-1]
	section.Lines = append(section.Lines, planfile.Notef(planfile.CodeDetail, "Not included: %s.", strings.Join(p.CostExcluded, "; ")))
	s.add(unpricedTypesText(candidates), describeCheapest(p, candidates), describeOtherProviders(p), DescribeManagedOffer(p))
	if today := p.Option(planfile.OptionCurrent); today != nil {
		s.add(compareWithCurrent(&p.Options[0], today))
	}
	s.add(uncheckedTypeText(candidates))
}

func describeTotalCost(pl *plan.Planner, c *plan.Candidate) string {
	contract := priceTypeSuffixes[c.MachineType.BilledPriceType(pl.Req.Price)]
	if math.IsNaN(c.TotalUSDPerHour()) {
		return "The price is unknown. Give your price in a catalog file (--catalog)"
	}
	hourly := MarkDerived(fmt.Sprintf("$%.2f", c.TotalUSDPerHour()), c.HasDerivedPrice())
	text := fmt.Sprintf("Total: %s (%s an hour)%s", formatMonthly(c, c.TotalUSDPerHour()), hourly, contract)
	if where := ProviderAndRegion(c.MachineType.Provider, c.MachineType.Region); where != "" {
		text += ", on " + where
	}
	if c.Sites > 1 {
		text += fmt.Sprintf(", for all %.0f sites", c.Sites)
	}
	if c.FixedUSDPerHour == 0 && pl.Bill(c).Disks == 0 && c.Layout.Racks == 1 && !pl.Req.License.Priced() {
		text += ", for servers only"
	}
	return text
}

// DerivedPriceNote explains the mark of MarkDerived.
const DerivedPriceNote = "~ marks a price that is derived from other prices; your own catalog can replace it."

// MarkDerived puts a tilde before an amount if it rests on a derived price.
func MarkDerived(amount string, derived bool) string {
	if derived {
		return "~" + amount
	}
	return amount
}

// Price formats dollars that pay for servers, with the mark of MarkDerived.
func Price(usd float64, derived bool) string { return MarkDerived(display.Dollars(usd), derived) }

// formatMonthly formats dollars per hour for the servers of a candidate as dollars a month.
func formatMonthly(c *plan.Candidate, usdPerHour float64) string {
	return monthlyBill(numeric.FiniteOrNil(usdPerHour*planfile.HoursPerMonth), c.HasDerivedPrice())
}

// describeCluster names the servers of a candidate, their zones and the replication factor.
func describeCluster(c *plan.Candidate) string {
	text := fmt.Sprintf("%d x %s%s, replication factor %d", c.Layout.Nodes, c.MachineType.Name, placementText(c), c.Layout.Copies)
	if c.Layout.Witnesses > 0 {
		text += ", " + witnessText(c.Layout.Racks)
	}
	return text
}

// placementText returns a phrase such as " in 3 zones", or "" for a single zone.
func placementText(c *plan.Candidate) string {
	if c.Layout.Racks <= 1 {
		return ""
	}
	return " in " + formatZones(c.Layout.Racks)
}

// unpricedTypesText says how many types could not be ranked because their price is unknown.
func unpricedTypesText(candidates []plan.Candidate) string {
	all, unknown := map[string]bool{}, map[string]bool{}
	for i := range candidates {
		k := candidates[i].MachineType
		all[k.MachineName()] = true
		if math.IsNaN(k.USDPerHour) {
			unknown[k.MachineName()] = true
		}
	}
	if len(unknown) == 0 || math.IsNaN(candidates[0].MachineType.USDPerHour) {
		return ""
	}
	return fmt.Sprintf("Not ranked: %d of %s without a published price. Add their prices with --catalog.",
		len(unknown), display.Plural(len(all), "server type"))
}

// uncheckedTypeText warns that the recommended type's catalog row was not checked against the provider's page, and
// names the cheapest type with a checked row.
func uncheckedTypeText(candidates []plan.Candidate) string {
	if candidates[0].MachineType.Confidence != catalog.Uncertain {
		return ""
	}
	text := fmt.Sprintf("The specifications of %s were not checked against its provider's page (%s)",
		candidates[0].MachineType.Name, candidates[0].MachineType.Source)
	i := slices.IndexFunc(candidates, func(c plan.Candidate) bool { return c.Feasible && c.MachineType.Confidence != catalog.Uncertain })
	if i < 0 {
		return text + ", and no checked type meets the requirements."
	}
	c := &candidates[i]
	return fmt.Sprintf("%s; the cheapest checked option is %s, for %s.", text, describeCluster(c), formatMonthly(c, c.TotalUSDPerHour()))
}

// priceTypeSuffixes names each price type after an amount. The on-demand price has no suffix.
var priceTypeSuffixes = map[catalog.PriceType]string{
	catalog.Reserved1Yr: ", reserved for one year", catalog.Reserved3Yr: ", reserved for three years", catalog.Spot: ", as spot servers",
}

// BillItems lists the items that apply to a candidate, each with its arithmetic.
func BillItems(pl *plan.Planner, c *plan.Candidate) []planfile.BillItem {
	bill, t := pl.Bill(c), c.MachineType
	if bill == nil {
		return nil
	}
	servers := c.Layout.Nodes * int(c.Sites)
	hourly := MarkDerived(fmt.Sprintf("$%.4g", t.USDPerHour), c.HasDerivedPrice())
	var list []planfile.BillItem
	add := func(item, name string, usd float64, basis string) {
		list = append(list, planfile.BillItem{Item: item, Name: name, USDPerMonth: usd, Basis: basis})
	}

	add("machines", "Servers", bill.Machines,
		fmt.Sprintf("%d x %s at %s an hour%s", servers, t.MachineName(), hourly, priceTypeSuffixes[t.BilledPriceType(pl.Req.Price)]))
	if bill.Witness > 0 {
		add("witness", "Witness", bill.Witness, fmt.Sprintf("1 x %s at $%.4g an hour", t.Witness.Type, t.Witness.USDPerHour))
	}
	disk := describeFileDisk(c)
	if t.Volume != nil {
		disk = DescribeVolume(t.Volume)
	}
	if t.Volume != nil || bill.Disks > 0 {
		add("disks", "Network disks", bill.Disks, fmt.Sprintf("%d x %s", servers, disk))
	}
	if l := pl.Req.License; bill.Licenses > 0 {
		add("licenses", "Licenses", bill.Licenses,
			fmt.Sprintf("%s at $%g, and %.3g TB at $%g", FormatServers(servers), l.PerNode, pl.MedianDemand.BodyBytes/1e12, l.PerTB))
	}
	machine := pl.MedianMachine(t)
	traffic, statedPrices := pl.MedianDemand.BilledTraffic(&pl.MedianDemand.StatedLoad, c.Layout, &machine), &pl.Req.Traffic
	basis := func(gib, price float64) string { return fmt.Sprintf("%s GiB at $%.4g", display.Thousands(gib), price) }
	if c.Layout.Racks > 1 && (t.TrafficPrices() != nil || statedPrices.CrossZone != nil) {
		if !t.Managed() {
			add("cross_zone_replication", "Cross-zone replication", bill.Replication,
				basis(traffic.Replication, machine.ZonePrice))
		}
		add("cross_zone_clients", "Cross-zone client traffic", bill.Clients, basis(traffic.Clients, machine.ZonePrice))
	}
	if pl.MedianDemand.XDRTargets > 0 && (t.TrafficPrices() != nil || statedPrices.XDR != nil) {
		add("xdr", "XDR traffic", bill.XDR, basis(traffic.XDR, machine.XDRPrice))
	}
	return list
}

// UnpricedLicense warns that the cost of a plan excludes the store's license. It returns "" if the store needs no
// license, or if the cost includes the license.
func UnpricedLicense(p *planfile.Plan) string {
	s, err := registry.Open(p.Store)
	if err != nil || !s.Traits().HasPaidEdition || p.Best() == nil || p.Requirements == nil ||
		p.Requirements.License.For(s.ID().Name).Priced() {
		return ""
	}
	return "The cost of " + p.Store.Title() + " excludes licenses; the license keys of the requirements add them."
}

// DescribeVolume describes a network disk.
func DescribeVolume(v *catalog.Volume) string {
	return fmt.Sprintf("%s of %s GiB, %s IOPS, %s MB/s",
		v.Disk.Name, display.Thousands(v.Bytes/plan.GiB), display.Thousands(v.IOPS), display.Thousands(v.BytesPerSec/1e6))
}

// ExcludedCosts lists the costs that the bill of a candidate does not include.
func ExcludedCosts(pl *plan.Planner, c *plan.Candidate) []string {
	list := deploymentOf(pl, c).ExcludedCosts
	isCloud, statedPrices := c.MachineType.TrafficPrices() != nil, &pl.Req.Traffic
	switch zoned := c.Layout.Racks > 1; {
	case cmp.Or(pl.Bill(c), &planfile.Bill{}).LacksTraffic:
		list = append(list, "traffic between zones or sites, whose amount is unknown")
	case zoned && !isCloud && statedPrices.CrossZone == nil:
		list = append(list, "traffic between zones, which is free in your own data center")
	case !zoned && isCloud:
		list = append(list, "cross-zone traffic, because servers and clients are assumed to be in one zone")
	}
	if pl.MedianDemand.XDRTargets > 0 && !isCloud && statedPrices.XDR == nil {
		list = append(list, "XDR traffic, whose price is unknown")
	}
	if v, billed := c.FileVolume(); v != nil && !billed && !(c.MachineType.TotalDeviceBytes() >= v.Bytes) {
		list = append(list, describeFileDisk(c)+" on each server")
	}
	if c.Layout.Witnesses > 0 && c.MachineType.Witness.Type == "" {
		list = append(list, "the witness, whose price is unknown")
	}
	if pl.MedianDemand.XDRTargets >= pl.MedianDemand.Sites {
		list = append(list, "XDR target clusters beyond redundancy.sites")
	}

	// The servers are sized for the horizon, but the traffic is billed at the stated load.
	grown := *c
	pl.PriceTraffic(&grown, &pl.MedianDemand.LoadAfterGrowth)
	if grown.FixedUSDPerHour > c.FixedUSDPerHour {
		list = append(list, fmt.Sprintf("growth in traffic, which adds $%s a month by month %.0f",
			display.Thousands((grown.FixedUSDPerHour-c.FixedUSDPerHour)*planfile.HoursPerMonth), pl.Req.HorizonMonths))
	}

	traffic := "Internet traffic"
	if pl.Replicates() {
		traffic = "heartbeat, rebalancing and Internet traffic"
	}
	return append(list, traffic, "boot disks, backups and monitoring",
		"client machines and load balancers", "tax, support plans, discounts and staff")
}

var priceNames = map[catalog.PriceType]string{catalog.OnDemand: "on demand", catalog.Reserved1Yr: "reserved 1 year",
	catalog.Reserved3Yr: "reserved 3 years", catalog.Spot: "spot"}

// PriceName names a price type.
func PriceName(p catalog.PriceType) string { return cmp.Or(priceNames[p], string(p)) }

// PriceTerms names the region, the price type, the zones and the traffic of the recommended bill. It is empty without a bill.
func PriceTerms(best *planfile.Candidate, m Medium) string {
	if best == nil || best.Cost == nil {
		return ""
	}

	var terms sentences
	terms.addIf(best.Provider != "", "%s", ProviderAndRegion(best.Provider, best.Region))
	terms.addIf(best.Provider != "" && best.Price != "", "%s", PriceName(best.Price))
	terms = append(terms, formatZones(max(best.Racks, 1)))
	terms.addIf(best.Cost.Traffic() >= 1, "with %s of traffic", display.Dollars(best.Cost.Traffic()))
	terms.addIf(best.Cost.LacksTraffic, "without traffic, which is unknown and may exceed the servers' price%s", m.flagsSuffix("--network"))
	return "Prices: " + strings.Join(terms, ", ") + "."
}
