package merge

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp/cmpopts"

	"headroom/loadgen/drive"
	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
)

type latencies = map[time.Duration]int64

// measuredShards returns shards whose merged response times are, with cumulative counts:
//
//	get, second 0: 1 ms 500, 2 ms 900, 4 ms 990, 8 ms 1000
//	get, second 1: 3 ms 600, 5 ms 980, 6 ms 989, 7 ms 990, infinite 1000
//	put, second 0: 10 ms 60, 20 ms 100
//	put, second 2: 30 ms 50
func measuredShards() []*shard {
	s := threeShards()
	s[0].seconds = []second{
		{sec: 0, op: "get", ok: latencies{1 * ms: 500}, notFound: 11},
		{sec: 1, op: "get", ok: latencies{3 * ms: 600}, failed: 2},
	}
	s[1].seconds = []second{
		{sec: 0, op: "get", ok: latencies{2 * ms: 400}, notFound: 12},
		{sec: 0, op: "put", ok: latencies{10 * ms: 60}, notFound: 4},
		{sec: 1, op: "get", ok: latencies{5 * ms: 380}, inDoubt: 3},
	}
	s[2].seconds = []second{
		{sec: 0, op: "get", ok: latencies{4 * ms: 90, 8 * ms: 10}},
		{sec: 0, op: "put", ok: latencies{20 * ms: 40}},
		{sec: 1, op: "get", ok: latencies{6 * ms: 9, 7 * ms: 1}, failed: 5},
		{sec: 2, op: "put", ok: latencies{30 * ms: 50}},
	}
	s[0].DurationSec, s[1].DurationSec, s[2].DurationSec = 3, 2.5, 3.5
	// The clock of this shard is an hour ahead, which must not move its seconds.
	s[1].MeasuredFrom, s[1].Shard.ClockOffsetMS = plannedStart.Add(time.Hour), new(3600e3)
	return s
}

// measuredSeries is the merged series of measuredShards.
var measuredSeries = []result.SeriesRow{
	{TSec: 0, Op: "get", OK: 1000, NotFound: 23, ResponseP50US: 1000, ResponseP90US: 2000, ResponseP99US: 4000,
		ResponseMaxUS: 8000, ServiceP99US: 2000, LatenessP99US: 400},
	{TSec: 0, Op: "put", OK: 100, NotFound: 4, ResponseP50US: 10e3, ResponseP90US: 20e3, ResponseP99US: 20e3,
		ResponseMaxUS: 20e3, ServiceP99US: 10e3, LatenessP99US: 2000},
	// Failed operations have no scheduling lag, so its p99 has rank 981 of 990.
	{TSec: 1, Op: "get", OK: 990, Failed: 7, InDoubt: 3, ResponseP50US: 3000, ResponseP90US: 5000, ResponseP99US: 7000,
		ResponseMaxUS: math.Inf(1), ServiceP99US: 3500, LatenessP99US: 600},
	{TSec: 2, Op: "put", OK: 50, ResponseP50US: 30e3, ResponseP90US: 30e3, ResponseP99US: 30e3,
		ResponseMaxUS: 30e3, ServiceP99US: 15e3, LatenessP99US: 3000},
}

func TestMergedPercentilesAreThoseOfAllSamples(t *testing.T) {
	run := mustMerge(t, measuredShards(), Spec{})
	check(t, "series", run.Series, measuredSeries, histogramPrecision)

	f := func(name string, p result.Percentiles, samples int64, p50, p90, p99 float64, highest *float64) {
		t.Helper()
		check(t, name+" samples", p.Samples, samples)
		check(t, name, []*float64{p.P50, p.P90, p.P99, p.Max}, []*float64{&p50, &p90, &p99, highest}, histogramPrecision)
	}
	// The cumulative counts of get from 1 to 8 ms are 500, 900, 1500, 1590, 1970, 1979, 1980 and 1990.
	get, all := run.Summary.Operations["get"], run.Summary.All
	f("get response", get.Response, 2000, 3000, 5000, 7000, nil) // ranks 1000, 1800 and 1980
	f("get service", get.Service, 2000, 1500, 2500, 3500, nil)
	f("get lag", get.SchedulingLag, 1990, 300, 500, 600, new(800.0)) // ranks 995, 1791 and 1971
	// With put, they continue with 2050, 2090 and 2140 for 10, 20 and 30 ms.
	f("response", all.Response, 2150, 3000, 5000, 30e3, nil) // ranks 1075, 1935 and 2129
	f("service", all.Service, 2150, 1500, 2500, 15e3, nil)
	f("lag", all.SchedulingLag, 2140, 300, 500, 3000, new(3000.0))
	check(t, "the generator's lag", run.Summary.Generator.SchedulingLag, all.SchedulingLag)
	check(t, "counts", []int64{all.Count, all.OK, all.Failed, all.InDoubt, all.NotFound}, []int64{2150, 2140, 7, 3, 27})

	logged, err := run.Intervals("put", result.Response)
	if err != nil {
		t.Fatal(err)
	}
	var got [][3]int64
	for _, i := range logged {
		from, to := i.From.Sub(plannedStart), i.To.Sub(plannedStart)
		got = append(got, [3]int64{from.Milliseconds(), to.Milliseconds(), i.Hist.TotalCount()})
	}
	check(t, "start, end and count of the intervals of put", got, [][3]int64{{0, 1000, 100}, {2000, 3000, 50}})
}

func TestMergedBootstrapCoversTheLastSecond(t *testing.T) {
	shards := threeShards()
	shards[0].DurationSec = 8.5 // operations that were in flight end in second 9, the tenth block
	for sec := range 10 {
		shards[0].seconds = append(shards[0].seconds, second{sec: sec, op: "get", ok: latencies{2 * ms: 3}})
	}
	got := mustMerge(t, shards, Spec{}).Summary.Operations["get"].Response.BootstrapCI95
	check(t, "intervals", got, map[string][2]*float64{"p50": {new(2000.0), new(2000.0)}}, histogramPrecision)
}

func TestMergeIntoReturnsTheLoadAsADriverReportsIt(t *testing.T) {
	shards := measuredShards()
	for i, s := range shards {
		s.Generator = result.Generator{TimesHeldBack: int64(1 + i), Shed: int64(10 + i), InFlightPeak: 100 + i}
		s.Interrupted = i == 1
		s.write = func(w *result.Writer) { w.WriteTimelineRow(result.TimelineRow{TSec: 1, Operations: 5}) }
	}
	w, err := result.Create(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	load, err := WriteMeasurements(w, writeShards(t, shards))
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	want := drive.Report{MeasuredFromWall: plannedStart, Duration: 3500 * ms, Interrupted: true,
		TimesHeldBack: 6, Shed: 33, InFlightPeak: 303,
		Operations: load.Summary.Operations, All: load.Summary.All, Series: measuredSeries,
		Timeline: []result.TimelineRow{{TSec: 1, Operations: 15}},
		// The longest shard completed three seconds. The p99 has rank 1089 of 1100, and then 990 of 1000.
		Seconds: []runstats.SecondStats{{Rate: 1100, P99US: 20e3}, {Rate: 990, P99US: 7000}, {Rate: 50, P99US: 30e3}}}
	got := load.Report()
	check(t, "report", got, want, histogramPrecision, cmpopts.IgnoreFields(want, "Blocks"), cmpopts.IgnoreUnexported(want))
	check(t, "count", got.All.Count, int64(2150))
	check(t, "verdict", load.Summary.Verdicts[0].Rule, result.RuleShard)
	for op, want := range map[string][2]int64{"get": {2000, 10}, "put": {150, 150}, drive.AllOps: {2150, 160}} {
		samples, slow := got.Blocks[op].CountAbove(0, 3, 9e6)
		check(t, op+" samples, and those beyond 9 ms", [2]int64{samples, slow}, want)
	}
}

func TestMergeRejectsRunsThatAreNotOneLoad(t *testing.T) {
	for want, change := range map[string]func(s *shard){
		"is not a shard":        func(s *shard) { s.Shard = nil },
		"are both shard 0":      func(s *shard) { s.Shard.Index = 0 },
		"is shard 1/4":          func(s *shard) { s.Shard.NumShards = 4 },
		"are not the same load": func(s *shard) { s.Shard.StartAt = plannedStart.Add(time.Second) },
		"different workload":    func(s *shard) { s.Workload.SHA256 = "abd" },
		"or loop type":          func(s *shard) { s.Loop = "closed" },
		"measured nothing":      func(s *shard) { s.MeasuredFrom = time.Time{} },
		" measured nothing":     func(s *shard) { s.Operations = nil },
		"this program reads":    func(s *shard) { s.Format = "headroom-run/0" },
	} {
		shards := threeShards()
		change(shards[1])
		if _, err := tryMerge(t, shards, Spec{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
	if _, err := WriteMeasurements(nil, []string{t.TempDir()}); err == nil || !strings.Contains(err.Error(), "--shard I/N") {
		t.Errorf("an empty folder: got %v, want an error that says how to make a shard", err)
	}
}

func TestMissingShardsFailTheMerge(t *testing.T) {
	const want = "1 of 3 shards are missing"
	if _, err := tryMerge(t, threeShards()[1:], Spec{}); err == nil || !strings.HasPrefix(err.Error(), want) {
		t.Errorf("WriteMergedRun: got %v, want %q", err, want)
	}
	if _, err := WriteMeasurements(nil, writeShards(t, threeShards()[1:])); err == nil || !strings.HasPrefix(err.Error(), want) {
		t.Errorf("WriteMeasurements: got %v, want %q", err, want)
	}
	v := mustMerge(t, threeShards()[1:], Spec{AllowPartial: true}).Summary.InvalidatingVerdict()
	if v == nil || v.Rule != "SHARD" || !strings.HasPrefix(v.Text, want) {
		t.Errorf("with AllowPartial: got the failure %v, want %q", v, want)
	}
}

func TestMergedVerdictsNameTheirShards(t *testing.T) {
	warn := func(text string) result.Verdict { return result.Verdict{Rule: "R4", Level: result.Warn, Text: text} }
	lost := result.Verdict{Rule: "AUDIT", Level: result.Fail, Text: "lost"}
	shards := threeShards()
	shards[0].Verdicts = []result.Verdict{{Rule: "R8", Level: result.Info, Text: "one run"}, warn("a"), warn("b")}
	shards[1].Verdicts = []result.Verdict{warn("a"), lost}
	shards[2].Verdicts = []result.Verdict{warn("b"), warn("a")}
	got := mustMerge(t, shards, Spec{}).Summary.Verdicts
	lost.Text = "shard 1: lost"
	check(t, "verdicts", got[:len(got)-1], []result.Verdict{warn("all shards: a"), warn("shards 0, 2: b"), lost})
	alone := mustMerge(t, shards[2:], Spec{AllowPartial: true}).Summary.Verdicts
	check(t, "verdict of a single shard", alone[0], warn("shard 2: b"))
}

func TestMergeShiftsEventsAndTakesTheSamplesOfOneShard(t *testing.T) {
	shards := threeShards()
	for i, s := range shards {
		s.MeasuredFrom = plannedStart.Add(time.Duration(i) * 125 * ms)
		s.write = func(w *result.Writer) {
			w.WriteWorkload([]byte{'a' + byte(i)})
			w.WriteEnvironment(&result.Environment{Cores: 2 + i})
			w.WriteEvent(result.Event{TSec: 1, Kind: result.EventPhase, What: "load"})
			if i == 0 {
				w.WriteEvent(result.Event{TSec: 9, Kind: result.EventAudit, What: "stale"})
				return // this shard did not sample the nodes
			}
			w.WriteEvent(result.Event{TSec: 2, Kind: result.EventView, What: "view"})
			w.WriteEvent(result.Event{TSec: 3, Kind: result.EventMigration, What: "done"})
			w.WriteEvent(result.Event{TSec: 4, Kind: result.EventFault, What: "kill"})
			w.WriteNodeSample("node1", result.NodeSample{TSec: 5, Up: true, Members: 10 + i})
			w.WriteDeviceSample("node1", result.DeviceSample{TSec: 6, ReadsPerS: float64(20 + i)})
		}
	}
	run := mustMerge(t, shards, Spec{})
	check(t, "events", run.Events, []result.Event{
		{TSec: 1, Kind: result.EventPhase, What: "shard 0: load"},
		{TSec: 1.125, Kind: result.EventPhase, What: "shard 1: load"},
		{TSec: 1.25, Kind: result.EventPhase, What: "shard 2: load"},
		{TSec: 2.125, Kind: result.EventView, What: "view"},
		{TSec: 3.125, Kind: result.EventMigration, What: "done"},
		{TSec: 4.125, Kind: result.EventFault, What: "kill"},
		{TSec: 4.25, Kind: result.EventFault, What: "kill"},
		{TSec: 9, Kind: result.EventAudit, What: "shard 0: stale"},
	})
	check(t, "nodes", run.Nodes["node1"], []result.NodeSample{{TSec: 5.125, Up: true, Members: 11}})
	check(t, "devices", run.Devices["node1"], []result.DeviceSample{{TSec: 6.125, ReadsPerS: 21}})
	check(t, "workload and cores", []any{run.Workload, run.Environment.Cores}, []any{"a", 2})
}

func TestMergeDetectsTheOutagesOfTheWholeLoad(t *testing.T) {
	shards := threeShards()
	for i, s := range shards {
		s.DurationSec = 10
		s.Verdicts = []result.Verdict{{Rule: "OUTAGE", Level: result.Warn, Text: "of one shard"}}
		first := 1100*ms + time.Duration(i)*200*ms
		s.write = func(w *result.Writer) {
			w.WriteTimelineRow(result.TimelineRow{TSec: 1, Operations: 100, Failed: int64(10 + i),
				First: first, LastFailed: first + 100*ms})
			w.WriteTimelineRow(result.TimelineRow{TSec: 2 + i, Operations: 7})
			for sec := range 3 {
				w.WriteNodeSample("node1", result.NodeSample{TSec: float64(sec), Up: sec == 0})
			}
		}
	}
	run := mustMerge(t, shards, Spec{})
	timeline, err := run.Timeline()
	if err != nil {
		t.Fatal(err)
	}
	check(t, "timeline", timeline, []result.TimelineRow{
		{TSec: 1, Operations: 300, Failed: 33, First: 1100 * ms, LastFailed: 1600 * ms},
		{TSec: 2, Operations: 7}, {TSec: 3, Operations: 7}, {TSec: 4, Operations: 7}})
	check(t, "outages", run.Summary.Outages, &result.Outages{StallThresholdMS: 250, List: []result.Outage{
		{StartSec: 1.1, DurationSec: 0.5, Failed: 33, TopologyChanges: []string{"node1 stopped responding"}}}})
	if v := run.Summary.Verdicts; len(v) != 2 || !strings.HasPrefix(v[1].Text, "an outage started at 1.10 s") {
		t.Errorf("got the verdicts %v, want one on the clocks and one on the merged outage", v)
	}
	shards[2].write = nil
	check(t, "outages if a shard has no timeline", mustMerge(t, shards, Spec{}).Summary.Outages, (*result.Outages)(nil))
}

func TestMergeJoinsTheSampledStages(t *testing.T) {
	shards := threeShards()
	for i, sum := range map[int]result.StageSummary{1: {SamplingInterval: 100, SampledOps: 9, OpsWithStages: 4},
		2: {SamplingInterval: 10, SampledOps: 20, OpsWithStages: 6}} {
		shards[i].Stages = &result.Stages{Operations: map[string]result.StageSummary{"get": sum}}
		sample := result.StageSample{Op: "get", ResponseUS: 500, StagesUS: [12]float64{float64(100 * i)}}
		shards[i].write = func(w *result.Writer) {
			w.WriteSecond(result.SeriesRow{Op: "get", StagesAsked: sum.SampledOps, StagesAnswered: sum.OpsWithStages}, result.NewLatencies(), plannedStart)
			w.WriteStages(slices.Repeat([]result.StageSample{sample}, int(sum.OpsWithStages)))
		}
	}
	run := mustMerge(t, shards, Spec{})
	got := run.Summary.Stages.Operations["get"]
	check(t, "counts", []int64{int64(got.SamplingInterval), got.SampledOps, got.OpsWithStages, got.Samples}, []int64{100, 29, 10, 10})
	check(t, "the fifth of four lags of 100 us and six of 200 us", got.StagesUS["lateness"].P50, new(200.0))
	if samples, err := run.Stages(); err != nil || len(samples["get"]) != 10 {
		t.Errorf("stages.csv has %d samples (%v), want 10", len(samples["get"]), err)
	}
	check(t, "stages without samples", mustMerge(t, threeShards(), Spec{}).Summary.Stages, (*result.Stages)(nil))
}

func TestMergeReportsCorruptShards(t *testing.T) {
	for file, text := range map[string]string{"get-service.hlog": "1,1,1,corrupt\n", "stages.csv": "corrupt\n"} {
		shards := measuredShards()
		shards[2].Stages = &result.Stages{}
		shards[2].write = func(w *result.Writer) { w.WriteStages(nil) }
		dirs := writeShards(t, shards)
		w, err := result.Create(t.TempDir())
		if err = errors.Join(err, os.WriteFile(filepath.Join(dirs[0], file), []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
		_, runsErr := WriteMergedRun(&Spec{Shards: dirs, Dir: t.TempDir()})
		_, intoErr := WriteMeasurements(w, dirs)
		for _, err := range []error{runsErr, errors.Join(intoErr, w.Close())} {
			if err == nil || !strings.Contains(err.Error(), file) {
				t.Errorf("got %v, want an error that names %s", err, file)
			}
		}
	}
}

func TestMergeReportsWriteErrors(t *testing.T) {
	dirs := writeShards(t, threeShards())
	for _, blocked := range []string{"run.json.tmp", "environment.json.tmp", "shards/1.json.tmp"} {
		out := t.TempDir() // an earlier run, with a directory in the place of a temporary file
		err := errors.Join(os.WriteFile(filepath.Join(out, "series.csv"), nil, 0o600), os.MkdirAll(filepath.Join(out, blocked), 0o700))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := WriteMergedRun(&Spec{Shards: dirs, Dir: out}); !errors.Is(err, syscall.EISDIR) {
			t.Errorf("%s is a directory: got %v, want EISDIR", blocked, err)
		}
	}
	if _, err := WriteMergedRun(&Spec{Shards: dirs, Dir: filepath.Join(dirs[0], "run.json", "out")}); !errors.Is(err, syscall.ENOTDIR) {
		t.Errorf("a folder below a file: got %v, want ENOTDIR", err)
	}
}
