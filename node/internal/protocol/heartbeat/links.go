package heartbeat

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// Link is the state of a heard peer, from which package liveness decides whether the peer is too slow.
type Link struct {
	Peer        wire.Process
	Works       bool          // heartbeats pass in both directions
	Withdrawn   bool          // the peer has taken itself out of service
	IsAhead     bool          // the peer has committed a newer View than this node
	IsDeaf      bool          // the peer reports that it does not hear this node
	EchoAge     time.Duration // the time since this node sent the newest heartbeat that the peer has echoed
	RoundTrip   time.Duration // EchoAge when that echo first arrived
	Loss        float64       // the fraction of the peer's recent heartbeats that were lost
	LastingLoss float64       // the same over a longer time, and thus more precise
	Report      wire.Liveness // the peer's last report
}

// linkState is the part of a peer's state that is kept for package liveness.
type linkState struct {
	echoedSentAt cluster.Instant // the send time of the newest heartbeat that the peer has echoed
	roundTrip    time.Duration   // see Link.RoundTrip
	received     wire.Liveness   // the peer's last report
	toSend       wire.Liveness   // this node's report to the peer
	extraWait    time.Duration   // see Liveness.ExtraWait
}

// EachLink calls f for every heard peer, in ascending order of ID.
func (c *Core) EachLink(now cluster.Instant, f func(Link)) {
	for _, p := range c.peers {
		if !p.heard {
			continue
		}
		isSilent := p.isSuspect() || now.Sub(p.lastHeardAt) >= c.cfg.Timeout+c.extraWait(p)
		f(Link{
			Peer:        wire.Process{Node: p.member.Node, Inc: p.member.Inc},
			Works:       !isSilent && c.peerHearsThisNode(p),
			Withdrawn:   p.clock.Withdrawn(),
			IsAhead:     viewKeyOf(c.view).Less(p.view),
			IsDeaf:      !p.mayHear(c.self.Node),
			EchoAge:     now.Sub(p.echoedSentAt),
			RoundTrip:   p.roundTrip,
			Loss:        p.arrivals.recentLossRate,
			LastingLoss: p.arrivals.lossRate,
			Report:      p.received,
		})
	}
}

// Liveness is the part of package liveness that decides how a peer is treated.
type Liveness interface {
	ReportFor(n cluster.NodeID) wire.Liveness // the report in the heartbeats to n
	ExtraWait(n cluster.NodeID) time.Duration // how much longer than its timeout n may be silent
}

// SetLiveness applies the current decisions of l. A new vote or decision is sent immediately.
func (c *Core) SetLiveness(now cluster.Instant, l Liveness) {
	for _, p := range c.peers {
		p.extraWait = l.ExtraWait(p.member.Node)
		r := l.ReportFor(p.member.Node)
		if p.heard && !sameDecisions(&r, &p.toSend) {
			p.sendSoon(now)
		}
		p.toSend = r
	}
	c.queueDueHeartbeats(now)
}

// storeLinkState records the echo and the report in the heartbeat m from p.
func (c *Core) storeLinkState(now cluster.Instant, p *peer, m *wire.Heartbeat) {
	// A repeated echo measures no round trip. It may come from a node that receives nothing any more.
	if m.EchoInc == c.self.Inc && m.EchoSentAt > p.echoedSentAt && m.EchoSentAt <= now {
		p.echoedSentAt = m.EchoSentAt
		p.roundTrip = now.Sub(m.EchoSentAt)
	}

	if m.Liveness.Present { // a heartbeat to a seed has no report
		c.effects.PeersChanged = c.effects.PeersChanged || !sameDecisions(&m.Liveness, &p.received)
		p.received = m.Liveness
	}
}

func sameDecisions(a, b *wire.Liveness) bool {
	return a.Excluded == b.Excluded && a.Needed == b.Needed && slices.Equal(a.Votes, b.Votes)
}

// extraWait returns the time that is added to the timeout of p. It ends when a third node suspects p, so that a slow
// node confirms the failure of a healthy one as soon as usual. It also ends when another member is lost, because no node serves
// until the next View, which would wait for p.
func (c *Core) extraWait(p *peer) time.Duration {
	isLostMember := func(q *peer) bool { return !q.heard && c.view != nil && c.view.Has(q.member.Node, q.member.Inc) }
	if p.extraWait == 0 || slices.ContainsFunc(c.peers, p.isSuspectedBy) || slices.ContainsFunc(c.peers, isLostMember) {
		return 0
	}
	return p.extraWait
}

// Interval returns the time between heartbeats.
func (c *Core) Interval() time.Duration { return c.cfg.Interval }
