package transport

import (
	"context"
	"net"
	"time"

	"headroom/node/cluster"
)

// A connection that prefers TCP falls back to QUIC if the handshake takes longer than tcpHeadStart. One lost packet or
// a busy machine is enough for that, so the dialing side keeps trying TCP for as long as the QUIC connection lasts.

// The delay between two attempts doubles from tcpHeadStart up to maxTCPRetryDelay. A blocked port thus costs
// a few packets a minute.
const maxTCPRetryDelay = 16 * time.Second

// prefersTCP reports whether the connections of a class try TCP first, and fall back to QUIC.
func (h *host) prefersTCP(class Class) bool {
	if class == ClassClient {
		return h.protocol == Auto
	}
	return class == ClassReplication && h.replication == TCP
}

// awaitTCP dials the peer of c, a QUIC connection, over TCP until that succeeds. It returns nil if c closes first.
func (h *host) awaitTCP(c *Conn) carrier {
	at := addrPortOf(c.peer.Addr.(*net.UDPAddr))
	purpose := connPurpose{c.peer.Class, c.peer.Stripe}

	ctx, cancel := context.WithCancel(h.ctx)
	defer cancel()
	defer context.AfterFunc(c.carrier.(quicCarrier).conn.Context(), cancel)()

	for delay := tcpHeadStart; ; delay = min(2*delay, maxTCPRetryDelay) {
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return nil
		}

		by, err := h.dialTCP(ctx, at, purpose, c.peer.Node)
		if err == nil {
			c.tcpError.Store(nil)
			return by
		}
		c.tcpError.Store(&err)
	}
}

// ReplaceWithTCP returns a channel that delivers a TCP connection to take the place of c, which this side has dialed. The
// frames of the new connection go to hd, and c stays open. The channel is nil unless c has fallen back to QUIC. The
// caller must either receive from the channel or close c.
func (h *host) ReplaceWithTCP(c *Conn, hd Handler) <-chan *Conn {
	if c.Protocol() == TCP || !h.prefersTCP(c.peer.Class) {
		return nil
	}

	replacement := make(chan *Conn)
	h.spawn(func() {
		by := h.awaitTCP(c)
		if by == nil {
			return
		}
		next, err := h.establish(by, connPurpose{c.peer.Class, c.peer.Stripe}, hd, false)
		if err != nil { // the host is closing, or the peer's credentials have just been revoked
			closeCarrier(by)
			return
		}

		select {
		case replacement <- next:
		case <-c.Done():
			next.Close(nil)
		}
	})
	return replacement
}

// TCPError returns the reason why a replication connection that this node has dialed to node is still on QUIC, although
// Config.Replication is TCP. It returns nil if there is no such connection, or before the first retry has failed.
func (e *Endpoint) TCPError(node cluster.NodeID) error {
	for _, c := range e.filterConns(func(c *Conn) bool { return c.peer.Node == node }) {
		if err := c.tcpError.Load(); err != nil {
			return *err
		}
	}
	return nil
}
