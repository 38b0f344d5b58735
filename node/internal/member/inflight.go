package member

import (
	"headroom/node/internal/inflight"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/wire"
)

// A small request can have a large response. If the response is not ready at once, its expected size is reserved in the
// in-flight memory budget, so that backpressure begins before the records are read.

// ThrottledConn is a framing.Conn with backpressure: it stops reading requests while too many response bytes are
// pending.
type ThrottledConn interface {
	// Reserve accounts for pending responses of the given size; a negative size frees them. The
	// connection charges them to Config.InFlightBudget in batches, to limit contention.
	Reserve(bytes int)
	// Backlogged reports whether further responses should be avoided: all, or those above wire.MaxPart.
	Backlogged() (forSmall, forLarge bool)
}

// minReservedBytes is the smallest response for which memory is reserved. A smaller one costs no more than
// its request.
const minReservedBytes = 512

// reserveResponseBytes counts a response to conn as in flight. Negative bytes free the reservation.
func (rs *responder) reserveResponseBytes(conn any, bytes int) {
	if -minReservedBytes < bytes && bytes < minReservedBytes {
		return
	}
	if t, ok := conn.(ThrottledConn); ok {
		t.Reserve(bytes)
	} else {
		rs.cfg.InFlightBudget.Add(bytes)
	}
}

// reserveRecordBytes reserves the size of the stored record if a request reads it. responder.reply
// frees the reservation.
func (ns *Namespace) reserveRecordBytes(q *txn.Request) {
	if !q.ReplacesRecord() {
		q.From.ReservedBytes = ns.store.BodySize(&q.Digest)
		ns.n.reserveResponseBytes(q.From.Conn, q.From.ReservedBytes)
	}
}

// batchReplySize is the expected size of the response to a batch of gets.
func (ns *Namespace) batchReplySize(digests []record.Digest) (bytes int) {
	for i := 0; i < len(digests) && bytes < maxBatchReplyBytes; i++ {
		bytes += wire.ReplyHeaderSize + ns.store.BodySize(&digests[i])
	}
	return min(bytes, maxBatchReplyBytes)
}

// shedRequestIfBusy reports whether work of the given size must be rejected with StatusBusy. It applies to
// frames from other nodes, which cannot wait until the in-flight budget has space. responseBytes is called only if it matters.
func (rs *responder) shedRequestIfBusy(conn any, size int, responseBytes func() int) bool {
	isBusy := rs.cfg.InFlightBudget.Exceeded(size)
	if t, ok := conn.(ThrottledConn); ok && !isBusy {
		forSmall, forLarge := t.Backlogged()
		isBusy = forSmall || (forLarge && responseBytes() > wire.MaxPart)
	}
	if isBusy {
		rs.cfg.InFlightBudget.CountRejection()
	}
	return isBusy
}

// shedRelayedReplyIfBusy reports whether the response to a forwarded read must be replaced by StatusBusy.
// This node did not know the record's size when it forwarded the read, so it reserved no memory for the
// response.
func (rs *responder) shedRelayedReplyIfBusy(e *forwardedRequest, r *wire.Reply) bool {
	const minShedBytes = inflight.LargeRequestBytes / 16
	exceedsReservation := len(r.Bins) >= minShedBytes && len(r.Bins) > e.origin.ReservedBytes
	return e.isRead && exceedsReservation && rs.shedRequestIfBusy(e.origin.Conn, 0, func() int { return len(r.Bins) })
}

// TrimBuffers frees the session's scratch buffers that are larger than limit bytes. Call it after HandleInputDrained.
func (s *Session) TrimBuffers(limit int) {
	if cap(s.recordBuf) > limit {
		s.recordBuf = nil
		s.reply = wire.Reply{}
	}
	if cap(s.batchReplyBuf) > limit {
		s.batchReplyBuf = nil
	}
	if cap(s.scan.bodies) > limit {
		s.scan = scanner{}
	}
	if cap(s.digests)*len(record.Digest{}) > limit {
		s.digests = nil
		s.routes = nil
		s.batch.Items = nil
	}

	s.req.Body = nil // s.req.Body and s.batch.Items alias the read buffer
	clear(s.batch.Items)
	s.batch.Items = s.batch.Items[:0]
}

// HeldBytes is the memory of the requests and messages in the namespace's transaction cores.
func (ns *Namespace) HeldBytes() (bytes int) {
	ns.eachShard(func(core *txn.Core) { bytes += core.MemoryBytes() })
	return bytes
}
