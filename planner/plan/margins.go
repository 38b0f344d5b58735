package plan

import (
	"cmp"
	"fmt"
	"slices"

	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// A margin is a requirement that keeps a cluster safe, but without which the cluster still serves its load.
type margin struct {
	key       string
	none      string              // the value of the key that leaves no margin
	resources []planfile.Resource // the resources whose overload the margin can cause
	rules     []planfile.Rule     // the rules by which the margin can reject a cluster
}

var (
	memoryResources  = []planfile.Resource{planfile.Memory, planfile.IndexMemory, planfile.NamespaceSize}
	cpuResources     = []planfile.Resource{planfile.CPU, planfile.SerialSection}
	networkResources = []planfile.Resource{planfile.Network, planfile.Packets}
	hardware         = slices.Concat(memoryResources, cpuResources, networkResources,
		[]planfile.Resource{planfile.DeviceBytes, planfile.DeviceIOPS, planfile.DeviceBandwidth})
)

// minProbability is the share of the samples in which a running cluster must fit. It is low, because the cluster is
// known to run and the costs may be estimates.
const minProbability = 0.1

// limitMargins keep a share of each resource free.
var limitMargins = []margin{
	{key: "limits.memory", none: "100%", resources: memoryResources},
	{key: "limits.cpu", none: "100%", resources: cpuResources},
	{key: "limits.network", none: "100%", resources: networkResources},
	{key: "limits.device", none: fmt.Sprint(model.MaxPlannedFill()), resources: []planfile.Resource{planfile.DeviceBytes}},
	{key: "limits.device-iops", none: "100%", resources: []planfile.Resource{planfile.DeviceIOPS}},
	{key: "limits.device-bandwidth", none: "100%", resources: []planfile.Resource{planfile.DeviceBandwidth}},
	{key: "limits.memory-reserve", none: "0", resources: memoryResources},
	{key: "probability", none: fmt.Sprint(minProbability), resources: hardware},
}

// margins lists all margins, in the order in which DropDefaultMargins drops them.
var margins = slices.Concat(limitMargins, []margin{
	{key: requirements.KeyShardSize, none: "0", resources: []planfile.Resource{planfile.ShardSize}},
	{key: requirements.KeyFailNodes, none: "0", resources: hardware,
		rules: []planfile.Rule{planfile.RuleRedundancy, planfile.RuleNodeReplicas}},
	{key: requirements.KeyCopies, none: "1", rules: []planfile.Rule{planfile.RuleRedundancy}},
})

// mayReject reports whether the margin may be a reason why c is not feasible.
func (m *margin) mayReject(c *Candidate) bool {
	if !c.Reason.IsOverload() {
		return slices.Contains(m.rules, c.Reason.Rule)
	}
	return slices.ContainsFunc(m.resources, func(r planfile.Resource) bool {
		return r == c.Reason.Resource || c.Loads.Highest(r) > 1+UtilizationEpsilon
	})
}

// isWaivedBy reports whether r asks for none of the margin.
func (m *margin) isWaivedBy(r *requirements.Requirements) bool {
	without := r.Clone()
	without.Assume(m.key, m.none)
	return without.Value(m.key) == r.Value(m.key)
}

// IsOverload reports whether a resource exceeds its limit, at the medians or in too many samples.
func (r *InfeasibleReason) IsOverload() bool {
	return r.Rule == planfile.RuleOverLimit || r.Rule == planfile.RuleLowProbability
}

// RelaxedCluster is today's cluster, evaluated without the default margins that it lacks.
type RelaxedCluster struct {
	*ExistingCluster
	Planner *Planner // its requirements omit those margins
	Setting string   // states the first of those margins, as KEY=VALUE
	// Overload is the first overload that those margins caused, or nil.
	Overload *InfeasibleReason
}

// DropDefaultMargins drops the default margins that today's cluster lacks, one at a time, until the cluster is feasible
// or no margin is the cause. It returns nil if the cluster lacks a margin that the user stated.
func (pl *Planner) DropDefaultMargins(e *ExistingCluster) *RelaxedCluster {
	defaults := pl.Req.Clone()
	defaults.Limits.Device = model.Exact(pl.LimitOf(&e.Candidate, planfile.DeviceBytes)) // this default depends on the store

	c := &RelaxedCluster{ExistingCluster: e, Planner: pl}
	for rest := slices.Clone(margins); !c.Feasible && c.WasEvaluated; {
		i := slices.IndexFunc(rest, func(m margin) bool { return m.mayReject(&c.Candidate) && !m.isWaivedBy(pl.Req) })
		if i < 0 {
			break
		}
		m := rest[i]
		rest = slices.Delete(rest, i, i+1)
		if !pl.Req.IsAssumed(nil, m.key) {
			return nil
		}

		if c.Overload == nil && c.Reason.IsOverload() && pl.LimitOf(&c.Candidate, c.Reason.Resource) > 0 {
			c.Overload = new(c.Reason)
		}
		c.Setting = cmp.Or(c.Setting, requirements.DisplayedKey(m.key)+"="+defaults.Value(m.key))
		c.Planner = c.Planner.Variant(func(r *requirements.Requirements) { r.Assume(m.key, m.none) })
		c.ExistingCluster = c.Planner.reevaluate(e)
	}
	return c
}

// ExceedsEstimatedCPU reports whether the cluster fails by CPU costs that were neither measured nor observed.
func (c *RelaxedCluster) ExceedsEstimatedCPU() bool {
	return slices.Contains(cpuResources, c.Reason.Resource) && c.Planner.Model.UsesDefaultCPU() && c.Planner.cpuRatio == 0
}

// RestoreDefaultMargins undoes DropDefaultMargins in the requirements of a stored plan.
func RestoreDefaultMargins(r *requirements.Requirements) {
	defaults := requirements.Defaults()
	for _, m := range margins {
		if r.IsAssumed(nil, m.key) {
			r.Assume(m.key, defaults.Value(m.key))
		}
	}
}

// EvaluateWithoutMargins evaluates today's cluster without safety margins: each resource may be used in full, and only stated
// redundancy is required. If the cluster fails even so, EvaluateWithoutMargins returns it with the planner that explains the reason.
// Otherwise the candidate is nil. An overload counts only if fewer than minProbability of the samples are free of it.
func (pl *Planner) EvaluateWithoutMargins(e *ExistingCluster) (*Planner, *Candidate) {
	bare := pl.Variant(func(r *requirements.Requirements) {
		r.Limits.DWPD = model.Exact(0)
		for i, m := range margins {
			if i < len(limitMargins) || r.IsAssumed(nil, m.key) {
				r.Assume(m.key, m.none)
			}
		}
	})

	c := bare.reevaluate(e)
	evicts := pl.MedianDemand.isFullCache && c.Reason.Resource == planfile.Memory
	if c.Feasible || !c.WasEvaluated || evicts {
		return bare, nil
	}
	if c.Reason.Rule == planfile.RuleOverLimit && bare.Probability(c.Layout, bare.Machines(c.MachineType, bare.Samples)) >= minProbability {
		return bare, nil
	}
	return bare, &c.Candidate
}

// reevaluate evaluates today's cluster again, with the margins of pl.
func (pl *Planner) reevaluate(e *ExistingCluster) *ExistingCluster {
	l, t := e.Layout, *e.MachineType
	l.Copies = min(l.Copies, l.Nodes)
	l.FailNodes = pl.Req.Redundancy.FailNodes
	if !t.Managed() && pl.Req.Limits.MemoryReserve.P50 == 0 {
		t.ReservedMemoryShare = 0
	}

	c := pl.NewCandidate(&t, l)
	c.Layout = l
	return pl.checkExisting(c)
}
