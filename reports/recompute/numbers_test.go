package recompute

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
	"headroom/reports/internal/reporttest"
	"headroom/reports/sample"
)

func checkerOf(run *result.Run) *checker {
	return &checker{dir: run.Dir, run: run, report: &Report{}, findingIndex: map[string]int{}}
}

// checkerWithFiles returns a checker for a folder with the raw files that fill writes.
func checkerWithFiles(t *testing.T, s result.Summary, fill func(*result.Writer)) *checker {
	t.Helper()
	w, err := result.Create(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	fill(w)
	s.Format = result.Format
	w.WriteSummary(&s)
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return openChecker(t, w.Dir())
}

// checkerWithSeconds returns a checker for a folder with the given seconds.
func checkerWithSeconds(t *testing.T, s result.Summary, seconds ...sample.Second) *checker {
	t.Helper()
	dir := t.TempDir()
	if err := sample.WriteExact(dir, s, seconds); err != nil {
		t.Fatal(err)
	}
	return openChecker(t, dir)
}

func openChecker(t *testing.T, dir string) *checker {
	t.Helper()
	run, err := result.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	return checkerOf(run)
}

func (c *checker) finding(field string) Finding {
	if i, ok := c.findingIndex[field]; ok {
		return c.report.Findings[i]
	}
	return Finding{}
}

// wantRecomputed checks a list of "field=value", separated by spaces. Each field begins with prefix.
func wantRecomputed(t *testing.T, c *checker, prefix, want string) {
	t.Helper()
	for pair := range strings.FieldsSeq(want) {
		field, value, _ := strings.Cut(pair, "=")
		if got := c.finding(prefix + field).Recomputed; got != value {
			t.Errorf("%s%s is recomputed as %q, want %q", prefix, field, got, value)
		}
	}
}

func TestComparisonsHaveTheirStatedTolerances(t *testing.T) {
	c := checkerOf(&result.Run{})
	f := func(compare func(field string, recorded float64), want State, accepted, rejected float64) {
		t.Helper()
		for recorded, want := range map[float64]State{accepted: want, rejected: StateDiffers} {
			field := fmt.Sprint(len(c.findingIndex))
			compare(field, recorded)
			if c.finding(field).State != want {
				t.Errorf("%v: %+v, want %s", recorded, c.finding(field), want)
			}
		}
	}
	f(func(field string, v float64) { c.compareFloat(field, v, 1e9, "") }, StateEqual, 1e9+0.9, 1e9+1.1)
	f(func(field string, v float64) { c.compareFloat(field, v, 0, "") }, StateEqual, -1e-9, -1.1e-9)
	f(func(field string, v float64) { c.compareWithin(field, v, 10, 0.5, "") }, StateEqual, 9.5, 9.49)
	for _, edge := range [][2]float64{{1e9, 1}, {0, 1e-9}} { // a limit and its tolerance
		limit, near, far := edge[0], 0.9*edge[1], 1.1*edge[1]
		f(func(field string, v float64) { c.checkAtMost(field, v, limit, "") }, StateWithinBounds, limit+near, limit+far)
		f(func(field string, v float64) { c.checkBetween(field, v, -5, limit, "") }, StateWithinBounds, limit+near, limit+far)
		f(func(field string, v float64) { c.checkBetween(field, v, limit, 2e9, "") }, StateWithinBounds, limit-near, limit-far)
	}
	c.compareSets("words", []string{"b", "a", "c"}, []string{"c", "b", "a"}, "")
	c.compareIntervals("ci", nil, map[string][2]*float64{"p99": {nil, new(7.0)}}, "")
	reporttest.Equal(t, "states", []State{c.finding("words").State, c.finding("ci.p99[0]").State, c.finding("ci.p99[1]").State},
		[]State{StateEqual, StateEqual, StateDiffers})
}

func TestTheMoreSevereOfTwoFindingsIsKept(t *testing.T) {
	order := []State{StateConfigured, StateEqual, StateWithinBounds, StateNoRawFile, StateDiffers}
	for i, first := range order {
		for k, second := range order {
			c := checkerOf(&result.Run{})
			c.addFinding("x", "", "", "false", first)
			c.addFinding("x", "", "", "true", second)
			reporttest.Equal(t, "findings", c.report.Findings, []Finding{{Field: "x", From: fmt.Sprint(k > i), State: order[max(i, k)]}})
		}
	}
}

func TestEachNumberOfRunJSONIsCountedOnce(t *testing.T) {
	c := checkerOf(&result.Run{Dir: t.TempDir()})
	writeFile(t, c.dir+"/run.json",
		[]byte(`{"duration_s": 1, "id": "x", "generator": {"seed": 2, "lanes": 3}, "new": [4, {"x": 5}, 6]}`))
	c.compareFloat("duration_s", 1, 1, "")
	if err := c.listUnchecked(); err != nil {
		t.Fatal(err)
	}
	reporttest.Equal(t, "numbers", c.report.Numbers, map[State]int{StateEqual: 1, StateConfigured: 2, StateNoRawFile: 3})
	reporttest.Equal(t, "nested number", c.finding("new[1].x").Recorded, "5")
}

func TestRatesAndTargetsFollowFromTheSeconds(t *testing.T) {
	limit := func(op string, us float64) result.LimitTest {
		return result.LimitTest{Limit: result.Limit{Op: op, LatencyUS: us}}
	}
	c := checkerWithSeconds(t, result.Summary{DurationSec: 4, NoSuccessFromSec: new(0.0),
		SLO: []result.LimitTest{limit("", 1600), limit("put", 800), limit("scan", 1)}},
		sample.Second{T: 0, Op: "get", OK: sample.DistinctPercentiles(1), Backlog: 100},
		sample.Second{T: 2, Op: "get", OK: sample.Latencies{400: 80}, Failed: 1},
		sample.Second{T: 2, Op: "put", OK: sample.Latencies{700: 10, 900: 30}, InDoubt: 1},
		sample.Second{T: 3, Op: "put", Failed: 2})
	c.run.Series = append(c.run.Series, result.SeriesRow{TSec: -1, Op: "get", Offered: 999, OK: 999})
	c.readResponseLogs()
	c.checkSLO()
	c.run.Summary.SLO = c.run.Summary.SLO[:2]
	c.checkRates()
	// 1,120 operations succeeded and 4 did not. Ten gets took more than 1,600 µs, and 30 puts more than 800 µs.
	wantRecomputed(t, c, "", "offered_ops_per_s=306 achieved_ops_per_s=280 goodput_ops_per_s=277.5 nothing_from_s=3 "+
		"slo[0].samples=1124 slo[0].beyond=14 slo[1].samples=43 slo[1].beyond=33")
	reporttest.Equal(t, "target of an unknown operation", c.finding("slo[2].beyond").State, StateNoRawFile)
	reporttest.Equal(t, "p99 by second", []float64{c.p99BySecond[0], c.p99BySecond[1], c.p99BySecond[2]},
		[]float64{1500, math.NaN(), math.Inf(1)})
}

func TestTheSteadyPartEndsAtTheFirstFault(t *testing.T) {
	f := func(want string, interrupted bool, faults ...result.Fault) {
		t.Helper()
		s := result.Summary{DurationSec: 3, Interrupted: interrupted, Faults: faults,
			Steady: result.SteadyState{Rule: "any", Reason: result.ReasonRateScheduled}}
		c := checkerWithSeconds(t, s,
			sample.Second{T: 0, Op: "get", OK: sample.DistinctPercentiles(1)}, sample.Second{T: 3, Op: "get", OK: sample.DistinctPercentiles(1)})
		c.readResponseLogs()
		c.checkSteadyState()
		wantRecomputed(t, c, "steady.", "to_s="+want)
	}
	f("3", false)
	f("1", false, result.Fault{AtSec: 1.9}, result.Fault{AtSec: 2})
	f("0", false, result.Fault{AtSec: -2})
	f("3", true)
}

func TestMergedRunsAddCountsAndKeepTheHighestTimes(t *testing.T) {
	// The first shard has ten times the values of the second.
	shard := func(n int64) *result.Summary {
		x, i := float64(n), int(n)
		return &result.Summary{Format: result.Format, OfferedOpsPerSec: 5 * x, AchievedOpsPerSec: 4 * x,
			GoodputOpsPerSec: 3 * x, DurationSec: 2 * x,
			Conflicts: []result.Conflict{{Discarded: 6 * n}},
			Faults: []result.Fault{{AtSec: x, Failed: 2 * n, InDoubt: 3 * n, MaxResponseMS: new(4 * x), ViewAgreedMS: new(5 * x),
				RedundancyRestoredSec: new(6 * x)}},
			Audit: result.Audit{AcknowledgedWrites: n, InDoubtWrites: 2 * n, StaleReads: 3 * n, Corrupt: 4 * n,
				FalseNotFound: 5 * n, Lost: 6 * n, LostIncrements: 7 * n,
				KeysWritten: 8 * n, ReadBack: 9 * n, ReadBackFailed: 10 * n, Evicted: 11 * n, EvictedReads: 12 * n,
				StaleAgeMaxMS: 13 * x,
				Linear: &result.LinearizabilityCheck{Keys: i, Windows: 2 * i, Operations: 3 * i,
					Violations: 4 * i, Undecided: 5 * i}},
			Generator: result.Generator{Lanes: i, GOMAXPROCS: 2 * i, InFlightMax: 3 * i, InFlightPeak: 4 * i,
				InFlightMean: 5 * x, TimesHeldBack: 6 * n, Shed: 7 * n,
				LoadedRecs: 8 * n, CPUPct: 9 * x, MaxSendOpsPerSec: 10 * x, GCCPUPct: 11 * x,
				LoadSec: x, StealPct: 2 * x, GCPauseMaxUS: 3 * x, GoSchedDelayP99US: 4 * x,
				WallClockJumpMS: 5 * x, WorstLaneLagP99US: new(6 * x)}}
	}
	s := result.Summary{MergedShards: []result.Shard{{Index: 0}, {Index: 1}}, Faults: make([]result.Fault, 1),
		Conflicts:        make([]result.Conflict, 1),
		Audit:            result.Audit{Linear: &result.LinearizabilityCheck{}},
		OfferedOpsPerSec: 55, Generator: result.Generator{MaxSendRateRatio: new(0.0)}}
	c := checkerWithFiles(t, s, func(w *result.Writer) {
		w.WriteShardSummary(0, shard(10))
		w.WriteShardSummary(1, shard(1))
	})
	c.checkConflicts()
	c.checkShards()
	wantRecomputed(t, c, "",
		"offered_ops_per_s=55 achieved_ops_per_s=44 goodput_ops_per_s=33 duration_s=20 conflicts_discarded[0].discarded=60")
	wantRecomputed(t, c, "faults[0].", "at_s=10 failed=20 in_doubt=30 gap_ms=40 one_view_ms=50 redundancy_restored_s=60")
	wantRecomputed(t, c, "audit.",
		"acknowledged_writes=11 in_doubt_writes=22 stale_reads=33 corrupt=44 false_not_found=55 lost=66 lost_increments=77 "+
			"keys_written=88 read_back=99 read_back_failed=110 evicted=121 evicted_reads=132 stale_age_max_ms=130")
	wantRecomputed(t, c, "audit.linearizability.", "keys=11 windows=22 operations=33 violations=44 undecided=55")
	wantRecomputed(t, c, "generator.",
		"lanes=11 gomaxprocs=22 in_flight_max=33 in_flight_peak=44 in_flight_mean=55 queued=66 shed=77 loaded_records=88 "+
			"cpu_pct=99 could_ops_per_s=110 gc_cpu_pct=121 could_over_offered=2 "+
			"load_s=10 steal_pct=20 gc_pause_max_us=30 sched_p99_us=40 wall_step_ms=50 worst_lane_lateness_p99_us=60")

	c = checkerOf(c.run)
	c.run.Summary.MergedShards[1].Index = 7
	c.checkShards()
	reporttest.Equal(t, "a missing shard", c.finding("merged[1].index").State, StateDiffers)
}

func TestHistoriesAndDiscardedVersionsAreCounted(t *testing.T) {
	c := checkerWithFiles(t, result.Summary{Conflicts: []result.Conflict{{Namespace: "a", Cause: "merge"}}}, func(w *result.Writer) {
		for i, verdict := range []string{"fits", "violates", "undecided", "fits", "undecided", "fits"} {
			w.WriteHistoryWindow(result.HistoryWindow{Key: uint64(i % 4), Operations: 10 * i, Verdict: verdict})
		}
		const format = "%d acknowledged versions of namespace %s discarded after a split (merge)"
		w.WriteEvent(result.Event{Kind: result.EventPhase, What: fmt.Sprintf(format, 100, "a")})
		w.WriteEvent(result.Event{Kind: result.EventAudit, What: fmt.Sprintf(format+"; "+format, 3, "a", 9, "b")})
		w.WriteEvent(result.Event{Kind: result.EventAudit, What: fmt.Sprintf(format, 4, "a")})
	})
	c.checkHistories(&result.LinearizabilityCheck{})
	c.checkConflicts()
	wantRecomputed(t, c, "audit.linearizability.", "keys=4 windows=6 operations=150 violations=1 undecided=2")
	wantRecomputed(t, c, "", "conflicts_discarded[0].discarded=7")
	reporttest.Equal(t, "a conflict that run.json omits", c.finding("conflicts_discarded"),
		Finding{"conflicts_discarded", "nothing", "9 of b (merge)", "events.csv", StateDiffers})
}

func TestGeneratorResultsFollowFromItsSamples(t *testing.T) {
	c := checkerWithFiles(t, result.Summary{DurationSec: 2, Generator: result.Generator{LittlesLawResidual: new(0.0)}},
		func(w *result.Writer) {
			w.WriteGeneratorSample(result.GeneratorSample{InFlightPeak: 9, Queued: 1, Shed: 20,
				InFlightSec: 1, LookedSec: 0.2, TargetSec: 12,
				GCPauseMaxUS: 70, WallStepMS: 8})
			w.WriteGeneratorSample(result.GeneratorSample{InFlightPeak: 4, Queued: 2, Shed: 30, InFlightSec: 2, LookedSec: 0.3, Looks: 50,
				TargetSec: 4, GCPauseMaxUS: 60, WallStepMS: 7})
			var lanes []*hlog.Counts
			for _, ns := range []int64{1000, 12_700, 5000} { // 12,700 ns lie in the bucket that ends at 100 * 128 ns
				lanes = append(lanes, hlog.NewCounts())
				lanes[len(lanes)-1].Add([]hlog.Bin{{Index: hlog.BucketIndex(ns), Count: 1000}})
			}
			w.WriteLaneHistograms(lanes, time.Unix(1e9, 0), time.Unix(1e9+2, 0))
		})
	c.checkGenerator()
	// On average 3 / 0.5 operations were in flight, and Little's law gives 16 / 2.
	wantRecomputed(t, c, "generator.",
		"in_flight_peak=9 queued=3 shed=50 in_flight_samples=50 gc_pause_max_us=70 wall_step_ms=8 in_flight_mean=6 "+
			"little_residual=-0.25 lanes=3 worst_lane_lateness_p99_us=12.8")

	c = checkerOf(&result.Run{Summary: result.Summary{Generator: result.Generator{Shed: 1}}})
	c.checkGenerator()
	reporttest.Equal(t, "without samples", []int{c.report.Count(StateDiffers), c.report.Count(StateEqual)}, []int{1, 6})
	for slow, want := range map[int64]float64{2: 20, 3: 300} { // the 198th of 200
		c.meters = map[string]result.Meter{"9": {To: 500}, result.MeterSchedDelayPrefix + "300": {To: slow},
			result.MeterSchedDelayPrefix + "20": {To: 3 - slow}, result.MeterSchedDelayPrefix + "5": {To: 197}}
		reporttest.Equal(t, "p99 of the scheduling delay", c.schedulerDelayP99(), want)
	}
}

func TestUtilizationIsTheMeanOverTheMeasuredPhase(t *testing.T) {
	outside := result.NodeSample{Up: true, CPUPct: 999, DevicePct: 999}
	early, late := outside, outside
	early.TSec, late.TSec = 0.9, 3.1
	c := checkerOf(&result.Run{Environment: result.Environment{Cores: 12},
		Summary: result.Summary{DurationSec: 2,
			Generator: result.Generator{LocalNodes: 3, GOMAXPROCS: 4, CPUPct: 60, InFlightPeak: 7, InFlightMax: 20}},
		Nodes: map[string][]result.NodeSample{"remote": {{TSec: 1, Up: true, CPUPct: 999, CPUBusyPct: new(55.0)}},
			"a": {early, {TSec: 2, CPUPct: 999},
				{TSec: 1, Up: true, CPUPct: 100, DevicePct: 0, NetBusyPct: -1},
				{TSec: 3, Up: true, CPUPct: 260, DevicePct: 50, NetBusyPct: 8}, late}},
		Generator: []result.GeneratorSample{{TSec: 0.9, HostCPUPct: 99}, {TSec: 1, HostCPUPct: 20, NetBusyPct: 3, NetDropped: 1}}})
	c.meters = map[string]result.Meter{result.MeterDeviceUseNS: {To: 30}, result.MeterDeviceCapacityNS: {To: 40}}
	f := func(resource, node string, want float64) {
		t.Helper()
		got, _, ok := c.recomputeUtilization(result.ResourceUse{Resource: resource, Node: node})
		if ok != (want > 0) || math.Abs(got-want) > 1e-12 {
			t.Errorf("%s of %q = %v, %v; want %v", resource, node, got, ok, want)
		}
	}
	f("node-cpu", "a", 1.8/4) // each local node has 12 / 3 cores
	f("node-cpu", "remote", 0.55)
	f("device", "a", 0.25)
	f("network", "a", 0.08)
	f("network", "unknown", 0)
	f("generator-cpu", "", 0.15)
	f("in-flight", "", 0.35)
	f("host-cpu", "", 0.2)
	f("host-network", "", 0.03)
	f("host-buffers", "", 1)
	f("unknown", "", 0)
	f("device", "", 0.75)
	c.meters[result.MeterDeviceUseNS] = result.Meter{To: 50}
	f("device", "", 1)
	c.meters, c.run.Summary.Servers = nil, make([]result.Server, 1)
	f("device", "", 0)
	f("node-cpu", "a", 0)
	c.run.Summary.ResourceUse = []result.ResourceUse{{Resource: "in-flight", Utilisation: 0.3505}, {Resource: "unknown"},
		{Resource: "in-flight", Utilisation: 0.3506}}
	c.checkUtilization()
	reporttest.Equal(t, "one decimal of a percentage", []int{c.report.Count(StateEqual), c.report.Count(StateDiffers)}, []int{1, 1})
}
