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

	// A seed name may resolve to this node, so even its own heartbeats show where a seed leads.
	c.recordSeedTarget(m)
	switch {
	case m.Node == c.self.Node:
		c.receiveFromOwnID(now, m)
		return
	case m.To != 0 && m.To != c.self.Node:
		return // the sender expects another node at this address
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
	c.storeLinkState(now, p, m)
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

	// The report may be the second opinion on a suspect, so a failover need not wait for the next Tick.
	c.detectFailures(now)
}

// acceptHeartbeat reports whether m is a new heartbeat from the process that owns p's ID, and if so marks p as
// heard. Heartbeats are datagrams, so m may instead be late, or come from a second process with the same ID.
func (c *Core) acceptHeartbeat(now cluster.Instant, p *peer, m *wire.Heartbeat) bool {
	// Compare with advertisedAddr, because member.Addr may have come from other nodes.
	addrChanged := p.wasEverHeard() && m.Addr != p.advertisedAddr
	olderIncarnation := m.Inc < p.member.Inc

	switch {
	case addrChanged:
		// The sender has moved, or is a second process. It must not displace a process that was heard recently,
		// because that process may hold a lease, which resetPeer would forget.
		heardRecently := now.Sub(p.silentSince) < c.suspicionTimeout(p)
		if p.heard && (heardRecently || olderIncarnation) {
			c.introduceDuplicates(now, p, m)
			return false
		}
		c.resetPeer(now, p, m)

	case m.Inc == p.member.Inc:
		if m.SentAt <= p.lastHeartbeatSentAt || p.saidGoodbye {
			return false // reordered, duplicated, or sent after a goodbye
		}

	default:
		mayBeLatePacket := p.heard || now.Sub(p.lastHeardAt) < maxPacketDelay
		if olderIncarnation && mayBeLatePacket {
			return false
		}
		// Two live processes cannot share an address, so any previous incarnation has exited.
		if !planted.Is(planted.RestartUnnoticed) {
			c.resetPeer(now, p, m)
		}
	}

	c.markHeard(now, p, m)
	return true
}

// markHeard records the arrival of m, and withdraws any suspicion of p.
func (c *Core) markHeard(now cluster.Instant, p *peer, m *wire.Heartbeat) {
	// A gap in the sequence numbers measures packet loss, unless p was lost in between.
	if m.Seq > p.receivedSeq && p.heard {
		if p.receivedSeq > 0 {
			lost := int(min(m.Seq-p.receivedSeq-1, 100))
			p.arrivals.observe(now.Sub(p.lastHeardAt), c.cfg.Interval, lost)
		}
		p.receivedSeq = m.Seq
	}

	p.lastHeartbeatSentAt = m.SentAt
	p.lastHeardAt = now
	p.silentSince = now
	if p.firstHeardAt == 0 {
		p.firstHeardAt = now
	}
	p.hasEchoedHeartbeat = p.hasEchoedHeartbeat || m.EchoInc == c.self.Inc

	if p.isSuspect() {
		p.sendSoon(now) // p echoes nothing until it knows that it is heard again
	}
	p.portRefusals = 0
	p.missedRounds = 0
	p.timedOut = false
	p.processExited = false
	p.portClosed = false

	// A peer that returns starts without the statistics and timers from before its outage.
	if !p.heard {
		p.heard = true
		p.receivedSeq = m.Seq
		p.arrivals = arrivalStats{}
		p.oneWayLinkSince = 0
		p.oneWayLinkConfirmed = false
		c.addEvent(now, p, PeerAppeared)
		c.reportPeersChanged(now)
	}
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
	member := cluster.Member{Node: m.Node, Inc: m.Inc, Rack: m.Rack, Quiesced: m.Quiesced || m.Leaving, Addr: m.Addr}
	if member != p.member || m.View != p.view || m.Frozen != p.frozen {
		c.effects.PeersChanged = true
	}
	p.member = member
	p.view = m.View
	p.frozen = m.Frozen

	// In a healthy cluster, heartbeats list no nodes (see addHeardPeersTo). Expanding each of them to the
	// list of members would make a node's work grow quadratically with the size of the cluster.
	listsNoNodes := len(m.HeardBits)+len(m.SuspectBits)+len(m.HeardNodes)+len(m.Suspects) == 0
	fullyConnected := m.SameView && !m.HeardListPartial && listsNoNodes
	if fullyConnected && p.fullyConnectedView == m.View {
		return
	}

	heard := m.HeardNodes
	suspects := m.Suspects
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

		heard = appendMembers(c.view, heard, func(i int) bool {
			if len(m.HeardBits) == 0 { // an empty bitmap stands for all other members
				return c.view.Members[i].Node != m.Node
			}
			return hasBit(m.HeardBits, i)
		})
		suspects = appendMembers(c.view, suspects, func(i int) bool { return hasBit(m.SuspectBits, i) })
	}
	heard = sortedUnique(heard)
	suspects = sortedUnique(suspects)

	p.fullyConnectedView = cluster.ViewKey{}
	if fullyConnected {
		p.fullyConnectedView = m.View
	}
	if !slices.Equal(heard, p.heardNodes) || m.HeardListPartial != p.heardListIsPartial {
		c.probeReturnedNodes(now, p.heardNodes, heard)
		p.heardNodes = heard
		p.heardListIsPartial = m.HeardListPartial
		c.effects.PeersChanged = true
	}

	// A suspicion alone changes no View, so package membership is not notified.
	if !slices.Equal(suspects, p.suspectedNodes) {
		p.suspectedNodes = suspects
		c.probeSuspects(now, suspects)
	}
}

// probeReturnedNodes probes the lost nodes that a peer has begun to hear. The next regular retry may be several intervals
// away. Until then the link would seem broken, and a View could drop this node for the one that has returned.
func (c *Core) probeReturnedNodes(now cluster.Instant, heardBefore, heard []cluster.NodeID) {
	for _, q := range c.peers {
		hasReturned := q.wasLost && !q.heard && containsSorted(heard, q.member.Node) && !containsSorted(heardBefore, q.member.Node)
		if hasReturned {
			q.probe(now)
		}
	}
}

// probeSuspects probes the nodes that another member suspects. A live node responds. If a suspect's port is closed,
// this node provides the second opinion that declares it lost.
func (c *Core) probeSuspects(now cluster.Instant, suspects []cluster.NodeID) {
	for _, n := range suspects {
		if q := c.findPeer(n); q != nil && q.heard && !q.timedOut && now.Sub(q.lastSentAt) >= probeInterval {
			q.probe(now)
		}
	}
}

// renewLease extends this node's lease by the echo in p's heartbeat.
func (c *Core) renewLease(now cluster.Instant, p *peer, m *wire.Heartbeat) {
	if m.EchoSentAt < c.ignoreEchoesBefore {
		return // the heartbeat predates a suspension of the machine or a change in Clock.Withdrawn
	}

	// A send time is meaningful only on the clock of the process that sent it.
	echoesThisProcess := m.EchoInc == c.self.Inc && m.EchoSentAt <= c.lastSentStamp
	if c.view == nil || !echoesThisProcess {
		return
	}

	// A peer in another View may already serve without this node. A frozen peer has reported when its
	// grants expire, and the proposer will wait no longer than that.
	inOtherView := m.View != c.view.Key && !planted.Is(planted.LeaseAcrossViews)
	frozen := m.Frozen && !planted.Is(planted.FrozenGrantsLeases)
	if inOtherView || frozen || m.Liveness.NoLease {
		return
	}

	if p.leaseView != c.view.Key {
		p.leaseView = c.view.Key
		p.leaseStart, p.ordinaryLeaseStart = 0, 0
	}

	// The lease counts from the send time. Counted from now, a delayed echo would extend it beyond the
	// expiry that p has recorded.
	p.leaseStart = max(p.leaseStart, m.EchoSentAt.Add(m.Liveness.ExtraLease))
	p.ordinaryLeaseStart = max(p.ordinaryLeaseStart, m.EchoSentAt)
	if planted.Is(planted.LeaseCountsFromReceipt) {
		p.leaseStart, p.ordinaryLeaseStart = now, now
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

	other := &c.duplicateOfSelf
	if m.SentAt > other.lastHeartbeatSentAt {
		other.heartbeatCount++
	}
	other.lastHeartbeatSentAt = m.SentAt
	c.contactDuplicate(now, m.Addr)

	// The younger process yields. SentAt and now each count from the start of their process, so they are ages.
	otherWinsTie := m.SentAt == now && m.Addr > c.self.Addr
	otherIsOlder := m.SentAt > now || otherWinsTie
	if !otherIsOlder {
		return
	}

	// One heartbeat only suspends the lease, because it may be a late packet of an earlier process at
	// another address. Three with increasing SentAt count as proof of a live process.
	other.noLeaseUntil = now.Add(maxTimeoutFactor * c.cfg.Timeout)
	if other.heartbeatCount >= 3 {
		c.effects.DuplicateSelfAddr = m.Addr
	}
}

// contactDuplicate contacts another process with this node's ID, so that it learns of this process.
func (c *Core) contactDuplicate(now cluster.Instant, addr string) {
	other := &c.duplicateOfSelf
	if other.contactedAt == 0 || now.Sub(other.contactedAt) >= c.cfg.Interval/2 {
		other.contactedAt = now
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
	response := c.newHeartbeat(now)
	response.To = m.Node
	response.Endpoints = []wire.Endpoint{{Node: p.member.Node, Addr: p.member.Addr}}
	c.effects.Heartbeats = append(c.effects.Heartbeats, Outgoing{Addr: m.Addr, Heartbeat: response})
	p.sendSoon(now)
	p.duplicateAddr = m.Addr
}

// updateKnowsDuplicate records whether p knows another process under this node's ID. A response from
// introduceDuplicates, which has no sequence number, shows that it does. A heartbeat with a sequence number shows that
// it does not, because p sends those only to the process that it hears.
func (c *Core) updateKnowsDuplicate(now cluster.Instant, p *peer, m *wire.Heartbeat) {
	isOurDuplicate := func(e wire.Endpoint) bool { return e.Node == c.self.Node && e.Addr != c.self.Addr }
	knows := m.Seq == 0 && (p.knowsOurDuplicate || slices.ContainsFunc(m.Endpoints, isOurDuplicate))
	if knows == p.knowsOurDuplicate || planted.Is(planted.DuplicateIDUnnoticed) {
		return
	}

	p.knowsOurDuplicate = knows
	c.effects.PeersChanged = true
	if knows {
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
		namesSeed := m.SeedAddr != "" && s.addr == m.SeedAddr
		if s.addr == m.Addr || namesSeed {
			s.node = p.member.Node
			s.missedRounds = 0
		}
	}
}

// PortRefused reports to the Core that the port of node n refused a heartbeat.
func (c *Core) PortRefused(now cluster.Instant, n cluster.NodeID) {
	c.checkPause(now)
	p := c.findPeer(n)
	if p == nil {
		return
	}

	// A burst of refusals counts once, so that the port must stay closed for several probe intervals.
	refusedBefore := p.portRefusals+p.refusalsBeforeHeard > 0
	if refusedBefore && now.Sub(p.lastRefusalAt) < probeInterval {
		return
	}
	if !p.heard {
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
	if p.wasEverHeard() || p.refusalsBeforeHeard == refusalsUntilClosed {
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

	// Tick is due at least once per round, so a much longer gap means that this process did not run.
	if gap < c.cfg.Interval*3/2 {
		return
	}

	c.healthScore = min(c.healthScore+1, maxHealthScore)
	c.healthDecayRound = c.roundCount + healthDecayRounds
	c.recoverFromPause(now, gap, gap > c.cfg.Timeout/2)
}

// HandleResume reports to the Core that the machine was suspended, during which the monotonic clock did
// not advance.
func (c *Core) HandleResume(now cluster.Instant) {
	c.recoverFromPause(now, 0, true)

	// Heartbeats from before the suspension still look recent, so their echoes would revive an expired lease.
	c.ignoreEchoesBefore = now
	c.resumedAt = now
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
