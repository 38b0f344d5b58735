package heartbeat

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/wallclock"
	"headroom/node/wire"
)

const (
	// maxClockReadingAge is the longest round trip for which a heartbeat proves that its sender's clock is
	// behind. It is much smaller than Config.ClockTolerance.
	maxClockReadingAge = 2 * time.Second
	// clockChangeThreshold is how far a peer's clock must move to be reported in Effects.ClocksChanged.
	clockChangeThreshold = time.Second
)

// advanceClock returns the reading that the clock c will show after the duration d.
func advanceClock(c wire.Clock, d time.Duration) wire.Clock {
	if c.Status != wire.ClockUnknown {
		c.NodeMS += d.Milliseconds()
		c.MachineMS += d.Milliseconds()
	}
	return c
}

// clockAtZero returns the reading that a clock had at the zero of the monotonic clock, given its reading c at now.
// Clocks are stored in that form, so that readings taken at different times can be compared.
func clockAtZero(c wire.Clock, now cluster.Instant) wire.Clock {
	return advanceClock(c, -time.Duration(now))
}

// SetClock sets the clock that heartbeats report. clock is its reading at now. While clock.Withdrawn is true, this
// node holds no lease and the other nodes omit this node from Peers.
func (c *Core) SetClock(now cluster.Instant, clock wire.Clock) {
	before := c.clock
	c.clock = clockAtZero(clock, now)
	if before.Withdrawn() == clock.Withdrawn() {
		return
	}
	// Earlier echoes must not grant a lease: the peers do not track leases for a node that is out of service.
	c.ignoreEchoesBefore = max(now, c.lastSentStamp+1)
	for _, p := range c.peers {
		p.leaseView = cluster.ViewKey{}
		p.wantResponse = p.heard
	}
	c.reportPeersChanged(now)
	c.queueDueHeartbeats(now)
}

// EachPeerClock calls f with the current clock of every node whose heartbeats arrive, in order of ID.
func (c *Core) EachPeerClock(now cluster.Instant, f func(m cluster.Member, clock wallclock.Peer)) {
	for _, p := range c.peers {
		if p.heard {
			f(p.member, wallclock.Peer{
				Clock:            advanceClock(p.clock, time.Duration(now)),
				HasCommittedView: !p.view.IsZero(),
				ReadingPending:   !p.hasClockReading && p.clock.Status != wire.ClockUnknown,
			})
		}
	}
}

// storePeerClock stores the clock reading in the heartbeat m from p. A heartbeat that was delayed, for
// example by a pause of this process, makes the sender's clock seem behind. A reading that is behind this
// node's clock, or behind the previous reading, is therefore stored only if m echoes a heartbeat that this
// node sent recently, which bounds the delay.
func (c *Core) storePeerClock(now cluster.Instant, p *peer, m *wire.Heartbeat) {
	if m.Clock.Status == wire.ClockUnknown || c.clock.Status == wire.ClockUnknown {
		return
	}
	before := p.clock
	wasEligible := p.isClockEligible()

	read := clockAtZero(m.Clock, now)
	behind := c.clock.NodeMS-read.NodeMS > (c.cfg.ClockTolerance - maxClockReadingAge).Milliseconds()
	recent := m.EchoInc == c.self.Inc && m.EchoSentAt >= c.resumedAt && now.Sub(m.EchoSentAt) <= maxClockReadingAge

	// On a slow link no heartbeat is recent, but the correction of a clock that was ahead must be seen.
	wasAhead := p.clock.NodeMS-c.clock.NodeMS > c.cfg.ClockTolerance.Milliseconds()
	setsBack := p.hasClockReading && !wasAhead && p.clock.NodeMS-read.NodeMS > maxClockReadingAge.Milliseconds()

	p.clock.Status = read.Status
	if recent || (!behind && !setsBack) {
		p.clock, p.hasClockReading = read, true
	} else if behind {
		p.wantResponse = true // the response will echo a recent heartbeat
		p.nextSendAt = min(p.nextSendAt, max(now, p.lastSentAt.Add(c.cfg.Interval/2)))
	}

	movedMS := max(abs(p.clock.NodeMS-before.NodeMS), abs(p.clock.MachineMS-before.MachineMS))
	moved := movedMS > clockChangeThreshold.Milliseconds()
	c.effects.ClocksChanged = c.effects.ClocksChanged || moved || p.clock.Status != before.Status
	c.effects.PeersChanged = c.effects.PeersChanged || wasEligible != p.isClockEligible()
}

func abs(n int64) int64 { return max(n, -n) }

// isClockEligible reports whether the peer's clock allows it to be a member of a view. A peer that reports no
// clock is eligible, so that its report reveals its unsupported release.
func (p *peer) isClockEligible() bool {
	return p.clock.Status == wire.ClockUnknown || (p.hasClockReading && !p.clock.Withdrawn())
}
