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
func (cn *conn) receiveReplicas(payload []byte) {
	r := new(wire.Replicas)
	if err := r.Parse(payload); err != nil {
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
// nil if the read goes to the master.
func (c *Client) nearbyReplica(r *routes, namespace uint8, partition int) *node {
	near := c.nearby.Load()
	if near == nil || near.routes != r {
		return nil
	}
	i, ok := near.replicas.Replica(int(namespace), partition)
	if !ok || r.nodes[i].conn.Load() == nil {
		return nil
	}
	return r.nodes[i]
}

// sendNearby sends the first attempt of a get to a replica in Config.ReadZone, and reports
// whether it did.
func (c *Client) sendNearby(r *routes, call *Call, now cluster.Instant) bool {
	if call.Kind != wire.KindGet && call.Kind != wire.KindGetHeader {
		return false
	}
	n := c.nearbyReplica(r, call.Namespace, call.Digest.Partition())
	if n == nil {
		return false
	}
	call.op.SentToReplica = true
	if cn := n.conn.Load(); cn != nil && cn.send(call, now, call.Queued) == nil {
		c.recheckRoute(r)
		return true
	}
	call.op.SentToReplica = false
	return false
}
