package identity

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/origin"
	"headroom/node/wire"
)

// A node is foreign if it belongs to another cluster that cannot be merged with this one. Both
// sides ignore each other's heartbeats, so a foreign node causes no view change, has no vote on
// clocks, and may even have the ID of a member.

const (
	// foreignNodeTTL is how long a foreign node is remembered after its last heartbeat.
	foreignNodeTTL = 10 * time.Second
	// maxForeignNodes bounds the foreign nodes that are remembered.
	maxForeignNodes = cluster.MaxMembers
)

// ForeignNode is a node of another cluster whose heartbeats this node ignores.
type ForeignNode struct {
	Node cluster.NodeID
	Addr string
	Why  string // the data loss that a merge would cause

	lastHeartbeatAt      cluster.Instant
	reportAt             cluster.Instant // when to report the conflict, which may resolve itself before then
	isSeedStartedEarlier bool            // the node is a seed that was serving before this process started
}

// foreignNodes tracks which of the nodes that send heartbeats belong to this node's cluster.
type foreignNodes struct {
	// Only the control plane uses these fields.
	byAddr          map[string]*ForeignNode
	heardOwnCluster bool // a heartbeat from this node's own cluster has arrived since startup

	published       atomic.Pointer[[]ForeignNode]
	rejectionReason atomic.Pointer[string]
	// ownClusterNodes are the nodes whose heartbeats have carried an origin of this node's cluster, or no origin.
	ownClusterNodes atomic.Pointer[map[cluster.NodeID]bool]
}

// IsForeign reports whether a heartbeat comes from a foreign node. It may be called from any goroutine.
func (t *Tracker) IsForeign(p *wire.Heartbeat) bool {
	h, _ := t.conflictWith(p, origin.Parse([]byte(p.Origin)))
	return h != origin.HazardNone
}

// conflictWith returns the data loss that could result from merging this node's cluster with the cluster of the
// node that sent heartbeat p. The argument theirs is the sender's origin. byThis is true if the data of this node's
// cluster would cause the loss. A member of the current view never conflicts.
func (t *Tracker) conflictWith(p *wire.Heartbeat, theirs *origin.Origin) (h origin.Hazard, byThis bool) {
	own := t.current.Load()
	v := t.cfg.Node.View()
	if own == nil || theirs == nil {
		return origin.HazardNone, false
	}
	if v != nil && v.Has(p.Node, p.Inc) {
		return origin.HazardNone, false
	}
	return origin.ConflictOfNodes(own, theirs)
}

// Receive evaluates the origin in a heartbeat. foreign means that the heartbeat has been handled, and
// must not be passed to the heartbeat core. changed means that RejectionReason may have changed.
func (t *Tracker) Receive(now cluster.Instant, p *wire.Heartbeat) (foreign, changed bool) {
	own := t.current.Load()
	if p.SameView || own == nil || p.Addr == t.addr || p.ClusterHash != t.cfg.ClusterKey {
		return false, false
	}

	theirs := origin.Parse([]byte(p.Origin))
	if theirs != nil && !origin.Related(own, theirs) {
		own = t.updateOrigin()
	}

	h, byThis := t.conflictWith(p, theirs)
	if h != origin.HazardNone {
		return true, t.recordForeignNode(now, p, h, h.DescribeForThisNode(byThis, p.Node.String()))
	}

	if theirs == nil || origin.MayBeRelated(own, theirs) {
		t.recordOwnClusterNode(p.Node, theirs)
	}
	delete(t.foreign.byAddr, p.Addr)
	return false, false
}

// recordForeignNode rejects the sender of p, whose cluster poses the given hazard, and remembers it for ForeignNodes. It
// reports whether RejectionReason may have changed.
func (t *Tracker) recordForeignNode(now cluster.Instant, p *wire.Heartbeat, hazard origin.Hazard, why string) (changed bool) {
	isSeed := t.heartbeat.RejectForeign(now, p)

	f := &t.foreign
	node := f.byAddr[p.Addr]
	if node == nil {
		if len(f.byAddr) >= maxForeignNodes {
			return false
		}
		if f.byAddr == nil {
			f.byAddr = map[string]*ForeignNode{}
		}
		node = &ForeignNode{Addr: p.Addr, reportAt: now.Add(2 * foreignNodeTTL)} // a starting node may wait 10 s for its first view
		f.byAddr[p.Addr] = node
	}
	node.Node = p.Node
	node.Why = why
	node.lastHeartbeatAt = now

	// Unavailable partitions may return, so that conflict may resolve itself. Any other is reported at once.
	isLasting := hazard != origin.HazardUnavailable
	if isLasting {
		node.reportAt = min(node.reportAt, now)
	}

	startedEarlier := p.SentAt > now // each node measures time from its own start
	wasSeedStartedEarlier := node.isSeedStartedEarlier
	node.isSeedStartedEarlier = (wasSeedStartedEarlier || isSeed) && isLasting && startedEarlier && !p.Clock.Withdrawn()
	changed = node.isSeedStartedEarlier && !wasSeedStartedEarlier
	if changed {
		t.refreshForeignNodes(now)
	}
	return changed
}

// recordOwnClusterNode records a node of this node's cluster. theirs is nil if its heartbeat has no origin.
func (t *Tracker) recordOwnClusterNode(id cluster.NodeID, theirs *origin.Origin) {
	f := &t.foreign
	f.heardOwnCluster = true
	if theirs != nil && t.cfg.Node.View() == nil && t.current.Load().IsEmpty() && !theirs.IsEmpty() {
		// An empty node could join any cluster. It adopts this cluster's origin, so that it rejects
		// the same foreign nodes as the other members.
		t.baseOrigin.Include(theirs)
		t.updateOrigin()
	}

	// Other goroutines read the set, so it is replaced instead of changed. A full set starts anew.
	old := f.ownClusterNodes.Load()
	if old != nil && (*old)[id] {
		return
	}
	next := map[cluster.NodeID]bool{id: true}
	if old != nil && len(*old) < 2*cluster.MaxMembers {
		maps.Copy(next, *old)
	}
	f.ownClusterNodes.Store(&next)
}

// InSameCluster reports whether another node is a member of this node's view, or has shown in its
// heartbeats that it belongs to the same cluster. It may be called from any goroutine.
func (t *Tracker) InSameCluster(id cluster.NodeID) bool {
	v, relatives := t.cfg.Node.View(), t.foreign.ownClusterNodes.Load()
	isMember := v != nil && v.Index(id) >= 0
	return isMember || (relatives != nil && (*relatives)[id])
}

// refreshForeignNodes forgets the foreign nodes that have fallen silent, and publishes the others.
//
// A node that was started in order to join a foreign cluster stays out of service, so that clients
// do not mistake it for a member. Such a node has heard no node of its own cluster, and has a
// foreign seed that started before it.
func (t *Tracker) refreshForeignNodes(now cluster.Instant) {
	f := &t.foreign
	known := t.ForeignNodes()
	if len(f.byAddr) == 0 && len(known) == 0 {
		return
	}

	maps.DeleteFunc(f.byAddr, func(_ string, node *ForeignNode) bool { return now.Sub(node.lastHeartbeatAt) > foreignNodeTTL })

	v := t.cfg.Node.View()
	alone := !f.heardOwnCluster && (v == nil || len(v.Members) == 1)
	var list []ForeignNode
	var rejection string
	for _, addr := range slices.Sorted(maps.Keys(f.byAddr)) {
		node := f.byAddr[addr]
		if now < node.reportAt {
			continue
		}

		list = append(list, *node)
		if !slices.ContainsFunc(known, func(k ForeignNode) bool { return k.Addr == addr }) {
			t.cfg.Log.Error("ignoring a node of another cluster",
				"peer", node.Node.String(), "addr", addr, "why", node.Why, "next", origin.Remedy)
		}
		if alone && node.isSeedStartedEarlier {
			rejection = cmp.Or(rejection, "this node has the data of another cluster than "+node.Node.String()+
				" at "+addr+", and "+node.Why+": "+origin.Remedy)
		}
	}

	f.published.Store(&list)
	f.rejectionReason.Store(&rejection)
}

// ForeignNodes returns the foreign nodes that are running, ordered by address. It may be called
// from any goroutine.
func (t *Tracker) ForeignNodes() []ForeignNode {
	if list := t.foreign.published.Load(); list != nil {
		return *list
	}
	return nil
}

// RejectionReason explains why a foreign cluster keeps this node out of service, or is empty. It may be
// called from any goroutine.
func (t *Tracker) RejectionReason() string {
	if why := t.foreign.rejectionReason.Load(); why != nil {
		return *why
	}
	return ""
}
