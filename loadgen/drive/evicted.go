package drive

import (
	"context"
	"sync"
	"time"

	"headroom/loadgen/target"
)

// evictedWithin is how long the target may take to say what it evicted.
const evictedWithin = 250 * time.Millisecond

// evictions tells the records that a cache removed to make room from those that
// it lost. What was not found waits until the target has been asked how many it
// evicted by then: once a second at most, and never by a lane. Safe for
// concurrent use.
type evictions struct {
	of target.Evicter // nil: the target never evicts
	// extraFields is how many fields of an evicted record the audit misses beyond the first.
	extraFields int64

	mu         sync.Mutex // guards all below
	reads      int64      // that found no record in the run, since the last settle
	back       int64      // records that the final read-back did not find, likewise
	increments int64      // missing from counters, likewise
	texts      []Finding  // of all three

	asking sync.Mutex // guards all below; taken before mu
	begun  bool
	base   int64  // evicted before the driver's first phase
	gone   int64  // records that were settled as evicted
	why    string // the last question had no answer
}

// begin notes what was evicted before; the first call counts.
func (e *evictions) begin() {
	if e.of == nil {
		return
	}
	e.asking.Lock()
	defer e.asking.Unlock()
	if !e.begun {
		e.begun = true
		e.base, _ = e.ask() // after an error the count since the target's start has to do
	}
}

func (e *evictions) ask() (int64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), evictedWithin)
	defer cancel()
	return e.of.Evicted(ctx)
}

// hold keeps a missing record until the next settle. False: the target never
// evicts.
func (e *evictions) hold(atEnd bool, f Finding) bool {
	if e.of == nil {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if atEnd {
		e.back++
	} else {
		e.reads++
	}
	if len(e.texts) < findingsMax {
		e.texts = append(e.texts, f)
	}
	return true
}

// holdIncrements is hold for n increments that a counter lacks.
func (e *evictions) holdIncrements(n int64, f Finding) bool {
	if e.of == nil {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.increments += n; len(e.texts) < findingsMax {
		e.texts = append(e.texts, f)
	}
	return true
}

// settled is what became of the missing records.
type settled struct {
	missed, falseNotFound             int64 // reads
	gone, lost                        int64 // records
	evictedIncrements, lostIncrements int64
	texts                             []Finding
	why                               string // nothing is known of evictions
}

// settle asks the target, if anything waits. Of the records that the read-back
// misses no more are evicted than the target says.
func (e *evictions) settle() (s settled) {
	if e.of == nil {
		return s
	}
	e.asking.Lock()
	defer e.asking.Unlock()
	e.mu.Lock()
	reads, back, increments, texts := e.reads, e.back, e.increments, e.texts
	e.reads, e.back, e.increments, e.texts = 0, 0, 0, nil
	e.mu.Unlock()
	if reads+back+increments == 0 {
		return s
	}
	n, err := e.ask()
	if n < e.base { // the target was started anew and counts from zero
		e.base = 0
	}
	n -= e.base
	if e.why = ""; err != nil {
		n, e.why = 0, err.Error()
	}
	s.why = e.why
	s.gone = min(back, max(0, n*(1+e.extraFields)-e.gone))
	s.lost = back - s.gone
	e.gone += s.gone
	if n > 0 {
		s.missed, s.evictedIncrements = reads, increments
	} else {
		s.falseNotFound, s.lostIncrements = reads, increments
	}
	if s.lost+s.falseNotFound+s.lostIncrements > 0 {
		s.texts = texts
	}
	return s
}
