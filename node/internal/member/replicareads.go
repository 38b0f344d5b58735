package member

import (
	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// A client may read from a complete replica instead of the master. Like a master, the replica node needs a
// lease, which guarantees that no later View has acknowledged a write without it. In the current View, the
// master acknowledges a write only after the replica has stored it, unless NamespaceConfig.CommitMaster is set.
//
// That is not linearizable, so with strong consistency the master confirms each such read; see zonereads.go.

// beginGet starts a read as the master or, if the request allows it, as a replica in the
// client's View.
func (ns *Namespace) beginGet(q *txn.Request) (r optimisticRead, serves bool) {
	r, serves = ns.beginRead(&q.Digest)
	if serves || !q.AnyReplica {
		return r, serves
	}
	r.ticket, serves = ns.Routes.BeginReplicaRead(q.Digest.Partition(), q.View)
	return r, serves && !ns.IsStrong() // the namespace may have been converted since allowReplicaRead
}

// allowReplicaRead lets a replica serve the get q. If this node cannot serve it, the client contacts the master itself,
// so q is forwarded only for a confirmation.
func (ns *Namespace) allowReplicaRead(q *txn.Request) {
	q.ToReplica = ns.IsStrong()
	q.AnyReplica = !q.ToReplica
	q.Forwarded = true
}

// publishReplicaLocked starts serving reads from a partition's replica if it is complete, and
// reports whether that is a change. The migration's lock is held.
func (ns *Namespace) publishReplicaLocked(pid int) bool {
	if !ns.migration.core.HasCompleteReplica(pid) {
		return false
	}
	return ns.Routes.PublishReplica(pid, ns.plan.Load().View.Key.Tag())
}

// announceReplicaLocked publishes a replica that has become complete during a View, and notifies the
// subscribed clients. The caller holds the migration lock.
func (ns *Namespace) announceReplicaLocked(pid int) {
	if ns.publishReplicaLocked(pid) && ns.n.hasReplicaSubscribers.Load() {
		ns.n.host.PushMap(false)
	}
}

// listServedReplicas returns the partitions that this node serves as a replica in a View.
func (cr *clientRegistry) listServedReplicas(view cluster.ViewKey) *wire.Replicas {
	m := &wire.Replicas{View: view, Namespaces: make([]wire.ReplicaSet, len(cr.namespaces))}
	tag := view.Tag()
	for i, ns := range cr.namespaces {
		m.Namespaces[i].Name = ns.cfg.Name
		m.Namespaces[i].IsStrong = ns.IsStrong()
		for pid := range cluster.Partitions {
			if ns.Routes.ServesReplica(pid, tag) {
				m.Namespaces[i].Add(pid)
			}
		}
	}
	return m
}

// pushReplicaList sends subscribed clients the list of this node's complete replicas.
func (cr *clientRegistry) pushReplicaList(to ...framing.Conn) {
	v := cr.view.Load()
	if v == nil || len(to) == 0 {
		return
	}
	m := cr.listServedReplicas(v.Key)
	for _, c := range to {
		c.ReplyOrDrop(m.Header(), m) // a client that misses it reads from masters
	}
}
