// Package durable holds back the responses of a namespace with commit-to-device until the writes that
// they depend on would survive a crash. The storage engine does the syncing.
package durable

import (
	"slices"

	"headroom/node/contention"
)

// maxGated limits the responses that wait for a device. Further writes are reported as in doubt
// immediately.
const maxGated = 1 << 16

// Marks is the part of *storage.Engine that shows which writes are durable.
type Marks interface {
	Mark() uint64
	DurableMark() uint64
}

// Gate delays the acknowledgements of writes until they are durable. Each response records the
// engine's current mark, and all earlier writes are durable once that mark is. Responses are
// therefore sent in order of arrival. A Gate is safe for concurrent use.
type Gate struct {
	store Marks

	mu   contention.Mutex // guards list
	list []gated
}

// NewGate returns a Gate for the writes to store.
func NewGate(store Marks) *Gate { return &Gate{store: store} }

type gated struct {
	mark uint64
	send func(durable bool)
}

// Hold queues send until all writes so far are durable. It does not queue or call send, and returns
// held as false, if they are already durable or the queue is full.
func (g *Gate) Hold(send func(durable bool)) (held, full bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	mark := g.store.Mark()
	if mark <= g.store.DurableMark() {
		return false, false
	}
	if len(g.list) >= maxGated {
		return false, true
	}
	g.list = append(g.list, gated{mark, send})
	return true, false
}

// Release sends the responses to the writes that have become durable.
func (g *Gate) Release() {
	g.mu.Lock()
	durable := g.store.DurableMark()
	i := 0
	for i < len(g.list) && g.list[i].mark <= durable {
		i++
	}
	ready := slices.Clone(g.list[:i])
	g.list = slices.Delete(g.list, 0, i)
	g.mu.Unlock()
	for _, x := range ready {
		x.send(true)
	}
}

// Fail releases all waiting responses as not durable, because the outcome of their writes is
// unknown.
func (g *Gate) Fail() {
	g.mu.Lock()
	list := g.list
	g.list = nil
	g.mu.Unlock()
	for _, x := range list {
		x.send(false)
	}
}
