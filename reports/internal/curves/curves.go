// Package curves draws latency against throughput for several configurations in one chart.
// The matrix report and the capacity report use it to compare device types.
package curves

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/loadgen/result"
	"headroom/reports/internal/chart"
	"headroom/reports/page"
)

// Options describes the axis and the reference lines of a chart.
type Options struct {
	XUnit       string
	TargetUS    float64 // the latency target in microseconds, or zero for none
	PlannedLoad float64 // the throughput to mark, in XUnit, or zero for none
	Width       float64 // zero means chart.WideWidth
}

// LatencyThroughputChart draws the p99 of each curve against its throughput per node or per core. It draws at most
// len(chart.LineColors) curves, and returns nil if there is nothing to draw. A curve is dashed from the first run that the
// test machines, not the store, limited.
func LatencyThroughputChart(list []result.Curve, o Options) *page.Figure {
	omitted := max(len(list)-len(chart.LineColors), 0)
	list = list[:len(list)-omitted]
	p := chart.Panel{Unit: "p99 latency, log scale", XUnit: o.XUnit, X: chart.UnitAmount, LogScale: true, Height: 160,
		Alt: "p99 latency against throughput. Each dot is one open-loop run."}

	var hasIntervals, limited bool
	var emulated []string
	for i, c := range list {
		for _, at := range c.Points {
			p.To = max(p.To, c.RatePerCoreOrNode(at.OpsPerSec))
		}

		s, numExact := latencySeries(c, chart.LineColors[i])
		hasIntervals = hasIntervals || len(s.Bars) > 0
		limited = limited || numExact < len(s.Points)
		p.Series = append(p.Series, dashBounds(s, numExact)...)
		if c.Device != nil && c.Device.Profile != "" {
			emulated = append(emulated, c.Name)
		}
	}
	if p.To == 0 {
		return nil
	}

	if hasIntervals {
		p.Alt = "p99 latency against throughput. Each dot pools the open-loop runs at one load, and has its range."
	}
	if limited {
		p.Alt += " The test rig limited runs of the dashed lines, so their latency is an upper bound."
	}
	if len(emulated) > 0 {
		p.Alt += " Emulated: " + strings.Join(emulated, ", ") + "."
	}
	addReferenceLines(&p, o)
	if omitted > 0 {
		p.Alt += fmt.Sprintf(" Only the first %d of %d curves are drawn.", len(list), len(list)+omitted)
	}
	return page.Draw("curves", p.Alt, p, cmp.Or(o.Width, chart.WideWidth))
}

// latencySeries returns the p99 of a curve's runs. numExact counts the points before the first one that is only a bound.
func latencySeries(c result.Curve, color chart.ThemeColor) (s chart.Series, numExact int) {
	s = chart.Series{Name: c.Name, Color: color, Dots: true}
	for _, at := range c.Points {
		// A closed loop understates latency, and a run in memory says nothing about the device.
		isFromMemory := at.P99 != nil && at.P99.FromMemory
		if at.ClosedLoop || isFromMemory {
			continue
		}
		if at.LimitedBy == "" && numExact == len(s.Points) {
			numExact++
		}

		point := chart.Point{X: c.RatePerCoreOrNode(at.OpsPerSec), Y: math.Inf(1)}
		if at.P99US != nil {
			point.Y = *at.P99US
		}
		s.Points = append(s.Points, point)
		if e := at.P99; e != nil {
			s.Bars = append(s.Bars, chart.Extent{X: point.X, Low: e.Low, High: e.High})
		}
	}
	return s, numExact
}

// dashBounds returns s as a solid line through its first numExact points, and a dashed line through the others.
func dashBounds(s chart.Series, numExact int) []chart.Series {
	if numExact == len(s.Points) {
		return []chart.Series{s}
	}

	bounds := s
	bounds.Dashed = true
	if numExact < 2 { // a solid line needs two points
		bounds.Name += " (bound)"
		return []chart.Series{bounds}
	}

	bounds.Points = slices.Clone(s.Points[numExact-1:])
	s.Points = s.Points[:numExact]
	s.Name = "" // the label belongs at the end of the curve
	s.Bars = nil
	return []chart.Series{s, bounds}
}

// addReferenceLines marks the planned load and the latency target, on an x axis that suits the curves and that load.
func addReferenceLines(p *chart.Panel, o Options) {
	if o.PlannedLoad > 0 {
		p.Bands = []chart.Band{{From: o.PlannedLoad, To: o.PlannedLoad, Edge: &chart.Grey, Label: "planned load"}}
		p.ShowBandLabels = true
		p.To = max(p.To, o.PlannedLoad)
	}
	useLogXIfCrowded(p)

	if o.TargetUS > 0 {
		p.Series = append(p.Series, chart.Series{
			Name:          "target " + chart.FormatMicros(o.TargetUS),
			Color:         chart.Grey,
			Dashed:        true,
			AlwaysVisible: true,
			Points:        []chart.Point{{X: p.From, Y: o.TargetUS}, {X: p.To, Y: o.TargetUS}},
		})
	}
}

// minLinearAxisShare is the smallest part of a linear x axis on which a curve is readable.
const minLinearAxisShare = 0.05

// useLogXIfCrowded makes the x axis logarithmic if a curve would be too narrow on a linear one.
func useLogXIfCrowded(p *chart.Panel) {
	lowest, narrowest := p.To, p.To
	for _, s := range p.Series {
		end := 0.0
		for _, q := range s.Points {
			lowest = min(lowest, q.X)
			end = max(end, q.X)
		}
		if end > 0 {
			narrowest = min(narrowest, end)
		}
	}
	if narrowest >= minLinearAxisShare*p.To {
		return
	}

	log := func(x float64) float64 { return math.Log10(max(x, 1)) }
	p.X = chart.UnitLogAmount
	p.XUnit += ", log scale"
	p.From, p.To = math.Floor(log(lowest)), log(p.To)
	for i := range p.Bands {
		b := &p.Bands[i]
		b.From, b.To = log(b.From), log(b.To)
		p.From = min(p.From, math.Floor(b.From))
	}
	for _, s := range p.Series {
		for i := range s.Points {
			s.Points[i].X = log(s.Points[i].X)
		}
		for i := range s.Bars {
			s.Bars[i].X = log(s.Bars[i].X)
		}
	}
}
