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
	"headroom/node/internal/tlsrecord"
)

// conn is a client's connection. One goroutine at a time serves it.
type conn struct {
	gateway        *Gateway
	user           string   // the user who has logged in, or empty
	netConn        net.Conn // nil if an event loop polls the connection
	sock           socket   // used only if netConn is nil
	partialRequest []byte   // an incomplete request, kept between two reads of a polled connection

	pausesAtLastRead int32 // Gateway.pauseCount at the last read; 0 before the first read

	// Both times are values of Gateway.uptimeSeconds.
	lastActive atomic.Int64 // when a request was last read or a response written
	stuckSince atomic.Int64 // when the incomplete request or blocked write began; 0 if there is none
}

var errHandshake = fmt.Errorf("%w: no TLS handshake", message.ErrFormat)

const (
	smallReadSize = 4 << 10
	largeReadSize = 64 << 10
)

// isAuthorized reports whether the client may do more than log in.
func (c *conn) isAuthorized() bool { return len(c.gateway.auth.users) == 0 || c.user != "" }

// localAddr returns the address that the client dialed.
func (c *conn) localAddr() string {
	if c.netConn != nil {
		return c.netConn.LocalAddr().String()
	}
	return c.sock.localAddr()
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

// checkRequestAge records that a request was read, and returns errStaleRequest if it may be too old. It checks
// only after a pause of this process, and at the first request of a connection, which may have
// arrived before the connection was accepted.
func (c *conn) checkRequestAge() error {
	now := time.Since(c.gateway.startedAt)
	c.lastActive.Store(int64(now/time.Second) + 1)
	pauses := c.gateway.pauseCount.Load()
	if c.pausesAtLastRead == pauses && int64(now)-c.gateway.lastTick.Load() < int64(pauseThreshold) {
		return nil
	}
	first := c.pausesAtLastRead == 0
	c.pausesAtLastRead = pauses
	if c.netConn != nil && first || c.netConn == nil && c.sock.timeSinceLastData() < maxRequestAge {
		return nil // with TLS, no request can arrive before the handshake
	}
	return errStaleRequest
}

// openConn begins to serve a connection.
func (g *Gateway) openConn(nc net.Conn) {
	c := &conn{gateway: g}
	c.lastActive.Store(g.uptimeSeconds())
	if g.poller != nil {
		if err := g.poller.adopt(c, nc); err != nil {
			g.stats.Rejected.Add(1)
		}
		return
	}
	c.netConn = nc
	if g.cfg.TLS != nil {
		c.netConn = tls.Server(&tlsrecord.Conn{Conn: nc}, g.cfg.TLS)
		c.stuckSince.Store(g.uptimeSeconds()) // until the handshake is over
	}
	if g.addConn(c) {
		g.wg.Go(func() {
			if t, ok := c.netConn.(*tls.Conn); ok && t.Handshake() != nil {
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
	if c.netConn != nil {
		c.netConn.Close()
	} else {
		c.sock.shutdown()
	}
}

// close closes a connection that the caller serves. err is the reason.
func (c *conn) close(err error) {
	if errors.Is(err, message.ErrFormat) {
		c.gateway.stats.Malformed.Add(1)
		c.gateway.log.Debug("rejected a client's message", "err", err)
	}
	if errors.Is(err, errStaleRequest) {
		c.gateway.stats.TimedOut.Add(1)
	}
	c.gateway.mu.Lock()
	delete(c.gateway.conns, c)
	c.gateway.mu.Unlock()
	c.gateway.bufferedBytes.Add(-int64(cap(c.partialRequest)))
	c.partialRequest = nil
	if c.netConn != nil {
		c.netConn.Close()
	} else {
		c.sock.close()
	}
}

func (c *conn) Read(b []byte) (int, error) {
	if c.netConn != nil {
		return c.netConn.Read(b)
	}
	return c.sock.Read(b)
}

func (c *conn) Write(b []byte) (int, error) {
	if c.netConn != nil {
		return c.netConn.Write(b)
	}
	return c.sock.Write(b)
}

// run serves the connection in its own goroutine, which may block. It returns when the connection is closed or, if it
// is polled, idle. The slice in holds unprocessed input, and w holds unsent responses; both may be nil.
func (c *conn) run(w *worker, in []byte) {
	if w == nil {
		w = c.gateway.takeWorker(c)
	}
	held := 0 // the bytes of in that are counted in Gateway.bufferedBytes
	defer func() { c.gateway.bufferedBytes.Add(-int64(held)) }()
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
			if c.netConn == nil && c.sock.release() {
				return
			}
			in = nil // an idle connection keeps no buffer
		} else if c.stuckSince.Load() == 0 {
			c.stuckSince.Store(c.gateway.uptimeSeconds())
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
		c.gateway.bufferedBytes.Add(int64(size - held))
		held = size
		if err == nil && c.gateway.bufferedBytes.Load() > maxBufferedBytes {
			c.gateway.stats.Rejected.Add(1)
			err = errors.New("too many unfinished requests")
		}
		if err == nil {
			err = c.checkRequestAge()
		}
		if err != nil {
			if w != nil {
				w.release()
			}
			c.close(err)
			return
		}
		if w == nil {
			w = c.gateway.takeWorker(c)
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
	w.conn, w.submitted = c, false
	return w
}

// release returns the worker to the pool, unless its buffers have grown too large.
func (w *worker) release() {
	w.releaseBudget()
	w.inbox.beginRound(0) // ignore late replies
	w.conn = nil
	w.mayBlock = false
	w.out = w.out[:0]
	w.request = message.Request{}
	clear(w.items)
	if cap(w.out)+cap(w.body)+cap(w.recordBuf)+w.inbox.size() <= maxPooledBytes {
		w.gateway.workers.Put(w)
	}
}

// flush sends the pending responses.
func (w *worker) flush() error {
	if len(w.out) == 0 {
		return nil
	}
	if w.conn.stuckSince.Load() == 0 {
		w.conn.stuckSince.Store(w.gateway.uptimeSeconds())
	}
	var share inflight.Share
	share.Set(w.gateway.cfg.Budget, len(w.out)+cap(w.recordBuf))
	_, err := w.conn.Write(w.out)
	share.Set(w.gateway.cfg.Budget, 0)
	w.out = w.out[:0]
	w.conn.stuckSince.Store(0)
	w.conn.lastActive.Store(w.gateway.uptimeSeconds())
	return err
}
