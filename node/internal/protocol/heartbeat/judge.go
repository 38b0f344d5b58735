package heartbeat

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/wire"
)

// Tick does what is due. An early call does no harm.
func (c *Core) Tick(now cluster.Instant) {
	c.checkPause(now)
	c.judge(now)
	if now >= c.selfTwin.until {
		c.selfTwin.until = 0
	}
	if now >= c.beat {
		c.beatAll(now)
	}
	c.flush(now)
}

// Deadline returns when Tick has something to do next.
func (c *Core) Deadline() cluster.Instant {
	d := c.beat
	for _, p := range c.peers {
		if p.member.Addr != "" {
			d = min(d, p.dueAt)
		}
		if p.heard {
			d = min(d, c.nextJudgement(p))
		}
	}
	return d
}

// nextJudgement is when the next verdict on p, or question to it, is due if p
// stays silent.
func (c *Core) nextJudgement(p *peer) cluster.Instant {
	t := c.timeout(p)
	deaf := cluster.Never
	if p.deafFrom != 0 && !p.deaf {
		deaf = p.deafFrom.Add(t)
	}
	if p.doubted {
		return min(deaf, p.quietFrom.Add(t+t/2))
	}
	ask := max(p.quietFrom.Add(c.cfg.Interval*askAfter2/2), p.lastSent.Add(c.cfg.Interval/2))
	return min(deaf, p.quietFrom.Add(t), ask)
}

// timeout is the silence after which p is doubted. It follows the rhythm of p's
// pulses, and grows when this node itself ran late. A peer that takes another
// process for this node only answers, so its rhythm is unknown.
func (c *Core) timeout(p *peer) time.Duration {
	t := p.timing.timeout(c.cfg.Interval, c.cfg.Timeout)
	if p.rival {
		t = maxStretch * c.cfg.Timeout
	}
	return t + t*time.Duration(c.strain)/4
}

// beatAll makes the regular pulses due.
func (c *Core) beatAll(now cluster.Instant) {
	c.beats++
	if c.strain > 0 && c.beats >= c.easeAt {
		c.strain, c.easeAt = c.strain-1, c.beats+easeBeats
	}
	// ±10 %, so that nodes that started together do not stay in step.
	spread := int64(c.cfg.Interval / 10)
	c.beat = now.Add(c.cfg.Interval + time.Duration(c.cfg.Rand.Int64N(2*spread+1)-spread))
	c.out.Pulses = slices.Grow(c.out.Pulses, len(c.peers))
	for _, p := range c.peers {
		if p.heard {
			p.due(now)
			continue
		}
		p.misses++
		if c.beats%callEvery(p.misses) == 0 {
			p.due(now)
		}
	}
	c.forget(now)
	c.warnUnanswered(now)
	if c.cfg.Announce {
		c.out.Announce = c.header(now)
	}
	for _, s := range c.seeds {
		known := c.find(s.node)
		if known != nil && known.heard {
			continue
		}
		s.misses++
		if c.beats%callEvery(s.misses) == 0 {
			c.callSeed(now, s)
		}
	}
}

// warnUnanswered tells of nodes that call and never hear an answer. The address
// that they advertise is wrong, or a firewall drops the answers.
func (c *Core) warnUnanswered(now cluster.Instant) {
	for _, p := range c.peers {
		calls := p.firstAt != 0 && !p.answers && now.Sub(p.heardAt) < 2*c.cfg.Timeout
		if calls && now.Sub(p.firstAt) >= unansweredAfter && (p.warnedAt == 0 || now.Sub(p.warnedAt) >= unansweredAgain) {
			p.warnedAt = now
			c.event(now, p, Unanswered)
		}
	}
}

func (c *Core) forget(now cluster.Instant) {
	c.peers = slices.DeleteFunc(c.peers, func(p *peer) bool {
		return !p.heard && now.Sub(max(p.heardAt, p.cut)) > forgetAfter && (c.view == nil || c.view.Index(p.member.Node) < 0)
	})
}

// judge decides for every heard peer whether its silence or its refused port
// means that the peer is lost.
func (c *Core) judge(now cluster.Instant) {
	for _, p := range c.peers {
		if !p.heard {
			continue
		}
		t := c.timeout(p)
		c.judgeDeaf(p, now.Sub(p.deafFrom) >= t)
		silence := now.Sub(p.quietFrom)
		if silence >= t && !p.doubted {
			p.doubted = true
			c.tellAll(now)
		}
		// A late peer is asked several times, and one answer is enough. So lost
		// packets alone hardly ever make a verdict.
		if silence >= c.cfg.Interval*askAfter2/2 && !p.doubted && now.Sub(p.lastSent) >= c.cfg.Interval/2 {
			p.ask = true
			p.due(now)
		}
		if !p.doubted && p.refusals < probes {
			continue
		}
		others, agree := c.secondOpinion(p)
		switch {
		case p.refusals >= probes && (agree || others == 0 || planted.Is(planted.RefusedPortBelievedAlone)):
			c.lose(now, p, Refused)
		case p.doubted && (agree || others == 0) && !c.announces(now, p):
			c.lose(now, p, Silent)
		case p.doubted && silence >= t+t/2:
			c.lose(now, p, LinkBroken)
		}
	}
}

// listen notes since when p reports that it does not hear this node.
func (c *Core) listen(now cluster.Instant, p *peer) {
	switch {
	case c.hearsMe(p):
		p.deafFrom, p.deaf = 0, false
	case p.deafFrom == 0:
		p.deafFrom = now
		p.due(now) // a pulse for it to hear
	}
}

// judgeDeaf makes it a verdict that p does not hear this node.
func (c *Core) judgeDeaf(p *peer, timedOut bool) {
	if p.deafFrom == 0 || p.deaf || !timedOut {
		return
	}
	c.out.Changed = c.out.Changed || c.excused(p)
	p.deaf = true
}

// excused reports whether p, a member of the View, reports that it does not hear
// this node, but for less than a timeout. Peers then counts p as hearing this node.
//
// The reason is a process that stood still. When it goes on, it finds such pulses
// waiting, from members that live and will hear it in a moment. They may serve in a
// View without it by then. If it dropped them at once, it would form a View alone
// with its old records. Then two Views would answer although their members reach
// each other. The process holds no lease while it waits.
func (c *Core) excused(p *peer) bool {
	return p.heard && p.deafFrom != 0 && !p.deaf && !p.partial && !contains(p.hears, c.self.Node) &&
		c.view != nil && c.view.Has(p.member.Node, p.member.Inc) && !planted.Is(planted.OldNewsOfSelfBelieved)
}

// secondOpinion counts the other nodes that are heard without doubt, and tells
// whether one of them does not hear p either, or doubts it.
func (c *Core) secondOpinion(p *peer) (others int, agree bool) {
	for _, q := range c.peers {
		if q == p || !q.heard || q.inDoubt() {
			continue
		}
		others++
		agree = agree || contains(q.doubts, p.member.Node) || !q.partial && !contains(q.hears, p.member.Node)
	}
	return others, agree
}

// lose ends the hearing of p, which was heard.
func (c *Core) lose(now cluster.Instant, p *peer, why EventKind) {
	p.heard, p.doubted, p.misses = false, false, 0
	p.dead, p.refused = why == Refused || why == Left, why == Refused
	if p.dead {
		p.announcedAt = 0 // an earlier announcement does not prove that it lives
	}
	c.doubtRefusals(now)
	c.event(now, p, why)
	p.lost = true
	c.changed(now)
}

// doubtRefusals stops taking refused ports for dead processes when several ports
// refuse within the time of a lease. A firewall that rejects packets looks the same,
// and the processes behind it still hold their leases.
//
// If every other member refuses, the firewall stands around this node. It gives up
// its own leases, as the others may take it for dead. One case remains: a firewall
// that begins to reject just after this node's pulses went out is noticed up to an
// Interval later. The others may have gone on without this node by then.
func (c *Core) doubtRefusals(now cluster.Instant) {
	if c.view == nil {
		return
	}
	var refused []*peer
	for _, m := range c.view.Members {
		if p := c.find(m.Node); p != nil && (p.refusals > 0 || p.refused) && now.Sub(p.heardAt) < 2*c.cfg.Lease {
			refused = append(refused, p)
		}
	}
	if len(refused) < 2 {
		return
	}
	for _, p := range refused {
		p.dead = p.dead && !p.refused
	}
	if len(refused) == len(c.view.Members)-1 {
		for _, p := range c.peers {
			p.leaseKey = cluster.ViewKey{}
		}
	}
}

// changed tells everybody that this node hears other nodes than before.
func (c *Core) changed(now cluster.Instant) {
	c.out.Changed = true
	c.tellAll(now)
}

// flush makes the pulses that are due.
func (c *Core) flush(now cluster.Instant) {
	for _, p := range c.peers {
		if p.dueAt > now || p.member.Addr == "" {
			continue
		}
		m := c.pulseTo(now, p)
		p.dueAt, p.lastSent = cluster.Never, now
		if p.refusals > 0 && p.refusals < probes {
			p.dueAt = now.Add(probeGap)
		}
		c.out.Pulses = append(c.out.Pulses, Outgoing{Node: p.member.Node, Addr: p.member.Addr, Pulse: m})
	}
}

func (c *Core) header(now cluster.Instant) *wire.Pulse {
	c.stamp = max(now, c.stamp+1)
	return &wire.Pulse{Cluster: c.cfg.Cluster, Node: c.self.Node, Inc: c.self.Inc, Rack: c.self.Rack,
		Quiesced: c.self.Quiesced, Leaving: c.leaving, Frozen: c.frozen, Addr: c.self.Addr, Origin: c.origin,
		Sent: c.stamp, View: keyOf(c.view), Clock: shift(c.clock, time.Duration(now))}
}

func (c *Core) callSeed(now cluster.Instant, s *seed) {
	m := c.header(now)
	m.Called, m.Ask = s.addr, true
	c.out.Pulses = append(c.out.Pulses, Outgoing{Addr: s.addr, Pulse: m})
}

// pulseTo builds the next pulse for p.
func (c *Core) pulseTo(now cluster.Instant, p *peer) *wire.Pulse {
	m := c.header(now)
	p.sendSeq++
	m.To, m.Seq = p.member.Node, p.sendSeq
	if c.hearsMe(p) {
		m.EchoInc, m.EchoSent = p.member.Inc, p.sent
		if !c.frozen && !p.clock.Withdrawn() {
			p.grantFrom = p.heardAt
		}
	}
	m.Ask, p.ask = p.ask, false
	m.Called, p.called = p.called, ""
	if c.clock.Withdrawn() && p.heard && p.clock.Standing == wire.ClockUnknown {
		return m // an older release excludes a node that reports no peers
	}
	// Shared refers to the members of a View that both nodes have committed.
	m.Shared = c.view != nil && p.heard && p.view == c.view.Key
	if m.Shared {
		m.Origin = ""
	}
	c.reportAll(m)
	c.addKnown(m, p)
	return m
}

// hearsMe reports whether p hears this node and does not doubt it, by its last
// report. A partial report that does not list this node counts as yes.
func (c *Core) hearsMe(p *peer) bool {
	return (p.partial || contains(p.hears, c.self.Node)) && !contains(p.doubts, c.self.Node)
}

// reportAll lists in m the nodes that this node hears and doubts. The list takes no
// byte while exactly the members of the shared View are heard and none is doubted. So the
// traffic of a node grows with the number of members, not with its square.
func (c *Core) reportAll(m *wire.Pulse) {
	if m.Shared && c.hearsAll() {
		return
	}
	if m.Shared {
		n := (len(c.view.Members) + 7) / 8
		m.HearsBits, m.DoubtBits = make([]byte, n), make([]byte, n)
	}
	for _, q := range c.peers {
		if q.heard {
			c.report(m, q)
		}
	}
}

// hearsAll reports whether this node hears the other members of its View, nobody else,
// and doubts none: the usual case, in which a pulse lists nothing.
func (c *Core) hearsAll() bool {
	members := 0
	for _, q := range c.peers {
		if !q.heard {
			continue
		}
		if q.inDoubt() || c.view.Index(q.member.Node) < 0 {
			return false
		}
		members++
	}
	return members == len(c.view.Members)-1
}

// inDoubt reports whether p is silent for too long, or its port refuses.
func (p *peer) inDoubt() bool { return p.doubted || p.refusals > 0 }

// addKnown tells p the addresses of nodes that this node hears and p does not, as
// many as fit. The next report of p shows which are still missing.
func (c *Core) addKnown(m *wire.Pulse, p *peer) {
	room := wire.MaxPulse - fixedSize - wire.MaxClock - len(m.Addr) - len(m.Called) - 8*(len(m.Hears)+len(m.Doubts)) - 2*len(m.HearsBits)
	slots := wire.MaxEndpoints - 2 // the clock may take two
	if m.Origin != "" {
		room, slots = room-endpointSize-len(m.Origin), slots-1
	}
	tell := func(n cluster.NodeID, addr string) {
		if size := endpointSize + len(addr); size <= room && len(m.Known) < slots {
			room -= size
			m.Known = append(m.Known, wire.Endpoint{Node: n, Addr: addr})
		}
	}
	if p.twinAddr != "" {
		tell(p.member.Node, p.twinAddr)
		p.twinAddr = ""
	}
	for _, q := range c.peers {
		if q.heard && q != p && !p.partial && !contains(p.hears, q.member.Node) {
			tell(q.member.Node, q.member.Addr)
		}
	}
}

// Bytes of an encoded pulse without its variable parts (rounded up), and of
// an endpoint without its address.
const (
	fixedSize    = 128
	endpointSize = 10
)

// report lists in m that this node hears q, and whether it doubts q.
func (c *Core) report(m *wire.Pulse, q *peer) {
	doubted := q.inDoubt()
	if m.Shared {
		if i := c.view.Index(q.member.Node); i >= 0 {
			m.HearsBits[i/8] |= 1 << (i % 8)
			if doubted {
				m.DoubtBits[i/8] |= 1 << (i % 8)
			}
			return
		}
	}
	if len(m.Hears) < wire.MaxListed {
		m.Hears = append(m.Hears, q.member.Node)
	} else {
		m.Partial = true
	}
	if doubted && len(m.Doubts) < wire.MaxDoubted {
		m.Doubts = append(m.Doubts, q.member.Node)
	}
}

func contains(ids []cluster.NodeID, n cluster.NodeID) bool {
	_, ok := slices.BinarySearch(ids, n)
	return ok
}
