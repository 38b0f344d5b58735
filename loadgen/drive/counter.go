package drive

import (
	"fmt"
	"math"
	"time"

	"headroom/loadgen/target"
)

// counterState is the audit state of one key's counter. The audit needs no initial value: the first
// acknowledged increment sets the baseline, and the counter must never fall below it.
type counterState struct {
	count           uint32 // the baseline plus the increments acknowledged since
	highestReturned uint32 // the highest value that an increment returned
	version         uint32 // the record's version when the baseline was set; see counterVersion
	baselineNumber  uint32 // the number of baselines set so far; zero before the first
}

func (c counterState) minExpected() uint32 { return max(c.count, c.highestReturned) }

// counterSnapshot is the state of a counter when an increment or the final read was submitted. version and stable are
// the results of counterVersion at that time.
type counterSnapshot struct {
	before  counterState
	version uint32
	stable  bool
}

// counterVersion identifies the write that last replaced the record, and with it the counter
// in the record. stable is false while the counter may be reset at any moment.
func (a *audit) counterVersion(key uint64) (version uint32, stable bool) {
	if a.separateCounterKeys {
		return 0, true
	}
	e, ackedMS := a.table.load(key)
	expiring := a.ttl > 0 && (e.ackedSeq() == 0 || a.mayHaveExpired(ackedMS, a.clock.Now()))
	mayBeOverwritten := e.has(writeInFlightBit | lateWriteBit)
	return e.submittedSeq(), !mayBeOverwritten && e.submittedSeq() < maxSeq && !expiring
}

// counterOf returns the state of key's counter, which is zero if it was never incremented.
func (t *auditTable) counterOf(key uint64) counterState {
	i, ok := t.positionOf(key)
	if !ok || t.counters[i/keysPerChunk].Load() == nil {
		return counterState{}
	}
	s := &t.stripes[i%numStripes]
	s.mu.Lock()
	defer s.mu.Unlock()
	return t.counters[i/keysPerChunk].Load()[i%keysPerChunk]
}

// beginIncrement is called before an increment or a read of the counter is submitted.
func (a *audit) beginIncrement(key uint64) counterSnapshot {
	if !a.auditsIncrements || !a.table.isAudited(key) {
		return counterSnapshot{}
	}
	inc := counterSnapshot{before: a.table.counterOf(key)}
	inc.version, inc.stable = a.counterVersion(key)
	return inc
}

// endIncrement checks the value that an increment returned. An increment counts as a write.
func (a *audit) endIncrement(key uint64, inc counterSnapshot, r *target.Result, now time.Duration) {
	switch {
	case !a.auditsIncrements || !a.table.isAudited(key):
	case r.Outcome == target.InDoubt:
		a.inDoubt.Add(1)
	case r.Outcome != target.OK:
	case r.Count > 0 && a.checkCounter(key, inc, r.Count, 1, now):
		a.acked.Add(1)
	default:
		a.uncheckedIncrements.Add(1)
	}
}

// checkCounter compares the value of a counter with the increments that were acknowledged
// before the operation was submitted. added is the operation's own increment. It returns
// false if nothing can be concluded from the value.
func (a *audit) checkCounter(key uint64, atSubmit counterSnapshot, value int64, added uint32, now time.Duration) bool {
	// A write or a delete of the record may reset its counter.
	version, stable := a.counterVersion(key)
	if !stable || !atSubmit.stable || version != atSubmit.version || value >= math.MaxUint32 {
		return false
	}

	i, _ := a.table.positionOf(key)
	state := &loadOrAlloc(&a.table.counters[i/keysPerChunk])[i%keysPerChunk]
	stripe := &a.table.stripes[i%numStripes]
	got := uint32(value)
	want := atSubmit.before.minExpected() + added
	var lost uint32
	baseline := counterState{count: got, highestReturned: got, version: atSubmit.version}

	stripe.mu.Lock()
	baseline.baselineNumber = state.baselineNumber + 1
	switch {
	case state.baselineNumber == 0 || state.version != atSubmit.version:
		*state = baseline
	case state.baselineNumber != atSubmit.before.baselineNumber: // the baseline was set concurrently, and may include this increment
	case got < want:
		*state = baseline // so that the same loss is counted only once
		lost = want - got
	default:
		state.count += added
		state.highestReturned = max(state.highestReturned, got)
	}
	stripe.mu.Unlock()

	if lost == 0 || a.sharesRecords.Load() {
		return true
	}

	// An eviction also resets a counter, so on a target that evicts, the finding waits for its eviction count.
	f := Finding{now, fmt.Sprintf("lost increments: the counter of key %d is %d, want at least %d", key, got, want)}
	a.countMisses(missedIncrement, int64(lost), f)
	return true
}
