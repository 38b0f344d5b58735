package plan

import (
	"cmp"
	"math"
	"sync"

	"headroom/node/disk/profile"
	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/store"
)

// InfeasibleReason says why a machine type in a layout is not feasible. It is zero if there is no reason.
// Only the fields that apply to the rule are set.
type InfeasibleReason struct {
	Rule planfile.Rule
	// Nodes is the minimum for RuleMaxNodes and RuleTooExpensive. For RuleOverLimit and
	// RuleLowProbability, it is the largest cluster that max-nodes, the service and the budget allow.
	Nodes        int
	MinNodesRule planfile.Rule // for RuleMaxNodes, the rule that requires at least Nodes nodes

	State    planfile.State
	Resource planfile.Resource
	// Value is a latency in seconds, which exceeds Target. For RuleTooExpensive, it is a lower
	// bound of the bill in dollars per hour.
	Value, Target float64

	ModelError  bool  // the latency includes the model's error
	AcrossZones bool  // the latency includes round trips between zones
	Err         error // the store's explanation, for RuleStore and RuleServiceFeatures

	Gap RedundancyGap // the detail of RuleRedundancy, for today's cluster
}

// IsOverload reports whether a resource exceeds its limit, at the medians or in too many samples.
func (r *InfeasibleReason) IsOverload() bool {
	return r.Rule == planfile.RuleOverLimit || r.Rule == planfile.RuleLowProbability
}

// RejectionReason returns the reason why no number of nodes of the type can be feasible in the layout, if
// there is one. It also rejects a layout that has more nodes than its service allows.
func (pl *Planner) RejectionReason(t *catalog.MachineType, l Layout) InfeasibleReason {
	if err := store.CheckSuitability(pl.Store, pl.Req); err != nil {
		return InfeasibleReason{Rule: planfile.RuleStore, Err: err}
	}

	_, runsStore := t.EnginePriceFactor(pl.Store.ID().Name)
	rule := pl.Store.Topology().RejectingRule(l)
	service := pl.checkService(t, l)
	switch xdrNeed, xdrLink := pl.XDRBandwidth(); {
	case !runsStore:
		return InfeasibleReason{Rule: planfile.RuleEngine}
	case service.Rule != "":
		return service
	case rule != "":
		return InfeasibleReason{Rule: rule}
	case pl.Req.Redundancy.StrongConsistency && max(l.FailNodes, l.FailRacks) > MaxVoters/2:
		return InfeasibleReason{Rule: planfile.RuleVoters}
	case pl.Req.Redundancy.StrongConsistency && !store.KeepsZoneQuorum(pl.Store, l):
		return InfeasibleReason{Rule: planfile.RuleZoneQuorum}
	case pl.MedianDemand.Budget > 0 && math.IsNaN(t.USDPerHour):
		return InfeasibleReason{Rule: planfile.RuleUnknownPrice}
	case xdrLink > 0 && xdrLink <= xdrNeed:
		return InfeasibleReason{Rule: planfile.RuleXDRLink}
	}

	// The rules about devices apply only to records on flash.
	switch latencyReason := pl.checkIdleLatency(t, l); {
	case latencyReason.Rule != "" || pl.MedianDemand.FlashStoredBytes == 0:
		return latencyReason
	case t.Devices == 0, t.Volume != nil && pl.MedianDemand.FlashIndex > 0:
		return InfeasibleReason{Rule: planfile.RuleNoDevice}
	case pl.lacksDiskProfile(t):
		return InfeasibleReason{Rule: planfile.RuleDeviceProfile}
	}
	return pl.checkDeviceLatency(t)
}

// classReadSeconds holds the percentiles of a read in the shipped profile of each class of device.
var classReadSeconds = sync.OnceValue(func() map[catalog.DeviceClass][model.NumPercentiles]float64 {
	ofProfile := func(name string) (seconds [model.NumPercentiles]float64) {
		p, _ := profile.Load(name) // a shipped profile is valid
		for i, q := range model.Quantiles {
			seconds[i] = p.Quantile(profile.Read, IOUnit, q).Seconds()
		}
		return seconds
	}
	return map[catalog.DeviceClass][model.NumPercentiles]float64{
		catalog.LocalFlash: ofProfile("nvme"), catalog.NetworkDisk: ofProfile("cloud-network"),
	}
})

// checkDeviceLatency returns a reason if the typical latency of a type's device class alone misses a p99 target. It is
// skipped if the model has a device and measured latencies. A write that waits for the device is assumed to take at
// least as long as a read.
func (pl *Planner) checkDeviceLatency(t *catalog.MachineType) InfeasibleReason {
	if name, d := pl.Model.PlanDevice(); name != "" && pl.latency.isMeasured() && t.AcceptsProfile(d.ReadIOPS) {
		return InfeasibleReason{}
	}

	// A target applies only to operations that use the device. An unknown rate may be small, but is not zero.
	d, read, write := &pl.MedianDemand, 0.0, 0.0
	p99 := cmp.Or(t.Drives.ReadSeconds[model.P99], classReadSeconds()[t.DeviceClass()][model.P99])
	lacksReads, lacksWrites := pl.Req.UnknownRates()
	if d.FlashReads > 0 || lacksReads {
		read = p99
	}
	if d.SyncWrites > 0 || lacksWrites && pl.Req.CommitsToDevice() {
		write = p99
	}
	return d.checkLatency(InfeasibleReason{Rule: planfile.RuleDeviceLatency}, read, write, 1)
}

// MinNodes returns the smallest number of nodes that redundancy allows, and the rule that sets it.
func (pl *Planner) MinNodes(l Layout) (n int, rule planfile.Rule) {
	n, rule = pl.Store.Topology().MinNodes(l, pl.Req)
	if l.Witnesses > 0 && pl.Req.Targets.Rebuild == 0 {
		// A witness takes the place of the spare server, so lost replicas return only with the failed server.
		n, rule = l.Copies, planfile.RuleReplicas
	}
	if quorum := 2*l.FailNodes + 1 - l.Witnesses; pl.Req.Redundancy.StrongConsistency && quorum > n {
		n, rule = quorum, planfile.RuleStrongQuorum
	}
	if l.Racks > 1 && n%l.Racks != 0 && !l.Shards.Managed {
		n, rule = (n+l.Racks-1)/l.Racks*l.Racks, planfile.RuleEqualRacks
	}
	return n, rule
}

// lacksDiskProfile reports whether t has a network disk, but would get the rates or the latency of another kind of device
// from the model. A profile that was measured on the same machine type is assumed to describe its network disk.
func (pl *Planner) lacksDiskProfile(t *catalog.MachineType) bool {
	name, d := pl.Model.PlanDevice()
	if t.Volume == nil || name == "" || d.IsNetworkDisk || name == t.Volume.Disk.Name || t.MachineName() == pl.Model.Host.Type {
		return false
	}
	return profileDescribes(pl.Model, t) || pl.latency.isMeasured() || pl.Model.Host.Type != ""
}

// XDRBandwidth returns the peak bytes per second that XDR ships, and the capacity of the link, which is
// 0 if unknown.
func (pl *Planner) XDRBandwidth() (need, link float64) {
	return pl.MedianDemand.XDRCost.Bytes * pl.MedianDemand.XDRTargets, pl.Req.XDR.LinkBandwidth.P50
}

// checkIdleLatency returns a reason if even an idle cluster misses a latency target, at the median or at
// the required probability of the model's error.
func (pl *Planner) checkIdleLatency(machine *catalog.MachineType, l Layout) InfeasibleReason {
	if r := pl.RoundTripsTooLong(l); r.Rule != "" || !pl.latency.isMeasured() {
		return r
	}
	t := latencySample{latencyModel: pl.latencyOn(machine), end: lowestTarget}
	t.errorFactor = pl.Errors.Latency.AtDeviate(max(normalQuantile(pl.Req.Probability), 0))
	fewestNodes := l.Copies
	read, write := t.withoutDefaults(pl.MedianDemand.latencyAt(l, planfile.Healthy, fewestNodes, model.P99, &t, nodeLoad{}))
	r := InfeasibleReason{Rule: planfile.RuleIdleLatency, ModelError: t.errorFactor > 1, AcrossZones: l.Racks > 1}
	return pl.MedianDemand.checkLatency(r, read, write, 1+UtilizationEpsilon)
}

// RoundTripsTooLong returns a reason if the stated round trips between zones alone use up a p99
// target, at the median or at the required probability. It needs no latency measurements.
func (pl *Planner) RoundTripsTooLong(l Layout) InfeasibleReason {
	d := pl.MedianDemand
	d.zoneRoundTrip = pl.Req.Redundancy.ZoneRoundTrip.AtDeviate(max(normalQuantile(pl.Req.Probability), 0))
	check := func(state planfile.State) InfeasibleReason {
		read, write := d.zoneDelays(l, state, pl.writesAwaitReplicas(l))
		return d.checkLatency(InfeasibleReason{Rule: planfile.RuleRoundTrips, State: state}, read, write, 1-UtilizationEpsilon)
	}
	if r := check(planfile.Healthy); r.Rule != "" || l.FailNodes+l.FailRacks == 0 {
		return r
	}
	return check(planfile.NodesLost)
}

// checkLatency completes r with the first latency that exceeds the given share of its target in
// r.State. It returns the zero InfeasibleReason if neither does.
func (d *Demand) checkLatency(r InfeasibleReason, read, write, share float64) InfeasibleReason {
	switch readTarget, writeTarget := d.p99Targets(r.State); {
	case shareOfTarget(read, readTarget) > share:
		r.Resource = planfile.ReadLatency
		r.Value = read
		r.Target = readTarget
	case shareOfTarget(write, writeTarget) > share:
		r.Resource = planfile.WriteLatency
		r.Value = write
		r.Target = writeTarget
	default:
		return InfeasibleReason{}
	}
	return r
}
