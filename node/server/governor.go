package server

import (
	"context"
	"math"
	"sync"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/txn"
	"headroom/node/timer"
)

const (
	// sliceSpan sizes the slices of a rate-limited migration: one slice holds the bytes of this
	// time. A request that arrives during a slice waits for its end, so at a low rate many small
	// slices delay requests less than a few large ones.
	sliceSpan = 2 * time.Millisecond
	// The wake latency is sampled every wakeSampleBusy during a migration, and otherwise every
	// wakeSampleQuiet for its baseline.
	wakeSampleBusy  = 10 * time.Millisecond
	wakeSampleQuiet = 100 * time.Millisecond
)

// governor feeds the throttle with measurements. The chores own it.
type governor struct {
	throttle
	totals loadSample // the node's counters at the last adjustment; elapsed is its uptime
	wake   wakeSampler
}

// govern sets this node's migration rate, which the migrating namespaces share. It is the
// configured rate, or else the throttle's. govern reports whether any migration is running.
func (n *Node) govern(g *governor) bool {
	now, migrating := n.loadTotals(g)
	s := loadSample{
		elapsed:   now.elapsed - g.totals.elapsed,
		migrating: migrating > 0,
		sentBytes: now.sentBytes - g.totals.sentBytes,
		requests:  now.requests - g.totals.requests,
	}
	for i, l := range now.latencies {
		last := g.totals.latencies[i]
		s.latencies[i] = Timed{Count: l.Count - last.Count, SumNS: l.SumNS - last.SumNS}
	}
	g.totals = now

	rate, fixed := g.adjust(s), n.migrateRate.Load()
	switch {
	case fixed > 0:
		rate = float64(fixed)
		g.wake.setPeriod(0)
	case math.IsInf(rate, 1):
		rate = 0
		g.wake.setPeriod(0)
	case s.migrating:
		g.wake.setPeriod(wakeSampleBusy)
	default:
		g.wake.setPeriod(wakeSampleQuiet)
	}
	rate /= float64(max(migrating, 1))
	for _, ns := range n.namespaces {
		ns.SetPace(rate, int(math.Ceil(rate*sliceSpan.Seconds())))
	}
	return s.migrating
}

// loadTotals returns the node's counters since its start, and the number of migrating namespaces.
func (n *Node) loadTotals(g *governor) (totals loadSample, migrating int) {
	f := n.foreground()
	totals = loadSample{elapsed: time.Duration(n.mono()), requests: f.Requests,
		latencies: [...]Timed{writeLatency: f.Writes, readLatency: f.Reads, wakeLatency: g.wake.total()}}
	for _, ns := range n.namespaces {
		p := ns.Progress()
		totals.sentBytes += p.BytesMoved
		if p.Partitions > 0 {
			migrating++
		}
		ns.EachShard(func(st txn.Stats) { totals.requests += st.Replicas })
	}
	return totals, migrating
}

// wakeSampler measures how long an arriving request waits for a CPU. Its timer wakes a goroutine
// through the network poller, as a packet does.
type wakeSampler struct {
	timer *timer.Timer
	now   func() cluster.Instant

	mu     sync.Mutex      // guards all below
	period time.Duration   // the time between samples; zero stops the sampling
	due    cluster.Instant // when the timer expires; zero while it is not armed
	delays Timed           // all samples so far
}

// run takes samples until ctx ends.
func (w *wakeSampler) run(ctx context.Context) {
	context.AfterFunc(ctx, func() { w.timer.Close() })
	for w.timer.Wait() == nil && ctx.Err() == nil {
		now := w.now()
		w.mu.Lock()
		w.delays.Count++
		w.delays.SumNS += int64(max(now.Sub(w.due), 0))
		w.due = 0
		w.armLocked()
		w.mu.Unlock()
	}
}

// setPeriod sets the time between samples, from the next sample on. Zero stops the sampling, so
// that an idle node does not wake up for it.
func (w *wakeSampler) setPeriod(period time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.period = period
	w.armLocked()
}

func (w *wakeSampler) armLocked() {
	if w.due == 0 && w.period > 0 {
		w.due = w.now().Add(w.period)
		_ = w.timer.Arm(w.period) // fails when the node has ended
	}
}

// total returns the count and the sum of all samples so far.
func (w *wakeSampler) total() Timed {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.delays
}
