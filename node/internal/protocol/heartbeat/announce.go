package heartbeat

import (
	"headroom/node/cluster"
	"headroom/node/wire"
)

// announced takes in an announcement, which a node sends to the multicast group.
// An announcement shows that a process lives and where it can be called. Only pulses
// between two nodes show that the two hear each other, and only pulses grant leases.
// So a link is broken when the network carries the group and not the direct path.
func (c *Core) announced(now cluster.Instant, m *wire.Pulse) {
	p := c.find(m.Node)
	switch {
	case m.Addr == "":
		return
	case p == nil:
		if p = c.add(now, m.Node, m.Addr); p != nil {
			p.ask = true
			p.due(now)
		}
		return
	case m.Inc < p.member.Inc || m.Inc == p.member.Inc && m.Sent <= p.announceSent:
		return
	}
	if !p.heard { // p may have a new address; its answer will prove that
		p.member.Addr = m.Addr
		if now.Sub(p.lastSent) >= c.cfg.Interval/2 {
			p.ask = true
			p.due(now)
		}
	}
	if m.Inc != p.member.Inc || m.Addr != p.member.Addr {
		return // from a restarted or a second process: its pulses will show which
	}
	p.announceSent, p.announcedAt = m.Sent, now
	p.refusals, p.dead = 0, false // the process lives, so a firewall refused the packets
}

// announces reports whether p announced itself within the timeout. Then its process
// lives, and its silence means a broken link.
func (c *Core) announces(now cluster.Instant, p *peer) bool {
	return p.announcedAt != 0 && now.Sub(p.announcedAt) < c.cfg.Timeout
}
