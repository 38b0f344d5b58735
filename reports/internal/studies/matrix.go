package studies

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/loadgen/result"
	"headroom/reports/internal/chart"
	"headroom/reports/internal/curves"
	"headroom/reports/page"
	"headroom/reports/tabular"
	"headroom/workloads/display"
)

// minTieShare is the fraction of the highest rate that another rate must reach to count as a tie. One run per cell
// cannot resolve a smaller difference.
const minTieShare = 0.99

// rankedCell is one combination of a matrix, with its results in real time.
type rankedCell struct {
	result.Cell
	name    string
	real    result.CurvePoint
	maximum float64 // the rate if that is a measured maximum, and otherwise zero
}

func (c rankedCell) p99OrInf() float64 { return *cmp.Or(c.real.P99US, new(math.Inf(1))) }

func byP99(a, b rankedCell) int { return cmp.Compare(a.p99OrInf(), b.p99OrInf()) }

// rankCells returns the cells by descending maximum, those without one last. The first numBest cells tie for the
// highest, and are ordered by their p99.
func rankCells(m *result.Matrix) (cells []rankedCell, numBest int, highest float64) {
	for _, c := range m.Cells {
		r := rankedCell{Cell: c, name: cellName(m.Axes, c), real: c.RealTimePoint()}
		if c.IsMaximum() {
			r.maximum = r.real.OpsPerSec
		}
		highest = max(highest, r.maximum)
		cells = append(cells, r)
	}

	slices.SortStableFunc(cells, func(a, b rankedCell) int { return cmp.Compare(b.maximum, a.maximum) })
	for highest > 0 && numBest < len(cells) && cells[numBest].maximum >= minTieShare*highest {
		numBest++
	}
	slices.SortStableFunc(cells[:numBest], byP99)
	return cells, numBest, highest
}

// axisFormats adds the name of an axis to a value that alone is unclear.
var axisFormats = map[string]string{"nodes": "%s-node", "replication-factor": "RF %s", "value-size": "%s values"}

// cellName names the device of a cell, and its values on the axes on which the cells differ.
func cellName(axes []result.Axis, c result.Cell) string {
	var parts []string
	for _, a := range axes {
		if len(a.Values) > 1 || a.Name == "device" {
			parts = append(parts, fmt.Sprintf(cmp.Or(axisFormats[a.Name], "%s"), c.Values[a.Name]))
		}
	}
	return strings.Join(parts, ", ")
}

func matrixStudy(m *result.Matrix) *Study {
	s := &Study{
		Kind: Kind{Title: "Benchmark matrix", table: "cells", label: "Combinations by descending throughput",
			names: []string{"Combination"}, percentiles: []string{"p50", "p99"},
			details:     []string{"rank", "errors", "lost writes", "node CPU", "node memory", "busiest resource"},
			notInDigest: []string{"node CPU", "node memory", "verdict"}},
		Study: m.Study,
	}
	if slices.ContainsFunc(m.Axes, func(a result.Axis) bool { return a.Name == "device" && len(a.Values) > 1 }) {
		s.Kind.Title = "Device comparison"
	}

	if len(m.SLO) > 0 {
		s.facts.AddFact("Achieved", "the highest rate with "+formatSLO(m.SLO)+"; the latencies were measured at that rate")
	} else {
		s.facts.AddFact("Rank", "only a maximum has one, which takes --slo or a closed loop (--connections without --rate)")
	}

	cells, numBest, highest := rankCells(m)
	maxima := chart.RowChart{Unit: "operations per second", Alt: "The maximum throughput of each combination."}
	for i, c := range cells {
		s.Steps = append(s.Steps, cellStep(c, i+1))
		if c.maximum > 0 {
			maxima.Rows = append(maxima.Rows, chart.Row{Label: c.name, Text: formatRate(c.maximum), Bars: []chart.Bar{{To: c.maximum, Color: chart.Blue}}})
		}
		if fact := fmt.Sprintf("%s: x%g", c.Values["device"], c.Dilation()); c.Dilation() > 1 && !slices.Contains(s.facts.Facts, fact) {
			s.facts.Facts = append(s.facts.Facts, fact)
		}
	}
	s.Lead, s.KeyNumbers = describeRanking(cells, numBest, highest)

	s.addSections = func(d *page.Document, steps *page.Table) error {
		d.Add("curves", "Latency against throughput", latencyThroughputChart(m, cells))
		bars := latencyRowChart(s.Steps) // if no cell is faster than another, only the latencies differ
		if numBest > 0 && numBest < len(cells) {
			bars = drawRows("rates", maxima)
		}
		d.Add("cells", "Ranking", bars, page.OrPlaceholder(steps, "The matrix has no combinations."), page.List(s.facts.Facts))
		return nil
	}
	return s
}

// describeRanking states the progress of a matrix, and its best throughput and latency. It takes the results of rankCells.
func describeRanking(cells []rankedCell, numBest int, highest float64) (lead string, values page.KeyNumbers) {
	done := slices.DeleteFunc(slices.Clone(cells), func(c rankedCell) bool { return c.State != result.CellDone })
	lead = fmt.Sprintf("%d of %s completed; ", len(done), display.Plural(len(cells), "combination"))
	top := page.KeyNumber{Label: "Highest throughput", Text: formatRate(highest), Note: fmt.Sprintf("reached by %d combinations", numBest)}
	switch {
	case numBest == 0:
		top.Text = page.Missing
		lead += "no maximum throughput was measured, so none is ranked"
	case numBest == 1:
		top.Note = "with " + cells[0].name
		fallthrough
	case numBest < len(done):
		lead += fmt.Sprintf("the highest throughput is %s, %s", top.Text, top.Note)
	default:
		lead += fmt.Sprintf("all reached %s, so only their latencies differ", top.Text)
	}

	values = page.KeyNumbers{top}
	if len(done) > 0 {
		fastest := slices.MinFunc(done, byP99)
		values = append(values, page.KeyNumber{Label: "Lowest p99", Text: display.Optional(fastest.real.P99US, display.Micros, page.Missing),
			Note: fastest.name + ", at " + formatRate(fastest.real.OpsPerSec)})
	}
	return lead, append(values, page.KeyNumber{Label: "Combinations completed", Text: fmt.Sprintf("%d of %d", len(done), len(cells)),
		Caution: len(done) < len(cells)})
}

// cellStep returns the results of a combination, or the reason why it has none.
func cellStep(c rankedCell, rank int) Step {
	step := Step{Names: page.TextCells(c.name)}
	if c.State != result.CellDone {
		step.Achieved = page.Cell{Text: string(c.State), Note: c.Error, Bad: c.State == result.CellFailed}
		return step
	}

	if d := c.Device; d != nil && c.DeviceReadsPerGet != nil {
		step.Names[0].Note = fmt.Sprintf("%s, %.2f device reads per get", d.Class, *c.DeviceReadsPerGet)
	}
	step.Achieved = rateCell(c.real.OpsPerSec)
	place := page.Cell{Text: fmt.Sprint(rank)}
	if c.maximum == 0 {
		step.Achieved.Note = "not a maximum"
		place.Text = ""
	} else if c.Dilation() > 1 {
		step.Achieved.Note = fmt.Sprintf("in real time, from x%g", c.Dilation())
	}

	lost := tabular.ProblemCountCell(c.LostWrites)
	if c.LossUnchecked {
		lost = page.Cell{Text: "not measured", Faint: true}
	}
	step.Latency = &result.Percentiles{P50: c.real.P50US, P99: c.real.P99US}
	step.Details = []page.Cell{place, tabular.ProblemCountCell(c.Failed), lost, tabular.OptionalCell(c.NodeCPUPct, formatCPU),
		tabular.NumberCell(float64(c.NodeRSSBytes), display.MeasuredBytes), {Text: c.Bottleneck}}
	step.Outcome = page.Cell{Text: c.VerdictName(), Bad: strings.HasPrefix(c.Verdict, string(result.Fail))}
	step.Dir = c.Dir
	return step
}

// latencyThroughputChart draws latency against throughput for each cell. A cell without a rate search is one point.
func latencyThroughputChart(m *result.Matrix, cells []rankedCell) *page.Figure {
	// The best cell of each device type comes first, because only a few curves are drawn.
	var best, others []result.Curve
	isDrawn := map[string]bool{}
	for _, c := range cells {
		curve := result.Curve{Name: c.name, Nodes: 1, Points: c.Curve}
		if (len(c.Curve) == 0 || len(m.SLO) == 0) && c.Loop == "open" && c.P99US != nil {
			curve.Points = []result.CurvePoint{c.real}
		}
		switch device := c.Values["device"]; {
		case len(curve.Points) == 0 || c.Loop == "closed": // a closed loop understates latency
		case isDrawn[device]:
			others = append(others, curve)
		default:
			isDrawn[device] = true
			best = append(best, curve)
		}
	}

	o := curves.Options{XUnit: "operations per second"}
	for _, l := range m.SLO {
		if l.Percentile == "p99" {
			o.TargetUS = l.LatencyUS
		}
	}
	return curves.LatencyThroughputChart(append(best, others...), o)
}
