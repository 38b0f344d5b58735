package sim

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/watchdog"
	"headroom/node/wire"
)

// A connection stalls when it loses a frame that it cannot deliver: it accepts further frames and
// delivers none. The sender then runs the watchdog, as package transport does.

// FaultNarrow is a link that drops only large packets.
const FaultNarrow = "link that drops large packets"

// pathFault makes the connections between two nodes stall, while their heartbeats pass.
type pathFault struct {
	// maxFrame is the size of the largest frame that passes. Zero means that none does.
	maxFrame int
	// blocksDials makes new connections fail, as a path MTU below 1280 bytes does. Otherwise they work.
	blocksDials bool

	closed   bool          // the connections were closed, and blocksDials keeps them so
	replaced map[flow]bool // connections that were opened after the fault began
}

// drops reports whether a frame with a payload of that size cannot pass. The packets of a control
// connection are no larger than those of a handshake.
func (f *pathFault) drops(d flow, size int) bool {
	if f.replaced[d] || d.class == framing.Control && f.maxFrame > 0 && !f.blocksDials {
		return false
	}
	return wire.HeaderSize+size > f.maxFrame
}

// flow identifies one direction of a connection between two nodes.
type flow struct {
	from, to cluster.NodeID
	channel
}

// stall is the state of a stalled connection at its sender.
type stall struct {
	monitor        watchdog.Monitor
	fromInc, toInc cluster.Incarnation
}

// pairOf returns the key of a pair of nodes.
func pairOf(a, b cluster.NodeID) [2]cluster.NodeID { return [2]cluster.NodeID{min(a, b), max(a, b)} }

// hang starts a fault between two nodes, which lasts until unhang.
func (n *Network) hang(a, b cluster.NodeID, f pathFault) {
	old := n.faults[pairOf(a, b)]
	f.closed = f.blocksDials && old != nil && old.closed
	f.replaced = map[flow]bool{}
	n.faults[pairOf(a, b)] = &f
}

// unhang ends the fault between two nodes, and replaces their stalled connections.
func (n *Network) unhang(a, b *Node) {
	delete(n.faults, pairOf(a.ID, b.ID))
	for _, d := range n.connsBetween(a.ID, b.ID) {
		if n.stalls[d] != nil {
			n.closeConn(d)
		}
	}
}

func (n *Network) connsBetween(a, b cluster.NodeID) (list []flow) {
	for class := framing.Control; class <= framing.Bulk; class++ {
		for stripe := range max(n.cfg.Stripes, 1) {
			list = append(list, flow{a, b, channel{class, stripe}}, flow{b, a, channel{class, stripe}})
		}
	}
	return list
}

// isClosed reports whether two nodes have no connections and cannot open any.
func (n *Network) isClosed(a, b cluster.NodeID) bool {
	f := n.faults[pairOf(a, b)]
	return f != nil && f.closed
}

// reaches implements member.Host.Reaches.
func (n *Network) reaches(from, to cluster.NodeID) bool {
	for d, s := range n.stalls { // the result does not depend on the order
		if d.from == from && d.to == to && s.monitor.Unreachable() {
			return false
		}
	}
	return !n.isClosed(from, to)
}

// swallows reports whether a connection loses a frame with a payload of that size.
func (n *Network) swallows(d flow, size int) bool {
	if n.stalls[d] != nil {
		return true
	}
	f := n.faults[pairOf(d.from, d.to)]
	tooLarge := f != nil && f.drops(d, size)
	if !tooLarge && n.stripes[stripeOf{pairOf(d.from, d.to), d.stripe}] != stripeHung {
		return false
	}
	if tooLarge && f.maxFrame > 0 {
		n.w.note(FaultNarrow)
	}
	n.w.logf("the %v connection %d from node%d to node%d stalls", d.class, d.stripe, d.from, d.to)
	s := &stall{watchdog.Monitor{Patience: watchdog.NodePatience}, n.w.Node(d.from).Inc, n.w.Node(d.to).Inc}
	n.stalls[d] = s
	n.w.After(watchdog.Interval, func() { n.watch(d, s) })
	return true
}

// watch runs the watchdog of a stalled connection once per interval, until the connection is closed.
func (n *Network) watch(d flow, s *stall) {
	if n.stalls[d] != s {
		return
	}
	from, to := n.w.Node(d.from), n.w.Node(d.to)
	if !from.Up || !to.Up || from.Inc != s.fromInc || to.Inc != s.toInc {
		n.closeConn(d)
		return
	}
	if !from.Paused {
		sample := watchdog.Sample{Now: time.Duration(n.w.now), Silent: true, Probe: watchdog.Succeeded}
		if f := n.faults[pairOf(d.from, d.to)]; f != nil && f.blocksDials || to.Paused || n.IsCut(d.from, d.to) || n.IsCut(d.to, d.from) {
			sample.Probe = watchdog.Failed
		}
		backoff := n.backoffs[d]
		action := s.monitor.Tick(sample, &backoff)
		n.backoffs[d] = backoff
		if action == watchdog.Replace || action == watchdog.Abandon {
			n.closeConn(d)
			return
		}
	}
	n.w.After(watchdog.Interval, func() { n.watch(d, s) })
}

// reconnect implements member.Host.Reconnect.
func (n *Network) reconnect(a, b cluster.NodeID) {
	for _, d := range n.connsBetween(a, b) {
		if d.from == a || d.class != framing.Replication {
			n.closeConn(d)
		}
	}
}

// closeConn closes a connection with the frames on it, and opens a new one if that is possible.
// Only a replication connection carries frames in both directions.
func (n *Network) closeConn(d flow) {
	pair, ways := pairOf(d.from, d.to), []flow{d}
	if d.class == framing.Replication {
		ways = append(ways, flow{d.to, d.from, d.channel})
	}
	if id := (stripeOf{pair, d.stripe}); n.stripes[id] == stripeHung {
		delete(n.stripes, id)
	}
	for _, d := range ways {
		if f := n.faults[pair]; f != nil {
			f.replaced[d], f.closed = true, f.blocksDials
		}
		from := n.w.Node(d.from)
		key := connKey{from.host, n.w.Node(d.to).host, d.channel}
		delete(n.stalls, d)
		delete(n.conns, key)
		if from.Up && d.class == framing.Replication {
			from.deliver(key, func() { from.connectionLost(d.to, d.stripe) })
		}
	}
}
