package member

import (
	"slices"
	"sync"

	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/wire"
)

// batchReply collects the replies to the items of a batch that could not be served immediately. It sends
// the batch reply when the last item completes.
type batchReply struct {
	n        *Node
	conn     framing.Conn
	id       uint64
	reserved int        // bytes reserved until the reply is sent
	mu       sync.Mutex // guards all below
	replies  replies
	shared   []byte // one buffer for all replies without bins
	bytes    int    // total size of the bins in replies
	left     int    // items without a reply
}

func newBatchReply(n *Node, c framing.Conn, id uint64, items int) *batchReply {
	return &batchReply{
		n:       n,
		conn:    c,
		id:      id,
		replies: make(replies, items),
		shared:  make([]byte, 0, items*wire.ReplyHead),
		left:    items,
	}
}

// replies is a Message: the encoded replies to the items of a batch.
type replies [][]byte

func (r replies) Append(b []byte) []byte {
	for _, p := range r {
		b = wire.AppendBytes(b, p)
	}
	return b
}

// set records one item's reply. m holds the item's stage timestamps, and is nil unless the batch is
// sampled. The batch reports the stages of the item that completes last. set may be called from any
// goroutine.
func (j *batchReply) set(item int, r *wire.Reply, m *txn.Marks) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.replies[item] != nil {
		return
	}
	j.bytes += len(r.Bins)
	if j.bytes > maxBatchReply {
		r = &wire.Reply{Status: wire.StatusTooBig} // the client reads the record by itself
	}
	// Replies with bins get their own array. If the shared buffer grew, the replies in it would
	// keep every outgrown array alive.
	if len(r.Bins) > 0 {
		j.replies[item] = r.Append(make([]byte, 0, wire.ReplyHead+len(r.Bins)))
	} else {
		at := len(j.shared)
		j.shared = r.Append(j.shared)
		j.replies[item] = j.shared[at:len(j.shared):len(j.shared)]
	}
	j.left--
	if j.left == 0 {
		j.conn.Reply(j.n.stage(wire.Header{Kind: wire.KindBatchReply, ID: j.id}, m, j.replies))
		j.n.reserve(j.conn, -j.reserved)
	}
}

// maxBatchReply limits the size of a batch reply, so that a frame never exceeds wire.MaxPayload.
// The client reads the items beyond the limit one at a time.
const maxBatchReply = wire.MaxPayload - wire.MaxBatch*16

// receiveBatch handles a batch of gets or puts. Gets that this node serves are
// answered in one pass without allocation.
func (n *Node) receiveBatch(c framing.Conn, s *Session, h wire.Header, payload []byte) {
	q := &s.batch
	if err := q.Parse(payload, h.Kind == wire.KindBatchPut); err != nil {
		c.Close(err)
		return
	}
	if int(q.Namespace) >= len(n.spaces) || len(q.Items) == 0 {
		n.refuseBatch(c, h.ID, len(q.Items), wire.StatusNamespace)
		return
	}
	space, m := n.spaces[q.Namespace], n.requestedMarks(c, h)
	s.digests = s.digests[:0]
	for i := range q.Items {
		s.digests = append(s.digests, q.Items[i].Digest)
	}
	if h.Kind == wire.KindBatchGet && !space.waits && n.fastBatch(c, s, space, h.ID, m) {
		return
	}
	deadline, ok := n.due(s, n.host.Now(), q.SentMS, q.DeadlineMS)
	if !ok {
		n.refuseBatch(c, h.ID, len(q.Items), wire.StatusTimeout)
		return
	}
	j := newBatchReply(n, c, h.ID, len(q.Items))
	kind := wire.KindGet
	if h.Kind == wire.KindBatchPut {
		kind = wire.KindPut
	} else {
		j.reserved = space.batchSize(s.digests)
		n.reserve(c, j.reserved)
	}
	var now txn.Now
	item := txn.Request{Kind: kind, From: txn.Origin{Conn: j}, Deadline: deadline,
		Request: wire.Request{Namespace: q.Namespace, View: q.View, SentMS: q.SentMS, DeadlineMS: q.DeadlineMS, TTL: q.TTL}}
	for i := range q.Items {
		if i%clockEvery == 0 {
			space.prefetchAll(kind, s.digests[i:min(i+clockEvery, len(s.digests))])
			now = n.Now()
		}
		it := &q.Items[i]
		s.req = item
		s.req.Digest, s.req.Body, s.req.From.ID, s.req.From.Marks = it.Digest, it.Body, uint64(i), n.itemMarks(m)
		if kind == wire.KindGet && h.Flags&wire.FlagReplica != 0 && space.votes == nil {
			allowReplica(&s.req)
			if r, ok := n.readNow(s, space, &s.req); ok {
				j.set(i, &r, s.req.From.Marks)
				continue
			}
		}
		if kind == wire.KindGet && space.waits && space.votes == nil && space.mustRead(s, &it.Digest) {
			space.fetchGet(&s.req) // does not wait, so that the devices read many items at once
			continue
		}
		space.run(it.Digest.Partition(), func(core *txn.Core) { core.Request(now, &s.req) })
	}
}

// clockEvery is the number of records of a batch that share one clock reading, which costs 5% of a
// write. They are also prefetched together; more would not fit in the L1 cache.
const clockEvery = 16

func (n *Node) refuseBatch(c framing.Conn, id uint64, items int, st wire.Status) {
	j := newBatchReply(n, c, id, items)
	for i := range items {
		j.set(i, &wire.Reply{Status: st}, nil)
	}
}

// fastBatch serves a batch of gets if this node is the master of every partition in it, and reports
// whether it did. m is nil unless the batch is sampled.
func (n *Node) fastBatch(c framing.Conn, s *Session, space *Space, id uint64, m *txn.Marks) bool {
	if !s.begin(space) {
		return false
	}
	sec := uint32(space.expiryTimeMS(n.Now().WallMS) / 1000)
	var term uint64
	if space.votes != nil {
		term = space.votes.Barrier.Term()
	}
	out, full := s.out[:0], false
	space.store.GetMany(s.digests, func(_ int, m record.Meta, body []byte, ok bool) {
		full = full || len(out) > maxBatchReply
		if !full {
			out = appendItem(out, &m, body, ok && !space.Truncation.Truncated(m.Version, body), sec)
		}
	})
	s.out = out
	now := n.Now()
	if full || len(out)+wire.StagesSize > wire.MaxPayload || now.Mono >= now.Lease || !s.valid(space) {
		return false
	}
	if m != nil {
		m.Executed, m.Stored = m.Started, now.Mono
	}
	items := len(s.digests)
	space.Stats.FastReads.Add(s.Number, uint64(items))
	if space.votes != nil {
		kept := framing.Encoded(slices.Clone(out))
		n.reserve(c, len(kept))
		space.votes.Barrier.WhenConfirmed(term, items, len(kept), func(ok bool) {
			defer n.reserve(c, -len(kept))
			if ok {
				c.Reply(n.stage(wire.Header{Kind: wire.KindBatchReply, ID: id}, m, &kept))
			} else {
				n.refuseBatch(c, id, items, wire.StatusUnavailable)
			}
		})
		return true
	}
	c.Reply(n.stage(wire.Header{Kind: wire.KindBatchReply, ID: id}, m, (*framing.Encoded)(&s.out)))
	return true
}

// begin notes the routes of a batch's records before they are read. It reports whether
// this node serves them all.
func (s *Session) begin(space *Space) bool {
	s.routes = s.routes[:0]
	for i := range s.digests {
		route := space.Routes.Route(s.digests[i].Partition())
		if route&1 == 0 {
			return false
		}
		s.routes = append(s.routes, route)
	}
	return true
}

// valid is Space.valid for the records read since begin, except that it does not check the lease.
func (s *Session) valid(space *Space) bool {
	for i := range s.digests {
		if d := &s.digests[i]; space.Routes.Route(d.Partition()) != s.routes[i] || !space.Routes.Settled(d) {
			return false
		}
	}
	return true
}

// appendItem appends the reply to one get of a batch. sec is the time against which expiry is
// checked.
func appendItem(b []byte, m *record.Meta, body []byte, ok bool, sec uint32) []byte {
	r := wire.Reply{Status: wire.StatusNotFound}
	if ok && m.Unreadable {
		r.Status = wire.StatusUnavailable
	} else if ok && m.Live(sec) {
		r = wire.Reply{Generation: m.Generation, Expiry: m.Expiry, Bins: record.Body(body).RawBins()}
	}
	return r.Append(wire.AppendUvarint(b, uint64(wire.ReplyHead+len(r.Bins))))
}
