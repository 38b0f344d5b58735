package server

import (
	"math"
	"time"

	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/throttle"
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
	controller throttle.Controller
	totals     throttle.Sample // the node's counters at the last adjustment; Elapsed is its uptime
	wake       *throttle.WakeSampler
}

// govern sets this node's migration rate, which the migrating namespaces share. It is the
// configured rate, or else the throttle's. govern reports whether any migration is running.
func (n *Node) govern(g *governor) bool {
	now, migrating := n.loadTotals(g)
	s := throttle.Sample{
		Elapsed:   now.Elapsed - g.totals.Elapsed,
		Migrating: migrating > 0,
		SentBytes: now.SentBytes - g.totals.SentBytes,
		Requests:  now.Requests - g.totals.Requests,
	}
	for i, l := range now.Latencies {
		last := g.totals.Latencies[i]
		s.Latencies[i] = throttle.Timing{Count: l.Count - last.Count, SumNS: l.SumNS - last.SumNS}
	}
	g.totals = now

	rate, fixed := g.controller.Adjust(s), n.migrateRate.Load()
	switch {
	case fixed > 0:
		rate = float64(fixed)
		g.wake.SetPeriod(0)
	case math.IsInf(rate, 1):
		rate = 0
		g.wake.SetPeriod(0)
	case s.Migrating:
		g.wake.SetPeriod(wakeSampleBusy)
	default:
		g.wake.SetPeriod(wakeSampleQuiet)
	}
	rate /= float64(max(migrating, 1))
	for _, ns := range n.namespaces {
		ns.SetPace(rate, int(math.Ceil(rate*sliceSpan.Seconds())))
	}
	return s.Migrating
}

// loadTotals returns the node's counters since its start, and the number of migrating namespaces.
func (n *Node) loadTotals(g *governor) (totals throttle.Sample, migrating int) {
	f := n.foreground()
	totals = throttle.Sample{Elapsed: time.Duration(n.mono()), Requests: f.Requests}
	totals.Latencies[throttle.WriteLatency] = throttle.Timing(f.Writes)
	totals.Latencies[throttle.ReadLatency] = throttle.Timing(f.Reads)
	totals.Latencies[throttle.WakeLatency] = g.wake.Total()
	for _, ns := range n.namespaces {
		p := ns.Progress()
		totals.SentBytes += p.BytesMoved
		if p.Partitions > 0 {
			migrating++
		}
		ns.EachShard(func(st txn.Stats) { totals.Requests += st.Replicas })
	}
	return totals, migrating
}
