package sim

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
)

// FaultStripe is the loss of one of several connections between two nodes.
const FaultStripe = "lost stripe"

// channel is one of the connections between two nodes.
type channel struct {
	class  framing.TrafficClass
	stripe int
}

// stripeKey identifies an optional stripe between two nodes. A stripe is one of several parallel connections,
// and all stripes but 0 are optional. The key covers both directions, and both replication and migration.
type stripeKey struct {
	pair   [2]cluster.NodeID
	stripe int
}

// stripeState is the state of an optional stripe.
type stripeState uint8

const (
	stripeOpen   stripeState = iota
	stripeClosed             // frames for this stripe are sent on stripe 0
	stripeHung               // the stripe accepts frames but delivers none until it is replaced
)

// stripeFor returns the stripe on which two nodes exchange the frames that have the given key. The choice
// differs between pairs of nodes, so that even a test with a single partition uses optional stripes.
func (n *Network) stripeFor(a, b cluster.NodeID, key int) int {
	stripe := (key + int(a+b)) % max(n.cfg.Stripes, 1)
	if stripe == 0 || n.stripes[stripeKey{nodePair(a, b), stripe}] == stripeClosed {
		return 0
	}
	return stripe
}

// loseStripe closes an optional stripe, drops its frames in flight, and reopens the stripe after d.
func (n *Network) loseStripe(a, b *Node, stripe int, d time.Duration) {
	n.w.countFault(FaultStripe)
	n.w.logf("node%d and node%d lose stripe %d", a.ID, b.ID, stripe)
	id := stripeKey{nodePair(a.ID, b.ID), stripe}
	n.stripes[id] = stripeClosed
	n.stripeLostAt = n.w.now
	n.w.After(d, func() { delete(n.stripes, id) })
	for _, x := range [][2]*Node{{a, b}, {b, a}} {
		from, to := x[0], x[1]
		key := connKey{from.hostIndex, to.hostIndex, channel{framing.Replication, stripe}}
		delete(n.conns, key)
		delete(n.conns, connKey{from.hostIndex, to.hostIndex, channel{framing.Bulk, stripe}})
		if from.Up {
			from.deliver(key, func() { from.connectionLost(to.ID, stripe) })
		}
	}
}

// connectionLost reports the end of a replication connection to the node's process.
func (n *Node) connectionLost(peer cluster.NodeID, stripe int) {
	if stripe == 0 {
		n.proc.core.PeerDisconnected(peer)
	} else {
		n.proc.core.StripeLost(peer, stripe)
	}
}
