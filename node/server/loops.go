package server

import (
	"context"
	"runtime"
	"time"

	"headroom/node/cluster"
	"headroom/node/contention"
	"headroom/node/internal/member"
	"headroom/node/timer"
)

// runMigrations runs a namespace's migration core until ctx ends. Each call of TickMigration holds
// the lock for less than 1 ms. The loop yields between calls, so that requests have priority.
func (n *Node) runMigrations(ctx context.Context, ns *namespace) {
	contention.Label()
	idle := time.NewTimer(time.Hour)
	defer idle.Stop()
	for ctx.Err() == nil {
		busy, deadline := ns.TickMigration(n.monotonicNow())
		if busy {
			timer.Yield()
			runtime.Gosched()
			continue
		}
		wait := time.Hour
		if deadline != cluster.Never {
			wait = max(deadline.Sub(n.monotonicNow()), time.Millisecond)
		}
		idle.Reset(wait)
		select {
		case <-ctx.Done():
		case <-ns.wakeMigration:
		case <-idle.C:
		}
	}
}

const (
	// parallelMigrationCores is the minimum number of cores at which migrations copy records outside the migration
	// lock. On a smaller machine, the additional handoffs would only take CPU time from requests.
	parallelMigrationCores = 8
	// migrationCopiers is the number of goroutines that read records from memory for a parallel migration.
	migrationCopiers = 8
)

// copyRecords reads in-memory records on behalf of a parallel migration, until ctx ends.
func (ns *namespace) copyRecords(ctx context.Context) {
	contention.Label()
	for {
		select {
		case <-ctx.Done():
			return
		case f := <-ns.migrationReads:
			f.Read()
			f.Done()
		}
	}
}

// runEvery calls f each period until ctx ends.
func runEvery(ctx context.Context, period time.Duration, f func()) {
	t := time.NewTicker(period)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			f()
		}
	}
}

// pushPartitionMaps sends the partition map to every client when it changes, until ctx ends.
func (n *Node) pushPartitionMaps(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.pushMapNow:
		case <-n.pushMapSoon:
			select {
			case <-ctx.Done():
				return
			case <-n.pushMapNow:
			case <-time.After(member.MapPushDelay):
			}
		}
		n.core.PushMap()
		n.gateway.Refresh()
		n.redisGateway.Refresh()
	}
}
