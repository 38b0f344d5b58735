package server

import (
	"sync"
	"time"

	"headroom/node/cluster"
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
type transportHandler struct{ node *Node }

func (h transportHandler) Opened(c *transport.Conn) {
	p := c.Peer()
	own := &conn{
		Conn: c,
		session: member.Session{Class: framing.TrafficClass(p.Class), Peer: p.Node, Stripe: p.Stripe,
			CounterStripe: h.node.connsOpened.Add(1)},
	}
	if p.Class == transport.ClassClient {
		own.errors = &h.node.nativeErrors
	}
	if p.Limits != (certs.Limits{}) {
		own.session.Limits = &member.ClientLimits{Client: p.Name, ReadOnly: p.ReadOnly,
			Namespaces: p.Limits.Names(), XDRSourceCluster: p.Link}
	}
	c.State = own
	h.node.inbound.add(c)
}

// IsNonblocking implements transport.ClientHandler. A request for one record can wait only in awaitRevocations.
func (transportHandler) IsNonblocking(f wire.Header) bool {
	isForOneRecord := f.Kind >= wire.KindGet && f.Kind <= wire.KindOperate
	return isForOneRecord || f.Kind == wire.KindConfirm
}

// Preview implements transport.Previewer.
func (h transportHandler) Preview(c *transport.Conn, inputs [][]byte) {
	h.node.core.PrefetchRequests(&c.State.(*conn).session, inputs)
}

func (h transportHandler) Drained(c *transport.Conn) {
	s := &c.State.(*conn).session
	h.node.core.HandleInputDrained(s)
	s.TrimBuffers(c.BufferShare())
}

func (h transportHandler) Closed(c *transport.Conn, err error) {
	n := h.node
	wasSending := n.inbound.remove(c) && c.Peer().Node < n.id // see sendReplication
	if c.Peer().Class == transport.ClassClient {
		n.core.ClientDisconnected(c.State.(*conn))
		return
	}
	n.log.Debug("connection closed", "peer", c.Peer().Node.String(), "class", c.Peer().Class.String(), "err", err)
	switch {
	case c.Peer().Class != transport.ClassReplication:
	case c.Peer().Stripe == 0 && (wasSending || !c.Accepted()):
		n.core.PeerDisconnected(c.Peer().Node)
	default: // an optional stripe, or a connection that the peer may have replaced first
		n.core.StripeLost(c.Peer().Node, c.Peer().Stripe)
	}
}

func (h transportHandler) Frames(c *transport.Conn, f wire.Header, payload []byte) {
	own := c.State.(*conn)
	if !h.node.revocations.admitsClients.Load() && !h.node.awaitRevocations(c) {
		return
	}
	if f.Kind == wire.KindAdmin && own.session.Class == framing.Client {
		h.node.handleAdmin(own, f, payload)
		return
	}
	h.node.core.Receive(own, &own.session, f, payload)
	if f.Kind == wire.KindBatchGet && len(payload) >= longBatchBytes {
		c.Flush() // the client decodes this response while the node reads the next batch
	}
}

// longBatchBytes is the payload size of a batch of about 50 keys. Reading that many records takes longer
// than the system call of a flush.
const longBatchBytes = 1 << 10

// inboundConns holds the latest replication connection (stripe 0) that each peer dialed.
type inboundConns struct{ conns sync.Map } // maps cluster.NodeID to *transport.Conn

func (ic *inboundConns) add(c *transport.Conn) {
	if c.Accepted() && c.Peer().Class == transport.ClassReplication && c.Peer().Stripe == 0 {
		ic.conns.Store(c.Peer().Node, c)
	}
}

// remove removes c, and reports whether it was present.
func (ic *inboundConns) remove(c *transport.Conn) bool {
	return ic.conns.CompareAndDelete(c.Peer().Node, c)
}

// sendReplication sends a frame to a peer. It prefers the connection dialed by whichever of the two nodes has the lower
// ID, and falls back to the connection that this node dialed. A node's writes and its acknowledgements of the peer's
// writes thus share packets, which are most of the cost of a replica write. This saved CPU time per put in 12 of 15
// pairs of runs (four nodes, 64 writers, median 30 instead of 35 us).
func (n *Node) sendReplication(to cluster.NodeID, h wire.Header, m framing.Message) error {
	add := func(b []byte) []byte { return appendFrame(b, h, m) }
	if c := n.connFromLowerID(to); c != nil && c.Append(add) == nil {
		return nil
	}
	return n.mesh.Send(to, transport.ClassReplication, add)
}

// connFromLowerID returns the replication connection that a peer dialed, if the peer's ID is lower than this node's.
func (n *Node) connFromLowerID(peer cluster.NodeID) *transport.Conn {
	if peer < n.id {
		if c, ok := n.inbound.conns.Load(peer); ok {
			return c.(*transport.Conn)
		}
	}
	return nil
}

// replicationProtocol returns the protocol of the connection that sendReplication uses, or "" if
// there is none.
func (n *Node) replicationProtocol(peer cluster.NodeID) transport.Protocol {
	if c := n.connFromLowerID(peer); c != nil {
		return c.Protocol()
	}
	return n.mesh.Protocol(peer, transport.ClassReplication)
}

// replicationTCPError returns the reason why replication to a peer has fallen back to QUIC, or "" if it has not.
func (n *Node) replicationTCPError(peer cluster.NodeID) string {
	err := n.endpoint.TCPError(peer)
	isOwnConnUnused := peer < n.id && n.replicationProtocol(peer) == transport.TCP
	if err == nil || isOwnConnUnused {
		return ""
	}
	return err.Error()
}

// replicationConns returns the number of connections over which this node replicates to a peer.
func (n *Node) replicationConns(peer cluster.NodeID) int {
	if n.replicationProtocol(peer) == "" {
		return 0
	}
	return 1 + n.endpoint.OpenStripes(peer, transport.ClassReplication)
}

// minRoundTripTime returns the lowest round-trip time measured to a peer, or zero without a connection.
func (n *Node) minRoundTripTime(peer cluster.NodeID) time.Duration {
	if c := n.mesh.Conn(peer, transport.ClassControl); c != nil {
		return c.RoundTrip()
	}
	return 0
}
