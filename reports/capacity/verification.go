package capacity

import (
	"fmt"
	"math"
	"strings"

	"headroom/planner/planfile"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// verificationBlocks shows the evidence for verdictLines, with the verdict on each resource.
func verificationBlocks(p *planfile.Plan) []page.Block {
	v := p.Verification
	if v == nil && !isStoreTestable(p) {
		return []page.Block{page.Placeholder("This plan was not verified on a running cluster. " +
			"headroom-planner verify does not start " + p.Store.Title() + ".")}
	}
	if v == nil {
		return []page.Block{page.Placeholder("This plan was not verified on a running cluster. " +
			"headroom-planner verify measures its costs on real nodes and injects the failures that it must survive.")}
	}

	note := fmt.Sprintf("Measured at %s on %s. Utilization is the share of the limit in the worst scenario, with the planned and with the measured costs.",
		v.Time, v.Host)
	return []page.Block{verdictReasons(v), checkTable(v), page.Note(note)}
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
		t.AddRow(name, verdictCell(k.Verdict), use(k.Planned), use(k.Measured), textCell(k.Text))
	}
	return t
}

// measurementBlocks returns the tables of failure tests and of predicted and measured values. c may be nil.
func measurementBlocks(c *planfile.Verification) (blocks []page.Block) {
	if c == nil {
		return nil
	}

	trials := &page.Table{Name: "trials", Label: "Failure tests", Head: []string{"Nodes", "Killed", "Outcome", "Run folder"},
		ScreenOnly: map[int]bool{3: true}, TextColumns: map[int]bool{2: true, 3: true}}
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
		sign := "≤ "
		if r.HigherIsBetter {
			sign = "≥ "
		}
		measured := withBoundMark(textCell(formatMeasured(r.Measured, r.Unit)), sign, r.Disturbed && r.Measured != nil)
		compared.AddRow(textCell(display.Capitalize(r.Name)), textCell(formatMeasured(r.Predicted, r.Unit)), measured,
			textCell(formatRelativeError(r.Error)), textCell(load))
	}

	for _, t := range []*page.Table{trials, compared} {
		if len(t.Rows) > 0 {
			blocks = append(blocks, t)
		}
	}
	return blocks
}

func formatMeasured(v *float64, unit string) string {
	switch {
	case v == nil:
		return page.Missing
	case unit == "bytes":
		return fmt.Sprintf("%.1f MiB", *v/(1<<20))
	case unit == "us":
		unit = "µs"
	}
	return strings.TrimSpace(formatSignificant(*v) + " " + unit)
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
