package member

import (
	"time"

	"headroom/node/cluster"
)

// SweepEvery is the interval at which SweepRequests must be called while anything is in flight.
const SweepEvery = 10 * time.Millisecond

// SweepRequests resends lost or rejected messages, times out overdue requests, and adjusts the limits of the queues. It
// reports whether anything is in flight. Calls must not overlap.
func (n *Node) SweepRequests() (busy bool) {
	for _, ns := range n.namespaces {
		busy = ns.tickShards(ns.gates.measure) || busy
		busy = ns.gates.update(n.host.Now()) || busy
		if ns.IsStrong() && ns.votes.Barrier.Tick() {
			busy = true
		}
	}
	n.slowness.ackDelays.Store(new(n.updatePeerGates(n.host.Now(), n.view.Load())))
	n.failForwards(nil)
	return busy || n.ForwardsInFlight() > 0
}

// PeerDisconnected handles the loss of the connection to peer. It fails the requests forwarded to peer, and schedules
// the retransmission of other unanswered messages. It also fails all overdue forwarded requests.
func (n *Node) PeerDisconnected(peer cluster.NodeID) {
	n.StripeLost(peer, 0)
	n.failForwards(func(r *forwardedRequest) bool { return r.node == peer })
}

// StripeLost schedules the retransmission of the writes and queries that peer has not responded to, because a
// replication connection has closed. It fails the requests that were forwarded on an optional stripe. Stripe 0 has
// several connections, and the Host calls PeerDisconnected if it loses one that has carried this node's requests.
func (n *Node) StripeLost(peer cluster.NodeID, stripe int) {
	n.linkProbes.end(peer, cluster.Never)
	for _, ns := range n.namespaces {
		ns.handleConnectionLost(peer)
	}
	if stripe != 0 {
		n.failForwards(func(r *forwardedRequest) bool { return r.node == peer && int(r.stripe) == stripe })
	}
}
