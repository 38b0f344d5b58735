package drive

import (
	"context"
	"errors"
	"sync"
	"time"

	"headroom/loadgen/target"
)

// The timeouts of a query for the target's eviction count. A query during a run delays the collector, so it must be
// quick. Any other query may have to connect to each node of a distant cluster.
const (
	quickQueryTimeout = 250 * time.Millisecond
	finalQueryTimeout = 15 * time.Second
)

var errCountReset = errors.New("it was reset during the run")

// evictionTracker distinguishes records that a cache evicted from records that it lost. Misses stay
// pending until resolveMisses has queried the target's eviction count, which happens at most once a second
// during a run, and never on a lane. It is safe for concurrent use.
type evictionTracker struct {
	evicter target.Evicter // nil if the target never evicts
	// extraFields is the number of additional misses that one evicted record causes, because the audit
	// checks each of its fields.
	extraFields int64
	// sampled returns the evictions in the servers' samples, and may be nil. Unlike the target's count, it includes those of
	// a primary that has been replaced.
	sampled func() int64

	mu                sync.Mutex // guards all below
	pendingReads      int64      // pending reads that found no record during the run
	pendingRecords    int64      // pending records that the final read-back did not find
	pendingIncrements int64      // pending increments that are missing from counters
	pendingFindings   []Finding  // the findings for the three counters above

	queryMu             sync.Mutex // guards all below; taken before mu
	started             bool       // recordInitialCount has run
	initialCount        int64      // the target's eviction count before the driver's first phase
	attributedEvictions int64      // the number of records that resolveMisses has attributed to eviction
	lastCount           int64      // the result of the last query
	countWasReset       bool       // the target has reset a count that may have included evictions during the test
	initialErr          error      // why initialCount is unknown
	quickQueryFailed    bool       // a query during the run failed, so pending misses wait for a final query
}

// recordInitialCount records the target's initial eviction count. Only the first call has an effect.
func (e *evictionTracker) recordInitialCount() {
	if e.evicter == nil {
		return
	}
	e.queryMu.Lock()
	defer e.queryMu.Unlock()
	if !e.started {
		e.started = true
		e.initialCount, e.initialErr = e.queryEvictions(finalQueryTimeout)
		e.lastCount = e.initialCount
	}
}

func (e *evictionTracker) queryEvictions(timeout time.Duration) (int64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return e.evicter.EvictionCount(ctx)
}

// UseSampledEvictions gives the audit the number of evictions in the servers' samples. Call it before the Run.
func (d *Driver) UseSampledEvictions(count func() int64) { d.audit.evictions.sampled = count }

// hasEvicted reports whether the target may have evicted any record since recordInitialCount.
func (e *evictionTracker) hasEvicted() (bool, error) {
	if isSampled := e.sampled != nil && e.sampled() > 0; isSampled || e.evicter == nil {
		return isSampled, nil
	}

	e.queryMu.Lock()
	defer e.queryMu.Unlock()
	count, err := e.queryEvictions(finalQueryTimeout)
	if err == nil && count > 0 {
		err = e.initialErr
	}
	return e.countWasReset || (count > 0 && count != e.initialCount), err
}

// missPhase says when a record was found to be missing.
type missPhase bool

const duringRun, atReadBack missPhase = false, true

// deferMiss keeps a missing record pending until the next resolveMisses. It returns false, and does nothing, if
// the target never evicts.
func (e *evictionTracker) deferMiss(phase missPhase, f Finding) bool {
	if e.evicter == nil {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if phase == atReadBack {
		e.pendingRecords++
	} else {
		e.pendingReads++
	}
	if len(e.pendingFindings) < maxFindings {
		e.pendingFindings = append(e.pendingFindings, f)
	}
	return true
}

// deferIncrements is like deferMiss, but for n increments that are missing from a counter.
func (e *evictionTracker) deferIncrements(n int64, f Finding) bool {
	if e.evicter == nil {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.pendingIncrements += n
	if len(e.pendingFindings) < maxFindings {
		e.pendingFindings = append(e.pendingFindings, f)
	}
	return true
}

// resolvedMisses divides the pending misses into evictions, violations and misses of unknown cause.
type resolvedMisses struct {
	evictionMisses, falseNotFound     int64 // numbers of reads
	evictedRecords, lost              int64 // numbers of records
	evictedIncrements, lostIncrements int64
	findings                          []Finding
	unexplained                       int64 // the misses of all kinds for which the eviction count is unknown
	queryErr                          error // why the eviction count is unknown
}

// resolveMisses classifies the pending misses, if there are any, as evictions or violations by querying the target's
// eviction count. Records that the read-back missed count as evicted up to the eviction count, and the rest as lost.
// If the query fails, the misses stay pending, or count as unexplained if final is set.
func (e *evictionTracker) resolveMisses(final bool) (s resolvedMisses) {
	if e.evicter == nil {
		return s
	}
	e.queryMu.Lock()
	defer e.queryMu.Unlock()

	e.mu.Lock()
	reads := e.pendingReads
	records := e.pendingRecords
	increments := e.pendingIncrements
	findings := e.pendingFindings
	e.mu.Unlock()

	awaitsFinalQuery := e.quickQueryFailed && !final
	if reads+records+increments == 0 || awaitsFinalQuery {
		return s
	}

	timeout := quickQueryTimeout
	if final {
		timeout = finalQueryTimeout
	}
	count, err := e.queryEvictions(timeout)
	e.quickQueryFailed = err != nil && !final
	if e.quickQueryFailed {
		return s
	}

	// Misses since the query began stay pending, because the count may not include their evictions.
	e.mu.Lock()
	e.pendingReads -= reads
	e.pendingRecords -= records
	e.pendingIncrements -= increments
	e.pendingFindings = e.pendingFindings[len(findings):]
	e.mu.Unlock()

	if err == nil && count > 0 { // without the initial count, all evictions may predate the run
		err = e.initialErr
	}
	if err != nil {
		return resolvedMisses{unexplained: reads + records + increments, queryErr: err}
	}

	if count < e.lastCount { // the target has restarted or reset its statistics, and counts from zero
		e.countWasReset = e.countWasReset || e.lastCount > e.initialCount || count > 0
		e.initialCount = 0
	}
	e.lastCount = count
	evictions := count - e.initialCount
	if final && e.sampled != nil && e.sampled() > evictions { // a failover has removed a server from the count
		e.countWasReset = true
	}

	// Each eviction explains one missing record. After a reset the count is too low, so it proves no loss.
	explainable := max(0, evictions*(1+e.extraFields)-e.attributedEvictions)
	s.evictedRecords = min(records, explainable)
	e.attributedEvictions += s.evictedRecords
	if rest := records - s.evictedRecords; e.countWasReset && rest > 0 {
		s.unexplained = rest
		s.queryErr = errCountReset
	} else {
		s.lost = rest
	}

	// A single evicted record can explain any number of missed reads and increments.
	if evictions > 0 || e.countWasReset {
		s.evictionMisses = reads
		s.evictedIncrements = increments
	} else {
		s.falseNotFound = reads
		s.lostIncrements = increments
	}

	if s.lost+s.falseNotFound+s.lostIncrements > 0 {
		s.findings = findings
	}
	return s
}
