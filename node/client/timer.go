package client

import (
	"time"

	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/wire"
)

const (
	// timerTick is the period of runTimer, so a call may end up to this long after its deadline. Timeouts are typically
	// seconds long, so 5 ms is negligible.
	timerTick = 5 * time.Millisecond
	// minTimerTick is the minimum time between two passes of runTimer, so that many retries do not take
	// a whole core.
	minTimerTick = time.Millisecond
	// After passesUntilIdle consecutive passes without requestTimerTicks (0.1 s), runTimer sleeps until the
	// next deadline, for at most idleTimerTick. An idle client thus does not wake its process 200 times a
	// second.
	passesUntilIdle = 20
	idleTimerTick   = time.Second
	// maxParkedCalls bounds the parked calls. Further ones get ErrBusy.
	maxParkedCalls = 1 << 16
)

// park keeps a call until its backoff has passed or a new map or connection
// changes its route. On an error, the caller still owns the call.
func (c *Client) park(call *Call, now cluster.Instant) error {
	c.parkMu.Lock()
	defer c.parkMu.Unlock()
	if c.parkClosed {
		return ErrClosed
	}
	if len(c.parked) >= maxParkedCalls {
		return ErrBusy
	}
	call.op.ScheduleRetry(now, c.rng)
	c.parked = append(c.parked, call)
	if call.op.RetryAt < c.nextTimerWake {
		c.nextTimerWake = call.op.RetryAt
		c.wakeTimer()
	}
	return nil
}

// wakeTimer wakes runTimer.
func (c *Client) wakeTimer() { signal(c.timerWake) }

// wakeIdleTimer wakes runTimer if it is idle, that is, sleeping for longer than a tick.
func (c *Client) wakeIdleTimer() {
	if c.timerIdle.Load() {
		c.wakeTimer()
	}
}

// requestTimerTicks makes runTimer run every tick, for the next passesUntilIdle passes.
func (c *Client) requestTimerTicks() {
	if !c.ticksNeeded.Load() {
		c.ticksNeeded.Store(true)
		c.wakeIdleTimer()
	}
}

// runTimer is the client's only timer goroutine. It expires calls, retries parked ones, and
// reroutes calls from nodes that are no longer members.
func (c *Client) runTimer() {
	timer := time.NewTimer(timerTick)
	defer timer.Stop()
	var s sweepBuffers
	for {
		select {
		case <-timer.C:
		case <-c.timerWake:
		case <-c.ctx.Done():
			return
		}
		c.timerIdle.Store(false)
		moved := c.routesChanged.Swap(false)
		now := c.Now()
		c.mu.Lock()
		s.nodes = append(s.nodes[:0], c.allNodes...)
		c.mu.Unlock()

		s.backlog, _ = s.unfinishedCalls(now)
		c.parkMu.Lock()
		s.backlog.Calls += len(c.parked)
		c.parkMu.Unlock()

		for _, n := range s.nodes {
			c.sweepNode(&s, n, now, moved)
		}
		c.sweepVotes(now)
		c.sweepParked(&s, now, moved)
		c.cfg.AfterDone()
		timer.Reset(c.nextSleep(&s))
	}
}

// sweepBuffers holds the buffers that runTimer reuses between passes.
type sweepBuffers struct {
	nodes      []*node
	calls      []*Call
	parked     []*Call
	backlog    route.Backlog // when the pass began
	idlePasses int           // passes in a row without requestTimerTicks
}

// sweepNode ends the calls in flight to n whose deadline has passed. If the map or the connections have changed, it
// resends the calls that must go to another node.
func (c *Client) sweepNode(s *sweepBuffers, n *node, now cluster.Instant, moved bool) {
	leftAt := cluster.Instant(n.leftAt.Load())
	hasLeft := leftAt != 0
	if hasLeft && now.Sub(leftAt) > time.Duration(n.linger.Load()) {
		c.dropNode(n)
	} else if hasLeft {
		c.requestTimerTicks()
	}

	cn := n.conn.Load()
	if cn == nil {
		return
	}
	cn.link.Flush() // Client.Flush misses a node that has left the map

	s.calls = cn.takeExpiredCalls(now, s.calls[:0])
	for _, call := range s.calls {
		if now < call.op.Deadline {
			cn.leaveSlowReplica(call, now)
		} else {
			c.expireCall(call, now, true)
		}
	}
	clear(s.calls)

	s.calls = cn.sweepHeldCalls(now, s.backlog, s.calls[:0])
	for _, call := range s.calls {
		c.fail(call, wire.StatusBusy, ErrBusy, now)
	}
	clear(s.calls)

	if moved {
		r := c.routes.Load()
		cn.rerouteHeldCalls(now, func(call *Call) bool { return hasLeft || !call.op.CallerRetries && r.masterID(call) != call.op.Master })
		s.calls = cn.takeCallsIf(func(call *Call) bool { return call.op.ShouldReroute(r.masterID(call), hasLeft) }, s.calls[:0])
		for _, call := range s.calls {
			c.handleLostCall(call, now)
		}
	}
	clear(s.calls)
}

// dropNode closes the connection to a node that left the View.
func (c *Client) dropNode(n *node) {
	n.stop()
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, x := range c.allNodes {
		if x == n {
			c.allNodes = append(c.allNodes[:i], c.allNodes[i+1:]...)
			break
		}
	}
}

// sweepParked retries the parked calls whose backoff has ended, or that have a new route.
func (c *Client) sweepParked(s *sweepBuffers, now cluster.Instant, moved bool) {
	// Take the list, because resending a call may park it again.
	c.parkMu.Lock()
	c.parked, s.parked = s.parked[:0], c.parked
	c.parkMu.Unlock()

	r := c.routes.Load()
	wait := s.parked[:0]
	for _, call := range s.parked {
		switch {
		case now >= call.op.Deadline:
			c.expireCall(call, now, false)
		case now >= call.op.RetryAt, moved && c.hasNewRoute(r, call):
			c.resend(call, now)
		default:
			wait = append(wait, call)
		}
	}

	// If the client was closed meanwhile, no later sweep would end the remaining calls.
	c.parkMu.Lock()
	closed := c.parkClosed
	if !closed {
		c.parked = append(c.parked, wait...)
	}
	c.parkMu.Unlock()
	if closed {
		c.abandonCalls(wait)
	}
	clear(s.parked)
}

// hasNewRoute reports whether a parked call's master has changed, or has become connected.
func (c *Client) hasNewRoute(r *routes, call *Call) bool {
	n := r.master(call.Namespace, call.Digest.Partition())
	return n != nil && call.op.HasNewRoute(n.id, n.conn.Load() != nil)
}

// unfinishedCalls returns the backlog, and a lower bound on the deadlines of those in flight.
func (s *sweepBuffers) unfinishedCalls(now cluster.Instant) (b route.Backlog, expiry cluster.Instant) {
	expiry = cluster.Never
	for _, n := range s.nodes {
		if cn := n.conn.Load(); cn != nil {
			cn.mu.Lock()
			cn.window.AddTo(&b, now, cn.inFlight)
			expiry = min(expiry, cn.nextExpiry)
			cn.mu.Unlock()
		}
	}
	return b, expiry
}

// nextSleep returns how long runTimer may sleep.
func (c *Client) nextSleep(s *sweepBuffers) time.Duration {
	s.idlePasses++
	if s.idlePasses > passesUntilIdle {
		// Set the flag before the checks below, so that a call that is submitted after them wakes runTimer.
		c.timerIdle.Store(true)
	}

	// A nonzero lastSeq means that the client has made strong-consistency reads. A call in flight may then
	// be waiting for votes, which only the ticks time out.
	now := c.Now()
	backlog, expiry := s.unfinishedCalls(now)
	if mayAwaitVotes := backlog.Calls > 0 && c.votes.lastSeq.Load() != 0; c.ticksNeeded.Swap(false) || mayAwaitVotes {
		c.timerIdle.Store(false)
		s.idlePasses = 0
	}
	c.parkMu.Lock()
	defer c.parkMu.Unlock()
	at := now.Add(timerTick)
	if c.timerIdle.Load() && len(c.parked) == 0 {
		at = max(at, min(expiry, now.Add(idleTimerTick)))
	}
	for _, call := range c.parked {
		at = min(at, call.op.RetryAt)
	}
	c.nextTimerWake = at
	return max(minTimerTick, at.Sub(now))
}

// closeParked finishes the parked calls, and makes park reject new ones.
func (c *Client) closeParked() {
	c.parkMu.Lock()
	c.parkClosed = true
	calls := c.parked
	c.parked = nil
	c.parkMu.Unlock()
	c.abandonCalls(calls)
}

func (c *Client) abandonCalls(calls []*Call) {
	now := c.Now()
	for _, call := range calls {
		c.fail(call, wire.StatusUnavailable, ErrClosed, now)
	}
	c.cfg.AfterDone()
}
