package heartbeat

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/wire"
)

// queueDueHeartbeats queues the heartbeats that are due.
func (c *Core) queueDueHeartbeats(now cluster.Instant) {
	for _, p := range c.peers {
		if p.nextSendAt > now || p.member.Addr == "" {
			continue
		}
		m := c.buildHeartbeatFor(now, p)
		p.lastSentAt = now
		p.nextSendAt = cluster.Never
		if p.portRefusals > 0 && p.portRefusals < refusalsUntilClosed {
			p.nextSendAt = now.Add(probeInterval)
		}
		c.effects.Heartbeats = append(c.effects.Heartbeats, Outgoing{Node: p.member.Node, Addr: p.member.Addr, Heartbeat: m})
	}
}

// ContactAll requests a response from every known node, including the lost ones.
func (c *Core) ContactAll(now cluster.Instant) {
	for _, p := range c.peers {
		p.probe(now)
	}
}

// newHeartbeat returns a heartbeat with the fields that do not depend on the destination.
func (c *Core) newHeartbeat(now cluster.Instant) *wire.Heartbeat {
	c.lastSentStamp = max(now, c.lastSentStamp+1) // a receiver drops a heartbeat whose SentAt has not increased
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
	if c.searching { // the heartbeat also reaches members, to which an empty list would report failed links
		c.addHeardPeersTo(m)
	}
	c.effects.Heartbeats = append(c.effects.Heartbeats, Outgoing{Addr: s.addr, Heartbeat: m})
}

// buildHeartbeatFor builds the next heartbeat for p.
func (c *Core) buildHeartbeatFor(now cluster.Instant, p *peer) *wire.Heartbeat {
	m := c.newHeartbeat(now)
	p.sendSeq++
	m.To = p.member.Node
	m.Seq = p.sendSeq
	m.Liveness = p.toSend
	m.Liveness.Present = true

	// The View that excludes a slow peer must wait for its lease. A peer that waits for its disk has no use for one.
	m.Liveness.NoLease = m.Liveness.Excluded || (p.frozen && p.received.DiskDelay > 0)

	// The echo grants a lease, so it is recorded before it is sent, whether or not it arrives. p takes no
	// lease from a frozen node, or while it is out of service.
	if c.peerHearsThisNode(p) {
		m.EchoInc = p.member.Inc
		m.EchoSentAt = p.lastHeartbeatSentAt
		if !c.frozen && !p.clock.Withdrawn() && !m.Liveness.NoLease {
			extra := m.Liveness.ExtraLease + m.Liveness.ExtraLease/100 // the rates of the clocks may differ by 1 %
			if planted.Is(planted.ExtraLeaseNotReported) {
				extra = 0
			}
			p.grantedLeaseStart = max(p.grantedLeaseStart, p.lastHeardAt.Add(extra))
		}
	}

	m.WantReply = p.wantResponse
	m.SeedAddr = p.seedAddr
	p.wantResponse = false
	p.seedAddr = ""

	// Nodes that share a View can refer to its members by index, and are known to belong to one cluster.
	m.SameView = c.view != nil && p.heard && p.view == c.view.Key
	if m.SameView {
		m.Origin = ""
	}
	c.addHeardPeersTo(m)
	c.addMissingAddresses(m, p)
	return m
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

// addMissingAddresses adds to m, as far as they fit, the addresses of the nodes that this node hears and
// p does not. The next report of p shows which nodes it still does not hear.
func (c *Core) addMissingAddresses(m *wire.Heartbeat, p *peer) {
	used := fixedHeartbeatBytes + wire.MaxClockBytes + len(m.Addr) + len(m.SeedAddr)
	used += 8*(len(m.HeardNodes)+len(m.Suspects)) + 2*len(m.HeardBits) // node IDs of 8 bytes, and two bitmaps
	free := wire.MaxHeartbeatBytes - used - fixedEndpointBytes - wire.RevisionsBytes
	free -= fixedEndpointBytes + m.Liveness.Size()
	slots := wire.MaxEndpoints - 3 // the liveness takes one endpoint slot, and the clock may take two
	if !m.SameView {
		free -= fixedEndpointBytes + wire.StandingBytes
	}
	if m.Origin != "" {
		free -= fixedEndpointBytes + len(m.Origin)
		slots--
	}

	if free < 0 { // only with dozens of non-members and very long addresses
		m.Liveness.Votes = nil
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
		if q.heard && q != p && !p.mayHear(q.member.Node) {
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
	suspected := q.isSuspect()
	if m.SameView {
		if i := c.view.Index(q.member.Node); i >= 0 {
			m.HeardBits[i/8] |= 1 << (i % 8)
			if suspected {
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
	if suspected && len(m.Suspects) < wire.MaxSuspects {
		m.Suspects = append(m.Suspects, q.member.Node)
	}
}
