package drive

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"headroom/loadgen/target"
	"headroom/node/timer"
	"headroom/workloads/keys"
)

const (
	// lastAttempts is how often confirmFailures reads a key that has failed, before the key counts as unreadable. An
	// attempt does not count if a key that the target served earlier fails too.
	lastAttempts = 5
	// quotaTimeout replaces bulkTimeout once the target has served a read. It is long enough for a target that renews
	// its request quota every minute.
	quotaTimeout = 70 * time.Second
)

// ReadBack rereads every audited key that has an acknowledged write or increment, and counts missing changes as lost.
// It first reads the keys that changed after the load, then the other keys in random order, until budget is spent. Keys
// that remain are not checked. It does nothing if the audit is disabled.
func (d *Driver) ReadBack(ctx context.Context, budget time.Duration, progress func(BulkProgress)) error {
	n := d.table.numPositions(d.NumKeys())
	if !d.audit.enabled || n == 0 {
		return nil
	}

	kinds := []target.Kind{target.Read}
	if d.cfg.Workload.Fields > 0 {
		kinds[0] = target.ReadHash
	}
	if d.audit.auditsIncrements && d.audit.separateCounterKeys {
		kinds = []target.Kind{target.ReadCounter, kinds[0]}
	}

	// Count the keys first, so that the verdict can state how many the budget left unread. The audit counts each
	// field of a hash, whereas a job reads each record once.
	var jobs []*readBackJob
	total := int64(0)
	for _, kind := range kinds {
		j := &readBackJob{driver: d, kind: kind, numPositions: n, scramble: keys.NewPermutation(n, d.cfg.Seed)}
		for i := range n {
			id := d.table.idAt(i)
			if written, _ := j.needsCheck(id); written {
				total++
			}
			if isFirstField, _ := j.isFirstFieldToCheck(id); isFirstField {
				j.total++
			}
		}
		if j.total > 0 {
			jobs = append(jobs, j)
		}
	}
	d.audit.keysWritten.Store(total)
	d.audit.unread.Store(0)

	// Each job gets an equal share of the remaining time, so that the counters cannot use up the budget of the
	// records.
	deadline := d.clock.Now() + budget
	for i, j := range jobs {
		now := d.clock.Now()
		j.deadline = now + (deadline-now)/time.Duration(len(jobs)-i)
		j.lastSuccess, j.lastErr = now, errNoAnswer

		err := j.run(ctx, progress)
		unread := j.total - j.numRead
		unreadable := int64(len(j.failedKeys))
		if ctx.Err() != nil { // an interrupted read-back has not confirmed its failures
			unreadable = 0
		} else if err != nil { // the target has stopped serving the remaining keys
			unreadable = unread
		}
		d.audit.readBackFailed.Add(unreadable)
		d.audit.unread.Add(unread - unreadable)
		if err != nil {
			return err
		}
	}
	return nil
}

// readBackJob is the bulkJob that reads back records or counter keys. It makes two passes over the audit table: the
// first for the keys that changed after the load, and the second for the other keys.
type readBackJob struct {
	driver       *Driver
	kind         target.Kind
	numPositions uint64           // the number of positions in the audit table
	total        int64            // the number of keys to read
	scramble     keys.Permutation // the random order of the positions
	deadline     time.Duration

	mu           sync.Mutex // guards all below; taken after bulkLane.mu
	nextPosition uint64     // counts through both passes, up to twice numPositions
	pacer        readPacer
	numRead      int64
	servedKey    uint64 // the key that was read last; valid if numRead is positive
	lastSuccess  time.Duration
	lastErr      error
	retryKeys    []uint64 // the keys that the current pass has yet to read again
	failedKeys   []uint64 // the keys for the next pass
}

// run reads the keys until the deadline. Afterwards, failedKeys holds the keys that are unreadable.
func (j *readBackJob) run(ctx context.Context, progress func(BulkProgress)) error {
	d := j.driver
	if err := d.runBulk(ctx, j, 1, j.total, progress); err != nil {
		return err
	}

	// Failed reads are repeated while the budget lasts, because the target may still be recovering from a fault.
	for len(j.failedKeys) > 0 && j.hasTime(d.clock.Now()) {
		j.retryKeys, j.failedKeys = j.failedKeys, nil
		err := d.runBulk(ctx, j, 1, int64(len(j.retryKeys)), nil)
		j.failedKeys = append(j.retryKeys, j.failedKeys...)
		if err != nil {
			return err
		}
	}

	if len(j.failedKeys) == 0 {
		return ctx.Err()
	}
	return j.confirmFailures(ctx)
}

// confirmFailures clears failedKeys if the read-back's own load has caused the failures. To find out, it rereads only
// the last failed key, and pauses before each attempt.
func (j *readBackJob) confirmFailures(ctx context.Context) error {
	failedKey := j.failedKeys[len(j.failedKeys)-1]
	for attempts := 0; attempts < lastAttempts && timer.Sleep(ctx, maxReadInterval); {
		if j.probe(ctx, failedKey) {
			j.failedKeys = nil
			break
		}

		// If a key that the target has served fails too, the failure says nothing about the record.
		if j.numRead == 0 || j.probe(ctx, j.servedKey) {
			attempts++
		}
		if j.driver.clock.Now()-j.lastSuccess >= j.timeout() {
			return fmt.Errorf("the target completed nothing for %v: %w", j.timeout(), j.lastErr)
		}
	}
	return ctx.Err()
}

// probe reads one key without auditing it, and reports whether the target served the read.
func (j *readBackJob) probe(ctx context.Context, key uint64) (wasServed bool) {
	p := Pass{Op: target.Op{Kind: j.kind}, isSingleAttempt: true, Visit: func(_ uint64, r *target.Result) { wasServed = isServed(r) }}
	if err := j.driver.passOver(ctx, quotaTimeout, []uint64{key}, p); err != nil || !wasServed {
		return false
	}
	j.lastSuccess = j.driver.clock.Now()
	return true
}

// timeout returns how long the target may serve nothing.
func (j *readBackJob) timeout() time.Duration {
	if j.numRead == 0 {
		return bulkTimeout
	}
	return quotaTimeout
}

// hasTime reports whether further reads may start. The caller must hold mu while a pass runs.
func (j *readBackJob) hasTime(now time.Duration) bool {
	return now < min(j.deadline, j.lastSuccess+j.timeout())
}

// mustWait implements pacedJob.
func (j *readBackJob) mustWait(now time.Duration) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return !j.pacer.mayStart(now)
}

// readsCounters reports whether the job's responses carry counters. If counters have separate keys, the job of kind
// ReadCounter reads them. Otherwise they come with the records.
func (j *readBackJob) readsCounters() bool {
	a := j.driver.audit
	isCounterJob := j.kind == target.ReadCounter
	return a.auditsIncrements && isCounterJob == a.separateCounterKeys
}

// needsCheck reports whether the job has anything to check at key, and whether the key changed
// after the load.
func (j *readBackJob) needsCheck(key uint64) (written, changed bool) {
	if j.readsCounters() && j.driver.table.counterOf(key).baselineNumber > 0 {
		return true, true
	}

	// The load's write has sequence number 1, so a higher number means a later write.
	e, _ := j.driver.table.load(key)
	return j.kind != target.ReadCounter && e.ackedSeq() > 0, e.submittedSeq() > 1
}

// isFirstFieldToCheck reports whether id is the first of its record's fields that the job has to check, so
// that each record is read once. It also reports whether any of the fields changed after the load.
func (j *readBackJob) isFirstFieldToCheck(id uint64) (isFirstField, changed bool) {
	isFirstField, changed = j.needsCheck(id)
	if !isFirstField {
		return false, false
	}

	key, field := id&keyMask, int(id>>fieldShift)
	for i := field - 1; i >= 0; i-- {
		if written, _ := j.needsCheck(fieldID(key, i)); written {
			return false, false
		}
	}
	for i := field + 1; i < int(j.driver.table.fieldsPerRecord) && !changed; i++ {
		_, changed = j.needsCheck(fieldID(key, i))
	}
	return true, changed
}

func (j *readBackJob) next(int) (uint64, bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	now := j.driver.clock.Now()
	if !j.hasTime(now) {
		return 0, false
	}

	if len(j.retryKeys) > 0 {
		key := j.retryKeys[0]
		j.retryKeys = j.retryKeys[1:]
		j.pacer.start(now)
		return key, true
	}
	for j.nextPosition < 2*j.numPositions {
		id := j.driver.table.idAt(j.scramble.Map(j.nextPosition % j.numPositions))
		wantChanged := j.nextPosition < j.numPositions // the first pass reads the changed keys
		j.nextPosition++
		if isFirstField, changed := j.isFirstFieldToCheck(id); isFirstField && changed == wantChanged {
			j.pacer.start(now)
			return id & keyMask, true
		}
	}
	return 0, false
}

func (j *readBackJob) prepare(op *target.Op, it *bulkItem, _ []byte) {
	it.entryBefore, it.ackedMS = j.driver.table.load(it.key)
	it.startedAt = j.driver.clock.Now()
	op.Kind = j.kind
}

// recordAttempt records the end of a read, and reports whether it succeeded.
func (j *readBackJob) recordAttempt(it *bulkItem, r *target.Result, now time.Duration) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	failed := !isServed(r)
	j.pacer.finish(it.startedAt, now, failed)
	if failed {
		j.failedKeys = append(j.failedKeys, it.key)
		j.lastErr = cmp.Or(r.Err, j.lastErr)
		return false
	}
	j.numRead++
	j.servedKey, j.lastSuccess = it.key, now
	return true
}

func (j *readBackJob) handleResult(it *bulkItem, r *target.Result) bool {
	a := j.driver.audit
	now := j.driver.clock.Now()
	if !j.recordAttempt(it, r, now) {
		return true // the next pass repeats the read
	}

	if j.readsCounters() {
		if inc := a.beginIncrement(it.key); inc.before.baselineNumber > 0 { // no increment is in flight
			a.checkCounter(it.key, inc, r.Count, 0, now)
		}
	}
	switch j.kind {
	case target.ReadCounter:
		a.readBack.Add(1)
	case target.Read:
		a.checkReadBack(it.key, it.entryBefore, it.ackedMS, r, now)
	default:
		found := make([]target.Result, j.driver.table.fieldsPerRecord)
		splitFields(found, r)
		for i := range found {
			id := fieldID(it.key, i)
			if written, _ := j.needsCheck(id); written {
				before, ackedMS := j.driver.table.load(id) // no write is in flight
				a.checkReadBack(id, before, ackedMS, &found[i], now)
			}
		}
	}
	return true
}

// checkReadBack audits the final read of a value or field.
func (a *audit) checkReadBack(id uint64, before auditEntry, ackedMS uint32, r *target.Result, now time.Duration) {
	a.readBack.Add(1)
	a.recordAmbiguous(id, before, r)
	a.countReadBackViolation(a.checkRead(id, before, ackedMS, r), id, before, now)
}

func isServed(r *target.Result) bool { return r.Outcome == target.OK || r.Outcome == target.NotFound }
