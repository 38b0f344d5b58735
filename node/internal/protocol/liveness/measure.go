package liveness

import (
	"slices"
	"time"

	"headroom/node/cluster"
)

// Most limits are numbers of heartbeat intervals, so that a wide-area cluster scales them with one setting.
const (
	// limitIntervals is the longest delay that is in time. A lease lasts four intervals and is renewed once per interval, so
	// a longer delay interrupts it.
	limitIntervals = 3
	// If heartbeats are later than visibleDelayIntervals, they will show the end of a link's trouble without any load.
	visibleDelayIntervals = limitIntervals - 1
	// maxLoss is the value of Link.Loss that counts like that delay. That estimate leaves out the ends of long gaps, so it
	// corresponds to a loss of 55 % of the packets.
	maxLoss = 0.5
	// maxLastingLoss is the same for Link.LastingLoss. From about that loss on, a connection now and then stalls for seconds.
	maxLastingLoss = 0.42
	// outlierFactor is how many times longer than the typical delay a late one must be.
	outlierFactor = 3
	// bucketIntervals is the late time that begins a probation. A single silence adds at most three intervals, because
	// package heartbeat then suspects the peer.
	bucketIntervals = 4
	// The bucket leaks at a quarter of the rate at which it fills, so a peer may be late a fifth of the time.
	// It leaks more slowly on probation, so that a peer near that limit does not come and go.
	leakDivisor          = 4
	probationLeakDivisor = 16

	// A gap of pauseIntervals between two checks is a pause, which is reported for pauseReportIntervals.
	pauseIntervals       = 2
	pauseReportIntervals = 30
)

func (c *Core) intervals(n time.Duration) time.Duration { return n * c.cfg.Interval }

// Limit returns the longest delay that is in time.
func (c *Core) Limit() time.Duration { return c.intervals(limitIntervals) }

// advanceTime returns the time for which the new measurements stand. That excludes a pause of this node, in which it has
// observed nothing.
func (c *Core) advanceTime(now cluster.Instant) time.Duration {
	elapsed := now.Sub(c.checkedAt)
	c.checkedAt = now
	if elapsed >= c.intervals(pauseIntervals) {
		c.pause, c.pausedAt = elapsed, now
		return 0
	}

	if now.Sub(c.pausedAt) > c.intervals(pauseReportIntervals) {
		c.pause = 0
	}
	return elapsed
}

// isStarved reports whether this node has lacked CPU time recently. On a machine that is busy, every process is late or silent
// now and then, and its disks seem slow. This node then blames no peer.
func (c *Core) isStarved() bool { return c.pause > 0 }

// measureLink sets the delay of the link with p. An outage is no delay: package heartbeat deals with it.
func (c *Core) measureLink(now cluster.Instant, p *peer) {
	if !p.heard {
		p.lateTime = 0
	}
	if !p.Works {
		p.failedAt = now
	}

	// A replica may wait for the running flush and its own before it acknowledges. Disks are compared separately.
	delay := max(c.heartbeatDelay(p), p.ackDelay-2*p.Report.DiskDelay, p.Report.AckDelay-2*c.diskDelay)
	p.linkDelay = min(delay, now.Sub(p.failedAt))

	// The finding lasts for a round trip, so that a peer near the limit does not come and go.
	longest := c.intervals(maxRoundTripIntervals)
	if p.roundTripAt(now) > longest && !c.isStarved() {
		p.blocksLeasesUntil = now.Add(longest)
	}
	if p.heard && p.Report.Pause > longest {
		p.outlastsWaitUntil = now.Add(relapseMemory)
	}
}

// roundTripAt returns the round trip of the link, or zero if it does not work. A peer that returns from an outage echoes a
// heartbeat from before it, so the result is at most the time since then.
func (p *peer) roundTripAt(now cluster.Instant) time.Duration {
	return min(p.RoundTrip, now.Sub(p.failedAt))
}

// heartbeatDelay returns the part of a link's delay that shows without load.
func (c *Core) heartbeatDelay(p *peer) time.Duration {
	echo := p.EchoAge - c.cfg.Interval // on average, the newest echo on an instant link is one interval old

	// A peer that pauses again and again serves only between its pauses, so more of each counts as late.
	if p.Report.Pause > 0 {
		echo = p.EchoAge
	}
	return max(echo, c.lossDelay(p))
}

// lossDelay returns the delay that the loss of p's packets counts as. Heartbeats are frequent enough to hide heavy loss, but a
// connection's retransmissions back off.
func (c *Core) lossDelay(p *peer) time.Duration {
	return time.Duration(max(p.Loss/maxLoss, p.LastingLoss/maxLastingLoss) * float64(c.Limit()))
}

// watchOwnLinks records when most of this node's links are slow.
func (c *Core) watchOwnLinks(now cluster.Instant) {
	heard, slow := 0, 0
	for _, p := range c.peers {
		if p.heard {
			heard++
		}
		if p.linkDelay > c.intervals(limitIntervals) {
			slow++
		}
	}
	if 2*slow > heard {
		c.slowLinksAt = now
	}
}

// MayBeSlow reports whether this node has recently had a reason to doubt itself, so that a missing reply proves nothing
// about its sender.
func (c *Core) MayBeSlow() bool {
	return c.isStarved() || (c.slowLinksAt != 0 && c.checkedAt.Sub(c.slowLinksAt) <= c.intervals(pauseReportIntervals))
}

// updateLateTime fills or drains the bucket of p.
func (c *Core) updateLateTime(now cluster.Instant, p *peer, elapsed time.Duration) {
	switch {
	case c.hasLateDisk(p) && !c.isStarved():
		p.cause, p.lastDelay = Disk, p.Report.DiskDelay
		p.isLateOnlyUnderLoad = false
	case c.hasLateLink(p) && !c.isStarved():
		p.cause, p.lastDelay = Network, p.linkDelay
		isLateWhenIdle := c.heartbeatDelay(p) > c.intervals(visibleDelayIntervals) || p.Report.Lossy
		p.isLateOnlyUnderLoad = !isLateWhenIdle && p.Report.DiskDelay == 0 && p.Report.Pause == 0
		if p.Report.Pause > 0 {
			p.cause = CPU
		}
	default:
		leaked := elapsed / leakDivisor
		if p.onProbation {
			leaked = elapsed / probationLeakDivisor
		}
		p.lateTime = max(p.lateTime-leaked, 0)
		return
	}
	p.lateTime = min(p.lateTime+elapsed, c.intervals(bucketIntervals))

	// A single late heartbeat does not start a long probation again.
	if p.lateTime > c.intervals(bucketIntervals)/2 && p.onProbation {
		p.troubleAt = now
		if p.isOnTrial {
			p.isOnTrial = false
			p.countDrop(now)
		}
	}
}

func (c *Core) hasLateDisk(p *peer) bool {
	if p.Report.DiskDelay <= c.Limit() {
		return false
	}
	return isOutlier(p.Report.DiskDelay, append(c.otherDiskDelays(p), c.diskDelay))
}

// otherDiskDelays returns the disk delays that the peers other than p report. p may be nil.
func (c *Core) otherDiskDelays(p *peer) (delays []time.Duration) {
	for _, q := range c.peers {
		if q != p && q.Works {
			delays = append(delays, q.Report.DiskDelay)
		}
	}
	return delays
}

func (c *Core) hasLateLink(p *peer) bool {
	if p.linkDelay <= c.Limit() {
		return false
	}
	var others []time.Duration
	for _, q := range c.peers {
		if q != p && q.Works {
			others = append(others, q.linkDelay)
		}
	}
	return isOutlier(p.linkDelay, others)
}

// isOutlier reports whether delay is much longer than most of the others, which it sorts. Without others, as for the only
// link in a cluster of two, nothing shows which end is slow.
func isOutlier(delay time.Duration, others []time.Duration) bool {
	slices.Sort(others)
	return len(others) > 0 && delay > outlierFactor*others[len(others)/2]
}
