package member

import (
	"sync"

	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// A strong namespace reads records without the shard's lock, as an available namespace does. The
// responses to requests that arrive together on a connection are batched. When the connection's
// input is drained, one confirmation round covers the whole batch.

const (
	// A batch is flushed early after maxHeldFrames further frames, or when it reaches maxHeldBatchBytes, because
	// the input of a busy client may never drain.
	maxHeldFrames     = 128
	maxHeldBatchBytes = 32 << 10
	// maxPooledBytes is the largest buffer that is returned to heldPool.
	maxPooledBytes = 256 << 10
)

// heldBatch is a batch of one connection's responses that wait for the same confirmation round.
type heldBatch struct {
	space *Space
	term  uint64 // quorum.Barrier.Term from before the first record was read
	conn  framing.Conn
	list  []heldReply
	bytes []byte // the encoded replies
	since int    // frames received since the batch began
}

type heldReply struct {
	id     uint64
	marks  *txn.Marks
	status wire.Status
	end    int // offset in heldBatch.bytes at which the reply ends
}

var heldPool = sync.Pool{New: func() any { return new(heldBatch) }}

// heldFor returns the batch for a namespace's next response. It flushes a batch of another
// namespace.
func (s *Session) heldFor(c framing.Conn, space *Space) *heldBatch {
	if s.held != nil && s.held.space != space {
		s.flushHeld()
	}
	if s.held == nil {
		s.held = heldPool.Get().(*heldBatch)
		s.held.space = space
		s.held.conn = c
		s.held.term = space.votes.Barrier.Term()
	}
	return s.held
}

// countHeldFrame counts a frame that arrives while a batch is open, and flushes the batch at the limit.
func (s *Session) countHeldFrame() {
	s.held.since++
	if s.held.since >= maxHeldFrames {
		s.flushHeld()
	}
}

// flushHeld closes the batch, which is sent when the View is confirmed.
func (s *Session) flushHeld() {
	h := s.held
	s.held = nil
	if len(h.list) == 0 {
		h.free()
		return
	}
	h.space.n.reserve(h.conn, len(h.bytes))
	h.space.votes.Barrier.WhenConfirmed(h.term, len(h.list), len(h.bytes), h.send)
}

// Drained reports that Receive has been called for all frames that have arrived on a connection.
func (n *Node) Drained(s *Session) {
	if s.held != nil {
		s.flushHeld()
	}
}

// strongGet serves a get in a strong namespace if this node is the partition's master and the
// record is in memory. It reports whether it did. unconfirmed means that the client can confirm the
// View with the voters itself.
func (n *Node) strongGet(c framing.Conn, s *Session, space *Space, q *txn.Request, unconfirmed bool) bool {
	if unconfirmed && space.durable() {
		if term, can := n.sendVoters(c, s, space); can {
			return n.unconfirmedGet(c, s, space, q, term)
		}
	}
	h := s.heldFor(c, space)
	r, ok := n.readNow(s, space, q)
	if !ok {
		return false
	}
	h.bytes = r.Append(h.bytes)
	h.list = append(h.list, heldReply{q.From.ID, q.From.Marks, r.Status, len(h.bytes)})
	if len(h.bytes) >= maxHeldBatchBytes {
		s.flushHeld()
	}
	return true
}

func (h *heldBatch) send(ok bool) {
	n, at := h.space.n, 0
	var b framing.Encoded
	h.conn.ReplyAll(len(h.list), func(i int) (wire.Header, framing.Message) {
		x := &h.list[i]
		b = h.bytes[at:x.end]
		if !ok {
			x.status = wire.StatusUnavailable // the client retries
			b = (&wire.Reply{Status: x.status}).Append(nil)
		}
		at = x.end
		return n.replyFrame(x.id, x.marks, x.status, &b)
	})
	n.reserve(h.conn, -len(h.bytes))
	h.free()
}

func (h *heldBatch) free() {
	clear(h.list)
	*h = heldBatch{list: h.list[:0], bytes: h.bytes[:0]}
	if cap(h.bytes) <= maxPooledBytes {
		heldPool.Put(h)
	}
}
