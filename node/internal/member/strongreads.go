package member

import (
	"sync"

	"headroom/node/internal/member/framing"
	"headroom/node/internal/member/quorum"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// Like an AP namespace, a strong-consistency namespace reads records without the shard's lock. The responses to requests
// that arrive together on a connection are held in a batch. When the connection has no more input, one
// confirmation round covers the whole batch.

const (
	// A batch is flushed early after maxHeldFrames further frames, or when it reaches maxHeldBatchBytes, because
	// the input of a busy client may never drain.
	maxHeldFrames     = 128
	maxHeldBatchBytes = 32 << 10
	// maxPooledBytes is the largest buffer that is returned to heldBatchPool.
	maxPooledBytes = 256 << 10
)

// heldBatch is a batch of one connection's responses that wait for the same confirmation round.
type heldBatch struct {
	namespace   *Namespace
	barrierTerm uint64 // quorum.Barrier.Term from before the first record was read
	logPosition uint64 // covers the records that were read
	conn        framing.Conn
	replies     []heldReply
	replyBuf    []byte // the encoded replies
	frameCount  int    // frames received since the batch began
}

type heldReply struct {
	id         uint64
	stageTimes *txn.StageTimes
	status     wire.Status
	endOffset  int // offset in heldBatch.replyBuf at which the reply ends
}

var heldBatchPool = sync.Pool{New: func() any { return new(heldBatch) }}

// heldBatchFor returns the batch for a namespace's next response. It flushes a batch of another
// namespace.
func (s *Session) heldBatchFor(c framing.Conn, ns *Namespace) *heldBatch {
	if s.heldBatch != nil && s.heldBatch.namespace != ns {
		s.flushHeldBatch()
	}
	if s.heldBatch == nil {
		s.heldBatch = heldBatchPool.Get().(*heldBatch)
		s.heldBatch.namespace = ns
		s.heldBatch.conn = c
		s.heldBatch.barrierTerm = ns.votes.Barrier.Term()
	}
	return s.heldBatch
}

// countHeldFrame counts a frame that arrives while a batch is open, and flushes the batch at the limit.
func (s *Session) countHeldFrame() {
	s.heldBatch.frameCount++
	if s.heldBatch.frameCount >= maxHeldFrames {
		s.flushHeldBatch()
	}
}

// flushHeldBatch closes the batch, which is sent when the View is confirmed.
func (s *Session) flushHeldBatch() {
	h := s.heldBatch
	s.heldBatch = nil
	if len(h.replies) == 0 {
		h.free()
		return
	}
	h.namespace.n.reserveResponseBytes(h.conn, len(h.replyBuf))
	held := quorum.Responses{Term: h.barrierTerm, LogPosition: h.logPosition, Count: len(h.replies), Bytes: len(h.replyBuf)}
	h.namespace.votes.Barrier.WhenConfirmed(held, h.send)
}

// tryStrongGet serves a get in a strong-consistency namespace if this node is the partition's master and the
// record is in memory. It reports whether it did. unconfirmed means that the client can confirm the
// View with the voters itself.
func (ns *Namespace) tryStrongGet(c framing.Conn, s *Session, q *txn.Request, unconfirmed bool) bool {
	isDurable := ns.isDurable(&q.Digest)
	if term := ns.votes.Barrier.Term(); isDurable && ns.votes.Barrier.IsOwnMajority(term) {
		return ns.serveGetAtOnce(c, s, q, term, 0)
	}
	if isDurable && unconfirmed {
		if term, canConfirm := ns.sendVoters(c, s); canConfirm {
			return ns.serveGetAtOnce(c, s, q, term, wire.FlagUnconfirmed)
		}
	}

	h := s.heldBatchFor(c, ns)
	r, ok := ns.tryLockFreeRead(s, q)
	if !ok {
		return false
	}
	h.logPosition = max(h.logPosition, ns.logPositionOf(q.Digest.Partition()))
	h.replyBuf = r.Append(h.replyBuf)
	h.replies = append(h.replies, heldReply{q.From.ID, q.From.StageTimes, r.Status, len(h.replyBuf)})
	if len(h.replyBuf) >= maxHeldBatchBytes {
		s.flushHeldBatch()
	}
	return true
}

func (h *heldBatch) send(confirmed bool) {
	n, start := h.namespace.n, 0
	var encoded framing.Encoded
	h.conn.ReplyAll(len(h.replies), func(i int) (wire.Header, framing.Message) {
		reply := &h.replies[i]
		encoded = h.replyBuf[start:reply.endOffset]
		if !confirmed {
			reply.status = wire.StatusUnavailable // the client retries
			encoded = (&wire.Reply{Status: reply.status}).Append(nil)
		}
		start = reply.endOffset
		return n.replyFrame(reply.id, reply.stageTimes, reply.status, &encoded)
	})
	n.reserveResponseBytes(h.conn, -len(h.replyBuf))
	h.free()
}

func (h *heldBatch) free() {
	clear(h.replies)
	*h = heldBatch{replies: h.replies[:0], replyBuf: h.replyBuf[:0]}
	if cap(h.replyBuf) <= maxPooledBytes {
		heldBatchPool.Put(h)
	}
}
