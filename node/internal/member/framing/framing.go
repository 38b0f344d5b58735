// Package framing defines how a node exchanges frames with its host: the classes of connections, the
// payload of a frame, and the connection on which a response is sent. Package wire defines the
// encoding. Package member and its parts use these types, and the server and the simulator
// implement them.
package framing

import (
	"fmt"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/buffers"
	"headroom/node/wire"
)

// TrafficClass is the kind of a connection. Each kind of traffic has a connection of its
// own, so that none delays another.
type TrafficClass uint8

// The classes. Client carries requests of clients; the others connect nodes.
const (
	Client TrafficClass = iota
	Control
	Replication
	Bulk
	// Datagram is not a connection. The frame is sent as a datagram, which is faster but may be lost,
	// delayed or duplicated. A Sender may use Replication instead.
	Datagram
)

// String returns the name of the class.
func (c TrafficClass) String() string {
	return [...]string{"client", "control", "replication", "bulk", "note"}[min(c, Datagram)]
}

// Message is the payload of a frame. Its Append method appends the encoded payload to b.
type Message = interface {
	Append(b []byte) []byte
}

// Conn is a connection on which frames arrive. Its methods may be called from any
// goroutine and under any lock, as they only append to a buffer. A Message is valid
// during the call only.
type Conn interface {
	// ReplyBuffered sends the response to the frame that is being received on this connection. It is flushed
	// together with the responses to the frames that arrived with that frame.
	ReplyBuffered(h wire.Header, m Message)
	// Reply sends the response to an earlier frame.
	Reply(h wire.Header, m Message)
	// ReplyAll is Reply for n frames. The responses are flushed together, immediately if the
	// network accepts them.
	ReplyAll(n int, answer func(i int) (wire.Header, Message))
	// ReplyOrDrop is Reply for messages that may be dropped, because the other side retries.
	ReplyOrDrop(h wire.Header, m Message)
	// Close closes the connection because the node cannot accept a frame that arrived on it.
	Close(reason error)
	// FrameAge returns the time since the bytes of the current frame were read.
	FrameAge() time.Duration
}

// LocalCaller is a client in the same process as the node, which needs no connection.
type LocalCaller interface {
	// Replied receives the response to the request with the given id. It is called under locks, so
	// it must not block or call the node. r is valid only during the call. Requests whose IDs have the same upper
	// half are forwarded on the same connection.
	Replied(id uint64, r *wire.Reply)
}

// Sender sends frames to other nodes. Send must not block. A Message is valid only during
// the call.
type Sender interface {
	// Send sends a frame to another node. It reports whether a connection accepted the frame.
	Send(to cluster.NodeID, c TrafficClass, h wire.Header, m Message) bool
}

// Encoded is a Message that is encoded already.
type Encoded []byte

// Append implements Message.
func (e *Encoded) Append(b []byte) []byte { return buffers.Append(b, *e) }

// BadFrameError returns the error with which to close a connection that sent a bad frame. err is the
// parse error, or nil if the frame refers to something unknown.
func BadFrameError(err error) error {
	if err != nil {
		return err
	}
	return fmt.Errorf("%w: it refers to something that this node does not have", wire.ErrFrame)
}
