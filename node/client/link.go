package client

import (
	"context"
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// link is the part of a connection that the client uses: a *transport.Conn, or a fake in tests.
type link interface {
	// Append calls add to append one frame to the send buffer. It never blocks on the network. After an error, nothing
	// is sent.
	Append(add func(b []byte) []byte) error
	// Put is like Append, but the frame may wait for Flush.
	Put(add func(b []byte) []byte) error
	// Flush sends the frames that Put has added.
	Flush()
	// Close ends the link. The channel that Done returns is then closed.
	Close(reason error)
	// Done is closed when the link has ended.
	Done() <-chan struct{}
	// OnSent calls f when everything appended so far has been sent. f may never be called.
	OnSent(f func())
	// SinceRead returns how long ago the frame that is being handled was read.
	SinceRead() time.Duration
}

// receiver gets the frames of one link, one at a time, on the link's reader
// goroutine. The payload is valid during the call only.
type receiver interface {
	handleFrame(h wire.Header, payload []byte)
	// handleDrained is called when all frames received so far have been handled.
	handleDrained()
}

// dialer opens links.
type dialer interface {
	// dial connects to addr. The peer must have the ID node, unless that is zero. It returns the peer's ID.
	dial(ctx context.Context, addr string, node cluster.NodeID, in receiver) (link, cluster.NodeID, error)
	// awaitReplacement waits until a link over a better protocol than l's is open, and returns it. l stays open. The
	// result is nil if l or ctx ends first.
	awaitReplacement(ctx context.Context, l link, in receiver) link
	// close ends all links and waits for their goroutines to exit.
	close() error
}
