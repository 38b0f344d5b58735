package member

import (
	"time"

	"headroom/node/cluster"
)

// SleepLimit is how far the wall clock may move against the monotonic clock before the lease is
// distrusted. The monotonic clock stops while the machine sleeps, so an expired lease would appear
// valid.
const SleepLimit = 50 * time.Millisecond

// renewLease publishes the lease's expiry. If the node has just regained its lease, the parked
// requests run immediately.
func (n *Node) renewLease() {
	until := n.ctl.hb.LeaseUntil(n.ctl.ms.View())
	now := n.host.Now()
	if n.ctl.ms.Frozen() || n.ctl.ended || n.problem.Load() != nil || n.withdrawn.Load() {
		until = 0
	}
	had := cluster.Instant(n.lease.Swap(int64(until)))
	if had > now || until <= now {
		return
	}
	n.noteServed(now)
	for _, s := range n.spaces {
		s.tick()
	}
}

// leaseAt returns the lease's expiry, given a simultaneous reading of both clocks. If the clocks
// have diverged, the machine may have slept, and leaseAt returns zero until the control plane has
// checked. A read that was in flight during the sleep is therefore not served.
func (n *Node) leaseAt(now cluster.Instant, wall int64) cluster.Instant {
	if d := wall - int64(now) - n.ahead.Load(); d > int64(SleepLimit) || d < -int64(SleepLimit) {
		return 0
	}
	return cluster.Instant(n.lease.Load())
}

// Awake accepts the current offset between the clocks as normal. Read the clocks first, then check
// whether the machine has slept. Call Awake if it has not, or after Resumed.
func (n *Node) Awake(now cluster.Instant, wall int64) { n.ahead.Store(wall - int64(now)) }
