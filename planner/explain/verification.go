package explain

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/workloads/display"
)

// WhyNotChecked explains the outcome NotChecked. It lists each undecided result, and each bottleneck resource that was not
// checked, with the reason.
func WhyNotChecked(v *planfile.Verification) string {
	var reasons []string
	for _, c := range v.Checks {
		if c.Undecided {
			reasons = append(reasons, c.Reason)
		} else if c.Bottleneck && c.Verdict == planfile.NotChecked {
			reasons = append(reasons, c.Name+" ("+c.WhyDecisive()+"): "+cmp.Or(c.Reason, c.Text))
		}
	}
	return cmp.Or(strings.Join(reasons, "; "), "the test did not measure the bottleneck")
}

// CostsText lists measurements with their loads and their planned values.
func CostsText(rows []planfile.CostComparison) string {
	var list []string
	for _, c := range rows {
		if c.Measured == nil || c.Predicted == nil {
			continue
		}
		text := c.Name + " of " + display.Quantity(*c.Measured, c.Unit)
		if c.OpsPerSec > 0 {
			text += fmt.Sprintf(" at %.0f operations/s", c.OpsPerSec)
		}
		list = append(list, text+" (planned: "+display.Quantity(*c.Predicted, c.Unit)+")")
	}
	return strings.Join(list, ", ")
}

// LoadText describes a test's load, such as "40% of the planned load per core" for a share of 0.4.
func LoadText(share float64) string {
	switch {
	case share >= 1.1:
		return "more than the planned load per core"
	case share >= 0.95:
		return "the planned load per core"
	case share < 0.01:
		return "less than 1% of the planned load per core"
	}
	return fmt.Sprintf("%.0f%% of the planned load per core", 100*share)
}

// FailureLoadText describes the load of a failure test in relation to the plan. It is empty if the plan has no load.
func FailureLoadText(t *planfile.FailureTest) string {
	switch {
	case t.LoadShare == nil:
		return ""
	case t.Utilization == nil:
		return LoadText(*t.LoadShare)
	case math.Abs(*t.LoadShare-1) < 0.05:
		return "the planned utilization of " + display.Percent(*t.Utilization)
	}
	return "a utilization of " + display.Percent(*t.Utilization) + ", for the planned " + display.Percent(*t.Utilization / *t.LoadShare)
}

// DisturbanceText says which measurements were disturbed and how that affects the recommendation. It returns "" if no
// measurement was disturbed.
func DisturbanceText(s *planfile.Sizing, m Medium) string {
	if !s.Disturbed {
		return ""
	}
	var causes []string
	for _, d := range s.Disturbances {
		cause := d.CauseText()
		if !slices.Contains(causes, cause) {
			causes = append(causes, cause)
		}
	}
	which := display.Plural(len(s.Disturbances), "measurement") + " were"
	if len(s.Disturbances) == 1 {
		which = "one measurement (" + s.Disturbances[0].Step + ") was"
	}
	text := which + " disturbed by " + strings.Join(causes, " and ")
	if !s.DisturbanceMatters() {
		return text + ", but the recommendation holds in their wider ranges."
	}

	effect := "the server counts may be wrong"
	if s.LowCPUCase != nil {
		effect = otherAnswerText(s.LowCPUCase, &cmp.Or(s.Best(), &planfile.SizingOption{}).PlanOption)
	}
	return text + ", so " + effect + ". Measure again on an idle machine before you buy" + m.flagsSuffix("size --replace") + "."
}

// MeasuredText says what measuring changed, and on which device types the test nodes met the latency targets. It is empty
// unless p is a sizing.
func MeasuredText(p *planfile.Plan) string {
	if p.Sizing == nil {
		return ""
	}

	// The first option of a device type is its best.
	var seen []string
	names := map[planfile.Verdict][]string{}
	for _, o := range p.Sizing.Options {
		if !slices.Contains(seen, o.Device) {
			seen = append(seen, o.Device)
			name := p.Sizing.DeviceName(o.Device)
			if o.CatalogLimits && o.Origin != model.Emulated { // the planned servers have other drives
				name += " (the test drive)"
			}
			if !o.LatencyReason.IsZero() {
				name += " (" + o.LatencyReason.String() + ")"
			}
			names[o.Latency] = append(names[o.Latency], name)
		}
	}

	var clauses []string
	add := func(verdict planfile.Verdict, word string) {
		if len(names[verdict]) > 0 {
			clauses = append(clauses, word+" on "+display.List(names[verdict], "and"))
		}
	}
	add(planfile.Confirmed, "met")
	add(planfile.Refuted, "missed")
	add(planfile.NotChecked, "undecided")

	list := sentences{p.Sizing.Effect.String()}
	loads := "the planned load"
	if p.PlannedLoad.WorstShare > p.PlannedLoad.Share {
		loads += " and at that after a failure"
	}
	list.addIf(len(clauses) > 0, "At %s, the latency targets were %s.", loads, strings.Join(clauses, "; "))
	if best := p.Best(); best != nil && best.RebuildSec != nil && *best.RebuildSec > 0 {
		list.addf("A rebuild takes %s%s.", display.Seconds(*best.RebuildSec), defaultEstimateSuffix(p.Model.UsesDefaultRebuildRate))
	}
	return joinSentences(list...)
}

// otherAnswerText names a cluster that other measurements could make the recommendation.
func otherAnswerText(o, planned *planfile.PlanOption) string {
	name := offerName(o, planned)
	return "the answer could be " + joinWords(name, ", ", storageName(o)) + ", for " + monthlyBill(o.USDPerMonth, o.DerivedPrice)
}

// VerifiedText says what tests on real nodes did and did not show. It is empty if nothing was measured.
func VerifiedText(p *planfile.Plan) string {
	v := p.Verification
	if v == nil && p.Sizing != nil && p.Best() != nil {
		return "Nothing."
	} else if v == nil {
		return ""
	}

	names := map[planfile.Verdict]string{}
	for _, k := range v.Checks {
		if k.WorseThanPlanned && k.Planned != nil && k.Measured != nil && !k.Undecided {
			k.Name += fmt.Sprintf(" (at %s of its limit instead of %s)", display.Percent(*k.Measured), display.Percent(*k.Planned))
		}
		names[k.Verdict] = joinWords(names[k.Verdict], ", ", k.Name)
	}
	if v.Outcome == planfile.Consistent || v.Outcome == planfile.NotChecked {
		names[planfile.NotChecked] = joinWords(names[planfile.NotChecked], ", ", "the planned servers' capacity")
	}

	list := sentences{sentence(v.Headline())}
	add := func(label string, verdict planfile.Verdict) {
		list.addIf(names[verdict] != "", "%s: %s.", label, names[verdict])
	}
	add("Did not hold", planfile.Refuted)
	add("Confirmed", planfile.Confirmed)
	add("Passed under test conditions", planfile.Consistent)
	add("Not verified", planfile.NotChecked)
	var loads []string
	for i := range v.FailureTests {
		loads = append(loads, FailureLoadText(&v.FailureTests[i]))
	}
	loads = slices.Compact(withoutEmpty(loads))
	list.addIf(len(loads) > 0, "Servers were taken down at %s.", display.List(loads, "and"))
	return joinSentences(list...)
}
