package explain

import (
	"cmp"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/fact"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/store"
	"headroom/planner/store/registry"
	"headroom/workloads/display"
	"headroom/workloads/numeric"
)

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
func Price(usd float64, derived bool) string { return dollars(usd, derived).String() }

// dollars returns an amount that pays for servers. It is shown with the mark of MarkDerived.
func dollars(usd float64, derived bool) fact.Quantity {
	if derived {
		return fact.DerivedUSD.Of(usd)
	}
	return fact.USD.Of(usd)
}

// monthlyCost turns dollars per hour for the servers of a candidate into dollars a month.
func monthlyCost(c *plan.Candidate, usdPerHour float64) fact.Fact {
	if !numeric.IsFinite(usdPerHour) {
		return fact.New("bill:unknown")
	}
	return fact.New("bill:monthly", dollars(usdPerHour*planfile.HoursPerMonth, c.HasDerivedPrice()))
}

// BillItems lists the items that apply to a candidate, each with its arithmetic.
func BillItems(pl *plan.Planner, c *plan.Candidate) []planfile.BillItem {
	bill, t := pl.Bill(c), c.MachineType
	if bill == nil {
		return nil
	}
	servers := c.Layout.Nodes * int(c.Sites)
	var list []planfile.BillItem
	add := func(item, name string, usd float64, basis fact.Fact) {
		list = append(list, planfile.BillItem{Item: item, Name: name, USDPerMonth: usd, Basis: basis})
	}

	add("machines", "Servers", bill.Machines,
		fact.New("bill:servers", servers, t.MachineName(), MarkDerived("$", c.HasDerivedPrice()), t.USDPerHour, PriceName(t.BilledPriceType(pl.Req.Price))))
	if bill.Witness > 0 {
		add("witness", "Witness", bill.Witness, fact.New("bill:witness", t.Witness.Type, t.Witness.USDPerHour))
	}
	disk := describeFileDisk(c)
	if t.Volume != nil {
		disk = DescribeVolume(t.Volume)
	}
	if t.Volume != nil || bill.Disks > 0 {
		add("disks", "Network disks", bill.Disks, fact.New("bill:count", servers, disk))
	}
	if l := pl.Req.License; bill.Licenses > 0 {
		add("licenses", "Licenses", bill.Licenses,
			fact.New("bill:licenses", fact.Servers(servers), l.PerNode, pl.MedianDemand.BodyBytes/1e12, l.PerTB))
	}
	machine := pl.MedianMachine(t)
	traffic, statedPrices := pl.MedianDemand.BilledTraffic(&pl.MedianDemand.StatedLoad, c.Layout, &machine), &pl.Req.Traffic
	basis := func(gib, price float64) fact.Fact { return fact.New("bill:traffic", fact.Whole.Of(gib), price) }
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
func DescribeVolume(v *catalog.Volume) fact.Fact {
	return fact.New("disk:volume",
		v.Disk.Name, fact.Whole.Of(v.Bytes/plan.GiB), fact.Whole.Of(v.IOPS), fact.Whole.Of(v.BytesPerSec/1e6))
}

// ExcludedCosts lists the costs that the bill of a candidate does not include.
func ExcludedCosts(pl *plan.Planner, c *plan.Candidate) fact.List {
	list := deploymentOf(pl, c).ExcludedCosts
	isCloud, statedPrices := c.MachineType.TrafficPrices() != nil, &pl.Req.Traffic
	switch {
	case cmp.Or(pl.Bill(c), &planfile.Bill{}).LacksTraffic:
		list.Add("excluded:unknown_traffic")
	case c.Layout.Racks <= 1 && isCloud:
		list.Add("excluded:one_zone")
	}
	if pl.MedianDemand.XDRTargets > 0 && !isCloud && statedPrices.XDR == nil {
		list.Add("excluded:xdr")
	}
	if v, billed := c.FileVolume(); v != nil && !billed && !(c.MachineType.TotalDeviceBytes() >= v.Bytes) {
		list.Add("excluded:file_disk", describeFileDisk(c))
	}
	if c.Layout.Witnesses > 0 && c.MachineType.Witness.Type == "" {
		list.Add("excluded:witness")
	}
	if pl.MedianDemand.XDRTargets >= pl.MedianDemand.Sites {
		list.Add("excluded:xdr_targets")
	}

	// The servers are sized for the horizon, but the traffic is billed at the stated load.
	grown := *c
	pl.PriceTraffic(&grown, &pl.MedianDemand.LoadAfterGrowth)
	if grown.FixedUSDPerHour > c.FixedUSDPerHour {
		list = append(list, fact.New("excluded:traffic_growth",
			fact.Whole.Of((grown.FixedUSDPerHour-c.FixedUSDPerHour)*planfile.HoursPerMonth), pl.Req.HorizonMonths))
	}

	list.Add("excluded:operations")
	return list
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

// ReadZoneCondition names the setting without which SDK clients cause more traffic than the bill includes. It may be empty.
func ReadZoneCondition(p *planfile.Plan) string {
	best, r := p.Best(), p.Requirements
	if best == nil || best.Cost == nil || best.Cost.Clients < 1 || r == nil {
		return ""
	}
	if s, err := registry.Open(p.Store); err != nil || store.UsesRedisGateway(s, r) || !store.ChecksVersions(s, r) {
		return ""
	}
	return "The bill assumes that SDK clients set ReadZone."
}
