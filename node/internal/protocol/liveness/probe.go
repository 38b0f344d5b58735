package liveness

import (
	"slices"
	"time"

	"headroom/node/cluster"
)

// An idle disk or link looks fast. This file decides when the caller gives them work, so that they can be measured.

const (
	// The time between two probes of the disks doubles from one interval to maxProbeGapIntervals. A single slow sync is thus
	// soon forgotten, and a slow disk gets little extra work.
	maxProbeGapIntervals = 20

	// Two probes of a link are at least linkProbeGapIntervals apart. A peer is probed at most returnProbeIntervals before its
	// probation ends, which leaves time to find it late.
	linkProbeGapIntervals = 100
	returnProbeIntervals  = 10
)

// probeSchedule spaces the probes of this node's disks.
type probeSchedule struct {
	gap       time.Duration   // the time between the last probe and the next; zero while no probes are needed
	idleSince cluster.Instant // when the disks last had work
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
	case c.diskDelay <= threshold && !slices.ContainsFunc(c.peers, isSlow):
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

// linkProbe is the last probe of a link. Another link is probed with it, so that an idle link does not pass for a fast one.
type linkProbe struct {
	activeAt       cluster.Instant // when the probe was last sent or unanswered, or zero
	reference      cluster.NodeID  // the other peer, or zero once the probe has been answered
	referenceDelay time.Duration
}

// update returns the age of the probe of node n if that is late compared with its reference, and otherwise zero.
func (lp *linkProbe) update(now cluster.Instant, n cluster.NodeID, ages map[cluster.NodeID]time.Duration) time.Duration {
	age, isUnanswered := ages[n]
	if !isUnanswered || lp.reference == 0 {
		lp.reference = 0
		return 0
	}

	lp.activeAt = now
	lp.referenceDelay = max(lp.referenceDelay, ages[lp.reference])
	if age <= outlierFactor*lp.referenceDelay {
		return 0
	}
	return age
}

// LinksToProbe returns the peers to which the caller must now send a probe: a large frame that the peer returns. A narrow link
// shows only under load, which a quiesced or excluded node lacks. Call it after Check.
func (c *Core) LinksToProbe(now cluster.Instant) (peers []cluster.NodeID) {
	for _, p := range c.peers {
		if !c.isLinkProbeDue(now, p) {
			continue
		}
		reference := c.referenceFor(p)
		if reference == 0 {
			continue
		}

		p.probe = linkProbe{activeAt: now, reference: reference}
		p.isOnTrial = p.excluded
		peers = append(peers, p.Peer.Node, reference)
	}
	slices.Sort(peers)
	return slices.Compact(peers)
}

// referenceFor returns a healthy peer other than p, or zero. The search begins at this node's ID, so that the nodes choose
// different peers.
func (c *Core) referenceFor(p *peer) cluster.NodeID {
	first, _ := c.search(c.cfg.Self.Node)
	for i := range c.peers {
		q := c.peers[(first+i)%len(c.peers)]
		if q != p && q.Works && !q.onProbation && !q.excluded {
			return q.Peer.Node
		}
	}
	return 0
}

func (c *Core) isLinkProbeDue(now cluster.Instant, p *peer) bool {
	// A probe adds to the load of both links, so it must be able to change a decision.
	isOwnLinkInDoubt := c.IsExcluded() || c.MayBeSlow() || now < c.overloadedUntil
	if !p.Works || p.isNeeded || isOwnLinkInDoubt {
		return false
	}

	// One probe near the end of an exclusion suffices: if it is late, the probation starts again. It waits for at least half
	// of the probation, or the original trouble would count as a failed return.
	if p.onProbation {
		end := c.probationEnd(p)
		lastPartBeginsAt := end.Add(-min(c.intervals(returnProbeIntervals), end.Sub(p.troubleAt)/2))
		return p.excluded && p.probe.activeAt < lastPartBeginsAt && lastPartBeginsAt <= now
	}
	if p.probe.activeAt != 0 && now.Sub(p.probe.activeAt) < c.intervals(linkProbeGapIntervals) {
		return false
	}

	// A node that has little traffic with the peer needs an opinion of its own, or the others would lack its vote.
	votesAgainstPeer := func(q *peer) bool { return q.heard && !q.excluded && slices.Contains(q.Report.Votes, p.Peer) }
	return slices.ContainsFunc(c.peers, votesAgainstPeer)
}
