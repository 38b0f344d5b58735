package plan

import (
	"cmp"
	"math"

	"headroom/planner/catalog"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// GiB is the unit in which providers bill storage and traffic, in bytes.
const GiB = 1 << 30

// billedTraffic is the traffic that a provider may bill, in GiB a month at all sites.
type billedTraffic struct {
	Replication, Clients, XDR float64
}

// trafficFactor returns the factor on the traffic that the rates of r would cause. Rates that were derived from a utilization
// are only a stand-in. Today's network use then sets the traffic. Without it, the traffic is unknown, and no bill includes it.
func trafficFactor(r *requirements.Requirements) float64 {
	switch {
	case r.KnowsRates():
		return 1
	case r.CurrentCluster.NetworkUsed == 0:
		return 0
	}
	return cmp.Or(r.NetworkFactor, 1)
}

// BilledTraffic returns the billable traffic of a layout. One site serves and ships each write, and every site replicates it
// internally.
func (d *Demand) BilledTraffic(load *trafficLoad, l Layout, k *Machine) billedTraffic {
	toMonthlyGiB := d.trafficFactor * planfile.HoursPerMonth * 3600 / GiB // converts bytes per second to GiB a month
	replication, clients := d.crossZoneBytes(load, &l, k)
	return billedTraffic{
		Replication: replication * d.Sites * toMonthlyGiB,
		Clients:     clients * toMonthlyGiB,
		// In a ring or chain, other sites forward the writes.
		XDR: load.shippedBytes * max(d.XDRTargets, d.Sites-1) * toMonthlyGiB,
	}
}

// Bill returns the bill of a layout. Its total is NaN if the machine's price is unknown.
func (d *Demand) Bill(f *trafficLoad, l Layout, k *Machine) planfile.Bill {
	t, hours := d.BilledTraffic(f, l, k), float64(l.Nodes)*d.Sites*planfile.HoursPerMonth
	b := planfile.Bill{Machines: hours * k.USDPerHour, Disks: hours * k.DiskUSDPerHour,
		Replication: t.Replication * k.ZonePrice, Clients: t.Clients * k.ZonePrice, XDR: t.XDR * k.XDRPrice}
	files := d.fileRequirement(k)
	b.Disks += files.price(l.Nodes, l.Copies) * d.Sites * planfile.HoursPerMonth
	if k.Managed { // the service bills neither replication nor licenses
		b.Replication = 0
	} else {
		b.Licenses = float64(l.Nodes)*d.Sites*d.Req.License.PerNode + d.BodyBytes/1e12*d.Req.License.PerTB
	}
	b.Witness = float64(l.Witnesses) * k.WitnessUSDPerHour * d.Sites * planfile.HoursPerMonth
	b.USDPerMonth = b.Machines + b.Witness + b.Disks + b.Traffic() + b.Licenses
	return b
}

// trafficPrices returns the dollars per GiB between zones and to other clusters. The
// requirements override the provider's prices, and a machine without a provider pays nothing.
func trafficPrices(t *catalog.MachineType, r *requirements.Traffic) (zone, xdr float64) {
	if p := t.TrafficPrices(); p != nil {
		zone, xdr = p.CrossZone, p.CrossRegion
	}
	if r.XDR != nil {
		xdr = *r.XDR
	}
	if r.CrossZone != nil {
		zone = *r.CrossZone
	}
	if r.RacksAreRegions {
		zone = xdr
	}
	return zone, xdr
}

// DiskPrice is the dollars per hour of a node's network disk. A disk that is not sized yet
// counts as free, which is a lower bound.
func DiskPrice(t *catalog.MachineType) float64 {
	if t.Volume == nil || t.Volume.Unsized {
		return 0
	}
	return t.Volume.USDPerMonth() / planfile.HoursPerMonth
}

// PriceTraffic sets the costs of a candidate other than its machines: the traffic under load f, the licenses, and the
// disks for snapshots and append-only files.
func (pl *Planner) PriceTraffic(c *Candidate, f *trafficLoad) {
	k := pl.MedianMachine(c.MachineType)

	// The bill for zero nodes has only the costs that do not depend on the node count.
	b := pl.MedianDemand.Bill(f, c.Layout.WithNodes(0), &k)
	c.FixedUSDPerHour, c.Sites = (b.Traffic()+b.Licenses)/planfile.HoursPerMonth, pl.MedianDemand.Sites
	c.files = pl.MedianDemand.fileRequirement(&k)
	c.overheadUSDPerHour = pl.Req.ServerOverhead / planfile.HoursPerMonth
	if !k.Managed {
		c.licenseUSDPerHour = pl.Req.License.PerNode / planfile.HoursPerMonth
	}
}

// nodePrice returns the dollars per hour that one more node at each site adds to the bill.
func (c *Candidate) nodePrice() float64 {
	return (c.MachineType.USDPerHour + DiskPrice(c.MachineType) + c.licenseUSDPerHour) * c.Sites
}

// TotalUSDPerHour is the whole bill in dollars per hour, NaN if the machine's price is unknown.
func (c *Candidate) TotalUSDPerHour() float64 {
	return c.billWithNodes(c.Layout.Nodes, DiskPrice(c.MachineType))
}

// Bill returns the itemized bill of a candidate, or nil if the machine's price is unknown.
func (pl *Planner) Bill(c *Candidate) *planfile.Bill {
	k := pl.MedianMachine(c.MachineType)
	b := pl.MedianDemand.Bill(&pl.MedianDemand.StatedLoad, c.Layout, &k)
	if math.IsNaN(b.USDPerMonth) {
		return nil
	}
	b.DerivedPrice = c.HasDerivedPrice()
	paysForTraffic := c.Layout.Racks > 1 && k.ZonePrice > 0 || pl.MedianDemand.XDRTargets > 0 && k.XDRPrice > 0
	b.LacksTraffic = paysForTraffic && pl.MedianDemand.trafficFactor == 0
	return &b
}

// ZeroIfNaN returns v, or 0 if v is NaN.
func ZeroIfNaN(v float64) float64 {
	if math.IsNaN(v) {
		return 0
	}
	return v
}
