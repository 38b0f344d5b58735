package studies

import (
	"math"
	"slices"
	"strings"

	"headroom/loadgen/result"
	"headroom/reports/internal/chart"
	"headroom/reports/internal/runs"
	"headroom/reports/page"
	"headroom/reports/tabular"
	"headroom/workloads/display"
)

// maxChartRows limits the bars of a chart. A table has all rows.
const maxChartRows = 40

// Page returns the report of the study.
func (s *Study) Page() (*page.Document, error) {
	d := &page.Document{Kind: "Headroom study report", Title: s.Kind.Title, Lead: s.Lead + ".", Meta: s.metaLine(),
		Footer: "Study " + s.ID + ". The tables name the folders of its runs."}
	if s.Workload.Name != "" {
		d.Title += ": " + s.Workload.Name
	}
	checks := result.SortedBySeverity(s.Checks())
	runs.Conclude(d, s.Status(), checks)
	d.AddWithLayout(page.NoCard, "figures", "Key numbers", s.KeyNumbers.Measured())

	steps := s.stepTable()
	if steps != nil {
		brief := steps.WithoutColumns(append([]string{"why", "folder"}, s.Kind.notInDigest...)...)
		if n := s.Kind.digestSteps; n > 0 {
			brief.Rows = brief.Rows[max(len(brief.Rows)-n, 0):]
		}
		d.Digest.Table = runs.Compact(brief)
		steps.Footnote = s.footnote
	}
	d.Digest.Facts = slices.Clone(s.facts.Facts)
	if s.Clients != nil {
		d.Digest.AddFact("Clients", s.Clients.DescribeSettings())
	}

	if s.addSections == nil {
		d.Add("steps", s.Kind.label, latencyRowChart(s.Steps), page.OrPlaceholder(steps, "No load was measured."), page.List(s.facts.Facts))
	} else if err := s.addSections(d, steps); err != nil {
		return nil, err
	}

	d.Add("verdicts", "Checks", append(page.VerdictBlocks(runs.Checks(checks)), runs.MethodNote)...)
	d.Add("environment", "Environment", page.OrPlaceholder(runs.EnvironmentTable(s.Machine), "The environment was not recorded."))
	d.Add("commands", "Commands", page.OrPlaceholder(page.Code(page.FormatCommand(s.Command)), "The command was not recorded."))
	return d, nil
}

// Status returns the study's verdict as its stamp shows it.
func (s *Study) Status() runs.Status {
	switch decision, _ := s.Conclude(); {
	case s.Interrupted:
		return runs.Interrupted
	case decision == result.GateFail:
		return runs.Failed
	case decision == result.GateUndecided:
		return runs.Undecided
	case s.MeetsLimit:
		return runs.Passed
	}
	return runs.Completed
}

func (s *Study) metaLine() string {
	var parts []string
	if !s.Started.IsZero() {
		parts = append(parts, s.Started.UTC().Format("2 January 2006 15:04 UTC"))
	}
	if s.SpentSec > 0 {
		parts = append(parts, "took "+display.MeasuredSeconds(s.SpentSec))
	}
	if s.Clients != nil {
		parts = append(parts, s.Clients.DescribeSettings())
	}
	return strings.Join(parts, " · ")
}

// stepTable returns a row for each step, and the columns that any step fills. It returns nil without steps.
func (s *Study) stepTable() *page.Table {
	if len(s.Steps) == 0 {
		return nil
	}

	t := &page.Table{Name: s.Kind.table, Label: s.Kind.label, TextColumns: map[int]bool{}, Units: map[int]string{}}
	addColumns := func(unit string, isText bool, heads ...string) {
		for _, head := range heads {
			t.TextColumns[len(t.Head)], t.Units[len(t.Head)] = isText, unit
			t.Head = append(t.Head, strings.ReplaceAll(head, "_", "."))
		}
	}
	addColumns("", true, s.Kind.names...)
	addColumns("ops/s", false, "offered", "achieved")
	addColumns("us", false, s.Kind.percentiles...)
	addColumns("", false, s.Kind.details...)
	addColumns("", true, "verdict", "why", "folder")

	for _, step := range s.Steps {
		latencies := make([]page.Cell, len(s.Kind.percentiles))
		for i, name := range s.Kind.percentiles {
			if step.Latency != nil {
				latencies[i] = runs.PercentileCell(*step.Latency, name)
			}
		}
		details := make([]page.Cell, len(s.Kind.details))
		copy(details, step.Details)
		t.AddRow(slices.Concat(step.Names, []page.Cell{step.Offered, step.Achieved}, latencies, details,
			[]page.Cell{step.Outcome, {Text: step.Reason}, {Text: step.Dir}})...)
	}
	return t.WithoutEmptyColumns()
}

// latencyRowChart draws a bar from the p50 to the p99 of each step that has both. It returns nil if none has.
func latencyRowChart(steps []Step) *page.Figure {
	r := chart.RowChart{Unit: "from p50 to p99, log scale", LogScale: true, Alt: "The latency of each load. The dot is the p99."}
	for _, step := range steps {
		if p := step.Latency; p != nil && p.P50 != nil && p.P99 != nil {
			r.Rows = append(r.Rows, chart.Row{Label: step.name() + " at " + step.Achieved.Text, Text: display.Micros(*p.P99),
				Bars: []chart.Bar{{From: *p.P50, To: *p.P99, Color: chart.BlueTint}}, Dots: []chart.Dot{{At: *p.P99, Color: chart.Blue}}})
		}
	}
	return drawRows("latency", r)
}

// name joins the names of a step.
func (s *Step) name() string {
	var texts []string
	for _, c := range s.Names {
		texts = append(texts, c.Text)
	}
	return strings.Join(texts, ", ")
}

// drawRows draws the first maxChartRows rows of r. It returns nil if r has none.
func drawRows(name string, r chart.RowChart) *page.Figure {
	if len(r.Rows) == 0 {
		return nil
	}
	r.Rows = r.Rows[:min(len(r.Rows), maxChartRows)]
	return page.Draw(name, r.Alt, r, chart.WideWidth)
}

// formatSLO prints an SLO: p99 of all operations within 2 ms.
func formatSLO(list []result.Limit) string {
	var out []string
	for _, l := range list {
		out = append(out, runs.DescribeTarget(l))
	}
	return strings.Join(out, ", ")
}

func formatRate(v float64) string { return display.Rate(v) + " ops/s" }

func rateCell(v float64) page.Cell { return tabular.NumberCell(math.Round(v*1000)/1000, formatRate) }

// formatCPU prints a CPU use that is given in percent of one core.
func formatCPU(pct float64) string { return display.MeasuredPercent(math.Round(pct) / 100) }
