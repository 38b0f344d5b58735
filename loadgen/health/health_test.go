package health

import (
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"headroom/loadgen/result"
)

const ms = time.Millisecond

func TestMonitorCountsEveryPause(t *testing.T) {
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 0))
		var now, throttled time.Duration
		m := newMonitor(func() time.Duration { return now }, func() time.Duration { return throttled })
		var got, want result.Health
		for range 3 * maxRecentPauses {
			from, pause := now, time.Duration(0)
			now += wakeInterval
			if r.IntN(4) > 0 {
				pause = minPause + time.Duration(r.Int64N(int64(300*ms)))
				now += pause
				throttled += pause / 2
				want.Add(result.Health{Pauses: 1, Paused: pause, LongestPause: pause, Throttled: pause / 2})
			}
			if during := m.PausedDuring(result.Span{At: from, Length: now - from}); during != pause {
				t.Fatalf("seed %d: PausedDuring = %v, want %v", seed, during, pause)
			}
			if r.IntN(50) == 0 {
				got.Add(m.TakeReading())
			}
		}
		got.Add(m.TakeReading())
		if got != want {
			t.Errorf("seed %d: readings add up to %+v, want %+v", seed, got, want)
		}
	}
}

func TestMonitorSeesSIGCONT(t *testing.T) {
	start := time.Now()
	m := Start(func() time.Duration { return time.Since(start) })
	defer m.Close()
	if err := syscall.Kill(syscall.Getpid(), syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	for !m.TakeReading().Stopped {
		if time.Since(start) > time.Minute {
			t.Fatal("the signal was not noticed")
		}
		time.Sleep(ms)
	}
}

func TestPausesAreClassifiedBySeverityAndCause(t *testing.T) {
	f := func(h result.Health, latency time.Duration, state State, cause Cause) {
		t.Helper()
		if a := Assess(h, 200*time.Second, latency); a.State != state || a.Cause != cause {
			t.Errorf("Assess(%+v, %v) = state %d, cause %d; want %d, %d", h, latency, a.State, a.Cause, state, cause)
		}
	}
	f(result.Health{}, ms, Healthy, Starved)
	f(result.Health{Paused: 1900 * ms, LongestPause: 50 * ms}, ms, Healthy, Starved)
	f(result.Health{Paused: 2100 * ms, LongestPause: 50 * ms}, ms, Disturbed, Starved)
	f(result.Health{Paused: 1100 * ms, LongestPause: 1100 * ms, Stopped: true}, ms, Disturbed, Stopped)
	f(result.Health{Paused: 21 * time.Second, LongestPause: 9 * ms}, ms, GeneratorLimited, Starved)
	f(result.Health{Paused: 21 * time.Second, LongestPause: 9 * ms}, 100*ms, Healthy, Starved)
	f(result.Health{Throttled: 21 * time.Second}, 100*ms, GeneratorLimited, Throttled) // only the workers' cores were throttled
}
