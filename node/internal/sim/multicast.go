package sim

import "headroom/node/wire"

// multicastHeartbeat sends a heartbeat to all other nodes, as a multicast group does. Only CutMulticast
// blocks it. Cut and Reject do not, because multicast may take another route than unicast.
func (n *Node) multicastHeartbeat(p *wire.Heartbeat) {
	if p == nil {
		return
	}
	n.w.checkHeartbeat(n, p)
	b := n.w.encode(nil, p)
	for _, to := range n.w.Nodes {
		if to == n || n.w.Net.chance(n.w.Net.cfg.Loss) {
			continue
		}
		n.w.After(n.w.Net.randomLatency(), func() {
			if to.Up && !n.w.Net.cutFromMulticast[n.ID] && !n.w.Net.cutFromMulticast[to.ID] {
				to.deliver(datagramStream, func() { to.receiveHeartbeat(b, n.addr()) })
			}
		})
	}
}

// CutMulticast takes a node off the multicast group, or puts it back.
func (n *Network) CutMulticast(node *Node, cut bool) { n.cutFromMulticast[node.ID] = cut }
