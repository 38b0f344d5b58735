package daemon

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/timer"
	"headroom/node/wire"
)

// maxControlEvents limits the events queued for the control goroutine. With 128 nodes and a heartbeat
// every 100 ms, it holds three seconds of heartbeats. Further events are dropped and counted,
// which is safe because heartbeats and membership messages are repeated.
const maxControlEvents = 4096

// controlLoop is the control plane's state outside package member. The control plane works in turns: see runTurn.
type controlLoop struct {
	*environment
	dir   *dataDir
	net   *nodeNetwork
	tasks *periodicTasks

	events        chan func(now cluster.Instant) // the queue of the control goroutine
	eventsDropped atomic.Uint64                  // the number of events that found the queue full

	mu         chanMutex       // held while the control plane works; guards all below
	suspension suspendDetector // detects that the machine was suspended
	nextTurnAt cluster.Instant // when the next turn is due, unless an event arrives earlier
	alarm      *timer.Timer    // expires at nextTurnAt; created before the control plane starts
}

// post queues f for the control goroutine without blocking. It reports whether f was queued.
func (c *controlLoop) post(f func(now cluster.Instant)) bool {
	ok := trySend(c.events, f)
	if !ok {
		c.eventsDropped.Add(1)
	}
	return ok
}

// chanMutex is a mutex made of a channel with capacity 1. With a sync.Mutex, a goroutine that waits for a control plane that
// hangs would stop the virtual time of package synctest.
type chanMutex chan struct{}

func (m chanMutex) Lock()         { m <- struct{}{} }
func (m chanMutex) Unlock()       { <-m }
func (m chanMutex) TryLock() bool { return trySend(m, struct{}{}) }

// newControlTimer returns the control plane's timer. That is a precise timer, or a plain Go timer if virtual is set or
// a precise timer cannot be created.
func newControlTimer(virtual bool) *timer.Timer {
	if !virtual {
		if t, err := timer.New(); err == nil { // fails if too many files are open
			return t
		}
	}
	return timer.NewVirtual()
}

// runEvents runs the events that are posted to the control plane, until ctx ends.
func (c *controlLoop) runEvents(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case f := <-c.events:
			c.runTurn(f)
		}
	}
}

// runTimer runs the control plane whenever its next turn is due, until ctx ends.
func (c *controlLoop) runTimer(ctx context.Context) {
	context.AfterFunc(ctx, func() { c.alarm.Close() })
	for c.alarm.Wait() == nil && ctx.Err() == nil {
		c.runTurn(nil)
	}
}

// runTurn runs f, which may be nil, and all queued events, followed by one iteration of the control
// plane. It sets the alarm for the next iteration.
func (c *controlLoop) runTurn(f func(now cluster.Instant)) {
	c.mu.Lock()
	c.runTurnLocked(f)
	c.mu.Unlock()
	c.tasks.runIfIdle()
}

// runTurnLocked is like runTurn, but does not run the periodic tasks.
func (c *controlLoop) runTurnLocked(f func(now cluster.Instant)) {
	c.core.SetDataDirBlocked(c.dir.isBlocking())
	c.detectPauseLocked()
	if f != nil {
		f(c.monotonicNow())
		for range len(c.events) { // drain the queue, so that a burst of events needs only one call of RunControlPlane
			event := <-c.events
			event(c.monotonicNow())
		}
	}

	next := c.core.RunControlPlane(c.monotonicNow())
	now := c.monotonicNow()
	wait := min(max(next.Sub(now), 100*time.Microsecond), time.Second)
	c.nextTurnAt = now.Add(wait)
	_ = c.alarm.Arm(wait) // fails when the node has ended
}

// detectPauseLocked makes the node release its lease if the machine was suspended.
func (c *controlLoop) detectPauseLocked() {
	monotonic, wall := c.readClocks()
	if c.suspension.Check() {
		c.core.HandleResume()
		c.log.Warn("the machine was suspended; waiting for the others to confirm this node")
	}
	c.core.ResetSleepBaseline(monotonic, wall)
}

// receiveHeartbeat processes a heartbeat whose signature the endpoint has verified. Most heartbeats change
// nothing and are handled inline, so no other goroutine wakes up. If the control plane is busy,
// the heartbeat is queued for it.
func (c *controlLoop) receiveHeartbeat(payload []byte, from net.Addr) {
	p, err := wire.ParseHeartbeat(payload)
	if err != nil {
		c.net.badHeartbeats.Add(1)
		return
	}
	if !c.core.Identity.IsForeign(p) {
		c.net.heartbeats.recordHeartbeat(p)
	}

	deliver := func(now cluster.Instant) (turnDueAt cluster.Instant) {
		c.net.endpoint.RecordHeartbeatAddr(p.Addr, from)
		return c.core.ReceiveHeartbeat(now, p, from.String())
	}
	if !c.mu.TryLock() {
		c.post(func(now cluster.Instant) { deliver(now) })
		return
	}
	defer c.mu.Unlock()
	if c.nextTurnAt == 0 { // the node is starting
		c.post(func(now cluster.Instant) { deliver(now) })
		return
	}

	c.detectPauseLocked()
	if deliver(c.monotonicNow()) < c.nextTurnAt {
		c.post(func(cluster.Instant) {}) // an empty event triggers an earlier turn
	}
}

// controlPlaneTimeout is how long the control plane may take to respond to a liveness probe.
const controlPlaneTimeout = 4 * time.Second

// whyHung returns the reason why the node needs a restart, or "". Waiting for the data-dir is no such reason: the node
// recovers from that by itself, and a restart would lose its records in memory.
func (c *controlLoop) whyHung() string {
	ran := make(chan struct{})
	c.post(func(cluster.Instant) { close(ran) })

	select {
	case <-ran:
	case <-c.done:
	case <-time.After(controlPlaneTimeout):
		if !c.dir.isBlocking() {
			return "the control plane does not respond"
		}
	}
	return ""
}
