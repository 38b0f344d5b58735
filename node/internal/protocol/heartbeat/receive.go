package heartbeat

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/wire"
)

// Receive handles a heartbeat that arrived from the address from. It does not retain m.
func (c *Core) Receive(now cluster.Instant, m *wire.Heartbeat, from string) {
	c.checkPause(now)
	defer c.queueDueHeartbeats(now)
	if m.ClusterHash != c.cfg.ClusterHash {
		return
	}
	c.recordSeedTarget(m)
	switch {
	case m.Node == c.self.Node:
		c.receiveFromOwnID(now, m)
		return
	case m.To != 0 && m.To != c.self.Node:
		return
	case m.IsAnnouncement():
		c.receiveAnnouncement(now, m)
		return
	}
	if p := c.findPeer(m.Node); p != nil && p.linkCutAt != 0 && p.member.Inc == m.Inc {
		p.linkCutAt = now // the peer is alive, so forgetSilentPeers must not end the cut
		return
	}
	if m.Addr == "" {
		m.Addr = from
	}
	p := c.addPeer(now, m.Node, m.Addr)
	if p == nil || !c.acceptHeartbeat(now, p, m) {
		return
	}
	c.storeReport(now, p, m)
	c.storePeerClock(now, p, m)
	c.trackOneWayLink(now, p)
	c.renewLease(now, p, m)
	c.learnAddresses(now, m)
	c.updateKnowsDuplicate(now, p, m)
	c.recordSeedResponse(p, m)
	if m.WantReply {
		p.sendSoon(now)
	}
	if m.Seq == 0 { // p contacted this node as a seed; echo the address, so that p can tell which seed responded
		p.seedAddr = m.SeedAddr
	}
	if m.Goodbye {
		p.saidGoodbye = true
		c.declareLost(now, p, PeerLeft)
	}
	c.detectFailures(now)
}

// acceptHeartbeat reports whether m is newer than the last heartbeat of p, and if so marks p as heard.
func (c *Core) acceptHeartbeat(now cluster.Instant, p *peer, m *wire.Heartbeat) bool {
	// Compare with advertisedAddr, because member.Addr may have come from other nodes.
	moved := p.member.Inc != 0 && m.Addr != p.advertisedAddr
	fresh := moved && p.heard && now.Sub(p.silentSince) < c.suspicionTimeout(p) // p is alive, and may hold a lease
	switch {
	case moved && (fresh || m.Inc < p.member.Inc && p.heard):
		// p is still heard at its old address, so m comes from a second process with the same ID.
		// The response gives that process p's address.
		c.introduceDuplicates(now, p, m)
		return false
	case m.Inc == p.member.Inc && !moved && (m.SentAt <= p.lastHeartbeatSentAt || p.saidGoodbye):
		return false // reordered, duplicated, or sent after a goodbye
	case m.Inc < p.member.Inc && !moved && (p.heard || now.Sub(p.lastHeardAt) < maxPacketDelay):
		return false // a late packet of an earlier incarnation
	case m.Inc != p.member.Inc && !planted.Is(planted.RestartUnnoticed) || moved:
		c.resetPeer(now, p, m)
	}
	if m.Seq > p.receivedSeq && p.heard {
		if p.receivedSeq > 0 {
			p.arrivals.observe(now.Sub(p.lastHeardAt), c.cfg.Interval, int(min(m.Seq-p.receivedSeq-1, 100)))
		}
		p.receivedSeq = m.Seq
	}
	p.lastHeartbeatSentAt, p.lastHeardAt, p.silentSince = m.SentAt, now, now
	if p.firstHeardAt == 0 {
		p.firstHeardAt = now
	}
	p.hasEchoedHeartbeat = p.hasEchoedHeartbeat || m.EchoInc == c.self.Inc
	if p.isSuspect() {
		p.sendSoon(now) // p echoes nothing until it knows that it is heard again
	}
	p.portRefusals, p.missedRounds = 0, 0
	p.timedOut, p.processExited, p.portClosed = false, false, false
	if !p.heard {
		p.heard = true
		p.receivedSeq = m.Seq
		p.arrivals = arrivalStats{}
		p.oneWayLinkSince, p.oneWayLinkConfirmed = 0, false
		c.addEvent(now, p, PeerAppeared)
		c.reportPeersChanged(now)
	}
	return true
}

// resetPeer resets the state of p for the new incarnation or address in m.
func (c *Core) resetPeer(now cluster.Instant, p *peer, m *wire.Heartbeat) {
	if p.heard {
		c.addEvent(now, p, PeerRestarted)
	}
	granted := p.grantedLeaseStart
	if p.member.Inc != m.Inc {
		granted = 0 // the lease belonged to another process
	}
	*p = peer{
		member:            cluster.Member{Node: m.Node, Inc: m.Inc, Addr: m.Addr},
		advertisedAddr:    m.Addr,
		grantedLeaseStart: granted,
		liveness:          liveness{heard: p.heard},
		outboundState:     outboundState{nextSendAt: p.nextSendAt, lastSentAt: p.lastSentAt, sendSeq: p.sendSeq, seedAddr: p.seedAddr},
	}
	p.sendSoon(now)
	c.reportPeersChanged(now)
}

// storeReport records the state that p reports in m.
func (c *Core) storeReport(now cluster.Instant, p *peer, m *wire.Heartbeat) {
	before := p.member
	view, frozen := p.view, p.frozen
	p.member = cluster.Member{Node: m.Node, Inc: m.Inc, Rack: m.Rack, Quiesced: m.Quiesced || m.Leaving, Addr: m.Addr}
	p.view, p.frozen = m.View, m.Frozen
	if before != p.member || view != p.view || frozen != p.frozen {
		c.effects.PeersChanged = true
	}
	quiet := m.SameView && !m.HeardListPartial && len(m.HeardBits)+len(m.SuspectBits)+len(m.HeardNodes)+len(m.Suspects) == 0
	if quiet && p.fullyConnectedView == m.View {
		return // the report is unchanged since the last heartbeat
	}
	hears, doubts := m.HeardNodes, m.Suspects
	if m.SameView {
		if c.view == nil || c.view.Key != m.View {
			// The bitmaps refer to a View that this node does not have. The next heartbeat will
			// list the nodes. Until then, a peer without an earlier report counts as hearing all
			// nodes. A process that restarted quickly gets such heartbeats, meant for its previous
			// incarnation, and must not conclude that it is alone.
			if p.heardNodes == nil && !p.heardListIsPartial {
				p.heardListIsPartial = true
				c.effects.PeersChanged = true
			}
			return
		}
		all := len(m.HeardBits) == 0
		hears = appendMembers(c.view, hears, func(i int) bool {
			return all && c.view.Members[i].Node != m.Node || hasBit(m.HeardBits, i)
		})
		doubts = appendMembers(c.view, doubts, func(i int) bool { return hasBit(m.SuspectBits, i) })
	}
	hears, doubts = sortedUnique(hears), sortedUnique(doubts)
	p.fullyConnectedView = cluster.ViewKey{}
	if quiet {
		p.fullyConnectedView = m.View
	}
	if !slices.Equal(hears, p.heardNodes) || m.HeardListPartial != p.heardListIsPartial {
		p.heardNodes, p.heardListIsPartial = hears, m.HeardListPartial
		c.effects.PeersChanged = true
	}
	if !slices.Equal(doubts, p.suspectedNodes) {
		p.suspectedNodes = doubts
		c.probeSuspects(now, doubts)
	}
}

// probeSuspects probes the nodes that another member suspects. A live node responds. If a suspect's port is closed,
// this node provides the second opinion that declares it lost.
func (c *Core) probeSuspects(now cluster.Instant, doubts []cluster.NodeID) {
	for _, n := range doubts {
		if q := c.findPeer(n); q != nil && q.heard && !q.timedOut && now.Sub(q.lastSentAt) >= probeInterval {
			q.wantResponse = true
			q.sendSoon(now)
		}
	}
}

// renewLease extends this node's lease by the echo in p's heartbeat.
func (c *Core) renewLease(now cluster.Instant, p *peer, m *wire.Heartbeat) {
	if m.EchoSentAt < c.ignoreEchoesBefore {
		return // the heartbeat predates a suspension of the machine or a change in Clock.Withdrawn
	}
	other := c.view != nil && m.View != c.view.Key && !planted.Is(planted.LeaseAcrossViews)
	frozen := m.Frozen && !planted.Is(planted.FrozenGrantsLeases)
	if c.view == nil || other || frozen || m.EchoInc != c.self.Inc || m.EchoSentAt > c.lastSentStamp {
		return
	}
	under := m.View
	if planted.Is(planted.LeaseAcrossViews) {
		under = c.view.Key
	}
	if p.leaseView != under {
		p.leaseView, p.leaseStart = under, 0
	}
	p.leaseStart = max(p.leaseStart, m.EchoSentAt)
	if planted.Is(planted.LeaseCountsFromReceipt) {
		p.leaseStart = now
	}
}

// learnAddresses records the addresses of other nodes that m lists.
func (c *Core) learnAddresses(now cluster.Instant, m *wire.Heartbeat) {
	for _, e := range m.Endpoints {
		switch q := c.findPeer(e.Node); {
		case e.Node == c.self.Node:
			if e.Addr != c.self.Addr {
				c.contactDuplicate(now, e.Addr)
			}
		case q == nil:
			if q = c.addPeer(now, e.Node, e.Addr); q != nil {
				q.sendSoon(now)
			}
		case !q.heard:
			q.member.Addr = e.Addr
		}
	}
}

// receiveFromOwnID handles a heartbeat with this node's own ID. It is this node's own heartbeat to a
// seed, a late one from before a restart, or that of a second process.
func (c *Core) receiveFromOwnID(now cluster.Instant, m *wire.Heartbeat) {
	if m.Addr == c.self.Addr { // two live processes cannot share an address
		return // a seed name resolves to this node, or this node has restarted
	}
	t := &c.duplicateOfSelf
	if m.SentAt > t.lastHeartbeatSentAt {
		t.heartbeatCount++
	}
	t.lastHeartbeatSentAt = m.SentAt
	c.contactDuplicate(now, m.Addr)
	// Three heartbeats with increasing SentAt must come from a live process, not from an earlier
	// process of this node at another address. Sent counts from the start of the process. The
	// younger process yields, and the address breaks a tie.
	older := m.SentAt > now || m.SentAt == now && m.Addr > c.self.Addr
	if older {
		t.noLeaseUntil = now.Add(maxTimeoutFactor * c.cfg.Timeout)
	}
	if t.heartbeatCount >= 3 && older {
		c.effects.DuplicateSelfAddr = m.Addr
	}
}

// contactDuplicate contacts another process with this node's ID, so that it learns of this process.
func (c *Core) contactDuplicate(now cluster.Instant, addr string) {
	t := &c.duplicateOfSelf
	if t.contactedAt == 0 || now.Sub(t.contactedAt) >= c.cfg.Interval/2 {
		t.contactedAt = now
		c.contactSeed(now, &seed{addr: addr})
	}
}

// introduceDuplicates responds to a second process with p's ID, and gives each of the two the other's
// address.
func (c *Core) introduceDuplicates(now cluster.Instant, p *peer, m *wire.Heartbeat) {
	if p.duplicateNotifiedAt != 0 && now.Sub(p.duplicateNotifiedAt) < c.cfg.Interval/2 {
		return
	}
	p.duplicateNotifiedAt = now
	a := c.newHeartbeat(now)
	a.To = m.Node
	a.Endpoints = []wire.Endpoint{{Node: p.member.Node, Addr: p.member.Addr}}
	c.effects.Heartbeats = append(c.effects.Heartbeats, Outgoing{Addr: m.Addr, Heartbeat: a})
	p.sendSoon(now)
	p.duplicateAddr = m.Addr
}

// updateKnowsDuplicate records whether p knows another process under this node's ID. A response from
// introduceDuplicates, which has no sequence number, shows that it does. A heartbeat with a sequence number shows that
// it does not, because p sends those only to the process that it hears.
func (c *Core) updateKnowsDuplicate(now cluster.Instant, p *peer, m *wire.Heartbeat) {
	rival := m.Seq == 0 && (p.knowsOurDuplicate || slices.ContainsFunc(m.Endpoints, func(e wire.Endpoint) bool {
		return e.Node == c.self.Node && e.Addr != c.self.Addr
	}))
	if rival == p.knowsOurDuplicate || planted.Is(planted.DuplicateIDUnnoticed) {
		return
	}
	p.knowsOurDuplicate, c.effects.PeersChanged = rival, true
	if rival {
		c.addEvent(now, p, DuplicateID)
	}
}

// isDuplicate reports whether an older process with this node's ID is known, or a peer knows
// another process under that ID. If so, this process neither forms a View nor serves in one. A
// duplicate must never serve: neither before the two processes find each other, nor if they cannot
// reach each other.
func (c *Core) isDuplicate() bool {
	return c.duplicateOfSelf.noLeaseUntil != 0 || slices.ContainsFunc(c.peers, func(p *peer) bool { return p.heard && p.knowsOurDuplicate })
}

func (c *Core) recordSeedResponse(p *peer, m *wire.Heartbeat) {
	for _, s := range c.seeds {
		if s.addr == m.Addr || m.SeedAddr != "" && s.addr == m.SeedAddr {
			s.node, s.missedRounds = p.member.Node, 0
		}
	}
}

// PortRefused reports to the Core that the port of node n refused a heartbeat.
func (c *Core) PortRefused(now cluster.Instant, n cluster.NodeID) {
	c.checkPause(now)
	p := c.findPeer(n)
	switch {
	case p == nil || now.Sub(p.lastRefusalAt) < probeInterval && p.portRefusals+p.refusalsBeforeHeard > 0:
		return
	case !p.heard:
		c.countEarlyRefusal(now, p)
		return
	}
	p.portRefusals++
	p.lastRefusalAt = now
	if p.portRefusals == 1 {
		c.notifyPeers(now) // the other members then probe p immediately
	}
	if p.portRefusals < refusalsUntilClosed {
		p.nextSendAt = now.Add(probeInterval)
	}
	c.detectFirewall(now)
	c.detectFailures(now)
	c.queueDueHeartbeats(now)
}

// countEarlyRefusal counts a refused heartbeat to a former member that has not been heard yet.
func (c *Core) countEarlyRefusal(now cluster.Instant, p *peer) {
	if p.member.Inc != 0 || p.refusalsBeforeHeard == refusalsUntilClosed {
		return
	}
	p.refusalsBeforeHeard++
	p.lastRefusalAt = now
	if p.refusalsBeforeHeard < refusalsUntilClosed {
		p.nextSendAt = now.Add(probeInterval)
		return
	}
	c.effects.PeersChanged = true // package membership may be waiting for p
}

func hasBit(bits []byte, i int) bool { return i/8 < len(bits) && bits[i/8]&(1<<(i%8)) != 0 }

// appendMembers returns a copy of the list "more", followed by each member i of v for which in(i) is true.
func appendMembers(v *cluster.View, more []cluster.NodeID, in func(i int) bool) []cluster.NodeID {
	ids := slices.Clone(more)
	for i := range v.Members {
		if in(i) {
			ids = append(ids, v.Members[i].Node)
		}
	}
	return ids
}

func sortedUnique(ids []cluster.NodeID) []cluster.NodeID {
	ids = slices.Clone(ids)
	slices.Sort(ids)
	return slices.Compact(ids)
}

// checkPause detects that this node itself was paused. The peers' silence during a pause proves
// nothing, and a long pause ends the lease.
func (c *Core) checkPause(now cluster.Instant) {
	gap := now.Sub(c.lastPauseCheck)
	c.lastPauseCheck = now
	if gap < c.cfg.Interval*3/2 {
		return
	}
	c.healthScore, c.healthDecayRound = min(c.healthScore+1, maxHealthScore), c.roundCount+healthDecayRounds
	c.recoverFromPause(now, gap, gap > c.cfg.Timeout/2)
}

// HandleResume reports to the Core that the machine was suspended, during which the monotonic clock did
// not advance.
func (c *Core) HandleResume(now cluster.Instant) {
	c.recoverFromPause(now, 0, true)
	c.ignoreEchoesBefore, c.resumedAt = now, now
}

// recoverFromPause restarts the timeouts of all peers. After a long pause, it also discards the
// lease.
func (c *Core) recoverFromPause(now cluster.Instant, gap time.Duration, long bool) {
	for _, p := range c.peers {
		p.silentSince = max(p.silentSince, now)
		if p.oneWayLinkSince != 0 {
			p.oneWayLinkSince = now // this node sent nothing that p could hear
		}
		if long {
			p.leaseView = cluster.ViewKey{}
		}
	}
	if long {
		c.effects.Events = append(c.effects.Events, Event{Node: c.self.Node, Kind: SelfPaused, Silence: gap})
	}
	c.nextRoundAt = now // send a round of heartbeats immediately
}

// roundsBetweenRetries returns the number of rounds between two heartbeats to an unresponsive node.
func roundsBetweenRetries(misses int) uint64 {
	if misses > backoffAfterRounds {
		return backoffIntervals
	}
	return 1
}
