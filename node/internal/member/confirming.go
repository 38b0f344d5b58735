package member

import (
	"slices"
	"sync"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/barrier"
	"headroom/node/internal/protocol/roster"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// maxHeldBytes bounds the size of the responses that wait for a majority or a device. Further ones are
// rejected.
const maxHeldBytes = 128 << 20

// readBarrier connects package barrier with a strong namespace. Any goroutine may call its methods.
type readBarrier struct {
	host    Host
	space   uint8
	term    atomic.Uint64 // changes when a View opens and when it closes
	refused atomic.Uint64 // counts the rejected responses
	bytes   atomic.Int64  // the size of the responses that whenConfirmed is holding

	mu   sync.Mutex // guards core and changes of term; a leaf lock
	core *barrier.Core
}

func (b *readBarrier) stats() ConfirmStats {
	b.mu.Lock()
	defer b.mu.Unlock()
	return ConfirmStats{Stats: b.core.Stats(), Refused: b.refused.Load()}
}

// open starts confirming responses in View v.
func (b *readBarrier) open(v cluster.ViewKey, r *roster.Roster, voters []cluster.NodeID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.term.Add(1)
	b.core.Open(v, r, voters)
}

// close rejects all waiting responses, because the View may end.
func (b *readBarrier) close() {
	b.mu.Lock()
	b.term.Add(1)
	rejected := b.core.Close()
	b.mu.Unlock()
	for _, send := range rejected {
		send(false)
	}
}

// hold calls send(true) when the View is confirmed, or send(false) if it cannot be. term is the
// value of b.term from before the record was read: a read in one View must not be confirmed by
// another.
func (b *readBarrier) hold(term uint64, send barrier.Response) {
	result, query := barrier.Rejected, barrier.Query{}
	b.mu.Lock()
	if term == b.term.Load() {
		result, query = b.core.Hold(send)
	}
	b.mu.Unlock()
	b.send(framing.Note, query)
	if result != barrier.Held {
		send(result == barrier.Confirmed)
	}
}

// receive handles a voter's reply.
func (b *readBarrier) receive(from cluster.NodeID, seq uint64, ok bool) {
	b.mu.Lock()
	released, query := b.core.Receive(from, seq, ok)
	b.mu.Unlock()
	b.send(framing.Note, query)
	for _, send := range released {
		send(ok)
	}
}

// tick resends overdue rounds. It reports whether any round is in flight.
func (b *readBarrier) tick() (busy bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	resend, busy := b.core.Tick()
	for _, query := range resend {
		b.send(framing.Replication, query)
	}
	return busy
}

// voters returns the result of barrier.Core.Quorum, or nothing if the term has ended.
func (b *readBarrier) voters(term uint64) (cluster.ViewKey, []cluster.NodeID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if term != b.term.Load() {
		return cluster.ViewKey{}, nil
	}
	return b.core.Quorum()
}

func (b *readBarrier) send(class framing.Class, q barrier.Query) {
	if len(q.To) == 0 {
		return
	}
	m := framing.Encoded(wire.AppendViewKey(nil, q.View))
	for _, to := range q.To {
		b.host.Send(to, class, wire.Header{Kind: wire.KindConfirm, ID: q.Seq<<8 | uint64(b.space)}, &m)
	}
}

// answerConfirm replies whether this node is still in the sender's View.
func (n *Node) answerConfirm(c framing.Conn, h wire.Header, payload []byte) {
	r := wire.NewReader(payload)
	k := r.ViewKey()
	if err := r.Done(); err != nil {
		c.Close(err)
		return
	}
	v := n.view.Load()
	yes := framing.Encoded(wire.AppendBool(nil, v != nil && v.Key == k && !n.frozen.Load() || planted.Is(planted.ConfirmsOldView)))
	c.Answer(wire.Header{Kind: wire.KindConfirmed, ID: h.ID}, &yes)
}

func (n *Node) receiveConfirmed(c framing.Conn, from cluster.NodeID, h wire.Header, payload []byte) {
	r := wire.NewReader(payload)
	yes, space := r.Bool(), int(uint8(h.ID))
	if err := r.Done(); err != nil || space >= len(n.spaces) || n.spaces[space].votes == nil {
		c.Close(framing.BadFrame(err))
		return
	}
	n.spaces[space].votes.barrier.receive(from, h.ID>>8, yes)
}

// whenConfirmed calls send(true) when the View is confirmed and the records read are durable, or
// send(false) if either is impossible. The call covers the given number of responses, of size bytes
// in total.
func (s *Space) whenConfirmed(term uint64, answers, size int, send func(ok bool)) {
	c := &s.votes.barrier
	room := c.bytes.Add(int64(size)) <= maxHeldBytes
	leave := func(ok bool) {
		c.bytes.Add(-int64(size))
		if !ok {
			c.refused.Add(uint64(answers))
		}
		send(ok)
	}
	if !room {
		leave(false)
		return
	}
	c.hold(term, func(ok bool) {
		if ok && s.cfg.CommitToDevice {
			waits, full := s.hold(leave)
			if waits {
				return
			}
			ok = !full
		}
		leave(ok)
	})
}

// replyConfirmed sends a reply once the View is confirmed. The caller holds the shard's lock.
func (s *Space) replyConfirmed(to txn.Origin, r *wire.Reply) {
	kept := *r
	kept.Bins = slices.Clone(r.Bins)
	s.whenConfirmed(s.votes.barrier.term.Load(), 1, len(kept.Bins), func(ok bool) {
		if !ok {
			kept = wire.Reply{Status: wire.StatusUnavailable} // nothing was applied, so the client retries
		}
		s.n.reply(to, &kept)
	})
}

// answerConfirmed sends a page of a scan once the View is confirmed.
func (p *scanner) answerConfirmed(r wire.ScanReply) {
	p.space.whenConfirmed(p.term, 1, p.used, func(ok bool) {
		if !ok {
			r = wire.ScanReply{Status: wire.StatusNotMaster, Next: p.q.Cursor}
		}
		p.answer(r)
	})
}
