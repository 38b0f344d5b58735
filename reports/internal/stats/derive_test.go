package stats

import (
	"maps"
	"slices"
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/sample"
)

func TestMedianIntervalUsesTheRanksOfTheSignTest(t *testing.T) {
	// The interval reaches 1.96 * sqrt(n) / 2 values to each side of the middle: 9.8 for 100, 31 for 1,000.
	for _, want := range []Interval{{1, 1, 1, 1}, {3, 1, 5, 5}, {50.5, 41, 61, 100}, {500.5, 470, 532, 1000}} {
		var values []float64
		for v := want.N; v > 0; v-- {
			values = append(values, float64(v))
		}
		if got := Median(values); got != want || values[0] != float64(want.N) {
			t.Errorf("Median(%d down to 1) = %+v, want %+v and the input unchanged", want.N, got, want)
		}
	}
}

func TestSteadyResultsComeFromTheSteadySecondsOnly(t *testing.T) {
	var seconds []sample.Second
	for s := range 7 { // 1,000 to 1,060 operations, all due ones but 100
		seconds = append(seconds, sample.Second{T: s, Op: "get", OK: sample.Latencies{400: int64(980 + 10*s), 1500: 20},
			Failed: 1, InDoubt: 1, Backlog: 98})
	}
	seconds[0].OK = sample.Latencies{90_000: 500}
	dir := t.TempDir()
	if err := sample.WriteExact(dir, result.Summary{DurationSec: 7, Steady: result.SteadyState{Reached: true, FromSec: 1}},
		seconds); err != nil {
		t.Fatal(err)
	}
	got := load(t, dir).Steady
	// Of 6,222 operations, 12 did not succeed and 120 more (1.9 %) took 1,500 µs.
	same(t, "samples", got.Response.Samples, 6*1035+12)
	same(t, "percentiles", percentileList(got.Response), []float64{400, 400, 1500, nan, nan})
	got.Response = result.Percentiles{}
	same(t, "steady state", got,
		SteadyState{Reached: true, Healthy: true, Seconds: 6, Rate: Interval{1035, 1010, 1060, 6}, Offered: Interval{1135, 1110, 1160, 6}})
}

func TestSteadySecondsHaveExactBoundaries(t *testing.T) {
	check := func(name string, s result.Summary, down, migrations []Span, healthy bool, want ...int) {
		t.Helper()
		f := &RunStats{Run: &result.Run{Summary: s}, NodeDownSpans: down, Migrations: migrations}
		for s := range 10 {
			f.Seconds = append(f.Seconds, Second{T: s})
		}
		set, ok := f.steadySeconds()
		if got := slices.Sorted(maps.Keys(set)); !slices.Equal(got, want) || ok != healthy {
			t.Errorf("%s: seconds %v, healthy %v; want %v, %v", name, got, ok, want, healthy)
		}
	}
	fault := func(at float64) result.Summary { return result.Summary{Faults: []result.Fault{{AtSec: at}}} }
	check("fault at 3 s", fault(3), nil, nil, false, 0, 1, 8, 9)
	check("fault at 3.5 s", fault(3.5), nil, nil, false, 0, 1, 9)
	longOutage := fault(1)
	longOutage.Outages = &result.Outages{List: []result.Outage{{StartSec: 1, DurationSec: 7.5, Failed: 99}}}
	check("an outage beyond the fault's window", longOutage, nil, nil, false, 9)
	check("cut last second", result.Summary{DurationSec: 7.99}, nil, nil, true, 0, 1, 2, 3, 4, 5, 6)
	check("rounded duration", result.Summary{DurationSec: 7.9995}, nil, nil, true, 0, 1, 2, 3, 4, 5, 6, 7)
	check("less than a second", result.Summary{DurationSec: 0.5}, nil, nil, false)
	check("no steady state", result.Summary{DurationSec: 3, Steady: result.SteadyState{FromSec: 2}}, nil, nil, false, 0, 1, 2)
	check("six healthy seconds", result.Summary{}, []Span{{From: 1, To: 3}}, []Span{{From: 5.5, To: 6.5}}, true, 0, 3, 4, 7, 8, 9)
	check("five healthy seconds", result.Summary{}, []Span{{From: 1, To: 6}}, nil, false, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9)
}

func TestTotalAddsEachCountOverTheOperations(t *testing.T) {
	f := Derive(&result.Run{Summary: result.Summary{Generator: result.Generator{LocalNodes: 3}, Operations: map[string]result.Operation{
		"get": {Count: 100, OK: 90, Failed: 7, InDoubt: 3, NotFound: 11},
		"put": {Count: 50, OK: 43, Failed: 2, InDoubt: 5, NotFound: 4}}}}, nil)
	same(t, "total", f.Total, result.Operation{Count: 150, OK: 133, Failed: 9, InDoubt: 8, NotFound: 15})
	same(t, "nodes", f.Nodes, 3)
}

func TestRedundancyAddsTheLatestSampleOfEachNode(t *testing.T) {
	left := func(at float64, partitions, bytes int64) result.NodeSample {
		return result.NodeSample{TSec: at, Up: true, PartitionsLeft: partitions, BytesLeft: bytes}
	}
	f := Derive(&result.Run{Summary: result.Summary{DurationSec: 2}, Nodes: map[string][]result.NodeSample{
		"a": {left(-1, 99, 99), left(0, 0, 0), left(1, 30, 700), left(3, 1, 20), left(4, -1, -1), left(5, 0, 0),
			left(nan, 9, 9), left(inf, 9, 9)},
		"b":      {left(1, 12, 500), left(2, 5, 100), {TSec: 2.5, PartitionsLeft: 5, BytesLeft: 100}},
		"idle":   {left(4.5, 0, 0)},
		"silent": {left(0.5, -1, -1), {TSec: 0.7}}}}, nil)
	same(t, "redundancy", f.MigrationBacklog,
		[]MigrationBacklog{{0, 0, 0}, {1, 42, 1200}, {2, 35, 800}, {2.5, 30, 700}, {3, 1, 20}, {4, 0, 0}, {4.5, 0, 0}, {5, 0, 0}})
	same(t, "migrations", f.Migrations, []Span{{From: 1, To: 4}})
	same(t, "end of the time axis", f.EndSec(), 4)
	same(t, "nodes", f.Nodes, 4)
	same(t, "unfinished migration", migrationPeriods([]MigrationBacklog{{T: 1, Partitions: 1}, {T: 2}, {T: 3, Partitions: 2}}),
		[]Span{{From: 1, To: 2}, {From: 3, To: inf}})
}

func TestTimeAxisCoversSecondsFaultsAndMigrations(t *testing.T) {
	f := &RunStats{Run: &result.Run{}}
	same(t, "empty run", f.EndSec(), 1)
	f.Run.Summary.DurationSec = 2.5
	same(t, "duration", f.EndSec(), 2.5)
	f.Seconds = []Second{{T: 2}}
	same(t, "last second", f.EndSec(), 3)
	f.Run.Summary.Faults = []result.Fault{{AtSec: 4.5}}
	same(t, "late fault", f.EndSec(), 4.5)
	f.MigrationBacklog = []MigrationBacklog{{T: 6, Partitions: 1}}
	same(t, "unfinished migration", f.EndSec(), 6)
	f.MigrationBacklog = append(f.MigrationBacklog, MigrationBacklog{T: 7}, MigrationBacklog{T: 8})
	same(t, "finished migration", f.EndSec(), 7)
}

func TestNodesAreDownFromAStopToTheirReturn(t *testing.T) {
	run := &result.Run{Summary: result.Summary{DurationSec: 20}}
	for i, x := range [][2]string{
		{"start", "a"}, {"stop", "a"}, {"term", "b"}, {"kill", "a"}, {"cont", "a"}, {"start", "b"}, {"cut", "b"}, {"kill", "a"},
	} {
		run.Summary.Faults = append(run.Summary.Faults, result.Fault{AtSec: float64(i + 1), Action: x[0], Node: x[1]})
	}
	same(t, "local nodes", Derive(run, nil).NodeDownSpans, []Span{{2, 5, "a"}, {3, 6, "b"}, {8, inf, "a"}})

	run.Summary.Servers = make([]result.Server, 1)
	run.Nodes = map[string][]result.NodeSample{
		"a": {{TSec: -4}, {TSec: -3, Up: true}, {TSec: 4}, {TSec: 5}, {TSec: 6, Up: true}, {TSec: 7, Up: true}, {TSec: 20}},
		"b": {{TSec: -1}, {TSec: 0.5, Up: true}, {TSec: 19}}}
	same(t, "remote servers", Derive(run, nil).NodeDownSpans, []Span{{4, 6, "a"}, {0, 0.5, "b"}, {19, inf, "b"}})
}

func TestNodeRowsSummarizeTheSamplesOfRunningNodes(t *testing.T) {
	f := Derive(&result.Run{Nodes: map[string][]result.NodeSample{
		"node10": {{TSec: 1}},
		"node4":  nil,
		"node3":  {{Up: true}},
		"node2": {
			{TSec: -1, Up: true, RSSBytes: 900, CPUPct: 99}, // the warm-up counts for the peak, not for the CPU
			{TSec: 0, Up: true, RSSBytes: 500, CPUPct: 10},
			{TSec: 1, Up: true, RSSBytes: 600, CPUPct: 20},
			{TSec: 2, Up: true, RSSBytes: 700, CPUPct: 60},
			{TSec: 3, Up: true, Masters: 11, Copies: 23, RSSBytes: -1, CPUPct: -1},
			{TSec: 4}}}}, nil)
	same(t, "rows", f.NodeRows, []NodeRow{
		{Node: "node2", Masters: 11, Copies: 23, MemoryEnd: 700, MemoryPeak: 900, CPUPct: 20},
		{Node: "node3", Up: true},
		{Node: "node10", Masters: -1, Copies: -1, MemoryEnd: -1, MemoryPeak: -1, CPUPct: -1}})
}

func TestExtraColumnsAndStoppedWritesAreReadByNode(t *testing.T) {
	dir := t.TempDir()
	const known = ",,,,,,,,,"
	put(t, dir, "nodes/a.csv", "t_s"+known+",stop_writes,queue\n1"+known+",0,7\nx"+known+",1,9\n3"+known+",1,inf\n4"+known+",1\n")
	put(t, dir, "nodes/b.csv", "t_s"+known+",stop_writes\n2"+known+",1\n2.5"+known+",\n")
	f := Derive(&result.Run{Dir: dir, Nodes: map[string][]result.NodeSample{"a": nil, "b": nil}}, nil)
	same(t, "columns", f.ExtraColumns, []ExtraColumn{
		{"queue", map[string][]Sample{"a": {{1, 7}, {3, nan}}}},
		{"stop_writes", map[string][]Sample{"a": {{1, 0}, {3, 1}, {4, 1}}, "b": {{2, 1}, {2.5, nan}}}}})
	same(t, "stopped writes", f.StopWrites, []Span{{2, 2.5, "b"}, {3, inf, "a"}})
}

func TestHostUsageIsTheMeanOverTheMeasuredPhase(t *testing.T) {
	dir := t.TempDir()
	put(t, dir, "hosts.json", `{"format": "headroom-hosts/1", "hosts": [{"role": "node1"}, {"role": "node2"}, {"role": "node3"}]}`)
	const header = "t_s,role,cpu_pct,mem_used_bytes,net_received_bytes_per_s," +
		"net_sent_bytes_per_s,disk_read_bytes_per_s,disk_write_bytes_per_s"
	put(t, dir, "hosts.csv", header+`
0.9,node1,50,9999,9999,9999,9999,9999
1,node1,50,800,10,200,0,
2,node2,50,5,6,7,8,9
3,node1,50,600,30,400,5000,70
3.1,node1,50,9999,9999,9999,9999,9999
cut short
`)
	f := Derive(&result.Run{Dir: dir, Summary: result.Summary{DurationSec: 2}}, nil)
	same(t, "hosts", f.Hosts, []Host{
		{result.Host{Role: "node1"}, 800, 20, 300, 2500, 70},
		{result.Host{Role: "node2"}, 5, 6, 7, 8, 9},
		{result.Host{Role: "node3"}, nan, nan, nan, nan, nan}})
	same(t, "problems", f.Problems, []string{"hosts.csv is corrupt: 1 line could not be read in full."})
}
