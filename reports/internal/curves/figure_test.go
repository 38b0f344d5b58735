package curves

import (
	"slices"
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/internal/chart"
	"headroom/reports/internal/reporttest"
)

func TestCurvesShowTheP99OfOpenLoopsPerCoreOrNode(t *testing.T) {
	f := LatencyThroughputChart([]result.Curve{
		{Name: "memory", Nodes: 2, Cores: 4, Points: []result.CurvePoint{
			{OpsPerSec: 4000, P50US: new(100.0), P99US: new(300.0), P99: &result.Estimate{Low: 250, High: 380}},
			{OpsPerSec: 8000},
			{OpsPerSec: 12000, P99US: new(900.0), ClosedLoop: true, LimitedBy: "generator"}}},
		{Name: "flash", Nodes: 3, Points: []result.CurvePoint{{OpsPerSec: 1500, P99US: new(700.0), LimitedBy: "generator"}}},
	}, Options{XUnit: "ops/s", TargetUS: 2000})
	reporttest.EqualLines(t, "series", reporttest.ChartLines(f), "memory: (1000, 300) (2000, +Inf), bar 250 to 380 at 1000",
		"flash (bound): (500, 700)",
		"target 2 ms: (0, 2000) (3000, 2000)")
	p := f.Wide.Data.(chart.Panel)
	reporttest.Equal(t, "logarithmic, and dashed by curve", []bool{p.LogScale, p.Series[0].Dashed, p.Series[1].Dashed},
		[]bool{true, false, true})
	reporttest.Equal(t, "caption", f.Caption, "p99 latency against throughput. Each dot pools the open-loop runs at one load, "+
		"and has its range. The test rig limited runs of the dashed lines, so their latency is an upper bound.")
}

func TestCurvesBeyondTheColorsAreOmittedAndCounted(t *testing.T) {
	one := []result.Curve{{Points: []result.CurvePoint{{OpsPerSec: 10, P99US: new(300.0)}}}}
	const caption = "p99 latency against throughput. Each dot is one open-loop run."
	for n, want := range map[int]string{6: caption, 7: caption + " Only the first 6 of 7 curves are drawn."} {
		f := LatencyThroughputChart(slices.Repeat(one, n), Options{})
		reporttest.Equal(t, "series and caption", []any{len(reporttest.ChartLines(f)), f.Caption}, []any{6, want})
	}
	if LatencyThroughputChart([]result.Curve{{Name: "empty"}}, Options{TargetUS: 2000}) != nil {
		t.Error("a curve without points has a figure")
	}
}

func TestACurveBelowOneTwentiethOfTheAxisMakesItLogarithmic(t *testing.T) {
	f := func(end float64, want ...string) {
		t.Helper()
		list := []result.Curve{
			{Name: "slow", Points: []result.CurvePoint{{OpsPerSec: 50}, {OpsPerSec: end, P99: &result.Estimate{Low: 7, High: 8}}}},
			{Name: "fast", Points: []result.CurvePoint{{OpsPerSec: 2000, ClosedLoop: true}}}}
		reporttest.EqualLines(t, "series", reporttest.ChartLines(LatencyThroughputChart(list, Options{TargetUS: 500})), want...)
	}
	f(100, "slow: (50, +Inf) (100, +Inf), bar 7 to 8 at 100", "fast:", "target 500 µs: (0, 500) (2000, 500)")
	// The logarithms of 50, 99 and 2,000 are 1.699, 1.996 and 3.301.
	f(99, "slow: (1.699, +Inf) (1.996, +Inf), bar 7 to 8 at 1.996", "fast:", "target 500 µs: (1, 500) (3.301, 500)")
}

func TestACurveIsSolidUpToItsFirstBound(t *testing.T) {
	c := result.Curve{Name: "memory", Nodes: 1}
	for i, by := range []result.Interference{"", "", result.BySteal, ""} {
		c.Points = append(c.Points, result.CurvePoint{OpsPerSec: float64(100 * (i + 1)), P99US: new(50.0), LimitedBy: by})
	}

	f := LatencyThroughputChart([]result.Curve{c}, Options{})
	reporttest.EqualLines(t, "lines", reporttest.ChartLines(f), ": (100, 50) (200, 50)", "memory: (200, 50) (300, 50) (400, 50)")

	parts := dashBounds(chart.Series{Points: make([]chart.Point, 4)}, 2)
	reporttest.Equal(t, "dashed", []bool{parts[0].Dashed, parts[1].Dashed}, []bool{false, true})
}
