package runs

import (
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/internal/chart"
	"headroom/reports/internal/reporttest"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
)

// binnedRun is a run of four seconds in two bins, and a third bin for the operations that ended later.
func binnedRun() *stats.RunStats {
	f := factsOfSummary(result.Summary{DurationSec: 4, SLO: []result.LimitTest{
		{Limit: result.Limit{P: 0.99, LatencyUS: 2000}}, {Limit: result.Limit{Op: "put", P: 0.99, LatencyUS: 5000}}}})
	f.BinSeconds, f.Run.Summary.All = 2, result.Operation{Failed: 4, InDoubt: 3}
	f.Seconds = []stats.Second{{T: 0, Offered: 100, OK: 90, P99: 250}, {T: 1, Offered: 200, OK: 110, P99: 350},
		{T: 2, Offered: 70, OK: 60, Failed: 7, P99: inf}, {T: 3, Offered: 90, OK: 80, P99: 340}, {T: 4, Offered: 9, OK: 1, P99: nan}}
	f.Bins = []stats.Bin{
		{T: 0, OK: 100, OKLow: 90, OKHigh: 110, Offered: 150, P50: 200, P99: 300, P999: 400, Max: 500, P99Low: 250, P99High: 350},
		{T: 2, OK: 70, OKLow: 60, OKHigh: 80, Offered: 80, P50: 210, P99: 310, P999: 410, Max: inf, P99Low: 260, P99High: 360},
		{T: 4, OK: 1, OKLow: 1, OKHigh: 1, Offered: 9, P50: nan, P99: nan, Max: nan, P99Low: nan, P99High: nan}}
	return f
}

func TestTimeSeriesShowEachBinAtItsMiddle(t *testing.T) {
	f := binnedRun()
	f.HeatMap = &stats.HeatMap{Step: 2, FirstRow: 12, Rows: 3,
		Columns: []stats.HeatColumn{{T: 0, Counts: []int64{30, 40, 0}}, {T: 2, Counts: []int64{0, 10, 45}}}}
	got := drawTimeSeriesCharts(f)
	reporttest.EqualLines(t, "throughput", reporttest.ChartLines(got.throughput),
		"completed: (1, 100) (3, 70), range 90 to 110 at 1, range 60 to 80 at 3", "offered: (1, 150) (3, 80)")
	reporttest.EqualLines(t, "latency", reporttest.ChartLines(got.latency), "max: (1, 500) (3, +Inf) (5, NaN)",
		"p99: (1, 300) (3, 310) (5, NaN), range 250 to 350 at 1, range 260 to 360 at 3, range NaN to NaN at 5",
		"p50: (1, 200) (3, 210) (5, NaN)", "SLO p99 2.00 ms: (0, 2000) (5, 2000)")
	reporttest.Equal(t, "failed seconds", got.latency.Wide.Data.(chart.Panel).FailedSeconds, []float64{2})
	x, labels := []float64{1, 3, 5}, []string{"0 to 2 s", "2 to 4 s", "4 to 6 s"}
	reporttest.Equal(t, "throughput values", got.throughput.Hover,
		&page.Hover{X: x, Labels: labels, Names: []string{"completed", "offered"},
			Values: [][]string{{"100 (90 to 110)", "70 (60 to 80)", "1 (1)"}, {"150", "80", "9"}}})
	const none = "nothing completed"
	reporttest.Equal(t, "latency values", got.latency.Hover, &page.Hover{X: x, Labels: labels, Names: []string{"max", "p99", "p50"},
		Values: [][]string{{"500 µs", "∞ (failed operations)", none}, {"300 µs", "310 µs", none}, {"200 µs", "210 µs", none}}})
	reporttest.Contains(t, got.throughput.Caption, "at 1 s, 110 of 200 operations completed. 7 operations failed or are in doubt")
	reporttest.Contains(t, got.latency.Caption, "p99 was 350 µs, at 1 s; in 1 second failed operations made it infinite",
		"over 2 seconds")
	// The second row holds 50 of 125 operations, from 10^(13/6) to 10^(14/6) µs.
	reporttest.Contains(t, got.heat.Caption, "holds 40% of the operations, between 147 µs and 215 µs. A cell is 2 seconds wide")
	h := got.heat.Wide.Data.(chart.HeatMap)
	reporttest.Equal(t, "heat map", []float64{h.To, h.Step, h.MinLogMicros, h.RowHeight, h.Columns[1].At}, []float64{5, 2, 2, 1.0 / 6, 2})

	f.Run.Summary.Loop = "closed"
	reporttest.Contains(t, throughputCaption(f), "The slowest second, at 2 s, completed 60 operations")
	reporttest.Equal(t, "series of a closed loop", len(throughputPanel(f).Series), 1)
}

func TestBandsCoverTheirEvents(t *testing.T) {
	f := factsOfSummary(result.Summary{DurationSec: 100, Faults: []result.Fault{
		{AtSec: 10, Action: "kill", Node: "a", MaxResponseMS: new(1500.0)}, {AtSec: 20, Action: "start", Node: "a", MaxResponseMS: new(900.0)}}})
	f.Run.Events = []result.Event{{TSec: -1, Kind: result.EventView}, {TSec: 11, Kind: result.EventView},
		{TSec: 12, Kind: result.EventFault}}
	f.NodeDownSpans, f.StopWrites = []stats.Span{{From: 10, To: inf}}, []stats.Span{{From: 50, To: 60}}
	f.Migrations = []stats.Span{{From: 12, To: 13}, {From: 21, To: 22.5}}
	f.MigrationBacklog = []stats.MigrationBacklog{{T: 12, Partitions: 700, Bytes: 9}, {T: 13}, {T: 21, Partitions: 300}, {T: 22.5}}
	var got [][]any
	for _, b := range eventBands(f) {
		got = append(got, []any{b.From, b.To, b.Label})
	}
	reporttest.Equal(t, "bands", got,
		[][]any{{10.0, 100.0, ""}, {12.0, 13.0, ""}, {21.0, 22.5, "migrating"}, {50.0, 60.0, "writes stopped"},
			{11.0, 11.0, ""}, {10.0, 11.5, "kill a"}, {20.0, 20.0, "start a"}})
	figure := redundancyChart(f)
	reporttest.EqualLines(t, "redundancy", reporttest.ChartLines(figure), "left: (12, 700) (13, 0) (21, 300) (22.5, 0)")
	reporttest.Contains(t, figure.Caption, "At most 700 partitions", "for 2.50 s in all, between 12.00 s and 22.50 s")
}

func TestPercentileChartNamesEachCurve(t *testing.T) {
	f := binnedRun()
	for i, kind := range result.Kinds {
		f.Curves = append(f.Curves, stats.Curve{Kind: kind, MaxSupportedQuantile: 0.9, CompletedShare: 0.99937 - float64(i)/10,
			Points: []stats.Quantile{{P: 0.5, US: 300 - 100*float64(i)}}})
	}
	n, got := percentileChart(f).Wide.Data.(chart.PercentileChart), map[string][]float64{}
	for _, c := range n.Curves {
		got[c.Name] = []float64{c.Points[0].X, c.Points[0].Y, c.MaxSupportedQuantile}
	}
	reporttest.Equal(t, "curves", got,
		map[string][]float64{"response": {0.5, 300, 0.9}, "service": {0.5, 200, 0.9}, "scheduling lag": {0.5, 100, 0.9}})
	reporttest.Equal(t, "targets", n.Limits, []chart.Limit{{Name: "SLO p99 2.00 ms", P: 0.99, US: 2000}})
	reporttest.Equal(t, "note", n.Note, "infinite beyond 99.937%: failed operations")
	reporttest.Equal(t, "a share is rounded down", formatQuantile(0.8569), "85.6%")
}

func TestGeneratorChartsShowTheLatestSampleOfEachBin(t *testing.T) {
	f := binnedRun()
	f.Bins[2].T = 6
	f.Run.Generator = []result.GeneratorSample{{TSec: -1, InFlight: 99},
		{TSec: 1, CPUPct: 11, HostCPUPct: 12, StealPct: 13, InFlight: 14},
		{TSec: 2, CPUPct: 21, HostCPUPct: 22, StealPct: -1, InFlight: 4}}
	blocks := generatorCharts(f)
	cpu, inFlight := blocks[0].(*page.Figure), blocks[1].(*page.Figure)
	reporttest.EqualLines(t, "CPU", reporttest.ChartLines(cpu), "generator: (1, 11) (2, 21)", "host: (1, 12) (2, 22)", "steal: (1, 13) (2, NaN)")
	reporttest.EqualLines(t, "in flight", reporttest.ChartLines(inFlight), "in flight: (1, 14) (2, 4)")
	reporttest.Contains(t, inFlight.Caption, "At most 14 operations")
	const none = "not sampled" // the last bin begins more than three seconds after the last sample
	reporttest.Equal(t, "values", append(cpu.Hover.Values, inFlight.Hover.Values...),
		[][]string{{"11%", "21%", none}, {"12%", "22%", none}, {"13%", none, none}, {"14", "4", none}})
}
