package member

import (
	"slices"
	"sync"

	"headroom/node/internal/member/framing"
	"headroom/node/internal/member/quorum"
	"headroom/node/internal/member/routing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/wire"
)

// batchReply collects the replies to the items of a batch that could not be served immediately. It sends
// the batch reply when the last item completes.
type batchReply struct {
	responder     *responder
	conn          framing.Conn
	id            uint64
	reservedBytes int        // bytes reserved until the reply is sent
	mu            sync.Mutex // guards all below
	replies       encodedReplies
	sharedBuf     []byte // one buffer for all replies without bins
	binBytes      int    // total size of the bins in replies
	pendingItems  int    // number of items that have no reply yet
}

func (rs *responder) newBatchReply(c framing.Conn, id uint64, items int) *batchReply {
	return &batchReply{
		responder:    rs,
		conn:         c,
		id:           id,
		replies:      make(encodedReplies, items),
		sharedBuf:    make([]byte, 0, items*wire.ReplyHeaderSize),
		pendingItems: items,
	}
}

// encodedReplies is a Message: the encoded replies to the items of a batch.
type encodedReplies [][]byte

func (r encodedReplies) Append(b []byte) []byte {
	for _, p := range r {
		b = wire.AppendBytes(b, p)
	}
	return b
}

// setItemReply records one item's reply. stages holds the item's stage timestamps, and is nil unless the batch is
// sampled. The batch reports the stages of the item that completes last. setItemReply may be called from any
// goroutine.
func (b *batchReply) setItemReply(item int, r *wire.Reply, stages *txn.StageTimes) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.replies[item] != nil {
		return
	}
	b.binBytes += len(r.Bins)
	if b.binBytes > maxBatchReplyBytes {
		r = &wire.Reply{Status: wire.StatusTooBig} // the client then reads this record with a separate get
	}
	// A reply with bins gets its own array. Appending it could reallocate the shared buffer, and the earlier
	// replies would then keep the old arrays alive.
	if len(r.Bins) > 0 {
		b.replies[item] = r.Append(make([]byte, 0, wire.ReplyHeaderSize+len(r.Bins)))
	} else {
		at := len(b.sharedBuf)
		b.sharedBuf = r.Append(b.sharedBuf)
		b.replies[item] = b.sharedBuf[at:len(b.sharedBuf):len(b.sharedBuf)]
	}
	b.pendingItems--
	if b.pendingItems == 0 {
		b.conn.Reply(b.responder.prependStages(wire.Header{Kind: wire.KindBatchReply, ID: b.id}, stages, b.replies))
		b.responder.reserveResponseBytes(b.conn, -b.reservedBytes)
	}
}

// maxBatchReplyBytes limits the size of a batch reply, so that a frame never exceeds wire.MaxSharedPayload, and a
// client of release 0.10 can parse each item. The client reads the items beyond the limit one at a time.
// The margin of 16 bytes per item is for the item's length and reply header.
const maxBatchReplyBytes = min(wire.MaxSharedPayload-wire.MaxBatch*16, record.MaxSizeOfRelease10)

// receiveBatch handles a batch of gets or puts. Gets that this node serves are
// answered in one pass without allocation.
func (rh *requestHandler) receiveBatch(c framing.Conn, s *Session, h wire.Header, payload []byte) {
	q := &s.batch
	if err := q.Parse(payload, h.Kind == wire.KindBatchPut); err != nil {
		c.Close(err)
		return
	}
	if int(q.Namespace) >= len(rh.namespaces) || len(q.Items) == 0 {
		rh.responder.rejectBatch(c, h.ID, len(q.Items), &wire.Reply{Status: wire.StatusNamespace})
		return
	}

	deadline, rejection := rh.admitInput(s, q.SentMS, q.DeadlineMS)
	if rejection != nil {
		rh.responder.rejectBatch(c, h.ID, len(q.Items), rejection)
		return
	}

	ns := rh.namespaces[q.Namespace]
	stages := rh.responder.stageTimesIfRequested(c, h)
	s.digests = s.digests[:0]
	for i := range q.Items {
		s.digests = append(s.digests, q.Items[i].Digest)
	}
	ns.Stats.HotKeys.AddBatch(&s.sampler, s.digests)

	if h.Kind == wire.KindBatchGet && !ns.readsFromDevice && ns.tryFastBatchGet(c, s, h.ID, stages) {
		return
	}

	reply := rh.responder.newBatchReply(c, h.ID, len(q.Items))
	kind := wire.KindGet
	if h.Kind == wire.KindBatchPut {
		kind = wire.KindPut
	} else {
		reply.reservedBytes = ns.batchReplySize(s.digests)
		rh.responder.reserveResponseBytes(c, reply.reservedBytes)
	}

	var now txn.ClockReading
	template := txn.Request{Kind: kind, From: txn.RequestSource{Conn: reply}, Deadline: deadline,
		Request: wire.Request{Namespace: q.Namespace, View: q.View, SentMS: q.SentMS, DeadlineMS: q.DeadlineMS, TTL: q.TTL}}
	for i := range q.Items {
		if i%recordsPerClockRead == 0 {
			ns.prefetchAll(kind, s.digests[i:min(i+recordsPerClockRead, len(s.digests))])
			now = rh.lease.Now()
		}

		item := &q.Items[i]
		s.req = template
		s.req.Digest, s.req.Body = item.Digest, item.Body
		s.req.From.ID = uint64(i)
		s.req.From.StageTimes = rh.responder.itemStageTimes(stages)

		if kind == wire.KindGet && h.Flags&wire.FlagReplica != 0 && !ns.IsStrong() {
			ns.allowReplicaRead(&s.req)
			if r, ok := ns.tryLockFreeRead(s, &s.req); ok {
				reply.setItemReply(i, &r, s.req.From.StageTimes)
				continue
			}
		}
		if kind == wire.KindGet && ns.readsFromDevice && ns.store.NeedsDeviceRead(&item.Digest) {
			ns.submitDeviceGet(&s.req) // does not wait, so that the devices read many items at once
			continue
		}
		ns.deleteIfExpired(&s.req)
		ns.withPartitionCore(item.Digest.Partition(), func(core *txn.Core) { core.HandleRequest(now, &s.req) })
	}
}

// recordsPerClockRead is the number of records of a batch that share one clock reading. Reading the clock
// costs 5% of a write. The same records are prefetched together; more would not fit in the L1 cache.
const recordsPerClockRead = 16

// rejectBatch responds to every item of a batch with r.
func (rs *responder) rejectBatch(c framing.Conn, id uint64, items int, r *wire.Reply) {
	reply := rs.newBatchReply(c, id, items)
	for i := range items {
		reply.setItemReply(i, r, nil)
	}
}

// tryFastBatchGet serves a batch of gets if this node is the master of every partition in it, and reports
// whether it did. stages is nil unless the batch is sampled.
func (ns *Namespace) tryFastBatchGet(c framing.Conn, s *Session, id uint64, stages *txn.StageTimes) bool {
	if !s.captureRoutes(ns) {
		return false
	}

	sec := ns.n.Now().UnixSeconds()
	var term uint64
	if ns.IsStrong() {
		term = ns.votes.Barrier.Term()
	}

	out := s.batchReplyBuf[:0]
	var full, needsDelete bool
	ns.store.GetMany(s.digests, func(i int, m record.Meta, body []byte, ok bool) bool {
		ns.Eviction.RecordRead(&s.digests[i], ok && m.Live(sec))
		needsDelete = needsDelete || ok && ns.needsDelete(&m, sec)
		full = full || len(out)+len(body) > maxBatchReplyBytes
		if !full {
			out = appendBatchItemReply(out, &m, body, ok && !ns.Truncation.Truncated(m.Version, body), sec)
		}
		return true
	})
	s.batchReplyBuf = out
	for i := range s.digests {
		ns.Eviction.MarkUsed(&s.digests[i])
	}

	// The lease and the routes are checked after the reads, because this node may have lost a partition meanwhile.
	now := ns.n.Now()
	tooLarge := full || len(out)+wire.StagesSize > wire.MaxSharedPayload
	if tooLarge || needsDelete || !now.HasLease() || !s.routesStillValid(ns) {
		return false
	}

	if stages != nil {
		stages.ExecutionStarted = stages.Started
		stages.StorageDone = now.Mono
	}
	items := len(s.digests)
	ns.Stats.FastReads.Add(s.CounterStripe, uint64(items))
	if !ns.IsStrong() {
		c.Reply(ns.n.prependStages(wire.Header{Kind: wire.KindBatchReply, ID: id}, stages, (*framing.Encoded)(&s.batchReplyBuf)))
		return true
	}

	// With strong consistency, the reply waits for the read barrier. It needs a copy, because the session reuses its buffer.
	kept := framing.Encoded(slices.Clone(out))
	ns.n.reserveResponseBytes(c, len(kept))
	held := quorum.Responses{Term: term, Count: items, Bytes: len(kept)}
	for i := range s.digests {
		held.LogPosition = max(held.LogPosition, ns.logPositionOf(s.digests[i].Partition()))
	}
	ns.votes.Barrier.WhenConfirmed(held, func(ok bool) {
		defer ns.n.reserveResponseBytes(c, -len(kept))
		if ok {
			c.Reply(ns.n.prependStages(wire.Header{Kind: wire.KindBatchReply, ID: id}, stages, &kept))
		} else {
			ns.n.rejectBatch(c, id, items, &wire.Reply{Status: wire.StatusUnavailable})
		}
	})
	return true
}

// captureRoutes saves the route of each record of a batch before the records are read. It reports whether
// this node serves all of the records.
func (s *Session) captureRoutes(ns *Namespace) bool {
	s.routes = s.routes[:0]
	for i := range s.digests {
		route := ns.Routes.RouteVersion(s.digests[i].Partition())
		if !routing.IsServing(route) {
			return false
		}
		s.routes = append(s.routes, route)
	}
	return true
}

// routesStillValid reports whether the routes saved by captureRoutes are unchanged, and none of the records
// has a write in flight. Unlike Namespace.isReadValid, it does not check the lease.
func (s *Session) routesStillValid(ns *Namespace) bool {
	for i := range s.digests {
		if d := &s.digests[i]; ns.Routes.RouteVersion(d.Partition()) != s.routes[i] || !ns.Routes.IsReplicated(d) {
			return false
		}
	}
	return true
}

// appendBatchItemReply appends the reply to one get of a batch. sec is the time against which expiry is
// checked.
func appendBatchItemReply(b []byte, m *record.Meta, body []byte, found bool, sec uint32) []byte {
	r := wire.Reply{Status: wire.StatusNotFound}
	if found && m.Unreadable {
		r.Status = wire.StatusUnavailable
	} else if found && m.Live(sec) {
		r = wire.Reply{Generation: m.Generation, Expiry: m.Expiry, Bins: record.Body(body).RawBins()}
	}
	return r.Append(wire.AppendUvarint(b, uint64(wire.ReplyHeaderSize+len(r.Bins))))
}
