package client

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/internal/buffers"
	"headroom/node/wire"
)

// conn is one connection and the calls in flight on it. A request's ID holds the index of its slot in the
// low 32 bits, and the slot's generation in the high 32 bits. A late reply therefore finds either its own
// call or none.
type conn struct {
	client *Client
	peer   cluster.NodeID // set once the dial is done
	node   *node          // nil for a seed, which carries no calls

	newestReadSeq   atomic.Uint64                    // number of the latest read in flight whose reply confirms a View, or 0
	voters          []*wire.Voters                   // the nodes that must confirm replies, by namespace index; nil until received
	heldReplies     []route.HeldResponse[*heldReply] // unconfirmed replies since the input was last drained
	framesSinceHeld int                              // frames since the first held reply; only the reader uses these three fields

	mu               sync.Mutex      // guards all below
	link             link            // nil until attached
	closed           bool            // the link has closed, and accepts no calls
	namespaceNumbers []uint8         // the node's number for each namespace index; nil until it has sent a map
	mapRequestedAt   cluster.Instant // when the map was last requested
	slots            []slot          // the table of calls in flight; grows to Config.MaxInFlight
	freeSlots        []uint32        // empty slots; the one emptied last is used first
	inFlight         int             // number of calls in flight
	window           route.Window[*Call]
	nextExpiry       cluster.Instant // no call in flight expires before this time
	requestsSent     uint64
	repliesReceived  uint64

	// These fields describe the frame that is being encoded. A closure that captured them would be allocated for every
	// request.
	appendFrameFunc func([]byte) []byte
	call            *Call
	callID          uint64
	now             cluster.Instant
}

type slot struct {
	call       *Call
	generation uint32 // changes whenever the slot is emptied
}

func newConn(c *Client, n *node) *conn {
	cn := &conn{client: c, node: n, nextExpiry: cluster.Never}
	cn.appendFrameFunc = cn.appendFrame
	return cn
}

// attach makes a dialed link the transport of cn, and sends the Hello frame.
func (cn *conn) attach(l link, peer cluster.NodeID) error {
	cn.mu.Lock()
	cn.link = l
	cn.peer = peer
	cn.mapRequestedAt = cn.client.Now()
	cn.mu.Unlock()
	return cn.requestMap(l)
}

// mapRequestInterval is how often a connection requests the partition map again while calls wait for it. The request is
// repeated because the node may have dropped the message with the map, or may be down, which the client detects only by
// sending.
const mapRequestInterval = 100 * time.Millisecond

// requestMap requests the node's map.
func (cn *conn) requestMap(l link) error {
	hello := wire.Hello{Protocol: wire.ProtocolV1, Name: cn.client.cfg.Name}
	h := wire.HelloHeader()
	if !cn.client.cfg.ReadZone.IsZero() {
		h.Flags = wire.FlagReplica
	}
	return l.Append(func(b []byte) []byte {
		at := len(b)
		b = hello.Append(wire.AppendHeader(b, h))
		wire.PutLength(b, at)
		return b
	})
}

// send puts call into a slot and its frame into the send buffer, or leaves it to the window. If queued is set, the frame may
// wait for a Flush. After an error, the caller still owns the call.
func (cn *conn) send(call *Call, now cluster.Instant, queued bool) error {
	lone, err := cn.enqueue(call, now, queued)
	if lone && err == nil {
		cn.link.Flush() // flush directly, because there is no other request to batch with
	}
	return err
}

// enqueue is like send, but does not flush. If the result lone is true, the caller must call Flush itself, which
// saves a goroutine switch. lone is true for an unqueued call that is the only call in flight, or that is a batch
// or scan and thus large enough to be sent by itself.
func (cn *conn) enqueue(call *Call, now cluster.Instant, queued bool) (lone bool, err error) {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	if cn.closed {
		return false, errNotConnected
	}

	// A request must use the namespace number from a map that arrived on this connection.
	if int(call.Namespace) >= len(cn.namespaceNumbers) || cn.namespaceNumbers[call.Namespace] == route.NoNamespaceNumber {
		if now.Sub(cn.mapRequestedAt) >= mapRequestInterval {
			cn.mapRequestedAt = now
			_ = cn.requestMap(cn.link) // retried after mapRequestInterval, even if it fails
		}
		return false, errNotConnected
	}

	if len(call.Body)+len(call.rawPayload) > wire.MaxBodyOfRelease10 && wire.IsOfRelease10(cn.link) {
		return false, ErrTooBig
	}
	if cn.inFlight+cn.window.Held() >= cn.client.cfg.MaxInFlight {
		return false, errConnFull
	}

	switch cn.window.Admit(now, call.op.Deadline, cn.inFlight) {
	case route.End:
		return false, ErrBusy
	case route.Park:
		call.rawPayload = slices.Clone(call.rawPayload) // a batch reuses its buffer
		cn.window.Hold(now, call, call.op.Deadline)
		cn.client.requestTimerTicks()
		return false, nil
	}

	lone = !queued && (cn.inFlight == 0 || call.rawPayload != nil)
	return lone, cn.startCallLocked(call, now, queued || lone)
}

// startCallLocked puts an admitted call in flight. isFlushedLater means that a call of Flush will follow.
func (cn *conn) startCallLocked(call *Call, now cluster.Instant, isFlushedLater bool) (err error) {
	i := cn.takeSlotLocked()

	// appendFrameFunc takes its arguments from these fields, so that no call allocates a closure.
	s := &cn.slots[i]
	cn.call = call
	cn.callID = uint64(s.generation)<<32 | uint64(i)
	cn.now = now
	if isFlushedLater {
		err = cn.link.Put(cn.appendFrameFunc)
	} else {
		err = cn.link.Append(cn.appendFrameFunc)
	}
	cn.call = nil
	if err != nil {
		cn.freeSlots = append(cn.freeSlots, i)
		select {
		case <-cn.link.Done():
			return errNotConnected
		default:
			return errConnFull
		}
	}

	s.call = call
	call.node, call.Node = cn.node, cn.peer
	call.sentAt = now
	call.Attempts++
	cn.inFlight++
	cn.requestsSent++

	// The timer's ticks flush queued calls and request missing votes. A call needs no ticks if the caller
	// has promised to flush it and it is not a strong-consistency read, which has a nonzero ReadSeq. The
	// timer then only has to wake at the call's deadline.
	if !call.Queued || !cn.client.cfg.ManualFlush || call.op.ReadSeq != 0 {
		cn.client.requestTimerTicks()
	}
	if deadline := call.attemptDeadline(); deadline < cn.nextExpiry {
		cn.nextExpiry = deadline
		cn.client.wakeIdleTimer()
	}
	if call.Stages != nil {
		cn.recordSendTimeLocked(call)
	}
	return nil
}

// startHeldCallsLocked sends the held calls for which the window has space.
func (cn *conn) startHeldCallsLocked(now cluster.Instant) {
	for {
		call, ok := cn.window.Next(now, cn.inFlight)
		if !ok {
			return
		}
		if cn.startCallLocked(call, now, false) != nil {
			cn.window.Hold(now, call, call.op.Deadline)
			return
		}
	}
}

// takeSlotLocked returns the index of a free slot.
func (cn *conn) takeSlotLocked() uint32 {
	if n := len(cn.freeSlots); n > 0 {
		i := cn.freeSlots[n-1]
		cn.freeSlots = cn.freeSlots[:n-1]
		return i
	}
	cn.slots = append(cn.slots, slot{})
	return uint32(len(cn.slots) - 1)
}

// appendFrame encodes cn.call; it runs under cn.mu from within startCallLocked.
func (cn *conn) appendFrame(b []byte) []byte {
	call := cn.call
	at := len(b)
	h := wire.Header{Kind: call.Kind, ID: cn.callID, Flags: call.op.Flags() | call.flags}
	if call.Stages != nil {
		h.Flags |= wire.FlagStages
	}
	if call.Kind != wire.KindScan {
		h.Flags |= cn.window.Flags(cn.now, &call.op)
	}

	// With many requests in flight, the client offers to collect the votes for a read itself; see
	// route.Votes. A replica's reply is no vote.
	single := (call.Kind == wire.KindGet || call.Kind == wire.KindGetHeader) && !call.op.SentToReplica
	if single && call.Stages == nil && route.ShouldCollectVotes(cn.now, cluster.Instant(cn.client.votes.resumeAt.Load()), cn.inFlight) {
		h.Flags |= wire.FlagUnconfirmed
		if call.op.ReadSeq != 0 {
			cn.newestReadSeq.Store(call.op.ReadSeq)
		}
	}

	q := wire.Request{
		Digest:     call.Digest,
		TTL:        call.TTL,
		View:       cn.client.routes.Load().partitionMap.View.Tag(),
		SentMS:     uint32(time.Duration(cn.now).Milliseconds()),
		DeadlineMS: wire.TimeoutMS(call.op.Deadline.Sub(cn.now)),
		CheckGen:   call.CheckGen,
		Generation: call.Generation,
		Body:       call.Body,
	}
	b = buffers.Grow(b, len(call.rawPayload)+len(call.Body)+wire.MaxFrameOverhead)
	b = append(wire.AppendHeader(b, h), call.rawPayload...)
	switch call.Kind {
	case wire.KindScan:
	case wire.KindBatchGet, wire.KindBatchPut:
		wire.StampBatch(b[at+wire.HeaderSize:], q.View, q.SentMS, q.DeadlineMS)
	default:
		b = q.Append(b)
	}
	b[at+wire.HeaderSize] = cn.namespaceNumbers[call.Namespace] // every request begins with its namespace
	wire.PutLength(b, at)
	return b
}

// takeCall removes and returns the call that has got the reply r, or nil if it is no longer in flight.
func (cn *conn) takeCall(id uint64, r *wire.Reply, now cluster.Instant) *Call {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	if cn.findCallLocked(id) == nil {
		return nil
	}

	cn.repliesReceived++
	call := cn.takeCallLocked(uint32(id))
	cn.window.Record(now, now.Sub(call.sentAt), r, cn.inFlight)
	cn.startHeldCallsLocked(now)
	return call
}

// retry calls route.Window.Retry.
func (cn *conn) retry(call *Call, r *wire.Reply, now cluster.Instant) route.Step {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	return cn.window.Retry(now, &call.op, r)
}

// findCallLocked returns the call with this id, or nil.
func (cn *conn) findCallLocked(id uint64) *Call {
	if i := uint32(id); int(i) < len(cn.slots) && cn.slots[i].generation == uint32(id>>32) {
		return cn.slots[i].call
	}
	return nil
}

func (cn *conn) takeCallLocked(i uint32) *Call {
	s := &cn.slots[i]
	call := s.call
	s.call = nil
	s.generation++
	if call.op.ReadSeq != 0 && call.op.ReadSeq == cn.newestReadSeq.Load() {
		cn.newestReadSeq.Store(0)
	}
	cn.freeSlots = append(cn.freeSlots, i)
	cn.inFlight--
	return call
}

// takeCallsIf moves the calls that match to out, in the order of their slots.
func (cn *conn) takeCallsIf(match func(*Call) bool, out []*Call) []*Call {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	for i := range cn.slots {
		if call := cn.slots[i].call; call != nil && match(call) {
			out = append(out, cn.takeCallLocked(uint32(i)))
		}
	}
	return out
}

// takeExpiredCalls moves the calls whose attemptDeadline has passed to out. It looks at the slots
// only if a call may have expired.
func (cn *conn) takeExpiredCalls(now cluster.Instant, out []*Call) []*Call {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	if now < cn.nextExpiry {
		return out
	}
	cn.nextExpiry = cluster.Never
	for i := range cn.slots {
		call := cn.slots[i].call
		switch {
		case call == nil:
		case now >= call.attemptDeadline():
			out = append(out, cn.takeCallLocked(uint32(i)))
			cn.window.Record(now, now.Sub(call.sentAt), &wire.Reply{Status: wire.StatusTimeout}, cn.inFlight)
		default:
			cn.nextExpiry = min(cn.nextExpiry, call.attemptDeadline())
		}
	}
	return out
}

// sweepHeldCalls sends the held calls that may go, and moves those that must fail as overloaded to out.
func (cn *conn) sweepHeldCalls(now cluster.Instant, backlog route.Backlog, out []*Call) []*Call {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	if cn.window.NeedsSweep(now) {
		cn.client.requestTimerTicks()
	}
	cn.startHeldCallsLocked(now)
	out = cn.window.Sweep(now, backlog, out)
	cn.startHeldCallsLocked(now)
	return out
}

// rerouteHeldCalls routes the held calls that match again. They have not been sent.
func (cn *conn) rerouteHeldCalls(now cluster.Instant, match func(*Call) bool) {
	cn.mu.Lock()
	calls := cn.window.TakeIf(match, nil)
	cn.mu.Unlock()
	for _, call := range calls {
		if call.op.CallerRetries {
			cn.client.finish(call, wire.StatusUnavailable, ErrUnavailable, now)
		} else {
			cn.client.resend(call, now)
		}
	}
}

// rejectCallsIfIdle makes cn reject further calls if it has none in flight, and reports whether it does.
func (cn *conn) rejectCallsIfIdle() bool {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	cn.closed = cn.inFlight+cn.window.Held() == 0
	return cn.closed
}

// handleClosed runs when the link has closed. It rejects further calls, and resends or finishes those
// in flight.
func (cn *conn) handleClosed(now cluster.Instant) {
	cn.mu.Lock()
	cn.closed = true
	cn.mu.Unlock()
	all := func(*Call) bool { return true }
	cn.rerouteHeldCalls(now, all)
	for _, call := range cn.takeCallsIf(all, nil) {
		cn.client.handleLostCall(call, now)
	}
	cn.client.cfg.AfterDone()
}

// handleFrame handles a frame from the node, on the link's reader goroutine.
func (cn *conn) handleFrame(h wire.Header, payload []byte) {
	if len(cn.heldReplies) > 0 {
		cn.framesSinceHeld++
		if cn.framesSinceHeld >= maxFramesWhileHeld {
			cn.confirmHeldReplies()
		}
	}
	switch h.Kind {
	case wire.KindMap:
		m := new(wire.Map)
		if err := m.Parse(payload); err != nil {
			cn.closeMalformed(err)
			return
		}
		cn.mu.Lock()
		cn.window.RecordMap()
		cn.mu.Unlock()

		cn.setNamespaceNumbers(m)
		cn.client.receiveMap(cn.peerID(), m)
	case wire.KindRemoved:
		cn.client.recordRemovedNode(cn.peerID(), payload)
	case wire.KindReplicas:
		cn.receiveReplicas(h, payload)
	case wire.KindVoters:
		cn.setVoters(payload)
	case wire.KindConfirmed:
		cn.handleVote(h.ID, payload)
	case wire.KindReply, wire.KindBatchReply, wire.KindScanReply:
		cn.handleReply(h, payload)
	default:
		cn.client.unknownFrames.Add(1) // the node may run a newer release
	}
}

// setNamespaceNumbers records the node's namespace numbers, and wakes the calls that wait for them.
func (cn *conn) setNamespaceNumbers(m *wire.Map) {
	c := cn.client
	c.mu.Lock()
	numbers := c.mapMerger.NamespaceNumbers(m)
	c.mu.Unlock()
	if slices.Equal(numbers, cn.namespaceNumbers) {
		return
	}
	cn.mu.Lock()
	cn.namespaceNumbers = numbers
	cn.mu.Unlock()
	c.routesChanged.Store(true)
	c.wakeTimer()
}

// errUnexpectedStages is the error for a reply with a latency breakdown (Stages) that the client did not request.
var errUnexpectedStages = fmt.Errorf("%w: unrequested stage timings", wire.ErrFrame)

// handleReply handles the response to a single-record request, a batch or a scan.
func (cn *conn) handleReply(h wire.Header, payload []byte) {
	if h.Flags&wire.FlagUnconfirmed != 0 {
		cn.holdReply(h, payload)
		return
	}

	// The caller of a batch or scan parses the payload itself.
	var s wire.Stages
	var r wire.Reply
	var err error
	staged := h.Flags&wire.FlagStages != 0
	isBatchOrScan := h.Kind != wire.KindReply
	if staged {
		payload, err = s.Parse(payload)
	}
	if err == nil && !isBatchOrScan {
		err = r.Parse(payload)
	}
	if err == nil && h.Kind == wire.KindBatchReply {
		items := wire.NewReader(payload)
		_ = r.Parse(items.Bytes(wire.MaxPayload)) // the window takes the first item for the whole batch
	}

	now := cn.client.Now()
	call := cn.takeCall(h.ID, &r, now)
	switch {
	case call == nil:
		cn.client.lateReplies.Add(1)
		return
	case staged && call.Stages == nil:
		err = errUnexpectedStages
	case isBatchOrScan && call.rawPayload == nil:
		err = fmt.Errorf("%w: batch or scan reply to a single request", wire.ErrFrame)
	}
	if err != nil {
		cn.client.handleLostCall(call, now)
		cn.closeMalformed(err)
		return
	}

	if isFinal := !r.Status.Retryable() && r.Status != wire.StatusInDoubt; staged && (isFinal || isBatchOrScan) {
		cn.fillStages(call, &s, now)
	}
	if isBatchOrScan {
		call.Bins = payload
		call.flags = h.Flags
		cn.client.finish(call, wire.StatusOK, nil, now)
		return
	}

	if call.rawPayload != nil && r.Status == wire.StatusOK {
		r.Status = wire.StatusBadRequest // successful batches and scans have replies of their own kind
	}
	cn.client.handleReply(cn, call, &r, now)
}

// peerID returns the ID of the node at the other end.
func (cn *conn) peerID() cluster.NodeID {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	return cn.peer
}

// closeMalformed closes a connection whose frames do not parse.
func (cn *conn) closeMalformed(err error) {
	cn.mu.Lock()
	l := cn.link
	cn.mu.Unlock()
	if l != nil {
		l.Close(err)
	}
}
