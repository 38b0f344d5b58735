package daemon

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"
)

// minMigrationRate is the floor of a node with little data.
const minMigrationRate = 2.5 * (1 << 20)

// modelNode is a node whose latencies are a function of its migration rate.
type modelNode struct {
	throttle
	capacity float64 // the bytes per second that it sends without a limit
	held     int64   // the bytes of its replicas
	requests uint64  // per interval
	// Clients wait in a queue while the node sends more than queuesAbove, unless that is zero.
	queuesAbove float64
	recordBytes float64
	// latency returns one of the latencies while the node sends at a rate; zero means no samples.
	latency func(kind int, sent float64) time.Duration
}

// run simulates some seconds, and returns the mean rate at which the node sent.
func (m *modelNode) run(seconds int, migrating bool) (mean float64) {
	steps := seconds * int(time.Second/throttleInterval)
	for range steps {
		s, sent := loadSample{Elapsed: throttleInterval, Migrating: migrating, Requests: m.requests, HeldBytes: m.held}, 0.0
		if migrating {
			sent = min(m.rate, m.capacity)
		}
		s.SentBytes = uint64(sent * throttleInterval.Seconds())
		s.RecordBytes = m.recordBytes
		s.IsQueueing = m.queuesAbove > 0 && sent > m.queuesAbove
		for kind := range s.Latencies {
			if d := m.latency(kind, sent); d > 0 {
				s.Latencies[kind] = latencyTotal{Count: 10, SumNS: 10 * int64(d)}
			}
		}
		m.Adjust(s)
		mean += sent / float64(steps)
	}
	return mean
}

func constantLatency(d time.Duration) func(int, float64) time.Duration {
	return func(int, float64) time.Duration { return d }
}

func TestWithoutClientsMigrationIsNotLimitedHoweverBusyTheMachineIs(t *testing.T) {
	m := modelNode{capacity: 100e6, latency: constantLatency(50 * time.Microsecond)}
	m.run(1, false)
	m.latency = constantLatency(20 * time.Millisecond)
	if got := m.run(1, true); got < 0.99*m.capacity {
		t.Errorf("%.0f B/s in the first second, want %.0f", got, m.capacity)
	}
	for i := range 100 { // a health check five times a second
		if got := m.Adjust(loadSample{Elapsed: throttleInterval, Migrating: true, Requests: uint64(i % 2)}); !math.IsInf(got, 1) {
			t.Fatalf("health checks limit the rate to %.0f B/s", got)
		}
	}
}

func TestUnaffectedClientsDoNotHoldMigrationBack(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	m := modelNode{capacity: 100e6, requests: 100, latency: func(int, float64) time.Duration {
		return 2*time.Millisecond + time.Duration(random.Int64N(int64(400*time.Microsecond))) // always late, and noisy
	}}
	m.run(5, false)
	if got := m.run(1, true); got > 2*minMigrationRate {
		t.Errorf("%.0f B/s in the first second, want a start near the floor", got)
	}
	m.run(5, true)
	if got := m.run(5, true); got < 0.95*m.capacity {
		t.Errorf("%.0f B/s after six seconds, want about %.0f", got, m.capacity)
	}
}

// Each latency alone must hold the rate near the point at which it begins to rise.
func TestTheRateSettlesWhereClientsBeginToSuffer(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		affected, knee := random.IntN(numLatencies), 5e6+random.Float64()*300e6
		quiet := time.Duration(200+random.IntN(50_000)) * time.Microsecond
		var sum time.Duration
		m := modelNode{capacity: 1e9, requests: 100, latency: func(kind int, sent float64) time.Duration {
			if kind != affected {
				return 0
			}
			d := time.Duration(float64(quiet) * (0.95 + 0.1*random.Float64()) * max(1, math.Pow(sent/knee, 3)))
			sum += d
			return d
		}}
		m.run(5, false)
		m.run(10, true)
		sum = 0
		rate := m.run(60, true)
		if mean := sum / 600; rate < 0.7*knee || mean > quiet*3/2 {
			t.Errorf("seed %d: %.0f B/s with a knee at %.0f; latency %v, and %v before", seed, rate, knee, mean, quiet)
		}
	}
}

func TestClientsThatArriveDuringAMigrationAreProtectedAndReleaseItWhenTheyLeave(t *testing.T) {
	m := modelNode{capacity: 100e6, latency: constantLatency(0)}
	m.run(5, true)
	m.requests, m.latency = 100, func(_ int, sent float64) time.Duration {
		return time.Duration(float64(300*time.Microsecond) * max(1, sent/20e6))
	}
	m.run(1, true)
	if got := m.run(30, true); got > 30e6 || got < 14e6 {
		t.Errorf("%.0f B/s with clients that suffer above 20 MB/s", got)
	}
	m.requests, m.latency = 0, constantLatency(0)
	m.run(1, true)
	if got := m.run(1, true); got < 0.99*m.capacity {
		t.Errorf("%.0f B/s after the clients left, want %.0f", got, m.capacity)
	}
}

func TestALatencyThatMigrationDoesNotCauseBecomesTheBaseline(t *testing.T) {
	m := modelNode{capacity: 100e6, requests: 100, latency: constantLatency(300 * time.Microsecond)}
	m.run(5, false)
	m.latency = constantLatency(3 * time.Millisecond) // the clients of the lost node have arrived
	if got := m.run(2, true); got <= 0 || got > minMigrationRate {
		t.Errorf("%.0f B/s while clients suffer, want at most the floor", got)
	}
	m.run(15, true)
	if got := m.run(1, true); got < 0.95*m.capacity {
		t.Errorf("%.0f B/s, although a lower rate does not help the clients", got)
	}
}

func TestTheFloorSendsALargeNodesDataInSixHours(t *testing.T) {
	m := modelNode{capacity: 1e9, held: 1296e9, requests: 100, latency: constantLatency(300 * time.Microsecond)}
	m.run(5, false)
	m.latency = constantLatency(3 * time.Millisecond)
	if got := m.run(2, true); math.Abs(got-60e6) > 1 {
		t.Errorf("%.0f B/s while clients suffer, want 60 MB/s", got)
	}
}

// harmfulLatency rises with any migration, so that the rate stays at its floor.
func harmfulLatency(_ int, sent float64) time.Duration {
	return time.Duration(float64(300*time.Microsecond) * (1 + sent/1e3))
}

func TestTheFloorBeginsLowAndRisesWhileNoClientQueues(t *testing.T) {
	m := modelNode{capacity: 100e6, requests: 100, latency: harmfulLatency}
	for migration := range 2 {
		m.run(5, false)
		if m.rate > minMigrationRate/10 {
			t.Errorf("migration %d begins at %.0f B/s, want a small part of the floor", migration, m.rate)
		}
		m.run(3, true)
		if got := m.run(1, true); got < 0.99*minMigrationRate {
			t.Errorf("migration %d: %.0f B/s after 3 s, want at least the floor", migration, got)
		}
	}
}

func TestMigrationYieldsBelowTheFloorWhileClientsQueue(t *testing.T) {
	m := modelNode{capacity: 100e6, requests: 100, queuesAbove: 400e3, latency: constantLatency(time.Millisecond)}
	m.run(5, false)
	m.run(3, true)
	if got := m.run(10, true); got < m.queuesAbove/2 || got > m.queuesAbove {
		t.Errorf("%.0f B/s, want most of the spare %.0f", got, m.queuesAbove)
	}

	m.queuesAbove = 0
	m.run(5, true)
	if got := m.run(1, true); got < 0.99*minMigrationRate {
		t.Errorf("%.0f B/s when the queues have been empty for 5 s, want at least the floor", got)
	}
}

func TestMigrationKeepsAShareInALastingOverload(t *testing.T) {
	f := func(name string, m modelNode, want float64) {
		t.Helper()
		m.capacity, m.queuesAbove, m.latency = 1e9, 1, constantLatency(100*time.Millisecond)
		m.run(5, false)
		m.run(2, true)
		if got := m.run(5, true); got < 0.99*want || got > 4*want {
			t.Errorf("%s: %.0f B/s, want %.0f or somewhat more", name, got, want)
		}
	}
	f("few requests", modelNode{requests: 10, recordBytes: 100}, 16<<10)
	f("one record for 100 requests", modelNode{requests: 4000, recordBytes: 1000}, 400e3)
	f("a full copy in six hours", modelNode{requests: 10, recordBytes: 100, held: 1296e9}, 60e6)
}

// A busy machine or a bulk load delays clients whatever migration does, and must not keep the cluster under-replicated for hours.
func TestMigrationRegainsItsFloorIfYieldingDoesNotHelp(t *testing.T) {
	m := modelNode{capacity: 1e9, requests: 10, recordBytes: 100, queuesAbove: 1, latency: constantLatency(100 * time.Millisecond)}
	m.run(5, false)
	m.run(75, true)
	if got := m.run(5, true); got < 0.95*minMigrationRate {
		t.Errorf("%.0f B/s after 75 s, want about %.0f", got, float64(minMigrationRate))
	}

	m.run(1, false)
	m.queuesAbove = 60e3
	m.run(600, true)
	if got := m.run(10, true); got > m.queuesAbove {
		t.Errorf("%.0f B/s in the next migration, want at most the spare %.0f", got, m.queuesAbove)
	}
}

func TestAFailoverStallDoesNotRaiseTheBaseline(t *testing.T) {
	var l latencyTracker
	for range 50 {
		l.add(latencyTotal{Count: 10, SumNS: int64(10 * time.Millisecond)}, throttleInterval, true)
	}
	l.add(latencyTotal{Count: 10, SumNS: int64(2 * time.Second)}, throttleInterval, true)
	l.add(latencyTotal{Count: 10, SumNS: int64(20 * time.Millisecond)}, throttleInterval, false)
	if l.excessOverBaseline <= 1 {
		t.Errorf("twice the usual latency uses %.2f of the tolerance, with a baseline of %v", l.excessOverBaseline, l.baseline)
	}
}

func TestTheBaselineOfABulkLoadIsSoonForgotten(t *testing.T) {
	m := modelNode{capacity: 100e6, requests: 100, latency: constantLatency(50 * time.Millisecond)}
	m.run(10, false)
	m.latency = func(_ int, sent float64) time.Duration {
		return time.Duration(float64(300*time.Microsecond) * max(1, sent/10e6))
	}
	m.run(2, false)
	if got := m.run(10, true); got > 15e6 {
		t.Errorf("%.0f B/s with clients that suffer above 10 MB/s", got)
	}
}
