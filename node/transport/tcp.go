package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"headroom/node/cluster"
	"headroom/node/internal/fdlimit"
)

// tlsCarrier is TLS 1.3 over TCP. Writes are encrypted into socket.out, which socket.sendBuffered sends. A
// batch of frames thus costs one system call, and no writer has to wait for the peer.
type tlsCarrier struct {
	*tls.Conn
	sock *socket
}

func (c tlsCarrier) State() tls.ConnectionState { return c.ConnectionState() }

// Abort closes the socket without a TLS alert, which could block on a peer that does not read. It uses a new goroutine,
// because Close waits for the reader, which may be busy or may itself have called Abort.
func (c tlsCarrier) Abort(quic.ApplicationErrorCode, string) { go c.sock.Close() }

// socket is a TCP connection that reads all available input at once. After cork, it also buffers writes.
type socket struct {
	*net.TCPConn           // for the handshake and the addresses; closed when the socket first joins a loop
	tls          *tls.Conn // the TLS connection on top of this socket; set by cork
	desc         descriptor

	in socketInput

	mu        sync.Mutex // guards all below; after cork, never held while waiting
	waiting   bool       // sendBuffered waits for the peer
	corked    bool       // the handshake is over, and Write only appends to out
	out       []byte     // encrypted bytes for sendBuffered
	sentBytes int        // bytes of out that the kernel has accepted
}

const (
	// tcpKeepAlive is the TCP keepalive time. It detects a dead machine, as clientIdleTimeout does for QUIC.
	tcpKeepAlive = clientIdleTimeout / 3
	// clientUserTimeout is how long a client's data may stay unacknowledged. TCP backs off exponentially, so after an
	// outage a connection would stay unusable for about as long as the outage lasted. A new connection takes less than
	// a second.
	clientUserTimeout = 5 * time.Second
	// maxIdleOutBuffer is the largest output buffer that a connection keeps between writes, enough for a large batch.
	maxIdleOutBuffer = 128 << 10
)

// newSocket wraps a TCP connection. The connection fails if sent data is not acknowledged within ackTimeout.
func newSocket(c *net.TCPConn, ackTimeout time.Duration) (*socket, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return nil, err
	}
	s := &socket{TCPConn: c, desc: descriptor{file: c}}
	if err := raw.Control(func(fd uintptr) { s.desc.fd = fd }); err != nil {
		return nil, err
	}
	setSocketOptions(s.desc.fd, ackTimeout)
	_ = c.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: tcpKeepAlive, Interval: tcpKeepAlive / 2, Count: 3})
	return s, nil
}

func (s *socket) Close() error                      { return s.desc.close() }
func (s *socket) SetReadDeadline(t time.Time) error { return s.desc.setReadDeadline(t) }

// Write implements net.Conn for package tls.
func (s *socket) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.corked {
		return s.TCPConn.Write(b)
	}
	s.out = append(borrowIfNil(s.out), b...)
	return len(b), nil
}

// cork makes Write buffer its data, once the handshake of conn is complete.
func (s *socket) cork(conn *tls.Conn) {
	s.tls = conn
	s.mu.Lock()
	s.corked = true
	s.mu.Unlock()
}

// sendBuffered sends as much of the buffered data as the kernel accepts at once. If wait is true, it blocks
// until the rest is sent too. done reports that nothing is left. Calls must not overlap.
func (s *socket) sendBuffered(wait bool) (done bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	err = s.trySendLocked()

	if err == nil && s.sentBytes < len(s.out) && wait {
		rest := s.out[s.sentBytes:]
		s.sentBytes, s.waiting = len(s.out), true
		s.mu.Unlock() // package tls also writes while it reads: alerts and key updates
		_, err = s.desc.blockingFile().Write(rest)
		s.mu.Lock()
		s.waiting = false
	}
	if err != nil || s.sentBytes < len(s.out) {
		return false, err
	}

	s.out = returnIfSmall(s.out[:0])
	s.sentBytes = 0
	if cap(s.out) > maxIdleOutBuffer {
		s.out = nil
	}
	return true, nil
}

// maxPortAttempts bounds the search for a port number that is free for both protocols.
const maxPortAttempts = 20

// openPort opens the UDP port of "host:port". Unless p is QUIC, it also opens the TCP port of the same number, for
// clients. Failure to open the TCP port is an error only if p is TCP.
func openPort(addr string, p Protocol) (net.PacketConn, *net.TCPListener, error) {
	for try := 1; ; try++ {
		pc, err := OpenUDP(addr)
		if err != nil || p == QUIC {
			return pc, nil, err
		}
		ua := pc.LocalAddr().(*net.UDPAddr)
		ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: ua.IP, Port: ua.Port, Zone: ua.Zone})
		_, port, _ := splitAddr(addr) // OpenUDP has already parsed addr
		switch {
		case err == nil:
			return pc, ln, nil
		case port == 0 && try < maxPortAttempts:
			pc.Close()
		case p == TCP:
			return nil, nil, errors.Join(err, pc.Close())
		default:
			return pc, nil, nil
		}
	}
}

func (e *Endpoint) closeTCP() {
	if e.tcp != nil {
		e.tcp.Close()
	}
}

// maxUnauthenticatedConns limits the TCP connections that are not yet authenticated. Further ones wait in the
// kernel's queue, and do not count against Config.MaxConns.
const maxUnauthenticatedConns = handshakeBurst

// acceptPause is the pause after a failed accept. It keeps a node without free file descriptors from spinning.
const acceptPause = 50 * time.Millisecond

// acceptTCP accepts TCP connections.
func (e *Endpoint) acceptTCP() {
	protocols := acceptedProtocols(e.cfg.Cores, ClassClient)
	if e.replication == TCP {
		protocols = acceptedProtocols(e.cfg.Cores, ClassClient, ClassReplication)
	}
	conf := serverTLS(&e.creds, &e.stats, protocols)
	conf.DynamicRecordSizingDisabled = true // records as large as the batch: a client waits for whole batches

	ln := fdlimit.Listener{TCPListener: e.tcp, Guard: e.cfg.FDGuard, Notice: limitNotice}
	opening := make(chan struct{}, maxUnauthenticatedConns)
	for {
		// Take a slot before accepting, so that further connections wait in the kernel's backlog.
		select {
		case opening <- struct{}{}:
		case <-e.ctx.Done():
			return
		}

		c, err := ln.Accept()
		if e.ctx.Err() != nil {
			if err == nil {
				c.Close()
			}
			return
		}
		if err != nil {
			<-opening
			time.Sleep(acceptPause)
			continue
		}

		e.wg.Go(func() {
			e.serveTCP(c.(*net.TCPConn), conf)
			<-opening
		})
	}
}

func (e *Endpoint) serveTCP(c *net.TCPConn, conf *tls.Config) {
	sock, err := newSocket(c, stallTimeout)
	if err != nil {
		c.Close()
		return
	}
	if err := e.acceptTLS(tlsCarrier{tls.Server(sock, conf), sock}); err != nil {
		e.stats.BadOpenings.Add(1)
		e.log.Debug("handshake failed", "addr", c.RemoteAddr(), "err", err)
		sock.Close()
		return
	}
	e.stats.Accepted.Add(1)
}

func (e *Endpoint) acceptTLS(s tlsCarrier) error {
	ctx, cancel := context.WithTimeout(e.ctx, openTimeout)
	defer cancel()
	if err := s.HandshakeContext(ctx); err != nil {
		return err
	}
	var ok bool
	if s.sock.desc.onClose, ok = e.reserveConn(s.State().NegotiatedProtocol); !ok {
		_, _ = s.Write([]byte(limitNotice)) // the client may have left
		return errConnLimit
	}
	if err := exchangeGreetings(ctx, s); err != nil {
		return err
	}
	p, _ := purposeOf(s.State().NegotiatedProtocol) // serverTLS has rejected unknown protocols
	_, err := e.establish(s, p, e.cfg.Handler, true)
	return err
}

// dialTCP connects to one address over TCP and exchanges greetings. As with QUIC, each round trip has its own limit.
func (h *host) dialTCP(ctx context.Context, at netip.AddrPort, p connPurpose, expect cluster.NodeID) (carrier, error) {
	dialer := net.Dialer{Timeout: handshakeIdleTimeout}
	c, err := dialer.DialContext(ctx, "tcp", at.String())
	if err != nil {
		return nil, err
	}
	sock, err := newSocket(c.(*net.TCPConn), clientUserTimeout)
	if err != nil {
		c.Close()
		return nil, err
	}
	conf := clientTLS(&h.creds, &h.stats, p, expect)
	conf.DynamicRecordSizingDisabled = true
	s := tlsCarrier{tls.Client(sock, conf), sock}

	handshake, cancel := context.WithTimeout(ctx, handshakeIdleTimeout)
	defer cancel()
	if err = s.HandshakeContext(handshake); err == nil {
		err = exchangeGreetings(ctx, s)
	}
	if err != nil {
		sock.Close()
		return nil, wrapRejection(err)
	}
	return s, nil
}

// wrapRejection wraps ErrPeerRejected around an error that means that the peer has rejected this side.
func wrapRejection(err error) error {
	var alert tls.AlertError
	var op *net.OpError
	isRemoteAlert := errors.As(err, &op) && op.Op == "remote error" // package tls does not export the type of such an alert
	if errors.As(err, &alert) || isRemoteAlert {
		return fmt.Errorf("%w: %w", ErrPeerRejected, err)
	}
	return err
}
