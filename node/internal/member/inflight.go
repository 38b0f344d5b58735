package member

import (
	"headroom/node/internal/inflight"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/wire"
)

// A small request can have a large response. If the response is not ready at once, its expected
// size is reserved, so that backpressure begins before the records are read.

// Throttled is a Conn that stops reading while its responses pile up.
type Throttled interface {
	// Reserve accounts for pending responses of the given size; a negative size releases them. The
	// connection charges them to Config.InFlight in batches, to limit contention.
	Reserve(bytes int)
	// Backlogged reports whether further large responses should be avoided.
	Backlogged() bool
}

// minReserved is the size below which a response is not reserved: it costs no more than its request.
const minReserved = 512

// reserve counts a response to conn as in flight. Negative bytes release the reservation.
func (n *Node) reserve(conn any, bytes int) {
	if -minReserved < bytes && bytes < minReserved {
		return
	}
	if t, ok := conn.(Throttled); ok {
		t.Reserve(bytes)
	} else {
		n.cfg.InFlight.Add(bytes)
	}
}

// reserveRecord reserves the size of the stored record if a request reads it. Node.reply
// releases the reservation.
func (s *Space) reserveRecord(q *txn.Request) {
	if q.Kind != wire.KindPut && q.Kind != wire.KindDelete {
		q.From.Reserved = s.store.Size(&q.Digest)
		s.n.reserve(q.From.Conn, q.From.Reserved)
	}
}

// batchSize is the expected size of the response to a batch of gets.
func (s *Space) batchSize(digests []record.Digest) (bytes int) {
	for i := 0; i < len(digests) && bytes < maxBatchReply; i++ {
		bytes += wire.ReplyHead + s.store.Size(&digests[i])
	}
	return min(bytes, maxBatchReply)
}

// sheds reports whether work of the given size is rejected as busy. It applies to frames from other
// nodes, which cannot wait for the budget.
func (n *Node) sheds(conn any, size int) bool {
	t, ok := conn.(Throttled)
	if n.cfg.InFlight.Exceeded(size) || ok && t.Backlogged() {
		n.cfg.InFlight.Reject()
		return true
	}
	return false
}

// shedsRelayed reports whether the response to a forwarded read is replaced by busy. Its size
// was not known here, so nothing was reserved for it.
func (n *Node) shedsRelayed(e *forwarded, r *wire.Reply) bool {
	return e.read && len(r.Bins) >= inflight.Large/16 && len(r.Bins) > e.origin.Reserved && n.sheds(e.origin.Conn, 0)
}

// Trim frees the session's scratch buffers that are larger than most bytes. Call it after Drained.
func (s *Session) Trim(most int) {
	if cap(s.body) > most {
		s.body, s.reply = nil, wire.Reply{}
	}
	if cap(s.out) > most {
		s.out = nil
	}
	if cap(s.scan.bodies) > most {
		s.scan = scanner{}
	}
	s.req.Body = nil // these two alias the read buffer
	clear(s.batch.Items)
	s.batch.Items = s.batch.Items[:0]
}

// HeldBytes is the memory of the requests and messages in the namespace's transaction cores.
func (s *Space) HeldBytes() (bytes int) {
	s.eachShard(func(core *txn.Core) { bytes += core.Bytes() })
	return bytes
}
