package drive

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"headroom/loadgen/health"
	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
	"headroom/loadgen/target"
	"headroom/workloads"
	"headroom/workloads/expect"
)

// checkLatencies is check for values that went through a histogram, which keeps three digits.
func checkLatencies(t *testing.T, name string, got, want any) {
	t.Helper()
	if d := cmp.Diff(want, got, cmpopts.EquateApprox(0.002, 0), cmpopts.EquateNaNs()); d != "" {
		t.Errorf("%s (-want +got):\n%s", name, d)
	}
}

const msec = time.Millisecond

// newLedger returns a collector of two idle lanes whose measured phase lasts 2.5 s. A test records
// operations with times of its own choice, so no clock is involved.
func newLedger(t *testing.T, cfg Config) *collector {
	t.Helper()
	cfg.Workload, cfg.Target, cfg.Lanes, cfg.Deadline = mixOf(t, "get:50,put:50"), target.Null{}, 2, time.Second
	cfg.Warmup, cfg.Duration, cfg.FaultTimes = 2*time.Second, 2500*msec, []time.Duration{time.Second}
	d, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	r := &Report{}
	w := runWindow{start: 10 * time.Second, measureFrom: 12 * time.Second, end: 14500 * msec}
	t.Cleanup(r.closeLanes)
	for i := range 2 {
		l, err := d.newLane(i, 2, w)
		if err != nil {
			t.Fatal(err)
		}
		r.lanes = append(r.lanes, l)
	}
	return newCollector(d, r, w, idleMonitor(t))
}

// idleMonitor returns a monitor whose clock does not advance, so that it sees no pause.
func idleMonitor(t *testing.T) *health.Monitor {
	m := health.Start(func() time.Duration { return 0 })
	t.Cleanup(m.Close)
	return m
}

// finished describes n equal operations. They were due at the given time of the measured phase,
// were sent after lag, and ended after a further service time.
type finished struct {
	n                 int
	kind              workloads.Op
	out               target.Outcome
	due, lag, service time.Duration
	held, unsent      bool
}

func recordFinished(l *lane, list ...finished) {
	for _, f := range list {
		due := l.window.measureFrom + f.due
		s := slot{kind: f.kind, intendedStart: due, sentAt: due + f.lag, lag: f.lag}
		if f.held {
			s.lag = 0
		}
		if f.unsent {
			s.sentAt = -1
		}
		for range f.n {
			l.recordLocked(&s, f.out, due+f.lag+f.service, 0)
		}
	}
}

// twoSeconds records 100 gets in second 0 and 6 puts in second 1. The response times of the gets
// are, with cumulative counts: 10 ms 50, 20 ms 90, 40 ms 98, 80 ms 99, infinite 100.
func twoSeconds(t *testing.T) *collector {
	const get, put = workloads.Get, workloads.Put
	c := newLedger(t, Config{Rate: 100, SLO: []result.Limit{{P: 0.75, LatencyUS: 35e3}, {Op: "get", P: 0.75, LatencyUS: 19e3}}})
	c.closeSecond(-1) // ends the warm-up
	a, b := c.report.lanes[0], c.report.lanes[1]
	a.offeredBySecond[get], b.offeredBySecond[get], b.offeredBySecond[put] = []uint32{60}, []uint32{40}, []uint32{0, 6}
	a.second.counters = LaneCounters{InFlightPeak: 3, Queued: 1, Shed: 10}
	b.second.counters = LaneCounters{InFlightPeak: 4, Queued: 2, Shed: 20}
	recordFinished(a, finished{n: 50, kind: get, out: target.OK, lag: 1 * msec, service: 9 * msec},
		finished{n: 1, kind: get, out: target.OK, due: 100 * msec, lag: 50 * msec, service: 30 * msec, held: true},
		finished{n: 1, kind: get, out: target.Failed, due: 100 * msec, lag: 3 * msec, service: 7 * msec},
		finished{n: 7, kind: get, out: target.Failed, due: -1}) // in the warm-up
	recordFinished(b, finished{n: 40, kind: get, out: target.NotFound, lag: 2 * msec, service: 18 * msec},
		finished{n: 8, kind: get, out: target.OK, due: 100 * msec, lag: 4 * msec, service: 36 * msec})
	c.closeSecond(0)
	a.second.counters = LaneCounters{InFlightPeak: 5, Queued: 100, Shed: 1000}
	recordFinished(a, finished{n: 3, kind: put, out: target.OK, due: 1200 * msec, lag: msec, service: 299 * msec},
		finished{n: 1, kind: put, out: target.Failed, due: 1200 * msec, service: 100 * msec, unsent: true})
	recordFinished(b, finished{n: 2, kind: put, out: target.InDoubt, due: 1200 * msec, lag: msec, service: 4 * msec},
		finished{n: 7, kind: put, out: target.OK, due: 2500 * msec, service: 2 * msec}) // after the end
	c.closeSecond(1)
	c.finish()
	return c
}

func TestResponseTimeCountsFromTheScheduledStart(t *testing.T) {
	c := twoSeconds(t)
	r, inf := c.report, math.Inf(1)
	if len(r.Series) != 4 {
		t.Fatalf("got %d rows, want one for each second and operation", len(r.Series))
	}
	checkLatencies(t, "series", []result.SeriesRow{r.Series[0], r.Series[3]}, []result.SeriesRow{
		{Op: "get", Offered: 100, OK: 99, Failed: 1, NotFound: 40, ResponseP50US: 10e3, ResponseP90US: 20e3, ResponseP99US: 80e3,
			ResponseMaxUS: inf, ServiceP99US: 36e3, LatenessP99US: 4e3},
		{TSec: 1, Op: "put", Offered: 6, OK: 3, Failed: 1, InDoubt: 2, ResponseP50US: 300e3, ResponseP90US: inf, ResponseP99US: inf,
			ResponseMaxUS: inf, ServiceP99US: inf, LatenessP99US: 1e3}})
	checkLatencies(t, "an empty row", r.Series[1].ResponseP50US, math.NaN())
	checkLatencies(t, "seconds", r.Seconds, []runstats.SecondStats{{Rate: 99, P99US: 80e3}, {Rate: 3, P99US: inf}})
	all := r.All
	expect.DeepEqual(t, "counts", []int64{all.Count, all.OK, all.Failed, all.InDoubt, all.NotFound}, []int64{106, 102, 2, 2, 40})
	// Operations that were never sent have no scheduling lag.
	expect.DeepEqual(t, "samples", []int64{all.Response.Samples, all.Service.Samples, all.SchedulingLag.Samples}, []int64{106, 106, 105})
	checkLatencies(t, "ranks 53, 96, 53 and 53, and the highest lag of each lane",
		[]*float64{all.Response.P50, all.Response.P90, all.Service.P50, all.SchedulingLag.P50,
			result.PercentilesOf(r.LaneLagHistograms()[0]).Max, result.PercentilesOf(r.LaneLagHistograms()[1]).Max},
		[]*float64{new(20e3), new(40e3), new(18e3), new(1e3), new(3e3), new(4e3)})
	expect.DeepEqual(t, "time at the target", c.laneTotals.Target, (50*9+30+7+40*18+8*36+3*299+2*4)*msec)
	expect.DeepEqual(t, "SLO", r.SLO, []SLOCount{{Samples: 106, Beyond: 10 + 6, ByService: 10 + 6}, {Samples: 100, Beyond: 50, ByService: 10}})
	expect.DeepEqual(t, "timeline", r.Timeline, []result.TimelineRow{
		{Operations: 100, Failed: 1, First: 103 * msec, LastFailed: 103 * msec, Ended: 110 * msec,
			Slowest: result.Span{At: 104 * msec, Length: 36 * msec}},
		{TSec: 1, Operations: 6, Failed: 1, InDoubt: 2, Stalled: 3, First: 1200 * msec, LastFailed: 1201 * msec, LastStalled: 1500 * msec,
			Ended: 1500 * msec, Slowest: result.Span{At: 1201 * msec, Length: 299 * msec}}})
}

func TestRatesAreCountsOverTheMeasuredPhase(t *testing.T) {
	c := twoSeconds(t)
	s := result.Summary{Generator: result.Generator{MaxSendOpsPerSec: 212}}
	c.driver.Summarize(c.report, &s)
	expect.DeepEqual(t, "rates", []float64{s.DurationSec, s.OfferedOpsPerSec, s.AchievedOpsPerSec, s.GoodputOpsPerSec},
		[]float64{2.5, 106 / 2.5, 102 / 2.5, 90 / 2.5})
	expect.DeepEqual(t, "outcomes", []any{s.Loop, s.SLO[0].Outcome, s.SLO[1].Outcome}, []any{"open", result.SLOMet, result.Undecided})
	g := s.Generator
	expect.DeepEqual(t, "generator", []any{g.MaxSendRateRatio, g.InFlightPeak, g.TimesHeldBack, g.Shed,
		g.DeadlineMS, g.WarmupSec},
		[]any{new(5.0), 7, int64(103), int64(1030), 1000.0, 2.0})
	for name, want := range map[string]int64{result.MeterAuditedReads: 100, result.MeterAuditedWrites: 6} {
		expect.Equal(t, name, slices.Contains(c.report.Meters, result.Meter{Name: name, To: want}), true)
	}
	for n, want := range map[SLOCount]result.Outcome{{}: result.Undecided, {Samples: 200, Beyond: 50}: result.SLOMet,
		{Samples: 200, Beyond: 51, ByService: 51}: result.SLOMissed} {
		expect.DeepEqual(t, fmt.Sprint(n), (&Report{SLO: []SLOCount{n}}).EvaluateLimits([]result.Limit{{P: 0.75}})[0].Outcome, want)
	}
}

func TestAFailureCountsAsItsDeadlineInTheFaultImpact(t *testing.T) {
	r := twoSeconds(t).report
	expect.DeepEqual(t, "a fault at 1 s", r.FaultImpactAt(time.Second), FaultImpact{Known: true, MaxResponseTime: time.Second, Failed: 2, InDoubt: 2})
	expect.DeepEqual(t, "a fault at 0.999 s includes the warm-up", r.FaultImpactAt(999*msec).Failed, int64(9))
	expect.DeepEqual(t, "a fault at 3.5 s", r.FaultImpactAt(3500*msec), FaultImpact{Known: true, MaxResponseTime: 2 * msec})
	expect.DeepEqual(t, "a fault at 3.501 s", r.FaultImpactAt(3501*msec), FaultImpact{})
	expect.DeepEqual(t, "a window that ends at 1.2 s", r.FaultImpactAt(-3800*msec).InDoubt, int64(0))
	expect.DeepEqual(t, "waits", r.WaitsAround([]time.Duration{2 * time.Second, time.Second}), []result.WaitSample{{WorstUS: 20e3},
		{TSec: 0.1, WorstUS: 1e6, Failed: 1}, {TSec: 1.2, WorstUS: 1e6, Failed: 1, InDoubt: 2}, {TSec: 2.5, WorstUS: 2e3}})
}

func TestAClosedLoopRecordsStallsAndTheEndOfTheLastFailedOperation(t *testing.T) {
	c := newLedger(t, Config{ClosedLoopClients: 2})
	recordFinished(c.report.lanes[0], finished{n: 1, out: target.Failed, due: 100 * msec, service: 30 * msec},
		finished{n: 1, out: target.OK, service: 250*msec - 1}, finished{n: 2, out: target.NotFound, service: 250 * msec},
		finished{n: 4, out: target.OK, lag: time.Hour}) // too late for a histogram, but not a failure
	c.closeSecond(0)
	c.report.lanes[1].window.end = c.window.measureFrom + 700*msec
	c.finish()
	row, all := c.report.Timeline[0], c.report.All
	expect.DeepEqual(t, "timeline", []any{row.LastFailed, row.Stalled}, []any{130 * msec, int64(2)})
	expect.DeepEqual(t, "operations",
		[]any{all.OK, all.Response.Samples, all.Response.Infinite}, []any{int64(7), int64(8), []string{"p50", "max"}})
	expect.DeepEqual(t, "a stopped run", []any{c.report.Interrupted, c.report.Duration, len(c.report.Seconds)}, []any{true, 700 * msec, 0})
}
