package overload

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
)

// queueModel is a server that works on one request at a time, behind a Limit and a network.
type queueModel struct {
	limit     Limit
	random    *rand.Rand
	capacity  float64       // the requests that the server finishes per second
	roundTrip time.Duration // the latency that is added to the queue's delay

	now      cluster.Instant
	freeAt   cluster.Instant // when the server will have finished all admitted requests
	inFlight []modelRequest  // oldest first
}

type modelRequest struct{ sentAt, doneAt cluster.Instant }

// modelResult describes one period of a queueModel.
type modelResult struct {
	latencies  []time.Duration // of the finished requests
	rejected   int
	wasLimited bool
}

func (r *modelResult) p99() time.Duration {
	slices.Sort(r.latencies)
	return r.latencies[len(r.latencies)*99/100]
}

// logUniform returns a number between low and high, each order of magnitude being equally likely.
func logUniform(r *rand.Rand, low, high float64) float64 {
	return low * math.Pow(high/low, r.Float64())
}

// forRandomQueues runs f on queues of 200 to 5,000 requests a second, with round trips of 0.2 to 20 ms.
func forRandomQueues(t *testing.T, f func(t *testing.T, m *queueModel)) {
	for seed := range uint64(40) {
		m := &queueModel{random: rand.New(rand.NewPCG(seed, 143)), now: cluster.Instant(time.Hour)}
		m.capacity = logUniform(m.random, 200, 5000)
		m.roundTrip = time.Duration(logUniform(m.random, 200e3, 20e6))
		t.Run(fmt.Sprintf("seed %d, %.0f per s, %v", seed, m.capacity, m.roundTrip.Round(time.Microsecond)), func(t *testing.T) { f(t, m) })
	}
}

func (m *queueModel) submit(r *modelResult) {
	if !m.limit.Admits(m.now, len(m.inFlight)) {
		r.rejected++
		return
	}
	service := (0.5 + m.random.Float64()) / m.capacity
	m.freeAt = max(m.freeAt, m.now).Add(time.Duration(service * float64(time.Second)))
	m.inFlight = append(m.inFlight, modelRequest{sentAt: m.now, doneAt: m.freeAt.Add(m.roundTrip)})
}

func (m *queueModel) finishOldest(r *modelResult) {
	q := m.inFlight[0]
	m.now, m.inFlight = max(m.now, q.doneAt), m.inFlight[1:]
	m.limit.Update(m.now, One(m.now.Sub(q.sentAt), len(m.inFlight)))
	r.latencies = append(r.latencies, m.now.Sub(q.sentAt))
	r.wasLimited = r.wasLimited || m.limit.Max() > 0
}

// runOpenLoop offers load times the capacity, with random arrivals.
func (m *queueModel) runOpenLoop(load float64, length time.Duration) (r modelResult) {
	for end := m.now.Add(length); m.now < end; m.submit(&r) {
		next := m.now.Add(time.Duration(m.random.ExpFloat64() / (load * m.capacity) * float64(time.Second)))
		for len(m.inFlight) > 0 && m.inFlight[0].doneAt <= next {
			m.finishOldest(&r)
		}
		m.now = next
	}
	return r
}

// runClosedLoop keeps one request of each caller in flight.
func (m *queueModel) runClosedLoop(callers int, length time.Duration) (r modelResult) {
	for end := m.now.Add(length); m.now < end; m.finishOldest(&r) {
		for range callers - len(m.inFlight) {
			m.submit(&r)
		}
	}
	return r
}

// pause stops the server once it has finished the admitted requests.
func (m *queueModel) pause(d time.Duration) { m.freeAt = max(m.freeAt, m.now).Add(d) }

func TestAnOverloadKeepsTheGoodputAndAShortDelay(t *testing.T) {
	forRandomQueues(t, func(t *testing.T, m *queueModel) {
		load := logUniform(m.random, 1.2, 10)
		m.runOpenLoop(0.5, time.Second)
		onset := m.runOpenLoop(load, 4*time.Second)
		settled := m.runOpenLoop(load, 6*time.Second)

		if goodput := float64(len(onset.latencies)+len(settled.latencies)) / 10 / m.capacity; goodput < 0.9 {
			t.Errorf("load %.1f: the goodput is %.2f of the capacity, want at least 0.9", load, goodput)
		}
		if got := settled.p99(); got >= 250*time.Millisecond {
			t.Errorf("load %.1f: the p99 is %v, want less than 250 ms", load, got)
		}
	})
}

// The delay of an overload must not become the normal latency, or the queue would grow step by step.
func TestTheDelayStaysShortInALongOverload(t *testing.T) {
	m := &queueModel{random: rand.New(rand.NewPCG(1, 2)), capacity: 500, roundTrip: time.Millisecond}
	m.runOpenLoop(0.5, time.Second)
	m.runOpenLoop(2, 10*time.Minute)
	if r := m.runOpenLoop(2, 5*time.Second); r.p99() >= 250*time.Millisecond {
		t.Errorf("the p99 is %v after ten minutes, want less than 250 ms", r.p99())
	}
}

func TestTheLimitEndsAfterTheLoadFalls(t *testing.T) {
	forRandomQueues(t, func(t *testing.T, m *queueModel) {
		m.runOpenLoop(0.5, time.Second)
		if r := m.runOpenLoop(logUniform(m.random, 1.2, 10), 5*time.Second); !r.wasLimited {
			t.Fatal("the overload has set no limit")
		}

		load := 0.3 + 0.6*m.random.Float64()
		m.runOpenLoop(load, 2*time.Second)
		if r := m.runOpenLoop(load, 3*time.Second); r.rejected > 0 {
			t.Errorf("load %.2f: %d requests are rejected 2 s after the overload", load, r.rejected)
		}
		if got := m.limit.Max(); got != 0 {
			t.Errorf("load %.2f: the limit is %d after 5 s, want none", load, got)
		}
	})
}

func TestALimitDoesNotOutlastAnIdlePeriod(t *testing.T) {
	m := &queueModel{random: rand.New(rand.NewPCG(1, 2)), capacity: 500, roundTrip: time.Millisecond}
	m.runOpenLoop(0.5, time.Second)
	m.runOpenLoop(2, 5*time.Second)
	if m.limit.Admits(m.now, 10_000) {
		t.Error("a long queue is admitted during the overload")
	}
	if !m.limit.Admits(m.now.Add(5*time.Second), 10_000) {
		t.Error("a long queue is rejected 5 s after the last request")
	}
}

func TestALoadThatFitsGetsNoLimit(t *testing.T) {
	f := func(name string, run func(m *queueModel, load float64) modelResult) {
		t.Run(name, func(t *testing.T) {
			forRandomQueues(t, func(t *testing.T, m *queueModel) {
				load := 0.1 + 0.7*m.random.Float64()
				if r := run(m, load); r.wasLimited {
					t.Errorf("load %.2f: a limit is set, and rejects %d requests", load, r.rejected)
				}
			})
		})
	}

	f("long steady latency", func(m *queueModel, load float64) modelResult {
		m.roundTrip = time.Duration(logUniform(m.random, 50e6, 1500e6))
		return m.runOpenLoop(load, 10*time.Second)
	})
	f("step in latency", func(m *queueModel, load float64) modelResult {
		m.runOpenLoop(load, 2*time.Second)
		m.roundTrip += time.Duration(logUniform(m.random, 20e6, 800e6))
		return m.runOpenLoop(load, 10*time.Second)
	})
	f("pause", func(m *queueModel, load float64) modelResult {
		m.runOpenLoop(load, 2*time.Second)
		m.pause(time.Duration(logUniform(m.random, 50e6, 900e6)))
		return m.runOpenLoop(load, 10*time.Second)
	})
	f("closed loop", func(m *queueModel, load float64) modelResult {
		m.runOpenLoop(load, 2*time.Second)
		wait := logUniform(m.random, 0.01, 0.8) // in seconds
		return m.runClosedLoop(int(wait*m.capacity), 10*time.Second)
	})
}

func TestRejectionsOfALaterQueueShrinkTheLimit(t *testing.T) {
	var l Limit
	for ms := range 1000 {
		l.Update(cluster.Instant(ms)*1e6, Sample{Rejected: 1, Waiting: 1000})
	}
	if got := l.Max(); got == 0 || got > 100 {
		t.Errorf("the limit is %d after a second of rejections with 1,000 in flight, want 1 to 100", got)
	}
}

func TestTheNormalLatencyIsTheLowest(t *testing.T) {
	var l Limit
	for i, ms := range []time.Duration{8, 5, 50, 9} {
		l.Update(cluster.Instant(i), One(ms*time.Millisecond, 1))
	}
	if got := l.Normal(); got != 5*time.Millisecond {
		t.Errorf("Normal = %v, want 5ms", got)
	}
}

func TestASteadyQueueGetsALimitOnlyIfMostRequestsExpire(t *testing.T) {
	for expired, wantsLimit := range map[int]bool{0: false, 4: false, 6: true} {
		var l Limit
		l.Update(cluster.Instant(checkInterval), Sample{Done: 10, Expired: expired, MinLatency: Target, SumLatency: 10 * Target, Waiting: 10})
		if hasLimit := l.Max() > 0; hasLimit != wantsLimit {
			t.Errorf("after %d of 10 requests have expired, the limit is %d", expired, l.Max())
		}
	}
}

func TestASteadyQueueIsLimitedOnRequestOnlyIfItIsLate(t *testing.T) {
	f := func(delay time.Duration, wantLimit bool) {
		t.Helper()
		l, now := Limit{IsClient: true}, cluster.Instant(time.Hour)
		l.Update(now, One(time.Millisecond, 0))
		for range 1000 {
			now = now.Add(time.Millisecond)
			l.Update(now, One(time.Millisecond+delay, 300))
		}
		if l.Max() > 0 {
			t.Fatalf("delay %v: a steady queue has a limit without a request", delay)
		}

		l.LimitIfLate(now)
		if got := l.Max() > 0; got != wantLimit {
			t.Errorf("delay %v: the limit is %d, want a limit: %v", delay, l.Max(), wantLimit)
		}
	}
	f(Target/4, false)
	f(3*Target, true)
}
