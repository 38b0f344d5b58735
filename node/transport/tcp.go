package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"syscall"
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

func (s tlsCarrier) State() tls.ConnectionState { return s.ConnectionState() }

// End closes the socket without a TLS alert, which could block on a peer that does not read.
// It sends the FIN first, because Close waits for the reader goroutine, which may be busy or may itself have called End.
func (s tlsCarrier) End(quic.ApplicationErrorCode, string) {
	go func() {
		_ = s.sock.CloseWrite() // fails only if the connection has ended already
		s.sock.Close()
	}()
}

// socket is a TCP connection that reads all available input at once. After cork, it also buffers writes.
type socket struct {
	*net.TCPConn
	raw       syscall.RawConn
	tls       *tls.Conn // the TLS connection on top of this socket; set by cork
	closeOnce sync.Once
	onClose   func() // called by the first Close; nil if the connection counts against no limit

	in socketInput

	mu          sync.Mutex // guards all below; held while the socket is written to
	corked      bool
	out         []byte
	sentBytes   int // bytes of out that the kernel has accepted
	err         error
	attemptFunc func(fd uintptr) bool // the attemptWrite method, bound once to avoid allocations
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

// newSocket wraps a TCP connection. The connection fails if sent data is not acknowledged within the
// timeout given by unanswered.
func newSocket(c *net.TCPConn, unanswered time.Duration) (*socket, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return nil, err
	}
	s := &socket{TCPConn: c, raw: raw}
	s.attemptFunc = s.attemptWrite
	_ = raw.Control(func(fd uintptr) { setUserTimeout(fd, unanswered) })
	_ = c.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: tcpKeepAlive, Interval: tcpKeepAlive / 2, Count: 3})
	return s, nil
}

func (s *socket) Close() error {
	err := s.TCPConn.Close()
	s.closeOnce.Do(func() {
		if s.onClose != nil {
			s.onClose()
		}
	})
	return err
}

// Write implements net.Conn for package tls.
func (s *socket) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.corked {
		return s.TCPConn.Write(b)
	}
	s.out = append(orBorrowed(s.out), b...)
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
// until the rest is sent too. done reports that nothing is left.
func (s *socket) sendBuffered(wait bool) (done bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if hasNonblockingIO {
		if err = s.raw.Write(s.attemptFunc); err == nil {
			err = s.err
		}
	}
	if err == nil && s.sentBytes < len(s.out) && (wait || !hasNonblockingIO) {
		_, err = s.TCPConn.Write(s.out[s.sentBytes:])
		s.sentBytes = len(s.out)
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

// attemptWrite writes once. It returns true, so that RawConn.Write never waits.
func (s *socket) attemptWrite(fd uintptr) bool {
	n, err := tryWrite(fd, s.out[s.sentBytes:])
	s.sentBytes += n
	s.err = err
	return true
}

// maxPortAttempts bounds the search for a port number that is free for both protocols.
const maxPortAttempts = 20

// openPort opens the UDP port of "host:port". Unless p is QUIC, it also opens the TCP port of the same number, for
// clients. Failure to open the TCP port is an error only if p is TCP.
func openPort(addr string, p Protocol) (net.PacketConn, *net.TCPListener, error) {
	for try := 1; ; try++ {
		pc, err := openUDP(addr)
		if err != nil || p == QUIC {
			return pc, nil, err
		}
		ua := pc.LocalAddr().(*net.UDPAddr)
		ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: ua.IP, Port: ua.Port, Zone: ua.Zone})
		_, port, _ := splitAddr(addr) // openUDP has already parsed addr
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
	ln := fdlimit.Listener{TCPListener: e.tcp, Guard: e.cfg.Files}
	opening := make(chan struct{}, maxUnauthenticatedConns)
	for {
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
	if s.sock.onClose, ok = e.reserveConn(s.State().NegotiatedProtocol); !ok {
		return errors.New("too many connections")
	}
	if err := exchangeGreetings(ctx, s); err != nil {
		return err
	}
	p, _ := purposeOf(s.State().NegotiatedProtocol) // serverTLS has rejected unknown protocols
	_, err := e.establish(s, p, e.cfg.Handler, true)
	return err
}

// dialTCP connects to one address over TCP and exchanges greetings.
func (h *host) dialTCP(ctx context.Context, at netip.AddrPort, p connPurpose, expect cluster.NodeID) (carrier, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeIdleTimeout)
	defer cancel()
	c, err := new(net.Dialer).DialContext(ctx, "tcp", at.String())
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
	if err = s.HandshakeContext(ctx); err == nil {
		err = exchangeGreetings(ctx, s)
	}
	if err != nil {
		sock.Close()
		return nil, wrapRejection(err)
	}
	return s, nil
}

// wrapRejection wraps ErrPeer around an error that means that the peer has rejected this side.
func wrapRejection(err error) error {
	var alert tls.AlertError
	var op *net.OpError
	if errors.As(err, &alert) || errors.As(err, &op) && op.Op == "remote error" {
		return fmt.Errorf("%w: %w", ErrPeer, err)
	}
	return err
}
