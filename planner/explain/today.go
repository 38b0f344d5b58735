package explain

import (
	"fmt"
	"math"

	"headroom/planner/fact"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/verdict"
	"headroom/workloads/display"
)

// FormatSpareCapacity formats the spare capacity of a resource, such as "40%" or "none".
func FormatSpareCapacity(spare *float64) string {
	switch {
	case spare == nil:
		return "no limit"
	case *spare <= 0:
		return "none"
	}
	return fmt.Sprint(spareCapacity(*spare))
}

// spareCapacity returns a positive spare capacity as a share, or from ten times today's load on as a multiple.
func spareCapacity(spare float64) any {
	if spare >= 9 {
		return fact.New("number:times", fact.Whole.Of(math.Floor(spare+1)))
	}
	return fact.Share.Of(spare)
}

// TimeToLimitText says when a resource reaches its limit, such as "in 7 months". It is "-" if the resource does not run out.
func TimeToLimitText(r *planfile.ResourceHeadroom) string {
	switch {
	case r.MonthsUntilLimit == nil:
		return "-"
	case *r.MonthsUntilLimit == 0:
		return "now"
	case *r.MonthsUntilLimit < 1:
		return "in " + FormatMonths(r.MonthsUntilLimit)
	}
	return "in " + display.Plural(int(*r.MonthsUntilLimit), "month")
}

// HeadroomText summarizes the spare capacity of a cluster. tightest is the resource with the least spare capacity, and
// first is the resource that runs out first.
func HeadroomText(h *planfile.Headroom, tightest, first *planfile.ResourceHeadroom, grows bool) fact.Fact {
	switch {
	case tightest.Spare == nil:
		return fact.New("spare:unlimited", h.Cluster)
	case *tightest.Spare <= 0 && planfile.OrInf(tightest.HealthyUtilization) <= 1+plan.UtilizationEpsilon:
		return fact.New("spare:none_after_failure", h.Cluster, tightest.Name, h.Failure)
	case *tightest.Spare <= 0:
		return fact.New("spare:none", h.Cluster, tightest.Name)
	}

	isAtRisk := h.Health != nil && h.Health.Count(planfile.CheckAtRisk) > 0
	list := fact.Of(fact.New("spare:share", h.Cluster, fact.If(isAtRisk, "spare:otherwise"), spareCapacity(*tightest.Spare), tightest.Name))
	list.AddIf(grows && first.MonthsUntilLimit == nil, "spare:lasts")
	list.AddIf(grows && first.MonthsUntilLimit != nil, "spare:runs_out", first.Name, TimeToLimitText(first))
	return list.Join(fact.Sentences)
}

// FullCacheText describes today's cluster as a full cache that evicts keys, and names any other resource that has no spare capacity.
func FullCacheText(h *planfile.Headroom) fact.Fact {
	list := fact.Of(fact.New("spare:full_cache", h.Cluster))
	for _, r := range h.Resources {
		list.AddIf(r.Resource != planfile.DataLimit && planfile.OrInf(r.Spare) <= 0, "spare:none_in", r.Name)
	}
	return list.Join(fact.Sentences)
}

// doubtTexts asks for each fact that a verdict may lack.
var doubtTexts = map[verdict.Doubt]fact.Fact{
	verdict.UnknownStore:    fact.New("doubt:store"),
	verdict.UnmodeledStore:  fact.New("doubt:unmodeled"),
	verdict.UnknownServer:   fact.New("doubt:server"),
	verdict.EstimatedCPU:    fact.New("doubt:cpu"),
	verdict.AssumedReserve:  fact.New("doubt:reserve"),
	verdict.AssumedFact:     fact.New("doubt:capacity"),
	verdict.MayNeedNoQuorum: fact.New("doubt:quorum"),
	verdict.MayEvict:        fact.New("doubt:evicting"),
}

// VerdictReason returns the reason for the verdict on today's cluster as a clause. It is empty if the cluster is enough.
func VerdictReason(v *verdict.Verdict) fact.Fact {
	var parts fact.List
	for _, e := range v.Shortfalls {
		parts = append(parts, shortfallText(e, v.ExceedsCapacity))
	}
	return fact.Of(append(parts, doubtTexts[v.Doubt])...).Join(fact.Clauses)
}

var redundancyGapTexts = map[plan.RedundancyGap]fact.Fact{
	plan.SharedServer:   fact.New("gap:shared_server"),
	plan.OnlyServer:     fact.New("gap:only_server"),
	plan.NoReplica:      fact.New("gap:no_replica"),
	plan.TooFewReplicas: fact.New("gap:replicas"),
}

// shortfallText quotes the figure by which today's cluster failed an evaluation, which may have had no margins.
func shortfallText(e *plan.ExistingCluster, hasNoMargins bool) fact.Fact {
	pl, r := e.Planner, &e.Reason
	switch {
	case r.Rule == planfile.RuleRedundancy:
		return redundancyGapTexts[r.Gap]
	case r.Rule == planfile.RuleLowProbability && hasNoMargins:
		return fact.New("usage:runs_out",
			r.Resource.Name(), describeState(pl, r.State, r.Resource), fact.Probability.Of(1-e.Probability))
	case r.Rule == planfile.RuleLowProbability:
		return lowProbabilityText(pl, r.State, r.Resource, e.Probability)
	case r.Rule != planfile.RuleOverLimit:
		return RejectionText(pl, e.MachineType, e.Layout, e.Reason)
	}

	text := usageText(pl, e.Overload())
	if r.Resource == planfile.Memory && e.Layout.Shards.Count > 0 && pl.Req.Store.Forks() {
		return fact.New("usage:with_fork", text)
	}
	return text
}

// todayText gives the verdict on today's cluster, or is empty if none runs. becauseText quotes the reason for a shortfall.
func todayText(p *planfile.Plan) string {
	best, today := &p.Options[0], p.Option(planfile.OptionCurrent)
	switch {
	case today == nil:
		return ""
	case today.Obstacle.Outcome == planfile.Insufficient:
		return "Not sufficient" + peakLimitText(p) + "."
	case today.Obstacle.Outcome == planfile.BelowMargin:
		return "Below the safety margin" + peakLimitText(p) + "."
	case today.Obstacle.Outcome == planfile.Unchecked:
		return joinWords("Not checked", ": ", today.Reason.String()) + "."
	}

	text, h := "Sufficient", p.Headroom
	switch {
	case lacksCPUAndData(p):
		return "Not checked: neither its CPU use nor its data size is known."
	case len(p.Unknowns) > 0:
		text += ", as far as its load is known"
	case healthAlert(h, Terminal) != "":
		text += " in capacity, but see the first risk"
	case p.Requirements != nil && p.Requirements.Cache.Full:
		text += ". It is a cache, so a full memory is normal; set targets.hit-ratio to size it by its misses"
	case h != nil && h.Spare != nil && *h.Spare > 0:
		text += fmt.Sprintf(", with %s spare capacity; %s runs out first", FormatSpareCapacity(h.Spare), h.Bottleneck)
	}

	// Another cluster may be recommended only because the user asked for it. A service that is retired cannot be kept.
	costsNoMore := today.Comparable() && best.Comparable() && planfile.BillDifference(today, best) <= 0
	switch {
	case today == best:
	case today.USDPerMonth == nil && best.USDPerMonth != nil:
		text += ". Its price is unknown: set today.usd-per-hour to compare"
	case costsNoMore && RetirementDate(today) == "":
		text += ". Moving saves nothing, so keep it unless you need the change"
	}
	return text + "."
}

// lacksCPUAndData reports whether too little of the load is known to call any cluster sufficient.
func lacksCPUAndData(p *planfile.Plan) bool {
	return len(p.Unknowns) > 0 && isUnknownUse(p, planfile.CPU) && isUnknownUse(p, planfile.Memory)
}

// peakLimitText says up to which multiple of the average load today's cluster is within its limits. It is empty unless
// the load at the stated peak is the only thing that exceeds them.
func peakLimitText(p *planfile.Plan) string {
	h, r := p.Headroom, p.Requirements
	if h == nil || h.Spare == nil || *h.Spare >= 0 || r == nil || len(r.Namespaces) != 1 {
		return ""
	}
	for _, res := range h.Resources {
		resource := planfile.ParseResource(res.Resource)
		if planfile.OrInf(res.Spare) < 0 && resource != planfile.CPU && resource != planfile.Network {
			return ""
		}
	}

	peak := r.Namespaces[0].PeakFactor.P50
	multiple := math.Floor(10*peak*(1+*h.Spare)+0.05) / 10 // the search for Spare ends just below the limit
	if multiple < 1 {
		return ""
	}
	return fmt.Sprintf(" for %g times the load; within its limits up to %.1f times", peak, multiple)
}
