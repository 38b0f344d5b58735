package sim

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/internal/member/framing"
	"headroom/node/wire"
)

// inboundKey identifies a connection from one incarnation of another node. Replies to an earlier
// incarnation are dropped.
type inboundKey struct {
	node cluster.NodeID
	inc  cluster.Incarnation
	channel
}

// replyAdapter implements all of framing.Conn except Close, by passing each reply to one function.
type replyAdapter func(h wire.Header, m framing.Message)

func (a replyAdapter) ReplyBuffered(h wire.Header, m framing.Message) { a(h, m) }
func (a replyAdapter) Reply(h wire.Header, m framing.Message)         { a(h, m) }
func (a replyAdapter) ReplyOrDrop(h wire.Header, m framing.Message)   { a(h, m) }
func (a replyAdapter) ReplyAll(n int, answer func(i int) (wire.Header, framing.Message)) {
	for i := range n {
		a(answer(i))
	}
}
func (replyAdapter) FrameAge() time.Duration { return 0 }

// nodeConn is the framing.Conn of a connection from another node.
type nodeConn struct {
	replyAdapter
	p       *process
	from    inboundKey
	session member.Session
}

// receive handles a frame from another node. unread is the number of its connection's further frames that have arrived.
func (p *process) receive(from inboundKey, kind wire.Kind, payload []byte, unread int) {
	c := p.conns[from]
	if c == nil {
		c = &nodeConn{p: p, from: from, session: member.Session{Class: from.class, Peer: from.node, Stripe: from.stripe}}
		c.replyAdapter = c.reply
		p.conns[from] = c
	}
	h := wire.Header{Kind: kind}
	if hasHeader(from.class, kind) {
		r := wire.NewReader(payload)
		h.Flags, h.ID = r.U8(), r.U64()
		if kind == wire.KindReply {
			p.relayedView = r.ViewKey()
		}
		payload = r.Rest()
	}
	p.countRead(h, payload)
	p.core.Receive(c, &c.session, h, payload)
	if unread == 0 {
		p.core.HandleInputDrained(&c.session)
	}
	p.relayedView = cluster.ViewKey{}
	if from.class == framing.Replication {
		p.scheduleSweep(true)
	}
}

// minZoneReadBytes is low, so that most simulated records are read in the zone, but not all.
const minZoneReadBytes = 24

// countRead counts the frames that show a partial read or a read in the zone.
func (p *process) countRead(h wire.Header, payload []byte) {
	var read wire.Read
	var reply wire.Reply
	switch {
	case h.Kind == wire.KindRead && read.Parse(payload) == nil && read.ToReplica:
		p.d.Stats.Detours++
	case h.Kind != wire.KindReply || h.Flags&wire.FlagStages != 0 || reply.Parse(payload) != nil:
	case reply.Status == wire.StatusUnchanged:
		p.d.Stats.ZoneReads++
	case reply.Status == wire.StatusExecuted:
		p.d.Stats.PartialReads++
	}
}

func (c *nodeConn) reply(h wire.Header, m framing.Message) {
	if !c.p.alive() || c.p.n.w.Node(c.from.node).Inc != c.from.inc {
		return
	}
	w := c.p.n.w
	b := w.encodeHeader(c.from.class, h)
	if h.Kind == wire.KindReply {
		b = wire.AppendViewKey(b, c.p.replyView()) // lets the history checks see the View of the reply
	}
	c.p.n.send(c.from.node, c.from.channel, h.Kind, w.encode(b, m))
}

// Close implements framing.Conn. It fails the run, because nodes never send invalid frames.
func (c *nodeConn) Close(reason error) {
	c.p.n.w.fail("node%d closed the connection from node%d because of a protocol error: %v", c.p.n.ID, c.from.node, reason)
}

// replyView returns the View in which the current reply was produced. For a relayed reply, this is the View of
// the node that executed the request.
func (p *process) replyView() (k cluster.ViewKey) {
	if !p.relayedView.IsZero() {
		return p.relayedView
	}
	if v := p.view(); v != nil {
		k = v.Key
	}
	return k
}

// parseMapCached parses a partition map for a client. It caches the result, because all clients get
// the same map.
func (p *process) parseMapCached(m framing.Message) *wire.Map {
	if m != p.lastMapMessage || p.lastParsedMap == nil {
		x := &wire.Map{}
		if err := x.Parse(m.Append(nil)); err != nil {
			p.n.w.fail("node%d sent an invalid partition map: %v", p.n.ID, err)
		}
		p.lastMapMessage, p.lastParsedMap = m, x
	}
	return p.lastParsedMap
}
