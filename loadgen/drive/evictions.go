package drive

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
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

// missKind is the way in which the audit has found data to be missing.
type missKind int

const (
	missedRead      missKind = iota // a read during the run found no record
	missedRecord                    // the final read-back found no record
	missedIncrement                 // a counter lacks an increment
	numMissKinds
)

type missCounts [numMissKinds]int64

// evictionTracker distinguishes records that a cache evicted from records that it lost. Misses stay
// pending until resolveMisses has queried the target's eviction count, which happens at most once a second
// during a run, and never on a lane. It is safe for concurrent use.
type evictionTracker struct {
	evicter target.Evicter // nil if the target never evicts
	// sampled returns the evictions in the servers' samples, and may be nil. Unlike the target's count, it includes those of
	// a primary that has been replaced.
	sampled func() int64

	mu              sync.Mutex // guards all below
	pending         missCounts
	pendingFindings []Finding

	queryMu          sync.Mutex // guards all below; taken before mu
	started          bool       // recordInitialCount has run
	initialCount     int64      // the target's eviction count before the driver's first phase
	lastCount        int64      // the result of the last query
	countWasReset    bool       // the target has reset a count that may have included evictions during the test
	initialErr       error      // why initialCount is unknown
	quickQueryFailed bool       // a query during the run failed, so pending misses wait for a final query
}

// recordInitialCount records the target's initial eviction count. Only the first call has an effect.
func (e *evictionTracker) recordInitialCount() {
	e.queryMu.Lock()
	defer e.queryMu.Unlock()
	if e.evicter != nil && !e.started {
		e.started = true
		e.initialCount, e.initialErr = e.queryNewLocked(finalQueryTimeout)
	}
}

// UseSampledEvictions gives the audit the number of evictions in the servers' samples. Call it before the Run.
func (d *Driver) UseSampledEvictions(count func() int64) { d.audit.evictions.sampled = count }

// queryNewLocked returns the target's evictions since recordInitialCount, or since the last reset of its count.
func (e *evictionTracker) queryNewLocked(timeout time.Duration) (int64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	count, err := e.evicter.EvictionCount(ctx)
	if err == nil && count > 0 { // without the initial count, all evictions may predate the run
		err = e.initialErr
	}
	if err != nil {
		return 0, err
	}

	if count < e.lastCount { // the target has restarted or reset its statistics, and counts from zero
		e.countWasReset = e.countWasReset || e.lastCount > e.initialCount || count > 0
		e.initialCount = 0
	}
	e.lastCount = count
	return count - e.initialCount, nil
}

// hasEvicted reports whether the target may have evicted any record since recordInitialCount.
func (e *evictionTracker) hasEvicted() (bool, error) {
	if isSampled := e.sampled != nil && e.sampled() > 0; isSampled || e.evicter == nil {
		return isSampled, nil
	}

	e.queryMu.Lock()
	defer e.queryMu.Unlock()
	evictions, err := e.queryNewLocked(finalQueryTimeout)
	return e.countWasReset || evictions > 0, err
}

// missCounters returns the audit's counters for the misses of a kind: those that evictions explain, and the others.
func (a *audit) missCounters(kind missKind) (evicted, violations *atomic.Int64) {
	switch kind {
	case missedRead:
		return &a.evictionMisses, &a.falseNotFound
	case missedRecord:
		return &a.evictedRecords, &a.lost
	}
	return &a.uncheckedIncrements, &a.lostIncrements
}

// countMisses counts n misses as violations if the target never evicts. Otherwise they stay pending.
func (a *audit) countMisses(kind missKind, n int64, f Finding) {
	e := &a.evictions
	if e.evicter == nil {
		_, violations := a.missCounters(kind)
		violations.Add(n)
		a.addFinding(f.At, f.Text)
		return
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	e.pending[kind] += n
	if len(e.pendingFindings) < maxFindings {
		e.pendingFindings = append(e.pendingFindings, f)
	}
}

// resolveMisses counts the pending misses, if there are any, as evictions or violations by querying the target's
// eviction count. Records that the read-back missed count as evicted up to the eviction count, and the rest as lost.
// If the query fails, the misses stay pending, or count as unexplained if final is set.
func (a *audit) resolveMisses(final bool) {
	e := &a.evictions
	e.queryMu.Lock()
	defer e.queryMu.Unlock()

	e.mu.Lock()
	misses, findings := e.pending, e.pendingFindings
	e.mu.Unlock()

	awaitsFinalQuery := e.quickQueryFailed && !final
	if misses == (missCounts{}) || awaitsFinalQuery {
		return
	}

	timeout := quickQueryTimeout
	if final {
		timeout = finalQueryTimeout
	}
	evictions, err := e.queryNewLocked(timeout)
	e.quickQueryFailed = err != nil && !final
	if e.quickQueryFailed {
		return
	}

	// Misses since the query began stay pending, because the count may not include their evictions.
	e.mu.Lock()
	for kind, n := range misses {
		e.pending[kind] -= n
	}
	e.pendingFindings = e.pendingFindings[len(findings):]
	e.mu.Unlock()

	// A failover removes a server from the count. The count is then too low, as after a reset, and proves no loss.
	e.countWasReset = e.countWasReset || (final && err == nil && e.sampled != nil && e.sampled() > evictions)
	if err == nil && e.countWasReset {
		err = errCountReset
	}

	// A single evicted record can explain any number of missed reads and increments, but only the fields of one missing record.
	var explained missCounts
	if evictions > 0 || err == errCountReset {
		explained = misses
		explained[missedRecord] = min(misses[missedRecord], max(0, evictions*int64(a.table.fieldsPerRecord)-a.evictedRecords.Load()))
	}

	for kind := range numMissKinds {
		evicted, rest := a.missCounters(kind)
		evicted.Add(explained[kind])
		if err != nil {
			rest = &a.unexplainedMisses
		}
		rest.Add(misses[kind] - explained[kind])
	}

	switch {
	case explained == misses:
	case err != nil:
		a.evictionsUnknownReason.Store(new(err.Error()))
	default:
		for _, f := range findings {
			a.addFinding(f.At, f.Text)
		}
	}
}
