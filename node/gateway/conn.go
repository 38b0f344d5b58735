package gateway

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"headroom/node/gateway/logins"
	"headroom/node/internal/inflight"
	"headroom/node/internal/tlsrecord"
)

// Conn is a client's connection. One goroutine at a time serves it.
type Conn struct {
	Session any // the protocol's state of the connection
	// Stale is set while the latest input has waited in the socket buffer, because this process was paused or overloaded,
	// and the client may have repeated it elsewhere: it is older than Protocol.MaxRequestAge, or the client has hung up.
	Stale bool

	login atomic.Pointer[logins.Login] // nil before a login

	listener       *Listener
	tcp            *net.TCPConn    // the socket of netConn
	records        *tlsrecord.Conn // the layer below TLS; nil without TLS
	filledBuffer   bool            // the last read of readMore may have left a part of a TLS record
	readAhead      []byte          // input that arrived while a write was blocked
	netConn        net.Conn        // nil if an event loop polls the connection
	sock           socket          // used only if netConn is nil
	partialRequest []byte          // an incomplete request, kept between two reads of a polled connection

	pausesAtLastRead int32 // Listener.pauseCount at the last read; 0 before the first read

	lastActive atomic.Int64 // the Listener.uptimeSeconds when a request was last read or a response written

	share        inflight.Share // the budget for inputBytes
	inputBytes   atomic.Int64   // the sum of the calls of Hold
	workerBytes  atomic.Int64   // the Worker's part of the budget while the node waits for the client
	awaitedSince atomic.Int64   // the Listener.tickTime when that wait began; 0 while the client waits for the node
	isEvicted    bool           // closeLargest has chosen the connection; guarded by Listener.mu
	isClosing    bool           // close has begun
}

// Errors with which a Handler closes a connection. The Listener counts them.
var (
	ErrMalformed = errors.New("malformed request")
	ErrStale     = errors.New("request expired")
)

var errHandshake = fmt.Errorf("%w: no TLS handshake", ErrMalformed)

// The least and the usual size of a read buffer.
const (
	SmallReadSize = 4 << 10
	largeReadSize = 64 << 10
)

// LocalAddr returns the address that the client dialed.
func (c *Conn) LocalAddr() string {
	if c.netConn != nil {
		return c.netConn.LocalAddr().String()
	}
	return c.sock.localAddr()
}

// uptimeSeconds returns the seconds since the start plus one, so that it is never zero.
func (ls *Listener) uptimeSeconds() int64 { return int64(time.Since(ls.startedAt)/time.Second) + 1 }

func (c *Conn) isIdle(now int64) bool {
	limit := int64(c.listener.protocol.IdleTimeout / time.Second)
	return limit != 0 && now-c.lastActive.Load() > limit
}

// noteInput records that input was read, and sets Stale. Requests do not say when they were sent, so the kernel's time
// of arrival is used. It is queried only after a pause of this process, and for the first request of a connection,
// which may have arrived before the connection was accepted.
func (c *Conn) noteInput() {
	now := c.listener.Uptime()
	c.lastActive.Store(int64(now/time.Second) + 1)

	pauses := c.listener.pauseCount.Load()
	wasPaused := c.pausesAtLastRead != pauses || int64(now)-c.listener.lastTick.Load() >= int64(pauseThreshold)
	c.Stale = wasPaused && c.isInputAbandoned()
	if !c.Stale { // otherwise more old input may follow
		c.pausesAtLastRead = pauses
	}
}

// HasInput reports whether the client has probably sent more than the Handler has seen.
func (c *Conn) HasInput() bool {
	mayBeInTLS := c.records != nil && (c.filledBuffer || c.records.HasInput())
	return mayBeInTLS || len(c.readAhead) > 0 || c.socketHasInput()
}

// NewConn returns a connection without a socket, with which a test can drive a Handler.
func (ls *Listener) NewConn() *Conn { return &Conn{listener: ls} }

// openConn begins to serve a connection.
func (ls *Listener) openConn(nc net.Conn) {
	c := ls.NewConn()
	c.lastActive.Store(ls.uptimeSeconds())
	if ls.poller != nil {
		if err := ls.poller.adopt(c, nc); err != nil {
			ls.stats.Rejected.Add(1)
		}
		return
	}
	c.tcp = nc.(*net.TCPConn)
	c.netConn = duplexConn{nc, c}
	if ls.cfg.TLS != nil {
		c.records = &tlsrecord.Conn{Conn: c.netConn}
		c.netConn = tls.Server(c.records, ls.cfg.TLS)
	}
	if ls.addConn(c) {
		ls.wg.Go(func() {
			if t, ok := c.netConn.(*tls.Conn); ok && handshake(t) != nil {
				c.close(errHandshake)
				return
			}
			c.run(nil, nil)
		})
	} else {
		nc.Close()
	}
}

func handshake(t *tls.Conn) error {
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

// shutdown ends a connection from any goroutine. The goroutine that serves it notices and closes it.
func (c *Conn) shutdown() {
	if c.netConn != nil {
		c.tcp.Close()
	} else {
		c.sock.shutdown(syscall.SHUT_RDWR)
	}
}

// closeRead makes a read fail instead of waiting. It may be called from any goroutine.
func (c *Conn) closeRead() {
	if c.netConn != nil {
		_ = c.tcp.CloseRead() // fails if the client has gone
	} else {
		c.sock.shutdown(syscall.SHUT_RD)
	}
}

// close closes a connection that the caller serves. err is the reason. It blocks if that is ErrMalformed.
func (c *Conn) close(err error) {
	if errors.Is(err, ErrMalformed) {
		c.listener.stats.Malformed.Add(1)
		c.listener.log.Debug("rejected a client's message", "err", err)
		time.Sleep(c.listener.protocol.Linger)
	}
	if errors.Is(err, ErrStale) {
		c.listener.stats.TimedOut.Add(1)
	}
	if c.netConn != nil {
		c.isClosing = true
		c.netConn.Close()
	}

	c.listener.mu.Lock()
	delete(c.listener.conns, c)
	c.listener.mu.Unlock()
	c.share.Set(c.listener.cfg.Budget, 0)
	c.partialRequest = nil
	if c.netConn == nil {
		c.sock.close()
	}
}

// Read waits for input. The Worker must be allowed to block.
func (c *Conn) Read(b []byte) (int, error) {
	if c.netConn != nil {
		return c.netConn.Read(b)
	}
	return c.readFrom(&c.sock, b)
}

func (c *Conn) write(b []byte) (int, error) {
	if c.netConn != nil {
		return c.netConn.Write(b)
	}
	return c.writeSocket(b)
}

// run serves the connection in its own goroutine, which may block. It returns when the connection is closed or, if it
// is polled, idle. The slice in holds unprocessed input, and w holds unsent responses; both may be nil.
func (c *Conn) run(w *Worker, in []byte) {
	held := 0 // the bytes of in that were passed to Hold
	var err error
	for err == nil {
		if w == nil {
			w = c.listener.NewWorker(c)
		}
		if in, err = c.respond(w, in); err != nil {
			break
		}

		if len(in) > 0 {
			if in, err = w.handler.AdmitPartial(in); err != nil {
				break
			}
			c.workerBytes.Store(int64(w.heldBytes()))
		} else { // an idle connection keeps no buffer
			w.release()
			w, in = nil, nil
			c.Hold(-held)
			held = 0
			if c.netConn == nil && len(c.readAhead) == 0 && c.sock.release() {
				return
			}
		}

		if in, err = c.readMore(in); err != nil {
			break
		}
		c.noteInput()

		size := cap(in)
		if w != nil {
			size = max(size-w.ChargedBytes, 0) // AdmitPartial has charged that much for this buffer
		}
		c.Hold(size - held)
		held = size
	}

	if w != nil {
		w.release()
	}
	c.close(err)
}

// respond handles the complete requests of in, sends their responses, and returns the remaining input.
func (c *Conn) respond(w *Worker, in []byte) ([]byte, error) {
	since := c.awaitedSince.Swap(0) // the time that the node takes is not the client's
	c.workerBytes.Store(0)
	w.MayBlock = true
	rest, err := w.handler.HandleInput(in)
	if err = errors.Join(err, w.Flush()); err != nil {
		return nil, err
	}
	c.noteProgress(since, in, rest)

	if cap(in) > 2*largeReadSize && len(rest) < len(in) { // a large request has ended
		in = nil
	}
	return append(in[:0], rest...), nil
}

// readMore reads more input. The buffer grows with the bytes received, not with the declared size.
func (c *Conn) readMore(in []byte) ([]byte, error) {
	if cap(in)-len(in) < SmallReadSize/2 {
		grown := make([]byte, len(in), max(2*cap(in), SmallReadSize))
		copy(grown, in)
		in = grown
	}
	n, err := c.Read(in[len(in):cap(in)])
	c.filledBuffer = len(in)+n == cap(in)
	if n == 0 && err == nil {
		err = io.ErrNoProgress
	}
	if n > 0 {
		err = nil
	}
	return in[:len(in)+n], err
}
