package target

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"headroom/loadgen/address"
)

// StreamConfig says which server of a pipelined protocol to load.
type StreamConfig struct {
	// Addrs are host:port. A Stream has one.
	Addrs    []string
	User     string // empty: none
	Password address.Secret
	TLS      *tls.Config // nil: none
	DB       int         // Redis database
	KeySpace KeySpace
	// Sentinel, if not empty, names the primary that the Redis Sentinels at Addrs monitor.
	Sentinel string
	// SentinelLogin is set if the Sentinels have other credentials than the primary.
	SentinelLogin Login
	// Connections per lane, default 1. With as many as there are operations in
	// flight, nothing is pipelined.
	Connections int
}

// Login is a user, which may be empty, and a password.
type Login struct {
	User     string
	Password address.Secret
}

// ErrProxy is returned for requests that a proxy does not forward.
var ErrProxy = errors.New("the target is a proxy that forwards only data commands, not statistics or MONITOR")

// Stream is a server behind pipelined connections: Redis or memcached.
type Stream struct {
	cfg    StreamConfig
	refuse func(Kind) error
	// checkTTL rejects a TTL that the protocol cannot express. It may be nil.
	checkTTL func(time.Duration) error
	codec    func() codec // one for each connection
	// evicted asks the server how many records it has evicted since its start.
	evicted func(*bufio.ReadWriter) (int64, error)
	// proxy is set if the server closes the connection at commands without a key, as twemproxy does.
	proxy bool
}

// openTimeout is how long a server may take to answer at first where the
// caller sets no deadline.
const openTimeout = time.Second

// ask opens a connection of its own for a few questions.
func (s *Stream) ask(ctx context.Context, questions func(*bufio.ReadWriter) error) error {
	c, err := s.dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Now()) })()
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(openTimeout)
	}
	if err := c.SetDeadline(deadline); err != nil {
		return err
	}
	return questions(bufio.NewReadWriter(bufio.NewReader(c), bufio.NewWriter(c)))
}

func (s *Stream) dial(ctx context.Context) (net.Conn, error) {
	return dialAny(ctx, s.cfg.Addrs, s.cfg.TLS)
}

// Evicted implements Evicter.
func (s *Stream) Evicted(ctx context.Context) (n int64, err error) {
	if s.proxy {
		return 0, ErrProxy
	}
	err = s.ask(ctx, func(rw *bufio.ReadWriter) error {
		if err := s.codec().hello(rw); err != nil {
			return err
		}
		n, err = s.evicted(rw)
		return err
	})
	return n, err
}

// Refuse implements Refuser.
func (s *Stream) Refuse(k Kind) error { return s.refuse(k) }

// Linearizable implements the interface: one server is, but a proxy may move keys.
func (s *Stream) Linearizable() bool { return !s.proxy }

// Ordered implements the interface: a server executes the requests of one connection in order.
// A proxy may spread them over several connections.
func (s *Stream) Ordered() bool { return s.cfg.Connections == 1 && !s.proxy }

// Close implements Target.
func (s *Stream) Close() error { return nil }

// Connections implements Connector.
func (s *Stream) Connections(inFlight int) int { return min(s.cfg.Connections, inFlight) }

// NewLane implements Target.
func (s *Stream) NewLane(inFlight int, complete func(*Result)) (Lane, error) {
	return s.newLane(inFlight, complete), nil
}

func (s *Stream) newLane(inFlight int, complete func(*Result)) *streamLane {
	n := s.Connections(inFlight)
	l := &streamLane{checkTTL: s.checkTTL}
	for range n {
		l.pipes = append(l.pipes, newPipe(s, (inFlight+n-1)/n, complete))
	}
	return l
}

// streamLane spreads its operations over its connections in turn.
type streamLane struct {
	pipes    []*pipe
	next     int
	checkTTL func(time.Duration) error // see Stream
}

// Submit implements Lane.
func (l *streamLane) Submit(op *Op) error { return l.submitAfter(nil, op) }

// submitAfter is pipe's submit, on the next connection that has room.
func (l *streamLane) submitAfter(first, op *Op) error {
	if l.checkTTL != nil {
		if err := l.checkTTL(op.TTL); err != nil {
			return err
		}
	}
	for range l.pipes {
		p := l.pipes[l.next]
		if l.next++; l.next == len(l.pipes) {
			l.next = 0
		}
		if err := p.submit(first, op); err != ErrFull {
			return err
		}
	}
	return ErrFull
}

// Flush implements Lane.
func (l *streamLane) Flush() {
	for _, p := range l.pipes {
		p.flush()
	}
}

// Close implements Lane.
func (l *streamLane) Close() error {
	for _, p := range l.pipes {
		p.close()
	}
	return nil
}

func appendUint(b []byte, v uint64) []byte {
	if v < 10 {
		return append(b, byte('0'+v))
	}
	var digits [20]byte
	i := len(digits)
	for ; v > 0; v /= 10 {
		i--
		digits[i] = byte('0' + v%10)
	}
	return append(b, digits[i:]...)
}

// readLine reads a line of a protocol without its end. It is valid until the
// next read.
func readLine(in *bufio.Reader) ([]byte, error) {
	line, err := in.ReadSlice('\n')
	if err != nil {
		return nil, err
	}
	if len(line) < 2 || line[len(line)-2] != '\r' {
		return nil, fmt.Errorf("a reply line does not end with CRLF: %.40q", line)
	}
	return line[:len(line)-2], nil
}

// parseUint reads a whole number of at most 18 digits.
func parseUint(b []byte) (int, bool) {
	if len(b) == 0 || len(b) > 18 {
		return 0, false
	}
	v := 0
	for _, c := range b {
		if c < '0' || c > '9' {
			return 0, false
		}
		v = 10*v + int(c-'0')
	}
	return v, true
}

// replyMax bounds a value in a reply: twice the largest that is ever written.
const replyMax = 2 << 20

// readValue reads n bytes and the end of the line into buf.
func readValue(in *bufio.Reader, n int, buf []byte) ([]byte, error) {
	if n > replyMax {
		return buf, fmt.Errorf("a reply has a value of %d bytes, larger than any that the generator writes", n)
	}
	if cap(buf) < n+2 {
		buf = make([]byte, n+2)
	}
	buf = buf[:n+2]
	for at := 0; at < len(buf); {
		m, err := in.Read(buf[at:])
		if err != nil {
			return buf, err
		}
		at += m
	}
	if buf[n] != '\r' || buf[n+1] != '\n' {
		return buf, fmt.Errorf("a value of %d bytes is not followed by CRLF", n)
	}
	return buf[:n], nil
}
