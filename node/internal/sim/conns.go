package sim

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/wire"
)

// connOf names a connection from one process of another node. An answer to an earlier
// process of that node finds none.
type connOf struct {
	node cluster.NodeID
	inc  cluster.Incarnation
	channel
}

// answering is a member.Conn, but for Close, on which all answers go the same way. The
// function is called with one after the other.
type answering func(h wire.Header, m member.Message)

func (a answering) Put(h wire.Header, m member.Message)    { a(h, m) }
func (a answering) Reply(h wire.Header, m member.Message)  { a(h, m) }
func (a answering) Answer(h wire.Header, m member.Message) { a(h, m) }
func (a answering) ReplyAll(n int, answer func(i int) (wire.Header, member.Message)) {
	for i := range n {
		a(answer(i))
	}
}
func (answering) Waited() time.Duration { return 0 }

// nodeConn is such a connection, as package member sees it.
type nodeConn struct {
	answering
	p       *process
	from    connOf
	session member.Session
}

// receive takes in a frame of another node.
func (p *process) receive(from connOf, kind wire.Kind, payload []byte) {
	c := p.conns[from]
	if c == nil {
		c = &nodeConn{p: p, from: from, session: member.Session{Class: from.class, Peer: from.node, Stripe: from.stripe}}
		c.answering = c.reply
		p.conns[from] = c
	}
	h := wire.Header{Kind: kind}
	if from.class == member.Replication || kind == wire.KindProgress {
		r := wire.NewReader(payload)
		h.Flags, h.ID = r.U8(), r.U64()
		if kind == wire.KindReply {
			p.relayed = r.ViewKey()
		}
		payload = r.Rest()
	}
	p.core.Receive(c, &c.session, h, payload)
	p.core.Drained(&c.session)
	p.relayed = cluster.ViewKey{}
	if from.class == member.Replication {
		p.beat(true)
	}
}

func (c *nodeConn) reply(h wire.Header, m member.Message) {
	if !c.p.alive() || c.p.n.w.Node(c.from.node).Inc != c.from.inc {
		return
	}
	w := c.p.n.w
	b := w.header(c.from.class, h)
	if h.Kind == wire.KindReply {
		b = wire.AppendViewKey(b, c.p.answers()) // for the observer
	}
	c.p.n.send(c.from.node, c.from.channel, h.Kind, w.encode(b, m))
}

// Close implements member.Conn: nodes send nothing that is refused.
func (c *nodeConn) Close(reason error) {
	c.p.n.w.fail("node%d closes a connection of node%d: %v", c.p.n.ID, c.from.node, reason)
}

// answers is the View under which the answer was given that is being sent.
func (p *process) answers() (k cluster.ViewKey) {
	if !p.relayed.IsZero() {
		return p.relayed
	}
	if v := p.view(); v != nil {
		k = v.Key
	}
	return k
}

// mapOf reads a map that goes to a client: each only once, as all get the same.
func (p *process) mapOf(m member.Message) *wire.Map {
	if m != p.pushed || p.pushedMap == nil {
		x := &wire.Map{}
		if err := x.Parse(m.Append(nil)); err != nil {
			p.n.w.fail("node%d: a map does not parse: %v", p.n.ID, err)
		}
		p.pushed, p.pushedMap = m, x
	}
	return p.pushedMap
}
