package sim

import (
	"fmt"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/heartbeat"
)

// twinLife is where the incarnations of a second process begin, far from those of the
// first. In production random bits keep them apart.
const twinLife = 1000

// twinEnd is where the names of second processes for Network.Cut begin: above
// nodes and clients.
const twinEnd = 5000

// end names the process's host for Network.Cut: by its node's id, but for a
// second process.
func (n *Node) end() cluster.NodeID {
	if n.host < n.w.cfg.Nodes {
		return n.ID
	}
	return twinEnd + cluster.NodeID(n.host)
}

// Twin adds a second process that was given the id of a node, on a host of its
// own. It is down; Start it.
func (w *World) Twin(id cluster.NodeID) *Node {
	n := w.add(id, fmt.Sprintf("10.0.1.%d:3000", len(w.Nodes)+1))
	n.Inc = twinLife
	return n
}

// processOf is the process that n sends frames for that id to: the one whose
// pulses it hears.
func (w *World) processOf(n *Node, id cluster.NodeID) *Node {
	if len(w.Nodes) > w.cfg.Nodes {
		peers := n.Heartbeat.Peers()
		if i := slices.IndexFunc(peers, func(p heartbeat.Peer) bool { return p.Member.Node == id }); i >= 0 {
			return w.Nodes[slices.Index(w.addrs, peers[i].Member.Addr)]
		}
	}
	return w.Node(id)
}

// duplicate ends a process that was told that an older one has its id.
func (n *Node) duplicate(reason string) {
	if len(n.w.Nodes) == n.w.cfg.Nodes {
		n.w.fail("node%d stops, and there is no second process of its id: %s", n.ID, reason)
	}
	n.w.logf("node%d at %s stops: %s", n.ID, n.addr(), reason)
	n.Crash(false)
}

// foundWithin is how long it takes at most until a second process hears of the first.
// The two call each other as often as nodes that do not answer are called.
const foundWithin = time.Second

// checkTwins asserts that no second process serves while it can reach a member that
// hears the first. If it could from its start on, it must never serve; if the path came
// later, not for long.
func (w *World) checkTwins() {
	for _, t := range w.Nodes[w.cfg.Nodes:] {
		for _, m := range w.Nodes[:w.cfg.Nodes] {
			path := [2]int{t.host, m.host}
			if !w.couldTell(m, t) {
				delete(w.check.told, path)
				continue
			}
			since, ok := w.check.told[path]
			if !ok {
				since = w.now
				w.check.told[path] = since
			}
			if always := since.Sub(t.Started) <= foundWithin/100; t.Serves() && (always || w.now.Sub(since) > foundWithin) {
				w.fail("the second process of node%d serves in %v, though node%d, which it has reached since %v, hears the first", t.ID, t.View(), m.ID, since)
			}
		}
	}
}

// couldTell reports whether m, a member of the View of the first process with t's id,
// can tell t of that process: m is it or hears it, and the path between m and t works.
func (w *World) couldTell(m, t *Node) bool {
	first := w.Node(t.ID)
	for _, n := range []*Node{m, t, first} {
		if !n.Up || n.Paused {
			return false
		}
	}
	v := m.View()
	if v == nil || !v.Has(first.ID, first.Inc) || w.Net.IsCut(m.end(), t.end()) || w.Net.IsCut(t.end(), m.end()) {
		return false
	}
	return m == first || slices.ContainsFunc(m.Heartbeat.Peers(), func(p heartbeat.Peer) bool {
		return p.Member.Node == first.ID && p.Member.Inc == first.Inc
	})
}
