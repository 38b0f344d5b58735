package member

import (
	"time"

	"headroom/node/cluster"
)

// MaxClockDivergence is how far the wall clock may move against the monotonic clock before the lease is
// distrusted. The monotonic clock stops while the machine sleeps, so an expired lease would appear
// valid.
const MaxClockDivergence = 50 * time.Millisecond

// renewLease publishes the lease's expiry. If the node has just regained its lease, the parked
// requests run immediately.
func (n *Node) renewLease() {
	until := n.control.heartbeat.LeaseExpiry(n.control.membership.View())
	now := n.host.Now()
	isOutOfService := n.withdrawn.Load() || n.Records()[n.id].IsRemoved() || !n.control.liveness.MayServe(now)
	isOutOfService = isOutOfService || now < n.records.disputedUntil
	if n.control.membership.Frozen() || n.control.saidGoodbye || n.fatalProblem.Load() != nil || isOutOfService {
		until = 0
	}

	previous := cluster.Instant(n.leaseExpiry.Swap(int64(until)))
	regained := previous <= now && now < until
	if !regained {
		return
	}

	n.recordServingTime(now)
	for _, ns := range n.namespaces {
		ns.tickShards(nil)
	}
}

// leaseExpiryAt returns the lease's expiry, given a simultaneous reading of both clocks. If the clocks
// have diverged, the machine may have slept, and leaseExpiryAt returns zero until the control plane has
// checked. A read that was in flight during the sleep is therefore not served.
func (n *Node) leaseExpiryAt(now cluster.Instant, wall int64) cluster.Instant {
	divergence := time.Duration(wall - int64(now) - n.wallClockOffset.Load())
	if divergence > MaxClockDivergence || divergence < -MaxClockDivergence {
		return 0
	}
	return cluster.Instant(n.leaseExpiry.Load())
}

// ResetSleepBaseline records the current offset between the wall clock and the monotonic clock as the baseline for
// detecting sleep. The caller reads the clocks first, and then checks whether the machine has slept. If it
// has, the caller must call HandleResume before ResetSleepBaseline.
func (n *Node) ResetSleepBaseline(now cluster.Instant, wall int64) {
	n.wallClockOffset.Store(wall - int64(now))
}
