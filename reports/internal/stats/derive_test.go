package stats

import (
	"testing"

	"headroom/loadgen/result"
)

func TestRedundancyAddsTheLatestSampleOfEachNode(t *testing.T) {
	left := func(at float64, partitions, bytes int64) result.NodeSample {
		return result.NodeSample{TSec: at, Up: true, PartitionsLeft: partitions, BytesLeft: bytes}
	}
	f := Derive(&result.Run{Summary: result.Summary{DurationSec: 2}, Nodes: map[string][]result.NodeSample{
		"a": {left(-1, 99, 99), left(0, 0, 0), left(1, 30, 700), left(3, 1, 20), left(4, -1, -1), left(5, 0, 0),
			left(nan, 9, 9), left(inf, 9, 9)},
		"b":      {left(1, 12, 500), left(2, 5, 100), {TSec: 2.5, PartitionsLeft: 5, BytesLeft: 100}},
		"idle":   {left(4.5, 0, 0)},
		"silent": {left(0.5, -1, -1), {TSec: 0.7}}}})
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
	same(t, "local nodes", Derive(run).NodeDownSpans, []Span{{2, 5, "a"}, {3, 6, "b"}, {8, inf, "a"}})

	run.Summary.Servers = make([]result.Server, 1)
	run.Nodes = map[string][]result.NodeSample{
		"a": {{TSec: -4}, {TSec: -3, Up: true}, {TSec: 4}, {TSec: 5}, {TSec: 6, Up: true}, {TSec: 7, Up: true}, {TSec: 20}},
		"b": {{TSec: -1}, {TSec: 0.5, Up: true}, {TSec: 19}}}
	same(t, "remote servers", Derive(run).NodeDownSpans, []Span{{4, 6, "a"}, {0, 0.5, "b"}, {19, inf, "b"}})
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
			{TSec: 4}}}})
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
	f := Derive(&result.Run{Dir: dir, Nodes: map[string][]result.NodeSample{"a": nil, "b": nil}})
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
	f := Derive(&result.Run{Dir: dir, Summary: result.Summary{DurationSec: 2}})
	same(t, "hosts", f.Hosts, []Host{
		{result.Host{Role: "node1"}, 800, 20, 300, 2500, 70},
		{result.Host{Role: "node2"}, 5, 6, 7, 8, 9},
		{result.Host{Role: "node3"}, nan, nan, nan, nan, nan}})
}
