package client

import (
	"context"
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// link is the part of a connection that the client uses: a *transport.Conn, or a fake in tests.
type link interface {
	// Append lets add append one frame to the send buffer. It never blocks on
	// the network; on an error nothing is sent.
	Append(add func(b []byte) []byte) error
	// Put is Append of a frame that may wait for Flush.
	Put(add func(b []byte) []byte) error
	// Flush sends what was Put.
	Flush()
	// Close ends the link; Done follows.
	Close(reason error)
	// Done is closed when the link has ended.
	Done() <-chan struct{}
	// OnSent calls f when everything appended so far has been sent. The call is not guaranteed.
	OnSent(f func())
	// SinceRead is how long ago the frame that is being handled was read.
	SinceRead() time.Duration
}

// receiver gets the frames of one link, one at a time, on the link's reader
// goroutine. The payload is valid during the call only.
type receiver interface {
	frame(h wire.Header, payload []byte)
	// drained is called after the last frame that has arrived.
	drained()
}

// dialer opens links.
type dialer interface {
	// dial connects to addr, where node must be; zero accepts any node. It returns the
	// node that answered.
	dial(ctx context.Context, addr string, node cluster.NodeID, in receiver) (link, cluster.NodeID, error)
	// close ends all links and returns when their goroutines have.
	close() error
}
