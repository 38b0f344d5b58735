package qualify

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"headroom/loadgen/devicefile"
	"headroom/loadgen/internal/device"
	"headroom/loadgen/result"
	"headroom/workloads/expect"
)

type quiet struct{}

func (quiet) Logf(string, ...any)    {}
func (quiet) Statusf(string, ...any) {}

const (
	stepLength  = 3 * time.Second
	finalLength = 20 * time.Second
)

// newSpec returns a search with ACT's load on a device that exists only in memory.
func newSpec(t *testing.T) Spec {
	return Spec{Dir: t.TempDir(), Paths: []string{"emulated:nvme@1:memory:1MiB"}, Seed: 7,
		Load: device.Load{ReadShare: device.ACTReadShare, RecordBytes: device.ACTRecordBytes, BlockBytes: device.ACTBlockBytes,
			DefragLowWater: device.ACTLowWater},
		Limits:   []device.Limit{{Threshold: time.Millisecond, MaxShare: 0.05}},
		Duration: finalLength, Warmup: 2 * time.Second, SliceDuration: 10 * time.Second, StepDuration: stepLength}
}

// qualifyWith runs spec without any load. report returns the outcome of each run.
func qualifyWith(t *testing.T, spec Spec, report func(device.Config) device.Report) (*Result, error) {
	return runWithLoadRunner(t.Context(), spec, quiet{}, func(_ context.Context, cfg device.Config) (*device.Report, error) {
		return new(report(cfg)), nil
	})
}

func mustQualify(t *testing.T, spec Spec, report func(device.Config) device.Report) *Result {
	t.Helper()
	r, err := qualifyWith(t, spec, report)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

var (
	tooSlow     = &device.Failure{Cause: devicefile.TooSlow, Limit: device.Limit{Threshold: time.Millisecond}, OverLimitShare: 0.5}
	busyMachine = &device.Failure{Cause: devicefile.TestMachineFault, BehindSchedule: 2 * time.Second}
)

func passesIf(ok bool) device.Report {
	if ok {
		return device.Report{}
	}
	return device.Report{Failure: tooSlow}
}

// searchUpTo searches on a device that passes the steps and the final runs up to the given rates.
func searchUpTo(t *testing.T, stepLimit, finalLimit float64) *Result {
	return mustQualify(t, newSpec(t), func(cfg device.Config) device.Report {
		return passesIf(cfg.Load.Rate <= map[time.Duration]float64{stepLength: stepLimit, finalLength: finalLimit}[cfg.Duration])
	})
}

func TestTheSearchDoublesBisectsAndConfirms(t *testing.T) {
	f := func(stepLimit, finalLimit, wantRate float64, wantPassed bool, wantSteps ...float64) {
		t.Helper()
		r := searchUpTo(t, stepLimit, finalLimit)
		var steps []float64 // negative if the rate failed
		for _, s := range r.SearchSteps {
			steps = append(steps, map[bool]float64{true: s.Rate, false: -s.Rate}[s.Outcome == devicefile.Passed])
		}
		expect.DeepEqual(t, "steps", steps, wantSteps)
		expect.DeepEqual(t, "result", []any{r.Rate, r.Outcome == devicefile.Passed}, []any{wantRate, wantPassed})
	}
	// The rungs from 3000 are 3200, 3500, 3800, 4200, 4600, 5000, 5500 and 6000.
	f(4700, 4700, 4600, true, 375, 750, 1500, 3000, -6000, 4200, -5000, 4600)
	f(4700, 4300, 4200, true, 375, 750, 1500, 3000, -6000, 4200, -5000, 4600, -4600)
	f(4700, 3600, 3500, true, 375, 750, 1500, 3000, -6000, 4200, -5000, 4600, -4600, -4200, -3800)
	f(800, 0, 375, false, 375, 750, -1500, -1000, -890, -810, -750, -680, -570, -400, -375)
	f(0, 400, 375, true, -375)
	expect.DeepEqual(t, "the highest rate", searchUpTo(t, 1e9, 1e9).Rate, 1.5e6)
}

// A device with a write cache passes short steps at far higher rates than it sustains.
func TestTheRatingDependsOnlyOnTheSustainedRate(t *testing.T) {
	for _, stepLimit := range []float64{4100, 4700, 9000, 50_000} {
		r := searchUpTo(t, stepLimit, 4100)
		expect.DeepEqual(t, "rating", []any{r.Rate, r.Outcome == devicefile.Passed}, []any{3800.0, true})
	}
}

func TestAFailedRequestEndsTheSearch(t *testing.T) {
	r := mustQualify(t, newSpec(t), func(cfg device.Config) device.Report {
		if cfg.Load.Rate == 1500 {
			return device.Report{Failure: &device.Failure{Cause: devicefile.RequestFailed, Err: syscall.EIO}}
		}
		return device.Report{}
	})
	expect.DeepEqual(t, "result", []any{r.Outcome, r.Cause, len(r.SearchSteps)}, []any{devicefile.Failed, devicefile.RequestFailed, 3})
}

func TestARatingThatTheMachineLimitedIsALowerBound(t *testing.T) {
	r := mustQualify(t, newSpec(t), func(cfg device.Config) device.Report {
		if cfg.Load.Rate > 3000 {
			return device.Report{Failure: busyMachine}
		}
		return device.Report{}
	})
	expect.DeepEqual(t, "result", []any{r.Rate, levels(r.Verdicts)}, []any{3000.0, "info LIMITS warn LOWER-BOUND info EMULATED"})
}

func TestEachDeviceOfASetHasItsOwnVerdict(t *testing.T) {
	f := func(first, second *device.Failure, want ...devicefile.Outcome) {
		t.Helper()
		spec := newSpec(t)
		spec.Paths, spec.Load.Rate = append(spec.Paths, "emulated:hdd@1:memory:2MiB"), 3000
		var together sync.WaitGroup
		together.Add(2)
		mustQualify(t, spec, func(cfg device.Config) device.Report {
			together.Done()
			together.Wait()
			return device.Report{Failure: map[int64]*device.Failure{1 << 20: first, 2 << 20: second}[cfg.Device.Size()]}
		})
		var got []devicefile.Outcome
		for _, dir := range []string{"device1", "device2", "."} {
			got = append(got, readDocument(t, filepath.Join(spec.Dir, dir)).Outcome)
		}
		expect.DeepEqual(t, "outcomes", got, want)
	}
	f(nil, nil, devicefile.Passed, devicefile.Passed, devicefile.Passed)
	f(nil, tooSlow, devicefile.Passed, devicefile.Failed, devicefile.Failed)
	f(busyMachine, nil, devicefile.Inconclusive, devicefile.Passed, devicefile.Inconclusive)
	f(busyMachine, tooSlow, devicefile.Inconclusive, devicefile.Failed, devicefile.Failed)
	f(tooSlow, busyMachine, devicefile.Failed, devicefile.Inconclusive, devicefile.Failed)
}

func TestASetIsRankedByTheHighestRateOfEachDeviceAlone(t *testing.T) {
	f := func(rate float64, want ...string) {
		t.Helper()
		spec := newSpec(t)
		spec.Load.Rate = rate
		spec.Paths = []string{"emulated:hdd@1:memory:1MiB", "emulated:sata-ssd@1:memory:2MiB", "emulated:nvme@1:memory:3MiB",
			"emulated:nvme@2:memory:4MiB"}
		r := mustQualify(t, spec, func(cfg device.Config) device.Report {
			megabytes := cfg.Device.Size() >> 20
			report := passesIf(cfg.Load.Rate <= []float64{0, 4700, 1e9, 4700}[megabytes-1])
			if megabytes == 3 && cfg.Load.Rate > 6000 {
				report.Failure = busyMachine
			}
			for _, us := range []float64{100, 800, 200} {
				reads := devicefile.StreamSlice{Response: result.Percentiles{P99: &us}}
				report.Slices = append(report.Slices, devicefile.Slice{Streams: []devicefile.StreamSlice{reads}})
			}
			return report
		})

		var got []string
		for _, x := range readDocument(t, spec.Dir).Ranking {
			got = append(got, fmt.Sprint(strings.Split(x.Device, ":")[1], " ", x.Bound, " ", x.Rate, " ", *x.ReadP99US))
			expect.DeepEqual(t, "profile", "emulated:"+x.Profile, strings.Split(x.Device, "@")[0])
		}
		expect.DeepEqual(t, "ranking", got, want)
		expect.DeepEqual(t, "outcome of the set", r.Outcome, devicefile.Failed)
	}
	// The dilated device runs at half of the rate and twice the latency.
	f(0, "nvme@2 exact 9200 400", "nvme@1 at-least 6000 800", "sata-ssd@1 exact 4600 800", "hdd@1 below 375 800")
	f(3000, "nvme@2 at-least 3000 400", "sata-ssd@1 at-least 3000 800", "nvme@1 at-least 3000 800", "hdd@1 below 3000 800")
}

func TestTheProfilesOfASetHaveDifferentNames(t *testing.T) {
	m := &testedDevice{spec: &Spec{Paths: []string{"a"}}, dir: "out/device2"}
	m.Facts.Model = "Fast Drive"
	expect.DeepEqual(t, "one device", m.profileName(), "fast-drive")
	m.spec.Paths = []string{"a", "b"}
	expect.DeepEqual(t, "in a set", m.profileName(), "fast-drive-device2")
}

func TestNoDeviceIsWrittenIfOneHoldsData(t *testing.T) {
	spec, dir := newSpec(t), t.TempDir()
	spec.Paths, spec.Size = []string{filepath.Join(dir, "new"), filepath.Join(dir, "full")}, 1<<20
	if err := os.WriteFile(spec.Paths[1], []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := qualifyWith(t, spec, nil)
	files, _ := os.ReadDir(dir)
	if text, _ := os.ReadFile(spec.Paths[1]); err == nil || string(text) != "precious" || len(files) != 1 {
		t.Errorf("%v; %d files remain, and the second device holds %.20q", err, len(files), text)
	}
}

func TestADeviceThatIsListedTwiceIsRejected(t *testing.T) {
	spec, dir := newSpec(t), t.TempDir()
	spec.Paths, spec.Size = []string{dir + "/a", dir + "/./a"}, 1<<20
	if _, err := qualifyWith(t, spec, nil); err == nil || !strings.Contains(err.Error(), "listed twice") {
		t.Errorf("got %v, want an error about the repeated path", err)
	}
}

func readDocument(t *testing.T, dir string) (doc Document) {
	t.Helper()
	if err := result.ReadStudy(dir, devicefile.FileName, devicefile.Format, &doc); err != nil {
		t.Error(err)
	}
	return doc
}

func TestALateGeneratorIsNotBlamedOnTheDevice(t *testing.T) {
	spec := newSpec(t)
	_, err := qualifyWith(t, spec, func(device.Config) device.Report { return device.Report{Failure: busyMachine} })
	if err == nil || !strings.Contains(err.Error(), "too busy") {
		t.Errorf("got %v, want an error about the machine", err)
	}
	doc := readDocument(t, spec.Dir)
	expect.DeepEqual(t, "steps", doc.SearchSteps,
		[]devicefile.SearchStep{{Rate: 375, Outcome: devicefile.Inconclusive, Reason: busyMachine.String()}})
	expect.DeepEqual(t, "verdicts", levels(doc.Verdicts), "fail INTERRUPTED")
}

func levels(list []result.Verdict) string {
	var words []string
	for _, v := range list {
		words = append(words, string(v.Level), string(v.Rule))
	}
	return strings.Join(words, " ")
}

func TestADilatedDeviceGetsLowerRatesAndLongerLimits(t *testing.T) {
	spec := newSpec(t)
	spec.Paths[0] = "emulated:nvme@5:memory:1MiB"
	var runs [][]any
	r := mustQualify(t, spec, func(cfg device.Config) device.Report {
		runs = append(runs, []any{cfg.Load.Rate, cfg.Limits, cfg.Warmup, cfg.Duration, cfg.SliceDuration, cfg.OnSecond != nil})
		return passesIf(cfg.Duration == finalLength)
	})
	limits := []device.Limit{{Threshold: 5 * time.Millisecond, MaxShare: 0.05}}
	expect.DeepEqual(t, "runs", runs, [][]any{{75.0, limits, time.Second, stepLength, stepLength, false},
		{75.0, limits, 2 * time.Second, finalLength, 10 * time.Second, true}})
	expect.DeepEqual(t, "result", []any{r.Rate, levels(r.Verdicts)}, []any{375.0, "warn DILATED info LIMITS info EMULATED"})
}

func TestTheFinalRunIsSummarized(t *testing.T) {
	spec := newSpec(t)
	spec.Load.Rate = 7650
	r := mustQualify(t, spec, func(cfg device.Config) device.Report {
		times := result.NewHistogram()
		_ = times.RecordValues(1e6, 81)
		for second := range 4 {
			s := device.SecondStats{TSec: second, Report: func() *device.Report { return &device.Report{} }}
			s.Streams[device.Reads] = device.StreamSecond{Offered: 112, OK: 81, Failed: 31, Response: times, Service: times, SchedulingLag: times}
			cfg.OnSecond(s)
		}
		return device.Report{Seconds: 4, All: result.Operation{Count: 448, OK: 324}, Failure: tooSlow, WorstSlice: 1, EndedEarly: true}
	})
	// A block holds 85 records. 2,550 writes fill 30 blocks, and defragmentation doubles that.
	expect.DeepEqual(t, "load", r.Load, devicefile.Load{Pattern: "act", ReadShare: 2.0 / 3, RecordBytes: 1536,
		ReadBytes: 4096, BlockBytes: 128 << 10,
		DefragLowWater: 0.5, ReadsPerS: 5100, BlocksPerS: 60})
	expect.DeepEqual(t, "result", []any{r.ACTMultiple, r.Outcome == devicefile.Passed, r.Stream, r.WorstSlice}, []any{new(7650.0 / 3000), false, "read", 1})
	expect.DeepEqual(t, "verdicts", levels(r.Verdicts), "fail LIMITS info EMULATED")

	run, err := result.Open(spec.Dir)
	if err != nil {
		t.Fatal(err)
	}
	s := run.Summary
	expect.DeepEqual(t, "summary", []any{s.DurationSec, s.OfferedOpsPerSec, s.AchievedOpsPerSec, s.GoodputOpsPerSec, s.All.Count,
		s.Interrupted, s.Verdicts},
		[]any{4.0, 448.0 / 4, 324.0 / 4, 324.0 / 4, int64(448), true, r.Verdicts})
	meters, err := run.Meters()
	expect.DeepEqual(t, "measured time", []any{meters[result.MeterMeasuredNS].Diff(), err}, []any{4e9, nil})

	for _, change := range []func(l *device.Load){func(l *device.Load) { l.RecordBytes++ }, func(l *device.Load) { l.BlockBytes *= 2 },
		func(l *device.Load) { l.DefragLowWater = 0.4 }, func(l *device.Load) { l.ReadShare = 0.5 },
		func(l *device.Load) { l.CommitToDevice = true }, func(l *device.Load) { l.Pattern = device.PatternEngine }} {
		other := spec
		change(&other.Load)
		expect.DeepEqual(t, "ACT's unit for another load",
			mustQualify(t, other, func(device.Config) device.Report { return device.Report{} }).ACTMultiple, (*float64)(nil))
	}
}

func TestASecondIsRecordedWithItsFailures(t *testing.T) {
	spec := newSpec(t)
	spec.Load.Rate = 100
	mustQualify(t, spec, func(cfg device.Config) device.Report {
		c := device.StreamSecond{Offered: 101, OK: 99, Failed: 1, Response: result.NewHistogram(), Service: result.NewHistogram(),
			SchedulingLag: result.NewHistogram()}
		for rank := int64(1); rank <= 99; rank++ {
			if err := errors.Join(c.Response.RecordValue(rank*4e6), c.Service.RecordValue(rank*3e6),
				c.SchedulingLag.RecordValue(rank*1e6)); err != nil {
				t.Fatal(err)
			}
		}
		cfg.OnSecond(device.SecondStats{TSec: 2, From: time.Unix(2e9, 0), To: time.Unix(2e9+1, 0),
			Streams: [device.NumStreamKinds]device.StreamSecond{1: c}})
		return device.Report{}
	})
	run, err := result.Open(spec.Dir)
	if err != nil {
		t.Fatal(err)
	}
	op, threeDigits := device.BlockWrites.String(), cmpopts.EquateApprox(0.002, 0)
	want := []result.SeriesRow{{TSec: 2, Op: op, Offered: 101, OK: 99, Failed: 1, ResponseP50US: 200e3, ResponseP90US: 360e3,
		ResponseP99US: 396e3, ResponseMaxUS: math.Inf(1), ServiceP99US: 297e3, LatenessP99US: 99e3}}
	if d := cmp.Diff(want, run.Series, threeDigits); d != "" {
		t.Errorf("series (-want +got):\n%s", d)
	}
	for kind, want := range map[result.Kind]float64{result.Response: 396e6, result.Service: 297e6, result.SchedulingLag: 99e6} {
		if h, err := run.Histogram(op, kind); err != nil || !cmp.Equal(float64(h.Max()), want, threeDigits) {
			t.Errorf("the %s log (%v) does not end at %v ns", kind, err, want)
		}
	}
}

func TestADeviceMustHoldFourBlocks(t *testing.T) {
	spec := newSpec(t)
	spec.Load.BlockBytes = 512 << 10
	if _, err := qualifyWith(t, spec, nil); err == nil || !strings.Contains(err.Error(), "at least 4 times") {
		t.Errorf("got %v, want an error about the size", err)
	}
}

func TestWriteErrorsOfTheRunFolderFailAQualification(t *testing.T) {
	// f puts a directory in the place of a file during the first run.
	f := func(blocked string, rate float64, report device.Report, want error) {
		t.Helper()
		spec := newSpec(t)
		spec.Load.Rate = rate
		r, err := qualifyWith(t, spec, func(device.Config) device.Report {
			if err := os.MkdirAll(filepath.Join(spec.Dir, blocked, "occupied"), 0o700); err != nil {
				t.Fatal(err)
			}
			return report
		})
		if !errors.Is(err, want) || rate > 0 && r == nil { // the verdict of a finished test must not be lost
			t.Errorf("%s is a directory: got %v and %v, want %v", blocked, r, err, want)
		}
	}
	f("run.json.tmp", 100, device.Report{}, syscall.EISDIR)
	f("device.json.tmp", 100, device.Report{}, syscall.EISDIR)
	f("device.json.tmp", 0, device.Report{Failure: busyMachine}, syscall.EISDIR) // the search is abandoned
	f("meters.csv", 0, device.Report{}, syscall.ENOTEMPTY)                       // the folder is cleared for the final run

	spec := newSpec(t)
	spec.Dir = filepath.Join(os.DevNull, "run")
	if _, err := qualifyWith(t, spec, nil); !errors.Is(err, syscall.ENOTDIR) {
		t.Errorf("a folder below a file: got %v, want ENOTDIR", err)
	}
}
