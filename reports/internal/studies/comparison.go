package studies

import (
	"cmp"
	"fmt"

	"headroom/loadgen/result"
	"headroom/reports/internal/chart"
	"headroom/reports/page"
	"headroom/reports/tabular"
	"headroom/workloads/display"
)

// failedLatencyUS is the latency, in microseconds, above which a comparison's result stands for failed operations.
const failedLatencyUS = 30e6

// comparisonStudy converts a comparison of two live targets. Its slices are too many to list, so it has no steps.
func comparisonStudy(c *result.Comparison) *Study {
	s := &Study{Kind: Kind{Title: "Live comparison"}, Study: c.Study, Lead: comparisonLead(c), MeetsLimit: true}
	s.facts.AddFact("Baseline", string(c.Target))
	s.facts.AddFact("Candidate", c.Candidate)
	s.facts.AddFact("Measured", display.Plural(c.Pairs, "pair")+" of slices in "+display.MeasuredSeconds(c.SpentSec))

	bars := chart.RowChart{Unit: "change from the baseline", X: chart.UnitFraction, Alt: "Each change with its 99% confidence interval."}
	for _, x := range c.Rows {
		if !hasRelativeChange(x) {
			continue
		}
		s.KeyNumbers = append(s.KeyNumbers, page.KeyNumber{Label: "Change in " + x.Name(), Text: display.Change(x.Change),
			Note: metricCell(x, x.Baseline).Text + " to " + metricCell(x, x.Candidate).Text,
			Bad:  x.Decision == result.GateFail, Caution: x.Decision == result.GateUndecided})

		ink := cmp.Or(decisionColors[x.Decision], chart.Grey)
		bars.Rows = append(bars.Rows, chart.Row{Label: x.Name(), Text: display.Change(x.Change),
			Spans: []chart.Span{{From: min(x.Low, display.MaxChange), To: min(x.High, display.MaxChange), Color: ink}},
			Dots:  []chart.Dot{{At: min(x.Change, display.MaxChange), Color: ink}}})
	}

	s.addSections = func(d *page.Document, _ *page.Table) error {
		d.Digest.Table = changeTable(c)
		d.Add("changes", "Changes", page.List(s.facts.Facts), drawRows("changes", bars), d.Digest.Table)
		return nil
	}
	return s
}

var decisionColors = map[result.Decision]chart.ThemeColor{
	result.GatePass: chart.Green, result.GateFail: chart.Red, result.GateUndecided: chart.Amber,
}

// comparisonLead names the metrics that decided the gate.
func comparisonLead(c *result.Comparison) string {
	var names []string
	for _, x := range c.Rows {
		if x.Decision == c.Gate {
			names = append(names, x.Name())
		}
	}
	threshold := display.MeasuredPercent(c.Threshold)

	switch {
	case c.Gate == result.GateFail && len(names) > 0:
		return fmt.Sprintf("The candidate is more than %s worse in %s", threshold, display.List(names, "and"))
	case c.Gate == result.GateFail:
		return "The candidate cannot pass, whatever its speed"
	case c.Interrupted || len(names) == 0:
		return "The candidate was not shown to be within " + threshold + " of the baseline"
	case c.Gate == result.GatePass:
		return "The candidate is not worse than the baseline by more than " + threshold
	}
	return fmt.Sprintf("A regression of more than %s in %s was neither shown nor ruled out", threshold, display.List(names, "or"))
}

func isShare(x result.Change) bool {
	return x.Metric == result.GateErrors || x.Metric == result.GateMisses
}

// hasRelativeChange reports whether the ratio of the two values has a meaning.
func hasRelativeChange(x result.Change) bool {
	isFiniteLatency := !isShare(x) && x.Metric != result.GateOutages && x.Baseline > 0 && max(x.Baseline, x.Candidate) <= failedLatencyUS
	return x.Metric == result.GateThroughput || isFiniteLatency
}

// metricCell formats a value of x's metric.
func metricCell(x result.Change, v float64) page.Cell {
	switch {
	case x.Metric == result.GateThroughput:
		return rateCell(v)
	case isShare(x):
		return tabular.NumberCell(v, func(share float64) string { return fmt.Sprintf("%.3g%%", 100*share) })
	case x.Metric == result.GateOutages:
		return tabular.NumberCell(v, display.MeasuredSeconds)
	case v == 0:
		return page.Cell{Text: page.Missing}
	case v > failedLatencyUS:
		return page.Cell{Text: "∞", Note: "failed operations", Raw: "inf", Bad: true}
	}
	return tabular.NumberCell(v, display.Micros)
}

func changeTable(c *result.Comparison) *page.Table {
	t := &page.Table{
		Name:        "changes",
		Label:       "Changes from the baseline to the candidate",
		Head:        []string{"Metric", "baseline", "candidate", "change", "99% interval", "gate"},
		TextColumns: map[int]bool{5: true},
	}
	for _, x := range c.Rows {
		var change, interval page.Cell
		if hasRelativeChange(x) {
			change = tabular.NumberCell(x.Change, display.Change)
			interval = page.Cell{Text: display.Change(x.Low) + " to " + display.Change(x.High), Raw: fmt.Sprint(x.Low, x.High)}
		}
		name := x.Name()
		if x.Metric == result.GateThroughput && c.LimitedBy != "" {
			name += ", at least"
		}
		t.AddRow(page.Cell{Text: name}, metricCell(x, x.Baseline), metricCell(x, x.Candidate), change, interval,
			page.Cell{Text: string(x.Decision), Bad: x.Decision == result.GateFail})
	}
	return t.OrNil()
}
