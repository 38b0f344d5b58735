package explain

import (
	"fmt"
	"math"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/store"
	"headroom/planner/store/registry"
	"headroom/workloads/display"
)

// ProviderAndRegion names a provider and its region, such as "AWS (us-east-1)". It returns "" if both are empty.
func ProviderAndRegion(provider, region string) string {
	if provider == "" || region == "" {
		return catalog.ProviderTitle(provider) + region
	}
	return fmt.Sprintf("%s (%s)", catalog.ProviderTitle(provider), region)
}

// DescribeOffer describes a cluster and its monthly cost. It leaves out the replication factor if the recommendation has the
// same factor.
func DescribeOffer(p *planfile.Plan, o *planfile.Offer) string {
	text := fmt.Sprintf("%d x %s", o.Nodes, o.Type)
	if best := p.Best(); best == nil || best.Copies != o.Copies {
		text += fmt.Sprintf(" with replication factor %d", o.Copies)
	}
	return text + " for " + monthlyBill(o.USDPerMonth, o.DerivedPrice)
}

// otherStoreText names a store that has a plan if the planned store has none. It may be empty.
func otherStoreText(p *planfile.Plan) string {
	o := p.OtherStore
	if o == nil {
		return ""
	}
	return fmt.Sprintf("Another store has a plan: %s, %s (%s).", productName(o, o), DescribeOffer(p, &o.Offer), flagAdvice(o.Flags))
}

// describeCheapest names the cheapest option, if another one is recommended.
func describeCheapest(p *planfile.Plan, candidates []plan.Candidate) string {
	c := plan.LowestBill(candidates)
	if c == nil {
		return ""
	}

	o := c.Offer()
	text := DescribeOffer(p, o)
	if o.Provider != p.Best().Provider {
		text = joinWords(text, " on ", ProviderAndRegion(o.Provider, o.Region))
	}
	return "Lowest bill: " + text + "."
}

// describeOtherProviders lists the best cluster of each provider other than the recommended provider.
func describeOtherProviders(p *planfile.Plan) string {
	var parts sentences
	for i := range p.Providers {
		if o := &p.Providers[i]; o.Provider != p.Best().Provider && o.Provider != "" {
			parts.addf("on %s, %s", ProviderAndRegion(o.Provider, o.Region), DescribeOffer(p, o))
		}
	}
	if len(parts) == 0 {
		return ""
	}
	return display.Capitalize(strings.Join(parts, "; ")) + ". --provider selects one."
}

// DescribeManagedOffer compares the best cluster of a managed service with the recommendation. It is empty if the plan has no
// managed cluster, or already recommends a managed service.
func DescribeManagedOffer(p *planfile.Plan) string {
	o, best := p.ManagedOffer(), p.Best()
	isManaged := best != nil && best.Service != ""
	if o == nil || isManaged {
		return ""
	}

	title := planfile.StoreOn(p.Store, o.Type, o.Service).Title()
	text := fmt.Sprintf("Managed %s: %s on %s, %s", title, o.Service, ProviderAndRegion(o.Provider, o.Region), DescribeOffer(p, o))
	regions := ""
	if best != nil && best.Cost != nil && o.USDPerMonth != nil && best.Cost.USDPerMonth > 0 {
		own := &planfile.Offer{Provider: best.Provider, Region: best.Region}
		regions = RegionMismatchWarning(own, o)
		if !o.InOtherRegion(own) {
			text += fmt.Sprintf(", %.2g times the recommendation", *o.USDPerMonth/best.Cost.USDPerMonth)
		}
	}
	text += "." + regions

	if s, err := registry.Open(p.Store); err == nil {
		for _, caveat := range serviceCaveats(s, o) {
			text += " " + caveat + "."
		}
	}
	return text
}

// RegionMismatchWarning warns that the prices of the recommendation (own) and another offer are for different regions. The text has a
// leading space. It is empty if both prices are for one region, or if a region is unknown.
func RegionMismatchWarning(own, other *planfile.Offer) string {
	if own.Region == "" || other.Region == "" || own.Region == other.Region {
		return ""
	}
	if !other.InOtherRegion(own) {
		return fmt.Sprintf(" This compares prices on %s with the recommendation on %s.",
			ProviderAndRegion(other.Provider, other.Region), ProviderAndRegion(own.Provider, own.Region))
	}
	service, region := other.Service, own.Region
	if shipped, ok := catalog.Find(nil, other.Type); ok && shipped.Region != other.Region { // the user chose that region
		service, region = own.Service, other.Region
	}
	return fmt.Sprintf(" The costs are not compared, because this price is for %s and the recommendation's is for %s. Add the prices of %s with `catalog import`.",
		other.Region, own.Region, catalog.PriceList(own.Provider, service, region))
}

// serviceCaveats lists the reasons why a managed service may not run a cluster as planned.
func serviceCaveats(s store.Store, o *planfile.Offer) (list sentences) {
	id := s.ID()
	t, _ := catalog.Find(nil, o.Type)
	t.Name, t.Service = o.Type, o.Service
	if newest := t.Terms(id.Name, id.Version).NewestVersion; catalog.IsOlderVersion(newest, id.Version) {
		list.addf("%s does not offer %s; plan its newest version with --store %s",
			o.Service, id.Title(), model.StoreID{Name: id.Name, Version: newest})
	}
	if t.AlwaysSharded() {
		list = append(list, o.Service+" divides this size into shards, so scripts and most commands on several keys need one hash slot")
	}
	if o.Service != "" && o.CPUBound && !(t.MaxOps > 0) {
		text := " may need far fewer servers: CPU is the bottleneck, and the service's own I/O threads are not modeled"
		if t.Terms(id.Name, id.Version).IO != nil {
			text = " is limited by CPU; its I/O threads are estimated from the vendor's best cases, and only larger servers have them"
		}
		list = append(list, o.Service+text)
	}
	return list
}

// stalePriceWarnings warns of a price that is more than a year old, for the recommendation and for
// today's type.
func stalePriceWarnings(pl *plan.Planner, best *plan.Candidate) planfile.NoteList {
	var types []*catalog.MachineType
	if best != nil {
		types = append(types, best.MachineType)
	}
	if pl.CurrentType != nil && pl.Req.CurrentCluster.USDPerHour == 0 {
		types = append(types, pl.CurrentType)
	}
	for _, t := range types {
		if price := t.BilledPriceType(pl.Req.Price); t.StalePrice(price, pl.Now) {
			return planfile.NoteList{planfile.Notef(planfile.CodeStalePrice,
				"the %s price of %s dates from %s, more than a year ago; use current prices with catalog import or --catalog",
				price, t.MachineName(), t.PriceDate(price))}
		}
	}
	return nil
}

// addMachineAssumptions states how the CPU time, the devices and the network of the type were derived.
func addMachineAssumptions(pl *plan.Planner, c *plan.Candidate, add addAssumption) {
	t, host := c.MachineType, pl.Model.Host.Speed
	if t.MachineName() != pl.Model.Host.Type {
		from := "a core of speed 1, which the default costs are for"
		if host.VCPU > 0 {
			from = "a vCPU of the measured machine (" + describeProcessorSpeed(host.Processor, host.VCPU, !host.Unknown) + ")"
		}
		add(estimated, "a vCPU of %s (%s) takes %v times the CPU time of %s",
			t.MachineName(), describeProcessorSpeed(t.Processor, t.VCPUSpeed(), t.KnownSpeed()),
			formatEstimate(plan.CPUScalingFactor(pl.Model, t)), from)
		if kernel := plan.KernelScalingFactor(pl.Model, t); kernel != 1 {
			add(estimated, "kernel time on %s is also multiplied by %.2f, a factor derived from Spare Cores' benchmarks", t.MachineName(), kernel)
		}
		if host.VCPU > 0 && !host.InCatalog {
			add(estimated, "each vCPU of the measured machine is taken to be a whole core; name its type with --type when you measure")
		}
	}

	// The provider or the service adds limits of its own.
	if t.Managed() {
		add(estimated, "%s runs one process on each server, with %s of its memory reserved",
			t.Service, display.Percent(plan.ZeroIfNaN(t.ReservedMemoryShare)))
	}
	if t.MaxOps > 0 {
		add(estimated, "a server serves at most %s operations a second, as its vendor publishes for values of 1 kB", display.Thousands(t.MaxOps))
	}
	if t.HasDataTiering() {
		add(estimated, "all keys and %s of the data are in memory, and the application rarely reads the rest", display.Percent(plan.TieredHotShare))
	}
	if p := t.PacketRateRange(); !math.IsInf(p.P50, 0) && p.P10 < p.P90 {
		add(estimated, "%s: the provider allows %s to %s packets a second in each direction (net_pps in a catalog sets it)",
			t.MachineName(), display.Number(p.P10), display.Number(p.P90))
	}
}

func describeProcessorSpeed(processor string, speed float64, known bool) string {
	switch {
	case !known:
		return "unknown speed"
	case processor == "":
		return fmt.Sprintf("speed %.2g", speed)
	}
	return fmt.Sprintf("%s, speed %.2g", processor, speed)
}

// mixedLoadOrigin says where the devices' throughput under mixed reads and writes comes from: the type's ACT rating, or
// a default estimate if the type has no rating.
func mixedLoadOrigin(t *catalog.MachineType) planfile.InputOrigin {
	in := planfile.InputOrigin{Input: "device_mixed_load", Name: "slowdown of the devices under mixed load", Origin: model.Default}
	if t.HasDeviceRating() {
		in.Name = fmt.Sprintf("sustained mixed load of the devices (ACT rating of %s operations/s)",
			display.Thousands(t.RatedOps))
		in.Origin = plan.DeviceOrigin(t)
	}
	return in
}

func formatEstimate(t model.Estimate) string {
	return fmt.Sprintf("[%.2g, %.2g, %.2g]", t.P10, t.P50, t.P90)
}
