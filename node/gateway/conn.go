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

// conn is a client's connection. While it is served it belongs to one goroutine.
type conn struct {
	g    *Gateway
	user string   // who has logged in
	nc   net.Conn // nil: polled
	sock socket   // if polled
	kept []byte   // the beginning of a request, between two reads of a polled connection

	pauses int32 // of this process, when a request was read last; 0: none was

	seen  atomic.Int64 // when a request was read last, in seconds since the start
	stuck atomic.Int64 // since when a request lacks its end, or an answer is not taken; 0: neither
}

var errHandshake = fmt.Errorf("%w: no TLS handshake", message.ErrFormat)

const (
	smallRead = 4 << 10
	largeRead = 64 << 10
)

// mayAsk reports whether the client may do more than log in.
func (c *conn) mayAsk() bool { return len(c.g.logins.users) == 0 || c.user != "" }

// local is the address that the client has dialled.
func (c *conn) local() string {
	if c.nc != nil {
		return c.nc.LocalAddr().String()
	}
	return c.sock.local()
}

// clock is in seconds since the start, and never zero.
func (g *Gateway) clock() int64 { return int64(time.Since(g.began)/time.Second) + 1 }

func (c *conn) overdue(now int64) bool {
	stuck := c.stuck.Load()
	return now-c.seen.Load() > int64(idleTimeout/time.Second) || stuck != 0 && now-stuck > int64(slowTimeout/time.Second)
}

// errOld ends a connection whose request has waited in its buffer, as this process was
// stopped or did not get to it: the client that got no answer has perhaps written again
// elsewhere, and gone on. The protocol does not tell when a request was sent, so the
// system is asked when it came.
var errOld = errors.New("request expired")

// fresh notes that a request was read, unless it is old. It looks at the first one of a
// connection, which may have come before the connection was accepted, and after a pause
// of this process.
func (c *conn) fresh() error {
	now := time.Since(c.g.began)
	c.seen.Store(int64(now/time.Second) + 1)
	pauses := c.g.pauses.Load()
	if c.pauses == pauses && int64(now)-c.g.beat.Load() < int64(pausedAfter) {
		return nil
	}
	first := c.pauses == 0
	c.pauses = pauses
	if c.nc != nil && first || c.nc == nil && c.sock.age() < oldAfter {
		return nil // with TLS, nothing comes before the handshake
	}
	return errOld
}

// open begins to serve a connection.
func (g *Gateway) open(nc net.Conn) {
	c := &conn{g: g}
	c.seen.Store(g.clock())
	if g.poller != nil {
		if err := g.poller.adopt(c, nc); err != nil {
			g.stats.Refused.Add(1)
		}
		return
	}
	if c.nc = nc; g.cfg.TLS != nil {
		c.nc = tls.Server(nc, g.cfg.TLS)
		c.stuck.Store(g.clock()) // until the handshake is over
	}
	if g.add(c) {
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

// add reports false if the Gateway is closing.
func (g *Gateway) add(c *conn) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closing() {
		return false
	}
	g.conns[c] = struct{}{}
	return true
}

// shut ends a connection from any goroutine: whoever serves it notices and closes it.
func (c *conn) shut() {
	if c.nc != nil {
		c.nc.Close()
	} else {
		c.sock.shut()
	}
}

// close ends a connection that the caller serves, because of err.
func (c *conn) close(err error) {
	if errors.Is(err, message.ErrFormat) {
		c.g.stats.Malformed.Add(1)
		c.g.log.Debug("rejected a client's message", "err", err)
	}
	if errors.Is(err, errOld) {
		c.g.stats.Slow.Add(1)
	}
	c.g.mu.Lock()
	delete(c.g.conns, c)
	c.g.mu.Unlock()
	c.g.buffered.Add(-int64(cap(c.kept)))
	c.kept = nil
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

// run serves the connection in a goroutine, where it may wait: until it is closed or,
// if it is polled, until there is nothing left to do. in is what was read, and w has
// answers that are not sent yet; both may be nil.
func (c *conn) run(w *worker, in []byte) {
	if w == nil {
		w = c.g.worker(c)
	}
	held := 0 // of in, in Gateway.buffered
	defer func() { c.g.buffered.Add(-int64(held)) }()
	for {
		w.may = true
		rest, err := w.answer(in)
		if err == nil || len(w.out) > 0 {
			err = errors.Join(err, w.flush())
		}
		if err != nil {
			w.release()
			c.close(err)
			return
		}
		if cap(in) > 2*largeRead && w.charged == 0 { // a large request has ended
			in = nil
		}
		in = append(in[:0], rest...)
		if len(in) == 0 {
			w.release()
			w = nil
			c.stuck.Store(0)
			if c.nc == nil && c.sock.release() {
				return
			}
			in = nil // an idle connection keeps no buffer
		} else if c.stuck.Load() == 0 {
			c.stuck.Store(c.g.clock())
		}
		if w != nil {
			in, err = w.admitLarge(in)
		}
		if err == nil {
			in, err = c.fill(in)
		}
		size := cap(in)
		if w != nil && w.charged > 0 {
			size = 0 // the budget counts it
		}
		c.g.buffered.Add(int64(size - held))
		if held = size; err == nil && c.g.buffered.Load() > maxBuffered {
			c.g.stats.Refused.Add(1)
			err = errors.New("too many unfinished requests")
		}
		if err == nil {
			err = c.fresh()
		}
		if err != nil {
			if w != nil {
				w.release()
			}
			c.close(err)
			return
		}
		if w == nil {
			w = c.g.worker(c)
		}
	}
}

// fill reads more. The buffer grows with what has come, not with what was announced.
func (c *conn) fill(in []byte) ([]byte, error) {
	if cap(in)-len(in) < smallRead/2 {
		grown := make([]byte, len(in), max(2*cap(in), smallRead))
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

// worker gets a worker for c.
func (g *Gateway) worker(c *conn) *worker {
	w := g.workers.Get().(*worker)
	w.c, w.asked = c, false
	return w
}

// release gives the worker back.
func (w *worker) release() {
	w.uncharge()
	w.inbox.expect(0) // late answers are ignored
	w.c, w.may, w.out = nil, false, w.out[:0]
	w.q = message.Request{}
	clear(w.items)
	if cap(w.out)+cap(w.body)+cap(w.found)+w.inbox.size() <= keptMemory {
		w.g.workers.Put(w)
	}
}

// flush sends what was answered.
func (w *worker) flush() error {
	if len(w.out) == 0 {
		return nil
	}
	if w.c.stuck.Load() == 0 {
		w.c.stuck.Store(w.g.clock())
	}
	var share inflight.Share
	share.Set(w.g.cfg.Budget, len(w.out)+cap(w.found))
	_, err := w.c.Write(w.out)
	share.Set(w.g.cfg.Budget, 0)
	w.out = w.out[:0]
	w.c.stuck.Store(0)
	w.c.seen.Store(w.g.clock())
	return err
}
