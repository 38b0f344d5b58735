package gateway

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"headroom/node/gateway/message"
	"headroom/node/internal/inflight"
)

// conn is a client's connection. One goroutine at a time serves it.
type conn struct {
	g              *Gateway
	user           string   // the user who has logged in, or empty
	nc             net.Conn // nil if an event loop polls the connection
	sock           socket   // used only if nc is nil
	partialRequest []byte   // an incomplete request, kept between two reads of a polled connection

	pausesAtLastRead int32 // the value of Gateway.pauses when a request was last read; 0 before the first

	// Both times are values of Gateway.uptimeSeconds.
	lastActive atomic.Int64 // when a request was last read or a response written
	stuckSince atomic.Int64 // since when a request has been incomplete or a write blocked; 0 if neither
}

var errHandshake = fmt.Errorf("%w: no TLS handshake", message.ErrFormat)

const (
	smallReadSize = 4 << 10
	largeReadSize = 64 << 10
)

// isAuthorized reports whether the client may do more than log in.
func (c *conn) isAuthorized() bool { return len(c.g.logins.users) == 0 || c.user != "" }

// localAddr returns the address that the client dialed.
func (c *conn) localAddr() string {
	if c.nc != nil {
		return c.nc.LocalAddr().String()
	}
	return c.sock.local()
}

// uptimeSeconds returns the seconds since the start plus one, so that it is never zero.
func (g *Gateway) uptimeSeconds() int64 { return int64(time.Since(g.startedAt)/time.Second) + 1 }

func (c *conn) isOverdue(now int64) bool {
	stuck := c.stuckSince.Load()
	return now-c.lastActive.Load() > int64(idleTimeout/time.Second) || stuck != 0 && now-stuck > int64(slowClientTimeout/time.Second)
}

// errStaleRequest closes a connection whose request waited in the socket buffer while this process was
// paused or overloaded. The client may have timed out and written the record elsewhere since. The
// protocol does not say when a request was sent, so the kernel's time of arrival is used.
var errStaleRequest = errors.New("request expired")

// checkAge records that a request was read, and returns errStaleRequest if it may be too old. It checks
// only after a pause of this process, and at the first request of a connection, which may have
// arrived before the connection was accepted.
func (c *conn) checkAge() error {
	now := time.Since(c.g.startedAt)
	c.lastActive.Store(int64(now/time.Second) + 1)
	pauses := c.g.pauses.Load()
	if c.pausesAtLastRead == pauses && int64(now)-c.g.lastTick.Load() < int64(pausedAfter) {
		return nil
	}
	first := c.pausesAtLastRead == 0
	c.pausesAtLastRead = pauses
	if c.nc != nil && first || c.nc == nil && c.sock.age() < staleAfter {
		return nil // with TLS, no request can arrive before the handshake
	}
	return errStaleRequest
}

// openConn begins to serve a connection.
func (g *Gateway) openConn(nc net.Conn) {
	c := &conn{g: g}
	c.lastActive.Store(g.uptimeSeconds())
	if g.poller != nil {
		if err := g.poller.adopt(c, nc); err != nil {
			g.stats.Refused.Add(1)
		}
		return
	}
	c.nc = nc
	if g.cfg.TLS != nil {
		c.nc = tls.Server(nc, g.cfg.TLS)
		c.stuckSince.Store(g.uptimeSeconds()) // until the handshake is over
	}
	if g.addConn(c) {
		g.wg.Go(func() {
			if t, ok := c.nc.(*tls.Conn); ok && t.Handshake() != nil {
				c.close(errHandshake)
				return
			}
			c.run(nil, nil)
		})
	} else {
		nc.Close()
	}
}

// addConn registers a connection. It reports false if the Gateway is closing.
func (g *Gateway) addConn(c *conn) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isClosing() {
		return false
	}
	g.conns[c] = struct{}{}
	return true
}

// shutdown ends a connection from any goroutine. The goroutine that serves it notices and closes it.
func (c *conn) shutdown() {
	if c.nc != nil {
		c.nc.Close()
	} else {
		c.sock.shut()
	}
}

// close closes a connection that the caller serves. err is the reason.
func (c *conn) close(err error) {
	if errors.Is(err, message.ErrFormat) {
		c.g.stats.Malformed.Add(1)
		c.g.log.Debug("rejected a client's message", "err", err)
	}
	if errors.Is(err, errStaleRequest) {
		c.g.stats.Slow.Add(1)
	}
	c.g.mu.Lock()
	delete(c.g.conns, c)
	c.g.mu.Unlock()
	c.g.bufferedBytes.Add(-int64(cap(c.partialRequest)))
	c.partialRequest = nil
	if c.nc != nil {
		c.nc.Close()
	} else {
		c.sock.close()
	}
}

func (c *conn) Read(b []byte) (int, error) {
	if c.nc != nil {
		return c.nc.Read(b)
	}
	return c.sock.Read(b)
}

func (c *conn) Write(b []byte) (int, error) {
	if c.nc != nil {
		return c.nc.Write(b)
	}
	return c.sock.Write(b)
}

// run serves the connection in its own goroutine, which may block. It returns when the connection is
// closed or, if it is polled, idle. in holds unprocessed input, and w holds unsent responses; both
// may be nil.
func (c *conn) run(w *worker, in []byte) {
	if w == nil {
		w = c.g.takeWorker(c)
	}
	held := 0 // the bytes of in that are counted in Gateway.bufferedBytes
	defer func() { c.g.bufferedBytes.Add(-int64(held)) }()
	for {
		w.mayBlock = true
		rest, err := w.handleInput(in)
		if err == nil || len(w.out) > 0 {
			err = errors.Join(err, w.flush())
		}
		if err != nil {
			w.release()
			c.close(err)
			return
		}
		if cap(in) > 2*largeReadSize && w.chargedBytes == 0 { // a large request has ended
			in = nil
		}
		in = append(in[:0], rest...)
		if len(in) == 0 {
			w.release()
			w = nil
			c.stuckSince.Store(0)
			if c.nc == nil && c.sock.release() {
				return
			}
			in = nil // an idle connection keeps no buffer
		} else if c.stuckSince.Load() == 0 {
			c.stuckSince.Store(c.g.uptimeSeconds())
		}
		if w != nil {
			in, err = w.admitLarge(in)
		}
		if err == nil {
			in, err = c.readMore(in)
		}
		size := cap(in)
		if w != nil && w.chargedBytes > 0 {
			size = 0 // the in-flight budget already counts this buffer
		}
		c.g.bufferedBytes.Add(int64(size - held))
		held = size
		if err == nil && c.g.bufferedBytes.Load() > maxBufferedBytes {
			c.g.stats.Refused.Add(1)
			err = errors.New("too many unfinished requests")
		}
		if err == nil {
			err = c.checkAge()
		}
		if err != nil {
			if w != nil {
				w.release()
			}
			c.close(err)
			return
		}
		if w == nil {
			w = c.g.takeWorker(c)
		}
	}
}

// readMore reads more input. The buffer grows with the bytes received, not with the declared size.
func (c *conn) readMore(in []byte) ([]byte, error) {
	if cap(in)-len(in) < smallReadSize/2 {
		grown := make([]byte, len(in), max(2*cap(in), smallReadSize))
		copy(grown, in)
		in = grown
	}
	n, err := c.Read(in[len(in):cap(in)])
	if n == 0 && err == nil {
		err = io.ErrNoProgress
	}
	if n > 0 {
		err = nil
	}
	return in[:len(in)+n], err
}

// takeWorker takes a worker for c from the pool.
func (g *Gateway) takeWorker(c *conn) *worker {
	w := g.workers.Get().(*worker)
	w.c, w.submitted = c, false
	return w
}

// release returns the worker to the pool, unless its buffers have grown too large.
func (w *worker) release() {
	w.releaseBudget()
	w.inbox.beginRound(0) // ignore late replies
	w.c = nil
	w.mayBlock = false
	w.out = w.out[:0]
	w.q = message.Request{}
	clear(w.items)
	if cap(w.out)+cap(w.body)+cap(w.recordBuf)+w.inbox.size() <= maxPooledBytes {
		w.g.workers.Put(w)
	}
}

// flush sends the pending responses.
func (w *worker) flush() error {
	if len(w.out) == 0 {
		return nil
	}
	if w.c.stuckSince.Load() == 0 {
		w.c.stuckSince.Store(w.g.uptimeSeconds())
	}
	var share inflight.Share
	share.Set(w.g.cfg.Budget, len(w.out)+cap(w.recordBuf))
	_, err := w.c.Write(w.out)
	share.Set(w.g.cfg.Budget, 0)
	w.out = w.out[:0]
	w.c.stuckSince.Store(0)
	w.c.lastActive.Store(w.g.uptimeSeconds())
	return err
}
