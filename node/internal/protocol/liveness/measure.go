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
	// maxLoss is the fraction of lost packets that counts like that delay.
	maxLoss = 0.55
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

	// The time between two probes of the disks doubles from one interval to maxProbeGapIntervals. A single slow sync is thus
	// soon forgotten, and a slow disk gets little extra work.
	maxProbeGapIntervals = 20

	// A round trip of more than fastRoundTripIntervals is added to the lease. That includes up to one interval for which
	// the peer has held the echo. The addition is at most maxExtraLeaseIntervals, or shortExtraLeaseIntervals for a peer that may
	// soon be excluded, because the next View must wait for its lease.
	fastRoundTripIntervals   = 2
	shortExtraLeaseIntervals = 4
	maxExtraLeaseIntervals   = 100
	// A longer round trip than maxRoundTripIntervals interrupts even the longest lease, of every node.
	maxRoundTripIntervals = maxExtraLeaseIntervals + limitIntervals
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

	delay := max(c.heartbeatDelay(p), p.ackDelay, p.Report.AckDelay)
	p.linkDelay = min(delay, now.Sub(p.failedAt))

	// The finding lasts for a round trip, so that a peer near the limit does not come and go.
	if longest := c.intervals(maxRoundTripIntervals); p.roundTripAt(now) > longest && !c.isStarved() {
		p.blocksLeasesUntil = now.Add(longest)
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
	return max(echo, c.lossDelay(p))
}

// lossDelay returns the delay that the loss of p's packets counts as. Heartbeats are frequent enough to hide heavy loss, but a
// connection's retransmissions back off.
func (c *Core) lossDelay(p *peer) time.Duration {
	return time.Duration(p.Loss / maxLoss * float64(c.Limit()))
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
		p.isLateOnlyUnderLoad = c.heartbeatDelay(p) <= c.intervals(limitIntervals-1) && p.Report.DiskDelay == 0 && p.Report.Pause == 0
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
		if q != p && q.Works && q.Report.Present {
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

// extraLeaseFor returns the time to add to the leases that this node grants to p. A lease counts from the start of the round
// trip that obtains it, so it would otherwise expire before it arrives.
func (c *Core) extraLeaseFor(now cluster.Instant, p *peer) time.Duration {
	roundTrip := p.roundTripAt(now)
	if !p.Works || !p.Report.Present || roundTrip <= c.intervals(fastRoundTripIntervals) {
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

// probeSchedule spaces the probes of this node's disks.
type probeSchedule struct {
	gap       time.Duration   // the time between the last probe and the next; zero while no probes are needed
	idleSince cluster.Instant // when the disks last had work

	commitIsLate bool // see Measurements.CommitIsLate
}

// ShouldProbeDisks reports whether the caller must now begin to time a write to the data directory and a request to each
// device. isBusy means that the last probe or a View is still being stored. Call it after Check.
func (c *Core) ShouldProbeDisks(now cluster.Instant, isBusy bool) bool {
	// The probes begin before a delay counts as late, so that their results arrive in time for the comparison. A slow
	// acknowledgement may be a replica that waits for its device.
	threshold := c.Limit() / 2
	isSlow := func(p *peer) bool {
		return p.Works && (p.Report.DiskDelay > threshold || max(p.ackDelay, p.Report.AckDelay) > 2*threshold)
	}

	// If shared storage stalls, the node that probes first must not be compared with the others' earlier results.
	isPullingAhead := func(p *peer) bool {
		return p.Works && !p.onProbation && p.Report.DiskDelay > max(c.Limit(), c.diskDelay*outlierFactor/2)
	}

	s := &c.probes
	if slices.ContainsFunc(c.peers, isPullingAhead) {
		s.gap = min(s.gap, c.cfg.Interval)
	}

	switch {
	case c.diskDelay <= threshold && !s.commitIsLate && !slices.ContainsFunc(c.peers, isSlow):
		s.gap = 0
	case isBusy:
		s.idleSince = now
	case now.Sub(s.idleSince) >= s.gap:
		s.gap = min(max(2*s.gap, c.cfg.Interval), c.intervals(maxProbeGapIntervals))
		s.idleSince = now
		return true
	}
	return false
}
