package stream

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"headroom/loadgen/target"
)

const (
	// connectStallTimeout is how long AwaitConnections keeps waiting after a server has last accepted a connection.
	connectStallTimeout = 3 * time.Second
	connectPollInterval = 2 * time.Millisecond
)

// serverLane holds the connections of one lane to one server. The cost of an operation does not depend on
// the number of connections.
//
// With the default pool, the lane uses its connections round-robin. With any other pool, the lane fills
// one connection until the next Flush. It then takes the connection that has had spare capacity for the
// longest time.
type serverLane struct {
	server *Server
	pool   target.Pool
	pipes  []*pipe
	// available queues the pipes that accept a request. A pipe is in it at most once, so a send
	// never blocks. It is nil for the default pool.
	available chan *pipe
	numOpened atomic.Int64          // the number of pipes that have been connected at least once
	failure   atomic.Pointer[error] // why a connection failed; nil if one was opened since

	mu          sync.Mutex // guards all below; taken before a pipe's lock
	nextPipe    int
	currentPipe *pipe   // taken from available; nil after a Flush
	unflushed   []*pipe // the pipes that have received requests since their last flush
}

// newLane opens a lane. Its pipes together hold capacity requests.
func (s *Server) newLane(pool target.Pool, capacity int, complete func(*target.Result)) *serverLane {
	n := cmp.Or(pool.Connections, s.Connections(capacity))
	l := &serverLane{server: s, pool: pool}
	if pool.Connections > 0 {
		l.available = make(chan *pipe, n)
	}
	for range n {
		l.pipes = append(l.pipes, newPipe(l, max((capacity+n-1)/n, pool.Pipeline), complete))
	}
	return l
}

// Submit implements target.Lane. It needs no lock, because only a routerLane makes calls that overlap, and that uses
// hasCapacity and submitUnlimited instead.
func (l *serverLane) Submit(op *target.Op) error {
	if l.available == nil {
		return l.submitUnlimited(op)
	}
	if !l.hasCapacityLocked() {
		return target.ErrFull
	}
	if err := l.server.Protocol.CheckTTL(op.TTL); err != nil {
		return err
	}
	return l.submitLocked(op)
}

// hasCapacity reports whether the pool's limits allow another request.
func (l *serverLane) hasCapacity() bool {
	if l.available == nil {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hasCapacityLocked()
}

func (l *serverLane) hasCapacityLocked() bool {
	for l.currentPipe == nil || !l.currentPipe.recheckAvailable() {
		select {
		case l.currentPipe = <-l.available:
		default:
			l.currentPipe = nil
			return false
		}
	}
	return true
}

// submitUnlimited queues op regardless of the pool's limits. It uses the connection that hasCapacity chose, or else
// the next one that is not full.
func (l *serverLane) submitUnlimited(op *target.Op) error {
	if err := l.server.Protocol.CheckTTL(op.TTL); err != nil {
		return err
	}
	if len(l.pipes) == 1 {
		return l.pipes[0].submit(op)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.submitLocked(op)
}

func (l *serverLane) submitLocked(op *target.Op) error {
	if len(l.pipes) == 1 {
		return l.pipes[0].submit(op)
	}

	// Try the current pipe, if there is one, and then each pipe in turn.
	p := l.currentPipe
	for range len(l.pipes) + 1 {
		if p == nil {
			p = l.pipes[l.nextPipe]
			l.nextPipe = (l.nextPipe + 1) % len(l.pipes)
		}
		err := p.submit(op)
		if err == nil && !p.needsFlush {
			p.needsFlush = true
			l.unflushed = append(l.unflushed, p)
		}
		if err != target.ErrFull {
			return err
		}
		p = nil
	}
	return target.ErrFull
}

// Flush implements target.Lane. It may be called concurrently.
func (l *serverLane) Flush() {
	if len(l.pipes) == 1 {
		l.pipes[0].flush()
		return
	}

	var buf [16]*pipe
	l.mu.Lock()
	pipes := append(buf[:0], l.unflushed...)
	for _, p := range pipes {
		p.needsFlush = false
	}
	l.unflushed = l.unflushed[:0]
	if l.currentPipe != nil && l.currentPipe.recheckAvailable() {
		l.available <- l.currentPipe
	}
	l.currentPipe = nil
	l.mu.Unlock()

	for _, p := range pipes {
		p.flush()
	}
}

// AfterBurst implements target.BurstLane.
func (l *serverLane) AfterBurst(f func()) {
	for _, p := range l.pipes {
		p.afterBurst = f
	}
}

// isDown reports whether the latest event on any connection was a failure.
func (l *serverLane) isDown() bool { return l.failure.Load() != nil }

// AwaitConnections implements target.PoolLane.
func (l *serverLane) AwaitConnections(ctx context.Context) error {
	poll := time.NewTicker(connectPollInterval)
	defer poll.Stop()
	opened := l.server.dialLimiter.numOpened()
	progressAt := time.Now()
	for l.numOpened.Load() < int64(len(l.pipes)) {
		if n := l.server.dialLimiter.numOpened(); n != opened { // other lanes share the limiter
			opened, progressAt = n, time.Now()
		}
		switch err := l.failure.Load(); {
		case err == nil:
		case l.pool.Connections == 0:
			return nil // the operations will report the error
		case time.Since(progressAt) > connectStallTimeout:
			return fmt.Errorf("%s accepts no further connection: %w", l.server.Spec.Addrs[0], *err)
		}

		select {
		case <-poll.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// Usage implements target.PoolLane.
func (l *serverLane) Usage() target.PoolUsage {
	var u target.PoolUsage
	l.addUsage(&u)
	return u
}

func (l *serverLane) addUsage(u *target.PoolUsage) {
	u.Connections = max(u.Connections, len(l.pipes))
	u.Servers++
	for _, p := range l.pipes {
		p.mu.Lock()
		u.Opened += p.counts.opened
		u.Requests += p.counts.requests
		u.Writes += p.counts.writes
		p.mu.Unlock()
	}
}

// Close implements target.Lane. It waits until all requests have completed or timed out.
func (l *serverLane) Close() error {
	for _, p := range l.pipes {
		p.beginClose()
	}
	for _, p := range l.pipes {
		<-p.done
	}
	return nil
}
