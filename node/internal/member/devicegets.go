package member

import (
	"slices"
	"sync"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/wire"
)

// Get is the Fetch for a get whose record is on a device. A Host that reads the record itself calls
// Begin, Found and Done.
type Get struct {
	space *Space
	q     txn.Request
	read  read
	reply wire.Reply // here to save an allocation
	began bool
	since cluster.Instant // when Begin was called
}

// spareGets is the pool to which DoneBuffered returns Gets.
var spareGets = sync.Pool{New: func() any { return new(Get) }}

// mustRead reports whether a record has to be read from a device.
func (s *Space) mustRead(c *Session, d *record.Digest) bool {
	_, body, _, ready := s.store.GetNow(d, c.body[:0])
	c.body = body[:0]
	return !ready
}

// fetchGet submits a get to the device's readers, so that the connection's other requests do not
// wait for the device. q.Deadline must be set. Writes that need the record fetch it themselves.
func (s *Space) fetchGet(q *txn.Request) {
	g := spareGets.Get().(*Get)
	g.space = s
	g.q = *q
	g.q.Body = slices.Clone(q.Body)
	if !s.n.host.Fetch(s, g) {
		s.n.reply(q.From, &wire.Reply{Status: wire.StatusBusy})
	}
}

// Partition implements Fetch.
func (g *Get) Partition() int { return g.q.Digest.Partition() }

// Bulk implements Fetch.
func (g *Get) Bulk() bool { return false }

// Digest returns the digest of the record.
func (g *Get) Digest() *record.Digest { return &g.q.Digest }

// Conn returns the connection that the get came on, or nil if it is part of a batch or local.
func (g *Get) Conn() framing.Conn {
	c, _ := g.q.From.Conn.(framing.Conn)
	return c
}

// Elapsed returns the time since Begin.
func (g *Get) Elapsed() time.Duration { return g.space.n.host.Now().Sub(g.since) }

// Begin reports whether the caller should read the record. If not, the get has been answered or
// passed to the transaction core.
//
// inTime reports whether a read usually completes within the time left; nil means always. On an
// overloaded device, a get that would be late is rejected immediately. Otherwise every get would be
// served, and every one too late.
func (g *Get) Begin(inTime func(left time.Duration) bool) bool {
	n, now := g.space.n, g.space.n.host.Now()
	g.since = now
	if m := g.q.From.Marks; m != nil {
		m.Started = now
	}
	if now >= g.q.Deadline || inTime != nil && !inTime(g.q.Deadline.Sub(now)) {
		n.overdue.Add(1)
		n.reply(g.q.From, &wire.Reply{Status: wire.StatusTimeout})
		return false
	}
	g.read, g.began = g.space.beginGet(&g.q)
	if !g.began {
		g.space.request(&g.q)
	}
	return g.began
}

// Found supplies the record that was read. body must stay valid until Done returns.
func (g *Get) Found(m record.Meta, body []byte, ok bool) {
	g.read.meta, g.read.body, g.read.found = m, body, ok
}

// Read implements Fetch.
func (g *Get) Read() (waited int) {
	if !g.Begin(nil) {
		return 0
	}
	g.Found(g.space.store.Get(&g.q.Digest, nil))
	return 1
}

// Done implements Fetch. It sends the response.
func (g *Get) Done() {
	if r, ok := g.result(); ok {
		g.space.n.reply(g.q.From, &r)
	}
}

// DoneBuffered is Done, but may leave the response in the send buffer of a connection, so that
// many responses share one write. It returns that connection, which the caller must flush, or nil.
// The caller must not use g afterwards.
func (g *Get) DoneBuffered() (c framing.Conn) {
	n, to := g.space.n, &g.q.From
	var ok bool
	if g.reply, ok = g.result(); ok {
		c = g.Conn()
		if c == nil {
			n.reply(*to, &g.reply)
		} else {
			c.Put(n.replyFrame(to.ID, to.Marks, g.reply.Status, &g.reply))
			n.reserve(c, -to.Reserved)
		}
	}
	*g = Get{}
	spareGets.Put(g)
	return c
}

// result returns the response to the get, unless the get was answered already or has to start over.
func (g *Get) result() (r wire.Reply, ok bool) {
	if !g.began {
		return r, false
	}
	s, now := g.space, g.space.n.Now()
	if !s.valid(&g.read, &g.q.Digest, now) {
		s.request(&g.q)
		return r, false
	}
	if m := g.q.From.Marks; m != nil {
		m.Executed, m.Stored = m.Started, now.Mono
	}
	s.Stats.FastReads.Add(uint32(g.Partition()), 1)
	return g.read.reply(now, g.q.Kind == wire.KindGet), true
}
