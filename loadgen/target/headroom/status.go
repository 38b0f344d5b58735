package headroom

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"headroom/node/adminconn"
	"headroom/node/status"
	"headroom/node/transport"
)

// These admin commands return a node's status and its wall clock.
const (
	statusCommand = "status"
	clockCommand  = "clock"
)

// StatusClient queries the status of nodes over persistent connections. It is safe for concurrent use.
type StatusClient struct {
	dialer *transport.Dialer

	mu    sync.Mutex // guards conns
	conns map[string]*statusConn
}

// statusConn is a connection to one node, with at most one request in flight.
type statusConn struct {
	inUse chan struct{}   // capacity 1: held while a request is in flight
	conn  *adminconn.Conn // nil until it is dialed, and after an error
}

// NewStatusClient returns a client with the credentials of cfg. The caller must close it.
func NewStatusClient(cfg Config) (*StatusClient, error) {
	dialer, err := NewDialer(cfg)
	if err != nil {
		return nil, err
	}
	return &StatusClient{dialer: dialer, conns: map[string]*statusConn{}}, nil
}

// NewDialer returns a dialer with the credentials of cfg. The caller must close it.
func NewDialer(cfg Config) (*transport.Dialer, error) {
	creds, err := cfg.LoadCredentials()
	if err != nil {
		return nil, err
	}
	return transport.NewDialer(transport.DialerConfig{Credentials: creds, Insecure: cfg.Insecure})
}

// FetchStatus returns the status of the node at addr, and its JSON document. See status.Parse for the errors.
func (s *StatusClient) FetchStatus(ctx context.Context, addr string) (*status.Status, []byte, error) {
	text, _, _, err := s.command(ctx, addr, statusCommand)
	if err != nil {
		return nil, nil, err
	}
	parsed, err := status.Parse(text)
	return parsed, text, err
}

// command sends an admin command. It returns the response and the times of sending and receiving.
func (s *StatusClient) command(ctx context.Context, addr, command string) (text []byte, sent, got time.Time, err error) {
	s.mu.Lock()
	c := s.conns[addr]
	if c == nil {
		c = &statusConn{inUse: make(chan struct{}, 1)}
		s.conns[addr] = c
	}
	s.mu.Unlock()

	select {
	case c.inUse <- struct{}{}:
		defer func() { <-c.inUse }()
	case <-ctx.Done():
		return nil, sent, got, ctx.Err()
	}

	if c.conn == nil {
		if c.conn, err = adminconn.Dial(ctx, s.dialer, addr); err != nil {
			return nil, sent, got, fmt.Errorf("ask %s for its %s: %w", addr, command, err)
		}
	}

	sent = time.Now()
	text, err = c.conn.RoundTrip(ctx, command)
	got = time.Now()
	if err != nil {
		c.conn.Close(err)
		c.conn = nil
		err = fmt.Errorf("ask %s for its %s: %w", addr, command, err)
	}
	return text, sent, got, err
}

// Close closes the connections. No request may be in flight.
func (s *StatusClient) Close() error { return s.dialer.Close() }

// numClockSamples is the number of round trips that MeasureClockOffset measures; it uses the fastest. With 16, at least one usually
// avoids queueing, even on a busy network path.
const numClockSamples = 16

// ClockOffset is this machine's wall clock minus that of a node. Error bounds its uncertainty, and is
// half of the fastest round trip.
type ClockOffset struct {
	Node          string
	Offset, Error time.Duration
}

// MeasureClockOffset compares this machine's wall clock with that of the node at addr. It returns an error if the
// node does not report its clock.
func (s *StatusClient) MeasureClockOffset(ctx context.Context, addr string) (ClockOffset, error) {
	best := ClockOffset{Error: time.Hour}
	for range numClockSamples {
		text, sent, got, err := s.command(ctx, addr, clockCommand)
		if err != nil {
			return best, err
		}

		var answer struct {
			Node   string `json:"node"`
			UnixNS int64  `json:"unix_ns"`
			Error  string `json:"error"`
		}
		if err := json.Unmarshal(text, &answer); err != nil {
			return best, fmt.Errorf("clock of %s: %w", addr, err)
		}
		if answer.UnixNS == 0 {
			return best, fmt.Errorf("%s does not report its clock: %s", addr, answer.Error)
		}

		if c := clockOffset(sent, got, time.Unix(0, answer.UnixNS)); c.Error < best.Error {
			c.Node = answer.Node
			best = c
		}
	}
	return best, nil
}

// clockOffset estimates the clock offset from one round trip. The error comes from the monotonic clock, so
// it does not change if the wall clock is set meanwhile. The node is assumed to have read its clock in the
// middle of the round trip.
func clockOffset(sent, got, node time.Time) ClockOffset {
	half := got.Sub(sent) / 2
	return ClockOffset{Offset: sent.Add(half).Sub(node.Round(0)), Error: half}
}
