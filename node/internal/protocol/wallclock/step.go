package wallclock

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/wire"
)

// follow moves the node time to the machine time, unless they differ by a step that is not
// accepted yet. The safe time follows only a step backwards.
func (c *Core) follow(now cluster.Instant, in *Input) {
	diffMS := in.MachineMS - c.NowMS(now)
	step := duration(diffMS)
	if step.Abs() > driftLimit {
		if (step - c.step).Abs() > driftLimit {
			c.stepSince = now
			c.refuted = false
		}
		c.step = step
		machines := c.countMachines(now, in)
		c.refuted = c.refuted || machines.disagree > 0
		if !c.acceptsStep(now, in, machines) {
			return
		}
		c.stableSince = now
		c.steps++
		c.vouched = false
		if c.verdict.Serves() {
			c.floorMS = min(c.floorMS, c.originMS+diffMS)
		} else if c.verdict == Outvoted {
			c.verdict = Disputed // the vote was about another time
		}
	}
	c.step = 0
	c.originMS += diffMS
}

// acceptsStep reports whether the node time follows a step of the machine clock.
func (c *Core) acceptsStep(now cluster.Instant, in *Input, m machineTally) bool {
	lasted := now.Sub(c.stepSince) >= Probation
	switch {
	case !c.verdict.Serves() || lasted && planted.Is(planted.ClockNotCompared):
		return true
	case len(in.Peers) == 0 && c.verdict == Confirmed: // the nodes that confirmed the time are gone
		return lasted && !c.refuted
	case len(in.Peers) > 0 && (m.agree == 0 || m.agree < m.disagree): // this machine is in the minority
		return false
	case lasted || m.adopted:
		return true
	case m.witnessed:
		return m.disagree == 0 || c.verdict == Unconfirmed || c.lead() > 0
	}
	return m.disagree == 0 && c.hasHarmlessCause(now, in.MachineMS)
}

// hasHarmlessCause reports whether the step has a common, harmless cause: the machine was suspended, or
// NTP has corrected the clock with which it booted.
func (c *Core) hasHarmlessCause(now cluster.Instant, machineMS int64) bool {
	suspended := c.step > 0 && c.step <= maxSuspension
	rewound := duration(c.cfg.StoredMS+millis(now)-machineMS) > c.cfg.Tolerance
	return suspended || now.Sub(c.stableSince) < Probation && !rewound
}

// machineTally is the peers' vote on this node's machine time.
type machineTally struct {
	agree, disagree int // the peers' machine clocks
	// witnessed means that a peer's node time agrees with the machine time and not with this
	// node's node time. adopted means that such a peer is Confirmed.
	witnessed, adopted bool
}

// countMachines compares the peers' clocks with the machine time.
func (c *Core) countMachines(now cluster.Instant, in *Input) (m machineTally) {
	for i := range in.Peers {
		switch p := &in.Peers[i]; {
		case !p.votes():
		case !c.agrees(in.MachineMS, p.MachineMS):
			m.disagree++
		default:
			m.agree++
			if c.agrees(in.MachineMS, p.NodeMS) && !c.agrees(c.NowMS(now), p.NodeMS) {
				m.witnessed = true
				m.adopted = m.adopted || p.Standing == wire.ClockConfirmed
			}
		}
	}
	return m
}

// agrees reports whether two times differ by at most the tolerance.
func (c *Core) agrees(aMS, bMS int64) bool { return duration(aMS-bMS).Abs() <= c.cfg.Tolerance }

// lead returns the node time minus the lower bound of the true time.
func (c *Core) lead() time.Duration { return duration(c.originMS - c.floorMS) }
