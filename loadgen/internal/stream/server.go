// Package stream is the client for protocols whose replies come in the order of the requests, such as those of Redis
// and memcached. It owns connections, pipelining, deadlines, reconnects and routing by hash slot. A driver supplies the
// Protocol. A lane is the set of connections of one of the generator's workers, and a pipe is one pipelined connection.
//
// A request that was never written fails; a write that was written and has no reply is in doubt.
// Start reading at Server, then serverLane and pipe.
package stream

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"headroom/loadgen/target"
)

// Protocol is the part of a Server that is specific to the server software.
type Protocol interface {
	target.Refuser
	// NewCodec returns the codec for one connection.
	NewCodec() Codec
	// CheckTTL rejects a TTL that the protocol cannot express.
	CheckTTL(time.Duration) error
	// Describe names the dialect and says how it sends a batch.
	Describe() (dialect, batch string)
	// EvictionCount returns the number of records that the server has evicted since its start.
	EvictionCount(*bufio.ReadWriter) (int64, error)
	// Inspect returns the limits of a server. share is the fraction of all keys that the server receives, and
	// keyLen is the length of a key in bytes.
	Inspect(c *Conn, keyLen int, share float64) (target.Inspection, error)
}

// Server is the target for one server. Its lanes have pipelined connections of their own.
type Server struct {
	baseTarget
	Spec     *target.Spec // has exactly one address
	Protocol Protocol
	// Proxy reports that the server is a proxy such as twemproxy, which closes the connection when it
	// receives a command without a key.
	Proxy       bool
	dialLimiter dialLimiter
}

// SpecForServer returns a copy of s for the one server at addr, with at least one connection per lane.
func SpecForServer(s *target.Spec, addr string) *target.Spec {
	one := *s
	one.Addrs = []string{addr}
	one.Connections = max(s.Connections, 1)
	return &one
}

// ErrProxy is returned for requests that a proxy does not forward.
var ErrProxy = errors.New("the target is a proxy that forwards only data commands, not statistics or MONITOR")

// OpenTimeout returns the time limit for a login or a short query. It grows with the server's round-trip time.
func (s *Server) OpenTimeout() time.Duration { return s.dialLimiter.timeout() }

// Exchange opens a new connection, calls exchange and closes the connection. If ctx has no deadline,
// OpenTimeout applies.
func (s *Server) Exchange(ctx context.Context, exchange func(*bufio.ReadWriter) error) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.OpenTimeout())
		defer cancel()
	}

	began := time.Now()
	c, err := s.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Now()) })()
	if err = exchange(bufio.NewReadWriter(bufio.NewReader(c), bufio.NewWriter(c))); err == nil {
		s.dialLimiter.observe(time.Since(began))
	}
	return err
}

// Query is like Exchange, but logs in first.
func (s *Server) Query(ctx context.Context, query func(*bufio.ReadWriter) error) error {
	return s.Exchange(ctx, func(rw *bufio.ReadWriter) error {
		if err := s.Protocol.NewCodec().Handshake(rw); err != nil {
			return err
		}
		return query(rw)
	})
}

// Dial opens a connection without logging in.
func (s *Server) Dial(ctx context.Context) (net.Conn, error) {
	if s.Spec.Dial != nil {
		return s.Spec.Dial(s.Spec.Addrs[0])
	}
	return Dial(ctx, s.Spec.Addrs, s.Spec.TLS)
}

// EvictionCount implements target.Evicter.
func (s *Server) EvictionCount(ctx context.Context) (n int64, err error) {
	if s.Proxy {
		return 0, ErrProxy
	}
	err = s.Query(ctx, func(rw *bufio.ReadWriter) error {
		n, err = s.Protocol.EvictionCount(rw)
		return err
	})
	return n, err
}

// Inspect implements target.Inspector.
func (s *Server) Inspect(ctx context.Context) (target.Inspection, error) { return s.inspect(ctx, 1) }

// inspect queries a server that receives the given share of the keys.
func (s *Server) inspect(ctx context.Context, share float64) (target.Inspection, error) {
	c, err := s.Connect(ctx, "")
	if err != nil {
		return target.Inspection{}, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()

	// The length of a key is estimated from a key number with ten digits.
	return s.Protocol.Inspect(c, s.Spec.KeySpace.NameLen(1e9, target.Write), share)
}

// Settings implements target.SettingsReporter.
func (s *Server) Settings() map[string]string {
	dialect, batch := s.Protocol.Describe()
	if s.Proxy {
		dialect += ", through a proxy"
	}
	return map[string]string{
		"client":            "built in, " + dialect,
		"connections":       strconv.Itoa(s.Spec.Connections) + " per lane and server, pipelined",
		"connect_timeout":   minOpenTimeout.String() + " plus 4 times the fastest login",
		"reconnect_backoff": fmt.Sprintf("%v to %v", minRedialDelay, MaxRedialDelay),
		"read_retries":      "until the deadline while unsent; none once sent",
		"write_retries":     "until the deadline while unsent; none once sent",
		"put":               target.PutSemanticsText,
		"batch":             batch,
		"tls":               target.FormatOnOff(s.Spec.TLS != nil),
	}
}

// baseTarget implements the features that Server and Router have in common.
type baseTarget struct{ consistency Consistency }

// CounterKeys implements target.CounterKeys.
func (baseTarget) CounterKeys() {}

// MaxReplyBytes implements target.ReplyLimiter. It is half of the smallest Limit.Reserve of Redis.
func (baseTarget) MaxReplyBytes() int { return 256 << 10 }

// Close implements target.Target. It does nothing, because the lanes own all connections.
func (baseTarget) Close() error { return nil }

// CheckSupported implements target.Refuser.
func (s *Server) CheckSupported(k target.Kind) error { return s.Protocol.CheckSupported(k) }

// Ordered implements target.Ordered. A server executes the requests of one connection in order, but a
// proxy may spread them over several connections.
func (s *Server) Ordered() bool { return s.Spec.Connections == 1 && !s.Proxy }

// Connections implements target.ConnectionCounter.
func (s *Server) Connections(inFlight int) int { return min(s.Spec.Connections, inFlight) }

// NumServers implements target.Pooler.
func (s *Server) NumServers() int { return 1 }

// NewLane implements target.Target.
func (s *Server) NewLane(inFlight int, complete func(*target.Result)) (target.Lane, error) {
	return s.NewPoolLane(target.Pool{}, inFlight, complete)
}

// NewPoolLane implements target.Pooler.
func (s *Server) NewPoolLane(p target.Pool, inFlight int, complete func(*target.Result)) (target.PoolLane, error) {
	return s.newLane(p, inFlight, complete), nil
}
