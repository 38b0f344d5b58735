package runs

import (
	"fmt"
	"math"
	"slices"
	"sort"
	"strings"

	"headroom/loadgen/result"
	"headroom/reports/internal/chart"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// maxNodeLines is the maximum number of nodes that get a line each. For more nodes, a panel shows
// the range, the median and the node with the peak.
const maxNodeLines = 6

// maxNodePoints bounds the points of a node's curve.
const maxNodePoints = 300

// nodeMetric is a metric that is sampled on every node.
type nodeMetric struct {
	name, unit  string
	axisMeasure chart.AxisUnit
	valueOf     func(result.NodeSample) float64 // NaN when unknown
	format      func(float64) string
	captionName string // name of the metric in the caption
}

func nanIfNegative(v float64) float64 {
	if v < 0 {
		return math.NaN()
	}
	return v
}

var nodeMetrics = []nodeMetric{
	{
		name:        "node-cpu",
		unit:        "CPU, percent of one core",
		axisMeasure: chart.UnitDefault,
		valueOf:     func(s result.NodeSample) float64 { return nanIfNegative(s.CPUPct) },
		format:      func(v float64) string { return fmt.Sprintf("%.0f%% of one core", v) },
		captionName: "CPU",
	},
	{
		name:        "node-memory",
		unit:        "resident memory",
		axisMeasure: chart.UnitBytes,
		valueOf:     func(s result.NodeSample) float64 { return nanIfNegative(float64(s.RSSBytes)) },
		format:      display.MeasuredBytes,
		captionName: "resident memory",
	},
}

// nodeMetricCharts draws each metric over time, nodes side by side.
func nodeMetricCharts(f *stats.RunStats) []page.Block {
	curves := make([]map[string][]chart.Point, 0, len(nodeMetrics))
	metrics := slices.Clone(nodeMetrics)
	for _, m := range nodeMetrics {
		curves = append(curves, nodeCurves(f, m))
	}
	for _, e := range f.ExtraColumns {
		switch e.Column {
		case "stop_writes", "cpu_s":
			continue // these columns are already drawn as bands or as cpu_pct
		case "net_sent_bytes", "net_received_bytes", "net_peer_bytes":
			e = counterToRate(e)
		}
		m := extraColumnMetric(e)
		if e.Column == "net_busy_pct" && slices.ContainsFunc(f.Run.Summary.Servers, reportsBufferOnly) {
			m.unit = "receive buffer utilization"
			m.captionName = "receive buffer utilization"
		}
		metrics = append(metrics, m)
		curves = append(curves, extraColumnCurves(e))
	}

	var panels []chart.Panel
	var names, idle, unknown []string
	var hovers []*page.Hover
	for i, m := range metrics {
		known, nonzero := hasValues(curves[i])
		if !known {
			unknown = append(unknown, m.captionName)
			continue
		}
		if !nonzero {
			idle = append(idle, m.captionName)
			continue
		}

		p, peakNode := nodePanel(f, m, curves[i])
		p.To = f.EndSec()
		p.Bands = eventBands(f)
		p.ShowBandLabels = len(panels) == 0
		p.Height = 130
		hovers = append(hovers, addCurves(f, &p, nodeNames(f), curves[i], peakNode, m.format))
		panels = append(panels, p)
		names = append(names, m.name)
	}
	return append(stackedCharts(panels, names, hovers), omittedChartNotes(idle, unknown)...)
}

// reportsBufferOnly reports whether a server's net_busy_pct covers only its receive buffer. That is the case if the
// speed of the server's link is unknown.
func reportsBufferOnly(s result.Server) bool {
	return s.ReportsReceiveBuffer() && s.LinkSpeedUnknown()
}

// stackedCharts draws panels on one time axis, below each other.
func stackedCharts(panels []chart.Panel, names []string, hovers []*page.Hover) (out []page.Block) {
	wide := chart.DrawStacked(chart.WideWidth, panels...)
	narrow := chart.DrawStacked(chart.NarrowWidth, panels...)
	for i := range panels {
		out = append(out, &page.Figure{Name: names[i], Caption: panels[i].Alt, Wide: wide[i], Narrow: narrow[i], Hover: hovers[i]})
	}
	return out
}

// nodeNames returns the sampled nodes in natural order.
func nodeNames(f *stats.RunStats) (out []string) {
	for _, r := range f.NodeRows {
		out = append(out, r.Node)
	}
	return out
}

// nodeCurves returns a metric of every node over time.
func nodeCurves(f *stats.RunStats, m nodeMetric) map[string][]chart.Point {
	curves := map[string][]chart.Point{}
	for node, list := range f.Run.Nodes {
		for _, s := range list {
			if s.TSec < 0 || math.IsNaN(s.TSec) {
				continue
			}
			v := math.NaN()
			if s.Up {
				v = m.valueOf(s)
			}
			curves[node] = append(curves[node], chart.Point{X: s.TSec, Y: v})
		}
	}
	return curves
}

// extraColumnDescriptions describes the additional columns that the load generator writes.
var extraColumnDescriptions = map[string]string{
	"unavailable":          "number of unavailable partitions",
	"used_bytes":           "size of index and records",
	"net_busy_pct":         "network utilization",
	"net_dropped":          "number of datagrams dropped",
	"device_pct":           "device utilization",
	"device_queued_blocks": "number of queued write blocks",
	"devices_failed":       "number of failed devices",
	"evicted":              "number of records evicted",
	"cpu_busy_pct":         "process CPU utilization",
	"net_sent_bytes":       "number of bytes sent per second",
	"net_received_bytes":   "number of bytes received per second",
	"net_peer_bytes":       "number of bytes exchanged with other nodes per second",
}

// extraColumnMetric returns the metric for an additional column. The suffix of the column's name gives the unit.
func extraColumnMetric(e stats.ExtraColumn) nodeMetric {
	what := extraColumnDescriptions[e.Column]
	if what == "" {
		what = strings.ReplaceAll(e.Column, "_", " ")
	}
	m := nodeMetric{
		name:        "node-" + strings.ReplaceAll(e.Column, "_", "-"),
		unit:        what,
		captionName: what,
		format:      display.Rate,
	}

	switch {
	case strings.HasSuffix(e.Column, "_bytes"):
		m.axisMeasure = chart.UnitBytes
		m.format = display.MeasuredBytes
	case strings.HasSuffix(e.Column, "_pct"):
		m.axisMeasure = chart.UnitPercent
		m.format = func(v float64) string { return display.MeasuredPercent(v / 100) }
	}
	return m
}

// counterToRate converts a cumulative column to its increase per second. A counter value of zero means unknown.
func counterToRate(e stats.ExtraColumn) stats.ExtraColumn {
	out := stats.ExtraColumn{Column: e.Column, Nodes: map[string][]stats.Sample{}}
	for node, list := range e.Nodes {
		for i := 1; i < len(list); i++ {
			was, now := list[i-1], list[i]
			rate := math.NaN()
			if was.Value > 0 && now.Value >= was.Value && now.T > was.T {
				rate = (now.Value - was.Value) / (now.T - was.T)
			}
			out.Nodes[node] = append(out.Nodes[node], stats.Sample{T: now.T, Value: rate})
		}
	}
	return out
}

func extraColumnCurves(e stats.ExtraColumn) map[string][]chart.Point {
	curves := map[string][]chart.Point{}
	for node, list := range e.Nodes {
		for _, s := range list {
			if s.T >= 0 {
				curves[node] = append(curves[node], chart.Point{X: s.T, Y: s.Value})
			}
		}
	}
	return curves
}

// nodePanel returns a panel that has the metric's caption but no series yet. peakNode is the node with the highest
// value. The metric must have at least one value.
func nodePanel(f *stats.RunStats, m nodeMetric, curves map[string][]chart.Point) (p chart.Panel, peakNode string) {
	p = chart.Panel{Unit: m.unit, Y: m.axisMeasure}
	peak := math.Inf(-1)
	at := 0.0
	for _, node := range nodeNames(f) {
		for _, q := range curves[node] {
			if q.Y > peak {
				peak = q.Y
				peakNode = node
				at = q.X
			}
		}
	}

	p.Alt = fmt.Sprintf("The highest %s of a node was %s (%s, at %.0f s).", m.captionName, m.format(peak), peakNode, at)
	if len(curves) > maxNodeLines {
		p.Alt += fmt.Sprintf(" The band spans all %d nodes.", len(curves))
	}
	return p, peakNode
}

// addCurves adds the curves of nodes or devices to p, in the order of names, and returns their
// tooltips. If there are more than maxNodeLines, it adds a summary instead; see summarizeCurves. peak is the name of
// the curve with the highest value.
func addCurves(
	f *stats.RunStats, p *chart.Panel, names []string, curves map[string][]chart.Point, peak string, print func(float64) string,
) *page.Hover {
	var whole [][]chart.Point // the curves without downsampling, for the tooltips
	if len(curves) > maxNodeLines {
		p.Series = summarizeCurves(curves, peak)
		names = []string{"median", peak}
		whole = [][]chart.Point{p.Series[0].Points, curves[peak]}
	} else {
		for i, n := range names {
			p.Series = append(p.Series, chart.Series{
				Name:   n,
				Color:  chart.LineColors[i%len(chart.LineColors)],
				Width:  1.4,
				Points: chart.Downsample(curves[n], maxNodePoints),
			})
			whole = append(whole, curves[n])
		}
	}
	return curvesHover(f, names, whole, print)
}

// summarizeCurves reduces many curves to two series. The first is their median and range in each of 200 periods. The
// second is the curve named peak.
func summarizeCurves(curves map[string][]chart.Point, peak string) []chart.Series {
	end := 0.0
	for _, c := range curves {
		if n := len(c); n > 0 {
			end = max(end, c[n-1].X)
		}
	}

	const periods = 200
	var byPeriod [periods + 1][]float64
	for _, c := range curves {
		for _, q := range c {
			if !math.IsNaN(q.Y) && end > 0 {
				i := min(int(q.X/end*periods), periods)
				byPeriod[i] = append(byPeriod[i], q.Y)
			}
		}
	}

	median := chart.Series{Name: "median", Color: chart.Blue, FillColor: chart.BlueTint}
	for i, list := range byPeriod {
		if len(list) == 0 {
			continue
		}
		sort.Float64s(list)
		x := float64(i) / periods * end
		median.Points = append(median.Points, chart.Point{X: x, Y: list[len(list)/2]})
		median.Range = append(median.Range, chart.Extent{X: x, Low: list[0], High: list[len(list)-1]})
	}
	return []chart.Series{median, {Name: peak, Color: chart.Amber, Width: 1.2, Points: chart.Downsample(curves[peak], maxNodePoints)}}
}

// partitionBalanceChart shows how evenly the partitions are distributed at the last sample.
func partitionBalanceChart(f *stats.RunStats) *page.Figure {
	r := chart.RowChart{Unit: "partitions at the last sample", Alt: balanceSentence(f.NodeRows)}
	for _, n := range f.NodeRows {
		if !n.Up || n.Masters < 0 || n.Copies < 0 {
			continue
		}
		r.Rows = append(r.Rows, chart.Row{
			Label: n.Node,
			Text:  display.Count(n.Masters) + " masters, " + display.Count(n.Copies) + " copies",
			Bars:  []chart.Bar{{To: float64(n.Copies), Color: chart.BlueTint}, {To: float64(n.Masters), Color: chart.Blue}},
		})
	}
	if len(r.Rows) < 2 || len(r.Rows) > maxChartRows {
		return nil
	}
	return page.Draw("balance", "Master partitions (stronger color) and all replicas on each node.", r, chart.WideWidth)
}

// maxChartRows is the maximum number of rows in a chart. Longer lists appear only as a table.
const maxChartRows = 40

// operationChart shows p50, p99 and p99.9 of every operation.
func operationChart(f *stats.RunStats) *page.Figure {
	ops := stats.Operations(f.Run)
	if len(ops) < 2 || len(ops) > maxChartRows {
		return nil
	}

	r := chart.RowChart{Unit: "response time from p50 to p99.9, dot at p99, log scale", LogScale: true}
	worst := -1.0
	worstOp := ""
	for _, op := range ops {
		p := f.Run.Summary.Operations[op].Response
		row := chart.Row{Label: op, Text: PercentileCell(p, "p99").Text}
		if p.P50 != nil && p.P99 != nil {
			to := *p.P99
			if p.P999 != nil {
				to = *p.P999
			}
			row.Bars = []chart.Bar{{From: *p.P50, To: to, Color: chart.BlueTint}}
		}
		if p.P99 != nil {
			row.Dots = []chart.Dot{{At: *p.P99, Color: chart.Blue}}
			if *p.P99 > worst {
				worst = *p.P99
				worstOp = op
			}
		}
		r.Rows = append(r.Rows, row)
	}
	if worstOp == "" {
		return nil
	}

	r.Alt = slowestOperationCaption(f, worstOp, worst)
	return page.Draw("operations", r.Alt, r, chart.WideWidth)
}

// slowestOperationCaption names the operation with the highest p99. It also mentions the other operations whose p99 has
// an overlapping confidence interval.
func slowestOperationCaption(f *stats.RunStats, worst string, us float64) string {
	text := fmt.Sprintf("The operation with the highest p99 is %s, at %s", worst, display.Micros(us))
	own, ok := f.Run.Summary.Operations[worst].Response.CI99["p99"]
	if !ok || own[0] == nil {
		return text + "."
	}

	var overlapping []string
	for _, op := range stats.Operations(f.Run) {
		ci, ok := f.Run.Summary.Operations[op].Response.CI99["p99"]
		if op != worst && ok && ci[1] != nil && *ci[1] >= *own[0] {
			overlapping = append(overlapping, op)
		}
	}

	switch {
	case len(overlapping) > 3:
		text += fmt.Sprintf("; its 99%% interval overlaps those of %d others", len(overlapping))
	case len(overlapping) > 1:
		text += "; its 99% interval overlaps those of " + joinClauses(overlapping)
	case len(overlapping) == 1:
		text += "; its 99% interval overlaps that of " + overlapping[0]
	}
	return text + "."
}

// generatorCharts draws the load generator's own metrics. It returns nil if there are no samples.
func generatorCharts(f *stats.RunStats) []page.Block {
	list := f.Run.Generator
	if len(list) == 0 {
		return nil
	}

	own := chart.Series{Name: "generator", Color: chart.Blue, Width: 1.4}
	host := chart.Series{Name: "host", Color: chart.Grey, Width: 1.4}
	steal := chart.Series{Name: "steal", Color: chart.Red, Width: 1.4}
	flight := chart.Series{Name: "in flight", Color: chart.Blue, Width: 1.4}
	peak := 0
	for _, s := range list {
		if s.TSec < 0 || math.IsNaN(s.TSec) {
			continue
		}
		own.Points = append(own.Points, chart.Point{X: s.TSec, Y: nanIfNegative(s.CPUPct)})
		host.Points = append(host.Points, chart.Point{X: s.TSec, Y: nanIfNegative(s.HostCPUPct)})
		steal.Points = append(steal.Points, chart.Point{X: s.TSec, Y: nanIfNegative(s.StealPct)})
		flight.Points = append(flight.Points, chart.Point{X: s.TSec, Y: float64(s.InFlight)})
		peak = max(peak, s.InFlight)
	}

	panels := []chart.Panel{
		{
			Unit:   "CPU (generator: % of one core; host, steal: % of all)",
			Y:      chart.UnitPercent,
			Series: []chart.Series{own, host, steal},
			Alt:    "CPU usage of the generator and its host, and the time stolen by the hypervisor.",
		},
		{
			Unit:   "operations in flight",
			Series: []chart.Series{flight},
			Alt:    fmt.Sprintf("At most %s were in flight at a sample.", display.Plural(peak, "operation")),
		},
	}

	whole := [][][]chart.Point{{own.Points, host.Points, steal.Points}, {flight.Points}}
	hovers := make([]*page.Hover, len(panels))
	for i := range panels {
		p := &panels[i]
		p.To = f.EndSec()
		p.Bands = eventBands(f)
		p.ShowBandLabels = i == 0
		p.Height = 110
		var names []string
		for k := range p.Series {
			names = append(names, p.Series[k].Name)
			p.Series[k].Points = chart.Downsample(p.Series[k].Points, maxNodePoints)
		}
		hovers[i] = curvesHover(f, names, whole[i], generatorFormatters[i])
	}
	return stackedCharts(panels, []string{"generator-cpu", "in-flight"}, hovers)
}

// generatorFormatters holds the value formatter of each of the generator's panels.
var generatorFormatters = []func(float64) string{
	formatWholePercent,
	func(v float64) string { return display.Count(int64(v)) },
}
