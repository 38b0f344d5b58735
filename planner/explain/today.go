package explain

import (
	"fmt"
	"math"
	"strings"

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
	case *spare >= 9: // from ten times today's load on, show the multiple
		return display.Thousands(math.Floor(*spare+1)) + "x"
	}
	return display.Percent(*spare)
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
func HeadroomText(h *planfile.Headroom, tightest, first *planfile.ResourceHeadroom, grows bool) string {
	text := fmt.Sprintf("Today's cluster (%s) ", h.Cluster)
	switch {
	case tightest.Spare == nil:
		text += "is not limited by any resource that was evaluated."
	case *tightest.Spare <= 0:
		when := "with all servers up"
		if planfile.OrInf(tightest.HealthyUtilization) <= 1+plan.UtilizationEpsilon {
			when = "after the loss of " + h.Failure
		}
		text += fmt.Sprintf("has no spare capacity: %s exceeds its limit %s.", tightest.Name, when)
	default:
		if h.Health != nil && h.Health.Count(planfile.CheckAtRisk) > 0 {
			text += "otherwise "
		}
		text += fmt.Sprintf("has %s spare capacity for more data and load; the bottleneck is %s.", FormatSpareCapacity(tightest.Spare),
			tightest.Name)
		switch {
		case !grows && h.Health != nil: // the measured growth is reported instead
		case !grows:
			text += " State the growth per month to see when the spare capacity runs out."
		case first.MonthsUntilLimit == nil:
			text += " At the stated growth, the spare capacity lasts more than ten years."
		default:
			text += fmt.Sprintf(" At the stated growth, %s reaches its limit %s.", first.Name, TimeToLimitText(first))
		}
	}
	return text
}

// FullCacheText describes today's cluster as a full cache that evicts keys, and names any other resource that has no spare capacity.
func FullCacheText(h *planfile.Headroom) string {
	text := fmt.Sprintf("Today's cluster (%s) is a full cache: it evicts keys to stay within its memory limit.", h.Cluster)
	for _, r := range h.Resources {
		if r.Resource != planfile.DataLimit && planfile.OrInf(r.Spare) <= 0 {
			text += fmt.Sprintf(" There is no spare capacity in %s.", r.Name)
		}
	}
	return text
}

// compareWithCurrent compares the recommendation with today's servers.
func compareWithCurrent(best, today *planfile.PlanOption) string {
	price, servers := "at an unknown price", "the same number of servers"
	if today.Cost != nil {
		price = "for " + Price(today.Cost.USDPerMonth, today.Cost.DerivedPrice) + " a month in total"
	}
	text := fmt.Sprintf("Today: %s, %s.", serversName(today.Servers, today.Type), price)
	if best == today {
		return text + " Keep it."
	}

	if n := today.Servers - best.Servers; n > 0 {
		servers = FormatServers(n) + " fewer"
	} else if n < 0 {
		servers = display.Plural(-n, "more server")
	}
	text += " The recommendation has " + servers
	if today.Cost == nil || best.Cost == nil {
		return text + "."
	}

	switch share := 1 - best.Cost.USDPerMonth/today.Cost.USDPerMonth; {
	case today.InOtherRegion(&best.Offer):
	case share >= 0.005:
		text += ", and costs " + display.Percent(share) + " less"
	case share <= -0.005:
		text += ", and costs " + display.Percent(-share) + " more"
	default:
		text += ", and costs about the same"
	}
	return text + "." + RegionMismatchWarning(&best.Offer, &today.Offer)
}

// doubtTexts asks for each fact that a verdict may lack.
var doubtTexts = map[verdict.Doubt]string{
	verdict.UnknownStore:    "set today.store to see whether it is enough",
	verdict.UnknownServer:   "for its capacity, set today.type to a description such as '16 cores, 128GB'",
	verdict.EstimatedCPU:    "that is a default estimate, and observe measures it",
	verdict.AssumedReserve:  "that assumes the service's default reserve",
	verdict.AssumedFact:     "that capacity is assumed, so add it to the description of the servers",
	verdict.MayNeedNoQuorum: "a Redis Cluster then lacks its quorum, but with Sentinel or a proxy set today.independent-shards=true",
	verdict.MayEvict:        "if it need not hold all of the data, set today.evicting=true",
}

// VerdictReason returns the reason for the verdict on today's cluster as a clause. It is empty if the cluster is enough.
func VerdictReason(v *verdict.Verdict) string {
	var parts []string
	for _, e := range v.Shortfalls {
		parts = append(parts, shortfallText(e, v.ExceedsCapacity))
	}
	return strings.Join(withoutEmpty(append(parts, doubtTexts[v.Doubt])), "; ")
}

var redundancyGapTexts = map[plan.RedundancyGap]string{
	plan.SharedServer:   "it does not survive the loss of a server; run its primaries and replicas on separate servers",
	plan.OnlyServer:     "it does not survive the loss of a server; with another server, only the failed one's items are lost",
	plan.NoReplica:      "it does not survive the loss of a server; add a replica on another server",
	plan.TooFewReplicas: "it lacks the required redundancy; add replicas, on more servers if needed",
}

// shortfallText quotes the figure by which today's cluster failed an evaluation, which may have had no margins.
func shortfallText(e *plan.ExistingCluster, hasNoMargins bool) string {
	pl, r := e.Planner, &e.Reason
	switch {
	case r.Rule == planfile.RuleRedundancy:
		return redundancyGapTexts[r.Gap]
	case r.Rule == planfile.RuleLowProbability && hasNoMargins:
		return fmt.Sprintf("%s runs out%s, with a probability of %s",
			r.Resource.Name(), describeState(pl, r.State, r.Resource), display.Probability(1-e.Probability))
	case r.Rule == planfile.RuleLowProbability:
		return lowProbabilityText(pl, r.State, r.Resource, e.Probability)
	case r.Rule != planfile.RuleOverLimit:
		return RejectionText(pl, e.MachineType, e.Layout, e.Reason)
	}

	text := usageText(pl, e.Overload())
	if r.Resource == planfile.Memory && e.Layout.Shards.Count > 0 && pl.Req.Store.Forks() {
		text += ", with the copies of a fork"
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
		return joinWords("Not checked", ": ", today.Reason) + "."
	}

	text, h := "Sufficient", p.Headroom
	switch {
	case len(p.Unknowns) > 0 && isUnknownUse(p, planfile.CPU) && isUnknownUse(p, planfile.Memory):
		return "Not checked: neither its CPU use nor its data size is known."
	case len(p.Unknowns) > 0:
		text += " in what is known"
	case HealthAlert(h, Terminal) != "":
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

// CurrentSufficiencyText gives the verdict on today's cluster with its reason, for an output that has no Answer.
func CurrentSufficiencyText(p *planfile.Plan) string {
	today := p.Option(planfile.OptionCurrent)
	if today == nil {
		return ""
	}
	if today.Obstacle.Outcome.FallsShort() {
		return joinSentences("Today's cluster:", todayText(p), sentence(today.Reason))
	}
	return "Today's cluster: " + todayText(p)
}
