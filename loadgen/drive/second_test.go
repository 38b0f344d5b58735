package drive

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/hack/virtualtime"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/workloads"
	"headroom/workloads/expect"
)

// pausingTarget is a target in virtual time that records when it completed each operation. It also pauses the whole
// generator: after some readings of its clock, the time jumps ahead before any goroutine continues.
type pausingTarget struct {
	target.Null
	latency     time.Duration // zero completes each operation within Submit
	stall       result.Span   // responses are withheld in this time since the start
	started     time.Time
	maxPauseSec float64

	mu          sync.Mutex // guards all below
	rng         *rand.Rand
	paused      time.Duration
	readings    int
	completions [][2]time.Time // the times before and after each callback; they differ if a pause came between
}

func (p *pausingTarget) Now() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now().Add(p.paused)

	// The distance between pauses ensures that no callback contains two.
	p.readings++
	if p.readings > 50 && p.rng.IntN(1500) == 0 {
		p.readings = 0
		p.paused += time.Duration(p.rng.Float64() * p.maxPauseSec * float64(time.Second))
	}
	return now
}

func (p *pausingTarget) peekTime() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Now().Add(p.paused)
}

func (p *pausingTarget) NewLane(_ int, complete func(*target.Result)) (target.Lane, error) {
	return &pausingLane{target: p, complete: complete}, nil
}

type pausingLane struct {
	target   *pausingTarget
	complete func(*target.Result)
}

func (l *pausingLane) Flush()       {}
func (l *pausingLane) Close() error { return nil }

func (l *pausingLane) Submit(op *target.Op) error {
	p, r := l.target, &target.Result{Token: op.Token, Outcome: target.OK}
	respond := func() {
		before := p.peekTime()
		l.complete(r)
		after := p.peekTime()

		p.mu.Lock()
		defer p.mu.Unlock()
		p.completions = append(p.completions, [2]time.Time{before, after})
	}
	if p.latency == 0 {
		respond()
		return nil
	}

	wait := p.latency
	if at := p.peekTime().Sub(p.started); at >= p.stall.At && !p.started.IsZero() {
		wait = max(wait, p.stall.End()-at)
	}
	time.AfterFunc(wait, respond)
	return nil
}

func TestEachOperationCountsInTheSecondInWhichItEnded(t *testing.T) {
	testmark.Slow(t)
	for seed := range uint64(40) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) { checkSecondsWithPauses(t, seed) })
		})
	}
}

func checkSecondsWithPauses(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 1))
	upTo := func(d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }
	server := &pausingTarget{rng: rand.New(rand.NewPCG(seed, 2))}
	cfg := Config{Workload: mixOf(t, "get:100"), Target: server, Rate: 40, Lanes: 1 + rng.IntN(3), MaxInFlight: 60,
		NoAudit: true, Seed: seed, Warmup: upTo(3 * time.Second), Duration: 8*time.Second + upTo(4*time.Second)}
	if seed%3 > 0 {
		server.latency = 10*msec + upTo(300*msec)
		server.stall = result.Span{At: upTo(10 * time.Second), Length: upTo(4 * time.Second)}
		cfg.Deadline = time.Hour // no operation is abandoned, so the target sees every end
	}
	if seed%3 == 2 {
		cfg.Rate, cfg.ClosedLoopClients = 0, 4
	}

	d := start(t, cfg) // loads the records, which has no pauses
	server.started = time.Now()
	server.maxPauseSec = []float64{0.5, 3, 8, 200}[seed%4]

	// The collector alone is also held up, while the lanes go on.
	var progressOK []int64
	r, err := d.Run(t.Context(), nil, func(p Progress) {
		if p.Second >= 0 {
			progressOK = append(progressOK, p.OK)
		}
		if rng.IntN(4) == 0 && p.Second < 12 {
			time.Sleep(upTo(4 * time.Second))
		}
	})
	if err != nil {
		t.Fatal(err)
	}

	compareSeconds(t, r, progressOK, server.completions)
}

// compareSeconds compares the seconds of a report and of its progress with the target's record of completions.
func compareSeconds(t *testing.T, r *Report, progressOK []int64, completions [][2]time.Time) {
	// The target cannot tell on which side of a pause within its callback the generator saw the response.
	certain, possible := map[int]int64{}, map[int]int64{}
	var total int64
	for _, c := range completions {
		w := runWindow{}
		first, last := w.secondAt(c[0].Sub(r.MeasuredFromWall)), w.secondAt(c[1].Sub(r.MeasuredFromWall))
		possible[first]++
		if first == last {
			certain[first]++
		} else {
			possible[last]++
		}
		total++
	}

	// Operations of the warm-up are not measured, but some of them end in the measured phase.
	unmeasured := total - r.Achieved
	for second, n := range certain {
		if second < 0 {
			unmeasured -= n
		}
	}

	series := map[int]result.SeriesRow{}
	for _, row := range r.Series {
		series[row.TSec] = row
	}
	var reported, missing int64
	for second, row := range r.Timeline {
		ok := series[second].OK
		if ok > possible[second] {
			t.Errorf("second %d has %d completions, but the target completed at most %d in it", second, ok, possible[second])
		}
		missing += max(0, certain[second]-ok)
		reported += ok
		expect.Equal(t, "the second of the timeline's row", row.TSec, second)
		expect.Equal(t, fmt.Sprint("the timeline of second ", second), row.Operations, ok+series[second].Failed)
		expect.Equal(t, fmt.Sprint("the progress of second ", second), progressOK[second], ok)
		if row.Pause.Length > 0 {
			expect.Equal(t, "the second in which a pause began", max(0, int(row.Pause.At/time.Second)), second)
		}
	}
	if missing > unmeasured {
		t.Errorf("the seconds lack %d of their completions, but only %d were from the warm-up", missing, unmeasured)
	}
	expect.Equal(t, "completions in all seconds", reported, r.Achieved)
	expect.Equal(t, "operations that ended", r.All.Count, r.Offered)
}

func TestAResponseThatWaitedForTheLockEndsInAnOpenSecond(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		d := start(t, Config{Workload: mixOf(t, "get:100"), Target: newVirtualFake(), Rate: 100})
		l, err := d.newLane(0, 1, runWindow{end: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		defer (&Report{lanes: []*lane{l}}).closeLanes()

		readBeforePause := d.clock.Now()
		time.Sleep(5500 * msec)
		l.takeSecond(0)
		expect.Equal(t, "the end of the operation", l.advanceLocked(readBeforePause), readBeforePause+5500*msec)
		expect.Equal(t, "its second", l.second.start, 5*time.Second)
	})
}

func TestALaneQueuesFewSecondsForABlockedCollector(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		d := start(t, Config{Workload: mixOf(t, "get:100"), Target: newVirtualFake(), Rate: 5, Arrivals: ArriveConstant,
			Lanes: 1, Duration: 80 * time.Second})
		r, err := d.Run(t.Context(), nil, func(p Progress) {
			if p.Second == 0 {
				time.Sleep(70 * time.Second)
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		expect.Equal(t, "completions in the last queued second", r.Series[maxQueuedSeconds].OK, 5)
		expect.Equal(t, "completions while the queue was full", r.Series[maxQueuedSeconds+5].OK, 0)
		expect.Equal(t, "completions in all", r.Achieved, r.Offered)
		if lag := *r.All.SchedulingLag.Max; lag < 9e6 {
			t.Errorf("the longest scheduling lag is %v us, want the 10 s for which the lane waited", lag)
		}
	})
}

func TestArrivalsThatWereHeldBackInTheWarmupDoNotCount(t *testing.T) {
	for _, warmup := range []time.Duration{500 * msec, time.Second, 1500 * msec} {
		virtualtime.Test(t, func(t *testing.T) {
			server := &pausingTarget{rng: rand.New(rand.NewPCG(1, 2)), latency: msec, stall: result.Span{Length: 200 * msec}}
			d := start(t, Config{Workload: mixOf(t, "get:100"), Target: server, Rate: 100, Arrivals: ArriveConstant, Lanes: 1,
				MaxInFlight: 4, NoAudit: true, Warmup: warmup, Duration: 2 * time.Second})
			server.started = time.Now()

			r, err := d.Run(t.Context(), nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			expect.Equal(t, fmt.Sprint("times held back after a warm-up of ", warmup), r.TimesHeldBack, 0)
			expect.Equal(t, fmt.Sprint("peak in flight after a warm-up of ", warmup), r.InFlightPeak, 1)
		})
	}
}

func TestResponsesThatArrivedTogetherEndTogether(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		d := start(t, Config{Workload: mixOf(t, "get:100"), Target: newVirtualFake(), Rate: 100, NoAudit: true})
		l, err := d.newLane(0, 1, runWindow{end: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		defer (&Report{lanes: []*lane{l}}).closeLanes()

		// The three operations are sent together, and their results are handled a millisecond apart.
		sent := d.clock.Now()
		l.held.kind = int(workloads.Get)
		for _, withPrevious := range []bool{false, true, false} {
			time.Sleep(msec)
			i, s := l.takeSlotLocked(sent)
			l.complete(&target.Result{Token: uint64(s.generation)<<32 | uint64(i), Outcome: target.OK, ArrivedWithPrevious: withPrevious})
		}
		expect.DeepEqual(t, "response times", l.second.byOp[workloads.Get].latencies[responseHist].list, []time.Duration{msec, msec, 3 * msec})
	})
}
