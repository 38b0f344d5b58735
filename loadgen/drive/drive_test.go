package drive

import (
	"cmp"
	"context"
	"math"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"headroom/hack/virtualtime"
	"headroom/loadgen/hlog"
	"headroom/loadgen/internal/targettest"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/workloads"
	"headroom/workloads/expect"
)

// mixOf is a workload of 1000 records of 100 bytes with the given shares.
func mixOf(t testing.TB, mix string) *workloads.Workload {
	t.Helper()
	w, err := workloads.Load("ycsb-c")
	if err != nil {
		t.Fatal(err)
	}
	for k, v := range map[string]string{"records": "1000", "value-size": "100B", "mix": mix, "keys.distribution": "uniform"} {
		if err := w.Set(k, v); err != nil {
			t.Fatal(err)
		}
	}
	return w
}

// start makes a driver and loads the records. Unless cfg says otherwise an operation has a
// minute: a machine that is busy for some seconds makes no healthy target fail.
func start(t testing.TB, cfg Config) *Driver {
	t.Helper()
	cfg.Deadline = cmp.Or(cfg.Deadline, time.Minute)
	if cfg.Lanes == 0 {
		cfg.Lanes = 2
	}
	d, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Load(context.Background(), nil); err != nil {
		t.Fatal(err)
	}
	return d
}

// run loads, runs, reads back and returns what was measured.
func run(t testing.TB, cfg Config) (*Report, result.Audit) {
	t.Helper()
	return finishRun(t.Context(), t, start(t, cfg))
}

// finishRun runs a loaded driver until its duration or ctx ends, and reads back.
func finishRun(ctx context.Context, t testing.TB, d *Driver) (*Report, result.Audit) {
	t.Helper()
	r, err := d.Run(ctx, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.ReadBack(t.Context(), time.Minute, nil); err != nil {
		t.Fatal(err)
	}
	return r, d.Audit()
}

// stopAfter returns a context that ends when f has executed n more operations.
func stopAfter(t testing.TB, f *targettest.Fake, n int) context.Context {
	ctx, stop := context.WithCancel(t.Context())
	f.ChooseFault = func(*target.Op) targettest.Fault {
		if n--; n == 0 {
			stop()
		}
		return targettest.NoFault
	}
	return ctx
}

func TestAHealthyTargetHasNoAuditFindings(t *testing.T) {
	r, a := run(t, Config{Workload: mixOf(t, "get:30,put:20,read-modify-write:10,insert:10,delete:10,operate:5,touch:5,batch-get:5,batch-put:5"), Target: targettest.NewFake(),
		Rate: 20_000, Warmup: 100 * time.Millisecond, Duration: 500 * time.Millisecond, Seed: 1})
	if a.Lost+a.StaleReads+a.Corrupt+a.FalseNotFound != 0 {
		t.Errorf("a target without faults has findings: %+v", a)
	}
	if a.ReadBack != a.KeysWritten || a.KeysWritten < 1000 || a.ReadBackFailed != 0 {
		t.Errorf("read back %d of %d keys, %d failed, want all of at least 1000", a.ReadBack, a.KeysWritten, a.ReadBackFailed)
	}
	var count, offered int64
	for name, op := range r.Operations {
		expect.Equal(t, name+" was issued", op.Count > 0, true)
		expect.Equal(t, name+": failed or in doubt", op.Failed+op.InDoubt, 0)
		expect.Equal(t, name+": successes", op.OK, op.Count)
		expect.Equal(t, name+": samples of the lag", op.SchedulingLag.Samples, op.Count)
		count += op.Count
	}
	for _, s := range r.Series {
		offered += s.Offered
	}
	if count != r.Offered || offered != r.Offered || r.Achieved != count {
		t.Errorf("count %d, series %d, offered %d, achieved %d, want all equal", count, offered, r.Offered, r.Achieved)
	}
	if r.Offered < 9_000 || r.Offered > 11_000 { // 10,000 +- 10 sigma
		t.Errorf("%d operations in 0.5 s at 20,000/s", r.Offered)
	}
}

// The target holds the first operations for 2 s. An operation that is due at time x therefore takes
// 2 s - x, although only four are in flight.
func TestAStallRaisesResponseTimesByThePredictedAmount(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		const stall, duration = 2 * time.Second, 2400 * time.Millisecond
		f := newVirtualFake()
		d := start(t, Config{Workload: mixOf(t, "get:100"), Target: f, Rate: 3000, Arrivals: ArriveConstant, Duration: duration,
			Seed: 3, MaxInFlight: 4, FaultTimes: []time.Duration{0}})
		f.Stall(stall)
		r, _ := finishRun(t.Context(), t, d)
		check := func(name string, got, want time.Duration) {
			t.Helper()
			if got < want*99/100 || got > want*101/100 { // the histogram rounds
				t.Errorf("%s = %v, want %v", name, got, want)
			}
		}
		micros := func(us *float64) time.Duration { return time.Duration(value(us)) * time.Microsecond }
		get := r.Operations["get"]
		check("response p99.9", micros(get.Response.P999), stall-duration/1000)
		check("response p50", micros(get.Response.P50), stall-duration/2)
		if got := micros(get.Service.P99); got < 0 || got > stall/2 {
			t.Errorf("service p99 = %v, although the stall held 4 of %d operations", got, get.Count)
		}
		if r.TimesHeldBack == 0 {
			t.Error("no arrival was queued by the in-flight limit")
		}
		gap := r.FaultImpactAt(0)
		check("gap", gap.MaxResponseTime, stall)
		if !gap.Known || gap.Failed != 0 {
			t.Errorf("gap = %+v, want a known one without failures", gap)
		}
	})
}

// starved is a target whose first lane gets no CPU for 2 ms at every
// submission, as on a core that something else holds.
type starved struct {
	virtualFake
	lanes atomic.Int32
}

type starvedLane struct{ target.Lane }

func (s *starved) NewLane(n int, complete func(*target.Result)) (target.Lane, error) {
	l, err := s.Fake.NewLane(n, complete)
	if s.lanes.Add(1)%2 == 1 {
		l = &starvedLane{l}
	}
	return l, err
}

func (l *starvedLane) Submit(op *target.Op) error {
	time.Sleep(2 * time.Millisecond)
	return l.Lane.Submit(op)
}

func TestAStarvedWorkerFailsTheRunAsGeneratorLimited(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		d := start(t, Config{Workload: mixOf(t, "get:100"), Target: newVirtualFake(), Rate: 1600, Duration: 900 * time.Millisecond, Seed: 1})
		d.cfg.Target = &starved{virtualFake: d.cfg.Target.(virtualFake)}
		r, err := d.Run(context.Background(), nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		s := result.Summary{Target: "quic://elsewhere:4300", Generator: result.Generator{GOMAXPROCS: 2}}
		d.Summarize(r, &s)
		if s.Generator.WorstLaneLagP99US == nil || *s.Generator.WorstLaneLagP99US < 1000 {
			t.Errorf("the worst lane's lateness p99 is %v us, want milliseconds", value(s.Generator.WorstLaneLagP99US))
		}
		for _, v := range Verdicts(&s, nil) {
			if v.Rule == "GENERATOR-LIMITED" && v.Level == result.Fail {
				return
			}
		}
		t.Errorf("a generator with a starved lane was believed: %+v", Verdicts(&s, nil))
	})
}

// Eight operations in flight for two of ten seconds average 1.6, however rarely the idle seconds are sampled.
func TestInFlightSamplesAreWeightedByTime(t *testing.T) {
	d := start(t, Config{Workload: mixOf(t, "get:100"), Target: target.Null{}, ClosedLoopClients: 8})
	l := &lane{driver: d, slots: make([]slot, 8)}
	c := &collector{report: &Report{lanes: []*lane{l}}, window: runWindow{end: 10 * time.Second}}
	for at := time.Duration(0); at < 10*time.Second; at += 5 * time.Millisecond {
		quiet := at < 4*time.Second || at >= 6*time.Second
		l.freeSlots = nil
		if quiet {
			l.freeSlots = make([]uint32, 8)
		}
		if !quiet || at%(40*time.Millisecond) == 0 {
			c.sampleInFlight(at)
		}
	}
	sum := l.second.counters
	for _, second := range l.pastSeconds {
		sum.add(second.counters)
	}
	if mean := sum.InFlightSec / sum.LookedSec; math.Abs(mean-1.6) > 0.05 {
		t.Errorf("%.2f in flight, want 1.6", mean)
	}
}

func TestADeviationFromLittlesLawIsAFinding(t *testing.T) {
	s := result.Summary{Generator: result.Generator{InFlightMean: 10, LittlesLawResidual: new(0.5)}}
	if !slices.ContainsFunc(Verdicts(&s, nil), func(v result.Verdict) bool { return v.Rule == result.RuleInFlightMismatch }) {
		t.Error("a residual of one half is no finding")
	}
}

func value(p *float64) float64 {
	if p == nil {
		return -1
	}
	return *p
}

// once returns a ChooseFault that gives fate to the n-th operation of kind.
func once(kind target.Kind, n int, fate targettest.Fault) func(*target.Op) targettest.Fault {
	seen := 0
	return func(op *target.Op) targettest.Fault {
		if op.Kind == kind {
			if seen++; seen == n {
				return fate
			}
		}
		return targettest.NoFault
	}
}

func TestTheAuditFindsInjectedViolations(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		cfg := Config{Workload: mixOf(t, "get:50,put:50"), Rate: 10_000, Duration: 300 * time.Millisecond, Seed: 1}
		f := func(name string, judge func(*target.Op) targettest.Fault, want func(result.Audit) bool) {
			t.Helper()
			fake := newVirtualFake()
			fake.ChooseFault = judge
			cfg.Target = fake
			if _, a := run(t, cfg); !want(a) {
				t.Errorf("%s: audit %+v", name, a)
			}
		}
		f("flipped byte", once(target.Read, 100, targettest.FlipByte), func(a result.Audit) bool {
			return a.Corrupt == 1 && a.Lost+a.StaleReads+a.FalseNotFound == 0
		})
		f("hidden record", once(target.Read, 100, targettest.HideRecord), func(a result.Audit) bool {
			return a.FalseNotFound == 1 && a.Lost+a.StaleReads+a.Corrupt == 0
		})
		// With 1500 writes to 1000 keys most keys have a previous value after a while.
		stale := 0
		f("stale reads", func(op *target.Op) targettest.Fault {
			if op.Kind == target.Read && stale < 1000 {
				stale++
				return targettest.StaleRead
			}
			return targettest.NoFault
		}, func(a result.Audit) bool { return a.StaleReads > 100 && a.Lost+a.Corrupt+a.FalseNotFound == 0 })
	})
}

func TestALostLastWriteIsFoundAtTheEnd(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		fake := newVirtualFake()
		lost := int64(0)
		var loading atomic.Bool
		loading.Store(true)
		fake.ChooseFault = func(op *target.Op) targettest.Fault {
			if op.Kind == target.Write && op.Key == 7 && !loading.Load() {
				lost++
				return targettest.LoseWrite
			}
			return targettest.NoFault
		}
		d := start(t, Config{Workload: mixOf(t, "put:100"), Target: fake, Rate: 20_000, Duration: 300 * time.Millisecond, Seed: 1})
		loading.Store(false)
		if _, err := d.Run(context.Background(), nil, nil); err != nil {
			t.Fatal(err)
		}
		fake.Drop(9)
		if err := d.ReadBack(context.Background(), time.Minute, nil); err != nil {
			t.Fatal(err)
		}
		if a := d.Audit(); lost == 0 || a.Lost != 2 || a.StaleReads != 0 || a.FalseNotFound != 0 {
			t.Errorf("key 7 lost %d writes and key 9 vanished: audit %+v, want lost = 2", lost, a)
		}
	})
}

func TestFailedAndInDoubtWritesDoNotCountAsLost(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		fake := newVirtualFake()
		n := 0
		fake.ChooseFault = func(op *target.Op) targettest.Fault {
			if n++; op.Kind == target.Read && n%7 != 0 {
				return targettest.NoFault
			}
			return []targettest.Fault{
				targettest.NoFault, targettest.FailUnapplied, targettest.InDoubtApplied, targettest.InDoubtUnapplied,
			}[n%4]
		}
		r, a := run(t, Config{Workload: mixOf(t, "get:30,put:40,delete:20,insert:10"), Target: fake, Rate: 20_000, Duration: 300 * time.Millisecond,
			Seed: 1})
		if a.Lost+a.StaleReads+a.Corrupt+a.FalseNotFound != 0 {
			t.Errorf("failed and in-doubt writes were taken for violations: %+v", a)
		}
		put := r.Operations["put"]
		if put.Failed == 0 || put.InDoubt == 0 || put.Response.P90 != nil || len(put.Response.Infinite) == 0 {
			t.Errorf("put: %+v, want failed and in doubt, and an infinite p90", put)
		}
		if a.InDoubtWrites == 0 {
			t.Error("no in-doubt write counted")
		}
	})
}

func TestFailedOperationsDoNotCountAsThroughput(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		fake := newVirtualFake()
		n := 0
		fake.ChooseFault = func(*target.Op) targettest.Fault {
			n++
			return []targettest.Fault{targettest.NoFault, targettest.FailUnapplied}[n%2]
		}

		// There is no read-back, which would slow down for the failures and take its whole minute.
		d := start(t, Config{Workload: mixOf(t, "get:100"), Target: fake, Rate: 1000, Duration: 1100 * time.Millisecond})
		r, err := d.Run(t.Context(), nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		if len(r.Seconds) == 0 || r.Seconds[0].Rate != float64(r.Series[0].OK) || 2*r.Achieved > r.Offered+1 || 2*r.Achieved < r.Offered-1 {
			t.Errorf("seconds %v, series %+v: %d of %d operations achieved, want half", r.Seconds, r.Series, r.Achieved, r.Offered)
		}
	})
}

func TestClosedLoopKeepsItsClientsBusy(t *testing.T) {
	f := targettest.NewFake()
	d := start(t, Config{Workload: mixOf(t, "get:100"), Target: f, ClosedLoopClients: 8, Duration: time.Minute})
	r, _ := finishRun(stopAfter(t, f, 5000), t, d)
	get := r.Operations["get"]
	if get.Count < 5000 || r.InFlightPeak > 8 || value(get.SchedulingLag.P50) > 1000 {
		t.Errorf("closed loop: %d operations, peak %d in flight, lateness p50 %v us", get.Count, r.InFlightPeak, value(get.SchedulingLag.P50))
	}
}

func TestAnInterruptedRunKeepsItsMeasurements(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newVirtualFake()
		d := start(t, Config{Workload: mixOf(t, "get:100"), Target: f, Rate: 5000, Duration: time.Hour})
		began := time.Now()
		r, _ := finishRun(stopAfter(t, f.Fake, 500), t, d)
		if !r.Interrupted || r.Duration > time.Since(began) || r.Operations["get"].Count < 500 || r.Shed != 0 {
			t.Errorf("interrupted %v after %v, %d operations, %d shed", r.Interrupted, r.Duration, r.Operations["get"].Count, r.Shed)
		}
	})
}

// mute accepts operations and never completes them.
type mute struct {
	target.Null
	virtualClock
	submitted func()
}

func (m mute) NewLane(int, func(*target.Result)) (target.Lane, error) { return m, nil }
func (m mute) Submit(*target.Op) error                                { m.submitted(); return nil }
func (mute) Flush()                                                   {}
func (mute) Close() error                                             { return nil }

func TestOperationsThatNeverCompleteAreAbandoned(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var sent int64
		to := mute{submitted: func() {
			if sent++; sent == 10 {
				time.AfterFunc(100*time.Millisecond, stop) // 100 further operations are due by then
			}
		}}
		d, err := New(Config{Workload: mixOf(t, "put:100"), Target: to, Rate: 1000, Arrivals: ArriveConstant, Duration: time.Minute,
			Deadline: 50 * time.Millisecond, Lanes: 1, MaxInFlight: 10})
		if err != nil {
			t.Fatal(err)
		}
		d.AssumeLoaded()
		r, err := d.Run(ctx, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		put := r.Operations["put"]
		if put.InDoubt != sent || put.Failed != r.Shed || put.Count != r.Offered || r.Shed < 50 {
			t.Errorf("in doubt %d, failed %d, offered %d, shed %d: want the %d sent ones in doubt and the rest shed", put.InDoubt,
				put.Failed, r.Offered, r.Shed, sent)
		}
	})
}

type sumSink map[string]int64

func (s sumSink) WriteInterval(op string, kind result.Kind, h *hlog.Counts, _, _ time.Time) {
	s[op+string(kind)] += h.Total
}

func TestIntervalsAddUpToTheSummary(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		d := start(t, Config{Workload: mixOf(t, "get:50,put:50"), Target: newVirtualFake(), Rate: 20_000, Duration: 1100 * time.Millisecond})
		sink := sumSink{}
		calls := 0
		r, err := d.Run(context.Background(), sink, func(Progress) { calls++ })
		if err != nil {
			t.Fatal(err)
		}
		for _, op := range []string{"get", "put"} {
			for _, kind := range result.Kinds {
				if got, want := sink[op+string(kind)], r.Operations[op].Count; got != want {
					t.Errorf("%s %s: intervals hold %d, summary %d", op, kind, got, want)
				}
			}
		}
		if calls < 2 {
			t.Errorf("%d progress calls in 1.1 s", calls)
		}
	})
}

// A lane allocates for each new second, so the test uses a virtual clock that does not advance.
func TestNothingIsAllocatedPerOperation(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		d := start(t, Config{Workload: mixOf(t, "get:50,put:50"), Target: target.Null{}, ClosedLoopClients: 16, Lanes: 1, NoAudit: true,
			Duration: 300 * time.Millisecond})
		l, err := d.newLane(0, 1, runWindow{end: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		const ops = 100_000
		for range ops {
			l.issue(d.clock.Now())
		}
		runtime.ReadMemStats(&after)
		if n := after.Mallocs - before.Mallocs; n > ops/100 {
			t.Errorf("%d allocations in %d operations, want none", n, ops)
		}
	})
}

// BenchmarkNullTarget is the whole cost of an operation but for the target:
// draw, key, value, three histograms, audit table.
func BenchmarkNullTarget(b *testing.B) {
	d := start(b, Config{Workload: mixOf(b, "get:95,put:5"), Target: target.Null{}, ClosedLoopClients: 16, Lanes: 1,
		NoAudit: true, Duration: time.Hour})
	l, err := d.newLane(0, 1, runWindow{end: time.Hour})
	if err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		l.issue(d.clock.Now())
	}
}

func BenchmarkValue(b *testing.B) {
	w := mixOf(b, "put:100")
	w.ValueSize = workloads.FixedSize(1000)
	f := newValueGenerator(w, 1)
	buf := make([]byte, 1000)
	b.ReportAllocs()
	for b.Loop() {
		if _, ok := parseValue(f.writeValue(buf, valueHeader{seq: 1})); !ok {
			b.Fatal("corrupt")
		}
	}
}

// A stall fills all slots. The wait for a free slot belongs to the response time.
func TestBackPressureDoesNotCountAsSchedulingLag(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := newVirtualFake()
		d := start(t, Config{Workload: mixOf(t, "get:100"), Target: f, Rate: 2000, Duration: 1500 * time.Millisecond, Lanes: 1,
			MaxInFlight: 50, Seed: 1})
		f.Stall(time.Second)
		r, err := d.Run(context.Background(), nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		get := r.Operations["get"]
		isLag := value(get.SchedulingLag.P90) >= value(get.Response.P90)
		if get.OK != get.Count || r.TimesHeldBack == 0 || isLag || value(get.Response.P90) < 400_000 {
			t.Errorf("%d of %d succeeded, %d were held back, lag p90 %v us, response p90 %v us", get.OK, get.Count, r.TimesHeldBack, value(get.SchedulingLag.P90), value(get.Response.P90))
		}
		s := result.Summary{Target: "quic://elsewhere:4300", Loop: "open", Generator: result.Generator{GOMAXPROCS: 2}}
		d.Summarize(r, &s)
		for _, v := range Verdicts(&s, nil) {
			if v.Rule == "GENERATOR-LIMITED" && strings.Contains(v.Text, "scheduling lag") && value(get.SchedulingLag.P99) < value(get.Response.P99)/10 {
				t.Errorf("the generator is accused: %s", v.Text)
			}
		}
	})
}

func TestATargetThatStopsRespondingIsReported(t *testing.T) {
	series := func(ok ...int64) []result.SeriesRow {
		var list []result.SeriesRow
		for i, n := range ok {
			list = append(list, result.SeriesRow{TSec: i, Op: "get", OK: n, Offered: 10}, result.SeriesRow{TSec: i, Op: "put", Failed: 3})
		}
		return list
	}
	f := func(want float64, ok ...int64) {
		t.Helper()
		r := Report{Series: series(ok...), Offered: 50, Duration: time.Duration(len(ok)) * time.Second}
		if got := silenceStart(&r); got != want {
			t.Errorf("successes %v: nothing from %v on, want %v", ok, got, want)
		}
	}
	f(2, 9, 9, 0, 0, 0)
	f(-1, 9, 9, 9, 0, 0) // two seconds may be a failover
	f(-1, 9, 0, 0, 0, 9)
	f(0, 0, 0, 0)
	from := 2.0
	s := result.Summary{NoSuccessFromSec: &from}
	level := func() result.Level {
		for _, v := range Verdicts(&s, nil) {
			if v.Rule == "TARGET" {
				return v.Level
			}
		}
		return ""
	}
	if got := level(); got != result.Fail {
		t.Errorf("level %q, want fail", got)
	}
	s.Faults = []result.Fault{{Action: "kill"}}
	if got := level(); got != result.Warn {
		t.Errorf("level %q after a fault of ours, want warn", got)
	}
	s = result.Summary{Audit: result.Audit{Enabled: true, ReadBackFailed: 7}}
	if got := level(); got != result.Fail {
		t.Errorf("level %q when nothing can be read back, want fail", got)
	}
	s.Audit.ReadBack = 1
	if got := level(); got != "" {
		t.Errorf("level %q when something was read back, want none", got)
	}
}
