package diff

import (
	"fmt"
	"math"
	"slices"
	"sort"
	"strings"

	"golang.org/x/perf/benchmath"

	"headroom/loadgen/result"
	"headroom/loadgen/summary"
	"headroom/reports/internal/chart"
	"headroom/reports/page"
	"headroom/workloads/display"
	"headroom/workloads/numeric"
)

// metric is a quantity that the trend report tracks.
type metric struct {
	name     string
	unit     string // label of the y axis
	logScale bool   // the values are microseconds, drawn on a log axis
	valueOf  func(*result.Summary) float64
	format   func(float64) string
}

var trendMetrics = []metric{
	{
		name:     "p50",
		unit:     "p50 of response times",
		logScale: true,
		valueOf:  func(s *result.Summary) float64 { return s.All.Response.Value("p50") },
		format:   display.Micros,
	},
	{
		name:     "p99",
		unit:     "p99 of response times",
		logScale: true,
		valueOf:  func(s *result.Summary) float64 { return s.All.Response.Value("p99") },
		format:   display.Micros,
	},
	{
		name:    "throughput",
		unit:    "completed operations per second",
		valueOf: func(s *result.Summary) float64 { return s.AchievedOpsPerSec },
		format:  func(v float64) string { return display.Rate(v) + " ops/s" },
	},
}

// trendRun is a run reduced to its metrics.
type trendRun struct {
	dir    string
	run    *result.Run
	values []float64 // in the order of trendMetrics
}

// Trend returns a report on the metrics of runs, ordered by start time, and on their change points.
// Runs whose workload differs from that of the newest run are left out with a warning.
func Trend(dirs []string) (*page.Document, error) {
	var list []trendRun
	var verdicts page.Verdicts
	for _, dir := range dirs {
		run, err := summary.Open(dir)
		if err != nil {
			verdicts = append(verdicts, newVerdict("warn", result.RuleData, fmt.Sprintf("%s is left out: %v", dir, err)))
			continue
		}

		// A trend may have hundreds of runs, so it does not keep their raw data.
		list = append(list, trendRun{dir: dir, run: &result.Run{Summary: run.Summary, Environment: run.Environment}})
	}
	sort.SliceStable(list, func(i, j int) bool {
		return list[i].run.Summary.Started.Before(list[j].run.Summary.Started)
	})
	if len(list) == 0 {
		return nil, fmt.Errorf("none of %d folders is a run", len(dirs))
	}

	newest := list[len(list)-1].run.Summary
	var kept []trendRun
	for _, x := range list {
		if s := x.run.Summary; s.Workload.SHA256 != newest.Workload.SHA256 || s.Loop != newest.Loop {
			verdicts = append(verdicts, newVerdict("warn", result.RuleSameWorkload,
				fmt.Sprintf("%s is left out: it ran another workload than the newest run", x.dir)))
			continue
		}

		for _, m := range trendMetrics {
			x.values = append(x.values, m.valueOf(&x.run.Summary))
		}
		kept = append(kept, x)
	}

	kept, notes := dropInvalidRuns(kept)
	d := trendDocument(kept, append(verdicts, notes...))
	if n := len(dirs) - len(kept); n > 0 {
		d.Lead += fmt.Sprintf(" The trend leaves out %d of %d folders; the checks say why.", n, len(dirs))
	}
	if kept[0].run.Summary.InvalidatingVerdict() != nil {
		d.Lead = "Do not use this trend: all its runs are invalid or damaged."
	}
	return d, nil
}

// dropInvalidRuns leaves out the invalid runs, unless all are invalid, and warns where the load changes.
func dropInvalidRuns(list []trendRun) (kept []trendRun, verdicts page.Verdicts) {
	anyValid := slices.ContainsFunc(list, func(x trendRun) bool { return x.run.Summary.InvalidatingVerdict() == nil })
	warned := false
	for _, x := range list {
		s := &x.run.Summary
		if invalid := s.InvalidatingVerdict(); invalid != nil {
			text := x.dir + " is an invalid run"
			if anyValid {
				text += " and is left out"
			}
			verdicts = append(verdicts, newVerdict("warn", invalid.Rule, text+": "+invalid.Text))
			if anyValid {
				continue
			}
		}

		if !warned && len(kept) > 0 && s.Loop == "open" && !sameRate(&kept[0].run.Summary, s) {
			warned = true
			verdicts = append(verdicts, newVerdict("warn", result.RuleSameWorkload,
				fmt.Sprintf("%s was offered another rate than %s, so a change may come from the load: give all runs the same --rate", x.dir, kept[0].dir)))
		}
		kept = append(kept, x)
	}
	return kept, verdicts
}

func trendDocument(list []trendRun, verdicts page.Verdicts) *page.Document {
	d := &page.Document{
		Kind: "Headroom trend",
		Meta: fmt.Sprintf("%s of %s", display.Plural(len(list), "run"), list[0].run.Summary.Workload.Name),
	}
	d.Meta += datesSuffix(list[0].run.Summary.Started, list[len(list)-1].run.Summary.Started)

	figures := []page.Block{page.Text("Each dot is a run, in the order of their start. Lines are medians between change points (E-divisive, permutation test, p at most 0.001, changes of at least 5%).")}
	var names []string
	var panels []chart.Panel
	table := &page.Table{
		Name:        "changes",
		Label:       "Change points",
		Head:        []string{"Metric", "from run", "folder", "before", "after", "change", "p"},
		TextColumns: map[int]bool{2: true},
	}

	changed := map[string]int{}
	for i, m := range trendMetrics {
		values, runIndex := metricSeries(list, i)
		points := findChangePoints(values)
		changed[m.name] = len(points)
		for _, c := range points {
			table.Rows = append(table.Rows, changeRow(m, list, values, runIndex, c))
			verdicts = append(verdicts, newVerdict("info", result.RuleChangePoint, changeSentence(m, list, runIndex, c)))
		}
		if len(values) > 0 {
			names = append(names, "trend-"+m.name)
			panels = append(panels, trendPanel(m, values, runIndex, points, len(list)))
		}
	}

	if len(panels) > 0 { // stack the panels, so that their x axes align
		wide := chart.DrawStacked(chart.WideWidth, panels...)
		narrow := chart.DrawStacked(chart.NarrowWidth, panels...)
		for i, name := range names {
			figures = append(figures, &page.Figure{Name: name, Caption: panels[i].Alt, Wide: wide[i], Narrow: narrow[i]})
		}
	}

	d.Title = "Performance trend"
	d.Lead = trendTitle(changed, len(list)) + "."
	if len(list) < 2*minSegmentRuns {
		verdicts = append(verdicts, newVerdict("warn", result.RuleChangePoint,
			fmt.Sprintf("%s cannot show a change: at least %d on either side are needed",
				display.Plural(len(list), "run"), minSegmentRuns)))
	}

	d.Add("trend", "Results by run", figures...)
	d.Add("verdicts", "Checks", sortedBySeverity(verdicts))
	if len(table.Rows) > 0 {
		d.Add("changes", "Change points", table)
	}
	d.Add("runs", "Runs", runTable(list))
	return d
}

// metricSeries returns the positive, finite values of a metric. runIndex holds the index in list of each value's run.
func metricSeries(list []trendRun, metric int) (values []float64, runIndex []int) {
	for i, x := range list {
		if y := x.values[metric]; numeric.IsFinite(y) && y > 0 {
			values = append(values, y)
			runIndex = append(runIndex, i)
		}
	}
	return values, runIndex
}

func trendTitle(changed map[string]int, n int) string {
	var parts []string
	for _, m := range trendMetrics {
		if c := changed[m.name]; c > 0 {
			parts = append(parts, fmt.Sprintf("%s changed %s", m.name, formatOccurrences(c)))
		}
	}
	if n < 2*minSegmentRuns {
		return fmt.Sprintf("%s are too few to show a change", display.Plural(n, "run"))
	}
	if len(parts) == 0 {
		return fmt.Sprintf("No significant change over %s", display.Plural(n, "run"))
	}
	return fmt.Sprintf("Over %s %s", display.Plural(n, "run"), strings.Join(parts, ", "))
}

func formatOccurrences(n int) string {
	switch n {
	case 1:
		return "once"
	case 2:
		return "twice"
	}
	return fmt.Sprintf("%d times", n)
}

func changeSentence(m metric, list []trendRun, runIndex []int, c changePoint) string {
	return fmt.Sprintf("%s changed by %s at run %d (%s): %s to %s",
		m.name, display.Change(c.relativeChange()), runIndex[c.at]+1, list[runIndex[c.at]].run.Summary.ID,
		m.format(c.medianBefore), m.format(c.medianAfter))
}

// changeRow returns a table row with the median and its confidence interval on either side of a change point.
func changeRow(m metric, list []trendRun, values []float64, runIndex []int, c changePoint) []page.Cell {
	cell := func(part []float64) page.Cell {
		sample := benchmath.NewSample(slices.Clone(part), &benchmath.DefaultThresholds)
		s := benchmath.AssumeNothing.Summary(sample, confidenceLevel)
		out := page.Cell{Text: m.format(s.Center), Raw: formatNumber(s.Center)}
		if !math.IsInf(s.Lo, 0) && !math.IsInf(s.Hi, 0) {
			out.Note = m.format(s.Lo) + " to " + m.format(s.Hi)
		}
		return out
	}
	return []page.Cell{
		{Text: m.name},
		{Text: fmt.Sprint(runIndex[c.at] + 1)},
		{Text: list[runIndex[c.at]].dir},
		cell(values[c.from:c.at]),
		cell(values[c.at:c.to]),
		{Text: display.Change(c.relativeChange()), Raw: formatNumber(c.relativeChange())},
		{Text: fmt.Sprintf("%.4f", c.pValue)},
	}
}

// trendPanel draws a metric over the runs. runIndex holds the zero-based index of the run of each value.
func trendPanel(m metric, values []float64, runIndex []int, points []changePoint, runs int) chart.Panel {
	dots := chart.Series{Color: chart.Blue, Dots: true, Width: -1, Name: m.name}
	for i, v := range values {
		dots.Points = append(dots.Points, chart.Point{X: float64(runIndex[i] + 1), Y: v})
	}
	p := chart.Panel{
		Unit:           m.unit,
		X:              chart.UnitInteger,
		XUnit:          "run",
		From:           0.5,
		To:             float64(runs) + 0.5,
		LogScale:       m.logScale,
		Height:         150,
		ShowBandLabels: true,
		Series:         []chart.Series{dots},
	}
	if m.logScale {
		p.Unit += ", log scale"
	}

	// A change point at the end closes the last segment, so that it gets its median line too. The run with index i is
	// drawn at x = i+1, and a median line extends 0.4 beyond its first and its last run.
	from := 0
	for _, c := range append(slices.Clip(points), changePoint{at: len(values)}) {
		median := numeric.Median(values[from:c.at])
		p.Series = append(p.Series, chart.Series{
			Color:         chart.Slate,
			AlwaysVisible: true,
			Width:         1.4,
			Points:        []chart.Point{{X: float64(runIndex[from]) + 0.6, Y: median}, {X: float64(runIndex[c.at-1]) + 1.4, Y: median}},
		})
		if c.at < len(values) {
			x := float64(runIndex[c.at]) + 0.5
			p.Bands = append(p.Bands, chart.Band{From: x, To: x, Edge: &chart.Red,
				Label: display.Change(c.relativeChange())})
		}
		from = c.at
	}

	found := "no significant change"
	if len(points) > 0 {
		found = display.Plural(len(points), "change")
	}
	runsText := display.Plural(runs, "run")
	if n := len(values); n < runs {
		runsText = fmt.Sprintf("%d of %s (the others have none: too few samples, or it includes failed operations)", n, runsText)
	}
	p.Alt = fmt.Sprintf("The %s of %s, %s: %s.",
		m.name, runsText, display.Interval(slices.Min(values), slices.Max(values), m.format), found)
	return p
}

func commitCell(r *result.Run) page.Cell {
	if sha := r.Environment.GitSHA; sha != "" {
		return page.Cell{Text: fmt.Sprintf("%.12s", sha)}
	}
	return page.Cell{Text: page.Missing, Faint: true}
}

func runTable(list []trendRun) *page.Table {
	t := &page.Table{
		Name:        "runs",
		Label:       "Runs in the order of their start",
		Head:        []string{"Run", "folder", "started", "commit"},
		TextColumns: map[int]bool{1: true, 2: true, 3: true},
	}
	for _, m := range trendMetrics {
		t.Head = append(t.Head, m.name)
	}

	for i, x := range list {
		row := []page.Cell{
			{Text: fmt.Sprint(i + 1)},
			{Text: x.dir},
			{Text: x.run.Summary.Started.UTC().Format("2006-01-02 15:04")},
			commitCell(x.run),
		}
		for k, m := range trendMetrics {
			switch y := x.values[k]; {
			case math.IsInf(y, 1):
				row = append(row, page.Cell{Text: "∞", Note: "failed operations", Bad: true})
			case math.IsNaN(y):
				row = append(row, page.Cell{Text: "not enough samples", Faint: true})
			default:
				row = append(row, page.Cell{Text: m.format(y), Raw: formatNumber(y)})
			}
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}
