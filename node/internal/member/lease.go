package member

import (
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/nodetime"
	"headroom/node/internal/protocol/txn"
)

// MaxClockDivergence is how far the wall clock may move against the monotonic clock before the lease is
// distrusted. The monotonic clock stops while the machine sleeps, so an expired lease would appear
// valid.
const MaxClockDivergence = 50 * time.Millisecond

// lease holds the time until which this node may serve. The control plane renews it (Node.renewLease), and every request
// reads it together with the clocks.
type lease struct {
	*env
	clock *nodetime.Clock

	leaseExpiry     atomic.Int64 // the cluster.Instant until which this node may serve
	ordinaryExpiry  atomic.Int64 // the same without wire.Liveness.ExtraLease
	wallClockOffset atomic.Int64 // nanoseconds by which the wall clock was ahead of the monotonic one at the last ResetSleepBaseline
}

// setLeaseExpiry publishes the expiry, and reports whether the node has a lease at now that it lacked before.
func (l *lease) setLeaseExpiry(now, until cluster.Instant) (regained bool) {
	previous := cluster.Instant(l.leaseExpiry.Swap(int64(until)))
	return previous <= now && now < until
}

// isLeasedAt reports whether the lease lasts beyond now. Unlike Now, it does not check whether the machine has slept.
func (l *lease) isLeasedAt(now cluster.Instant) bool {
	return cluster.Instant(l.leaseExpiry.Load()) > now
}

// hasOrdinaryLease reports whether the lease would be valid without the extra time that slow nodes get and grant. That time
// can outlast a restart of its grantor, which forgets the grant and may then give another View a majority.
func (l *lease) hasOrdinaryLease() bool {
	return cluster.Instant(l.ordinaryExpiry.Load()) > l.host.Now()
}

// DropLease releases the lease until the control plane renews it. It may be called from any goroutine, even while the
// control plane is stalled.
func (l *lease) DropLease() { l.leaseExpiry.Store(0) }

// Now reads the node's clocks once.
func (l *lease) Now() txn.ClockReading {
	now, wall := l.host.Clocks()
	return txn.ClockReading{Mono: now, WallMS: l.clock.NowMS(now), LeaseExpiry: l.leaseExpiryAt(now, wall)}
}

// leaseExpiryAt returns the lease's expiry, given a simultaneous reading of both clocks. If the clocks
// have diverged, the machine may have slept, and leaseExpiryAt returns zero until the control plane has
// checked. A read that was in flight during the sleep is therefore not served.
func (l *lease) leaseExpiryAt(now cluster.Instant, wall int64) cluster.Instant {
	divergence := time.Duration(wall - int64(now) - l.wallClockOffset.Load())
	if divergence > MaxClockDivergence || divergence < -MaxClockDivergence {
		return 0
	}
	return cluster.Instant(l.leaseExpiry.Load())
}

// ResetSleepBaseline records the current offset between the wall clock and the monotonic clock as the baseline for
// detecting sleep. The caller reads the clocks first, and then checks whether the machine has slept. If it
// has, the caller must call HandleResume before ResetSleepBaseline.
func (l *lease) ResetSleepBaseline(now cluster.Instant, wall int64) {
	l.wallClockOffset.Store(wall - int64(now))
}
