package member

import (
	"sync/atomic"

	"headroom/node/internal/member/quorum"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// heldPage is a page of a scan that waits until its records cannot be rolled back: their writes in flight must reach all
// replicas, and with strong consistency the View must be confirmed. Reading the page again instead might never succeed,
// because a hot record always has a write in flight.
type heldPage struct {
	page    scanner
	awaited atomic.Int32  // the number of calls of endWait that are still to come
	failure atomic.Uint32 // the wire.Status of a wait that has failed; StatusOK (zero) if none has
}

// holdPage moves the page to a heldPage, which sends it later.
func (s *scanner) holdPage() {
	h := &heldPage{page: *s}
	s.items, s.bodies = nil, nil // the connection's next page must not reuse them
	if s.reservedBytes == 0 {
		h.page.reservePageBytes()
	}

	// There is one wait for each record with a write in flight. One more ends after the loop, or once the View is
	// confirmed.
	h.awaited.Store(int32(len(s.unsettled)) + 1)

	// A read waits for the record's current write, but not for later ones.
	for _, d := range s.unsettled {
		s.namespace.runRequest(&txn.Request{
			Request:   wire.Request{Namespace: s.namespace.id, Digest: d},
			Kind:      wire.KindGetHeader,
			From:      txn.RequestSource{Conn: h},
			Forwarded: true, // only this node's response says anything about the page
			Deadline:  s.handler.host.Now().Add(s.handler.cfg.DefaultTimeout),
		})
	}

	if !s.namespace.IsStrong() {
		h.endWait()
		return
	}
	held := quorum.Responses{Term: s.barrierTerm, LogPosition: s.namespace.store.LogPosition(), Count: 1, Bytes: s.pageBytes}
	s.namespace.votes.Barrier.WhenConfirmed(held, func(ok bool) {
		if !ok {
			h.failure.Store(uint32(wire.StatusNotMaster))
		}
		h.endWait()
	})
}

// Replied implements framing.LocalCaller.
func (h *heldPage) Replied(_ uint64, r *wire.Reply) {
	if r.Status != wire.StatusOK && r.Status != wire.StatusNotFound {
		h.failure.Store(uint32(wire.StatusBusy))
	}
	h.endWait()
}

// endWait ends one wait, and sends the reply after the last.
func (h *heldPage) endWait() {
	if h.awaited.Add(-1) == 0 {
		h.page.reply.Status = wire.Status(h.failure.Load())
		h.page.sendPage(h.page.validReply())
	}
}
