package sim

import (
	"errors"
	"math"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/internal/member/framing"
	"headroom/node/wire"
)

// link is a client's connection to one process, and that process's framing.Conn for it. Frames
// arrive in order in each direction, and are delayed while the network is cut. Once the link is dead,
// no frame reaches the client, but frames in flight still reach the node.
type link struct {
	replier
	c    *Client
	to   *Node
	inc  cluster.Incarnation
	dead bool // the client has closed it, or has noticed its loss

	began cluster.Instant
	ended func() // called within maxNoticeDelay of the loss
	up    pipe
	down  pipe

	numbers []uint8                // see route.Atlas.Numbers
	voters  map[uint8]*wire.Voters // by the number of the namespace
	session member.Session         // the node's state of the connection
	busy    bool                   // a read is interrupted, and later frames wait; see torn.go
	waiting []func()
	key     *key // the key of the single-record request that the node is handling

	nextID uint64
	calls  map[uint64]*call
	order  []uint64 // the IDs of calls, ascending; takeIf removes those that have finished
}

// maxNoticeDelay is the longest time that a client takes to react to the loss of a link.
const maxNoticeDelay = 5 * time.Millisecond

// pipe is one direction of a link.
type pipe struct {
	flush func() // delivers what has arrived
	queue []delivery
	last  cluster.Instant
}

type delivery struct {
	at cluster.Instant
	fn func()
}

// dial starts a link to the process that runs on node n now.
func dial(c *Client, n *Node) *link {
	l := &link{
		c:       c,
		to:      n,
		inc:     n.Inc,
		began:   c.d.W.now,
		calls:   map[uint64]*call{},
		voters:  map[uint8]*wire.Voters{},
		session: member.Session{Class: framing.Client},
	}
	l.replier = l.reply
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

// ends returns the sender and the receiver of a pipe.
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
	p.queue = append(p.queue, delivery{p.last, fn})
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
					l.to.scheduleTick()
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
	x.clientConfirms = l.c.confirmsItself(x)
	if x.clientConfirms {
		h.Flags |= wire.FlagUnconfirmed
	}
	// A frame in flight arrives even if the client closes the link in the meantime.
	l.send(&l.up, func() { l.receive(x.key, h, payload) })
}

// receive passes a frame to the node. k is the key of a single-record request.
func (l *link) receive(k *key, h wire.Header, payload []byte) {
	p := l.to.proc
	take := func() {
		l.key = k
		p.core.Receive(l, &l.session, h, payload)
		p.core.Drained(&l.session)
	}
	isRead := h.Kind == wire.KindGet || h.Kind == wire.KindGetHeader || h.Kind == wire.KindBatchGet
	switch {
	case !l.alive():
	case l.busy:
		l.waiting = append(l.waiting, func() { l.receive(k, h, payload) })
	case isRead && p.d.rand.Float64() < p.d.cfg.Torn:
		l.busy = true
		p.runInterruptible(l, take, l.next)
	default:
		take()
	}
	p.scheduleSweep(true)
}

// next handles the frames that arrived during an interrupted read.
func (l *link) next() {
	l.busy = false
	for len(l.waiting) > 0 && !l.busy {
		f := l.waiting[0]
		l.waiting = l.waiting[1:]
		f()
	}
}

// Put implements framing.Conn. The node is replying from its own replica, which checkAnswer checks.
func (l *link) Put(h wire.Header, m framing.Message) {
	if l.alive() && h.Flags&wire.FlagUnconfirmed == 0 && h.Kind != wire.KindVoters {
		l.c.d.checkAnswer(l.to.proc.spaces[l.key.space], l.key.pid())
	}
	l.reply(h, m)
}

func (l *link) reply(h wire.Header, m framing.Message) {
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
	r := &wire.Reply{}
	b := l.c.d.W.encode(nil, m)
	view := l.to.proc.replyView()
	if h.Kind == wire.KindReplicas {
		l.send(&l.down, func() { l.c.offerReplicas(l.to.ID, b) })
		return
	}
	if h.Kind == wire.KindVoters || h.Kind == wire.KindConfirmed {
		l.send(&l.down, func() { l.handleVote(h, b) })
		return
	}
	if h.Kind != wire.KindReply {
		r.Bins = b // of a batch, or a scan
	} else if err := r.Parse(b); err != nil {
		l.c.d.W.fail("node%d sent an invalid reply: %v", l.to.ID, err)
	}
	l.send(&l.down, func() {
		if h.Flags&wire.FlagUnconfirmed != 0 {
			l.holdReply(&unconfirmedReply{l, h.ID, r, view})
			return
		}
		l.c.handleReply(l, h.ID, r, view)
	})
}

// Close implements framing.Conn. Clients never send invalid frames, so any reason except a
// renumbering of namespaces fails the run.
func (l *link) Close(reason error) {
	if errors.Is(reason, member.ErrRenumbered) {
		l.send(&l.down, l.lose)
		return
	}
	l.c.d.W.fail("node%d closed the connection from client%d because of a protocol error: %v", l.to.ID, l.c.ID, reason)
}

// lose ends the link at both sides and settles its calls.
func (l *link) lose() {
	if l.dead {
		return
	}
	l.dead = true
	w := l.c.d.W
	w.After(maxNoticeDelay-w.now.Sub(l.began)%maxNoticeDelay, l.ended)
	if l.alive() {
		l.to.proc.core.Disconnected(l)
	}
	for _, x := range l.takeIf(func(*call) bool { return true }) {
		l.c.handleLost(x)
	}
}

// takeIf removes and returns the matching calls in flight, in the order in which they were sent.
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
