package stream

import (
	"context"

	"headroom/loadgen/target"
)

// route is the server to which a new request is sent.
type route struct {
	addr      string
	isReplica bool
}

// routeLocked chooses the server for a key. If the pool reads from replicas, reads rotate over the reachable
// replicas of the key's primary, and go to the primary if there is none.
func (l *routerLane) routeLocked(m *SlotMap, kind target.Kind, key uint64) route {
	slot := SlotOf(l.router.Spec.KeySpace, kind, key)
	if l.pool.ReadReplicas && kind.ReadOnly() {
		replicas := m.replicasOf(slot)
		// Hash the read count instead of using it directly: batches advance it in regular steps, which
		// could skip a replica. The multiplier is 2^64 divided by the golden ratio (Fibonacci hashing),
		// and the shift keeps the top 24 bits.
		first := int(uint64(l.replicaReads) * 0x9e3779b97f4a7c15 >> 40)
		for i := range replicas {
			if addr := replicas[(first+i)%len(replicas)]; !l.serverLocked(addr).isDown() {
				return route{addr: addr, isReplica: true}
			}
		}
		l.router.Refresh("") // the primary may have a new replica
	}
	return route{addr: m.serverFor(slot)}
}

// hasCapacityLocked reports whether the pool's limits allow another request on a route. Redirected
// requests are exempt from these limits. The default pool, whose Connections is zero, has no limits.
func (l *routerLane) hasCapacityLocked(to route) bool {
	return l.pool.Connections == 0 || l.serverLocked(to.addr).hasCapacity()
}

// sendNewLocked sends a request for the first time.
func (l *routerLane) sendNewLocked(t *request, to route) error {
	if err := l.sendLocked(t, to.addr, false); err != nil {
		return err
	}
	t.toReplica = to.isReplica
	if to.isReplica {
		l.replicaReads++
	} else if l.pool.ReadReplicas && t.op.Kind.ReadOnly() {
		l.primaryReads++
	}
	return nil
}

// AwaitConnections implements target.PoolLane.
func (l *routerLane) AwaitConnections(ctx context.Context) error {
	var servers []*serverLane
	l.mu.Lock()
	for _, addr := range l.router.Slots.Load().serversUnderLoad(l.pool.ReadReplicas) {
		servers = append(servers, l.serverLocked(addr))
	}
	l.mu.Unlock()
	for _, s := range servers {
		if err := s.AwaitConnections(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Usage implements target.PoolLane.
func (l *routerLane) Usage() target.PoolUsage {
	l.mu.Lock()
	defer l.mu.Unlock()
	u := target.PoolUsage{ReplicaReads: l.replicaReads, PrimaryReads: l.primaryReads}
	for _, s := range l.servers {
		s.addUsage(&u)
	}
	return u
}
