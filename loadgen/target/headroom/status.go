package headroom

import (
	"context"
	"fmt"
	"time"

	"headroom/node/adminconn"
	"headroom/node/health/poll"
	"headroom/node/transport"
)

// NewPoller returns a poller of the status of all nodes. The caller must close it.
func NewPoller(cfg Config, seeds []string, timeout time.Duration) (*poll.Poller, error) {
	dialer, err := NewDialer(cfg)
	if err != nil {
		return nil, err
	}
	return poll.NewForStatus(dialer, seeds, timeout), nil
}

// NewDialer returns a dialer with the credentials of cfg. The caller must close it.
func NewDialer(cfg Config) (*transport.Dialer, error) {
	creds, err := cfg.LoadCredentials()
	if err != nil {
		return nil, err
	}
	return transport.NewDialer(transport.DialerConfig{Credentials: creds, Insecure: cfg.Insecure})
}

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
func MeasureClockOffset(ctx context.Context, cfg Config, addr string) (ClockOffset, error) {
	best := ClockOffset{Error: time.Hour}
	dialer, err := NewDialer(cfg)
	if err != nil {
		return best, err
	}
	defer dialer.Close()
	conn, err := adminconn.Dial(ctx, dialer, addr)
	if err != nil {
		return best, err
	}

	for range numClockSamples {
		var answer struct {
			Node   string `json:"node"`
			UnixNS int64  `json:"unix_ns"`
			Error  string `json:"error"`
		}
		sent := time.Now()
		if err := conn.Call(ctx, "clock", &answer); err != nil {
			return best, err
		}
		got := time.Now()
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
