// Package durable holds back the responses of a namespace with commit-to-device until the writes that
// they depend on would survive a crash. The storage engine does the syncing.
package durable

import (
	"slices"
	"sort"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/contention"
)

// maxWaitingResponses limits the responses that wait for a device. Further writes are reported as in doubt
// immediately.
const maxWaitingResponses = 1 << 16

// LogPositions is the part of *storage.Engine that shows which writes are durable.
type LogPositions interface {
	LogPosition() uint64
	DurablePosition() uint64
}

// Gate delays the acknowledgements of writes until they are durable. Each response has a position in the engine's log
// (LogPositions.LogPosition), and waits until LogPositions.DurablePosition reaches that position. A Gate is safe for concurrent use.
type Gate struct {
	store        LogPositions
	knownDurable atomic.Uint64 // a position that has been durable; it saves the locks of DurablePosition

	mu      contention.Mutex  // guards the fields below
	waiting []waitingResponse // in order of position, and then of arrival
	// StalledFor last saw progress at progressAt, when the durable position was lastDurable.
	progressAt  cluster.Instant
	lastDurable uint64
}

// NewGate returns a Gate for the writes to store.
func NewGate(store LogPositions) *Gate { return &Gate{store: store} }

type waitingResponse struct {
	position uint64
	send     func(durable bool)
}

// Hold queues send, to be called when all writes so far are durable. If the writes are already durable or the
// queue is full, Hold returns held as false, and send is never called.
func (g *Gate) Hold(send func(durable bool)) (held, full bool) {
	return g.HoldUntil(g.store.LogPosition(), send)
}

// HoldUntil is like Hold, but waits only for the writes up to an earlier position.
func (g *Gate) HoldUntil(position uint64, send func(durable bool)) (held, full bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if position <= g.store.DurablePosition() {
		return false, false
	}
	if len(g.waiting) >= maxWaitingResponses {
		return false, true
	}

	i := sort.Search(len(g.waiting), func(i int) bool { return g.waiting[i].position > position })
	g.waiting = slices.Insert(g.waiting, i, waitingResponse{position, send})
	return true, false
}

// IsDurable reports whether the writes up to position are durable.
func (g *Gate) IsDurable(position uint64) bool {
	if position > g.knownDurable.Load() {
		raise(&g.knownDurable, g.store.DurablePosition())
	}
	return position <= g.knownDurable.Load()
}

// Release sends the responses to the writes that have become durable.
func (g *Gate) Release() {
	g.mu.Lock()
	durable := g.store.DurablePosition()
	i := 0
	for i < len(g.waiting) && g.waiting[i].position <= durable {
		i++
	}
	ready := slices.Clone(g.waiting[:i])
	g.waiting = slices.Delete(g.waiting, 0, i)
	g.mu.Unlock()
	for _, x := range ready {
		x.send(true)
	}
}

// StalledFor returns how long responses have waited without any write becoming durable. A busy device that makes progress
// is not stalled. The result is as precise as the interval between two calls.
func (g *Gate) StalledFor(now cluster.Instant) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.waiting) == 0 {
		g.progressAt = now
	} else if durable := g.store.DurablePosition(); durable != g.lastDurable {
		g.progressAt, g.lastDurable = now, durable
	}
	return now.Sub(g.progressAt)
}

// Fail releases all waiting responses as not durable, because the outcome of their writes is
// unknown.
func (g *Gate) Fail() {
	g.mu.Lock()
	list := g.waiting
	g.waiting = nil
	g.mu.Unlock()
	for _, x := range list {
		x.send(false)
	}
}
