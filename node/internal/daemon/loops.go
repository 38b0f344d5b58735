package daemon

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
func (ns *namespace) runMigrations(ctx context.Context) {
	contention.Label()
	idle := time.NewTimer(time.Hour)
	defer idle.Stop()
	for ctx.Err() == nil {
		busy, deadline := ns.TickMigration(ns.monotonicNow())
		if busy {
			timer.Yield()
			runtime.Gosched()
			continue
		}
		wait := time.Hour
		if deadline != cluster.Never {
			wait = max(deadline.Sub(ns.monotonicNow()), time.Millisecond)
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

// mapPusher holds the requests to send the partition map to clients.
type mapPusher struct {
	*environment
	gateways *gatewaySet
	governor *migrationGovernor

	soon chan struct{} // capacity 1: clients need a new partition map
	now  chan struct{} // capacity 1: clients need a new partition map immediately
}

// run sends the partition map to every client when it changes, until ctx ends.
func (p *mapPusher) run(ctx context.Context) {
	delay := member.MapPushDelay
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.now:
		case <-p.soon:
			select {
			case <-ctx.Done():
				return
			case <-p.now:
			case <-time.After(delay):
			}
		}
		delay = p.delayAfter(p.core.PushMap())
		p.gateways.aerospike.Refresh()
		p.gateways.redis.Refresh()
	}
}

// maxMapPushDelay limits how long clients keep an outdated map. Nodes forward their requests meanwhile.
const maxMapPushDelay = 5 * time.Second

// delayAfter returns the delay of the next push, so that the maps take no more bandwidth than the migration that changes them.
func (p *mapPusher) delayAfter(pushedBytes int) time.Duration {
	rate := p.governor.rate.Load()
	if rate == 0 {
		return member.MapPushDelay
	}
	return min(max(time.Duration(pushedBytes)*time.Second/time.Duration(rate), member.MapPushDelay), maxMapPushDelay)
}
