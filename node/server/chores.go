package server

import (
	"context"
	"sync"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
)

const (
	// After restAfter sweeps in a row that found nothing in flight, which take a second,
	// the node rests: the control plane does the chores with its own beat, each restEvery
	// at most, so that the process wakes up once for both. A message to another node that
	// is lost just then is repeated that much later.
	restAfter = 100
	restEvery = 50 * time.Millisecond
	// restLimit is the longest rest while the control plane stands still, as it does when
	// a disk is full.
	restLimit = 250 * time.Millisecond
)

// chores are a node's periodic tasks: resending lost messages, expiring requests, reporting
// migration progress and setting the migration rate.
type chores struct {
	mu      sync.Mutex // guards all below; held during the chores
	timer   *time.Timer
	resting bool
	idle    int             // sweeps in a row that found nothing
	done    cluster.Instant // when they were done last
	lookAt  cluster.Instant // when the others are told of news and the rate is set next
	rates   governor
}

// doChores runs the chores until ctx ends, except when the control plane has just run them.
func (n *Node) doChores(ctx context.Context) {
	c := &n.chores
	defer c.timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.timer.C:
		}
		c.mu.Lock()
		n.choresLocked()
		n.againLocked()
		c.mu.Unlock()
	}
}

// choresAtRest runs the chores if the node is idle and they are due. It does not reset the timer
// while the node stays idle, because that would wake a thread.
func (n *Node) choresAtRest() {
	c := &n.chores
	if !c.mu.TryLock() {
		return
	}
	defer c.mu.Unlock()
	if !c.resting {
		return
	}
	if n.choresLocked(); !c.resting {
		n.againLocked()
	}
}

// againLocked sets the timer.
func (n *Node) againLocked() {
	c, period := &n.chores, member.SweepEvery
	if c.resting {
		period = restLimit
	}
	c.timer.Reset(period)
}

// choresLocked runs the chores, unless the node is idle and they have just run.
func (n *Node) choresLocked() {
	c, now := &n.chores, n.mono()
	if c.resting && now.Sub(c.done) < restEvery {
		return
	}
	c.done = now
	if c.idle++; n.core.Sweep() {
		c.idle = 0
	}
	if now >= c.lookAt {
		c.lookAt = now.Add(throttleLook - member.SweepEvery/2) // the timer is never early
		n.core.TellOthers()
		n.updateReadiness()
		if n.govern(&c.rates) {
			c.idle = 0 // the rate needs regular adjustments
		}
	}
	c.resting = c.idle > restAfter
}
