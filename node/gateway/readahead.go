package gateway

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"headroom/node/internal/inflight"
)

// Many clients send a whole pipeline before they read any response. Once the socket buffers are full, both sides
// would wait for each other. A connection whose write is blocked therefore keeps reading.

// duplexInterval is how long a duplexConn waits in one direction before it tries the other.
const duplexInterval = 20 * time.Millisecond

// mayReadAhead reports whether the budget has space. The last quarter remains for the small requests of others.
func (c *Conn) mayReadAhead() bool {
	return !c.listener.cfg.Budget.Exceeded(inflight.LargeRequestBytes)
}

// readAheadWith buffers the input of one read, and reports whether there was any. A failure of read shows again at the
// next ordinary read.
func (c *Conn) readAheadWith(read func([]byte) (int, error)) bool {
	b := slices.Grow(c.readAhead, SmallReadSize)
	n, _ := read(b[len(b):min(cap(b), len(b)+FlushThreshold)])
	c.Hold(n)

	// A grown buffer is kept even if nothing was read. Copying a large one can outlast the deadline of the read, and
	// would then do so at every attempt.
	if len(b)+n > 0 {
		c.readAhead = b[:len(b)+n]
	}
	return n > 0
}

// readFrom reads the buffered input, or from the socket if there is none.
func (c *Conn) readFrom(socket io.Reader, b []byte) (int, error) {
	if len(c.readAhead) == 0 {
		return socket.Read(b)
	}

	n := copy(b, c.readAhead)
	c.readAhead = c.readAhead[n:]
	if len(c.readAhead) == 0 {
		c.readAhead = nil
	}
	c.Hold(-n)
	return n, nil
}

// duplexConn reads ahead on a connection that has its own goroutine. It lies below TLS, which cannot resume a write.
type duplexConn struct {
	net.Conn
	owner *Conn
}

func (d duplexConn) Read(b []byte) (int, error) { return d.owner.readFrom(d.Conn, b) }

// Write blocks until all of b is sent. A deadline cannot be set only on a closed socket, where the write fails too.
func (d duplexConn) Write(b []byte) (sent int, err error) {
	for {
		_ = d.SetWriteDeadline(time.Now().Add(duplexInterval))
		n, err := d.Conn.Write(b[sent:])
		sent += n
		if !errors.Is(err, os.ErrDeadlineExceeded) || d.owner.isClosing { // the last TLS alert is not worth a wait
			return sent, err
		}

		_ = d.SetReadDeadline(time.Now().Add(duplexInterval))
		for d.owner.mayReadAhead() && d.owner.readAheadWith(d.Conn.Read) {
		}
		_ = d.SetReadDeadline(time.Time{})
	}
}
