package target

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
)

// slowHelpers bounds the goroutines of a lane that serve its slow operations,
// unless its driver needs more. An operation beyond them waits in the lane, where its wait is the
// generator's lateness, not in a queue here, where it would look like the
// target's service time.
const slowHelpers = 256

// slowLane runs operations that wait for several answers, or whose driver has
// no asynchronous path, on goroutines of its own. It starts one when all others
// are busy and keeps it: none is started per operation, and what an operation
// needs is memory of an earlier one.
type slowLane struct {
	serve    func(*Op, *Result) // fills in all but the token; reports the items of a batch itself
	complete func(*Result)
	most     int
	prepare  func()       // what a helper does before its first operation; nil: nothing
	queue    chan *Op     // capacity most: a send never blocks
	busy     atomic.Int32 // operations that were submitted and not served yet
	wg       sync.WaitGroup

	started atomic.Int32 // helpers
	hiring  atomic.Bool  // one is preparing
	shut    bool         // touched by submit and close only

	mu   sync.Mutex // guards free
	free []*Op      // with their own memory for keys and values
}

// newSlowLane makes a lane for at most so many operations at a time, each with a
// goroutine.
func newSlowLane(most int, complete func(*Result), serve func(*Op, *Result)) *slowLane {
	most = max(1, most)
	return &slowLane{serve: serve, complete: complete, most: most, queue: make(chan *Op, most)}
}

// submit hands a copy of op to a helper.
func (s *slowLane) submit(op *Op) error {
	if s.shut {
		return errors.New("target: the lane is closed")
	}
	busy := int(s.busy.Add(1))
	if busy > s.most {
		s.busy.Add(-1)
		return ErrFull
	}
	s.queue <- s.copy(op)
	s.hire()
	return nil
}

// hire starts a helper if there are more operations than helpers. Those that
// prepare do so one after the other: all at once they would take the CPU from the
// operations, which then waited, and more helpers would seem to be needed.
func (s *slowLane) hire() {
	if s.busy.Load() <= s.started.Load() || s.prepare != nil && !s.hiring.CompareAndSwap(false, true) {
		return
	}
	s.started.Add(1)
	s.wg.Go(func() {
		if s.prepare != nil {
			s.prepare()
			s.hiring.Store(false)
			s.hire()
		}
		s.help()
	})
}

func (s *slowLane) help() {
	for o := range s.queue {
		r := Result{Token: o.Token, Outcome: OK}
		s.serve(o, &r)
		// Its place is free before the lane is told, which then finds it.
		s.busy.Add(-1)
		s.complete(&r)
		s.give(o)
	}
}

// copy returns a deep copy of op in memory of an earlier one.
func (s *slowLane) copy(op *Op) *Op {
	s.mu.Lock()
	var o *Op
	if n := len(s.free); n > 0 {
		o, s.free = s.free[n-1], s.free[:n-1]
	} else {
		o = &Op{}
	}
	s.mu.Unlock()
	o.set(op)
	return o
}

// set makes o a deep copy of op, in the memory that o has.
func (o *Op) set(op *Op) {
	value, keys, values, fields := o.Value, o.Keys, o.Values, o.Fields
	*o = *op
	o.Fields = slices.Grow(fields[:0], len(op.Fields))[:len(op.Fields)]
	for i, f := range op.Fields {
		f.Value = append(o.Fields[i].Value[:0], f.Value...)
		o.Fields[i] = f
	}
	o.Value, o.Keys, o.Values = append(value[:0], op.Value...), append(keys[:0], op.Keys...), values[:0]
	for _, v := range op.Values {
		o.addValue(v)
	}
}

// addValue appends a copy of v to the values.
func (o *Op) addValue(v []byte) {
	n := len(o.Values)
	o.Values = slices.Grow(o.Values, 1)[:n+1]
	o.Values[n] = append(o.Values[n][:0], v...)
}

func (s *slowLane) give(o *Op) {
	s.mu.Lock()
	s.free = append(s.free, o)
	s.mu.Unlock()
}

// close serves what was submitted and returns when no helper runs.
func (s *slowLane) close() {
	if !s.shut {
		s.shut = true
		close(s.queue)
	}
	s.wg.Wait()
}
