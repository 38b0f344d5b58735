package wallclock

import (
	"math"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/wire"
)

// A gap is the distance by which the safe time lags behind the node time. A proof of the node time
// has a reach: the longest gap that it can close.

// unlimited is the reach of a time that is proven for all records.
const unlimited = time.Duration(math.MaxInt64)

// evidence summarizes how the other clocks support or contradict a node time that is ahead of the safe time.
type evidence struct {
	// reach is the longest reach of the Confirmed peers that remove records by the same time.
	reach time.Duration
	// gap is the largest lead of the peers that have the same time and have not proven it.
	gap time.Duration
	// contradicted means that a clock shows an earlier time that may be the true one.
	contradicted bool
}

// reach returns the longest gap that this node's safe time proves to have passed. A cluster that
// starts without records removes them by its own time at once, because a wrong time has stamped
// them too. That proves nothing about the time before the cluster started.
func (c *Core) reach(now cluster.Instant) time.Duration {
	if c.startedEmpty {
		return 0
	}
	if age := now.Sub(c.provenFrom); age < Probation {
		return age
	}
	return unlimited
}

// advanceSafeTime sets the safe time to the node time if that is proven. A majority is no proof,
// because machines that boot together often have the same wrong time.
func (c *Core) advanceSafeTime(now cluster.Instant, in *Input) {
	e := c.collectEvidence(now, in)
	if e.contradicted {
		c.contradictedAt = now
	}
	if e.gap-c.cfg.Tolerance > c.reach(now) {
		// The peer's records may move to this node, so it takes over the peer's safe time.
		c.floorMS = c.originMS - e.gap.Milliseconds()
		c.startedEmpty = false
	}
	if !c.verdict.Serves() {
		return
	}
	if reach, ok := c.prove(now, in.Member, e.reach); ok {
		c.floorMS = c.originMS
		c.startedEmpty = false
		c.provenFrom = now.Add(-min(reach, Probation))
	}
}

// prove reports whether the node time is proven, and with which reach.
func (c *Core) prove(now cluster.Instant, member bool, peers time.Duration) (reach time.Duration, ok bool) {
	gap := c.lead() - c.cfg.Tolerance
	switch {
	case gap <= 0: // this also discards a stored time that was ahead
		return max(c.reach(now), peers), true
	case peers > 0 && (c.startedEmpty || gap <= peers):
		return peers, true
	case !c.isProvenAlone(now, member):
		return 0, false
	case c.startedEmpty:
		return now.Sub(c.started), true
	}
	return unlimited, true
}

func (c *Core) collectEvidence(now cluster.Instant, in *Input) (e evidence) {
	nodeMS, floorMS := c.NowMS(now), c.FloorMS(now)
	// A clock that is earlier than the safe time is certainly wrong, and raises no doubt.
	doubts := func(ms int64) bool {
		return duration(nodeMS-ms) > c.cfg.Tolerance && duration(floorMS-ms) <= c.cfg.Tolerance
	}
	e.contradicted = doubts(in.MachineMS)
	for i := range in.Peers {
		p := &in.Peers[i]
		if !p.votes() {
			continue
		}
		e.contradicted = e.contradicted || doubts(p.NodeMS) || doubts(p.MachineMS)
		switch {
		case !c.agrees(nodeMS, p.NodeMS):
		case p.GapMS > 0:
			e.gap = max(e.gap, duration(p.GapMS))
		case p.Standing != wire.ClockConfirmed:
		case p.AgeMS > 0:
			e.reach = max(e.reach, duration(p.AgeMS))
		default:
			e.reach = unlimited
		}
	}
	return e
}

// isProvenAlone reports whether the node time is proven although no peer has proven it.
func (c *Core) isProvenAlone(now cluster.Instant, member bool) bool {
	t := &c.tally
	confirmed := c.verdict == Confirmed
	switch {
	case confirmed && (c.startedEmpty || planted.Is(planted.MajorityProvesTime)):
		return true
	case t.pending > 0 || !confirmed && t.disagree > 0:
		return false
	case t.silent > 0 && c.vouched:
		return true
	case t.silent > 0 && !confirmed:
		return false
	case confirmed && t.agree == 0: // an isolated node cannot prove a step
		return false
	}
	return c.startedEmpty && member || now.Sub(max(c.stableSince, c.contradictedAt)) >= Probation
}
