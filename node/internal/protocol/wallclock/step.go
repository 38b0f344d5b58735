package wallclock

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/wire"
)

// followMachineClock sets the node time to the machine time, unless they differ by a step that is not
// accepted yet. An accepted step changes the safe time only if it goes backwards.
func (c *Core) followMachineClock(now cluster.Instant, in *Input) {
	diffMS := in.MachineMS - c.NowMS(now)
	step := durationFromMS(diffMS)
	if step.Abs() > driftLimit {
		if (step - c.pendingStep).Abs() > driftLimit {
			c.stepSince = now
			c.stepRefuted = false
		}
		c.pendingStep = step
		machines := c.tallyClockVotes(now, in)
		c.stepRefuted = c.stepRefuted || machines.disagree > 0
		if !c.acceptsStep(now, in, machines) {
			return
		}
		c.stableSince = now
		c.stepCount++
		c.stampAgreed = false
		if c.verdict.Serves() {
			c.floorMS = min(c.floorMS, c.originMS+diffMS)
		} else if c.verdict == Outvoted {
			c.verdict = Disputed // the peers voted on the time before the step
		}
	}
	c.pendingStep = 0
	c.originMS += diffMS
}

// acceptsStep reports whether the node time follows a step of the machine clock.
func (c *Core) acceptsStep(now cluster.Instant, in *Input, m machineTimeTally) bool {
	lasted := now.Sub(c.stepSince) >= Probation
	switch {
	case !c.verdict.Serves() || lasted && planted.Is(planted.ClockNotCompared):
		return true
	case len(in.Peers) == 0 && c.verdict == Confirmed: // the nodes that confirmed the time are gone
		return lasted && !c.stepRefuted
	case len(in.Peers) > 0 && (m.agree == 0 || m.agree < m.disagree): // this machine is in the minority
		return false
	case lasted || m.confirmedPeerFollowed:
		return true
	case m.peerFollowed:
		return m.disagree == 0 || c.verdict == Unconfirmed || c.unprovenLead() > 0
	}
	return m.disagree == 0 && c.hasHarmlessCause(now, in.MachineMS)
}

// hasHarmlessCause reports whether the step has a common, harmless cause: the machine was suspended, or
// NTP has corrected the clock with which it booted.
func (c *Core) hasHarmlessCause(now cluster.Instant, machineMS int64) bool {
	suspended := c.pendingStep > 0 && c.pendingStep <= maxSuspension
	rewound := durationFromMS(c.cfg.StoredMS+instantToMS(now)-machineMS) > c.cfg.Tolerance
	return suspended || now.Sub(c.stableSince) < Probation && !rewound
}

// machineTimeTally is the peers' vote on this node's machine time.
type machineTimeTally struct {
	agree, disagree int // the peers whose machine clocks agree and disagree with this node's
	// peerFollowed means that a peer has already accepted the step: its node time agrees with this node's
	// machine time, and not with this node's node time. confirmedPeerFollowed means that such a peer is
	// Confirmed.
	peerFollowed, confirmedPeerFollowed bool
}

// tallyClockVotes compares the peers' clocks with the machine time.
func (c *Core) tallyClockVotes(now cluster.Instant, in *Input) (m machineTimeTally) {
	for i := range in.Peers {
		switch p := &in.Peers[i]; {
		case !p.canVote():
		case !c.withinTolerance(in.MachineMS, p.MachineMS):
			m.disagree++
		default:
			m.agree++
			if c.withinTolerance(in.MachineMS, p.NodeMS) && !c.withinTolerance(c.NowMS(now), p.NodeMS) {
				m.peerFollowed = true
				m.confirmedPeerFollowed = m.confirmedPeerFollowed || p.Standing == wire.ClockConfirmed
			}
		}
	}
	return m
}

// withinTolerance reports whether two times differ by at most the tolerance.
func (c *Core) withinTolerance(aMS, bMS int64) bool {
	return durationFromMS(aMS-bMS).Abs() <= c.cfg.Tolerance
}

// unprovenLead returns the node time minus the lower bound of the true time.
func (c *Core) unprovenLead() time.Duration { return durationFromMS(c.originMS - c.floorMS) }
