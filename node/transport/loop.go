package transport

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/wire"
)

// A client that sends one small request at a time costs less in an event loop than on a goroutine of its own. The loop
// handles the requests of many connections step by step, so that code, stack and buffers stay in the CPU caches.
//
// Loops exist on Linux, for TCP. A loop reads all its ready connections, prefetches their records, executes the
// requests and then sends the responses. Batches, scans, admin commands and throttled connections need a goroutine.
// Both kinds of reader call the same code to handle frames.
//
// Invariant: a loop never waits for a connection, and does little work for each. A connection that needs more leaves the
// loop, before its frame is handled, and continues on a reader goroutine. It joins a loop again when it has been light
// for a while, or is idle. Every connection starts on a goroutine.
const (
	// A read is light if it brings at most maxLightFrames nonblocking frames in a small buffer, and handling them takes at most
	// maxLightTime. The time catches a small request that turns out to be slow, such as an update of a large collection.
	maxLightFrames = 4
	maxLightTime   = 250 * time.Microsecond
	// lightReadsToJoin is the number of consecutive light reads after which a connection joins a loop. Joining and
	// leaving take several system calls, so a client that mixes light and heavy requests must not move often.
	lightReadsToJoin = 64
)

// errChangeReader stops the reading of a connection that has to join or leave a loop. It does not end the connection.
var errChangeReader = errors.New("transport: the connection changes its reader")

// eventLoops are the loops of a host or of SharedLoops, at most one for each core. A loop exists only while it has connections.
type eventLoops struct {
	cores int // Config.Cores; zero: GOMAXPROCS

	mu   sync.Mutex // guards list, and is held to add or remove a connection; taken after socket.mu, before descriptor.mu
	list []*eventLoop
}

// SharedLoops are event loops for the TCP connections of several Dialers. They save CPU time if many connections have
// input at once. Otherwise they add a system call to each response. The zero value is ready to use, and is disabled.
type SharedLoops struct {
	loops eventLoops
	users atomic.Int32 // the calls of Enable whose disable has not been called
}

// Enable lets connections with light input join the loops, until disable is called. Calls may overlap. A Handler that blocks
// then delays the connections of all the Dialers.
func (s *SharedLoops) Enable() (disable func()) {
	s.users.Add(1)
	return sync.OnceFunc(func() { s.users.Add(-1) })
}

type sharedLoopsKey struct{}

// WithSharedLoops returns a context with which client.Dial uses s. Only a load generator needs that, so it is not a field of
// client.Config, which every later release has to keep.
func WithSharedLoops(ctx context.Context, s *SharedLoops) context.Context {
	return context.WithValue(ctx, sharedLoopsKey{}, s)
}

// SharedLoopsFrom returns the loops that WithSharedLoops has added to ctx, or nil.
func SharedLoopsFrom(ctx context.Context) *SharedLoops {
	s, _ := ctx.Value(sharedLoopsKey{}).(*SharedLoops)
	return s
}

// sharedLoopHandler is the ClientHandler of a dialed connection. Once the loops are disabled, any frame ends its stay.
type sharedLoopHandler struct{ shared *SharedLoops }

func (h sharedLoopHandler) IsNonblocking(wire.Header) bool { return h.shared.users.Load() > 0 }
func (sharedLoopHandler) Preview(*Conn, [][]byte)          {}

// inLoop reports whether a loop reads c. Only the reader calls it.
func (c *Conn) inLoop() bool { return c.sock != nil && c.sock.desc.loop != nil }

// isNonblocking reports whether a frame can be handled without waiting, and in a short time.
func (c *Conn) isNonblocking(h wire.Header) bool {
	return c.clientHandler != nil && c.clientHandler.IsNonblocking(h) && !c.hasLargeBacklog.Load() &&
		!(c.throttled && c.host.budget.WouldBlock(0))
}
