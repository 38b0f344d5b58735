package heartbeat

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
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
	timeout := c.suspicionTimeout(p)
	graceEndsAt := cluster.Never
	if p.oneWayLinkSince != 0 && !p.oneWayLinkConfirmed {
		graceEndsAt = p.oneWayLinkSince.Add(timeout)
	}

	// These times must match the conditions in detectFailures, or Tick would run late or spin.
	if p.timedOut {
		return min(graceEndsAt, p.silentSince.Add(c.brokenLinkTimeout(p)))
	}
	return min(graceEndsAt, p.silentSince.Add(timeout), c.nextProbeAt(p))
}

// nextProbeAt returns when p is next asked for a response if it stays silent. A slow node is spared that work during the
// extra wait.
func (c *Core) nextProbeAt(p *peer) cluster.Instant {
	lateAt := p.silentSince.Add(c.cfg.Interval*probeAfterHalfIntervals/2 + c.extraWait(p))
	return max(lateAt, p.lastSentAt.Add(c.cfg.Interval/2))
}

// suspicionTimeout returns the silence after which p is suspected. It adapts to p's jitter and loss, and grows when
// this node runs late. A peer that knows another process under this node's ID sends only responses. Its timing is
// therefore unknown, and it gets the maximum timeout.
func (c *Core) suspicionTimeout(p *peer) time.Duration {
	t := p.arrivals.timeout(c.cfg.Interval, c.cfg.Timeout)
	if p.knowsOurDuplicate {
		t = maxTimeoutFactor * c.cfg.Timeout
	}
	t += t * time.Duration(c.healthScore) / 4 // a quarter more for each point; see maxHealthScore
	return t + c.extraWait(p)
}

// heavyLossRate is a value of arrivalStats.recentLossRate that one outage does not reach.
const heavyLossRate = 0.3

// brokenLinkTimeout returns the silence after which p is lost although no other node suspects it. The loss on a link shows
// only when a heartbeat arrives. Heavy loss on another link thus suggests that this node misses p's heartbeats by chance.
func (c *Core) brokenLinkTimeout(p *peer) time.Duration {
	timeout := c.suspicionTimeout(p)
	isLossy := func(q *peer) bool { return q != p && q.heard && q.arrivals.recentLossRate > heavyLossRate }
	if slices.ContainsFunc(c.peers, isLossy) {
		return 3 * timeout
	}
	return timeout + timeout/2
}

// startRound schedules the regular heartbeats to all peers and seeds.
func (c *Core) startRound(now cluster.Instant) {
	c.roundCount++
	if c.healthScore > 0 && c.roundCount >= c.healthDecayRound {
		c.healthScore--
		c.healthDecayRound = c.roundCount + healthDecayRounds
	}

	// Vary the interval by ±10 %, so that nodes that started together do not send at the same times.
	spread := int64(c.cfg.Interval / 10)
	jitter := time.Duration(c.cfg.Rand.Int64N(2*spread+1) - spread)
	c.nextRoundAt = now.Add(c.cfg.Interval + jitter)

	// Lost peers are contacted too, so that the two sides of a healed network partition find each other.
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
		if known != nil && known.heard && !c.searching {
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
		timeout := c.suspicionTimeout(p)
		c.confirmOneWayLink(p, now.Sub(p.oneWayLinkSince) >= timeout)

		silence := now.Sub(p.silentSince)
		if silence >= timeout && !p.timedOut {
			p.timedOut = true
			c.notifyPeers(now) // this suspicion is the second opinion that the other nodes need
		}

		// A late peer is probed several times, and one response is enough. Packet loss alone
		// therefore hardly ever causes a timeout.
		if !p.timedOut && now >= c.nextProbeAt(p) {
			p.probe(now)
		}

		portClosed := p.portRefusals >= refusalsUntilClosed
		if !p.timedOut && !portClosed {
			continue
		}

		// One node alone cannot distinguish a dead peer from a broken link. That matters most for a closed
		// port, because the next View will not wait for the peer's lease.
		confirmed := c.isSuspicionConfirmed(p)
		switch {
		case portClosed && (confirmed || planted.Is(planted.ClosedPortUnconfirmed)):
			c.declareLost(now, p, PeerPortClosed)
		case p.timedOut && confirmed && !c.isAnnouncing(now, p):
			c.declareLost(now, p, PeerSilent)
		case p.timedOut && silence >= c.brokenLinkTimeout(p):
			// p seems to be alive, but the members of a View must all hear each other to hold leases.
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
	recentlyReported := p.heard && p.oneWayLinkSince != 0 && !p.oneWayLinkConfirmed
	if !recentlyReported || planted.Is(planted.NoOneWayLinkGrace) {
		return false
	}

	// A peer that only suspects this node still lists it as heard, and needs no grace period.
	isMember := c.view != nil && c.view.Has(p.member.Node, p.member.Inc)
	return isMember && !p.mayHear(c.self.Node)
}

// isSuspicionConfirmed reports whether another peer suspects p too, or does not hear p. If no peer can be
// consulted, as in a cluster of two, this node's own opinion is enough.
func (c *Core) isSuspicionConfirmed(p *peer) bool {
	return slices.ContainsFunc(c.peers, p.isSuspectedBy) || !slices.ContainsFunc(c.peers, p.hasWitness)
}

// hasWitness reports whether q can be consulted about p. The last report of a lost or suspected peer may be outdated.
func (p *peer) hasWitness(q *peer) bool { return q != p && q.heard && !q.isSuspect() }

// isSuspectedBy reports whether q is a witness that suspects p, or does not hear it.
func (p *peer) isSuspectedBy(q *peer) bool {
	return p.hasWitness(q) && (containsSorted(q.suspectedNodes, p.member.Node) || !q.mayHear(p.member.Node))
}

// declareLost marks p, which was heard, as lost.
func (c *Core) declareLost(now cluster.Instant, p *peer, why EventKind) {
	p.heard = false
	p.timedOut = false
	p.missedRounds = 0

	// Silence does not prove an exit: a paused or isolated process may still use its lease.
	p.portClosed = why == PeerPortClosed
	p.processExited = p.portClosed || why == PeerLeft
	if p.processExited {
		p.announcementHeardAt = 0 // an earlier announcement does not prove that p is alive
	}
	c.detectFirewall(now)

	c.addEvent(now, p, why)
	p.wasLost = true // set after addEvent, so that the first loss does not count as recurring
	c.reportPeersChanged(now)
}

// detectFirewall stops treating closed ports as proof of dead processes if several ports close
// within two lease durations. A firewall that rejects packets looks the same, and the processes
// behind it still hold their leases.
//
// If the ports of all other members are closed, the firewall isolates this node. The node then
// discards its own lease, because the others may consider it dead. Two gaps remain. A firewall that
// starts rejecting just after a round of heartbeats is noticed up to an Interval later, and the
// others may have formed a View without this node by then. A firewall is not noticed at all if no node
// sees two closed ports: in a cluster of two, or if it rejects only the packets sent to one node.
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

	// Make GrantedLeaseExpiry report these leases again. A goodbye remains proof of an exit.
	for _, p := range refused {
		p.processExited = p.processExited && !p.portClosed
	}

	isolated := len(refused) == len(c.view.Members)-1
	if isolated {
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

// peerHearsThisNode reports whether p, by its last report, hears this node and does not suspect it.
func (c *Core) peerHearsThisNode(p *peer) bool {
	return p.mayHear(c.self.Node) && !containsSorted(p.suspectedNodes, c.self.Node)
}

// mayHear reports whether p, by its last report, hears node n. A partial report counts as hearing every
// node, so that a list that is too long for a datagram does not look like broken links.
func (p *peer) mayHear(n cluster.NodeID) bool {
	return p.heardListIsPartial || containsSorted(p.heardNodes, n)
}

// isSuspect reports whether p has timed out or its port has refused a packet.
func (p *peer) isSuspect() bool { return p.timedOut || p.portRefusals > 0 }

func containsSorted(ids []cluster.NodeID, n cluster.NodeID) bool {
	_, ok := slices.BinarySearch(ids, n)
	return ok
}
