package member

import (
	"slices"

	"headroom/node/contention"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// maxGated limits the responses that wait for a device. Further writes are reported as in doubt
// immediately.
const maxGated = 1 << 16

// gate delays the acknowledgements of writes until they are durable. Each response records the
// engine's current mark, and all earlier writes are durable once that mark is. Responses are
// therefore sent in order of arrival.
type gate struct {
	mu   contention.Mutex // guards list
	list []gated
}

type gated struct {
	mark uint64
	send func(durable bool)
}

// hold queues send until all writes so far are durable. It does not queue or call send, and returns
// held as false, if they are already durable or the queue is full.
func (s *Space) hold(send func(durable bool)) (held, full bool) {
	g := &s.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	mark := s.store.Mark()
	if mark <= s.store.DurableMark() {
		return false, false
	}
	if len(g.list) >= maxGated {
		return false, true
	}
	g.list = append(g.list, gated{mark, send})
	return true, false
}

// Release sends the responses to the writes that have become durable.
func (s *Space) Release() {
	g := &s.gate
	g.mu.Lock()
	durable := s.store.DurableMark()
	i := 0
	for i < len(g.list) && g.list[i].mark <= durable {
		i++
	}
	ready := slices.Clone(g.list[:i])
	g.list = slices.Delete(g.list, 0, i)
	g.mu.Unlock()
	for _, x := range ready {
		x.send(true)
	}
}

// failed releases all waiting responses as not durable, because the outcome of their writes is
// unknown.
func (g *gate) failed() {
	g.mu.Lock()
	list := g.list
	g.list = nil
	g.mu.Unlock()
	for _, x := range list {
		x.send(false)
	}
}

// reply sends the response to a request. With CommitToDevice it waits until the write is durable.
func (s *Space) reply(to txn.Origin, r *wire.Reply) {
	if !s.cfg.CommitToDevice || r.Status != wire.StatusOK {
		s.n.reply(to, r)
		return
	}
	kept := *r
	kept.Bins = slices.Clone(r.Bins)
	held, full := s.hold(func(durable bool) {
		if !durable {
			kept = wire.Reply{Status: wire.StatusInDoubt}
		}
		if to.Marks != nil {
			to.Marks.Durable = s.n.host.Now()
		}
		s.n.reply(to, &kept)
	})
	if full {
		r = &wire.Reply{Status: wire.StatusInDoubt}
	}
	if !held {
		s.n.reply(to, r)
	}
}

// answer sends the response to another node's message. With CommitToDevice, a write is acknowledged
// when it is durable. If it does not become durable, no response is sent and the other node
// retries.
func (s *Space) answer(a *txn.Answer) {
	if !s.cfg.CommitToDevice || a.Kind != wire.KindReplicated || a.Status != wire.StatusOK {
		send(a)
		return
	}
	kept := *a
	held, full := s.hold(func(durable bool) {
		if durable {
			send(&kept)
		}
	})
	if !held && !full {
		send(a)
	}
}

// statusByte is the Message of KindReplicated.
type statusByte wire.Status

func (s *statusByte) Append(b []byte) []byte { return append(b, byte(*s)) }

func send(a *txn.Answer) {
	c, ok := a.To.Conn.(framing.Conn)
	if !ok {
		return
	}
	h := wire.Header{Kind: a.Kind, ID: a.To.ID}
	if a.Kind == wire.KindResolved {
		c.Answer(h, &a.Resolved)
	} else {
		c.Answer(h, (*statusByte)(&a.Status))
	}
}
