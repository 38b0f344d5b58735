package target

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"
)

// fakeQueue bounds the operations waiting inside a Fake lane's stall.
const fakeQueue = 1 << 16

// ErrInjected is the error of every operation that a Fake fails on purpose.
var ErrInjected = errors.New("fake: injected fault")

// Fate is what a Fake does with one operation instead of executing it.
type Fate uint8

// The fates. Each works on the kinds it makes sense for and is otherwise Good.
const (
	Good       Fate = iota
	LoseWrite       // acknowledge a write without storing it
	StaleRead       // answer with the value before the last write
	FlipByte        // answer with one byte of the value flipped
	HideRecord      // answer "not found"
	FailIt          // end as Failed, not executed
	DoubtIt         // execute a write, then end as InDoubt
	DoubtLost       // end as InDoubt, not executed
)

// Fake is a map that answers inside Submit, for tests. Judge, if set, decides
// the fate of each operation (called under a lock, in order of execution). In
// a stall (Stall) operations wait in order and are answered when it is over.
type Fake struct {
	Judge func(op *Op) Fate

	mu       sync.Mutex // guards all below; no callback is made under it
	now      map[uint64][]byte
	previous map[uint64][]byte
	counters map[uint64]int64 // part of the record: a write or delete resets it
	// hashes holds the current and the previous value of each field.
	hashes  map[uint64]map[uint16][2][]byte
	stalled bool
	lanes   []*fakeLane
}

type fakeLane struct {
	f        *Fake
	complete func(*Result)
	waiting  []Op // guarded by f.mu; values are copies
}

// NewFake returns an empty store.
func NewFake() *Fake {
	return &Fake{now: map[uint64][]byte{}, previous: map[uint64][]byte{}, counters: map[uint64]int64{}, hashes: map[uint64]map[uint16][2][]byte{}}
}

// NewLane implements Target.
func (f *Fake) NewLane(_ int, complete func(*Result)) (Lane, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := &fakeLane{f: f, complete: complete}
	f.lanes = append(f.lanes, l)
	return l, nil
}

// Linearizable implements the interface; Judge may break the promise.
func (f *Fake) Linearizable() bool { return true }

// Close implements Target.
func (f *Fake) Close() error { return nil }

// Stall holds all operations for d from now on and blocks for as long; call it
// on a goroutine of its own.
func (f *Fake) Stall(d time.Duration) {
	f.mu.Lock()
	f.stalled = true
	f.mu.Unlock()
	<-time.After(d)
	f.mu.Lock()
	f.stalled = false
	type batch struct {
		l   *fakeLane
		ops []Op
	}
	var all []batch
	for _, l := range f.lanes {
		all = append(all, batch{l, l.waiting})
		l.waiting = nil
	}
	f.mu.Unlock()
	for _, b := range all {
		for i := range b.ops {
			b.l.answer(&b.ops[i])
		}
	}
}

// Drop forgets a record without trace, as a crash of all its copies would.
func (f *Fake) Drop(key uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.now, key)
	delete(f.hashes, key)
	delete(f.counters, key)
}

// Submit implements Lane.
func (l *fakeLane) Submit(op *Op) error {
	l.f.mu.Lock()
	if l.f.stalled {
		defer l.f.mu.Unlock()
		if len(l.waiting) == fakeQueue {
			return ErrFull
		}
		var held Op
		held.set(op)
		l.waiting = append(l.waiting, held)
		return nil
	}
	l.f.mu.Unlock()
	l.answer(op)
	return nil
}

func (l *fakeLane) answer(op *Op) {
	r := Result{Token: op.Token, Outcome: OK}
	if op.Kind == BatchRead || op.Kind == BatchWrite {
		one := Op{Kind: Read, TTL: op.TTL}
		for i, key := range op.Keys {
			one.Key = key
			if op.Kind == BatchWrite {
				one.Kind, one.Value = Write, op.Values[i]
			}
			item := Result{Token: op.Token, More: true, Item: i}
			l.f.mu.Lock()
			l.f.execute(&one, &item)
			l.f.mu.Unlock()
			if r.Outcome = max(r.Outcome, item.Outcome); item.Err != nil {
				r.Err = item.Err
			}
			l.complete(&item)
		}
		if r.Outcome == NotFound {
			r.Outcome = OK
		}
		l.complete(&r)
		return
	}
	l.f.mu.Lock()
	l.f.execute(op, &r)
	l.f.mu.Unlock()
	l.complete(&r)
}

// execute runs op against the maps; values are never changed in place, so a
// Result may be read without the lock.
func (f *Fake) execute(op *Op, r *Result) {
	fate := Good
	if f.Judge != nil {
		fate = f.Judge(op)
	}
	r.Outcome = OK
	switch fate {
	case FailIt:
		r.Outcome, r.Err = Failed, ErrInjected
		return
	case DoubtLost:
		r.Outcome, r.Err = InDoubt, ErrInjected
		return
	case DoubtIt:
		r.Outcome, r.Err = InDoubt, ErrInjected
	}
	switch op.Kind {
	case Read:
		f.read(op.Key, fate, r)
	case ReadHash, ReadFields:
		f.readFields(op, fate, r)
	case WriteHash, WriteFields:
		if fate != LoseWrite {
			f.writeFields(op)
		}
	case Write:
		if fate != LoseWrite {
			delete(f.counters, op.Key)
			f.previous[op.Key] = f.now[op.Key]
			f.now[op.Key] = append([]byte{}, op.Value...)
		}
	case Operate:
		if r.Count = f.counters[op.Key] + 1; fate != LoseWrite {
			f.counters[op.Key] = r.Count
		}
	case Scan:
		r.Count = int64(min(op.ScanLen, len(f.now)))
	case Touch:
		if f.now[op.Key] == nil && f.hashes[op.Key] == nil && r.Outcome == OK {
			r.Outcome = NotFound
		}
	case Delete:
		if _, ok := f.now[op.Key]; !ok && f.hashes[op.Key] == nil && r.Outcome == OK {
			r.Outcome = NotFound
		}
		if fate != LoseWrite {
			delete(f.now, op.Key)
			delete(f.hashes, op.Key)
			delete(f.counters, op.Key)
		}
	}
}

func (f *Fake) read(key uint64, fate Fate, r *Result) {
	r.Count = f.counters[key]
	if r.Value = fate.apply(f.now[key], f.previous[key]); r.Value == nil {
		r.Outcome = NotFound
	}
}

func (f *Fake) writeFields(op *Op) {
	if op.Kind == WriteHash {
		delete(f.counters, op.Key)
	}
	if f.hashes[op.Key] == nil {
		f.hashes[op.Key] = map[uint16][2][]byte{}
	}
	for _, field := range op.Fields {
		f.hashes[op.Key][field.Number] = [2][]byte{slices.Clone(field.Value), f.hashes[op.Key][field.Number][0]}
	}
}

// readFields applies the fate only to the first field that it reads.
func (f *Fake) readFields(op *Op, fate Fate, r *Result) {
	r.Outcome, r.Count = NotFound, f.counters[op.Key]
	for _, n := range slices.Sorted(maps.Keys(f.hashes[op.Key])) {
		if op.Kind == ReadFields && n != op.Fields[0].Number {
			continue
		}
		if v := fate.apply(f.hashes[op.Key][n][0], f.hashes[op.Key][n][1]); v != nil && op.Kind == ReadFields {
			r.Outcome, r.Value = OK, v
		} else if v != nil {
			r.Outcome, r.Fields = OK, append(r.Fields, Field{Number: n, Value: v})
		}
		fate = Good
	}
}

// apply returns the value that a read with this fate finds, or nil for none.
func (fate Fate) apply(value, previous []byte) []byte {
	switch {
	case value == nil || fate == HideRecord:
		return nil
	case fate == StaleRead && previous != nil:
		return previous
	case fate == FlipByte:
		value = slices.Clone(value)
		value[len(value)/2] ^= 0x40
	}
	return value
}

// Flush implements Lane.
func (l *fakeLane) Flush() {}

// Close implements Lane.
func (l *fakeLane) Close() error {
	l.f.mu.Lock()
	ops := l.waiting
	l.waiting = nil
	l.f.mu.Unlock()
	for i := range ops {
		l.complete(&Result{Token: ops[i].Token, Outcome: InDoubt, Err: ErrInjected})
	}
	return nil
}
