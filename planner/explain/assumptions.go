package explain

import (
	"slices"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/workloads/display"
)

// Understood says how the described servers and the stated figures of today's cluster were read. pl plans that cluster.
func Understood(r *requirements.Requirements, pl *plan.Planner) fact.List {
	return append(quoteAll("understood", slices.Concat(r.UnderstoodServers(), r.Understood)), understoodUse(pl)...)
}

// understoodUse says how the stated use of today's cluster was read.
func understoodUse(pl *plan.Planner) fact.List {
	r, today := pl.Req, &pl.CurrentCluster
	isStated := today.StatedCPU+today.StatedNetwork != "" || r.UsedMemoryShare > 0
	if !isStated || !today.CanBePlanned() {
		return nil
	}

	var text fact.List
	c := pl.ResolveCurrentCluster(r)
	n, part := c.Parts()
	if use, err := requirements.ParseCPU(today.StatedCPU); err == nil {
		meaning := fact.New("understood:main_thread")
		if c.Shape.ShardShare == 0 {
			meaning = fact.New("understood:all_vcpus")
		} else if use.Scale == requirements.ShareOfCapacity {
			meaning = fact.New("understood:engine_cpu")
		}
		text.Add("understood:cpu", fact.Share.Of(today.CPUUsed/c.CPUCapacity()), meaning, fact.Count(n, part))
	}

	rate, link := today.NetworkUsed*float64(max(today.Processes, 1)), c.Machine.NetworkBytesPerSec
	text.AddIf(today.StatedNetwork != "", "understood:network",
		fact.Number.Of(rate*8/1e6), fact.Share.Of(rate/link), fact.Number.Of(link*8/1e6))
	hot := r.Namespaces[0].Observed.HotShardShare
	text.AddIf(hot > 0, "understood:hot_key", fact.Share.Of(hot), part)
	text.AddIf(r.UsedMemoryShare > 0, "understood:memory", fact.Share.Of(r.UsedMemoryShare), fact.Bytes.Of(r.UsedMemory))
	return text
}

// unknownPhrases holds the name of each unknown part of the load, and the format of a value.
var unknownPhrases = map[planfile.UnknownInput]struct {
	name, unit string
	format     func(float64) string
}{
	planfile.UnknownCPU:     {"CPU use", "CPU today", display.Percent},
	planfile.UnknownNetwork: {"network use", "per server today", func(v float64) string { return fact.BytesPerSec.Of(v).String() }},
	planfile.UnknownData:    {"data size", "of data", display.Bytes},
	planfile.UnknownReads:   {"read rate", "reads/s", display.LargeCount},
	planfile.UnknownWrites:  {"write rate", "writes/s", display.LargeCount},
}

// unknownsText says which parts of the load are unknown, and up to which values the recommendation holds. It is empty if
// the load was stated.
func unknownsText(p *planfile.Plan, m Medium) string {
	var text, limits sentences
	var names []string
	for _, u := range p.Unknowns {
		words, isKnownInput := unknownPhrases[u.Input]
		switch {
		case !isKnownInput: // from a later release
		case u.IsLowerBound:
			text.addf("Today's %s is at its maximum, so the demand may be higher; the plan carries %s times as much.",
				words.name, display.Number(u.HoldsUpTo))
		default:
			names = append(names, words.name+m.flagsSuffix(u.Flag))
			limits.addf("%s %s", words.format(u.HoldsUpTo), words.unit)
		}
	}

	text.addIf(len(names) > 0, "Unknown: %s.", display.List(names, "and"))
	text.addIf(len(limits) > 0, "The plan holds up to %s.", display.List(limits, "and"))
	return strings.Join(text, " ")
}

// Assumptions lists what a plan takes for granted about the workload and its operation, the most expensive first. priced
// holds the margins and the estimates of the model that cost servers; the others change no decision.
func Assumptions(pl *plan.Planner, candidates []plan.Candidate, priced []planfile.Assumption) []planfile.Assumption {
	var given, estimated fact.List
	r, d := pl.Req, &pl.MedianDemand
	given.AddIf(pl.UsesStatedCPU(), "assumption:stated_cpu")
	given.AddIf(d.ReplicasRelievePrimaries(), "assumption:replica_reads")
	ignored := slices.DeleteFunc(r.ChangedKeys(), func(key string) bool { return !store.IgnoresKey(pl.Store, key) || r.IsAssumed(nil, key) })
	given.AddIf(len(ignored) > 0, "assumption:ignored_keys", pl.Store.ID().Title(), ignored)

	measured := pl.Model.MeasuredRange
	for _, n := range r.Namespaces {
		for _, s := range n.Sizes(plan.P50) {
			isOutside := measured.MaxValueBytes > 0 && (s.Bytes < measured.MinValueBytes/2 || s.Bytes > measured.MaxValueBytes*2)
			estimated.AddIf(isOutside, "assumption:value_size", s.Bytes, n.Name, measured.MinValueBytes, measured.MaxValueBytes)
		}
	}
	if len(candidates) > 0 {
		given = append(given, operationAssumptions(pl, &candidates[0])...)
		estimated = append(estimated, clusterEstimates(pl, &candidates[0])...)
	}

	list := slices.Clone(priced)
	for i, f := range slices.Concat(given, estimated) {
		list = append(list, planfile.Assumption{Fact: f, IsDefaultEstimate: i >= len(given)})
	}
	list = append(list, pl.Store.Caveats(r).Assumptions...)
	slices.SortStableFunc(list, func(a, b planfile.Assumption) int { return b.NodesSaved - a.NodesSaved })
	return list
}

// operationAssumptions lists what the inputs imply for the operation of a candidate.
func operationAssumptions(pl *plan.Planner, c *plan.Candidate) (list fact.List) {
	l, d := c.Layout, &pl.MedianDemand
	if l.Racks > 1 && l.Racks < l.Copies {
		list.Add("assumption:shared_zones", l.Copies, l.Racks, fact.Count(l.Copies-(l.Copies+l.Racks-1)/l.Racks, "replica"))
	}
	list.AddIf(l.Nodes > l.Copies && d.ReturnsWithinFillDelay(l.Copies), "assumption:fill_delay")
	isWearUnchecked := c.Loads.DriveWritesPerDay > 0 && c.Loads.Utilization[planfile.Healthy][planfile.Endurance] == 0
	list.AddIf(isWearUnchecked, "assumption:unchecked_wear", c.MachineType.Name, c.Loads.DriveWritesPerDay)

	if c.Feasible {
		const noticeable = 0.05
		k := pl.MedianMachine(c.MachineType)
		stored := d.WithDeadRecordsOn(pl.Shapes.Of(l), &k)
		share := stored.PendingDeadRecords / stored.Records
		list.AddIf(share >= noticeable, "assumption:dead_records", fact.Share.Of(share), fact.Bytes.Of(k.DeviceBytes))
	}
	return list
}

// clusterEstimates lists the estimates about a candidate that no range of the model covers.
func clusterEstimates(pl *plan.Planner, c *plan.Candidate) (list fact.List) {
	l, t, measuredNodes := c.Layout, c.MachineType, pl.Model.ScalabilityMaxNodes
	list.AddIf(measuredNodes > 0 && l.Nodes > 2*measuredNodes, "assumption:cluster_size", l.Nodes, measuredNodes)
	list.AddIf(t.Managed(), "assumption:service_reserve", t.Service, fact.Share.Of(plan.ZeroIfNaN(t.ReservedMemoryShare)))
	list.AddIf(t.HasDataTiering(), "assumption:tiering", fact.Share.Of(plan.TieredHotShare))
	list.AddIf(l.Racks > 1 && c.FixedUSDPerHour > 0, "assumption:zones", readRouting(pl))
	list.AddIf(l.Racks > 1 && pl.AssumesRoundTrip(), "assumption:zone_round_trip")
	return list
}

// readRouting says where clients send their operations.
func readRouting(pl *plan.Planner) fact.Fact {
	switch r := pl.Req; {
	case plan.Forwards(pl.Store, r):
		return fact.New("routing:forwarded")
	case pl.MedianDemand.ZoneReads:
		return fact.New("routing:zone")
	case r.Traffic.SpreadReads && !r.Redundancy.StrongConsistency && !store.UsesRedisGateway(pl.Store, r):
		return fact.New("routing:any")
	}
	return fact.New("routing:master")
}

// PricedAssumption describes the assumption with the given key about machines of type t, whose cost was computed.
func PricedAssumption(pl *plan.Planner, t *catalog.MachineType, key string) fact.Fact {
	limits, machine := &pl.Req.Limits, pl.MedianMachine(t)
	return map[string]fact.Fact{
		"limits.memory-reserve":       fact.New("margin:memory_reserve", fact.Bytes.Of(limits.MemoryReserve.P50)),
		"probability":                 fact.New("margin:probability", fact.Probability.Of(pl.Req.Probability)),
		"redundancy.fail-nodes":       fact.New("margin:fail_nodes", fact.Servers(pl.Req.Redundancy.FailNodes)),
		"limits.device":               fact.New("margin:device", fact.Share.Of(model.MaxFill(model.MaxLowWaterMark))),
		"limits.memory":               fact.New("margin:memory", fact.Share.Of(limits.Memory.P50)),
		"limits.device-iops":          fact.New("margin:iops", fact.Share.Of(limits.IOPS.P50)),
		"limits.device-bandwidth":     fact.New("margin:bandwidth", fact.Share.Of(limits.Bandwidth.P50)),
		"limits.cpu":                  fact.New("margin:cpu", fact.Share.Of(limits.CPU.P50)),
		"limits.network":              fact.New("margin:network", fact.Share.Of(limits.Network.P50)),
		"limits.drive-writes-per-day": fact.New("margin:wear", t.Name, pl.MedianDemand.Limits.AllowedWear(&machine)),
		"model.cpu":                   fact.New("margin:cpu_costs"),
		"model.migration":             fact.New("margin:rebuild_rate"),
		"catalog.device_iops":         fact.New("margin:device_iops"),
		"catalog.network_baseline":    fact.New("margin:baseline", t.Name, fact.BytesPerSec.Of(t.BaselineBandwidthRange().P50)),
		"catalog.network_packets":     fact.New("margin:packets", t.Name),
		"catalog.device_bandwidth":    fact.New("margin:device_bandwidth", t.Name),
	}[key]
}
