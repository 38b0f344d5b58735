package capacity

import (
	"cmp"
	"fmt"
	"strings"

	"headroom/planner/explain"
	"headroom/planner/planfile"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// outcomeOf returns the result of a plan's verification, or "" without one.
func outcomeOf(p *planfile.Plan) planfile.Verdict {
	if p.Verification == nil {
		return ""
	}
	return p.Verification.Outcome
}

// verificationValue returns the result of a plan's verification for the key numbers at the top of the report.
func verificationValue(p *ReportInput) page.KeyNumber {
	outcome := outcomeOf(p.Plan)
	v := page.KeyNumber{Label: "Verification", Text: display.Capitalize(cmp.Or(outcome.Label(), "not verified")),
		Note: "not tested on a running cluster", Good: outcome == planfile.Confirmed, Bad: outcome == planfile.Refuted}
	v.Caution = !v.Good && !v.Bad
	return v
}

// verdictCell returns a cell with the label of a verdict. For Consistent, CSV output has the raw value instead, because
// scripts match it.
func verdictCell(v planfile.Verdict) page.Cell {
	c := textCell(cmp.Or(v.Label(), "not verified"))
	if v == planfile.Consistent {
		c.Raw = string(v)
	}
	return c
}

// verdictLines states the result of a verified plan: a headline, the tests that ran, and the resources that passed,
// failed or remain estimates.
func verdictLines(p *planfile.Plan) []string {
	v := p.Verification
	names := namesByVerdict(v)

	var capacity string
	if v.Outcome == planfile.Consistent || v.Outcome == planfile.NotChecked {
		capacity = "the capacity of the planned servers"
	}

	lines := []string{"Verification: " + v.Headline() + "."}
	add := func(label string, parts ...string) {
		if text := joinNonEmpty("; ", parts...); text != "" {
			lines = append(lines, label+": "+text+".")
		}
	}
	if v.Outcome == planfile.NotChecked {
		add("Reason", explain.WhyNotChecked(v))
	}
	add("Tested", describeTests(v))
	add("Did not hold", names[planfile.Refuted])
	add("Confirmed by measurement", names[planfile.Confirmed])
	add("Passed on the test cluster", names[planfile.Consistent])
	add("Still an estimate", capacity, withLabel("not checked", names[planfile.NotChecked]))
	return lines
}

// namesByVerdict lists the resources that have each verdict.
func namesByVerdict(v *planfile.Verification) map[planfile.Verdict]string {
	names := map[planfile.Verdict]string{}
	for _, k := range v.Checks {
		if k.Undecided {
			k.Name += " (undecided)"
		} else if k.WorseThanPlanned && k.Planned != nil && k.Measured != nil {
			k.Name += fmt.Sprintf(" (at %s of its limit instead of %s)", display.Percent(*k.Measured), display.Percent(*k.Planned))
		}
		names[k.Verdict] = joinNonEmpty(", ", names[k.Verdict], k.Name)
	}
	return names
}

// verifiedText is the short form of verdictLines, which follows the label "Verified". It says what was verified and what
// was not.
func verifiedText(p *planfile.Plan) string {
	if p.Verification == nil {
		return "Nothing; --verbose gives the reason."
	}

	names, outcome := namesByVerdict(p.Verification), outcomeOf(p)
	if outcome == planfile.Refuted {
		return "No: " + p.Verification.Headline() + ". " + withLabel("Did not hold", names[planfile.Refuted]) + "."
	}

	passed := joinNonEmpty("; ", names[planfile.Confirmed], withLabel("under test conditions", names[planfile.Consistent]))
	open := names[planfile.NotChecked]
	if outcome != planfile.Confirmed {
		open = joinNonEmpty(", ", open, "the planned servers' capacity")
	}
	return joinNonEmpty(". ", display.Capitalize(cmp.Or(passed, "nothing")), withLabel("Not verified", open)) + "."
}

// withLabel puts a label before text, unless text is empty.
func withLabel(label, text string) string {
	if text == "" {
		return ""
	}
	return label + ": " + text
}

// describeTests describes the test cluster and its last failure test.
func describeTests(v *planfile.Verification) string {
	text := "real nodes"
	if v.TestCluster.TimeDilation > 0 {
		text += " with emulated devices"
	}
	if n := len(v.FailureTests); n > 0 {
		t := &v.FailureTests[n-1]
		text += fmt.Sprintf(", and the loss of %d of %d nodes", t.Killed, t.Nodes)
		if t.LoadShare != nil {
			text += " at " + explain.LoadText(*t.LoadShare)
		}
	}
	return text
}

// verdictReasons gives the details behind verdictLines.
func verdictReasons(v *planfile.Verification) (list page.List) {
	add := func(label, text string) {
		if text != "" {
			list = append(list, label+text+".")
		}
	}
	add("The capacity is an estimate, because ", strings.Join(v.UnconfirmedReasons, "; "))
	add("Measurements that agree with the plan: ", strings.Join(v.Confirmed, ", "))
	add("Measurements that are worse than planned: ", explain.CostsText(v.HigherThanPlanned()))
	add("The plan includes these measurements from the verification of an earlier plan: ", explain.CostsText(v.ReplannedWith))
	add("", strings.TrimSuffix(v.SmallerClusterText, "."))
	return list
}
