package runs

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/internal/chart"
	"headroom/reports/internal/reporttest"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
)

// charts returns the series and the caption of each figure, by the figure's name.
func charts(d *page.Document) map[string][]string {
	out := map[string][]string{}
	for _, f := range d.Figures() {
		out[f.Name] = append(reporttest.ChartLines(f), f.Caption)
	}
	return out
}

func TestDeviceMeansAreWeightedByTimeAndByRequests(t *testing.T) {
	f := factsOfSummary(result.Summary{DurationSec: 4})
	f.Run.Devices = map[string][]result.DeviceSample{"a": {{TSec: -1, OverSec: 1, BusyPct: 99},
		{TSec: 2, OverSec: 2, BusyPct: 10, Queue: 1, ReadsPerS: 300, WritesPerS: 60, SyncsPerS: 0, ReadUS: 100, WriteUS: 500,
			SyncUS: nan, ReadBPerS: 200, WriteBPerS: 880},
		{TSec: 5, OverSec: 6, BusyPct: 50, Queue: 3, ReadsPerS: 100, WritesPerS: 80, SyncsPerS: 4, ReadUS: 200, WriteUS: 750,
			SyncUS: 900, ReadBPerS: 600, WriteBPerS: 400},
		{TSec: 5.5, OverSec: 1, BusyPct: 99}}}
	d := &page.Document{}
	addDevices(d, f)
	// The samples weigh 1:3 by time, 1:1 by reads and 1:4 by writes.
	reporttest.EqualLines(t, "table", reporttest.NamedTableLines(t, d, "devices"),
		"Device | busy [%] | queue | reads [1/s] | writes [1/s] | syncs [1/s] | read latency [us] | "+
			"write latency [us] | sync latency [us] | read [B/s] | written [B/s]",
		"a | 40% =40 | 2.50 =2.5 | 150/s =150 | 75/s =75 | 3/s =3 | 150 µs =150 | 700 µs =700 | 900 µs =900 | "+
			"500 B/s =500 | 520 B/s =520")
	reporttest.Equal(t, "charts", charts(d), map[string][]string{
		"device-busy":          {"a: (2, 10) (5, 50)", "The highest device utilization was 50% (a, at 5 s)."},
		"device-queue":         {"a: (2, 1) (5, 3)", "The highest mean queue depth was 3.00 (a, at 5 s)."},
		"device-read-latency":  {"a: (2, 100) (5, 200)", "The highest mean read latency was 200 µs (a, at 5 s)."},
		"device-write-latency": {"a: (2, 500) (5, 750)", "The highest mean write latency was 750 µs (a, at 5 s)."},
		"device-read-bytes":    {"a: (2, 200) (5, 600)", "The highest read bandwidth was 600 B/s (a, at 5 s)."},
		"device-write-bytes":   {"a: (2, 880) (5, 400)", "The highest write bandwidth was 880 B/s (a, at 2 s)."}})
}

func TestNodeChartsShowSamplesAndTheRatesOfCounters(t *testing.T) {
	f := factsOfSummary(result.Summary{DurationSec: 9})
	f.NodeRows = []stats.NodeRow{{Node: "a", Up: true, Masters: 10, Copies: 25}, {Node: "b", Up: true, Masters: 12, Copies: 23}}
	f.Run.Nodes = map[string][]result.NodeSample{
		"a": {{TSec: -1, Up: true, CPUPct: 99}, {TSec: 0, Up: true, CPUPct: 30, RSSBytes: 2048}, {TSec: 2}},
		"b": {{TSec: 3, Up: true, CPUPct: 45, RSSBytes: -1}}}
	samples := func(pairs ...float64) (out map[string][]stats.Sample) {
		out = map[string][]stats.Sample{}
		for i := 0; i < len(pairs); i += 2 {
			out["a"] = append(out["a"], stats.Sample{T: pairs[i], Value: pairs[i+1]})
		}
		return out
	}
	f.ExtraColumns = []stats.ExtraColumn{{Column: "device_pct", Nodes: samples(-1, 99, 0, 62.5)},
		{Column: "net_sent_bytes", Nodes: samples(0, 0, 1, 100, 3, 700, 4, 700, 5, 50)}} // zero is unknown, and the node restarts at 5 s
	d := &page.Document{}
	addNodes(d, f)
	reporttest.Equal(t, "charts", charts(d), map[string][]string{
		"balance": {"a: 10 masters, 25 copies, bar 0 to 25, bar 0 to 10", "b: 12 masters, 23 copies, bar 0 to 23, bar 0 to 12",
			"Master partitions (stronger color) and all replicas on each node."},
		"node-cpu": {"a: (0, 30) (2, NaN)", "b: (3, 45)", "The highest CPU of a node was 45% of one core (b, at 3 s)."},
		"node-memory": {"a: (0, 2048) (2, NaN)", "b: (3, NaN)",
			"The highest resident memory of a node was 2.00 KiB (a, at 0 s)."},
		"node-device-pct": {"a: (0, 62.5)", "b:", "The highest device utilization of a node was 62.5% (a, at 0 s)."},
		"node-net-sent-bytes": {"a: (1, NaN) (3, 300) (4, 0) (5, NaN)", "b:",
			"The highest number of bytes sent per second of a node was 300 B (a, at 3 s)."}})
}

func TestMoreThanSixNodesAreShownAsMedianAndRange(t *testing.T) {
	f, curves := factsOfSummary(result.Summary{}), map[string][]chart.Point{}
	for i := 1; i <= 7; i++ {
		p := chart.Panel{}
		curves[fmt.Sprint(i)] = []chart.Point{{X: 2, Y: float64(i * i)}, {X: 6, Y: nan}, {X: 8, Y: float64(10 * i)}}
		addCurves(f, &p, slices.Sorted(maps.Keys(curves)), curves, "7", nil)
		if i < 7 {
			reporttest.Equal(t, fmt.Sprint("lines of ", i, " nodes"), len(p.Series), i)
			continue
		}
		reporttest.EqualLines(t, "seven nodes", reporttest.SeriesLines(p),
			"median: (2, 16) (8, 40), range 1 to 49 at 2, range 10 to 70 at 8", "7: (2, 49) (6, NaN) (8, 70)")
	}
}

func TestStagesOfAWaterfallAddUpToItsTotal(t *testing.T) {
	row := result.StageRow{Percentile: "p99", Samples: 7, FromUS: 980, ToUS: 1020, ResponseUS: 1000, UnaccountedUS: 98.5,
		StagesUS: map[string]float64{"lateness": 1, "send": 0.5, "storage": 300, "network": 600}}
	figure := waterfallChart("get", row)
	reporttest.EqualLines(t, "chart", reporttest.ChartLines(figure), "generator: lateness: 1.00 µs, 0.1%, bar 0 to 1",
		"node: storage: 300 µs, 30%, bar 1 to 301",
		"network, round trip: 600 µs, 60%, bar 301 to 901", "shorter stages, unaccounted: 99.0 µs, 9.9%, bar 901 to 1000",
		"total: 1.00 ms, bar 0 to 1000")
	reporttest.Contains(t, figure.Caption, "7 samples of get near p99 (980 µs to 1.02 ms) took 1.00 ms on average: 60% network",
		"then 30% storage", "accounts for 98.5 µs")

	f := factsOfSummary(result.Summary{Operations: map[string]result.Operation{"get": {Response: ascending(100)},
		"put": {Response: ascending(200)}}})
	s := result.StageSummary{SamplingInterval: 100, SampledOps: 90, OpsWithStages: 80, Samples: 70,
		Rows:     []result.StageRow{{Percentile: "p50", ResponseUS: 400, UnaccountedUS: -10, StagesUS: map[string]float64{"network": 410}}},
		StagesUS: map[string]result.StagePercentiles{"network": {P50: new(310.0), P99: new(320.0)}}}
	reporttest.EqualLines(t, "table", reporttest.TableLines(stageTable(f, "put", s)), "Stage of put | near p50 [us] | own p50 [us] | own p99 [us]",
		"network (network: round trip) | 410 µs =410 | 310 µs =310 | 320 µs =320", "sum of stages | 410 µs =410 | – | –",
		"unaccounted (the generator's own bookkeeping) | −10.0 µs =-10 | – | –",
		"total (own percentiles cover all operations, traced or not) | 400 µs =400 | 201 µs =201 | 203 µs =203")
	reporttest.Contains(t, tracedOperationsSentence(s), "One operation in 100 was traced; 80 of 90 returned a trace. The others failed",
		"sample of 70")
}

func TestAnOutageLeadsOnlyIfItIsLongerThanEveryFailover(t *testing.T) {
	f := factsOfSummary(result.Summary{DurationSec: 60,
		Faults: []result.Fault{{AtSec: 5, Action: "kill", Node: "a", MaxResponseMS: new(1500.0)}},
		Outages: &result.Outages{List: []result.Outage{{StartSec: 40, DurationSec: 1.5, Failed: 11, InDoubt: 12, Stalled: 13,
			LongestWaitMS: 140}}}})
	table := reporttest.TableLines(outageTable(f))
	reporttest.Equal(t, "header", table[0],
		"Outage at [s] | duration [s] | failed | in doubt | stalled | slowest operation [ms] | observed")
	reporttest.Contains(t, table[1], "40.00 s =40 | 1.50 s =1.5 | 11 ! | 12 ! | 13 | 140 ms =140 | ")
	reporttest.Equal(t, "band", outageBands(f),
		[]chart.Band{{From: 40, To: 41.5, FillColor: chart.RedTint, Edge: &chart.Red, Label: "outage 1.50 s, 23 failed"}})
	reporttest.EqualLines(t, "equally long", reporttest.ValueLines(failoverValue(f)),
		"Failover time: 1.50 s (time without service: after killing a; 23 operations failed or are in doubt) bad")
	f.Run.Summary.Outages.List[0].DurationSec = 1.51
	reporttest.Contains(t, reporttest.ValueLines(failoverValue(f))[0], "Longest outage: 1.51 s (time without service: outage from 40.00 s")

	f.Run.Summary.Faults, f.Run.Summary.Outages.List[0].TopologyChanges = nil, []string{"a left"}
	f.MigrationBacklog, f.Migrations = []stats.MigrationBacklog{{}}, []stats.Span{{From: 1, To: 2}, {From: 42, To: 47}}
	reporttest.EqualLines(t, "redundancy", reporttest.ValueLines(redundancyValue(f)),
		"Time to full redundancy: 7.00 s (from the outage at 40.00 s until the last migration ended)")
}
