package stream

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/loadgen/target"
)

const (
	// minTimerDelay is the shortest time between two checks of a pipe's deadlines, and the time after
	// which a write to a full socket is retried. It is a hundredth of the usual deadline.
	minTimerDelay = 10 * time.Millisecond
	// never is the value of pipe.timerAt while the timer is stopped.
	never = time.Duration(math.MaxInt64)
	// maxOverdueTime is how long a reply may be missing after its deadline before the connection is closed.
	maxOverdueTime = 2 * time.Second
	// maxQueuedBytes limits the unsent requests of one connection.
	maxQueuedBytes = 64 << 20
	// maxRepliesPerTime limits the replies that share one time of arrival. They count as in flight until they are
	// handled, so more of them would contradict Little's law.
	maxRepliesPerTime = 16
)

// pendingRequest is a request that awaits its reply.
type pendingRequest struct {
	token        uint64
	streamOffset uint64 // offset of the request in the stream of all bytes ever queued
	deadline     time.Duration
	size         int // encoded length in bytes
	batchLen     int // number of records in a batch, or of commands in a target.Command
	kind         target.Kind
	asking       bool // the reply to ASKING comes first
	expired      bool // the request has timed out, and a late reply is dropped
}

// pipe is a pipelined connection that reconnects by itself. Submit appends to a buffer, flush writes
// without blocking, and a reader goroutine completes the requests. Without a connection, requests wait
// in the buffer and fail at their deadline. Writes that were sent on a lost connection are in doubt.
//
// The usual clients would cost the generator at least 1 µs more per operation: go-redis and gomemcache
// hold a goroutine per request, and rueidis allocates and uses a channel for each.
type pipe struct {
	lane        *serverLane
	codec       Codec
	pushSkipper PushSkipper   // the codec, or nil
	in          *bufio.Reader // reads from the current connection
	onComplete  func(*target.Result)
	// afterBurst, if not nil, is called when the reader has handled all replies received so far. It is set before
	// the first submit. inBurst, which only the reader uses, means that such a call is due.
	afterBurst   func()
	inBurst      bool
	lacksScripts bool          // the server has replied NOSCRIPT; only the reader uses it
	needsFlush   bool          // the pipe is in lane.unflushed; guarded by lane.mu
	epoch        time.Time     // the origin of the pipe's deadlines and other times
	done         chan struct{} // closed when run has returned
	wake         chan struct{} // capacity 1: wakes up run
	timer        *time.Timer   // wakes up run at timerAt; an idle pipe has no timer running
	// expireMu keeps a batch from timing out while one of its records is reported. It is taken before all other locks.
	expireMu sync.Mutex
	// mayBeFull is false only while canAcceptLocked is true. It changes under mu.
	mayBeFull atomic.Bool

	mu                sync.Mutex // guards all below; onComplete is never called under it
	timerAt           time.Duration
	batchStart        time.Duration // time of the first submit since the last flush, or zero; later submits reuse it
	pendingRing       []pendingRequest
	ringHead          int
	numPending        int
	numExpired        int     // the number of requests, starting at ringHead, that have timed out
	unsentBytes       []byte  // queued, not yet handed to the kernel
	spareBuf          []byte  // alternates with unsentBytes; see flush
	bytesQueued       uint64  // total bytes ever queued, which is the stream offset of the end of unsentBytes
	bytesSent         uint64  // bytes handed to the kernel or dropped
	writing           bool    // flush is writing without the lock
	conn              *sender // nil while disconnected
	lastErr           error
	closing           bool
	isDraining        bool // the connection takes no further request, and is replaced after its last reply
	noReplySinceCheck bool // requests were pending at the last call of pollStalled, and no reply came since
	isAvailable       bool // the pipe is in lane.available, or is lane.currentPipe
	counts            pipeCounts
}

// pipeCounts counts the use of a pipe.
type pipeCounts struct {
	opened, requests, writes int64
	retiredAt                int64 // the value of requests when a connection was last retired
}

// newPipe starts a pipe that holds at most limit requests.
func newPipe(l *serverLane, limit int, complete func(*target.Result)) *pipe {
	readSize := pipeReadSize
	if l.pool.Connections > 0 {
		readSize = poolReadSize
	}
	p := &pipe{
		lane:        l,
		codec:       l.server.Protocol.NewCodec(),
		in:          bufio.NewReaderSize(nil, readSize),
		onComplete:  complete,
		epoch:       time.Now(),
		pendingRing: make([]pendingRequest, limit),
		done:        make(chan struct{}),
		wake:        make(chan struct{}, 1),
		timer:       time.NewTimer(never),
		timerAt:     never,
	}
	p.pushSkipper, _ = p.codec.(PushSkipper)
	p.markAvailableLocked()
	go p.run()
	return p
}

// needsReconnectLocked reports whether the connection has taken its Pool.ReconnectInterval requests and must be replaced.
func (p *pipe) needsReconnectLocked() bool {
	n := p.lane.pool.ReconnectInterval
	return n > 0 && p.counts.requests-p.counts.retiredAt >= int64(n)
}

// canAcceptLocked reports whether the pool's limits allow another request on this pipe.
func (p *pipe) canAcceptLocked() bool {
	return p.numPending < p.lane.pool.Pipeline && !p.needsReconnectLocked()
}

// markAvailableLocked adds the pipe to the lane's available pipes if it accepts a request.
func (p *pipe) markAvailableLocked() {
	if !p.isAvailable && p.canAcceptLocked() {
		p.isAvailable = true
		p.lane.available <- p
	}
}

// recheckAvailable reports whether a pipe that was taken from the available pipes accepts a request. If
// it does not, the caller must drop it, and the pipe offers itself again later.
func (p *pipe) recheckAvailable() bool {
	if !p.mayBeFull.Load() {
		return true
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.isAvailable = p.canAcceptLocked()
	p.mayBeFull.Store(!p.isAvailable)
	return p.isAvailable
}

// armTimerLocked makes the timer fire no later than at, or after minTimerDelay if that is later.
func (p *pipe) armTimerLocked(at time.Duration) {
	if at < p.timerAt {
		p.timerAt = at
		p.timer.Reset(max(at-time.Since(p.epoch), minTimerDelay))
	}
}

// submit queues op.
func (p *pipe) submit(op *target.Op) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	switch {
	case p.closing:
		return target.ErrClosed
	case p.numPending == len(p.pendingRing) || len(p.unsentBytes) > maxQueuedBytes:
		return target.ErrFull
	}

	if p.batchStart == 0 || p.conn == nil {
		p.batchStart = time.Since(p.epoch)
	}
	p.queueLocked(op, p.batchStart)
	return nil
}

func (p *pipe) queueLocked(op *target.Op, now time.Duration) {
	at := len(p.unsentBytes)
	p.unsentBytes = p.codec.Encode(p.unsentBytes, op)
	size := len(p.unsentBytes) - at

	kind := op.Kind
	if kind == target.BatchWrite && op.TTL > 0 {
		kind = BatchWriteWithTTL
	} else if RenewsHashTTL(op) && op.Asking {
		kind = AskedHashWriteWithTTL
	} else if RenewsHashTTL(op) {
		kind = HashWriteWithTTL
	}

	tail := p.ringHead + p.numPending
	if tail >= len(p.pendingRing) {
		tail -= len(p.pendingRing)
	}

	// The fields are assigned one by one, because the compiler would build a literal on the stack and then copy it.
	e := &p.pendingRing[tail]
	e.token = op.Token
	e.streamOffset = p.bytesQueued
	e.deadline = now + op.Timeout
	e.size = size
	e.batchLen = len(op.Keys) + int(op.NumCommands)
	e.kind = kind
	e.asking = op.Asking
	e.expired = false

	p.bytesQueued += uint64(size)
	p.numPending++
	p.counts.requests++
	p.armTimerLocked(now + op.Timeout)
	if p.lane.available != nil && !p.canAcceptLocked() {
		p.mayBeFull.Store(true)
	}
}

// flush writes as much of the buffer as the kernel accepts.
func (p *pipe) flush() {
	p.mu.Lock()
	p.batchStart = 0
	for !p.writing && !p.isDraining && p.conn != nil && (len(p.unsentBytes) > 0 || p.conn.hasBacklog) {
		// The two buffers alternate, so that submit can append while the write runs without the lock.
		c := p.conn
		buf := p.unsentBytes
		p.writing = true
		p.unsentBytes = p.spareBuf[:0]
		p.counts.writes++
		p.bytesSent += uint64(len(buf)) // these requests are in doubt if the connection breaks
		p.mu.Unlock()
		n := c.write(buf)
		p.mu.Lock()
		p.writing = false
		p.spareBuf = buf[:0]

		if n == len(buf) && !c.hasBacklog {
			continue
		}
		if n < len(buf) && p.conn == c { // the socket buffer is full: put the rest back at the front of the queue
			p.bytesSent -= uint64(len(buf) - n)
			p.unsentBytes = slices.Concat(buf[n:], p.unsentBytes)
		}
		p.armTimerLocked(0) // try again soon
		break
	}
	p.mu.Unlock()
}

// disconnect completes the requests that were written to a lost connection.
func (p *pipe) disconnect(err error) {
	// A write in progress may yet find that it has sent nothing, so that its requests are not in doubt. It does not block.
	p.mu.Lock()
	for p.writing {
		p.mu.Unlock()
		runtime.Gosched()
		p.mu.Lock()
	}

	p.conn = nil
	p.isDraining = false
	if err != errRetired {
		p.lastErr = err
	}
	p.mu.Unlock()

	for {
		p.mu.Lock()
		if p.numPending == 0 || p.pendingRing[p.ringHead].streamOffset >= p.bytesSent {
			p.numExpired = 0 // the remaining requests were never written
			p.mu.Unlock()
			return
		}

		e := p.pendingRing[p.ringHead]
		p.popLocked()
		// The rest of a partly written request must not start the next connection.
		if end := e.streamOffset + uint64(e.size); end > p.bytesSent {
			p.unsentBytes = p.unsentBytes[end-p.bytesSent:]
			p.bytesSent = end
		}
		err := p.lastErr
		p.mu.Unlock()
		p.fail(e, true, err)
	}
}

// fail completes a request that has no reply, unless it has timed out already. written says that the server may have
// received the request.
func (p *pipe) fail(e pendingRequest, written bool, err error) {
	if e.expired {
		return
	}
	r := target.Result{Token: e.token, Outcome: target.Failed, Err: err}
	if written && !e.kind.ReadOnly() {
		r.Outcome = target.InDoubt
	}
	p.onComplete(&r)
}

var errOverdue = errors.New("no reply within the deadline")

// expireOverdue completes the overdue requests. It reports whether the connection must be closed because
// replies have been missing for too long.
func (p *pipe) expireOverdue() (giveUp bool) {
	p.expireMu.Lock()
	defer p.expireMu.Unlock()

	now := time.Since(p.epoch)
	for {
		p.mu.Lock()
		e := &p.pendingRing[(p.ringHead+p.numExpired)%len(p.pendingRing)]
		if p.numExpired == p.numPending || e.deadline > now {
			// Nothing else is overdue. Wake up at the next deadline, or when the oldest reply has been missing for too long.
			giveUp = p.isUnresponsiveLocked(now)
			p.timerAt = never
			if p.numExpired < p.numPending {
				p.armTimerLocked(e.deadline)
			}
			if p.numExpired > 0 {
				p.armTimerLocked(p.pendingRing[p.ringHead].deadline + maxOverdueTime)
			}
			p.mu.Unlock()
			return giveUp
		}

		overdue := *e
		written := p.conn != nil
		err := errOverdue
		if written {
			e.expired = true // keep the request in the ring, because its reply may still arrive
			p.numExpired++
		} else {
			// The request was never written. Removing it from the buffer guarantees that it is not executed.
			p.unsentBytes = p.unsentBytes[e.size:]
			p.bytesSent += uint64(e.size)
			p.popLocked()
			if p.lastErr != nil {
				err = p.lastErr
			}
		}
		p.mu.Unlock()
		p.fail(overdue, written, err)
	}
}

func (p *pipe) isUnresponsiveLocked(now time.Duration) bool {
	return p.conn != nil && p.numExpired > 0 && now-p.pendingRing[p.ringHead].deadline > maxOverdueTime
}

// waitsForConnection reports whether requests wait for a connection.
func (p *pipe) waitsForConnection() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.conn == nil && p.numPending > 0
}

// pollStalled reports whether requests have been pending without any reply since the previous call.
func (p *pipe) pollStalled() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	stalled := p.noReplySinceCheck && p.numPending > 0
	p.noReplySinceCheck = p.numPending > 0
	return stalled
}

// failUnsent fails the unsent requests with err, unless the pipe is connected.
func (p *pipe) failUnsent(err error) {
	for {
		p.mu.Lock()
		// Requests that were already written are completed by disconnect.
		if p.conn != nil || p.numPending == 0 || p.pendingRing[p.ringHead].streamOffset < p.bytesSent {
			p.mu.Unlock()
			return
		}
		e := p.pendingRing[p.ringHead]
		p.unsentBytes = p.unsentBytes[e.size:]
		p.bytesSent += uint64(e.size)
		p.popLocked()
		p.mu.Unlock()
		p.fail(e, false, err)
	}
}

// popLocked removes the oldest request. If the connection is due for replacement and idle, popLocked detaches it, and
// the reader then closes it.
func (p *pipe) popLocked() {
	// An empty ring starts over, so that a light load uses only memory that is in the CPU's caches.
	p.ringHead++
	p.numPending--
	if p.ringHead == len(p.pendingRing) || p.numPending == 0 {
		p.ringHead = 0
	}

	if p.numExpired > 0 {
		p.numExpired--
	}
	if p.numPending > 0 && p.numExpired == 0 {
		p.armTimerLocked(p.pendingRing[p.ringHead].deadline)
	}
	if p.numPending == 0 && p.needsReconnectLocked() {
		p.counts.retiredAt = p.counts.requests
		p.conn = nil
	}
	p.markAvailableLocked()
}

// readReplies completes requests as their replies come, and returns the reason why the connection ended.
func (p *pipe) readReplies(sock *socket) error {
	var buf []byte
	var oldest pendingRequest
	var after popResult
	var arrivals arrivalGroup
	var r target.Result // declared once, because it escapes to the heap
	complete := p.onComplete
	if p.lane.server.Proxy {
		complete = func(r *target.Result) {
			// The proxy's own errors, such as a timeout, do not say whether the server got the write.
			if r.Outcome == target.Failed && !oldest.kind.ReadOnly() && !target.IsPermanent(r.Err) && r.Err != target.ErrWrongType {
				r.Outcome = target.InDoubt
			}
			p.onComplete(r)
		}
	}
	reportItem := func(r *target.Result) { p.reportBatchItem(r, complete) }

	began := time.Now()
	mustReconnect := false
	for {
		if p.in.Buffered() == 0 {
			p.flush() // retry the bytes that did not fit in the socket buffer
		}
		if err := p.awaitReply(); err != nil {
			return err
		}

		// The request stays in the ring while its reply is decoded, so that it can still time out.
		if !after.hasNext && !p.peekOldest(&after.next) {
			return errors.New("a reply without a request")
		}
		oldest = after.next
		sock.isOwedReply = true

		var err error
		if buf, err = p.decodeReply(&oldest, buf, &r, reportItem); err != nil {
			return err
		}

		// A demoted primary keeps its connections open, but its DNS name or load balancer now leads to the new primary.
		// The pipe therefore reconnects. A new connection also restores lost scripts.
		if r.Err != nil && time.Since(began) > MaxRedialDelay {
			p.lacksScripts = p.lacksScripts || errors.Is(r.Err, ErrNoScript) && len(p.lane.server.Spec.Scripts) > 0
			mustReconnect = mustReconnect || p.lacksScripts || errors.Is(r.Err, ErrReadOnly)
		}

		p.popReplied(mustReconnect, &after)
		sock.isOwedReply = after.hasNext
		if !after.wasExpired {
			setCountAndForeign(&r, oldest.kind)
			r.ArrivedWithPrevious = arrivals.add(sock.numReads)
			r.InBurst, p.inBurst = true, true
			complete(&r)
		}
		if after.isDrained {
			p.wakeUp()
		}
		if after.isDetached {
			return errRetired
		}
	}
}

// peekOldest copies the oldest request to e, and reports whether there is one.
func (p *pipe) peekOldest(e *pendingRequest) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	*e = p.pendingRing[p.ringHead]
	return p.numPending > 0
}

// popResult is the state of a pipe after popReplied.
type popResult struct {
	wasExpired bool // the removed request had timed out
	isDetached bool // the connection must be closed
	isDrained  bool // the pipe is closing, and no request is left
	// next is the oldest request if hasNext is set. It stays the oldest, because only the reader removes the requests of
	// a connection.
	next    pendingRequest
	hasNext bool
}

// popReplied removes the oldest request, whose reply has been decoded.
func (p *pipe) popReplied(mustReconnect bool, after *popResult) {
	p.mu.Lock()
	defer p.mu.Unlock()

	after.wasExpired = p.pendingRing[p.ringHead].expired
	p.popLocked()
	p.noReplySinceCheck = false
	if mustReconnect && p.conn != nil {
		p.drainLocked()
	}

	after.isDetached = p.conn == nil
	after.isDrained = p.numPending == 0 && p.closing
	after.next = p.pendingRing[p.ringHead]
	after.hasNext = p.numPending > 0
}

// An arrivalGroup is a series of replies that had all been received when the first of them was reported.
type arrivalGroup struct {
	numReads uint64 // socket.numReads at the end of the first reply
	size     int
}

// add reports whether a reply that has ended after numReads reads joins the group. Otherwise it begins the next one.
func (g *arrivalGroup) add(numReads uint64) (joins bool) {
	joins = g.size > 0 && g.size < maxRepliesPerTime && numReads == g.numReads
	if !joins {
		*g = arrivalGroup{numReads: numReads}
	}
	g.size++
	return joins
}

// drainLocked keeps new requests for the next connection, and detaches the current one once nothing is in flight on it.
// No write then ends in doubt. The reader calls drainLocked after each reply.
func (p *pipe) drainLocked() {
	isBetweenRequests := !p.writing && !p.conn.hasBacklog && len(p.unsentBytes) == 0
	p.isDraining = p.isDraining || isBetweenRequests
	if p.numPending == 0 || p.isDraining && p.pendingRing[p.ringHead].streamOffset >= p.bytesSent {
		p.conn = nil
	}
}

// awaitReply blocks until a reply begins.
func (p *pipe) awaitReply() error {
	if p.pushSkipper != nil {
		return p.pushSkipper.SkipPushes(p.in)
	}
	_, err := p.in.Peek(1)
	return err
}

// decodeReply reads the reply to e into r. A server that denies ASKING redirects the request back, so the denial takes
// the place of that error.
func (p *pipe) decodeReply(e *pendingRequest, buf []byte, r *target.Result, item func(*target.Result)) (_ []byte, err error) {
	var denial error
	if e.asking {
		*r = target.Result{}
		if buf, err = p.codec.Decode(p.in, target.Write, 0, buf, r, nil); err != nil {
			return buf, err
		}
		denial = r.Err
	}

	*r = target.Result{Token: e.token}
	buf, err = p.codec.Decode(p.in, e.kind, e.batchLen, buf, r, item)
	if r.Err != nil && denial != nil {
		r.Err = denial
	}
	return buf, err
}

// reportBatchItem passes a record of the oldest request to complete, unless that batch has timed out. The token of such a
// batch may already belong to another operation.
func (p *pipe) reportBatchItem(r *target.Result, complete func(*target.Result)) {
	p.expireMu.Lock()
	defer p.expireMu.Unlock()

	p.mu.Lock()
	expired := p.pendingRing[p.ringHead].expired
	p.mu.Unlock()
	if !expired {
		complete(r)
	}
}

// endBurst calls afterBurst if replies have completed requests since the last call. The reader calls endBurst
// before it blocks or exits.
func (p *pipe) endBurst() {
	if p.inBurst && p.afterBurst != nil {
		p.afterBurst()
	}
	p.inBurst = false
}

// withoutAddresses returns the error that ended a connection in a form that is the same for all
// connections, because errors are grouped by their text.
func withoutAddresses(err error) error {
	var op *net.OpError
	switch {
	case errors.Is(err, io.EOF):
		return errors.New("the connection was closed by the other side")
	case errors.As(err, &op):
		return fmt.Errorf("%s: %w", op.Op, op.Err)
	}
	return err
}

func (p *pipe) isDrained() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closing && p.numPending == p.numExpired
}

func (p *pipe) wakeUp() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// beginClose makes run return when all requests have completed or timed out.
func (p *pipe) beginClose() {
	p.mu.Lock()
	p.closing = true
	p.mu.Unlock()
	p.wakeUp()
}
