package liveness

import (
	"cmp"
	"slices"
	"time"

	"headroom/node/cluster"
)

// This file describes the slow members for an operator, and decides nothing. It also covers slowness that begins no
// probation, because too many nodes have it.
//
// A node whose own link is slow sees the same as one in a cluster whose links are all slow: each of its round trips is
// long. Heartbeats therefore tell each peer whether the sender finds that peer slow (wire.Liveness.Verdict).

const (
	// A symptom is reported when it has lasted for lastingIntervals, which is longer than the report of a single pause. It
	// ends after endIntervals without a long delay.
	lastingIntervals = pauseReportIntervals + 10
	endIntervals     = 30
	// silentIntervals is how long a silent peer on probation counts as slow and not as dead.
	silentIntervals = 100
)

// SlowMember describes a node that is too slow, or has not been healthy for long enough since.
type SlowMember struct {
	Node  cluster.NodeID
	Cause Cause
	// Delay is the last round trip, disk delay or pause that was too long. It is zero if the node has only fallen silent.
	Delay time.Duration
	// Excluded is false if the node stays a member: the cluster needs its replicas or its vote, or too few nodes find it slow.
	Excluded bool
	// AllAreSlow is set only for this node itself. All its peers are slow for the same cause, and are not listed.
	AllAreSlow bool
	// ReturnsIn is how much longer a peer on probation must be healthy. It is zero while the peer is silent.
	ReturnsIn time.Duration
}

// symptom tracks the delays of a node that are too long, whatever those of the other nodes are.
type symptom struct {
	cause           Cause
	beganAt, seenAt cluster.Instant
	lastDelays      [CPU + 1]time.Duration // by cause
}

// delays are the current measurements of one node.
type delays struct{ disk, pause, link time.Duration }

// trackSymptom adds measurements to s. A slow disk or a pause also delays the node's responses, so the link comes last.
func (c *Core) trackSymptom(s *symptom, d delays) {
	var cause Cause
	switch limit := c.Limit(); {
	case d.disk > limit:
		cause, s.lastDelays[Disk] = Disk, d.disk
	case d.pause > limit:
		cause, s.lastDelays[CPU] = CPU, d.pause
	case d.link > limit:
		cause, s.lastDelays[Network] = Network, d.link
	default:
		return
	}

	if cause != s.cause || !c.isCurrent(s) {
		s.cause, s.beganAt = cause, c.checkedAt
	}
	s.seenAt = c.checkedAt
}

func (c *Core) isCurrent(s *symptom) bool {
	return s.seenAt != 0 && c.checkedAt.Sub(s.seenAt) <= c.intervals(endIntervals)
}

func (c *Core) isLasting(s *symptom) bool {
	return c.isCurrent(s) && s.seenAt.Sub(s.beganAt) >= c.intervals(lastingIntervals)
}

// trackSymptoms adds the measurements of a Check to the symptoms of all nodes.
func (c *Core) trackSymptoms() {
	// This node's own link is as fast as its fastest round trip to a peer that has no reason of its own to be late.
	own := delays{disk: c.diskDelay, pause: c.pause}
	isFirst := true
	for _, p := range c.peers {
		if !p.Works {
			continue
		}

		d := delays{disk: p.Report.DiskDelay, pause: p.Report.Pause, link: p.linkDelay}
		if max(own.disk, own.pause) > c.Limit() {
			d.link = 0
		}
		c.trackSymptom(&p.symptom, d)
		if max(d.disk, d.pause) <= c.Limit() && (isFirst || d.link < own.link) {
			own.link, isFirst = d.link, false
		}
	}
	c.trackSymptom(&c.symptom, own)
}

// SlowMembers lists the slow nodes, including this node, by ascending ID.
func (c *Core) SlowMembers() (list []SlowMember) {
	if s, isSlow := c.describeSelf(); isSlow {
		list = append(list, s)
	}
	for _, p := range c.peers {
		if s, isSlow := c.describePeer(p); isSlow {
			list = append(list, s)
		}
	}
	slices.SortFunc(list, func(a, b SlowMember) int { return cmp.Compare(a.Node, b.Node) })
	return list
}

// describePeer returns the entry of p in SlowMembers, if it has one.
func (c *Core) describePeer(p *peer) (s SlowMember, isSlow bool) {
	s = SlowMember{Node: p.Peer.Node, Cause: p.cause, Excluded: p.excluded}
	switch {
	case !p.heard:
		isSlow = p.onProbation && c.checkedAt.Sub(p.heardAt) <= c.intervals(silentIntervals)
		s.Excluded = c.view != nil && c.view.Index(p.Peer.Node) < 0
	case p.onProbation:
		isSlow, s.ReturnsIn = true, c.probationEnd(p).Sub(c.checkedAt)
	case p.excluded:
		isSlow = true
	default:
		// A link is not the peer's fault if all links of this node are slow.
		isOwnLink := p.symptom.cause == Network && c.symptom.cause == Network && c.isCurrent(&c.symptom)
		isSlow = c.isLasting(&p.symptom) && !isOwnLink && !c.areAllSlow(p.symptom.cause)
	}

	if c.isLasting(&p.symptom) {
		s.Cause = p.symptom.cause
	}
	s.Delay = cmp.Or(p.symptom.lastDelays[s.Cause], p.lastDelay)
	return s, isSlow
}

// describeSelf returns this node's entry in SlowMembers, if it has one.
func (c *Core) describeSelf() (s SlowMember, isSlow bool) {
	s = SlowMember{Node: c.cfg.Self.Node, Cause: c.symptom.cause, Excluded: c.IsExcluded()}

	// The peers' verdicts come first, because they compare this node with others.
	var verdicts [CPU + 1]int
	heard, total := 0, 0
	for _, p := range c.peers {
		if p.heard {
			heard++
		}
		if p.heard && p.Report.Verdict != 0 {
			verdicts[p.Report.Verdict-1]++
			total++
		}
	}
	if total > 0 {
		s.Cause = Cause(slices.Index(verdicts[:], slices.Max(verdicts[:])))
	}

	s.Delay = c.symptom.lastDelays[s.Cause]
	s.AllAreSlow = !s.Excluded && total == 0 && c.areAllSlow(s.Cause)
	return s, s.Excluded || 2*total > heard || c.isLasting(&c.symptom)
}

// areAllSlow reports whether this node and all the peers that it hears are slow for the given cause.
func (c *Core) areAllSlow(cause Cause) bool {
	has := func(s *symptom) bool { return s.cause == cause && c.isCurrent(s) }
	differs := func(p *peer) bool { return p.heard && !has(&p.symptom) }
	return has(&c.symptom) && !slices.ContainsFunc(c.peers, differs)
}

// verdictOn returns the value of wire.Liveness.Verdict for p.
func (c *Core) verdictOn(p *peer) uint8 {
	if s, isSlow := c.describePeer(p); isSlow {
		return uint8(s.Cause) + 1
	}
	return 0
}
