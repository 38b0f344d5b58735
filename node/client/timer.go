package client

import (
	"time"

	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/wire"
)

const (
	// tick is how long after its deadline a call may end. Deadlines are seconds, so 5 ms is negligible.
	tick = 5 * time.Millisecond
	// tickMin is the least time between two passes, so that many retries do not take a
	// whole core.
	tickMin = time.Millisecond
	// After restAfter consecutive passes without needTicks (0.1 s), runTimer sleeps until the next deadline, for at
	// most restTick. An idle client thus does not wake its process 200 times a second.
	restAfter = 20
	restTick  = time.Second
	// maxParked bounds the parked calls. Further ones get ErrBusy.
	maxParked = 1 << 16
)

// park keeps a call until its backoff has passed or a new map or connection
// changes its route. On an error, the caller still owns the call.
func (c *Client) park(call *Call, now cluster.Instant) error {
	c.parkMu.Lock()
	defer c.parkMu.Unlock()
	if c.parkShut {
		return ErrClosed
	}
	if len(c.parked) >= maxParked {
		return ErrBusy
	}
	call.op.Pause(now, c.rng)
	c.parked = append(c.parked, call)
	if call.op.RetryAt < c.timerAt {
		c.timerAt = call.op.RetryAt
		c.wakeTimer()
	}
	return nil
}

// wakeTimer wakes runTimer.
func (c *Client) wakeTimer() { poke(c.wake) }

// endRest wakes runTimer if it sleeps for longer than a tick.
func (c *Client) endRest() {
	if c.resting.Load() {
		c.wakeTimer()
	}
}

// needTicks makes runTimer run every tick, for the next restAfter passes.
func (c *Client) needTicks() {
	if !c.ticking.Load() {
		c.ticking.Store(true)
		c.endRest()
	}
}

// noteSent runs after a call was put into a send buffer. plain marks a queued call that needs no
// votes. If AfterDone submits and flushes all such calls, runTimer has only their deadlines to keep.
// That saves a load generator with 200 clients a tenth of its CPU time.
func (c *Client) noteSent(plain bool) {
	if plain && !c.unflushed.Load() {
		c.unflushed.Store(true) // before draining is read: a reader that leaves AfterDone sees it
	}
	if !plain || c.draining.Load() == 0 {
		c.needTicks()
	}
}

// runTimer is the client's only timer goroutine. It expires calls, retries parked ones, and
// reroutes calls from nodes that are no longer members.
func (c *Client) runTimer() {
	timer := time.NewTimer(tick)
	defer timer.Stop()
	var s sweep
	for {
		select {
		case <-timer.C:
		case <-c.wake:
		case <-c.ctx.Done():
			return
		}
		c.resting.Store(false)
		c.unflushed.Store(false) // sweepNode flushes
		moved := c.changed.Swap(false)
		now := c.Now()
		c.mu.Lock()
		s.nodes = append(s.nodes[:0], c.all...)
		c.mu.Unlock()
		for _, n := range s.nodes {
			c.sweepNode(&s, n, now, moved)
		}
		c.sweepVotes(now)
		c.sweepParked(&s, now, moved)
		c.cfg.AfterDone()
		timer.Reset(c.nextSleep(&s))
	}
}

// sweep holds the buffers that runTimer reuses between passes.
type sweep struct {
	nodes  []*node
	calls  []*Call
	parked []*Call
	idle   int // passes in a row without needTicks
}

// sweepNode ends the calls in flight to n whose deadline has passed. If the map or the
// connections have changed, it resends the calls that belong elsewhere.
func (c *Client) sweepNode(s *sweep, n *node, now cluster.Instant, moved bool) {
	left := cluster.Instant(n.left.Load())
	if left != 0 && now.Sub(left) > route.Linger {
		c.drop(n)
	} else if left != 0 {
		c.needTicks()
	}
	cn := n.conn.Load()
	if cn == nil {
		return
	}
	cn.link.Flush() // Client.Flush misses a node that has left the map
	s.calls = cn.takeExpired(now, s.calls[:0])
	for _, call := range s.calls {
		c.expire(call, now, true)
	}
	clear(s.calls)
	if moved {
		r := c.routes.Load()
		s.calls = cn.takeIf(func(call *Call) bool { return call.op.Misplaced(r.masterID(call), left != 0) }, s.calls[:0])
		for _, call := range s.calls {
			c.lost(call, now)
		}
	}
	clear(s.calls)
}

// drop closes the connection to a node that left the View.
func (c *Client) drop(n *node) {
	n.stop()
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, x := range c.all {
		if x == n {
			c.all = append(c.all[:i], c.all[i+1:]...)
			break
		}
	}
}

// sweepParked retries the parked calls whose backoff has ended, or that have a new route.
func (c *Client) sweepParked(s *sweep, now cluster.Instant, moved bool) {
	c.parkMu.Lock()
	c.parked, s.parked = s.parked[:0], c.parked
	c.parkMu.Unlock()
	r := c.routes.Load()
	wait := s.parked[:0]
	for _, call := range s.parked {
		switch {
		case now >= call.op.Deadline:
			c.expire(call, now, false)
		case now >= call.op.RetryAt || moved && c.moved(r, call):
			c.resend(call, now)
		default:
			wait = append(wait, call)
		}
	}
	c.parkMu.Lock()
	shut := c.parkShut
	if !shut {
		c.parked = append(c.parked, wait...)
	}
	c.parkMu.Unlock()
	if shut {
		c.abandon(wait)
	}
	clear(s.parked)
}

// moved reports whether a parked call has a new route.
func (c *Client) moved(r *routes, call *Call) bool {
	n := r.master(call.Namespace, call.Digest.Partition())
	return n != nil && call.op.Moved(n.id, n.conn.Load() != nil)
}

// inFlight reports whether a call is in flight, and an instant before which none expires.
func (s *sweep) inFlight() (live bool, expiry cluster.Instant) {
	expiry = cluster.Never
	for _, n := range s.nodes {
		if cn := n.conn.Load(); cn != nil {
			cn.mu.Lock()
			live = live || cn.live > 0
			expiry = min(expiry, cn.nextExpiry)
			cn.mu.Unlock()
		}
	}
	return live, expiry
}

// nextSleep returns how long runTimer may sleep.
func (c *Client) nextSleep(s *sweep) time.Duration {
	s.idle++
	if s.idle > restAfter {
		c.resting.Store(true) // before the checks: a call that they miss wakes runTimer
	}
	live, expiry := s.inFlight()
	if mayAwaitVotes := live && c.votes.number.Load() != 0; c.ticking.Swap(false) || mayAwaitVotes {
		c.resting.Store(false)
		s.idle = 0
	}
	now := c.Now()
	c.parkMu.Lock()
	defer c.parkMu.Unlock()
	at := now.Add(tick)
	if c.resting.Load() && len(c.parked) == 0 {
		at = max(at, min(expiry, now.Add(restTick)))
	}
	for _, call := range c.parked {
		at = min(at, call.op.RetryAt)
	}
	c.timerAt = at
	return max(tickMin, at.Sub(now))
}

// shutParked finishes the parked calls, and makes park reject new ones.
func (c *Client) shutParked() {
	c.parkMu.Lock()
	c.parkShut = true
	calls := c.parked
	c.parked = nil
	c.parkMu.Unlock()
	c.abandon(calls)
}

func (c *Client) abandon(calls []*Call) {
	now := c.Now()
	for _, call := range calls {
		c.fail(call, wire.StatusUnavailable, ErrClosed, now)
	}
	c.cfg.AfterDone()
}
