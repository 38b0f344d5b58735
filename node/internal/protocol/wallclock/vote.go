package wallclock

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// tally is the peers' vote on this node's time. It does not include this node.
type tally struct {
	agree, disagree int
	pending         int // peers without a usable reading so far
	// pendingConfirmed means that one of those says that its clock is Confirmed.
	pendingConfirmed bool
	silent           int // peers of a release that reports no clock

	// confirmed is the number of Confirmed peers that agree, minus those that disagree.
	confirmed int
	// supported means that a peer that is not withdrawn agrees.
	supported bool
	// opposed means that a peer that is in service disagrees.
	opposed bool
	// overtaken means that a Confirmed peer with a later time disagrees.
	overtaken bool

	offset time.Duration // see State.Offset
}

// votes reports whether the peer's clock counts in a vote.
func (p *Peer) votes() bool {
	return !p.Pending && p.Standing != wire.ClockUnknown && p.Standing != wire.ClockAbstains
}

// count compares the peers' clocks with the node time.
func (c *Core) count(nodeMS int64, peers []Peer) (t tally) {
	tolerance := c.cfg.Tolerance
	if c.verdict == Disputed || c.verdict == Outvoted {
		tolerance -= rejoinMargin
	}
	offsets := make([]time.Duration, 0, len(peers))
	for i := range peers {
		p := &peers[i]
		if p.Pending {
			t.pending++
			t.pendingConfirmed = t.pendingConfirmed || p.Standing == wire.ClockConfirmed
		} else if p.Standing == wire.ClockUnknown {
			t.silent++
		}
		if !p.votes() {
			continue
		}
		offset, confirmed := duration(nodeMS-p.NodeMS), p.Standing == wire.ClockConfirmed
		offsets = append(offsets, offset)
		// When all machine clocks have stepped, the nodes accept the step one after another.
		follows := confirmed && c.verdict == Confirmed && duration(nodeMS-p.MachineMS).Abs() <= tolerance
		if offset.Abs() <= tolerance || follows {
			t.agree++
			t.supported = t.supported || !p.Withdrawn()
			if confirmed {
				t.confirmed++
			}
			continue
		}
		t.disagree++
		t.opposed = t.opposed || p.Member && !p.Withdrawn()
		if confirmed {
			t.confirmed--
			t.overtaken = t.overtaken || offset < 0
		}
	}
	slices.Sort(offsets)
	if len(offsets) > 0 {
		t.offset = offsets[len(offsets)/2]
	}
	return t
}

// decide turns the tally into a verdict.
//
// Confirmed clocks vote first. They agreed with a majority once and have run on the monotonic
// clock since, so any number of nodes that boot with the same wrong time cannot outvote them. If
// there are none, as in a cold start, or if they tie, all clocks vote.
func (c *Core) decide(now cluster.Instant, in *Input) Verdict {
	t := &c.tally
	confirmed, all := t.confirmed, 1+t.agree-t.disagree
	if c.verdict == Confirmed {
		confirmed++
	}
	rewound := c.lead() < -c.cfg.Tolerance
	switch {
	case confirmed > 0:
		return Confirmed
	case confirmed < 0:
		return Outvoted
	case rewound && !t.supported && now.Sub(c.stableSince) < Probation:
		return Rewound
	case all < 0:
		return Outvoted
	case all == 0:
		return c.breakTie(in.Member)
	case c.hasMajority(now):
		return Confirmed
	case c.verdict == Outvoted || c.verdict == Confirmed:
		return c.verdict // a vote stands when the voters become unreachable
	case t.pending > 0 && (!in.Member || !c.verdict.Serves()):
		return Comparing
	}
	return Unconfirmed
}

// hasMajority reports whether most of the cluster's nodes agree with the node time, and no
// Confirmed clock is about to be heard that would outrank them.
func (c *Core) hasMajority(now cluster.Instant) bool {
	t := &c.tally
	voters := 1 + t.agree + t.disagree
	nodes := max(c.cfg.Nodes, voters+t.pending)
	listened := voters == nodes || now.Sub(c.started) >= listenFor
	return t.agree > 0 && 2*(1+t.agree) > nodes && listened && !t.pendingConfirmed
}

// breakTie decides when as many clocks disagree as agree, as in a cluster of two nodes.
func (c *Core) breakTie(member bool) Verdict {
	switch t := &c.tally; {
	case c.verdict == Confirmed && !t.overtaken:
		// Confirmed clocks drift apart slowly, or one stops while its machine is suspended. Only
		// the second case makes a large error, so the later clock stays.
		return Confirmed
	case c.verdict == Unconfirmed && member && !t.opposed:
		return Unconfirmed // a node that starts does not stop one that serves
	}
	return Disputed
}
