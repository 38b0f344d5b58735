package heartbeat

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/wire"
)

// Receive takes a pulse that arrived from the address from. The Core keeps
// nothing of m but copies.
func (c *Core) Receive(now cluster.Instant, m *wire.Pulse, from string) {
	c.checkPause(now)
	defer c.flush(now)
	if m.Cluster != c.cfg.Cluster {
		return
	}
	c.noteSeedName(m)
	switch {
	case m.Node == c.self.Node:
		c.fromSelf(now, m)
		return
	case m.To != 0 && m.To != c.self.Node:
		return
	case m.IsAnnouncement():
		c.announced(now, m)
		return
	}
	if p := c.find(m.Node); p != nil && p.cut != 0 && p.member.Inc == m.Inc {
		p.cut = now // it lives, so that forget does not end the cut
		return
	}
	if m.Addr == "" {
		m.Addr = from
	}
	p := c.add(now, m.Node, m.Addr)
	if p == nil || !c.accept(now, p, m) {
		return
	}
	c.learn(now, p, m)
	c.readClock(now, p, m)
	c.listen(now, p)
	c.renew(now, p, m)
	c.gossip(now, m)
	c.noteRival(now, p, m)
	c.seedAnswered(p, m)
	if m.Ask {
		p.due(now)
	}
	if m.Seq == 0 { // a call to a seed address: the answer repeats that address
		p.called = m.Called
	}
	if m.Goodbye {
		p.gone = true
		c.lose(now, p, Left)
	}
	c.judge(now)
}

// accept decides whether m is newer than what is known of p, and marks p as heard.
func (c *Core) accept(now cluster.Instant, p *peer, m *wire.Pulse) bool {
	moved := p.member.Inc != 0 && m.Addr != p.at                     // at, not member.Addr, which other nodes may have told
	fresh := moved && p.heard && now.Sub(p.quietFrom) < c.timeout(p) // p lives, and may hold a lease
	switch {
	case moved && (fresh || m.Inc < p.member.Inc && p.heard):
		// p is still heard at its old address, so m comes from a second process
		// with the same id. The answer tells it where p is.
		c.introduce(now, p, m)
		return false
	case m.Inc == p.member.Inc && !moved && (m.Sent <= p.sent || p.gone), m.Inc < p.member.Inc && !moved && (p.heard || now.Sub(p.heardAt) < lateAfter):
		return false
	case m.Inc != p.member.Inc && !planted.Is(planted.RestartUnnoticed) || moved:
		c.takeOver(now, p, m)
	}
	if m.Seq > p.seq && p.heard {
		if p.seq > 0 {
			p.timing.observe(now.Sub(p.heardAt), c.cfg.Interval, int(min(m.Seq-p.seq-1, 100)))
		}
		p.seq = m.Seq
	}
	p.sent, p.heardAt, p.quietFrom = m.Sent, now, now
	if p.firstAt == 0 {
		p.firstAt = now
	}
	p.answers = p.answers || m.EchoInc == c.self.Inc
	if p.inDoubt() {
		p.due(now) // p echoes nothing until it knows that it is heard again
	}
	p.refusals, p.doubted, p.dead, p.refused, p.misses = 0, false, false, false, 0
	if !p.heard {
		p.heard, p.seq, p.timing = true, m.Seq, timing{}
		p.deafFrom, p.deaf = 0, false
		c.event(now, p, Appeared)
		c.changed(now)
	}
	return true
}

// takeOver replaces what was known of p by a new incarnation.
func (c *Core) takeOver(now cluster.Instant, p *peer, m *wire.Pulse) {
	if p.heard {
		c.event(now, p, Restarted)
	}
	granted := p.grantFrom
	if p.member.Inc != m.Inc {
		granted = 0 // the lease belonged to another process
	}
	*p = peer{member: cluster.Member{Node: m.Node, Inc: m.Inc, Addr: m.Addr}, at: m.Addr, heard: p.heard, grantFrom: granted,
		dueAt: p.dueAt, lastSent: p.lastSent, sendSeq: p.sendSeq, called: p.called}
	p.due(now)
	c.changed(now)
}

// learn copies what p reports.
func (c *Core) learn(now cluster.Instant, p *peer, m *wire.Pulse) {
	before := p.member
	view, frozen := p.view, p.frozen
	p.member = cluster.Member{Node: m.Node, Inc: m.Inc, Rack: m.Rack, Quiesced: m.Quiesced || m.Leaving, Addr: m.Addr}
	p.view, p.frozen = m.View, m.Frozen
	if before != p.member || view != p.view || frozen != p.frozen {
		c.out.Changed = true
	}
	quiet := m.Shared && !m.Partial && len(m.HearsBits)+len(m.DoubtBits)+len(m.Hears)+len(m.Doubts) == 0
	if quiet && p.quiet == m.View {
		return // the same as last time
	}
	hears, doubts := m.Hears, m.Doubts
	if m.Shared {
		if c.view == nil || c.view.Key != m.View {
			// The bits refer to a View that this node does not have. The next pulse
			// will list the nodes. Until then a peer without an earlier report counts
			// as hearing everybody. A process that restarted quickly gets such pulses,
			// meant for its former incarnation, and must not think that it is alone.
			if p.hears == nil && !p.partial {
				p.partial = true
				c.out.Changed = true
			}
			return
		}
		all := len(m.HearsBits) == 0
		hears = members(c.view, hears, func(i int) bool { return all && c.view.Members[i].Node != m.Node || bit(m.HearsBits, i) })
		doubts = members(c.view, doubts, func(i int) bool { return bit(m.DoubtBits, i) })
	}
	hears, doubts = sorted(hears), sorted(doubts)
	if p.quiet = (cluster.ViewKey{}); quiet {
		p.quiet = m.View
	}
	if !slices.Equal(hears, p.hears) || m.Partial != p.partial {
		p.hears, p.partial = hears, m.Partial
		c.out.Changed = true
	}
	if !slices.Equal(doubts, p.doubts) {
		p.doubts = doubts
		c.probeDoubted(now, doubts)
	}
}

// probeDoubted calls the nodes that another member doubts. A living node answers.
// If its port refuses, this node is the second witness that the verdict needs.
func (c *Core) probeDoubted(now cluster.Instant, doubts []cluster.NodeID) {
	for _, n := range doubts {
		if q := c.find(n); q != nil && q.heard && !q.doubted && now.Sub(q.lastSent) >= probeGap {
			q.ask = true
			q.due(now)
		}
	}
}

// renew extends this node's lease by the echo in p's pulse.
func (c *Core) renew(now cluster.Instant, p *peer, m *wire.Pulse) {
	if m.EchoSent < c.trustFrom {
		return // the echoed pulse was sent before the machine slept, so its age is unknown
	}
	other := c.view != nil && m.View != c.view.Key && !planted.Is(planted.LeaseAcrossViews)
	frozen := m.Frozen && !planted.Is(planted.FrozenGrantsLeases)
	if c.view == nil || other || frozen || m.EchoInc != c.self.Inc || m.EchoSent > c.stamp {
		return
	}
	under := m.View
	if planted.Is(planted.LeaseAcrossViews) {
		under = c.view.Key
	}
	if p.leaseKey != under {
		p.leaseKey, p.leaseFrom = under, 0
	}
	p.leaseFrom = max(p.leaseFrom, m.EchoSent)
	if planted.Is(planted.LeaseCountsFromReceipt) {
		p.leaseFrom = now
	}
}

// gossip learns the addresses of other nodes from m.
func (c *Core) gossip(now cluster.Instant, m *wire.Pulse) {
	for _, e := range m.Known {
		switch q := c.find(e.Node); {
		case e.Node == c.self.Node:
			if e.Addr != c.self.Addr {
				c.callTwin(now, e.Addr)
			}
		case q == nil:
			if q = c.add(now, e.Node, e.Addr); q != nil {
				q.due(now)
			}
		case !q.heard:
			q.member.Addr = e.Addr
		}
	}
}

// fromSelf handles a pulse with this node's own id. The pulse is this node's own
// call to a seed, a late pulse from before a restart, or that of a second process.
func (c *Core) fromSelf(now cluster.Instant, m *wire.Pulse) {
	if m.Addr == c.self.Addr { // an address belongs to one process
		return // the name of a seed stands for this node, too, or this node has restarted since
	}
	t := &c.selfTwin
	if m.Sent > t.sent {
		t.seen++
	}
	t.sent = m.Sent
	c.callTwin(now, m.Addr)
	// Three pulses with growing Sent come from a living process, and not from an
	// earlier one of this node at another address. Sent counts from the start of a
	// process. The younger process yields; if both are as old, the address decides.
	older := m.Sent > now || m.Sent == now && m.Addr > c.self.Addr
	if older {
		t.until = now.Add(maxStretch * c.cfg.Timeout)
	}
	if t.seen >= 3 && older {
		c.out.DuplicateSelf = m.Addr
	}
}

// callTwin calls another process with this node's id, so that it hears of this one.
func (c *Core) callTwin(now cluster.Instant, addr string) {
	t := &c.selfTwin
	if t.asked == 0 || now.Sub(t.asked) >= c.cfg.Interval/2 {
		t.asked = now
		c.callSeed(now, &seed{addr: addr})
	}
}

// introduce answers a second process with p's id: it tells each where the other is.
func (c *Core) introduce(now cluster.Instant, p *peer, m *wire.Pulse) {
	if p.introducedAt != 0 && now.Sub(p.introducedAt) < c.cfg.Interval/2 {
		return
	}
	p.introducedAt = now
	a := c.header(now)
	a.To = m.Node
	a.Known = []wire.Endpoint{{Node: p.member.Node, Addr: p.member.Addr}}
	c.out.Pulses = append(c.out.Pulses, Outgoing{Addr: m.Addr, Pulse: a})
	p.due(now)
	p.twinAddr = m.Addr
}

// noteRival keeps whether p takes another process for this node. Only an answer of
// introduce says so. A numbered pulse says the contrary, as p sends those to the
// process that it hears.
func (c *Core) noteRival(now cluster.Instant, p *peer, m *wire.Pulse) {
	rival := m.Seq == 0 && (p.rival || slices.ContainsFunc(m.Known, func(e wire.Endpoint) bool {
		return e.Node == c.self.Node && e.Addr != c.self.Addr
	}))
	if rival == p.rival || planted.Is(planted.RivalUnnoticed) {
		return
	}
	p.rival, c.out.Changed = rival, true
	if rival {
		c.event(now, p, Rivalled)
	}
}

// rivalled reports whether some node takes another process for this one. While that
// holds, this process forms no View and serves in none. A second process with an id
// in use must not answer at all: not for the few pulses until the two find each
// other, and not if the path between them is cut.
func (c *Core) rivalled() bool {
	return c.selfTwin.until != 0 || slices.ContainsFunc(c.peers, func(p *peer) bool { return p.heard && p.rival })
}

func (c *Core) seedAnswered(p *peer, m *wire.Pulse) {
	for _, s := range c.seeds {
		if s.addr == m.Addr || m.Called != "" && s.addr == m.Called {
			s.node, s.misses = p.member.Node, 0
		}
	}
}

// Refused tells that the port of n refused a pulse.
func (c *Core) Refused(now cluster.Instant, n cluster.NodeID) {
	c.checkPause(now)
	p := c.find(n)
	switch {
	case p == nil || now.Sub(p.refusedAt) < probeGap && p.refusals+p.shut > 0:
		return
	case !p.heard:
		c.shut(now, p)
		return
	}
	p.refusals++
	p.refusedAt = now
	if p.refusals == 1 {
		c.tellAll(now) // the others probe it at once
	}
	if p.refusals < probes {
		p.dueAt = now.Add(probeGap)
	}
	c.doubtRefusals(now)
	c.judge(now)
	c.flush(now)
}

// shut counts a refused call to a former member that has not been heard yet.
func (c *Core) shut(now cluster.Instant, p *peer) {
	if p.member.Inc != 0 || p.shut == probes {
		return
	}
	p.shut++
	p.refusedAt = now
	if p.shut < probes {
		p.dueAt = now.Add(probeGap)
		return
	}
	c.out.Changed = true // membership may wait for this node
}

func bit(bits []byte, i int) bool { return i/8 < len(bits) && bits[i/8]&(1<<(i%8)) != 0 }

// members lists those of v that are in a report, by their index, after more.
func members(v *cluster.View, more []cluster.NodeID, in func(i int) bool) []cluster.NodeID {
	ids := slices.Clone(more)
	for i := range v.Members {
		if in(i) {
			ids = append(ids, v.Members[i].Node)
		}
	}
	return ids
}

func sorted(ids []cluster.NodeID) []cluster.NodeID {
	ids = slices.Clone(ids)
	slices.Sort(ids)
	return slices.Compact(ids)
}

// checkPause notices that this node itself stood still. The silence of others in
// that time proves nothing, and no lease survives a long pause.
func (c *Core) checkPause(now cluster.Instant) {
	gap := now.Sub(c.lastCall)
	c.lastCall = now
	if gap < c.cfg.Interval*3/2 {
		return
	}
	c.strain, c.easeAt = min(c.strain+1, maxStrain), c.beats+easeBeats
	c.stoodStill(now, gap, gap > c.cfg.Timeout/2)
}

// Resumed tells that the machine was suspended, while the clock behind now stood
// still.
func (c *Core) Resumed(now cluster.Instant) {
	c.stoodStill(now, 0, true)
	c.trustFrom, c.resumedAt = now, now
}

// stoodStill begins to count the silence of others anew. After a long pause no lease is
// left.
func (c *Core) stoodStill(now cluster.Instant, gap time.Duration, long bool) {
	for _, p := range c.peers {
		p.quietFrom = max(p.quietFrom, now)
		if p.deafFrom != 0 {
			p.deafFrom = now // this node sent nothing that p could hear
		}
		if long {
			p.leaseKey = cluster.ViewKey{}
		}
	}
	if long {
		c.out.Events = append(c.out.Events, Event{Node: c.self.Node, Kind: Paused, Silence: gap})
	}
	c.beat = now // tell everybody at once
}

// callEvery is how many regular pulses pass between two calls to a silent node.
func callEvery(misses int) uint64 {
	if misses > coldAfter {
		return coldIntervals
	}
	return 1
}
