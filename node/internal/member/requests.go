package member

import (
	"sync/atomic"

	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// requestHandler admits the requests for records, and passes each to its namespace: single requests, batches (batch.go),
// scans (scan.go), and those of a LocalCaller (local.go). A Session holds the state of each connection.
type requestHandler struct {
	*env
	*namespaceTable
	lease     *lease
	service   *serviceState
	responder *responder
	admission *admission

	overdueRequests atomic.Uint64
}

// OverdueRequests returns the number of requests that arrived too late to be worth serving.
func (rh *requestHandler) OverdueRequests() uint64 { return rh.overdueRequests.Load() }

// receiveRequest handles a single-record request, from a client or forwarded by another node.
func (rh *requestHandler) receiveRequest(c framing.Conn, s *Session, h wire.Header, payload []byte) {
	q := &s.req
	*q = txn.Request{Kind: h.Kind, From: txn.RequestSource{Conn: c, ID: h.ID}, Forwarded: h.Flags&wire.FlagForwarded != 0}
	q.IsAdmitted = s.isInsisting
	q.FromGateway = h.Flags&wire.FlagGateway != 0
	if err := parseRequest(q, payload); err != nil {
		c.Close(err)
		return
	}
	rh.responder.sampleRequest(c, s, q, h)

	if rh.service.hasLeft() {
		rh.responder.reply(q.From, &wire.Reply{Status: wire.StatusShuttingDown})
		return
	}
	if int(q.Namespace) >= len(rh.namespaces) {
		rh.responder.reply(q.From, &wire.Reply{Status: wire.StatusNamespace})
		return
	}
	ns := rh.namespaces[q.Namespace]

	var rejection *wire.Reply
	if q.Deadline, rejection = rh.admitInput(s, q.SentMS, q.DeadlineMS); rejection != nil {
		rh.responder.reply(q.From, rejection)
		return
	}

	// A client's connection is throttled when memory is short. A peer's connection also carries replication, so it
	// cannot wait, and the request is rejected instead.
	if q.Forwarded && rh.responder.shedRequestIfBusy(c, len(payload), func() int { return ns.store.BodySize(&q.Digest) }) {
		rh.responder.reply(q.From, &wire.Reply{Status: wire.StatusBusy})
		return
	}

	// Most gets need neither the transaction core nor its lock.
	if q.Kind == wire.KindGet || q.Kind == wire.KindGetHeader {
		if h.Flags&wire.FlagReplica != 0 {
			ns.allowReplicaRead(q)
		}
		switch {
		case q.ToReplica && ns.tryForward(q):
			return
		case ns.needsDeviceGet(q):
			ns.reserveRecordBytes(q)
			ns.submitDeviceGet(q)
			return
		case ns.IsStrong():
			if ns.tryStrongGet(c, s, q, h.Flags&wire.FlagUnconfirmed != 0) {
				return
			}
		case ns.tryFastGet(c, s, q):
			return
		}
	}

	// The core handles all writes, and the gets that must wait or be forwarded.
	ns.reserveRecordBytes(q)
	ns.runRequest(q)
}

// parseRequest reads the payload of a frame of the kind q.Kind. Every form of a partial read becomes a wire.KindGet.
func parseRequest(q *txn.Request, payload []byte) error {
	if q.Kind == wire.KindRead {
		q.Kind = wire.KindGet
		return (*wire.Read)(&q.Request).Parse(payload)
	}
	err := q.Parse(payload)
	q.TurnIntoGet()
	return err
}

// tryFastGet serves a get without the shard's lock if this node serves the partition.
func (ns *Namespace) tryFastGet(c framing.Conn, s *Session, q *txn.Request) (ok bool) {
	r := &s.reply
	if *r, ok = ns.tryLockFreeRead(s, q); ok {
		c.ReplyBuffered(ns.n.replyFrame(q.From.ID, q.From.StageTimes, r.Status, r))
	}
	return ok
}

// tryLockFreeRead returns the response to a get, if this node serves the partition and need not wait. In a
// strong-consistency namespace the response is valid only once a majority confirms the View.
func (ns *Namespace) tryLockFreeRead(s *Session, q *txn.Request) (r wire.Reply, ok bool) {
	stages := q.From.StageTimes
	if stages != nil {
		stages.ExecutionStarted = ns.n.host.Now()
	}

	read, ok := ns.beginGet(q)
	if !ok {
		return r, false
	}
	indexed, isIndexRead := q.ReadIndex(ns.Truncation, ns.store)
	isInPlace := !isIndexRead && q.Selection != wire.SelectRecord && !ns.readsFromDevice
	read.body = s.recordBuf[:0]
	switch {
	case isIndexRead:
		read.meta, read.found = indexed.Meta, indexed.Found
	case isInPlace:
		var stored optimisticRead
		stored, r = ns.readInPlace(q)
		read.meta, read.found = stored.meta, stored.found
	case ns.readsFromDevice:
		read.meta, read.body, read.found, ok = ns.store.GetNonblocking(&q.Digest, s.recordBuf[:0])
	default:
		read.meta, read.body, read.found = ns.store.Get(&q.Digest, s.recordBuf[:0])
	}
	s.recordBuf = read.body[:0]

	// The checks follow the read, because a pause, a freeze or a write could come between an earlier check and the
	// read.
	now := ns.n.Now()
	if !ok || !ns.isReadValid(&read, &q.Digest, now) {
		return r, false
	}
	if stages != nil {
		stages.StorageDone = now.Mono
	}

	ns.Stats.FastReads.Add(s.CounterStripe, 1)
	if q.IsUse(q.Kind) {
		read.markUsed(&q.Digest)
	}
	if !isInPlace {
		r = read.replyTo(q, now)
	}
	return r, true
}
