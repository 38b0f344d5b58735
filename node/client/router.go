package client

import (
	"maps"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// routes is the routing table for one map. It is immutable.
type routes struct {
	m     *wire.Map
	nodes []*node       // by index in m.Members
	next  chan struct{} // closed when other routes replace these
}

// master returns the master of a partition, or nil if it has none or the namespace does not
// exist.
func (r *routes) master(namespace uint8, partition int) *node {
	if int(namespace) >= len(r.m.Namespaces) {
		return nil
	}
	i := r.m.Namespaces[namespace].Masters[partition]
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

// namespace returns the index of a namespace, -1 if there is none.
func (r *routes) namespace(name string) int {
	for i := range r.m.Namespaces {
		if r.m.Namespaces[i].Name == name && name != "" {
			return i
		}
	}
	return -1
}

// offer processes a map that the node from has pushed.
func (c *Client) offer(from cluster.NodeID, m *wire.Map) {
	if len(m.Members) == 0 {
		return // the node is in no View yet
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing.Load() {
		return
	}
	c.mapsSeen++
	if c.atlas.Offer(from, m) {
		c.installLocked(c.atlas.Map())
	}
}

// installLocked makes m the current map.
func (c *Client) installLocked(m *wire.Map) {
	r := &routes{m: m, nodes: make([]*node, len(m.Members)), next: make(chan struct{})}
	gone := maps.Clone(c.nodes)
	for i, x := range m.Members {
		n := c.nodes[x.Node]
		if n != nil && n.addr != x.Addr {
			c.leaveLocked(n)
			n = nil
		}
		if n == nil {
			n = c.joinLocked(x)
		}
		n.left.Store(0)
		r.nodes[i] = n
		delete(gone, x.Node)
	}
	for _, n := range gone {
		c.leaveLocked(n)
	}
	close(c.routes.Swap(r).next)
	c.findNearbyLocked()
	c.mapsUsed++
	c.changed.Store(true)
	c.wakeTimer()
}
