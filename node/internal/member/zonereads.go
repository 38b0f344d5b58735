package member

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// Providers bill the traffic between zones. A get whose master is in another zone therefore takes its value from a replica
// in the reader's zone, and the master confirms only the version:
//
//	        zone 1                                  zone 2
//	reader           replica                        master
//	  |---- get ------->| read the record              |
//	  |                 |--- get, held version v ----->| serve it like any get: wait for a write in
//	  |                 |                              | flight, confirm the View; read only the index
//	  |                 |<-- unchanged, or the value --|
//	  |<--- value ------|
//
// Such a read is as consistent as any get, because the master decides which version it returns, and a version has only one
// value. The replica needs neither a lease nor all records. If its version is outdated, the master sends the current one.
//
// The reader is a gateway or a client with a ReadZone (package client/route). A gateway's node that has no replica sends
// the get to one in its zone, with Request.ToReplica. That detour is the only case in which a request is forwarded twice.
//
// A replica or device that misses wire.ReplicaDeadline fails the read with a retryable status. It is then avoided for
// wire.ReplicaPause, so that the retry and the later reads go straight to the master.

// zoneRead is the state of a forwarded get whose master is in another zone. It is zero for other requests.
type zoneRead struct {
	namespace *Namespace
	held      *wire.Reply // the response if the master confirms the held version, or nil
	isDetour  bool        // the get waits for another node's replica or for this node's device, not for the master
}

// tryZoneRead starts a get that has to be forwarded, unless its master is in this node's zone or too old.
func (ns *Namespace) tryZoneRead(now cluster.Instant, master cluster.NodeID, q *txn.Request) bool {
	plan := ns.plan.Load()
	members := plan.View.Members
	self, masterIndex := plan.View.Index(ns.n.id), plan.View.Index(master)
	if self < 0 || masterIndex < 0 {
		return false
	}
	rack := members[self].Rack
	toMaster := rack.Distance(members[masterIndex].Rack)
	if rack == 0 || toMaster == cluster.SameZone || !ns.readsShortForms(master) {
		return false
	}

	replicas := plan.Plan.Partitions[q.Digest.Partition()].Replicas
	if q.ToReplica || slices.Contains(replicas, uint16(self)) {
		q.ToReplica = false
		return ns.tryOwnReplica(now, master, q)
	}
	if q.Selection != wire.SelectRecord {
		return false
	}

	to := master
	savesBytes := ns.meanValueBytes.Load() >= int64(ns.cfg.MinZoneReadBytes)
	for _, i := range replicas {
		m := &members[i]
		isNearer := rack.Distance(m.Rack) < toMaster
		if isNearer && savesBytes && ns.readsShortForms(m.Node) && ns.n.gatesOf(m.Node).master.allowsDetour(now) {
			to = m.Node
			break
		}
	}
	ns.sendForward(now, to, q, zoneRead{namespace: ns, isDetour: to != master})
	return true
}

// tryOwnReplica reads this node's copy of a record, and forwards the get with its version. It reports false if the
// record is small, or if memory or the device is busy.
func (ns *Namespace) tryOwnReplica(now cluster.Instant, master cluster.NodeID, q *txn.Request) bool {
	size := ns.store.BodySize(&q.Digest)
	if size < ns.cfg.MinZoneReadBytes || ns.n.cfg.InFlightBudget.Exceeded(size) {
		return false
	}
	if !ns.readsFromDevice {
		r, reply := ns.readInPlace(q)
		ns.confirmWithMaster(now, master, q, &r, reply)
		return true
	}

	r := optimisticRead{namespace: ns}
	var ready bool
	if r.meta, r.body, r.found, ready = ns.store.GetNonblocking(&q.Digest, nil); ready {
		ns.confirmWithMaster(now, master, q, &r, r.replyTo(q, ns.n.Now()))
		return true
	}
	return ns.tryOwnDevice(now, master, q)
}

// tryOwnDevice submits the read of this node's copy. The get waits in the forwardTable meanwhile, which times it out.
func (ns *Namespace) tryOwnDevice(now cluster.Instant, master cluster.NodeID, q *txn.Request) bool {
	waiting := &ns.gates.zoneReads
	if !waiting.allowsDetour(now) || !ns.gates.readsOf(q.Digest.Partition()).allowsDetour(now) {
		return false
	}
	id, ok := ns.n.forwards.add(&forwardedRequest{origin: q.From, node: ns.n.id, gate: waiting, sentAt: now, isRead: true,
		deadline: wire.ReplicaDeadline(now, q.Deadline), zoneRead: zoneRead{isDetour: true}})
	if !ok {
		return false
	}

	g := ns.newDeviceGet(q)
	g.master, g.forwardID = master, id
	if g.submit() {
		return true
	}
	_, isWaiting := ns.n.forwards.take(id)
	return !isWaiting
}

// confirmWithMaster forwards q with the version of r, and holds reply, which r has yielded.
func (ns *Namespace) confirmWithMaster(now cluster.Instant, master cluster.NodeID, q *txn.Request, r *optimisticRead, reply wire.Reply) {
	if !reply.Status.HasValue() {
		ns.sendForward(now, master, q, zoneRead{})
		return
	}
	if planted.Is(planted.ZoneReadUnconfirmed) {
		ns.n.reply(q.From, &reply)
		return
	}

	if q.From.ReservedBytes == 0 {
		q.From.ReservedBytes = len(reply.Bins)
		ns.n.reserveResponseBytes(q.From.Conn, q.From.ReservedBytes)
	}
	q.HeldVersion = wire.HashVersion(r.meta.Version)
	ns.sendForward(now, master, q, zoneRead{namespace: ns, held: &reply})
}

// complete fills in the held value if the reply r confirms it.
func (z *zoneRead) complete(r *wire.Reply, counterStripe uint32) {
	switch {
	case z.held != nil && r.Status == wire.StatusUnchanged:
		r.Status, r.Bins = z.held.Status, z.held.Bins
		z.namespace.Stats.ZoneReads.Add(counterStripe, 1)
	case z.held == nil && z.namespace != nil:
		wire.RecordValueSize(&z.namespace.meanValueBytes, r)
	}
}

// recordFailure makes reads avoid the replica or the device at which a detour has failed.
func (f *forwardedRequest) recordFailure(now cluster.Instant) {
	if f.isDetour {
		f.gate.avoidUntil.Store(int64(now.Add(wire.ReplicaPause)))
	}
}

// allowsDetour reports whether a read that the master could serve may join the queue.
func (g *gate) allowsDetour(now cluster.Instant) bool {
	return !g.isLimited.Load() && int64(now) >= g.avoidUntil.Load()
}
