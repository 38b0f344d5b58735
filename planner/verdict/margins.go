package verdict

import (
	"cmp"
	"fmt"
	"slices"

	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/workloads/numeric"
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

// minProbability is the share of the Monte Carlo samples in which a running cluster must fit. It is low, because the
// cluster is known to run and the costs may be estimates.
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

// margins lists all margins, in the order in which withoutDefaultMargins drops them.
var margins = slices.Concat(limitMargins, []margin{
	{key: requirements.KeyShardSize, none: "0", resources: []planfile.Resource{planfile.ShardSize}},
	{key: requirements.KeyFailNodes, none: "0", resources: hardware,
		rules: []planfile.Rule{planfile.RuleRedundancy, planfile.RuleNodeReplicas}},
	{key: requirements.KeyCopies, none: "1", rules: []planfile.Rule{planfile.RuleRedundancy}},
})

// mayReject reports whether the margin may be a reason why c is not feasible.
func (m *margin) mayReject(c *plan.ExistingCluster) bool {
	if !c.Reason.IsOverload() {
		return slices.Contains(m.rules, c.Reason.Rule)
	}
	return slices.ContainsFunc(m.resources, func(r planfile.Resource) bool {
		return r == c.Reason.Resource || plan.Exceeds(c.Loads.Highest(r))
	})
}

// isWaivedBy reports whether r asks for none of the margin.
func (m *margin) isWaivedBy(r *requirements.Requirements) bool {
	without := r.Clone()
	without.Assume(m.key, m.none)
	return without.Value(m.key) == r.Value(m.key)
}

// relaxedCluster is today's cluster, evaluated without the default margins that it lacks.
type relaxedCluster struct {
	*plan.ExistingCluster
	setting    string                // states the first of those margins, as KEY=VALUE
	overloaded *plan.ExistingCluster // the first evaluation in which a server was overloaded, or nil
}

// withoutDefaultMargins drops the default margins that e lacks, one at a time, until the cluster is feasible or no
// margin is the cause. It returns nil if the cluster lacks a margin that the user stated.
func withoutDefaultMargins(e *plan.ExistingCluster) *relaxedCluster {
	pl := e.Planner
	defaults := pl.Req.Clone()
	defaults.Limits.Device = model.Exact(pl.LimitOf(e.MachineType, planfile.DeviceBytes)) // this default depends on the store

	relaxed := &relaxedCluster{ExistingCluster: e}
	for rest := slices.Clone(margins); !relaxed.Feasible && relaxed.WasEvaluated; {
		i := slices.IndexFunc(rest, func(m margin) bool { return m.mayReject(relaxed.ExistingCluster) && !m.isWaivedBy(pl.Req) })
		if i < 0 {
			break
		}
		m := rest[i]
		rest = slices.Delete(rest, i, i+1)
		if !pl.Req.IsAssumed(nil, m.key) {
			return nil
		}

		if relaxed.overloaded == nil && relaxed.Reason.IsOverload() && pl.LimitOf(relaxed.MachineType, relaxed.Reason.Resource) > 0 {
			relaxed.overloaded = relaxed.ExistingCluster
		}
		relaxed.setting = cmp.Or(relaxed.setting, requirements.DisplayedKey(m.key)+"="+defaults.Value(m.key))
		withoutMargin := relaxed.Planner.Variant(func(r *requirements.Requirements) { r.Assume(m.key, m.none) })
		relaxed.ExistingCluster = withoutMargin.Reevaluate(e)
	}
	return relaxed
}

// reason says which default margins the feasible cluster c lacks. e is the same cluster with all margins. The figures
// are those of the evaluations that failed, because the figures of c are within their limits.
func (c *relaxedCluster) reason(e *plan.ExistingCluster) Reason {
	reason, overloaded := failed(e), c.overloaded
	if overloaded == nil {
		return reason
	}
	if overloaded != e { // e failed for another reason first, such as a missing replica
		reason.Shortfalls = append(reason.Shortfalls, overloaded)
	}

	reason.Risk = &planfile.Bottleneck{State: overloaded.Reason.State.Key(), Resource: overloaded.Reason.Resource.Key()}
	if overloaded.Reason.Rule == planfile.RuleOverLimit {
		u := overloaded.Overload()
		reason.Risk.Utilisation, reason.Risk.Limit = numeric.FiniteOrNil(u.Utilization*u.Limit), u.Limit
	}
	return reason
}

// withoutAllMargins evaluates e again. Each resource may be used in full, and only stated redundancy is required. Other
// functions of this package call the result "bare".
func withoutAllMargins(e *plan.ExistingCluster) *plan.ExistingCluster {
	return e.Planner.Variant(func(r *requirements.Requirements) {
		r.Limits.DWPD = model.Exact(0)
		for i, m := range margins {
			if i < len(limitMargins) || r.IsAssumed(nil, m.key) { // margins starts with limitMargins
				r.Assume(m.key, m.none)
			}
		}
	}).Reevaluate(e)
}

// failsClearly reports whether a result of withoutAllMargins shows that the cluster does not work. An overload counts
// only if fewer than minProbability of the samples are free of it.
func failsClearly(bare *plan.ExistingCluster) bool {
	pl := bare.Planner
	evicts := pl.MedianDemand.IsFullCache && bare.Reason.Resource == planfile.Memory
	if bare.Feasible || !bare.WasEvaluated || evicts {
		return false
	}
	if bare.Reason.Rule != planfile.RuleOverLimit {
		return true
	}
	return pl.Probability(bare.Layout, pl.Machines(bare.MachineType)) < minProbability
}

// RestoreDefaultMargins adds the margins that Verdict.Kept omits to the requirements of a stored plan.
func RestoreDefaultMargins(r *requirements.Requirements) {
	defaults := requirements.Defaults()
	for _, m := range margins {
		if r.IsAssumed(nil, m.key) {
			r.Assume(m.key, defaults.Value(m.key))
		}
	}
}
