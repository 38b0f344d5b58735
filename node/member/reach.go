package member

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/heartbeat"
	"headroom/node/planted"
)

// Heartbeats are short datagrams of their own. They can pass where connections do not: a
// firewall drops long datagrams, or a connection hangs. Then writes with a copy on the other
// side would wait for ever. So a node that leaves requests unanswered is connected with
// anew. If that fails, its heartbeats stop to count, and the link is one that is broken.
const (
	// reconnectEvery is the least time between two new connections because of requests
	// that are not answered. A node with a slow device does not answer either.
	reconnectEvery = 15 * time.Second
	// reachEvery is how often this node looks for others without a connection. After
	// mostMissed looks at least one whole attempt to connect has failed.
	reachEvery = time.Second
	mostMissed = 4
)

// reach is what this node knows of nodes whose heartbeats come.
type reach struct {
	at     cluster.Instant // of the next look; of the control plane, as missed
	missed map[cluster.NodeID]int

	answered sync.Map // peerStripe to *atomic.Int64: when a write was last acknowledged on it

	mu        sync.Mutex                         // taken last
	connected map[cluster.NodeID]cluster.Instant // when it was last connected with anew
}

// peerStripe identifies a replication connection.
type peerStripe struct {
	peer   cluster.NodeID
	stripe int
}

// noteAnswer records that the peer of a session has acknowledged a write.
func (n *Node) noteAnswer(s *Session, now cluster.Instant) {
	if s.answered == nil {
		at, _ := n.reach.answered.LoadOrStore(peerStripe{s.Peer, s.Stripe}, new(atomic.Int64))
		s.answered = at.(*atomic.Int64)
	}
	s.answered.Store(int64(now))
}

// unanswered reports that a node has left a request of a transaction core unanswered for long. A node
// that acknowledges other writes on the core's stripe is only overloaded, and a new connection would
// make that worse. Other stripes do not count, because a single connection can hang.
func (n *Node) unanswered(peer cluster.NodeID, shard int) {
	r, now := &n.reach, n.host.Now()
	if at, ok := r.answered.Load(peerStripe{peer, n.host.Stripe(peer, shard)}); ok && now.Sub(cluster.Instant(at.(*atomic.Int64).Load())) < reachEvery {
		return
	}
	if h := n.heard.Load(); h == nil || !slices.ContainsFunc(h.Peers, func(p heartbeat.Peer) bool { return p.Member.Node == peer }) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if at, ok := r.connected[peer]; ok && now.Sub(at) < reconnectEvery {
		return
	}
	if n.host.Post(func(cluster.Instant) {
		n.log.Warn("a node sends heartbeats but does not respond to requests; reconnecting", "peer", peer.String())
		n.host.Reconnect(peer)
	}) {
		if r.connected == nil {
			r.connected = map[cluster.NodeID]cluster.Instant{}
		}
		r.connected[peer] = now
	}
}

// lookForConnections finds the nodes whose heartbeats come though they cannot be connected
// with, and those that can be again.
func (n *Node) lookForConnections(now cluster.Instant) {
	r, hb := &n.reach, n.ctl.hb
	if now < r.at || n.view.Load() == nil { // a first View may take long where many nodes start at once
		return
	}
	r.at = now.Add(reachEvery)
	missed := map[cluster.NodeID]int{}
	n.expireExclusions(hb.Cut())
	for _, m := range hb.Cut() {
		if _, excluded := n.exclusions()[m.Node]; !excluded && n.host.Reaches(m.Node) {
			hb.SetCut(now, m.Node, false)
		}
	}
	for _, p := range hb.Peers() {
		id := p.Member.Node
		if n.host.Reaches(id) {
			continue
		}
		if missed[id] = r.missed[id] + 1; missed[id] == mostMissed && !planted.Is(planted.UnreachedIsMember) {
			n.log.Error("a node sends heartbeats but no connection succeeds, so the link counts as broken; check whether a firewall blocks connections, or the path MTU is below 1280 bytes", "peer", id.String())
			hb.SetCut(now, id, true)
		}
	}
	r.missed = missed
}
