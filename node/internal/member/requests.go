package member

import (
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// receiveRequest handles a single-record request, from a client or forwarded by another node.
func (n *Node) receiveRequest(c framing.Conn, s *Session, h wire.Header, payload []byte) {
	q := &s.req
	*q = txn.Request{Kind: h.Kind, From: txn.RequestSource{Conn: c, ID: h.ID}, Forwarded: h.Flags&wire.FlagForwarded != 0}
	q.FromGateway = h.Flags&wire.FlagGateway != 0
	if err := q.Parse(payload); err != nil {
		c.Close(err)
		return
	}
	n.sampleRequest(c, s, q, h)

	if n.hasLeft() {
		n.reply(q.From, &wire.Reply{Status: wire.StatusShuttingDown})
		return
	}
	if int(q.Namespace) >= len(n.namespaces) {
		n.reply(q.From, &wire.Reply{Status: wire.StatusNamespace})
		return
	}
	ns := n.namespaces[q.Namespace]

	// A client's connection is throttled when memory is short. A peer's connection also carries replication, so it
	// cannot wait, and the request is rejected instead.
	if q.Forwarded && n.shedRequestIfBusy(c, len(payload)) {
		n.reply(q.From, &wire.Reply{Status: wire.StatusBusy})
		return
	}

	// Most gets need neither the transaction core nor its lock.
	if h.Kind == wire.KindGet || h.Kind == wire.KindGetHeader {
		if h.Flags&wire.FlagReplica != 0 {
			allowReplicaRead(q)
		}
		switch {
		case ns.isStrong():
			if n.tryStrongGet(c, s, ns, q, h.Flags&wire.FlagUnconfirmed != 0) {
				return
			}
		case ns.needsDeviceGet(q):
			if n.setDeadlineOrReject(s, q) {
				ns.reserveRecordBytes(q)
				ns.submitDeviceGet(q)
			}
			return
		case n.tryFastGet(c, s, ns, q):
			return
		}
	}

	// The core handles all writes, and the gets that must wait or be forwarded.
	if n.setDeadlineOrReject(s, q) {
		ns.reserveRecordBytes(q)
		ns.runRequest(q)
	}
}

// setDeadlineOrReject sets the deadline of a request. If it has passed, setDeadlineOrReject rejects the
// request and returns false.
func (n *Node) setDeadlineOrReject(s *Session, q *txn.Request) (ok bool) {
	if q.Deadline, ok = n.requestDeadline(s, n.host.Now(), q.SentMS, q.DeadlineMS); !ok {
		n.reply(q.From, &wire.Reply{Status: wire.StatusTimeout})
	}
	return ok
}

// tryFastGet serves a get without the shard's lock if this node serves the partition.
func (n *Node) tryFastGet(c framing.Conn, s *Session, ns *Namespace, q *txn.Request) (ok bool) {
	r := &s.reply
	if *r, ok = n.tryLockFreeRead(s, ns, q); ok {
		c.ReplyBuffered(n.replyFrame(q.From.ID, q.From.StageTimes, r.Status, r))
	}
	return ok
}

// tryLockFreeRead returns the response to a get, if this node serves the partition and need not wait. In a
// strong-consistency namespace the response is valid only once a majority confirms the View.
func (n *Node) tryLockFreeRead(s *Session, ns *Namespace, q *txn.Request) (r wire.Reply, ok bool) {
	stages := q.From.StageTimes
	if stages != nil {
		stages.ExecutionStarted = n.host.Now()
	}

	read, ok := ns.beginGet(q)
	if !ok {
		return r, false
	}
	switch {
	case q.IsIndexRead(ns.Truncation):
		read.body = s.recordBuf[:0]
		read.meta, read.found = ns.store.Meta(&q.Digest)
	case ns.readsFromDevice:
		read.meta, read.body, read.found, ok = ns.store.GetNonblocking(&q.Digest, s.recordBuf[:0])
	default:
		read.meta, read.body, read.found = ns.store.Get(&q.Digest, s.recordBuf[:0])
	}
	s.recordBuf = read.body[:0]

	// The checks follow the read, because a pause, a freeze or a write could come between an earlier check and the
	// read.
	now := n.Now()
	if !ok || !ns.isReadValid(&read, &q.Digest, now) {
		return r, false
	}
	if stages != nil {
		stages.StorageDone = now.Mono
	}

	if _, ok := n.requestDeadline(s, now.Mono, q.SentMS, q.DeadlineMS); !ok {
		return wire.Reply{Status: wire.StatusTimeout}, true
	}
	ns.Stats.FastReads.Add(s.CounterStripe, 1)
	if q.IsUse(q.Kind) {
		read.markUsed(&q.Digest)
	}
	now.WallMS = ns.expiryTimeMS(now.WallMS)
	return read.reply(now, q.Kind == wire.KindGet), true
}

// replyFrame builds the reply frame for a single-record request with status s. It records the latency
// of a sampled request, and prepends the stages if the client wants them.
func (n *Node) replyFrame(id uint64, stages *txn.StageTimes, s wire.Status, r framing.Message) (wire.Header, framing.Message) {
	if stages != nil {
		n.recordLatency(stages, s)
		if stages.NodeSampledOnly {
			stages = nil
		}
	}
	return n.prependStages(wire.Header{Kind: wire.KindReply, ID: id}, stages, r)
}

// reply sends a reply to the origin of its request: a connection, an item of a
// batch, or a LocalCaller.
func (n *Node) reply(to txn.RequestSource, r *wire.Reply) {
	switch o := to.Conn.(type) {
	case framing.Conn:
		o.Reply(n.replyFrame(to.ID, to.StageTimes, r.Status, r))
	case *batchReply:
		o.setItemReply(int(to.ID), r, to.StageTimes)
	case framing.LocalCaller:
		o.Replied(to.ID, r)
	}
	n.reserveResponseBytes(to.Conn, -to.ReservedBytes)
}
