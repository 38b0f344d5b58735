package transport

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"headroom/node/contention"
	"headroom/node/internal/inflight"
	"headroom/node/internal/protocol/watchdog"
	"headroom/node/wire"
)

// Conn is one connection with one stream of frames in each direction. All
// methods may be called from any goroutine unless they say otherwise.
type Conn struct {
	// State belongs to the Handler: set it in Opened, use it in Frames,
	// Drained and Closed. The transport never touches it.
	State any

	host          *host
	handler       Handler
	clientHandler ClientHandler // nil if c never joins an event loop; for an accepted connection, it is handler
	previewer     Previewer     // handler, if it previews the input of c
	carrier       carrier
	sock          *socket // the socket of a TCP connection, which any goroutine may flush; nil for QUIC
	peer          Peer
	accepted      bool // the peer dialed
	throttled     bool // the reader is subject to the in-flight budget; see throttle.go
	maxPending    int  // Config.MaxPending, in bytes
	maxPart       int  // the most payload that follows one header, in both directions; see large.go

	progress   streamProgress
	watchState watchState // state of the hang detection; only the host's watcher uses it
	idle       idleState

	// Only the reader uses these.
	readBuf    readBuffer
	incoming   incomingFrame
	lastReadAt time.Duration // when the last read ended, by host.now
	lightReads int           // consecutive light reads (see loop.go), up to lightReadsToJoin; -1 during any other read
	preview    [1][]byte     // the argument of Preview, kept here to save an allocation

	lastTraffic atomic.Pointer[Traffic] // the byte counts as last read, for use after the socket is closed
	tcpError    atomic.Pointer[error]   // why the last attempt to replace c with a TCP connection failed; see fallback.go

	done   chan struct{} // closed by Close
	closed atomic.Bool   // equivalent to done, and cheaper to check
	err    error         // why c was closed; written before done is closed

	// writeWaitSince is when the flusher began to wait for the peer, in nanoseconds since the host's start,
	// or 0. checkStall reads it.
	writeWaitSince atomic.Int64
	// receivingSince is when the reader began to wait for more of a large frame, or 0.
	receivingSince       atomic.Int64
	hasLargeBacklog      atomic.Bool   // the backlog is at least inflight.LargeRequestBytes
	handlingFrames       atomic.Bool   // the reader is handling frames, and will flush afterwards
	earlyFlushPending    atomic.Int32  // the pending bytes, if they are enough for an early flush; see earlyFlushBytes
	backlogOverThreshold atomic.Bool   // so much is unsent that an accepting reader must pause; see backlogThreshold
	wake                 chan struct{} // wakes the flusher; capacity 1, so wake-ups coalesce

	mu         contention.Mutex // guards all below; no other lock is taken under it
	isClosing  bool
	overflowed bool // a reply exceeded the send buffer's limit, so c is about to be closed

	// The send buffers.
	pendingBuf         []byte         // appended frames that no write has taken yet
	queue              sendQueue      // large frames, and the frames that must follow them
	spareBuf           []byte         // the second buffer, swapped with pendingBuf
	smallBatches       int            // the consecutive batches that filled less than a quarter of a large buffer
	sending            bool           // a goroutine writes to the carrier, and owns spareBuf
	writeBlocked       bool           // the kernel accepted only a part, so the flusher must wait for the peer
	unsentBytes        int            // bytes taken from pendingBuf that the carrier has not yet accepted
	reservedBytes      int            // bytes of responses announced with Reserve
	reservedLargeBytes int            // the part of reservedBytes that is for large frames
	budgetShare        inflight.Share // the budget charged for pendingBuf, queue, unsentBytes and reservedBytes
	pendingFrames      int            // frames in pendingBuf

	// Notifications.
	flusherRunning bool          // the flusher goroutine exists
	flusherWoken   bool          // the channel wake holds a signal
	spaceFreed     chan struct{} // closed when bytes were sent; nil if no goroutine waits
	onSent         []func()      // callbacks to run when the pending frames have been sent
	onWritten      []func()      // callbacks to run when the write in progress ends
}

func newConn(h *host, hd Handler, by carrier, p Peer, accepted bool) *Conn {
	c := &Conn{
		host:       h,
		handler:    hd,
		carrier:    by,
		peer:       p,
		accepted:   accepted,
		maxPending: h.maxPending,
		maxPart:    maxPartOf(by.State().NegotiatedProtocol),
		done:       make(chan struct{}),
		wake:       make(chan struct{}, 1),
	}
	c.watchState.monitor.IntervalsBeforeProbe = watchdog.NodeSilentIntervals
	if p.Class == ClassClient {
		c.watchState.monitor.IntervalsBeforeProbe = watchdog.ClientSilentIntervals
	}
	c.clientHandler = h.loopHandler
	if accepted && p.Class == ClassClient {
		c.clientHandler, _ = hd.(ClientHandler)
	}
	if c.clientHandler != nil || p.Class == ClassReplication {
		c.previewer, _ = hd.(Previewer)
	}
	c.throttled = h.budget != nil && accepted && p.Class == ClassClient
	if s, ok := by.(tlsCarrier); ok {
		c.sock = s.sock
		c.sock.cork(s.Conn)
	}
	return c
}

// start starts the reader goroutine of c. The flusher starts when it is first needed.
func (c *Conn) start() {
	c.trackThrottled(true)
	c.host.wg.Go(c.readLoop)
}

// Peer returns the identity and address of the other end.
func (c *Conn) Peer() Peer { return c.peer }

// Protocol returns TCP or QUIC, whichever carries the connection.
func (c *Conn) Protocol() Protocol {
	if c.sock != nil {
		return TCP
	}
	return QUIC
}

// Accepted reports whether the other side dialed.
func (c *Conn) Accepted() bool { return c.accepted }

// Done returns a channel that is closed when either side closes c. Err then returns the reason.
func (c *Conn) Done() <-chan struct{} { return c.done }

// Err returns the reason why c was closed, or nil while it is open.
func (c *Conn) Err() error {
	if !c.closed.Load() {
		return nil
	}
	<-c.done
	return c.err
}

// Codes with which a connection is closed (RFC 9000 §20.2: the application's
// choice).
const (
	codeNormalClose quic.ApplicationErrorCode = iota
	codeMalformed
	codePeerRejected
	codeConnLimit
	codeStalled
	codeHung
)

// maxCloseReasonLen bounds the text sent with a close: it must fit one packet.
const maxCloseReasonLen = 200

// Close closes c at once. Frames that were appended and not yet sent are lost, and pending reads and writes on both
// sides fail. The other side is told the reason, which may be nil; a reason that wraps wire.ErrFrame counts as
// malformed input.
//
// Close does not wait for the Handler, which may call it: Handler.Closed follows on
// a reader goroutine. Only the first call counts.
func (c *Conn) Close(reason error) {
	if reason == nil {
		reason = ErrClosed
	}
	c.mu.Lock()
	if c.isClosing {
		c.mu.Unlock()
		return
	}
	c.isClosing = true
	c.pendingBuf, c.queue = nil, sendQueue{}
	c.publishBacklogLocked()
	c.mu.Unlock()

	c.err = reason
	code := c.countCloseReason(reason) // before any goroutine can see that c is closed
	c.closed.Store(true)
	close(c.done)
	text := reason.Error()
	c.traffic() // stores the final counts while the socket is open
	c.carrier.Abort(code, text[:min(len(text), maxCloseReasonLen)])
	c.host.removeConn(c)
}

func (c *Conn) countCloseReason(reason error) quic.ApplicationErrorCode {
	switch {
	case errors.Is(reason, wire.ErrFrame):
		c.host.stats.Malformed.Add(1)
		return codeMalformed
	case errors.Is(reason, ErrStalled):
		c.host.stats.Stalled.Add(1)
		return codeStalled
	case errors.Is(reason, ErrHung):
		c.host.recordHang(c, reason)
		return codeHung
	case errors.Is(reason, ErrPeerRejected):
		return codePeerRejected
	}
	return codeNormalClose
}

// checkStall closes c if the peer has stalled for stallTimeout. The peer stalls if it accepts no bytes, or if it stops
// sending in the middle of a large frame for which memory is reserved.
func (c *Conn) checkStall(now time.Duration) {
	since := c.writeWaitSince.Load()
	if since != 0 && now-time.Duration(since) > stallTimeout {
		c.Close(fmt.Errorf("%w for %v", ErrStalled, stallTimeout))
	}
	if since = c.receivingSince.Load(); since != 0 && now-time.Duration(since) > stallTimeout {
		c.Close(fmt.Errorf("%w: a frame is incomplete after %v", ErrStalled, stallTimeout))
	}

	// A replica write must not arrive after the tombstone of a delete that has overtaken it is gone; see stripes.go.
	if c.peer.Class == ClassReplication && c.queuedFor(now) > stallTimeout {
		c.Close(fmt.Errorf("%w: a frame is unsent after %v", ErrStalled, stallTimeout))
	}
}
