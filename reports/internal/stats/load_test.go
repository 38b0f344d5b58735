package stats

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/sample"
)

// corruptFiles has a distinct value in each column, and lines that result.Open rejects.
var corruptFiles = map[string]string{
	"series.csv": "t_s,op,offered,ok,failed,in_doubt,not_found,response_p50_us,response_p90_us,response_p99_us,response_max_us," +
		"service_p99_us,lateness_p99_us,stages_asked,stages_answered\n2,get,3,4,5,6,7,8,9,10,inf,12,,14,15\n3,get\n,put,,,,,,,,,,,,,\n",
	"events.csv": "t_s,kind,node,what\n1.5,fault,node3,kill\nx,view,,\ny,view,,\n",
	"generator.csv": "t_s,cpu_pct,gc_cpu_pct,gc_pause_max_us,sched_p99_us,host_cpu_pct,steal_pct,in_flight,heap_bytes," +
		"wall_step_ms,net_busy_pct,net_dropped,in_flight_peak,queued,shed,in_flight_s,looked_s,looks,target_s\n" +
		"1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17,18,0\n",
	"devices/a.csv": "t_s,device,over_s,reads_s,writes_s,syncs_s,read_bytes_s,write_bytes_s,read_us,write_us,sync_us,queue,busy_pct\n" +
		"1,nvme0,3,4,5,6,7,8,9,10,11,12,13\n",
	"nodes/a.csv": "t_s,up,view_key,members,partitions_left,bytes_left,masters,copies,rss_bytes,cpu_pct,unavailable,used_bytes," +
		"net_busy_pct,net_dropped,stop_writes,device_pct,device_queued_blocks,devices_failed,evicted\n" +
		"2,1,key,4,5,6,7,8,9,0,11,12,13,14,1,16,17,18,19\n",
	"nodes/old.csv":    "t_s,up,view_key,members,partitions_left,bytes_left,masters,copies,rss_bytes,cpu_pct\n2,,,,,,1e300,,,\n",
	"environment.json": `{"cores": 8}`,
}

func TestACorruptFolderKeepsEachValueInItsField(t *testing.T) {
	dir := writeExactRun(t, 1)
	for name, text := range corruptFiles {
		put(t, dir, name, text)
	}
	run, problems, err := Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	same(t, "series", run.Series, []result.SeriesRow{
		{TSec: 2, Op: "get", Offered: 3, OK: 4, Failed: 5, InDoubt: 6, NotFound: 7, ResponseP50US: 8, ResponseP90US: 9, ResponseP99US: 10,
			ResponseMaxUS: inf, ServiceP99US: 12, LatenessP99US: nan, StagesAsked: 14, StagesAnswered: 15},
		{Op: "put", ResponseP50US: nan, ResponseP90US: nan, ResponseP99US: nan, ResponseMaxUS: nan, ServiceP99US: nan, LatenessP99US: nan,
			StagesAsked: -1, StagesAnswered: -1}})
	same(t, "event", run.Events[0], result.Event{TSec: 1.5, Kind: result.EventFault, Node: "node3", What: "kill"})
	same(t, "generator", run.Generator, []result.GeneratorSample{{TSec: 1, CPUPct: 2, GCCPUPct: 3, GCPauseMaxUS: 4, SchedP99US: 5,
		HostCPUPct: 6, StealPct: 7, InFlight: 8, HeapBytes: 9, WallStepMS: 10, NetBusyPct: 11, NetDropped: 12, InFlightPeak: 13,
		Queued: 14,
		Shed:   15, InFlightSec: 16, LookedSec: 17, Looks: 18}})
	same(t, "device", run.Devices["a"],
		[]result.DeviceSample{{TSec: 1, Device: "nvme0", OverSec: 3, ReadsPerS: 4, WritesPerS: 5, SyncsPerS: 6,
			ReadBPerS: 7, WriteBPerS: 8, ReadUS: 9, WriteUS: 10, SyncUS: 11, Queue: 12, BusyPct: 13}})
	same(t, "nodes", run.Nodes, map[string][]result.NodeSample{
		"a": {{TSec: 2, Up: true, ViewKey: "key", Members: 4, PartitionsLeft: 5, BytesLeft: 6, Masters: 7, Copies: 8,
			RSSBytes: 9, Unavailable: 11,
			UsedBytes: 12, NetBusyPct: 13, NetDropped: 14, StopWrites: true, DevicePct: 16, DeviceQueued: 17, DevicesFailed: 18,
			Evicted: 19}},
		"old": {{TSec: 2, RSSBytes: -1, CPUPct: -1, NetBusyPct: -1, NetDropped: -1, DevicePct: -1}}})
	same(t, "cores and workload", []any{run.Environment.Cores, run.Workload}, []any{8, "name: exact\n"})
	same(t, "problems", problems, []string{
		"series.csv is corrupt: 1 line could not be read in full.",
		"events.csv is corrupt: 2 lines could not be read in full.",
		"nodes/old.csv is corrupt: 1 line could not be read in full."})
}

func TestMissingFilesAreListedUpToALimit(t *testing.T) {
	dir := writeExactRun(t, 1, sample.Second{Op: "get", OK: sample.Latencies{400: 1}})
	if err := os.Remove(filepath.Join(dir, "get-service.hlog")); err != nil {
		t.Fatal(err)
	}
	problems := func(change func(*result.Summary)) []string {
		if err := sample.EditSummary(dir, change); err != nil {
			t.Fatal(err)
		}
		return load(t, dir).Problems
	}
	same(t, "problems", problems(func(s *result.Summary) {
		s.Operations["put"] = result.Operation{Failed: 1} // needs no log
		s.Generator.LocalNodes, s.Stages = 1, &result.Stages{}
	}), []string{
		"stages.csv is missing: the latency breakdown comes from run.json.",
		"nodes/*.csv are missing: redundancy over time and the node table cannot be shown.",
		"get-service.hlog is missing: service times of get are left out of curves."})
	got := problems(func(s *result.Summary) {
		for _, op := range strings.Split("abcdefg", "") {
			s.Operations[op] = result.Operation{OK: 1}
		}
	})
	same(t, "problems after the first 20 of 3 + 7 * 3", got[20:], []string{"4 more files are missing."})
}
