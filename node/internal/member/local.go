package member

import (
	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// Submit runs a LocalCaller's single-record request, forwarding it to the record's master if necessary.
// q.From.Conn must be the LocalCaller, which may get the response before Submit returns. q is valid only
// during the call.
func (rh *requestHandler) Submit(q *txn.Request) {
	ns := rh.namespaces[q.Namespace]
	if rh.service.hasLeft() {
		rh.responder.reply(q.From, &wire.Reply{Status: wire.StatusShuttingDown})
		return
	}
	if ns.skipsReadTouch(q) {
		rh.responder.reply(q.From, &wire.Reply{})
		return
	}

	q.TurnIntoGet()
	if ns.tryForward(q) {
		return
	}

	ns.reserveRecordBytes(q)
	isGet := q.Kind == wire.KindGet || q.Kind == wire.KindGetHeader
	if isGet && ns.needsDeviceGet(q) {
		ns.submitDeviceGet(q)
		return
	}
	ns.runRequest(q)
}

// skipsReadTouch reports whether q is a read-touch (a TTL renewal caused by a read) for a record that, according to
// the index, needs no renewal yet. Most read-touches are skipped, and then cost neither the shard's lock nor a
// device read.
func (ns *Namespace) skipsReadTouch(q *txn.Request) bool {
	percent, ok := q.ReadTouch(q.Kind)
	if !ok || !ns.Routes.Serves(q.Digest.Partition()) {
		return false
	}
	m, found := ns.store.Meta(&q.Digest)
	_, due := m.Renewed(ns.n.Now().UnixSeconds(), percent)
	return found && !due
}

// ScanPage runs q and sends the wire.ScanReply to c.
func (rh *requestHandler) ScanPage(c framing.Conn, q wire.Scan) {
	p := &scanner{handler: rh, namespace: rh.namespaces[q.Namespace], conn: c, request: q}
	if p.namespace.readsFromDevice && rh.host.Fetch(p.namespace, p) {
		return
	}
	p.Read()
	p.Done()
}

// Replicas returns a namespace's View, and a function that appends the members that hold a
// partition, acting master first. Both are nil before the first View.
func (nt *namespaceTable) Replicas(nsIndex int) (v *cluster.View, of func(pid int, dst []uint16) []uint16) {
	ns := nt.namespaces[nsIndex]
	committed := ns.CommittedPlan()
	if committed == nil {
		return nil, nil
	}
	return committed.View, func(pid int, dst []uint16) []uint16 {
		master, ok := ns.Routes.Master(pid)
		if !ok || int(master) >= len(committed.View.Members) {
			return dst
		}
		dst = append(dst, master)
		for _, m := range committed.Plan.Partitions[pid].Replicas {
			if m != master {
				dst = append(dst, m)
			}
		}
		return dst
	}
}
