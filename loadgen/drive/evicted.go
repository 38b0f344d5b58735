package drive

import (
	"context"
	"sync"
	"time"

	"headroom/loadgen/target"
)

// evictionQueryTimeout is the timeout of a query for the target's eviction count.
const evictionQueryTimeout = 250 * time.Millisecond

// evictions distinguishes records that a cache evicted from records that it lost. Misses stay
// pending until settle has queried the target's eviction count, which happens at most once a second
// during a run, and never on a lane. It is safe for concurrent use.
type evictions struct {
	evicter target.Evicter // nil: the target never evicts
	// extraFields is how many fields of an evicted record the audit misses beyond the first.
	extraFields int64

	mu         sync.Mutex // guards all below
	reads      int64      // pending reads that found no record during the run
	missing    int64      // pending records that the final read-back did not find
	increments int64      // pending increments that are missing from counters
	texts      []Finding  // the findings for all three

	queryMu sync.Mutex // guards all below; taken before mu
	begun   bool
	base    int64  // the target's eviction count before the driver's first phase
	gone    int64  // the number of records that settle has attributed to eviction
	why     string // the error of the last query, or empty
}

// begin records the target's initial eviction count. Only the first call has an effect.
func (e *evictions) begin() {
	if e.evicter == nil {
		return
	}
	e.queryMu.Lock()
	defer e.queryMu.Unlock()
	if !e.begun {
		e.begun = true
		e.base, _ = e.query() // after an error, all evictions since the target started are counted
	}
}

func (e *evictions) query() (int64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), evictionQueryTimeout)
	defer cancel()
	return e.evicter.Evicted(ctx)
}

// hold keeps a missing record pending until the next settle. It returns false, and does nothing, if
// the target never evicts. atEnd says that the final read-back missed the record.
func (e *evictions) hold(atEnd bool, f Finding) bool {
	if e.evicter == nil {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if atEnd {
		e.missing++
	} else {
		e.reads++
	}
	if len(e.texts) < maxFindings {
		e.texts = append(e.texts, f)
	}
	return true
}

// holdIncrements is hold for n increments that a counter lacks.
func (e *evictions) holdIncrements(n int64, f Finding) bool {
	if e.evicter == nil {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.increments += n
	if len(e.texts) < maxFindings {
		e.texts = append(e.texts, f)
	}
	return true
}

// settled divides the pending misses into evictions and violations.
type settled struct {
	missed, falseNotFound             int64 // reads
	gone, lost                        int64 // records
	evictedIncrements, lostIncrements int64
	texts                             []Finding
	why                               string // why the eviction count is unknown, or empty
}

// settle resolves the pending misses, if there are any, with the target's eviction count. Records
// that the read-back missed count as evicted up to that number, and beyond it as lost.
func (e *evictions) settle() (s settled) {
	if e.evicter == nil {
		return s
	}
	e.queryMu.Lock()
	defer e.queryMu.Unlock()
	e.mu.Lock()
	reads, back, increments, texts := e.reads, e.missing, e.increments, e.texts
	e.reads, e.missing, e.increments, e.texts = 0, 0, 0, nil
	e.mu.Unlock()
	if reads+back+increments == 0 {
		return s
	}
	n, err := e.query()
	if n < e.base { // the target has restarted and counts from zero
		e.base = 0
	}
	n -= e.base
	e.why = ""
	if err != nil {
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
