// Package linearizability checks the operations on a few sampled keys for linearizability (Herlihy and
// Wing 1990). It records histories during a run and checks them with porcupine afterwards. It
// sends no requests.
//
// Check reports no false violations. A window of a history begins and ends only when the
// operations in flight are known. Uncertain state, such as a write in doubt or a value from
// before the window, may take any possible value.
//
// The writes of a window do not overlap (see Close), and each has the next sequence number of
// its key. The check therefore tests whether the reads are consistent with the writes and with
// each other.
//
// Start reading at Sampler.
package linearizability

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	// windowOps is the number of operations after which a window is closed. The checker's memory use is
	// quadratic in it.
	windowOps = 300
	// operationsMax limits the operations recorded in a run. They take 10 MB and are checked in seconds.
	operationsMax = 200_000
	// absent is the state of a record that does not exist, and unknown is the state at the start of a window.
	// Neither collides with a sequence number, because those start at 1.
	absent  = 0
	unknown = -1
)

// State is a snapshot of the writes to a key. Submitted is the sequence number of the last submitted write.
// Certain reports that this write and all earlier ones have completed with a known outcome.
type State struct {
	Submitted uint32
	Certain   bool
}

// event is one finished operation of a key.
type event struct {
	call, ret time.Duration
	value     int64 // sequence number, or absent
	seq       uint32
	write     bool
	site      int
}

// window is a contiguous part of a key's history. Each window is checked independently.
type window struct {
	from, to       time.Duration // to is zero while the window is open
	after, through uint32        // the window's writes have sequence numbers s with after < s <= through
	events         []event
}

// Sampler records the histories of a fixed set of keys. It is safe for concurrent use.
type Sampler struct {
	every time.Duration
	bloom [1 << 10]bool // Bloom filter that rules out most unsampled keys without a map lookup
	index map[uint64]*history

	mu    sync.Mutex // guards all below and the histories
	total int
}

type history struct{ windows []*window }

// New returns a Sampler for the given keys. every is the minimum time between the starts of two windows of a
// key.
func New(keys []uint64, every time.Duration) *Sampler {
	s := &Sampler{every: every, index: map[uint64]*history{}}
	for _, k := range keys {
		s.index[k] = &history{}
		s.bloom[k%uint64(len(s.bloom))] = true
	}
	return s
}

// Sampled reports whether the key is recorded. A nil Sampler records none.
func (s *Sampler) Sampled(key uint64) bool {
	if s == nil || !s.bloom[key%uint64(len(s.bloom))] {
		return false
	}
	_, ok := s.index[key]
	return ok
}

// Look opens or closes a window of a sampled key when that is due. Call it periodically, before submitting a
// read. state must return the key's state at the time that it is called, not a cached one.
func (s *Sampler) Look(key uint64, now func() time.Duration, state func() State) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.index[key]
	if n := len(h.windows); n > 0 {
		w := h.windows[n-1]
		switch {
		case w.to == 0 && len(w.events) >= windowOps:
			w.to = now() // read the clock first, so that through covers every write submitted before w.to
			w.through = state().Submitted
			return
		case w.to == 0 || now() < w.from+s.every:
			return
		}
	}
	if s.total >= operationsMax {
		return
	}
	// Read the state before the clock, so that every write up to st.Submitted has completed before from.
	if st := state(); st.Certain {
		h.windows = append(h.windows, &window{from: now(), after: st.Submitted, through: math.MaxUint32})
	}
}

// Close ends the open window of a sampled key. through is the sequence number of the window's last write.
// Call Close before submitting a write that overlaps another: the cost of checking a history grows
// exponentially with the number of concurrent writes.
func (s *Sampler) Close(key uint64, now time.Duration, through uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if list := s.index[key].windows; len(list) > 0 {
		w := list[len(list)-1]
		w.to, w.through = cmp.Or(w.to, now), min(w.through, through)
	}
}

// Record adds an operation on a sampled key: a completed read, or a write or delete that was acknowledged or
// is in doubt. Do not record an operation that definitely failed.
func (s *Sampler) Record(key uint64, o Op) {
	e := event{call: o.Call, ret: o.Return, value: int64(o.Sequence), seq: o.Sequence, write: o.Write, site: o.Site}
	if o.Deleted {
		e.value = absent
	}
	s.add(key, e, o.Sequence)
}

func (s *Sampler) add(key uint64, e event, seq uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.total >= operationsMax+windowOps*len(s.index) {
		return // hard limit, which allows the open windows to fill up after operationsMax is reached
	}
	list := s.index[key].windows
	for i := len(list) - 1; i >= 0 && i >= len(list)-2; i-- {
		w := list[i]
		in := e.call >= w.from && (w.to == 0 || e.call <= w.to)
		if e.write {
			in = seq > w.after && seq <= w.through
		}
		if in {
			w.events = append(w.events, e)
			s.total++
			return
		}
	}
}

// Verdict is the result of Check.
type Verdict struct {
	Keys, Windows, Operations int
	Violations                int // windows that are not linearizable
	Undecided                 int // windows whose check ran out of time
	Violated                  []uint64
	First                     []Op     // operations of the first violation that contradict each other
	Judged                    []Judged // all windows, ordered by key and time
}

// Judged is the result of checking one window.
type Judged struct {
	Key        uint64
	From       time.Duration // start of the window
	Operations int
	Outcome    Outcome
}

// Outcome says whether a window is linearizable.
type Outcome int

// A window is linearizable (Fits), is not linearizable (Violates), or was not checked in time (Undecided).
const (
	Fits Outcome = iota
	Violates
	Undecided
)

// Check checks all windows, taking at most about budget. The caller must not record operations during or
// after the call.
func (s *Sampler) Check(budget time.Duration) (v Verdict) {
	deadline := time.Now().Add(budget)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(s.index)) {
		before := v.Windows
		for _, w := range s.index[key].windows {
			if len(w.events) == 0 {
				continue
			}
			j := Judged{Key: key, From: w.from, Operations: len(w.events), Outcome: w.judge(time.Until(deadline))}
			v.Judged = append(v.Judged, j)
			v.Windows++
			v.Operations += j.Operations
			switch j.Outcome {
			case Violates:
				if v.Violations++; v.Violations == 1 {
					v.First = w.least(time.Until(deadline) / 2)
				}
				v.Violated = append(v.Violated, key)
			case Undecided:
				v.Undecided++
			}
		}
		if v.Windows > before {
			v.Keys++
		}
	}
	return v
}

// judge checks the window for linearizability. It returns Undecided after about the duration left.
func (w *window) judge(left time.Duration) Outcome {
	if left <= 0 {
		return Undecided
	}
	switch porcupine.CheckOperationsTimeout(register, w.operations(), left) {
	case porcupine.Illegal:
		return Violates
	case porcupine.Unknown:
		return Undecided
	}
	return Fits
}

// operations converts the window to porcupine's format. It omits the reads that do not constrain the window:
// reads of a write submitted after the window ended, and misses that a later delete could explain.
func (w *window) operations() []porcupine.Operation {
	list := make([]porcupine.Operation, 0, len(w.events))
	for _, e := range w.events {
		if !e.write && (e.value > int64(w.through) || e.value == absent && w.to != 0 && e.ret >= w.to) {
			continue
		}
		list = append(list, porcupine.Operation{Input: e.write, Output: e.value, Call: int64(e.call), Return: int64(e.ret)})
	}
	return list
}

// register models a record as a read/write register: a read returns the value of the last write. The initial
// value is unknown, so a read that comes first in a window may return any value.
var register = porcupine.Model{
	Init: func() any { return int64(unknown) },
	Step: func(state, write, value any) (bool, any) {
		if write.(bool) || state.(int64) == unknown {
			return true, value
		}
		return state == value, state
	},
}
