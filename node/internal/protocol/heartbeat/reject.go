package heartbeat

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// SetOrigin sets this node's cluster identity, as package origin encodes it. The heartbeats to nodes that do not
// share this node's View carry it in wire.Heartbeat.Origin.
func (c *Core) SetOrigin(origin string) { c.encodedOrigin = origin }

// RejectForeign is called instead of Receive for a heartbeat whose sender belongs to another cluster. The
// sender does not count as heard, and cannot displace a node with its ID. It gets a response, from
// which it can reach the same conclusion. RejectForeign reports whether the sender is a seed of this node.
func (c *Core) RejectForeign(now cluster.Instant, m *wire.Heartbeat) (isSeed bool) {
	return c.reject(now, m, wire.Standing{})
}

// RejectReplaced is like RejectForeign, if another data directory has taken over the sender's ID. The response says so.
func (c *Core) RejectReplaced(now cluster.Instant, m *wire.Heartbeat) {
	c.reject(now, m, wire.Standing{Present: true, ToReplaced: true})
}

func (c *Core) reject(now cluster.Instant, m *wire.Heartbeat, standing wire.Standing) (isSeed bool) {
	c.checkPause(now)
	defer c.queueDueHeartbeats(now)
	if p := c.findPeer(m.Node); p != nil && p.heard && p.member.Inc == m.Inc && p.advertisedAddr == m.Addr {
		c.declareLost(now, p, LinkBroken)
	}

	// A response sets neither WantReply nor Seq. Responding to one would start an endless exchange.
	isResponse := !m.WantReply && m.Seq == 0
	if !isResponse && m.Addr != "" {
		response := c.newHeartbeat(now)
		response.To, response.Standing = m.Node, standing
		if m.To == 0 {
			response.SeedAddr = m.SeedAddr
		}
		c.effects.Heartbeats = append(c.effects.Heartbeats, Outgoing{Addr: m.Addr, Heartbeat: response})
	}

	return m.IsAnnouncement() || slices.ContainsFunc(c.seeds, func(s *seed) bool {
		respondsAsSeed := m.To != 0 && s.addr == m.SeedAddr
		return s.addr == m.Addr || respondsAsSeed
	})
}

// RejectRemoved is like RejectForeign, if the sender or this node has been removed from the cluster. senderKnows means
// that m announces the sender's removal. The sender has then released its lease, as with a goodbye.
func (c *Core) RejectRemoved(now cluster.Instant, m *wire.Heartbeat, senderKnows bool) {
	c.recordSeedTarget(m)
	if p := c.findPeer(m.Node); senderKnows && p != nil && p.heard && p.member.Inc == m.Inc {
		c.declareLost(now, p, PeerLeft)
	}
	c.RejectForeign(now, m)
}
