package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"headroom/node/cluster"
	"headroom/node/contention"
	"headroom/node/internal/fdlimit"
	"headroom/node/internal/inflight"
	"headroom/node/transport/certs"
)

// greeting is the first data that each side sends on the request stream. It makes the stream visible to the accepting
// side before the first frame. The peer's greeting confirms to the dialing side that its certificate was accepted.
// TLS 1.3 alone does not, because the client finishes the handshake first (RFC 8446 §4.4.4).
const greeting = "HDR1"

// limitNotice replaces the greeting on a TCP connection beyond the limit. If file descriptors are short, it replaces the
// handshake, so it has the length of a TLS record header.
const limitNotice = "FULL\n"

// stallCheckInterval is how often stalled connections are looked for. They are found
// within 1.25 times stallTimeout.
const stallCheckInterval = stallTimeout / 4

// host is the state that Endpoint and Dialer share: one port, its connections and the goroutines that serve them.
type host struct {
	creds          certs.Credentials
	log            *slog.Logger
	maxPending     int
	budget         *inflight.Budget // nil: no limit
	files          *fdlimit.Guard   // may be nil
	loops          *eventLoops
	loopHandler    ClientHandler // the handler of dialed connections; nil without DialerConfig.Loops
	throttledConns atomic.Int32  // number of open connections that are subject to budget
	quicClients    sync.Map      // the *quic.Conn of each throttled QUIC connection, as keys
	protocol       Protocol      // protocol of the client connections that this side dials
	replication    Protocol      // protocol of replication connections: QUIC or TCP
	stats          Stats
	*udpSocket     // the first of sockets
	sockets        []*udpSocket
	dialCount      atomic.Uint32               // counts the QUIC dials; see nextSocket
	stripes        atomic.Pointer[stripeTable] // the additional connections to each node; changed under mu
	countsFrames   bool                        // stats counts frames, bytes and writes; set only for a Dialer

	watcherMayRest atomic.Bool   // see runWatcher
	watcherWake    chan struct{} // capacity 1; nil except in a Dialer

	startedAt   time.Time
	names       nameCache
	unreachable atomic.Pointer[[]cluster.NodeID] // nodes with a stalled connection and no successful probe
	hangs       hangLog
	warnTooOld  sync.Once // a rejected client dials again and again

	ctx    context.Context // done when the host closes
	cancel context.CancelFunc
	wg     sync.WaitGroup // counts every goroutine, and every call that may start one

	mu     sync.Mutex // guards all below
	closed bool
	conns  map[*Conn]struct{}

	closedTraffic Traffic // total traffic of the connections that were removed from conns
}

func newHost(cr certs.Credentials, pcs []net.PacketConn, log *slog.Logger, maxPending int) *host {
	h := &host{
		creds:      cr,
		log:        log,
		maxPending: maxPending,
		loops:      new(eventLoops),
		protocol:   QUIC,
		sockets:    newUDPSockets(pcs),
		startedAt:  time.Now(),
		names:      nameCache{resolve: net.DefaultResolver.LookupNetIP, entries: map[string]*nameEntry{}},
		conns:      map[*Conn]struct{}{},
	}
	h.udpSocket = h.sockets[0]
	h.stripes.Store(&stripeTable{})
	h.ctx, h.cancel = context.WithCancel(context.Background())
	return h
}

// now returns the time since the host started. It adds a nanosecond, so that fields that hold such a time can use
// zero to mean unset.
func (h *host) now() time.Duration { return time.Since(h.startedAt) + 1 }

// beginCall registers a call in progress, so that Close waits for the matching endCall. If the host is already closed,
// it returns false, and the caller must not call endCall.
func (h *host) beginCall() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return false
	}
	h.wg.Add(1)
	return true
}

func (h *host) endCall() { h.wg.Done() }

// spawn runs f on a goroutine that Close waits for, unless the host is
// closed.
func (h *host) spawn(f func()) bool {
	if !h.beginCall() {
		return false
	}
	h.wg.Go(f)
	h.endCall()
	return true
}

// addConn registers an open connection; false means the host is closed.
func (h *host) addConn(c *Conn) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.closed {
		h.conns[c] = struct{}{}
		h.trackConnLocked(c, true)
	}
	return !h.closed
}

func (h *host) removeConn(c *Conn) {
	last := c.lastTraffic.Load()
	h.mu.Lock()
	if last != nil {
		h.closedTraffic.add(*last)
	}
	delete(h.conns, c)
	h.trackConnLocked(c, false)
	h.mu.Unlock()
}

// trackConnLocked updates the tables that readers and senders use without the lock.
func (h *host) trackConnLocked(c *Conn, open bool) {
	if s, ok := c.carrier.(quicCarrier); ok {
		s.socket.pacer.track(c, open)
	}
	h.trackStripeLocked(c, open)
}

func (h *host) allConns() []*Conn { return h.filterConns(func(*Conn) bool { return true }) }

// filterConns returns the open connections for which want is true.
func (h *host) filterConns(want func(c *Conn) bool) []*Conn {
	h.mu.Lock()
	defer h.mu.Unlock()
	cs := make([]*Conn, 0, len(h.conns))
	for c := range h.conns {
		if want(c) {
			cs = append(cs, c)
		}
	}
	return cs
}

// closeStalledLoop closes connections whose peer stopped reading, and frees the memory of idle ones.
func (h *host) closeStalledLoop() {
	t := time.NewTicker(stallCheckInterval)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-h.ctx.Done():
			return
		}
		now := h.now()
		for _, c := range h.allConns() {
			c.checkStall(now)
			c.checkIdle()
		}
	}
}

// close closes all connections and sockets, and waits for the host's goroutines to exit. It runs the given callback
// after the host has begun to reject new work, while the connections are still open.
func (h *host) close(before func()) error {
	h.mu.Lock()
	first := !h.closed
	h.closed = true
	h.mu.Unlock()
	if !first {
		h.wg.Wait()
		return nil
	}
	h.cancel()
	before()
	for _, c := range h.allConns() {
		c.Close(ErrClosed)
	}
	h.wg.Wait()
	return h.closeSockets()
}

// dial opens a connection to the node at addr; see Endpoint.Dial.
func (h *host) dial(ctx context.Context, addr string, p connPurpose, expect cluster.NodeID, hd Handler) (*Conn, error) {
	if !h.beginCall() {
		return nil, ErrClosed
	}
	defer h.endCall()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.ctx, cancel)()

	c, err := h.open(ctx, addr, p, expect, hd)
	if err != nil {
		h.stats.DialErrors.Add(1)
		return nil, fmt.Errorf("dial %s: %w", addr, h.translateError(err))
	}
	h.stats.Dialed.Add(1)
	return c, nil
}

func (h *host) open(ctx context.Context, addr string, p connPurpose, expect cluster.NodeID, hd Handler) (*Conn, error) {
	addrs, err := h.lookUp(ctx, addr)
	if err != nil {
		return nil, err
	}
	by, err := h.dialAny(ctx, addr, addrs, func(ctx context.Context, at netip.AddrPort) (carrier, error) {
		return h.dialAddr(ctx, at, p, expect)
	})
	if err != nil {
		return nil, err
	}
	c, err := h.establish(by, p, hd, false)
	if err != nil {
		closeCarrier(by)
		return nil, err
	}
	return c, nil
}

func closeCarrier(by carrier) { by.Abort(codePeerRejected, "") }

// dialAddr connects to one address and exchanges greetings.
func (h *host) dialAddr(ctx context.Context, at netip.AddrPort, p connPurpose, expect cluster.NodeID) (carrier, error) {
	udp := func(ctx context.Context) (carrier, error) { return h.dialQUIC(ctx, at, p, expect) }
	tcp := func(ctx context.Context) (carrier, error) { return h.dialTCP(ctx, at, p, expect) }
	switch {
	case p.class == ClassClient && h.protocol == TCP:
		return tcp(ctx)
	case !h.prefersTCP(p.class):
		return udp(ctx)
	}

	left := []dialAttempt{tcp, udp}
	return h.raceAttempts(ctx, tcpHeadStart, func() (try dialAttempt) {
		if len(left) > 0 {
			try, left = left[0], left[1:]
		}
		return try
	})
}

func (h *host) dialQUIC(ctx context.Context, at netip.AddrPort, p connPurpose, expect cluster.NodeID) (carrier, error) {
	contention.Label() // the connection's goroutines inherit the label
	via := h.nextSocket()
	qc, err := via.transport.Dial(ctx, udpAddr(at), clientTLS(&h.creds, &h.stats, p, expect), quicConfig(p.class, true))
	if err != nil {
		return nil, err
	}
	s := quicCarrier{conn: qc, socket: via}
	if s.Stream, err = qc.OpenStreamSync(ctx); err == nil {
		err = exchangeGreetings(ctx, s)
	}
	if err != nil {
		closeCarrier(s)
		return nil, err
	}
	return s, nil
}

// translateError maps QUIC errors to the errors of this package that callers test for.
func (h *host) translateError(err error) error {
	var te *quic.TransportError
	var header tls.RecordHeaderError
	switch {
	case h.ctx.Err() != nil:
		return ErrClosed
	case errors.Is(err, ErrPeerRejected):
		return err
	case errors.As(err, &header) && string(header.RecordHeader[:]) == limitNotice:
		return fmt.Errorf("%w: the node is short of file descriptors", errConnLimit)
	case errors.As(err, &te) && te.ErrorCode.IsCryptoError():
		return errors.Join(ErrPeerRejected, err)
	}
	return err
}

// exchangeGreetings sends our greeting and checks the peer's, within openTimeout.
func exchangeGreetings(ctx context.Context, s carrier) error {
	deadline := time.Now().Add(openTimeout)
	if d, ok := ctx.Deadline(); ok && d.Before(deadline) {
		deadline = d
	}
	s.SetDeadline(deadline)
	stop := context.AfterFunc(ctx, func() { s.SetDeadline(time.Unix(1, 0)) }) // ends reads and writes at once
	defer stop()

	if _, err := s.Write([]byte(greeting)); err != nil {
		return err
	}
	var b [len(greeting)]byte
	if _, err := io.ReadFull(s, b[:]); err != nil {
		return err
	}
	if string(b[:]) == limitNotice[:len(b)] {
		return errConnLimit
	}
	if string(b[:]) != greeting {
		return fmt.Errorf("%w: unexpected greeting %q", ErrPeerRejected, b)
	}

	if !stop() {
		return ctx.Err()
	}
	return s.SetDeadline(time.Time{})
}

// establish wraps an authenticated carrier in a Conn and starts it. The caller must be between beginCall and endCall,
// or on one of the host's goroutines.
func (h *host) establish(by carrier, p connPurpose, hd Handler, accepted bool) (*Conn, error) {
	usage := x509.ExtKeyUsageServerAuth
	if accepted {
		usage = x509.ExtKeyUsageClientAuth
	}
	id, err := identifyPeer(&h.creds, by.State(), usage)
	if err != nil {
		return nil, err
	}

	// The release of another member is checked later, because only its report shows which of the two must yield.
	if err := releaseOf(by.State().NegotiatedProtocol).Check(); err != nil && p.class == ClassClient {
		h.warnTooOld.Do(func() { h.log.Warn("connection rejected", "addr", by.RemoteAddr(), "err", err) })
		by.Abort(codePeerRejected, err.Error())
		return nil, err
	}

	c := newConn(h, hd, by, Peer{Identity: id, Class: p.class, Stripe: p.stripe, Addr: by.RemoteAddr()}, accepted)
	if !h.addConn(c) {
		return nil, ErrClosed
	}
	hd.Opened(c)
	c.start()
	return c, nil
}

// udpAddr converts ap to a net.UDPAddr. An IPv4 address gets the 16-byte form that net.ParseIP returns, because
// simulated networks compare addresses byte by byte.
func udpAddr(ap netip.AddrPort) *net.UDPAddr {
	return &net.UDPAddr{IP: net.IP(ap.Addr().AsSlice()).To16(), Port: int(ap.Port()), Zone: ap.Addr().Zone()}
}
