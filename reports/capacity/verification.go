package capacity

import (
	"cmp"
	"fmt"
	"math"
	"strings"

	"headroom/planner/explain"
	"headroom/planner/fact"
	"headroom/planner/planfile"
	"headroom/planner/store"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// VerificationOutput returns the output of `headroom-planner verify` for a verified plan.
func VerificationOutput(p *planfile.Plan) *page.Document {
	d := &page.Document{Answer: page.Answer{{Label: "Verified", Text: explain.VerifiedText(p)}}}
	blocks := verificationBlocks(newView(NewReportInput(p), levelShort, OptionalSections{}))
	d.AddWithLayout(page.NoCard, "verification", "", append(blocks, page.List(fact.Texts(p.UntestedNotes)))...)
	return d
}

// outcomeOf returns the result of a plan's verification, or "" without one.
func outcomeOf(p *planfile.Plan) planfile.Verdict {
	if p.Verification == nil {
		return ""
	}
	return p.Verification.Outcome
}

// verificationValue returns the result of a plan's verification for the key numbers at the top of the report.
func verificationValue(p *planfile.Plan) page.KeyNumber {
	outcome := outcomeOf(p)
	v := page.KeyNumber{Label: "Verification", Text: display.Capitalize(cmp.Or(outcome.Label(), "not verified")),
		Note: "tested on real nodes", Good: outcome == planfile.Confirmed, Bad: outcome == planfile.Refuted}
	v.Caution = !v.Good && !v.Bad
	if outcome == "" {
		v.Note = "calculated only"
	}
	return v
}

// verdictCell returns a cell with the label of a verdict. For Consistent, CSV output has the raw value instead, because
// scripts match it.
func verdictCell(v planfile.Verdict) page.Cell {
	c := textCell(cmp.Or(v.Label(), "not verified"))
	c.Bad = v == planfile.Refuted
	if v == planfile.Consistent {
		c.Raw = string(v)
	}
	return c
}

// verificationBlocks shows the evidence for explain.VerifiedText, with the verdict on each resource.
func verificationBlocks(v *view) []page.Block {
	c := v.Verification
	if c == nil {
		advice := "headroom-planner verify measures its costs on real nodes and injects the failures that it must survive."
		if s := v.store(); s != nil && !store.Testable(s) {
			advice = "headroom-planner verify does not start " + v.Store.Title() + "."
		}
		return []page.Block{page.Placeholder("This plan was not verified on a running cluster. " + advice)}
	}

	note := fmt.Sprintf("Measured at %s on %s. Utilization is the share of the limit in the worst scenario, with the planned and with the measured costs.",
		c.Time, c.Host)
	blocks := append([]page.Block{verdictReasons(c)}, withNotes(checkTable(c), note)...)
	if v.level == levelShort {
		return blocks
	}
	return append(blocks, measurementBlocks(c)...)
}

// verdictReasons says which tests ran, and why they led to their outcome.
func verdictReasons(v *planfile.Verification) (list page.List) {
	add := func(label, text string) {
		if text != "" {
			list = append(list, label+strings.TrimSuffix(text, ".")+".")
		}
	}

	tested := "real nodes"
	if v.TestCluster.TimeDilation > 0 {
		tested += " with emulated devices"
	}
	if n := len(v.FailureTests); n > 0 {
		t := &v.FailureTests[n-1]
		tested += fmt.Sprintf(", and the loss of %d of %d nodes", t.Killed, t.Nodes)
		if t.LoadShare != nil {
			tested += " at " + explain.FailureLoadText(t)
		}
	}

	if v.Outcome == planfile.NotChecked {
		add("Reason: ", explain.WhyNotChecked(v))
	}
	add("Tested: ", tested)
	add("The capacity is an estimate, because ", strings.Join(v.UnconfirmedReasons, "; "))
	add("Measurements that agree with the plan: ", strings.Join(v.Confirmed, ", "))
	add("Measurements that are worse than planned: ", explain.CostsText(v.HigherThanPlanned()))
	add("", v.SmallerClusterText)
	return list
}

func checkTable(v *planfile.Verification) *page.Table {
	t := &page.Table{Name: "checks", Label: "Verdict on each resource", TextColumns: map[int]bool{1: true, 4: true}, Prose: 4,
		Head: []string{"Resource", "Verdict", "Planned utilization", "Measured utilization", "Evidence"}}
	use := func(share *float64) page.Cell {
		if share == nil {
			return textCell("–")
		}
		return textCell(display.Percent(*share))
	}
	for _, k := range v.Checks {
		name := textCell(display.Capitalize(k.Name))
		if k.Bottleneck {
			name.Note, name.Raw = k.WhyDecisive(), name.Text+" ("+k.WhyDecisive()+")"
		}
		if k.Resource == "latency" { // every output gives a latency as a time, as its evidence does
			k.Planned, k.Measured = nil, nil
		}
		t.AddRow(name, verdictCell(k.Verdict), use(k.Planned), use(k.Measured), textCell(k.Text))
	}
	return t
}

// measurementBlocks returns the tables of failure tests and of predicted and measured values.
func measurementBlocks(c *planfile.Verification) []page.Block {
	trials := &page.Table{Name: "trials", Label: "Failure tests", Head: []string{"Nodes", "Killed", "Outcome", "Run folder"},
		ScreenOnly: map[int]bool{3: true}, TextColumns: map[int]bool{2: true, 3: true}, Optional: []string{"Run folder"}}
	for _, t := range c.FailureTests {
		trials.AddRow(page.TextCells(fmt.Sprint(t.Nodes), fmt.Sprint(t.Killed), t.Reason, t.Run)...)
	}

	compared := &page.Table{Name: "verification", Label: "Predicted and measured",
		Head: []string{"Metric", "Predicted", "Measured", "Error", "Test load"}, TextColumns: map[int]bool{0: true}}
	for _, r := range c.CostComparisons {
		load := "–"
		if r.OpsPerSec > 0 {
			load = display.Thousands(r.OpsPerSec) + " ops/s"
		}
		sign := atMost
		if r.HigherIsBetter {
			sign = atLeast
		}
		row := page.TextCells(display.Capitalize(r.Name), formatMeasured(r.Predicted, r.Unit), formatMeasured(r.Measured, r.Unit),
			formatRelativeError(r.Error), load)
		row[2] = withBoundMark(row[2], sign, r.Disturbed)
		compared.AddRow(row...)
	}
	return append(withNotes(trials), withNotes(compared,
		"These values are for the test cluster, whose failures are killed processes. The planned servers have their own above.")...)
}

// formatRelativeError formats an error in percent, with its sign.
func formatRelativeError(v *float64) string {
	if v == nil || math.IsNaN(*v) {
		return page.Missing
	}
	if math.Abs(*v) < 0.0005 { // would be printed as 0.0% with a sign
		return "0%"
	}
	return strings.Replace(fmt.Sprintf("%+.1f%%", *v*100), "-", "−", 1)
}

func formatMeasured(v *float64, unit string) string {
	switch {
	case v == nil:
		return page.Missing
	case unit == "bytes":
		return fmt.Sprintf("%.1f MiB", *v/(1<<20))
	}
	return display.Quantity(*v, unit)
}
