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

// secure is TLS 1.3 over TCP. What is written to it is encrypted into out; push sends
// that. So a batch of frames costs one system call, and nobody who writes has to wait
// for the peer.
type secure struct {
	*tls.Conn
	sock *socket
}

func (s secure) State() tls.ConnectionState { return s.ConnectionState() }

// End closes the socket without a TLS alert, which could block on a peer that does not read.
// Close waits for the reader, which may be the caller or busy, so the peer gets the FIN first.
func (s secure) End(quic.ApplicationErrorCode, string) {
	go func() {
		_ = s.sock.CloseWrite() // fails only if the connection has ended already
		s.sock.Close()
	}()
}

// socket is a TCP connection that reads all that has arrived, and gathers what is
// written once it is corked.
type socket struct {
	*net.TCPConn
	raw     syscall.RawConn
	closing sync.Once
	closed  func() // called by the first Close; nil: nobody counts this connection

	in input

	mu     sync.Mutex // guards all below; held while the socket is written to
	corked bool
	out    []byte
	sent   int // bytes of out that the kernel has
	err    error
	once   func(fd uintptr) bool // attempt; a field, as a closure would be allocated each time
}

const (
	// keepAlive finds a peer whose machine is gone, as clientIdle does for QUIC.
	keepAlive = clientIdle / 3
	// unansweredClient is how long the network may swallow what a client sends. TCP
	// repeats less and less often, so a connection would be of no use for as long again
	// as an outage took. A new one is there within a second.
	unansweredClient = 5 * time.Second
	// keepOut is the buffer that an idle connection keeps: a large batch.
	keepOut = 128 << 10
)

// newSocket prepares a connection. It ends when nothing that was sent is acknowledged
// for so long as unanswered says.
func newSocket(c *net.TCPConn, unanswered time.Duration) (*socket, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return nil, err
	}
	s := &socket{TCPConn: c, raw: raw}
	s.once = s.attempt
	_ = raw.Control(func(fd uintptr) { limitUnanswered(fd, unanswered) })
	_ = c.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: keepAlive, Interval: keepAlive / 2, Count: 3})
	return s, nil
}

func (s *socket) Close() error {
	err := s.TCPConn.Close()
	s.closing.Do(func() {
		if s.closed != nil {
			s.closed()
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
	s.out = append(s.out, b...)
	return len(b), nil
}

// cork makes Write gather.
func (s *socket) cork() {
	s.mu.Lock()
	s.corked = true
	s.mu.Unlock()
}

// push sends what was gathered: what the kernel takes at once and, if it may wait, the
// rest. done says that nothing is left.
func (s *socket) push(wait bool) (done bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if canTry {
		if err = s.raw.Write(s.once); err == nil {
			err = s.err
		}
	}
	if err == nil && s.sent < len(s.out) && (wait || !canTry) {
		_, err = s.TCPConn.Write(s.out[s.sent:])
		s.sent = len(s.out)
	}
	if err != nil || s.sent < len(s.out) {
		return false, err
	}
	if s.out, s.sent = s.out[:0], 0; cap(s.out) > keepOut {
		s.out = nil
	}
	return true, nil
}

// attempt writes once. It always tells the caller not to wait for room.
func (s *socket) attempt(fd uintptr) bool {
	n, err := tryWrite(fd, s.out[s.sent:])
	s.sent += n
	s.err = err
	return true
}

// portTries bounds the search for a port number that is free for both protocols.
const portTries = 20

// openPort opens the UDP port of "host:port", and the TCP port of the same number for
// clients if p allows. Without the TCP port it fails only if p is TCP.
func openPort(addr string, p Protocol) (net.PacketConn, *net.TCPListener, error) {
	for try := 1; ; try++ {
		pc, err := openUDP(addr)
		if err != nil || p == QUIC {
			return pc, nil, err
		}
		ua := pc.LocalAddr().(*net.UDPAddr)
		ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: ua.IP, Port: ua.Port, Zone: ua.Zone})
		_, port, _ := splitAddr(addr) // openUDP has read it
		switch {
		case err == nil:
			return pc, ln, nil
		case port == 0 && try < portTries:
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

// maxOpening bounds the TCP connections that have not proven who they are. Others wait
// in the kernel's queue, and take no place of Config.MaxConns from proven ones.
const maxOpening = handshakeBurst

// acceptPause keeps a node without free file descriptors from spinning.
const acceptPause = 50 * time.Millisecond

// acceptTCP accepts TCP connections.
func (e *Endpoint) acceptTCP() {
	protocols := acceptedProtocols(e.cfg.Cores, ClassClient)
	if e.replication == TCP {
		protocols = acceptedProtocols(e.cfg.Cores, ClassClient, ClassReplication)
	}
	conf := serverTLS(&e.creds, &e.stats, protocols)
	conf.DynamicRecordSizingDisabled = true // records as large as the batch: a client waits for whole batches
	ln, opening := fdlimit.Listener{TCPListener: e.tcp, Guard: e.cfg.Files}, make(chan struct{}, maxOpening)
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
	if err := e.acceptTLS(secure{tls.Server(sock, conf), sock}); err != nil {
		e.stats.BadOpenings.Add(1)
		e.log.Debug("handshake failed", "addr", c.RemoteAddr(), "err", err)
		sock.Close()
		return
	}
	e.stats.Accepted.Add(1)
}

func (e *Endpoint) acceptTLS(s secure) error {
	ctx, cancel := context.WithTimeout(e.ctx, openTimeout)
	defer cancel()
	if err := s.HandshakeContext(ctx); err != nil {
		return err
	}
	var ok bool
	if s.sock.closed, ok = e.reserve(s.State().NegotiatedProtocol); !ok {
		return errors.New("too many connections")
	}
	if err := greet(ctx, s); err != nil {
		return err
	}
	p, _ := purposeOf(s.State().NegotiatedProtocol) // serverTLS has rejected unknown ones
	_, err := e.establish(s, p, e.cfg.Handler, true)
	return err
}

// knockTCP connects to one address by TCP and greets who is there.
func (h *host) knockTCP(ctx context.Context, at netip.AddrPort, p purpose, expect cluster.NodeID) (carrier, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeIdle)
	defer cancel()
	c, err := new(net.Dialer).DialContext(ctx, "tcp", at.String())
	if err != nil {
		return nil, err
	}
	sock, err := newSocket(c.(*net.TCPConn), unansweredClient)
	if err != nil {
		c.Close()
		return nil, err
	}
	conf := clientTLS(&h.creds, &h.stats, p, expect)
	conf.DynamicRecordSizingDisabled = true
	s := secure{tls.Client(sock, conf), sock}
	if err = s.HandshakeContext(ctx); err == nil {
		err = greet(ctx, s)
	}
	if err != nil {
		sock.Close()
		return nil, refusal(err)
	}
	return s, nil
}

// refusal marks the errors by which the other end refuses this one.
func refusal(err error) error {
	var alert tls.AlertError
	var op *net.OpError
	if errors.As(err, &alert) || errors.As(err, &op) && op.Op == "remote error" {
		return fmt.Errorf("%w: %w", ErrPeer, err)
	}
	return err
}
