package drive

import (
	"sync/atomic"
	"testing"
	"time"

	"headroom/loadgen/health"
	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
	"headroom/loadgen/summary"
	"headroom/loadgen/target"
)

func pauseAt(at, length time.Duration) []result.TimelineRow {
	return []result.TimelineRow{{TSec: int(at / time.Second), Pause: result.Span{At: at, Length: length}}}
}

func TestTheTargetIsNotBlamedForSilenceThatTheGeneratorCaused(t *testing.T) {
	for name, c := range map[string]struct {
		failed, shed int64
		timeline     []result.TimelineRow
		want         float64
	}{
		"nothing was sent":                         {want: -1},
		"arrivals were shed":                       {failed: 40, shed: 40, want: -1},
		"operations timed out during a pause":      {failed: 42, shed: 40, timeline: pauseAt(1500*time.Millisecond, time.Minute), want: -1},
		"the target hung and arrivals were shed":   {failed: 42, shed: 40, want: 2},
		"the target was silent long after a pause": {failed: 2, timeline: pauseAt(time.Second, 4*time.Second), want: 2},
	} {
		r := Report{Duration: 8 * time.Second, Offered: 100, Shed: c.shed, Timeline: c.timeline,
			Series: []result.SeriesRow{{TSec: 0, OK: 9, Failed: 5}, {TSec: 1, OK: 9}, {TSec: 9, Failed: c.failed}}}
		if got := silenceStart(&r); got != c.want {
			t.Errorf("%s: nothing from second %v, want %v", name, got, c.want)
		}
	}
}

func TestGeneratorPausesMarkARunAsGeneratorLimited(t *testing.T) {
	const ms = time.Millisecond
	f := func(name string, g result.Generator, h result.Health, failed int64, want result.Level) {
		t.Helper()
		for _, loop := range []string{"open", "closed"} {
			g.Health, g.DeadlineMS = &h, 500
			s := result.Summary{Loop: loop, DurationSec: 60, Generator: g}
			s.All.Failed, s.All.Response.P99 = failed, new(80_000.0)
			var got result.Level
			for _, v := range Verdicts(&s, nil) {
				if v.Rule == result.RuleGeneratorLimited {
					got = v.Level
				}
			}
			if got != want {
				t.Errorf("%s, %s loop: level %q, want %q", name, loop, got, want)
			}
		}
	}
	remote, shared := result.Generator{}, result.Generator{SharedHost: true}
	often, once := result.Health{Paused: 40 * time.Second, LongestPause: 80 * ms}, result.Health{Paused: 300 * ms, LongestPause: 300 * ms}
	long := result.Health{Paused: 20 * time.Second, LongestPause: 20 * time.Second}
	f("starved", remote, often, 0, result.Fail)
	f("starved next to the target", shared, often, 0, result.Warn)
	f("throttled next to the target", shared, result.Health{Throttled: 40 * time.Second}, 0, result.Fail)
	f("stopped often", shared, result.Health{Paused: 40 * time.Second, LongestPause: 80 * ms, Stopped: true}, 0, result.Fail)
	f("frozen", shared, long, 0, result.Fail)
	f("frozen with local nodes", result.Generator{SharedHost: true, LocalNodes: 3}, long, 0, result.Warn)
	f("frozen briefly", remote, result.Health{Paused: 3 * time.Second, LongestPause: 3 * time.Second}, 0, result.Warn)
	f("one short pause", remote, once, 0, "")
	f("one short pause with timeouts", remote, once, 8, result.Warn)
}

// After a pause beyond the end of the run, the lanes may finish before the collector runs again.
func TestTheCollectorAccountsForIntervalsMissedDuringAPause(t *testing.T) {
	d := start(t, Config{Workload: mixOf(t, "get:100"), Target: target.Null{}, ClosedLoopClients: 1})
	now := d.clock.Now()
	w := runWindow{start: now - 10*time.Second, measureFrom: now - 10*time.Second, end: now - 4*time.Second}
	var clock atomic.Int64
	clock.Store(int64(w.measureFrom + 1500*time.Millisecond))
	monitor := health.Start(func() time.Duration { return time.Duration(clock.Load()) })
	defer monitor.Close()
	clock.Store(int64(now))
	c := newCollector(d, &Report{}, w, monitor)
	done := make(chan struct{})
	close(done)
	c.collect(done)
	if got := c.report.Health.Paused; got.Round(100*time.Millisecond) != 4500*time.Millisecond {
		t.Errorf("paused for %v of the measured phase, want 4.5 s", got)
	}
	if rows := c.report.Series; len(rows) != 6 || rows[5].TSec != 5 {
		t.Errorf("series %+v, want seconds 0 to 5", rows)
	}
	if got := result.PausedDuring(c.report.Timeline, result.Span{Length: 6 * time.Second}, result.StallThreshold); got < 4400*time.Millisecond {
		t.Errorf("paused for %v, want 4.5 s", got)
	}
}

// silenceStart returns the second from which the summary of r has no success, or -1.
func silenceStart(r *Report) float64 {
	run := &result.Run{Series: r.Series, Summary: result.Summary{DurationSec: r.Duration.Seconds(), Generator: result.Generator{Shed: r.Shed}}}
	(&summary.Raw{Run: run, Totals: runstats.NewTotals(), Timeline: append([]result.TimelineRow{}, r.Timeline...)}).Summarize()
	return value(run.Summary.NoSuccessFromSec)
}
