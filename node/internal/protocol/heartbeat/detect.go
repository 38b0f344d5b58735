package heartbeat

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/wire"
)

// Tick performs the work that is due. Calling it early is harmless.
func (c *Core) Tick(now cluster.Instant) {
	c.checkPause(now)
	c.detectFailures(now)
	if now >= c.duplicateOfSelf.noLeaseUntil {
		c.duplicateOfSelf.noLeaseUntil = 0
	}
	if now >= c.nextRoundAt {
		c.startRound(now)
	}
	c.queueDueHeartbeats(now)
}

// Deadline returns when Tick has something to do next.
func (c *Core) Deadline() cluster.Instant {
	d := c.nextRoundAt
	for _, p := range c.peers {
		if p.member.Addr != "" {
			d = min(d, p.nextSendAt)
		}
		if p.heard {
			d = min(d, c.nextCheckAt(p))
		}
	}
	return d
}

// nextCheckAt returns when p must next be probed, suspected or declared lost if it stays silent.
func (c *Core) nextCheckAt(p *peer) cluster.Instant {
	t := c.suspicionTimeout(p)
	deaf := cluster.Never
	if p.oneWayLinkSince != 0 && !p.oneWayLinkConfirmed {
		deaf = p.oneWayLinkSince.Add(t)
	}
	if p.timedOut {
		return min(deaf, p.silentSince.Add(t+t/2))
	}
	ask := max(p.silentSince.Add(c.cfg.Interval*probeAfterHalfIntervals/2), p.lastSentAt.Add(c.cfg.Interval/2))
	return min(deaf, p.silentSince.Add(t), ask)
}

// suspicionTimeout returns the silence after which p is suspected. It adapts to p's jitter and loss, and grows when
// this node runs late. A peer that knows another process under this node's ID sends only responses. Its timing is
// therefore unknown, and it gets the maximum timeout.
func (c *Core) suspicionTimeout(p *peer) time.Duration {
	t := p.arrivals.timeout(c.cfg.Interval, c.cfg.Timeout)
	if p.knowsOurDuplicate {
		t = maxTimeoutFactor * c.cfg.Timeout
	}
	return t + t*time.Duration(c.healthScore)/4
}

// startRound schedules the regular heartbeats to all peers and seeds.
func (c *Core) startRound(now cluster.Instant) {
	c.roundCount++
	if c.healthScore > 0 && c.roundCount >= c.healthDecayRound {
		c.healthScore, c.healthDecayRound = c.healthScore-1, c.roundCount+healthDecayRounds
	}
	// Vary the interval by ±10 %, so that nodes that started together do not send at the same times.
	spread := int64(c.cfg.Interval / 10)
	c.nextRoundAt = now.Add(c.cfg.Interval + time.Duration(c.cfg.Rand.Int64N(2*spread+1)-spread))
	c.effects.Heartbeats = slices.Grow(c.effects.Heartbeats, len(c.peers))
	for _, p := range c.peers {
		if p.heard {
			p.sendSoon(now)
			continue
		}
		p.missedRounds++
		if c.roundCount%roundsBetweenRetries(p.missedRounds) == 0 {
			p.sendSoon(now)
		}
	}
	c.forgetSilentPeers(now)
	c.warnUnanswered(now)
	if c.cfg.Multicast {
		c.effects.Announcement = c.newHeartbeat(now)
	}
	for _, s := range c.seeds {
		known := c.findPeer(s.node)
		if known != nil && known.heard {
			continue
		}
		s.missedRounds++
		if c.roundCount%roundsBetweenRetries(s.missedRounds) == 0 {
			c.contactSeed(now, s)
		}
	}
}

// warnUnanswered reports the peers that send heartbeats but never receive a response. Either they
// advertise a wrong address, or a firewall drops the responses.
func (c *Core) warnUnanswered(now cluster.Instant) {
	for _, p := range c.peers {
		unanswered := p.firstHeardAt != 0 && !p.hasEchoedHeartbeat && now.Sub(p.lastHeardAt) < 2*c.cfg.Timeout
		warnedRecently := p.warnedAt != 0 && now.Sub(p.warnedAt) < unansweredWarnInterval
		if unanswered && now.Sub(p.firstHeardAt) >= unansweredWarnDelay && !warnedRecently {
			p.warnedAt = now
			c.addEvent(now, p, PeerUnreachable)
		}
	}
}

func (c *Core) forgetSilentPeers(now cluster.Instant) {
	c.peers = slices.DeleteFunc(c.peers, func(p *peer) bool {
		isMember := c.view != nil && c.view.Index(p.member.Node) >= 0
		return !p.heard && !isMember && now.Sub(max(p.lastHeardAt, p.linkCutAt)) > silentPeerRetention
	})
}

// detectFailures decides for every heard peer whether its silence or its closed port means that it
// is lost.
func (c *Core) detectFailures(now cluster.Instant) {
	for _, p := range c.peers {
		if !p.heard {
			continue
		}
		t := c.suspicionTimeout(p)
		c.confirmOneWayLink(p, now.Sub(p.oneWayLinkSince) >= t)
		silence := now.Sub(p.silentSince)
		if silence >= t && !p.timedOut {
			p.timedOut = true
			c.notifyPeers(now)
		}
		// A late peer is probed several times, and one response is enough. Packet loss alone
		// therefore hardly ever causes a timeout.
		late := silence >= c.cfg.Interval*probeAfterHalfIntervals/2
		if late && !p.timedOut && now.Sub(p.lastSentAt) >= c.cfg.Interval/2 {
			p.wantResponse = true
			p.sendSoon(now)
		}
		if !p.timedOut && p.portRefusals < refusalsUntilClosed {
			continue
		}
		others, agree := c.corroborateSuspicion(p)
		switch {
		case p.portRefusals >= refusalsUntilClosed && (agree || others == 0 || planted.Is(planted.ClosedPortUnconfirmed)):
			c.declareLost(now, p, PeerPortClosed)
		case p.timedOut && (agree || others == 0) && !c.isAnnouncing(now, p):
			c.declareLost(now, p, PeerSilent)
		case p.timedOut && silence >= t+t/2:
			c.declareLost(now, p, LinkBroken)
		}
	}
}

// trackOneWayLink records when p began to report that it does not hear this node.
func (c *Core) trackOneWayLink(now cluster.Instant, p *peer) {
	switch {
	case c.peerHearsThisNode(p):
		p.oneWayLinkSince, p.oneWayLinkConfirmed = 0, false
	case p.oneWayLinkSince == 0:
		p.oneWayLinkSince = now
		p.sendSoon(now) // give p a chance to hear this node
	}
}

// confirmOneWayLink ends p's grace period (see inGracePeriod) if p has not heard this node for a whole timeout.
func (c *Core) confirmOneWayLink(p *peer, timedOut bool) {
	if p.oneWayLinkSince == 0 || p.oneWayLinkConfirmed || !timedOut {
		return
	}
	c.effects.PeersChanged = c.effects.PeersChanged || c.inGracePeriod(p)
	p.oneWayLinkConfirmed = true
}

// inGracePeriod reports whether p is a member of the View that has reported for less than a timeout
// that it does not hear this node. Peers still counts such a p as hearing this node.
//
// The grace period is for a process that was paused. When it resumes, it finds such reports queued,
// from live members that will hear it again in a moment and may already serve in a View without it.
// If it dropped those members immediately, it would form a View of its own with outdated records, and two
// Views would serve although their members can reach each other. The process holds no lease while
// it waits.
func (c *Core) inGracePeriod(p *peer) bool {
	return p.heard && p.oneWayLinkSince != 0 && !p.oneWayLinkConfirmed &&
		!p.heardListIsPartial && !containsSorted(p.heardNodes, c.self.Node) &&
		c.view != nil && c.view.Has(p.member.Node, p.member.Inc) && !planted.Is(planted.NoOneWayLinkGrace)
}

// corroborateSuspicion looks for a second opinion on p. others is the number of other peers that are heard and not
// suspected. agree is true if at least one of them suspects p or does not hear p.
func (c *Core) corroborateSuspicion(p *peer) (others int, agree bool) {
	for _, q := range c.peers {
		if q == p || !q.heard || q.isSuspect() {
			continue
		}
		others++
		agree = agree || containsSorted(q.suspectedNodes, p.member.Node) ||
			!q.heardListIsPartial && !containsSorted(q.heardNodes, p.member.Node)
	}
	return others, agree
}

// declareLost marks p, which was heard, as lost.
func (c *Core) declareLost(now cluster.Instant, p *peer, why EventKind) {
	p.heard, p.timedOut, p.missedRounds = false, false, 0
	p.processExited, p.portClosed = why == PeerPortClosed || why == PeerLeft, why == PeerPortClosed
	if p.processExited {
		p.announcementHeardAt = 0 // an earlier announcement does not prove that p is alive
	}
	c.detectFirewall(now)
	c.addEvent(now, p, why)
	p.wasLost = true
	c.reportPeersChanged(now)
}

// detectFirewall stops treating closed ports as proof of dead processes if several ports close
// within the time of a lease. A firewall that rejects packets looks the same, and the processes
// behind it still hold their leases.
//
// If the ports of all other members are closed, the firewall isolates this node. The node then
// discards its own lease, because the others may consider it dead. One gap remains: a firewall that
// starts rejecting just after a round of heartbeats is noticed up to an Interval later, and the
// others may have formed a View without this node by then.
func (c *Core) detectFirewall(now cluster.Instant) {
	if c.view == nil {
		return
	}
	var refused []*peer
	for _, m := range c.view.Members {
		p := c.findPeer(m.Node)
		if p != nil && (p.portRefusals > 0 || p.portClosed) && now.Sub(p.lastHeardAt) < 2*c.cfg.Lease {
			refused = append(refused, p)
		}
	}
	if len(refused) < 2 {
		return
	}
	for _, p := range refused {
		p.processExited = p.processExited && !p.portClosed
	}
	if len(refused) == len(c.view.Members)-1 {
		for _, p := range c.peers {
			p.leaseView = cluster.ViewKey{}
		}
	}
}

// reportPeersChanged notifies the caller and the peers that the set of heard nodes has changed.
func (c *Core) reportPeersChanged(now cluster.Instant) {
	c.effects.PeersChanged = true
	c.notifyPeers(now)
}

// queueDueHeartbeats queues the heartbeats that are due.
func (c *Core) queueDueHeartbeats(now cluster.Instant) {
	for _, p := range c.peers {
		if p.nextSendAt > now || p.member.Addr == "" {
			continue
		}
		m := c.buildHeartbeatFor(now, p)
		p.nextSendAt, p.lastSentAt = cluster.Never, now
		if p.portRefusals > 0 && p.portRefusals < refusalsUntilClosed {
			p.nextSendAt = now.Add(probeInterval)
		}
		c.effects.Heartbeats = append(c.effects.Heartbeats, Outgoing{Node: p.member.Node, Addr: p.member.Addr, Heartbeat: m})
	}
}

// newHeartbeat returns a heartbeat with the fields that do not depend on the destination.
func (c *Core) newHeartbeat(now cluster.Instant) *wire.Heartbeat {
	c.lastSentStamp = max(now, c.lastSentStamp+1)
	return &wire.Heartbeat{
		ClusterHash: c.cfg.ClusterHash,
		Node:        c.self.Node,
		Inc:         c.self.Inc,
		Rack:        c.self.Rack,
		Quiesced:    c.self.Quiesced,
		Leaving:     c.leaving,
		Frozen:      c.frozen,
		Addr:        c.self.Addr,
		Origin:      c.encodedOrigin,
		SentAt:      c.lastSentStamp,
		View:        viewKeyOf(c.view),
		Clock:       advanceClock(c.clock, time.Duration(now)),
	}
}

func (c *Core) contactSeed(now cluster.Instant, s *seed) {
	m := c.newHeartbeat(now)
	m.SeedAddr, m.WantReply = s.addr, true
	c.effects.Heartbeats = append(c.effects.Heartbeats, Outgoing{Addr: s.addr, Heartbeat: m})
}

// buildHeartbeatFor builds the next heartbeat for p.
func (c *Core) buildHeartbeatFor(now cluster.Instant, p *peer) *wire.Heartbeat {
	m := c.newHeartbeat(now)
	p.sendSeq++
	m.To, m.Seq = p.member.Node, p.sendSeq
	if c.peerHearsThisNode(p) {
		m.EchoInc, m.EchoSentAt = p.member.Inc, p.lastHeartbeatSentAt
		if !c.frozen && !p.clock.Withdrawn() {
			p.grantedLeaseStart = p.lastHeardAt
		}
	}
	m.WantReply, p.wantResponse = p.wantResponse, false
	m.SeedAddr, p.seedAddr = p.seedAddr, ""
	if c.clock.Withdrawn() && p.heard && p.clock.Status == wire.ClockUnknown {
		return m // an older release excludes a node that reports no peers
	}
	// Shared means that both nodes have committed the same View, so m can refer to that View's members.
	m.SameView = c.view != nil && p.heard && p.view == c.view.Key
	if m.SameView {
		m.Origin = ""
	}
	c.addHeardPeersTo(m)
	c.addMissingAddresses(m, p)
	return m
}

// peerHearsThisNode reports whether p, by its last report, hears this node and does not suspect it. A partial
// report counts as hearing every node.
func (c *Core) peerHearsThisNode(p *peer) bool {
	return (p.heardListIsPartial || containsSorted(p.heardNodes, c.self.Node)) && !containsSorted(p.suspectedNodes, c.self.Node)
}

// addHeardPeersTo lists in m the nodes that this node hears and suspects. The list is empty if exactly
// the members of the shared View are heard and none is suspected. A node's traffic therefore grows
// linearly with the number of members, not quadratically.
func (c *Core) addHeardPeersTo(m *wire.Heartbeat) {
	if m.SameView && c.hearsExactlyView() {
		return
	}
	if m.SameView {
		n := (len(c.view.Members) + 7) / 8
		m.HeardBits, m.SuspectBits = make([]byte, n), make([]byte, n)
	}
	for _, q := range c.peers {
		if q.heard {
			c.addHeardPeerTo(m, q)
		}
	}
}

// hearsExactlyView reports whether this node hears exactly the other members of its View and suspects none.
// In this usual case, a heartbeat lists no nodes.
func (c *Core) hearsExactlyView() bool {
	members := 0
	for _, q := range c.peers {
		if !q.heard {
			continue
		}
		if q.isSuspect() || c.view.Index(q.member.Node) < 0 {
			return false
		}
		members++
	}
	return members == len(c.view.Members)-1
}

// isSuspect reports whether p has timed out or its port has refused a packet.
func (p *peer) isSuspect() bool { return p.timedOut || p.portRefusals > 0 }

// addMissingAddresses adds to m, as far as they fit, the addresses of the nodes that this node hears and
// p does not. The next report of p shows which nodes it still does not hear.
func (c *Core) addMissingAddresses(m *wire.Heartbeat, p *peer) {
	used := fixedHeartbeatBytes + wire.MaxClockBytes + len(m.Addr) + len(m.SeedAddr)
	used += 8*(len(m.HeardNodes)+len(m.Suspects)) + 2*len(m.HeardBits)
	free := wire.MaxHeartbeatBytes - used
	slots := wire.MaxEndpoints - 2 // the clock may take two endpoint slots
	if m.Origin != "" {
		free -= fixedEndpointBytes + len(m.Origin)
		slots--
	}
	add := func(n cluster.NodeID, addr string) {
		if size := fixedEndpointBytes + len(addr); size <= free && len(m.Endpoints) < slots {
			free -= size
			m.Endpoints = append(m.Endpoints, wire.Endpoint{Node: n, Addr: addr})
		}
	}
	if p.duplicateAddr != "" {
		add(p.member.Node, p.duplicateAddr)
		p.duplicateAddr = ""
	}
	for _, q := range c.peers {
		if q.heard && q != p && !p.heardListIsPartial && !containsSorted(p.heardNodes, q.member.Node) {
			add(q.member.Node, q.member.Addr)
		}
	}
}

// The encoded sizes of a heartbeat without its variable parts (rounded up), and of an endpoint without
// its address.
const (
	fixedHeartbeatBytes = 128
	fixedEndpointBytes  = 10
)

// addHeardPeerTo lists in m that this node hears q, and whether it suspects q.
func (c *Core) addHeardPeerTo(m *wire.Heartbeat, q *peer) {
	doubted := q.isSuspect()
	if m.SameView {
		if i := c.view.Index(q.member.Node); i >= 0 {
			m.HeardBits[i/8] |= 1 << (i % 8)
			if doubted {
				m.SuspectBits[i/8] |= 1 << (i % 8)
			}
			return
		}
	}
	if len(m.HeardNodes) < wire.MaxHeardNodes {
		m.HeardNodes = append(m.HeardNodes, q.member.Node)
	} else {
		m.HeardListPartial = true
	}
	if doubted && len(m.Suspects) < wire.MaxSuspects {
		m.Suspects = append(m.Suspects, q.member.Node)
	}
}

func containsSorted(ids []cluster.NodeID, n cluster.NodeID) bool {
	_, ok := slices.BinarySearch(ids, n)
	return ok
}
