package server

import "headroom/node/cluster"

// Freeze stops writes and migration on this node and returns its encoded partition report
// for a View of members. It also requests a new View, and the node serves again once that is
// committed. It returns nil if the node is closed.
//
// Deprecated: Membership freezes nodes by itself. Use Quiesce to take a node out of service.
func (n *Node) Freeze(ballot cluster.ViewKey, members []cluster.Member) (report []byte) {
	n.runInControlPlane(func(now cluster.Instant) {
		report = n.core.Freeze(ballot, members)
		n.core.Membership().WantView(now)
	})
	return report
}

// GrantedUntil returns the latest time at which a lease that this node granted to the given
// incarnation expires, on this node's monotonic clock. It returns zero if there is no such lease
// or if this node is closed.
//
// Deprecated: Leases are internal to membership. Use Status to see which members are up.
func (n *Node) GrantedUntil(node cluster.NodeID, inc cluster.Incarnation) (until cluster.Instant) {
	n.runInControlPlane(func(cluster.Instant) { until = n.core.GrantedLeaseExpiry(node, inc) })
	return until
}

// runInControlPlane runs f in the control plane and waits for it, unless the node is closed.
func (n *Node) runInControlPlane(f func(now cluster.Instant)) {
	ran := make(chan struct{})
	select {
	case n.control.events <- func(now cluster.Instant) {
		f(now)
		close(ran)
	}:
	case <-n.done:
		return
	}
	select {
	case <-ran:
	case <-n.done:
		n.wg.Wait() // f may be running
	}
}
