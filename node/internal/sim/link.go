package sim

import (
	"errors"
	"math"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/wire"
)

// link is the connection of a client to one process, and the member.Conn there. Frames
// arrive in order each way, and late while the network is cut. None arrives once either
// end has given the link up.
type link struct {
	answering
	c    *Client
	to   *Node
	inc  cluster.Incarnation
	dead bool // the client has given it up or was told that it is lost

	began cluster.Instant
	ended func() // called within noticed after it was lost
	up    pipe
	down  pipe

	numbers []uint8                // see route.Atlas.Numbers
	voters  map[uint8]*wire.Voters // by the number of the namespace
	session member.Session         // of the node at the other end
	busy    bool                   // it is in the middle of a read, and what follows waits: see torn.go
	waiting []func()
	key     *key // of the single-record request that the node handles

	nextID uint64
	calls  map[uint64]*call
	order  []uint64 // ids of calls, ascending; answered ones are left out when walked
}

// noticed is how long it takes at most until a client acts on the loss of a link.
const noticed = 5 * time.Millisecond

// pipe is one direction of a link.
type pipe struct {
	flush func() // delivers what has arrived
	queue []parcel
	last  cluster.Instant
}

type parcel struct {
	at cluster.Instant
	fn func()
}

// dial starts a link to the process that runs on node n now.
func dial(c *Client, n *Node) *link {
	l := &link{c: c, to: n, inc: n.Inc, began: c.d.W.now, calls: map[uint64]*call{}, voters: map[uint8]*wire.Voters{}, session: member.Session{Class: member.Client}}
	l.answering = l.reply
	l.up.flush, l.down.flush = func() { l.flush(&l.up) }, func() { l.flush(&l.down) }
	hello := wire.Hello{Protocol: wire.ProtocolV1}
	h := wire.Header{Kind: wire.KindHello}
	if !c.ReadZone.IsZero() {
		h.Flags = wire.FlagReplica
	}
	l.send(&l.up, func() { l.receive(nil, h, hello.Append(nil)) })
	return l
}

// alive reports whether the process at the other end runs.
func (l *link) alive() bool { return l.to.Up && l.to.Inc == l.inc }

// ends returns which way a pipe leads.
func (l *link) ends(p *pipe) (from, to cluster.NodeID) {
	if p == &l.up {
		return l.c.ID, l.to.ID
	}
	return l.to.ID, l.c.ID
}

// send puts fn at the end of the pipe.
func (l *link) send(p *pipe, fn func()) {
	w := l.c.d.W
	cfg := &w.Net.cfg
	d := cfg.Latency + time.Duration(-math.Log(1-l.c.rand.Float64())*float64(cfg.Jitter))
	if cfg.Spike > 0 && l.c.rand.Float64() < cfg.Spike {
		d += time.Duration(l.c.rand.Int64N(int64(cfg.SpikeMax)))
	}
	p.last = max(p.last, w.now.Add(d))
	p.queue = append(p.queue, parcel{p.last, fn})
	w.at(p.last, p.flush)
}

// flush delivers what has arrived.
func (l *link) flush(p *pipe) {
	w := l.c.d.W
	if len(p.queue) == 0 || p.queue[0].at > w.now {
		return
	}
	if w.Net.IsCut(l.ends(p)) {
		w.After(retransmit, p.flush)
		return
	}
	for len(p.queue) > 0 && p.queue[0].at <= w.now {
		fn := p.queue[0].fn
		p.queue = p.queue[1:]
		switch {
		case p == &l.down:
			if !l.dead {
				fn()
			}
		case l.alive():
			l.to.deliver(l, func() {
				if l.to.Inc == l.inc {
					fn()
					l.to.plan()
				}
			})
		case l.to.Up && !l.dead: // the new process on that port knows no such connection
			w.After(time.Millisecond, func() { l.lose() })
		}
	}
}

// request sends a call's frame.
func (l *link) request(x *call, q *wire.Request) {
	if x.write != nil {
		x.write.sent++
	}
	l.carry(x, l.c.d.W.encode(nil, q))
}

// carry sends the frame of a call. The payload begins with an index in DataConfig.Spaces.
func (l *link) carry(x *call, payload []byte) {
	payload[0] = l.numbers[l.c.indexOf(int(payload[0]))]
	l.nextID++
	id := l.nextID
	l.calls[id] = x
	l.order = append(l.order, id)
	x.link, x.id = l, id
	h := wire.Header{Kind: x.kind, ID: id, Flags: x.Flags()}
	if x.kind == wire.KindScan {
		h.Flags |= wire.FlagUnreadable
	}
	if x.asks = l.c.asks(x); x.asks {
		h.Flags |= wire.FlagUnconfirmed
	}
	l.send(&l.up, func() { l.receive(x.key, h, payload) }) // also of a link that the client gave up since: it is on its way
}

// receive hands a frame to the node. k is the record that a request for a single one is
// about.
func (l *link) receive(k *key, h wire.Header, payload []byte) {
	p := l.to.proc
	take := func() {
		l.key = k
		p.core.Receive(l, &l.session, h, payload)
		p.core.Drained(&l.session)
	}
	switch {
	case !l.alive():
	case l.busy:
		l.waiting = append(l.waiting, func() { l.receive(k, h, payload) })
	case (h.Kind == wire.KindGet || h.Kind == wire.KindGetHeader || h.Kind == wire.KindBatchGet) && p.d.rand.Float64() < p.d.cfg.Torn:
		l.busy = true
		p.torn(l, take, l.next)
	default:
		take()
	}
	p.beat(true)
}

// next goes on with the frames that came during a read.
func (l *link) next() {
	l.busy = false
	for len(l.waiting) > 0 && !l.busy {
		f := l.waiting[0]
		l.waiting = l.waiting[1:]
		f()
	}
}

// Put implements member.Conn: the node answers for the record's partition from
// what it holds.
func (l *link) Put(h wire.Header, m member.Message) {
	if l.alive() && h.Flags&wire.FlagUnconfirmed == 0 && h.Kind != wire.KindVoters {
		l.c.d.checkAnswer(l.to.proc.spaces[l.key.space], l.key.pid())
	}
	l.reply(h, m)
}

func (l *link) reply(h wire.Header, m member.Message) {
	if l.dead || !l.alive() {
		return
	}
	if h.Kind == wire.KindMap {
		x := l.to.proc.mapOf(m)
		l.send(&l.down, func() {
			l.numbers = l.c.atlas.Numbers(x)
			l.c.offer(l.to.ID, x)
		})
		return
	}
	r, b, view := &wire.Reply{}, l.c.d.W.encode(nil, m), l.to.proc.answers()
	if h.Kind == wire.KindReplicas {
		l.send(&l.down, func() { l.c.offerReplicas(l.to.ID, b) })
		return
	}
	if h.Kind == wire.KindVoters || h.Kind == wire.KindConfirmed {
		l.send(&l.down, func() { l.vote(h, b) })
		return
	}
	if h.Kind != wire.KindReply {
		r.Bins = b // of a batch, or a scan
	} else if err := r.Parse(b); err != nil {
		l.c.d.W.fail("node%d: a reply does not parse: %v", l.to.ID, err)
	}
	l.send(&l.down, func() {
		if h.Flags&wire.FlagUnconfirmed != 0 {
			l.keep(&kept{l, h.ID, r, view})
			return
		}
		l.c.replied(l, h.ID, r, view)
	})
}

// Close implements member.Conn: clients send nothing that is refused.
func (l *link) Close(reason error) {
	if errors.Is(reason, member.ErrRenumbered) {
		l.send(&l.down, l.lose)
		return
	}
	l.c.d.W.fail("node%d closes the connection of client%d: %v", l.to.ID, l.c.ID, reason)
}

// lose ends the link at both sides and settles its calls.
func (l *link) lose() {
	if l.dead {
		return
	}
	l.dead = true
	w := l.c.d.W
	w.After(noticed-w.now.Sub(l.began)%noticed, l.ended)
	if l.alive() {
		l.to.proc.core.Disconnected(l)
	}
	for _, x := range l.takeIf(func(*call) bool { return true }) {
		l.c.lost(x)
	}
}

// takeIf takes the calls in flight that match, in the order they were sent.
func (l *link) takeIf(match func(*call) bool) []*call {
	var out []*call
	kept := l.order[:0]
	for _, id := range l.order {
		switch x := l.calls[id]; {
		case x == nil:
		case match(x):
			delete(l.calls, id)
			out = append(out, x)
		default:
			kept = append(kept, id)
		}
	}
	l.order = kept
	return out
}

func (l *link) take(id uint64) *call {
	x := l.calls[id]
	delete(l.calls, id)
	if len(l.calls) == 0 {
		l.order = l.order[:0]
	}
	return x
}
