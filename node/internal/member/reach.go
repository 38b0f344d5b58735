package member

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
)

// Heartbeats are small datagrams, so they can pass where connections do not, as when a firewall drops
// large packets. Writes and view changes would then wait forever. A node therefore cuts the link to
// a peer that it cannot reach: it ignores the peer's heartbeats until new connections succeed.
const (
	// reachEvery is the time between two checks. After minMisses failed checks in a row, at least one
	// whole attempt to connect has failed.
	reachEvery = time.Second
	minMisses  = 4
	// Overload can also delay connections, and the view changes of a cut add to the load. Each cut
	// therefore doubles the misses for the next cut of the same link, up to maxMisses. The doubling
	// ends when the link has worked for cutRemembered.
	maxMisses     = 32
	cutRemembered = 5 * time.Minute
)

// reach tracks the peers whose heartbeats arrive but whose connections fail.
type reach struct {
	blocked atomic.Pointer[[]cluster.NodeID] // see Node.BlockedPeers

	// Only the control plane uses the rest.
	nextCheck cluster.Instant
	misses    map[cluster.NodeID]int // failed checks in a row
	cuts      map[cluster.NodeID]recentCut
}

// recentCut is the backoff of a link that was cut.
type recentCut struct {
	misses  int             // failed checks needed for the next cut
	lastCut cluster.Instant // the last check at which the link was cut
}

// BlockedPeers returns the nodes whose link is cut because their heartbeats arrived but no connection
// succeeded. It may be called from any goroutine.
func (n *Node) BlockedPeers() []cluster.NodeID {
	if p := n.reach.blocked.Load(); p != nil {
		return *p
	}
	return nil
}

// checkReach cuts the links to unreachable peers, and restores those that work again.
func (n *Node) checkReach(now cluster.Instant) {
	r := &n.reach
	if now < r.nextCheck || n.view.Load() == nil { // the first View can take long if many nodes start at once
		return
	}
	r.nextCheck = now.Add(reachEvery)
	n.restoreLinks(now)
	misses := map[cluster.NodeID]int{}
	for _, p := range n.ctl.hb.Peers() {
		id := p.Member.Node
		if n.host.Reaches(id) || slices.Contains(n.BlockedPeers(), id) {
			continue
		}
		misses[id] = r.misses[id] + 1
		needed := max(minMisses, r.cuts[id].misses)
		if misses[id] >= min(needed*(1+n.ctl.hb.HealthScore()), maxMisses) && !planted.Is(planted.UnreachedIsMember) {
			n.cutLink(now, id, min(2*needed, maxMisses))
		}
	}
	r.misses = misses
}

// cutLink cuts the link to a peer. The next cut will need nextMisses failed checks.
func (n *Node) cutLink(now cluster.Instant, peer cluster.NodeID, nextMisses int) {
	n.log.Error("a node sends heartbeats but no connection succeeds, so the link counts as broken; "+
		"check whether a firewall blocks connections, or the path MTU is below 1280 bytes", "peer", peer.String())
	if n.reach.cuts == nil {
		n.reach.cuts = map[cluster.NodeID]recentCut{}
	}
	n.reach.cuts[peer] = recentCut{misses: nextMisses, lastCut: now}
	n.ctl.hb.SetCut(now, peer, true)
	n.host.Reconnect(peer) // an old connection that carries only small packets must not end the cut
}

// restoreLinks ends the cuts of reachable peers, and publishes the remaining ones.
func (n *Node) restoreLinks(now cluster.Instant) {
	r, hb := &n.reach, n.ctl.hb
	maps.DeleteFunc(r.cuts, func(_ cluster.NodeID, c recentCut) bool { return now.Sub(c.lastCut) > cutRemembered })
	n.expireExclusions(hb.Cut())
	var blocked []cluster.NodeID
	for _, m := range hb.Cut() {
		if _, excluded := n.exclusions()[m.Node]; excluded {
			continue
		}
		if n.host.Reaches(m.Node) {
			hb.SetCut(now, m.Node, false)
			continue
		}
		blocked = append(blocked, m.Node)
		if c, ok := r.cuts[m.Node]; ok {
			r.cuts[m.Node] = recentCut{misses: c.misses, lastCut: now}
		}
	}
	r.blocked.Store(&blocked)
}
