package client

import (
	"maps"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// routes is the routing table for one map. It is immutable.
type routes struct {
	partitionMap *wire.Map
	nodes        []*node       // by index in partitionMap.Members
	replaced     chan struct{} // closed when other routes replace these
}

// master returns the master of a partition, or nil if it has none or the namespace does not
// exist.
func (r *routes) master(namespace uint8, partition int) *node {
	if int(namespace) >= len(r.partitionMap.Namespaces) {
		return nil
	}
	i := r.partitionMap.Namespaces[namespace].Masters[partition]
	if i == wire.NoMaster {
		return nil
	}
	return r.nodes[i]
}

// masterID returns the ID of the master for a call's record, or zero if there is none.
func (r *routes) masterID(call *Call) cluster.NodeID {
	if n := r.master(call.Namespace, call.Digest.Partition()); n != nil {
		return n.id
	}
	return 0
}

// namespace returns the index of a namespace, or -1 if it does not exist.
func (r *routes) namespace(name string) int {
	for i := range r.partitionMap.Namespaces {
		if r.partitionMap.Namespaces[i].Name == name && name != "" {
			return i
		}
	}
	return -1
}

// receiveMap processes a partition map that a node has pushed. from is the ID of that node.
func (c *Client) receiveMap(from cluster.NodeID, m *wire.Map) {
	if len(m.Members) == 0 {
		return // the node is in no View yet
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing.Load() {
		return
	}
	c.mapsSeen++
	if c.mapMerger.MergeMap(from, m) {
		c.installMapLocked(c.mapMerger.Map())
	}
}

// installMapLocked makes m the current map.
func (c *Client) installMapLocked(m *wire.Map) {
	r := &routes{partitionMap: m, nodes: make([]*node, len(m.Members)), replaced: make(chan struct{})}
	gone := maps.Clone(c.nodes)
	for i, x := range m.Members {
		n := c.nodes[x.Node]
		if n != nil && n.addr != x.Addr {
			c.removeMemberLocked(n)
			n = nil
		}
		if n == nil {
			n = c.addMemberLocked(x)
		}
		n.leftAt.Store(0)
		r.nodes[i] = n
		delete(gone, x.Node)
	}
	for _, n := range gone {
		c.removeMemberLocked(n)
	}
	close(c.routes.Swap(r).replaced)
	c.updateNearbyLocked()
	c.mapsApplied++
	c.routesChanged.Store(true)
	c.wakeTimer()
}
