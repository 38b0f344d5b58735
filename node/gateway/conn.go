package gateway

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"headroom/node/contention"
	"headroom/node/gateway/logins"
	"headroom/node/internal/buffers"
	"headroom/node/internal/inflight"
	"headroom/node/internal/tlsrecord"
	"headroom/node/timer"
)

// Conn is a client's connection. One goroutine serves it.
type Conn struct {
	Stripe  uint32 // the key with which the connection adds to a stats.Counter
	Session any    // the protocol's state of the connection
	// Stale means that the client may have given up on the latest input, and repeated it on another node. The input
	// has waited in the socket buffer, because this process was paused or overloaded. In addition, the input is
	// older than Protocol.MaxRequestAge, or the client has hung up.
	Stale bool

	login atomic.Pointer[logins.Login] // nil before a login

	listener     *Listener
	sock         socket
	records      *tlsrecord.Conn // the layer between TLS and sock; nil without TLS
	stream       io.ReadWriter   // the plaintext: sock, or TLS on top of it
	filledBuffer bool            // the last read of readMore may have left more input
	batchBytes   int             // the size of the input after the last call of readMore

	pausesAtLastRead int32 // Listener.pauseCount at the last read; 0 before the first read

	readAt       time.Duration // the Listener.Uptime of the last read
	aliveAt      int64         // the Listener.tickTime at which the client last seemed to wait for its responses
	isStreaming  bool          // the client had sent further requests before the last responses
	isHalfClosed bool          // the client has ended its output, and may still read
	hasHungUp    bool          // the result of HasHungUp, which stays true

	lastActive atomic.Int64 // the Listener.uptimeSeconds when a request was last read or a response written

	share           inflight.Share // the budget for inputBytes
	inputBytes      atomic.Int64   // the sum of the calls of Hold
	workerBytes     atomic.Int64   // the Worker's part of the budget while the node waits for the client
	awaitedSince    atomic.Int64   // the Listener.tickTime when that wait began; 0 while the client waits for the node
	inputAtProgress int            // the size of the incomplete request at that time
	isEvicted       bool           // closeLargest has chosen the connection; guarded by Listener.mu
}

// Errors with which a Handler closes a connection. The Listener counts them.
var (
	ErrMalformed = errors.New("malformed request")
	ErrStale     = errors.New("request expired")
)

var errHandshake = fmt.Errorf("%w: no TLS handshake", ErrMalformed)

// LocalAddr returns the address that the client dialed.
func (c *Conn) LocalAddr() string { return c.sock.LocalAddr().String() }

// uptimeSeconds returns the seconds since the start plus one, so that it is never zero.
func (ls *Listener) uptimeSeconds() int64 { return int64(time.Since(ls.startedAt)/time.Second) + 1 }

func (c *Conn) isIdle(now int64) bool {
	limit := int64(c.listener.protocol.IdleTimeout / time.Second)
	return limit != 0 && now-c.lastActive.Load() > limit
}

// recordInput records that input was read, and sets Stale. Requests do not say when they were sent, so the kernel's time
// of arrival is used. It is queried only after a pause of this process, and for the first request of a connection,
// which may have arrived before the connection was accepted.
func (c *Conn) recordInput() {
	now := c.listener.Uptime()
	c.lastActive.Store(int64(now/time.Second) + 1) // as in uptimeSeconds
	c.readAt = now

	pauses := c.listener.pauseCount.Load()

	// An overdue tick reveals a pause that runPeriodicChecks has not counted yet.
	wasPaused := c.pausesAtLastRead != pauses || int64(now)-c.listener.lastTick.Load() >= int64(pauseThreshold)
	c.Stale = wasPaused && c.isInputAbandoned()
	if !c.Stale { // otherwise more old input may follow
		c.pausesAtLastRead = pauses
	}
	if !wasPaused {
		c.aliveAt = c.listener.tickTime()
	}
}

// HasHungUp reports whether the client has closed the connection after it had waited for a response. A client that ends its
// output right after its requests has not hung up. HasHungUp queries the kernel at most once per tickInterval.
func (c *Conn) HasHungUp() bool {
	if now := c.listener.tickTime(); now != c.aliveAt && !c.hasHungUp {
		c.aliveAt, c.hasHungUp = now, c.isClosedAfterWaiting()
	}
	return c.hasHungUp
}

// HasInput reports whether the client has probably sent more than the Handler has seen.
func (c *Conn) HasInput() bool {
	mayBeInTLS := c.records != nil && (c.filledBuffer || c.records.HasInput())
	return mayBeInTLS || len(c.sock.readAhead) > 0 || c.sock.hasUnreadInput()
}

// NewConn returns a connection without a socket, with which a test can drive a Handler.
func (ls *Listener) NewConn(stream io.ReadWriter) *Conn { return &Conn{listener: ls, stream: stream} }

// openConn begins to serve a connection.
func (ls *Listener) openConn(tcp *net.TCPConn) {
	c := ls.NewConn(nil)
	c.Stripe = uint32(ls.stats.Accepted.Load())
	c.lastActive.Store(ls.uptimeSeconds())
	c.sock.init(c, tcp)
	c.stream = &c.sock

	if !ls.addConn(c) {
		c.sock.abort()
		c.sock.release()
		return
	}
	ls.wg.Go(func() { c.close(c.serve()) })
}

// startTLS puts TLS on top of the socket.
func (c *Conn) startTLS() error {
	c.records = &tlsrecord.Conn{Conn: &c.sock}
	t := tls.Server(c.records, c.listener.cfg.TLS)
	c.stream = t

	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()
	return t.HandshakeContext(ctx)
}

// addConn registers a connection. It reports false if the Listener is closing.
func (ls *Listener) addConn(c *Conn) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.IsClosing() {
		return false
	}
	ls.conns[c] = struct{}{}
	return true
}

// close closes the connection once the client has all responses. err is the reason.
func (c *Conn) close(err error) {
	if errors.Is(err, ErrMalformed) {
		c.listener.stats.Malformed.Add(1)
		c.listener.log.Debug("rejected a client's message", "err", err)
	}
	if errors.Is(err, ErrStale) {
		c.listener.stats.TimedOut.Add(1)
	}

	if t, ok := c.stream.(*tls.Conn); ok {
		_ = t.CloseWrite() // the responses do not depend on this alert
	}

	// A lingering connection holds no memory of the budget.
	c.Session = nil
	c.sock.readAhead = nil
	c.workerBytes.Store(0)
	c.Hold(-int(c.inputBytes.Load()))
	c.sock.release()

	c.listener.mu.Lock()
	delete(c.listener.conns, c)
	c.listener.mu.Unlock()
}

// Read waits for input.
func (c *Conn) Read(b []byte) (int, error) { return c.stream.Read(b) }

// serve serves requests, and returns the reason why the connection has to be closed.
func (c *Conn) serve() (err error) {
	contention.Label()
	if c.listener.TLS() && c.startTLS() != nil {
		return errHandshake
	}

	var in []byte
	for err == nil {
		if cap(in) != SmallReadSize {
			in = c.listener.buffers.resize(in, SmallReadSize)
		}
		if in, err = c.readMore(in); err == nil {
			in, err = c.serveInput(in)
		}
	}
	return err
}

// serveInput serves the requests of in, and reads on until none is incomplete. It returns the empty buffer.
func (c *Conn) serveInput(in []byte) (_ []byte, err error) {
	w := c.listener.NewWorker(c)
	defer w.free()
	held := 0 // the bytes of in that were passed to Hold
	defer func() { c.Hold(-held) }()

	for {
		c.recordInput()
		size := max(cap(in)-w.ChargedBytes, 0) // AdmitPartial has already charged ChargedBytes for this buffer
		c.Hold(size - held)
		held = size

		if in, err = c.respond(w, in); len(in) == 0 || err != nil {
			return in, err
		}
		if in, err = w.handler.AdmitPartial(in); len(in) == 0 || err != nil {
			return in, err
		}

		c.workerBytes.Store(int64(w.heldBytes()))
		if in, err = c.readMore(in); err != nil {
			return nil, err
		}
	}
}

// respond handles the complete requests of in, sends their responses, and returns the remaining input.
func (c *Conn) respond(w *Worker, in []byte) ([]byte, error) {
	since := c.awaitedSince.Swap(0) // the time that the node takes is not the client's
	c.workerBytes.Store(0)
	rest, err := w.handler.HandleInput(in)
	if err = errors.Join(err, w.Flush()); err != nil {
		return nil, err
	}

	// A client that streams requests would keep the processor until Go's scheduler preempts this goroutine.
	if c.sock.bytesSinceWait >= largeReadSize && len(rest) < len(in) && c.HasInput() {
		c.sock.bytesSinceWait = 0
		timer.Yield()
	}
	c.recordProgress(since, in, rest)
	if len(rest) < len(in) {
		c.isStreaming = len(rest) > 0 || c.filledBuffer
	}

	if cap(in) > 2*largeReadSize && len(rest) < len(in) { // a large request has ended, so its buffer is released
		defer buffers.Release(in)
		return append(c.listener.buffers.get(bufferSizeFor(len(rest))), rest...), nil
	}
	return append(in[:0], rest...), nil
}

// GrowInput returns the incomplete request in with space for size bytes in all. Call it from Handler.AdmitPartial, once
// the budget has admitted them.
func (w *Worker) GrowInput(in []byte, size int) []byte {
	if size += SmallReadSize; size > cap(in) { // readMore needs some free space for each read
		return w.listener.buffers.resize(in, size)
	}
	return in
}

// readMore waits for input. It then adds the input that has arrived, up to about largeReadSize, so that the requests of
// a pipeline run together. The buffer grows with the bytes received, not with the declared size.
func (c *Conn) readMore(in []byte) ([]byte, error) {
	defer func() { c.sock.mustNotWait = false }()
	for {
		if cap(in)-len(in) < SmallReadSize/2 {
			// A client's pipelines tend to have the same size, and each step of growth costs a read and a copy.
			in = c.listener.buffers.resize(in, max(2*cap(in), bufferSizeFor(c.batchBytes)))
		}
		n, err := c.Read(in[len(in):cap(in)])
		if n == 0 && !c.sock.mustNotWait { // the error of a later read shows again in the next call
			return nil, cmp.Or(err, io.ErrNoProgress)
		}
		in = in[:len(in)+n]
		c.filledBuffer = len(in) == cap(in)

		mayHaveMore := c.filledBuffer || (c.records != nil && c.records.HasInput())
		if err != nil || !mayHaveMore || len(in) > largeReadSize-SmallReadSize {
			c.batchBytes = len(in)
			return in, nil
		}
		c.sock.mustNotWait = true
	}
}
