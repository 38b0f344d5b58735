package adminconn

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/quic-go/quic-go"

	"headroom/node/timer"
	"headroom/node/transport"
)

// redialPause is the time between two attempts to connect.
const redialPause = 50 * time.Millisecond

// DialUntilDone connects to the node at addr. The transport abandons a silent handshake after a few seconds, so
// DialUntilDone repeats it until ctx ends.
func DialUntilDone(ctx context.Context, d *transport.Dialer, addr string) (*Conn, error) {
	for {
		conn, err := Dial(ctx, d, addr)
		if !IsTimeout(err) || !timer.Sleep(ctx, redialPause) {
			return conn, err
		}
	}
}

// IsTimeout reports whether a dial has failed because the node was silent.
func IsTimeout(err error) bool {
	if errors.Is(err, transport.ErrPeerRejected) { // the attempt with the other protocol may have timed out
		return false
	}
	return errors.As(err, new(*quic.IdleTimeoutError)) || errors.As(err, new(*quic.HandshakeTimeoutError)) ||
		errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded)
}
