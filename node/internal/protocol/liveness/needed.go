package liveness

import (
	"time"

	"headroom/node/cluster"
)

// This file lets the cluster serve with a slow node that stays a member.

const (
	// A round trip of more than fastRoundTripIntervals is added to the lease. That includes up to one interval for which
	// the peer has held the echo. The addition is at most maxExtraLeaseIntervals, or shortExtraLeaseIntervals for a peer that may
	// soon be excluded, because the next View must wait for its lease.
	fastRoundTripIntervals   = 2
	shortExtraLeaseIntervals = 4
	maxExtraLeaseIntervals   = 100
	// A longer round trip than maxRoundTripIntervals interrupts even the longest lease, of every node.
	maxRoundTripIntervals = maxExtraLeaseIntervals + limitIntervals

	// slowJoinIntervals is the longest time that a healthy node takes to join a View.
	slowJoinIntervals = 50
)

// ExtraWait returns how much longer than usual node n may be silent, or take to reply in a View change. It is zero unless n
// or this node is slow but needed. A View without that node would last only until its next heartbeat, and each of its returns
// would stall all members.
func (c *Core) ExtraWait(n cluster.NodeID) time.Duration {
	if p := c.find(n); p != nil && (c.isWaitedFor || c.waitsFor(p)) {
		return c.intervals(maxExtraLeaseIntervals)
	}
	return 0
}

// waitsFor reports whether p is a needed node whose stalls are short enough to wait for.
func (c *Core) waitsFor(p *peer) bool { return p.isNeeded && c.checkedAt >= p.outlastsWaitUntil }

// areMostPeersWaiting reports whether most peers wait for this node. One peer's opinion is not enough: if a slow node could
// obtain the longest lease from all the others, its exclusion would have to wait for that.
func (c *Core) areMostPeersWaiting() bool {
	waiting, heard := c.countHeard(func(p *peer) bool { return p.Report.Needed })
	return 2*waiting > heard
}

// extraLeaseFor returns the time to add to the leases that this node grants to p. A lease counts from the start of the round
// trip that obtains it, so it would otherwise expire before it arrives.
func (c *Core) extraLeaseFor(now cluster.Instant, p *peer) time.Duration {
	// The peers need these grants to serve through this node's stalls. A lease ends with the shortest grant, so that
	// delays the failover of a peer only if no other member remains.
	if c.isWaitedFor {
		return c.intervals(maxExtraLeaseIntervals)
	}

	roundTrip := p.roundTripAt(now)
	if !p.Works || roundTrip <= c.intervals(fastRoundTripIntervals) {
		return 0
	}

	// If the votes have not excluded a peer soon after its probation began, it stays.
	stays := p.onProbation && now.Sub(p.probationBeganAt) > c.intervals(bucketIntervals)
	mayBeExcluded := p.lateTime > 0 && !stays
	if mayBeExcluded || c.pause >= roundTrip/2 { // after a pause, old echoes only look like a long round trip
		return min(roundTrip, c.intervals(shortExtraLeaseIntervals))
	}
	return min(roundTrip, c.intervals(maxExtraLeaseIntervals))
}
