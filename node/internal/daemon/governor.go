package daemon

import (
	"math"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/txn"
)

const (
	// migrationSliceDuration sizes the slices of a rate-limited migration: one slice holds the bytes that the rate
	// allows in this time. A request that arrives during a slice waits until the slice ends, so at a low rate many
	// small slices delay requests less than a few large ones.
	migrationSliceDuration = 2 * time.Millisecond
	// The wake-up latency is sampled every busyWakeSampleInterval during a migration. Otherwise it is sampled every
	// idleWakeSampleInterval, to measure the baseline.
	busyWakeSampleInterval = 10 * time.Millisecond
	idleWakeSampleInterval = 100 * time.Millisecond
	// stallLogInterval is the interval between warnings about stalled migrations.
	stallLogInterval = time.Minute
)

// migrationGovernor holds the controller of the migration rate, and its measurements.
type migrationGovernor struct {
	*environment
	fixedRate atomic.Int64 // bytes per second; zero means adaptive
	rate      atomic.Int64 // the current limit in bytes per second, or zero

	// Only the periodic tasks use the remaining fields, under their lock.
	controller  throttle
	totals      loadSample // the node's counters at the last adjustment; Elapsed is its uptime
	wakeSampler *wakeSampler

	nextStallLogAt cluster.Instant // the earliest time of the next warning about stalled migrations
}

// adjustMigrationRate sets this node's migration rate, which the migrating namespaces share. It uses the configured
// rate if there is one, and otherwise the adaptive controller's rate. It reports whether any migration is running.
func (g *migrationGovernor) adjustMigrationRate() bool {
	totals, numMigrating := g.loadTotals()
	sample := loadSample{
		Elapsed:     totals.Elapsed - g.totals.Elapsed,
		Migrating:   numMigrating > 0,
		SentBytes:   totals.SentBytes - g.totals.SentBytes,
		HeldBytes:   totals.HeldBytes,
		RecordBytes: totals.RecordBytes,
		IsQueueing:  g.core.AreClientsQueueing(),
		Requests:    totals.Requests - g.totals.Requests,
	}
	for i, l := range totals.Latencies {
		last := g.totals.Latencies[i]
		sample.Latencies[i] = latencyTotal{Count: l.Count - last.Count, SumNS: l.SumNS - last.SumNS}
	}
	g.totals = totals
	if sample.Migrating {
		g.logStalledMigrations()
	}

	rate, fixed := g.controller.Adjust(sample), g.fixedRate.Load()
	switch {
	case fixed > 0:
		rate = float64(fixed)
		g.wakeSampler.SetPeriod(0)
	case math.IsInf(rate, 1):
		rate = 0 // zero means no limit
		g.wakeSampler.SetPeriod(0)
	case sample.Migrating:
		g.wakeSampler.SetPeriod(busyWakeSampleInterval)
	default:
		g.wakeSampler.SetPeriod(idleWakeSampleInterval)
	}

	g.rate.Store(int64(rate))
	rate /= float64(max(numMigrating, 1))
	for _, ns := range g.namespaces {
		ns.SetMigrationPace(rate, int(math.Ceil(rate*migrationSliceDuration.Seconds())), fixed == 0)
	}
	return sample.Migrating
}

// logStalledMigrations warns about each namespace with migrations that make no progress.
func (g *migrationGovernor) logStalledMigrations() {
	now := g.monotonicNow()
	if now < g.nextStallLogAt {
		return
	}

	for _, ns := range g.namespaces {
		if stall := ns.MigrationProgress().Stall; stall.Partitions > 0 {
			g.log.Warn("migration is making no progress", "namespace", ns.cfg.Name, "partitions", stall.Partitions, "oldest", stall.String())
			g.nextStallLogAt = now.Add(stallLogInterval)
		}
	}
}

// loadTotals returns the node's counters since its start, and the number of migrating namespaces.
func (g *migrationGovernor) loadTotals() (totals loadSample, migrating int) {
	f := g.namespaces.foregroundStats(g.id)
	totals = loadSample{Elapsed: time.Duration(g.monotonicNow()), Requests: f.Requests}
	totals.Latencies[writeLatency] = latencyTotal(f.Writes)
	totals.Latencies[readLatency] = latencyTotal(f.Reads)
	totals.Latencies[wakeLatency] = g.wakeSampler.Total()
	for _, ns := range g.namespaces {
		p := ns.MigrationProgress()
		totals.SentBytes += p.BytesMoved
		totals.HeldBytes += p.HeldBytes
		if p.PartitionsLeft > 0 {
			migrating++
			totals.RecordBytes = max(totals.RecordBytes, float64(p.HeldBytes)/float64(max(ns.store.Stats().Records, 1)))
		}
		ns.EachShardStats(func(st txn.Stats) { totals.Requests += st.ReplicaWrites })
	}
	return totals, migrating
}
