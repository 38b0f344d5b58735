package xdr

import (
	"maps"
	"slices"
	"time"

	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/wire"
)

// Remote holds a link's knowledge of the remote cluster: the connected nodes, the namespaces that they accept, and
// the partition map. The zero value has no connections.
type Remote struct {
	partitionMaps route.MapMerger
	peers         map[cluster.NodeID]*peer
}

// peer is a connected node of the other cluster.
type peer struct {
	openConns      int              // a new connection may open before the previous one is reported closed
	welcome        wire.LinkWelcome // the node's last response to a LinkHello
	namespaceNames []string         // the node's namespaces by number, from its last map on this connection
	release        wire.Release     // the release that the welcome states
	hasWelcome     bool             // the node has responded to a LinkHello
	clockOffset    time.Duration    // the node's wall clock minus this node's
}

// ConnOpened records that a connection to a node has opened.
func (r *Remote) ConnOpened(id cluster.NodeID) {
	if r.peers == nil {
		r.peers = map[cluster.NodeID]*peer{}
	}
	if r.peers[id] == nil {
		r.peers[id] = &peer{}
	}
	r.peers[id].openConns++
	r.peers[id].namespaceNames = nil // the node may have restarted
}

// ConnClosed records that a connection to a node is lost, and reports whether there was one. If another
// connection remains, the node counts as up again when it responds to the next LinkHello.
func (r *Remote) ConnClosed(id cluster.NodeID) bool {
	p := r.peers[id]
	if p == nil {
		return false
	}
	p.openConns--
	if p.openConns == 0 {
		delete(r.peers, id)
	}
	p.hasWelcome = false
	r.partitionMaps.Forget(id)
	return true
}

// ConnectedNodes lists the connected nodes in order.
func (r *Remote) ConnectedNodes() []cluster.NodeID { return slices.Sorted(maps.Keys(r.peers)) }

// IsConnected reports whether a connection to a node is open.
func (r *Remote) IsConnected(id cluster.NodeID) bool { return r.peers[id] != nil }

// ReceiveMap handles a node's partition map. It returns the map to use, or nil if the map in use has not changed.
func (r *Remote) ReceiveMap(from cluster.NodeID, m *wire.Map) *wire.Map {
	if p := r.peers[from]; p != nil {
		p.namespaceNames = p.namespaceNames[:0]
		for i := range m.Namespaces {
			p.namespaceNames = append(p.namespaceNames, m.Namespaces[i].Name)
		}
	}
	if len(m.Members) == 0 || !r.partitionMaps.MergeMap(from, m) {
		return nil
	}
	return r.partitionMaps.Map()
}

// NamespaceNumber returns the number by which a node knows a namespace.
func (r *Remote) NamespaceNumber(id cluster.NodeID, namespace string) (number uint8, ok bool) {
	if p := r.peers[id]; p != nil {
		i := slices.Index(p.namespaceNames, namespace)
		return uint8(i), i >= 0
	}
	return 0, false
}

// ReceiveWelcome handles a connected node's response to a LinkHello, which arrived after rtt at the
// node time nowMS.
func (r *Remote) ReceiveWelcome(from cluster.NodeID, w wire.LinkWelcome, nowMS int64, rtt time.Duration) {
	p := r.peers[from]
	p.welcome = w
	p.hasWelcome = true
	// This assumes that the node responded halfway through the round trip.
	p.clockOffset = time.Duration(w.WallMS-nowMS)*time.Millisecond + rtt/2
}

// Accepts reports whether a node accepts changes of a namespace.
func (r *Remote) Accepts(id cluster.NodeID, namespace string) bool {
	p := r.peers[id]
	return p != nil && p.hasWelcome && p.welcome.Status == wire.StatusOK && slices.Contains(p.welcome.Namespaces, namespace)
}

// SetRelease records the release of a connected node.
func (r *Remote) SetRelease(id cluster.NodeID, release wire.Release) { r.peers[id].release = release }

// HasRelease10 reports whether a connected node cannot read large records.
func (r *Remote) HasRelease10() bool {
	for _, p := range r.peers {
		if p.release == wire.OldestRelease {
			return true
		}
	}
	return false
}

// AnyAccepts reports whether any connected node accepts changes of a namespace.
func (r *Remote) AnyAccepts(namespace string) bool {
	for id := range r.peers {
		if r.Accepts(id, namespace) {
			return true
		}
	}
	return false
}

// RemoteState summarizes a Remote.
type RemoteState struct {
	ConnectedNodes int           // number of connected remote nodes
	ClusterNumber  uint8         // the remote cluster's number; zero if not known yet
	RejectsLink    bool          // the remote cluster rejects everything from this one
	MaxClockOffset time.Duration // the largest offset of a remote node's clock from this node's
}

// State returns the summary.
func (r *Remote) State() RemoteState {
	s := RemoteState{ConnectedNodes: len(r.peers)}
	for _, p := range r.peers {
		if !p.hasWelcome {
			continue
		}
		s.ClusterNumber = p.welcome.ClusterNumber
		s.RejectsLink = p.welcome.Status != wire.StatusOK
		if p.clockOffset.Abs() > s.MaxClockOffset.Abs() {
			s.MaxClockOffset = p.clockOffset
		}
	}
	return s
}
