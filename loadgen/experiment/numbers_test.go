package experiment

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
	"headroom/loadgen/target"
	"headroom/loadgen/testbed"
	"headroom/workloads"
	"headroom/workloads/expect"
	"headroom/workloads/units"
)

var zeroTime = time.Unix(2e9, 0)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// levels returns the level and the rule of each verdict.
func levels(list []result.Verdict) string {
	var words []string
	for _, v := range list {
		words = append(words, string(v.Level), string(v.Rule))
	}
	return strings.Join(words, " ")
}

// nullSpec returns a closed loop against a null target, with 1,000 values of 100 bytes.
func nullSpec(t *testing.T) *Spec {
	t.Helper()
	w, err := workloads.Load("ycsb-c")
	must(t, err)
	must(t, w.Set("records", "1000"), w.Set("value-size", "100B"))
	o := NewSpec(w)
	o.Dir, o.Target.Scheme, o.Closed, o.Lanes = t.TempDir(), "null", 1, 1
	return o
}

// nullTrial returns a trial that is connected to a null target and has measured nothing.
func nullTrial(t *testing.T) *Trial {
	t.Helper()
	s := NewSession(nullSpec(t), Quiet{})
	t.Cleanup(s.Close)
	must(t, s.Connect(t.Context()))
	trial, err := s.NewTrial(s.Spec.Dir)
	must(t, err)
	return trial
}

// finishAndOpen closes the run folder with zeroTime as the start of the measured phase.
func finishAndOpen(t *testing.T, trial *Trial) *result.Run {
	t.Helper()
	must(t, trial.closeFolder(zeroTime, false))
	run, err := result.Open(trial.Dir)
	must(t, err)
	return run
}

// blocker puts a directory in the place of a file once the target is connected.
type blocker struct {
	Quiet
	t    *testing.T
	path string
}

func (b blocker) OnConnected(target.Target) { must(b.t, os.MkdirAll(b.path, 0o700)) }

func TestWriteErrorsOfTheRunFolderFailARun(t *testing.T) {
	o := nullSpec(t)
	o.Lanes = drive.MaxLanes + 1 // the run ends before it sends any load
	if _, err := Run(t.Context(), o, blocker{t: t, path: filepath.Join(o.Dir, "run.json.tmp")}); !errors.Is(err, syscall.EISDIR) {
		t.Errorf("Run: got %v, want EISDIR", err)
	}
	o.Dir = filepath.Join(os.DevNull, "run")
	if _, err := Run(t.Context(), o, Quiet{}); !errors.Is(err, syscall.ENOTDIR) {
		t.Errorf("a folder below a file: got %v, want ENOTDIR", err)
	}
	for _, file := range []string{"run.json.tmp", "audit.csv", "meters.csv", "lanes.hlog", "timeline.csv", "histories.csv",
		"stages.csv", "nodes/n.csv"} {
		trial := nullTrial(t)
		must(t, os.Mkdir(filepath.Join(trial.Dir, file), 0o700))
		trial.recorder.OnSample(testbed.Sample{Node: "n"})
		report := &drive.Report{Timeline: []result.TimelineRow{{}}, Histories: []result.HistoryWindow{{}}, Stages: &result.Stages{},
			Meters: []result.Meter{{}}}
		if err := trial.Finish(report); !errors.Is(err, syscall.EISDIR) || !strings.Contains(err.Error(), file) {
			t.Errorf("Finish: got %v, want an error because %s is a directory", err, file)
		}
	}
}

func TestTheBottleneckHasExactThresholds(t *testing.T) {
	use := func(resource, node string, share float64, text string) result.ResourceUse {
		return result.ResourceUse{Resource: resource, Node: node, Utilisation: share, Text: text}
	}
	for share, want := range map[float64]string{0.849: "host-cpu", 0.85: "device"} {
		expect.DeepEqual(t, "bottleneck", Bottleneck([]result.ResourceUse{use("host-cpu", "", 0.9, ""), use("device", "", share, "")}).Resource, want)
	}
	for share, want := range map[float64]string{0.899: "host-network", 0.901: "network"} {
		expect.DeepEqual(t, "busier link",
			Bottleneck([]result.ResourceUse{use("host-network", "", 0.95, ""), use("network", "", share, "")}).Resource, want)
	}
}

func TestEvictionsAreAddedAcrossRestarts(t *testing.T) {
	var r recorder
	for _, n := range []int64{100, 130, -1, 130, 0, 5, 12, 4} {
		r.OnSample(testbed.Sample{Node: "a", NodeSample: result.NodeSample{Up: true, Evicted: n}})
		r.OnSample(testbed.Sample{Node: "a"})
		r.OnSample(testbed.Sample{Node: "b", NodeSample: result.NodeSample{Up: true, Evicted: 1000}})
	}
	expect.DeepEqual(t, "evicted", []int64{r.countEvictions(false), r.countEvictions(true)}, []int64{30 + 12 + 4, 1100 + 46})
}

func TestATrialCountsOnlyItsOwnPartOfTheSession(t *testing.T) {
	conflict := func(namespace, cause string, n int64) result.Conflict {
		return result.Conflict{Namespace: namespace, Cause: cause, Discarded: n}
	}
	got := conflictsSince([]result.Conflict{conflict("a", "merge", 50)},
		[]result.Conflict{conflict("a", "access", 1), conflict("a", "merge", 20), conflict("b", "merge", 4)})
	expect.DeepEqual(t, "conflicts", got, []result.Conflict{conflict("a", "merge", 30)})
}

func TestPerSecondProgressIsAggregatedAcrossGenerators(t *testing.T) {
	var list []Reply
	for _, n := range []int64{1, 100, 10} {
		list = append(list, Reply{Progress: drive.Progress{Second: 7, Elapsed: 8, Left: 9, OK: n, Failed: 2 * n,
			InDoubt: 3 * n, InFlight: int(4 * n),
			P50US: float64(5 * n), P99US: float64(6 * n), Audit: result.Audit{Lost: 7 * n},
			SLO: []drive.SLOCount{{}, {Samples: 9 * n, Beyond: 8 * n, ByService: n}}}})
	}
	expect.DeepEqual(t, "sum",
		sumProgress(list, &list[0].Progress), drive.Progress{Second: 7, Elapsed: 8, Left: 9, OK: 111, Failed: 222, InDoubt: 333,
			InFlight: 444, P50US: 500, P99US: 600, Audit: result.Audit{Lost: 777},
			SLO: []drive.SLOCount{{}, {Samples: 999, Beyond: 888, ByService: 111}}})
}

func TestTheFaultImpactCombinesLatencyAndErrorsFromAllGenerators(t *testing.T) {
	trial := nullTrial(t)
	m := &fleetMeasurement{trial: trial}
	// The window of a fault at 10 s is [9 s, 15 s).
	m.writeWaits([]TrialResult{
		{Waits: []result.WaitSample{{TSec: 8.999, WorstUS: 9e6}, {TSec: 9, WorstUS: 7500, Failed: 1, InDoubt: 2}}},
		{Waits: []result.WaitSample{{TSec: 9, WorstUS: 300, Failed: 10, InDoubt: 20}, {TSec: 14.999, Failed: 100, InDoubt: 200},
			{TSec: 15, WorstUS: 9e6}}}})
	trial.measurement = m
	trial.faults = []injectedFault{
		{fault: testbed.Fault{Action: testbed.Kill}, nodes: []string{"a", "b"}, at: 13 * time.Second, watcherIndex: -1},
		{at: time.Minute, watcherIndex: -1}}
	report := &drive.Report{MeasuredFrom: 3 * time.Second}
	trial.Summary.DurationSec = 70
	_, err := trial.summarize(report, measurementExtras{})
	must(t, err)
	expect.DeepEqual(t, "faults", trial.Summary.Faults,
		[]result.Fault{{AtSec: 10, Action: "kill", Node: "a b", MaxResponseMS: new(7.5), Failed: 111, InDoubt: 222}, {AtSec: 57}})
	expect.DeepEqual(t, "times", trial.faultTimes(report), []time.Duration{10 * time.Second, 57 * time.Second})
	waits, err := finishAndOpen(t, trial).Waits()
	must(t, err)
	expect.DeepEqual(t, "waits.csv", []any{len(waits), waits[1]}, []any{4, result.WaitSample{TSec: 9, WorstUS: 7500, Failed: 11, InDoubt: 22}})
}

func TestSamplesAndEventsAreTimedFromTheMeasuredPhase(t *testing.T) {
	for reads, want := range map[float64]string{49.9: "warn DEVICE-READS", 50: "info DEVICE-READS"} {
		trial := nullTrial(t)
		trial.Summary.DurationSec = 2
		latencies := result.NewLatencies()
		for _, h := range latencies {
			h.RecordN(1000, 200)
		}
		trial.recorder.writer.WriteSecond(result.SeriesRow{Op: "get", OK: 200}, latencies, zeroTime)
		trial.recorder.recordEvent(zeroTime.Add(1500*time.Millisecond), result.EventFault, "n", "second")
		trial.recorder.recordEvent(zeroTime.Add(-time.Second), result.EventPhase, "", "first")
		trial.recorder.OnSample(testbed.Sample{At: zeroTime.Add(2 * time.Second), Node: "n",
			Devices: []result.DeviceSample{{OverSec: 1.25, ReadsPerS: reads}}})
		_, err := trial.summarize(&drive.Report{MeasuredFromWall: zeroTime}, measurementExtras{})
		must(t, err)
		expect.DeepEqual(t, "verdict", levels(trial.deviceReadVerdicts()), want)
		run := finishAndOpen(t, trial)
		expect.DeepEqual(t, "reads per get", run.Summary.DeviceReadsPerGet, new(reads/100))
		expect.DeepEqual(t, "times", []float64{run.Events[0].TSec, run.Events[1].TSec, run.Nodes["n"][0].TSec, run.Devices["n"][0].TSec},
			[]float64{-1, 1.5, 2, 2})
	}
}

func TestARateThatChangesOnPurposeIsNotTestedForASteadyState(t *testing.T) {
	trial := nullTrial(t)
	expect.DeepEqual(t, "constant", trial.planSteadyTest(), result.SteadyState{Rule: runstats.SteadyRule})
	trial.Driver.SetProfile(pace.PiecewiseProfile("ramp", []pace.Piece{{Length: time.Second, From: 1, To: 2}}))
	expect.DeepEqual(t, "ramp", trial.planSteadyTest().Reason, result.ReasonRateScheduled)
	finishAndOpen(t, trial)
}

func TestAnInterruptedRunCannotMeetItsSLO(t *testing.T) {
	f := func(interrupted bool, reason string, outcome, want result.Outcome) {
		t.Helper()
		trial := Trial{EarlyEndReason: reason,
			Summary: result.Summary{Interrupted: interrupted, SLO: []result.LimitTest{{Outcome: outcome}}}}
		trial.withholdSLOPass()
		expect.DeepEqual(t, fmt.Sprint(interrupted, reason, outcome), trial.Summary.SLO[0].Outcome, want)
	}
	f(true, "", result.SLOMet, result.Undecided)
	f(true, "", result.SLOMissed, result.SLOMissed)
	f(true, "decided", result.SLOMet, result.SLOMet)
	f(false, "", result.SLOMet, result.SLOMet)
	list := []result.Verdict{{Level: result.Warn}, {Level: result.Fail}}
	expect.DeepEqual(t, "FailedVerdictError", []bool{FailedVerdictError(list[:1]) == nil, errors.Is(FailedVerdictError(list), ErrFailedVerdict)},
		[]bool{true, true})
}

func TestAnUnsuitableBenchmarkEnvironmentCausesWarnings(t *testing.T) {
	f := func(scheme string, env result.Environment, want string) {
		t.Helper()
		o := nullSpec(t)
		o.Target.Scheme = scheme
		trial := Trial{Session: NewSession(o, Quiet{}), env: env}
		expect.DeepEqual(t, fmt.Sprint(scheme, env), levels(trial.methodologyVerdicts()), want)
	}
	// The values take 100,000 bytes.
	f("device", result.Environment{MemBytes: 200_000}, "info R6 info R7 info R8")
	f("device", result.Environment{MemBytes: 200_002}, "warn R6 info R7 info R8")
	f("redis", result.Environment{MemBytes: 200_002, Governor: "performance", Cores: 3, LoadAvg: "1.5 9 9"}, "info R6 info R7 info R8")
	f("redis", result.Environment{Governor: "powersave", GitDirty: true, Cores: 3, LoadAvg: "1.51 0 0"},
		"info R7 info R8 warn R9 info R9 warn R10")
	f("redis", result.Environment{Cores: 1, MachineCores: 3, LoadAvg: "1.5 0 0"}, "info R7 info R8")
	f("null", result.Environment{Governor: "powersave"}, "")
	s := Session{MaxSendRate: 500}
	expect.DeepEqual(t, "rates that are accepted", []bool{s.CheckRate(1000) == nil, s.CheckRate(1001) == nil}, []bool{true, false})
}

func TestClientsRecordsAndRateAreDividedAmongGenerators(t *testing.T) {
	for i, want := range [][]any{{4, []time.Duration{0, 3, 6}}, {4, []time.Duration{1, 4}}, {3, []time.Duration{2, 5}}} {
		o := nullSpec(t)
		o.Closed, o.Profile, o.Trace = 11, pace.ConstantProfile(600), []time.Duration{0, 1, 2, 3, 4, 5, 6}
		must(t, o.UseShard(i, 3, zeroTime))
		expect.DeepEqual(t, "shard", []any{o.Closed, o.Trace, o.Workload.Records, o.Profile.Peak(), o.Shard.Index, o.Shard.NumShards},
			slices.Concat(want, []any{int64(334), units.Rate(200), i, 3}))
	}
	for closed, want := range map[int]bool{0: true, 3: true, 4: false} {
		o := nullSpec(t)
		o.Closed = closed
		expect.DeepEqual(t, "four shards are rejected", o.UseShard(0, 4, zeroTime) != nil, want)
		expect.DeepEqual(t, "records", o.Workload.Records, map[bool]int64{true: 1000, false: 250}[want])
	}
}
