package heartbeat

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/wallclock"
	"headroom/node/wire"
)

const (
	// maxReadingAge is the longest round trip within which a heartbeat proves that its sender's
	// clock is behind. It is small against Config.ClockTolerance.
	maxReadingAge = 2 * time.Second
	// clockChangeThreshold is how far a peer's clock must move to be reported in Effects.ClocksChanged.
	clockChangeThreshold = time.Second
)

// shift returns the reading that a clock shows d later.
func shift(c wire.Clock, d time.Duration) wire.Clock {
	if c.Standing != wire.ClockUnknown {
		c.NodeMS += d.Milliseconds()
		c.MachineMS += d.Milliseconds()
	}
	return c
}

// SetClock sets the clock that heartbeats report, as of now. While it is withdrawn, this node
// holds no lease and the other nodes leave it out of Peers.
func (c *Core) SetClock(now cluster.Instant, clock wire.Clock) {
	before := c.clock
	c.clock = shift(clock, -time.Duration(now))
	if before.Withdrawn() == clock.Withdrawn() {
		return
	}
	// The peers do not count their echoes of a withdrawn node's heartbeats as leases.
	c.trustFrom = max(now, c.stamp+1)
	for _, p := range c.peers {
		p.leaseKey = cluster.ViewKey{}
		p.wantResponse = p.heard
	}
	c.peersChanged(now)
	c.flush(now)
}

// Clocks calls f with the current clock of every node whose heartbeats arrive, in order of ID.
func (c *Core) Clocks(now cluster.Instant, f func(m cluster.Member, clock wallclock.Peer)) {
	for _, p := range c.peers {
		if p.heard {
			f(p.member, wallclock.Peer{
				Clock:   shift(p.clock, time.Duration(now)),
				Member:  !p.view.IsZero(),
				Pending: !p.clockRead && p.clock.Standing != wire.ClockUnknown,
			})
		}
	}
}

// readClock keeps the clock that a heartbeat reports. A delayed heartbeat makes the sender's clock
// seem behind, by as long as this process was paused. So such a reading counts only if the
// heartbeat echoes a recent one of this node.
func (c *Core) readClock(now cluster.Instant, p *peer, m *wire.Pulse) {
	if m.Clock.Standing == wire.ClockUnknown || c.clock.Standing == wire.ClockUnknown {
		return
	}
	before, eligible := p.clock, p.eligible()
	read := shift(m.Clock, -time.Duration(now))
	behind := c.clock.NodeMS-read.NodeMS > (c.cfg.ClockTolerance - maxReadingAge).Milliseconds()
	recent := m.EchoInc == c.self.Inc && m.EchoSent >= c.resumedAt && now.Sub(m.EchoSent) <= maxReadingAge
	p.clock.Standing = read.Standing
	if recent || !behind {
		p.clock, p.clockRead = read, true
	} else {
		p.wantResponse = true // the response will echo a recent heartbeat
		p.dueAt = min(p.dueAt, max(now, p.lastSent.Add(c.cfg.Interval/2)))
	}
	moved := max(abs(p.clock.NodeMS-before.NodeMS), abs(p.clock.MachineMS-before.MachineMS)) >
		clockChangeThreshold.Milliseconds()
	c.out.ClocksChanged = c.out.ClocksChanged || moved || p.clock.Standing != before.Standing
	c.out.Changed = c.out.Changed || eligible != p.eligible()
}

func abs(n int64) int64 { return max(n, -n) }

// eligible reports whether the peer's clock allows it to be a member of a view. A peer of an
// older release always is.
func (p *peer) eligible() bool {
	return p.clock.Standing == wire.ClockUnknown || p.clockRead && !p.clock.Withdrawn()
}
