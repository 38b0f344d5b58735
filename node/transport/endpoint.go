package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"headroom/node/cluster"
	"headroom/node/contention"
	"headroom/node/sizing"
	"headroom/node/transport/certs"
)

// Endpoint is a node's one UDP port: it accepts clients and nodes, dials
// nodes, and exchanges heartbeats.
type Endpoint struct {
	*host
	cfg            Config
	listeners      []*quic.Listener // one for each socket
	tcp            *net.TCPListener // nil if clients can connect only over QUIC
	handshakeLimit handshakeLimit
	clientConns    atomic.Int64 // accepted connections of clients, including those that are opening
	peerConns      atomic.Int64 // accepted connections of nodes, including those that are opening
	warnedInMinute atomic.Int64 // when reserveConn last logged a rejection; the first minute is 1
	heartbeats     heartbeatSockets

	numPeers        atomic.Int32  // the peers of the Mesh, which determine the number of stripes
	stripeDrainTime time.Duration // the constant of that name, except in tests
}

// Listen opens the port and starts to accept connections. The caller must close the Endpoint.
func Listen(cfg Config) (*Endpoint, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}

	pc := cfg.PacketConn
	var tcp *net.TCPListener
	if pc == nil {
		if pc, tcp, err = openPort(cfg.Addr, cfg.Protocol); err != nil {
			return nil, fmt.Errorf("listen on %s: %w", cfg.Addr, err)
		}
	}

	h := newHost(cfg.Credentials, openPortSockets(pc, &cfg), cfg.Log, cfg.MaxPending)
	h.loops.cores = cfg.Cores
	h.budget = cfg.Budget
	h.files = cfg.FDGuard
	e := &Endpoint{host: h, cfg: cfg, tcp: tcp, stripeDrainTime: stripeDrainTime}
	e.handshakeLimit.tokens = handshakeBurst
	e.replication = cfg.Replication
	e.heartbeats.endpoint = e
	e.heartbeats.socks = map[cluster.NodeID]*heartbeatSocket{}
	e.heartbeats.verifiedAddrs = map[cluster.NodeID]netip.AddrPort{}

	for _, s := range h.sockets {
		if err := e.listenOn(s); err != nil {
			return nil, errors.Join(err, e.Close())
		}
	}
	if tcp != nil {
		h.spawn(e.acceptTCP)
	} else if cfg.Protocol != QUIC {
		h.log.Warn("another program uses the TCP port, so clients can only connect over QUIC, which costs more CPU",
			"addr", e.Addr().String())
	}

	h.spawn(h.closeStalledLoop)
	h.spawn(func() { h.runWatcher(e.heartbeats.verifiedAddr) })
	return e, nil
}

// openPortSockets returns the UDP sockets of the node's port. The list starts with the given socket. On a large
// machine, the function opens further sockets on the same port.
func openPortSockets(first net.PacketConn, cfg *Config) []net.PacketConn {
	if count := sizing.Sockets(cfg.Cores); count > 1 && cfg.PacketConn == nil {
		pcs, err := openSharedUDPSockets(first, count)
		if err == nil {
			return pcs
		}
		cfg.Log.Warn("cannot open several UDP sockets on the port, so one core receives all QUIC packets", "err", err)
	}
	return []net.PacketConn{first}
}

// listenOn starts to accept connections and heartbeats on one socket.
func (e *Endpoint) listenOn(s *udpSocket) error {
	e.setStableKeys(s.transport)
	intercepted := interceptHeartbeats(s.pc, &s.pacer, func(b []byte, from net.Addr) { e.handleHeartbeat(b, from, &e.stats.PulsesIn) })
	contention.Label() // the goroutine that reads the socket inherits the label
	protocols := acceptedProtocols(e.cfg.Cores, ClassClient, ClassControl, ClassReplication, ClassBulk)
	ln, err := s.transport.Listen(serverTLS(&e.creds, &e.stats, protocols), e.acceptConfig())
	if err != nil {
		return err
	}
	e.listeners = append(e.listeners, ln)
	if !intercepted {
		// Read the heartbeats through quic-go instead. This happens only with a single socket.
		e.heartbeats.enableNonQUICReads()
		e.spawn(e.heartbeats.receive)
	}
	e.spawn(func() { e.acceptLoop(s, ln) })
	return nil
}

// setStableKeys sets the keys that must stay the same when the process restarts. With
// the same reset key, a restarted node tells its old peers at once that their
// connections are gone (RFC 9000 §10.3; measured 37 ms instead of the idle timeout).
func (e *Endpoint) setStableKeys(tr *quic.Transport) {
	secret := e.creds.Secret
	reset := quic.StatelessResetKey(deriveKey(secret, "stateless reset", e.cfg.Node))
	token := quic.TokenGeneratorKey(deriveKey(secret, "address token", e.cfg.Node))
	tr.StatelessResetKey = &reset
	tr.TokenGeneratorKey = &token
	tr.VerifySourceAddress = func(net.Addr) bool {
		over := !e.handshakeLimit.allow(e.now())
		if over {
			e.stats.Retries.Add(1)
		}
		return over
	}
}

// Addr returns the local address, with the port that the system chose.
func (e *Endpoint) Addr() net.Addr { return e.pc.LocalAddr() }

// Stats returns the live counters.
func (e *Endpoint) Stats() *Stats { return &e.stats }

// Dial opens a connection of class to the node at addr ("host:port") and waits until both sides are authenticated.
// expect is the node that must be there; zero accepts any. The error wraps ErrPeerRejected if another node responds, or the
// peer rejects this one. The Handler's Opened runs before Dial returns.
func (e *Endpoint) Dial(ctx context.Context, addr string, class Class, expect cluster.NodeID) (*Conn, error) {
	c, err := e.dial(ctx, addr, connPurpose{class: class}, expect, e.cfg.Handler)
	if err != nil {
		return nil, err
	}
	if ua, ok := c.peer.Addr.(*net.UDPAddr); ok {
		e.heartbeats.setVerifiedAddr(c.peer.Node, addrPortOf(ua))
	}
	return c, nil
}

// DropPeer closes every connection from and to node at once, and returns how
// many there were.
func (e *Endpoint) DropPeer(node cluster.NodeID) int {
	e.heartbeats.setVerifiedAddr(node, netip.AddrPort{})
	cs := e.filterConns(func(c *Conn) bool { return c.peer.Role == certs.RoleNode && c.peer.Node == node })
	for _, c := range cs {
		c.Close(fmt.Errorf("%w: node was declared dead", ErrClosed))
	}
	return len(cs)
}

// DropRevoked closes the connections whose peer's credentials have been revoked since they opened, and returns those
// peers. A connection that opens during the call may be missed, but the next call finds it.
func (e *Endpoint) DropRevoked() []Peer {
	var dropped []Peer
	for _, c := range e.allConns() {
		if e.IsRevoked(c) {
			c.Close(revokedError{c.peer.Identity})
			dropped = append(dropped, c.peer)
		}
	}
	return dropped
}

// IsRevoked reports whether this node's list revokes the peer of c, which may come from a Dialer.
func (e *Endpoint) IsRevoked(c *Conn) bool {
	return e.creds.Revoked(c.peer.Identity, c.carrier.State().PeerCertificates[0]) // identifyPeer has found a certificate
}

// Close closes all connections and the port, and returns when no goroutine of
// the endpoint is left and every Handler call has ended. Never call it from a
// Handler.
func (e *Endpoint) Close() error {
	return e.close(func() {
		for _, ln := range e.listeners {
			ln.Close()
		}
		e.closeTCP()
		e.heartbeats.close()
	})
}

// acceptLoop takes connections off QUIC's accept queue, which holds only 32 connections. The loop must do nothing slow,
// or connections would be refused when a whole cluster restarts.
func (e *Endpoint) acceptLoop(via *udpSocket, ln *quic.Listener) {
	for {
		qc, err := ln.Accept(e.ctx)
		if err != nil {
			if e.ctx.Err() == nil {
				e.log.Error("stopped accepting connections", "err", err)
			}
			return
		}
		free, ok := e.reserveConn(qc.ConnectionState().TLS.NegotiatedProtocol)
		if !ok {
			e.wg.Go(func() { qc.CloseWithError(codeConnLimit, errConnLimit.Error()) })
			continue
		}
		context.AfterFunc(qc.Context(), free)
		e.wg.Go(func() { e.serveQUIC(via, qc) })
	}
}

// reserveConn counts an accepted connection against the limit of its class, until the caller calls
// free. It returns false if the limit is reached.
func (e *Endpoint) reserveConn(protocol string) (free func(), ok bool) {
	open, limit := &e.peerConns, maxPeerConns
	if p, _ := purposeOf(protocol); p.class == ClassClient {
		open, limit = &e.clientConns, e.cfg.MaxConns
	}
	if open.Add(1) > int64(limit) {
		open.Add(-1)
		e.stats.OverLimit.Add(1)
		if minute := int64(e.now()/time.Minute) + 1; e.warnedInMinute.Swap(minute) != minute {
			e.log.Warn("rejecting connections at the limit", "limit", limit, "next", "share one SDK client in each process")
		}
		return nil, false
	}
	return func() { open.Add(-1) }, true
}

// serveQUIC turns an accepted QUIC connection into a Conn.
func (e *Endpoint) serveQUIC(via *udpSocket, qc *quic.Conn) {
	if err := e.acceptQUIC(via, qc); err != nil {
		e.stats.BadOpenings.Add(1)
		e.log.Debug("handshake failed", "addr", qc.RemoteAddr(), "err", err)
		qc.CloseWithError(codePeerRejected, "no greeting")
		return
	}
	e.stats.Accepted.Add(1)
}

func (e *Endpoint) acceptQUIC(via *udpSocket, qc *quic.Conn) error {
	ctx, cancel := context.WithTimeout(e.ctx, openTimeout)
	defer cancel()
	p, _ := purposeOf(qc.ConnectionState().TLS.NegotiatedProtocol) // serverTLS has rejected unknown protocols
	s, err := qc.AcceptStream(ctx)
	if err != nil {
		return err
	}
	by := quicCarrier{s, qc, via}
	if err := exchangeGreetings(ctx, by); err != nil {
		return err
	}
	_, err = e.establish(by, p, e.cfg.Handler, true)
	return err
}

const (
	// handshakeRate is the number of handshakes per second that proceed without address validation. One costs about
	// 1.5 ms of CPU, so 200/s take a third of a core. Beyond that rate a client pays one more round trip, and a
	// spoofed address fails.
	handshakeRate  = 200
	handshakeBurst = 256 // enough for a restart of the largest cluster
)

// handshakeLimit is a token bucket that limits the rate of handshakes without address validation.
type handshakeLimit struct {
	mu         sync.Mutex // guards all below
	tokens     float64
	lastRefill time.Duration
}

func (l *handshakeLimit) allow(now time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tokens = min(handshakeBurst, l.tokens+handshakeRate*(now-l.lastRefill).Seconds())
	l.lastRefill = now
	if l.tokens < 1 {
		return false
	}
	l.tokens--
	return true
}
