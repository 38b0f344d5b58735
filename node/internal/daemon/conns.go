package daemon

import (
	"sync/atomic"
	"time"

	"headroom/node/internal/member"
	"headroom/node/internal/member/framing"
	"headroom/node/transport"
	"headroom/node/transport/certs"
	"headroom/node/wire"
)

// conn implements framing.Conn, and holds the connection's session.
type conn struct {
	*transport.Conn
	session member.Session
	errors  *nativeErrors // nil unless the peer is a client
}

// appendReply appends a frame to b, and counts the errors in it.
func (c *conn) appendReply(b []byte, h wire.Header, m framing.Message) []byte {
	payloadAt := len(b) + wire.HeaderSize
	b = appendFrame(b, h, m)
	if len(b)-payloadAt > wire.MaxSharedPayload && c.IsOfRelease10() { // the peer would disconnect
		h.Flags, m = 0, &wire.Reply{Status: wire.StatusTooBig}
		if h.Kind == wire.KindResolved {
			m = &wire.ResolveReply{Status: wire.StatusStaleView} // any other status would count as a missing record
		}
		b = appendFrame(b[:payloadAt-wire.HeaderSize], h, m)
	}
	if c.errors != nil {
		c.errors.countFrame(h, b[payloadAt:])
	}
	return b
}

// ReplyBuffered implements framing.Conn. The connection's reader flushes the reply when its input is drained.
func (c *conn) ReplyBuffered(h wire.Header, m framing.Message) {
	c.PutReply(func(b []byte) []byte { return c.appendReply(b, h, m) })
}

func (c *conn) Reply(h wire.Header, m framing.Message) {
	c.Conn.Reply(func(b []byte) []byte { return c.appendReply(b, h, m) })
}

func (c *conn) ReplyAll(n int, answer func(i int) (wire.Header, framing.Message)) {
	for i := range n {
		c.ReplyBuffered(answer(i))
	}
	c.Flush()
}

func (c *conn) ReplyOrDrop(h wire.Header, m framing.Message) {
	_ = c.Acknowledge(func(b []byte) []byte { return appendFrame(b, h, m) }) // after an error, the peer retries
}

func (c *conn) FrameAge() time.Duration { return c.SinceRead() }

// Number implements member.NumberedConn.
func (c *conn) Number() uint32 { return c.session.CounterStripe }

// transportHandler implements transport.Handler for a Node.
type transportHandler struct {
	*environment
	net         *nodeNetwork
	revocations *revocationSync
	handleAdmin func(*conn, wire.Header, []byte)

	connsOpened  atomic.Uint32 // the number of connections opened so far
	nativeErrors nativeErrors
}

func (h *transportHandler) Opened(c *transport.Conn) {
	p := c.Peer()
	own := &conn{
		Conn: c,
		session: member.Session{Class: framing.TrafficClass(p.Class), Peer: p.Node, Stripe: p.Stripe,
			CounterStripe: h.connsOpened.Add(1)},
	}
	if p.Class == transport.ClassClient {
		own.errors = &h.nativeErrors
	}
	if p.Limits != (certs.Limits{}) {
		own.session.Limits = &member.ClientLimits{Client: p.Name, ReadOnly: p.ReadOnly,
			Namespaces: p.Limits.Names(), XDRSourceCluster: p.Link}
	}
	c.State = own
	h.net.inbound.add(c)
}

// IsNonblocking implements transport.ClientHandler. A request for one record can wait only in awaitRevocations.
func (*transportHandler) IsNonblocking(f wire.Header) bool {
	isForOneRecord := f.Kind >= wire.KindGet && f.Kind <= wire.KindOperate
	return isForOneRecord || f.Kind == wire.KindConfirm
}

// Preview implements transport.Previewer.
func (h *transportHandler) Preview(c *transport.Conn, inputs [][]byte) {
	h.core.PrefetchRequests(&c.State.(*conn).session, inputs)
}

func (h *transportHandler) Drained(c *transport.Conn) {
	s := &c.State.(*conn).session
	h.core.HandleInputDrained(s)
	s.TrimBuffers(c.BufferShare())
}

func (h *transportHandler) Closed(c *transport.Conn, err error) {
	wasSending := h.net.inbound.remove(c) && c.Peer().Node < h.id // see sendReplication
	if c.Peer().Class == transport.ClassClient {
		h.core.ClientDisconnected(c.State.(*conn))
		return
	}
	h.log.Debug("connection closed", "peer", c.Peer().Node.String(), "class", c.Peer().Class.String(), "err", err)
	switch {
	case c.Peer().Class != transport.ClassReplication:
	case c.Peer().Stripe == 0 && (wasSending || !c.Accepted()):
		h.core.PeerDisconnected(c.Peer().Node)
	default: // an optional stripe, or a connection that the peer may have replaced first
		h.core.StripeLost(c.Peer().Node, c.Peer().Stripe)
	}
}

func (h *transportHandler) Frames(c *transport.Conn, f wire.Header, payload []byte) {
	own := c.State.(*conn)
	if !h.revocations.admitsClients.Load() && !h.revocations.awaitRevocations(c) {
		return
	}
	if f.Kind == wire.KindAdmin && own.session.Class == framing.Client {
		h.handleAdmin(own, f, payload)
		return
	}
	h.core.Receive(own, &own.session, f, payload)
	if f.Kind == wire.KindBatchGet && len(payload) >= longBatchBytes {
		c.Flush() // the client decodes this response while the node reads the next batch
	}
}

// longBatchBytes is the payload size of a batch of about 50 keys. Reading that many records takes longer
// than the system call of a flush.
const longBatchBytes = 1 << 10
