package client

import (
	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/wire"
)

// nearbyReplicas holds the replicas in Config.ReadZone for one set of routes. It is immutable.
type nearbyReplicas struct {
	routes   *routes
	replicas route.ZoneReplicas
}

// receiveReplicas processes the list of complete replicas that the node pushed.
func (cn *conn) receiveReplicas(h wire.Header, payload []byte) {
	r := new(wire.Replicas)
	if err := r.Parse(h, payload); err != nil {
		cn.closeMalformed(err)
		return
	}
	c := cn.client
	from := cn.peerID()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mapMerger.MergeReplicas(from, r)
	c.updateNearbyLocked()
}

// updateNearbyLocked updates c.nearby after the map or a list of replicas has changed.
func (c *Client) updateNearbyLocked() {
	if !c.cfg.ReadZone.IsZero() {
		c.nearby.Store(&nearbyReplicas{c.routes.Load(), c.mapMerger.ReplicasInZone(c.cfg.ReadZone)})
	}
}

// nearbyReplica returns a connected node in Config.ReadZone to read a partition from. It returns
// nil if the read, which is of the given kind, goes to the master.
func (c *Client) nearbyReplica(r *routes, kind wire.Kind, namespace uint8, partition int) *node {
	near := c.nearby.Load()
	if near == nil || near.routes != r {
		return nil
	}
	savesBytes := kind != wire.KindGetHeader && c.meanValueBytes[namespace].Load() >= wire.MinZoneReadBytes
	if near.replicas.IsStrong(int(namespace)) && !savesBytes {
		return nil
	}

	i, ok := near.replicas.Replica(int(namespace), partition)
	if !ok || r.nodes[i].conn.Load() == nil || c.avoids(r.nodes[i]) {
		return nil
	}
	return r.nodes[i]
}

// avoids reports whether n has recently been too slow to serve reads as a replica.
func (c *Client) avoids(n *node) bool {
	until := n.avoidUntil.Load()
	return until != 0 && int64(c.Now()) < until
}

// recordValueSize records the reply to a get.
func (c *Client) recordValueSize(namespace uint8, r *wire.Reply) {
	if !c.cfg.ReadZone.IsZero() {
		wire.RecordValueSize(&c.meanValueBytes[namespace], r)
	}
}

// isForReplica reports whether the current attempt of a get or a batch may be served by a replica.
func (call *Call) isForReplica() bool { return (call.op.Flags()|call.flags)&wire.FlagReplica != 0 }

// attemptDeadline returns when the client stops waiting for the reply to a call in flight.
func (call *Call) attemptDeadline() cluster.Instant {
	if call.isForReplica() {
		return wire.ReplicaDeadline(call.sentAt, call.op.Deadline)
	}
	return call.op.Deadline
}

// leaveSlowReplica sends a call that has missed its attemptDeadline to the master, like the other reads for that replica.
func (cn *conn) leaveSlowReplica(call *Call, now cluster.Instant) {
	cn.node.avoidUntil.Store(int64(now.Add(wire.ReplicaPause)))
	cn.client.handleLostCall(call, now)
	cn.rerouteHeldCalls(now, (*Call).isForReplica)
}

// sendNearby sends the first attempt of a get to a replica in Config.ReadZone, and reports
// whether it did.
func (c *Client) sendNearby(r *routes, call *Call, now cluster.Instant) bool {
	if call.Kind != wire.KindGet && call.Kind != wire.KindGetHeader {
		return false
	}
	n := c.nearbyReplica(r, call.Kind, call.Namespace, call.Digest.Partition())
	if n == nil {
		return false
	}
	call.op.SentToReplica = true
	if cn := n.conn.Load(); cn != nil && cn.send(call, now, call.Queued) == nil {
		c.recheckRoute(r)
		return true
	}
	return false
}
