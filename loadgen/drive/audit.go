package drive

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"headroom/loadgen/internal/linearizability"
	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/workloads"
)

// The audit finds lost writes, stale reads and corrupt values under full load. It cannot keep the history of every
// key, and it must not serialize the operations on a key, which would change the load. It therefore keeps only a
// range of valid values for each key (auditEntry).
//
// The writes of a key are numbered in the order in which they begin. Each value carries its key, that number, the run
// that wrote it and a checksum (value.go). A read is valid if it returns a number from the ackedSeq at its start to
// the submittedSeq at its end. A write raises submittedSeq before it is sent, and ackedSeq only after its
// acknowledgement, so concurrency never makes the range too narrow. For example:
//
//	event                        valid
//	write 1 is acknowledged      1
//	writes 2 and 3 are sent      1 to 3
//	both are acknowledged        2 to 3   they overlapped, so the target may have applied 2 last
//	write 4 is acknowledged      4
//	write 5 ends in doubt        4 to 5
//	write 6 is acknowledged      6
//
// A read that now returns 4 is stale, and one that finds no record is a false not-found. A read that returns 5 counts
// as not checked, because a request that timed out may take effect at any time (explainedByLateWrite). After the run,
// Driver.ReadBack reads the written keys once more. An older value, or none, then means a lost write.
//
// A missing record is no violation if a delete may be the latest change, or if its TTL may have ended. A miss that
// may be an eviction is decided later, from the target's count of evictions (evictions.go). Beyond MaxAuditedRecords,
// only every n-th key has a range. Each field of a hash is audited separately. The read-back slows down for a slow or
// throttled target. The summary lists the checks that were left out (describeSkippedChecks).
//
// A range does not notice two reads that contradict each other, such as 3, 2 and 3 again in the example. The
// histories of some sampled keys are therefore also checked for linearizability (history.go).

// maxFindings bounds the findings that are listed in events.csv. The counters include all findings;
// the list only gives examples.
const maxFindings = 1000

// audit checks the values that the target returns, and counts consistency violations over all lanes (workers) and
// phases. It is safe for concurrent use.
type audit struct {
	enabled        bool
	disabledReason string // why the audit is disabled
	writerID       uint32 // marks the values of this run; see Config.WriterID
	clock          pace.Clock
	hasDeletes     bool
	table          *auditTable
	ttl            time.Duration            // the TTL of the records; zero if they do not expire
	histories      *linearizability.Sampler // records key histories during the current run; may be nil
	evictions      evictionTracker
	sample         *recordSample // nil unless SampleRecords has set it

	workload            *workloads.Workload
	records             *keyPopulation
	ttlIsDefault        bool // ttl is the server's default rather than the workload's
	preloaded           bool // an earlier run wrote some or all of the records
	auditsIncrements    bool // the workload has increments, and they are audited
	separateCounterKeys bool // the target stores counters under separate keys

	// peer is the audit of a driver that takes turns with this one; see AlternateWith. sharesRecords is set once either
	// has read a value of the other.
	peer          *audit
	sharesRecords atomic.Bool

	auditCounters
	witnesses              atomic.Pointer[result.Witnesses] // nil until CheckWitnesses
	evictionsUnknownReason atomic.Pointer[string]           // why the target's eviction count could not explain a miss

	mu                sync.Mutex        // guards all below
	numListedFindings int               // the number of findings listed so far, at most maxFindings
	newFindings       []Finding         // the findings since the last takeFindings
	ambiguousSeqs     map[uint64]uint32 // per key with several valid values: the sequence number that the read-back found
}

// auditCounters are the totals from which audit.summary is made.
type auditCounters struct {
	acked, inDoubt                        atomic.Int64 // numbers of writes
	lost, stale, corrupt, falseNotFound   atomic.Int64
	staleOnReplica                        atomic.Int64 // the part of stale that replicas served
	keysWritten, readBack, readBackFailed atomic.Int64
	unread                                atomic.Int64 // the keys that the last read-back had no time for
	witnessesChecked                      atomic.Int64
	staleAgeMaxMS                         atomic.Int64
	evictedRecords, evictionMisses        atomic.Int64 // evicted records, and reads that missed because of eviction
	lostIncrements, uncheckedIncrements   atomic.Int64
	unexplainedMisses                     atomic.Int64 // misses that may be evictions or violations
	lateWrites                            atomic.Int64 // reads that are valid only if an in-doubt write took effect late
	expiredReads                          atomic.Int64 // reads that found no record after its TTL
}

// AlternateWith prepares two drivers for taking turns in many short runs. Their audits neither check linearizability
// nor measure their own cost, because that takes longer than such a run. If the two targets turn out to be the same
// store, the audits check only for corrupt values, because each driver overwrites the records of the other.
func (d *Driver) AlternateWith(other *Driver) { d.audit.peer, other.audit.peer = other.audit, d.audit }

// Finding is one violation that the audit saw.
type Finding struct {
	At   time.Duration // the time of the finding, on the driver's clock
	Text string
}

// expiryMargin is how long before its TTL ends a record may already be gone, because TTLs are whole
// seconds and clocks differ.
const expiryMargin = 2 * time.Second

// mayHaveExpired reports whether a record acknowledged at ackedMS may have expired.
func (a *audit) mayHaveExpired(ackedMS uint32, now time.Duration) bool {
	return a.ttl > 0 && now-time.Duration(ackedMS)*time.Millisecond > a.ttl-expiryMargin
}

// checkRead audits one completed read of key. before is the key's audit entry at the time the read was submitted, and
// beforeMS is the time at which the key's last write was acknowledged.
func (a *audit) checkRead(key uint64, before auditEntry, beforeMS uint32, r *target.Result) violation {
	found := r.Outcome == target.OK
	succeeded := found || r.Outcome == target.NotFound
	if !a.enabled && r.Outcome == target.NotFound && !r.FromReplica && a.sample.isDue(key, a.clock.Now()) {
		a.sample.fates[key].wasMissed.Store(true)
	}
	if !a.enabled || !succeeded {
		return noViolation
	}

	// Expiry and loss look the same. If the record would otherwise have to exist, the read counts as not checked.
	if !found && a.ttl > 0 && a.mayHaveExpired(beforeMS, a.clock.Now()) {
		if before.ackedSeq() > 0 && !before.has(maybeDeletedBits) {
			a.expiredReads.Add(1)
		}
		return noViolation
	}

	var header valueHeader
	if found {
		var ok bool
		header, ok = parseValue(r.Value)
		if !ok || header.key != key {
			return corruptValue
		}
		if a.peer != nil && header.writerID != a.writerID && header.writerID == a.peer.writerID {
			a.sharesRecords.Store(true)
			a.peer.sharesRecords.Store(true)
		}
		if header.writerID != a.writerID || !a.table.isAudited(key) { // an earlier run's value is older than all values of this run
			header.seq = 0
		}
		if classifyRead(before, before, found, header.seq, a.hasDeletes) == noViolation {
			return noViolation // later writes only make more values valid, so the entry need not be reloaded
		}
	}

	if a.sharesRecords.Load() {
		return noViolation
	}

	// The read may have seen a write or delete that began after the read was sent.
	after, _ := a.table.load(key)
	kind := classifyRead(before, after, found, header.seq, a.hasDeletes)

	// Sequence zero stands for a delete in explainedByLateWrite, and a late delete cannot explain an earlier run's
	// value.
	isStaleValueOfThisRun := kind == staleRead && header.seq > 0
	mayBeLateWrite := kind == falseNotFound || isStaleValueOfThisRun
	if mayBeLateWrite && a.table.explainedByLateWrite(key, after, header.seq) {
		a.lateWrites.Add(1)
		return noViolation
	}
	return kind
}

// countViolation counts and lists a violation that a read revealed during the run.
func (a *audit) countViolation(kind violation, key uint64, before auditEntry, beforeMS uint32, r *target.Result, now time.Duration) {
	if r.FromReplica && kind == falseNotFound { // the replica has not received the record yet, or its primary has evicted it
		kind = staleRead
	}

	switch kind {
	case staleRead:
		a.stale.Add(1)
		age := now.Milliseconds() - int64(beforeMS)
		for old := a.staleAgeMaxMS.Load(); age > old && !a.staleAgeMaxMS.CompareAndSwap(old, age); {
			old = a.staleAgeMaxMS.Load()
		}

		if r.FromReplica { // replicas may lag, so this is not listed among the findings, whose number is limited
			a.staleOnReplica.Add(1)
			return
		}
		h, _ := parseValue(r.Value)
		a.addFinding(now, fmt.Sprintf("stale read: %s has write %d, intended %d ms before; write %d was acknowledged %d ms before",
			a.table.describeID(key), h.seq, time.Since(time.Unix(0, h.intendedStart)).Milliseconds(), before.ackedSeq(), age))
	case corruptValue:
		a.corrupt.Add(1)
		a.addFinding(now, fmt.Sprintf("corrupt value: %s, %d bytes", a.table.describeID(key), len(r.Value)))
	case falseNotFound:
		text := fmt.Sprintf("false not found: %s, write %d was acknowledged %d ms before",
			a.table.describeID(key), before.ackedSeq(), now.Milliseconds()-int64(beforeMS))
		a.countMisses(missedRead, 1, Finding{now, text})
	}
}

// countReadBackViolation counts and lists a violation that the final read-back revealed. An older value, or
// none, means that the last acknowledged write is lost.
func (a *audit) countReadBackViolation(kind violation, key uint64, before auditEntry, now time.Duration) {
	switch kind {
	case staleRead, falseNotFound:
		text := fmt.Sprintf("lost write: %s, acknowledged write %d is gone", a.table.describeID(key), before.ackedSeq())
		if kind == falseNotFound {
			a.countMisses(missedRecord, 1, Finding{now, text})
			return
		}
		a.lost.Add(1)
		a.addFinding(now, text)
	case corruptValue:
		a.corrupt.Add(1)
		a.addFinding(now, fmt.Sprintf("corrupt value: %s at the final read-back", a.table.describeID(key)))
	}
}

// nonLinearizableFinding returns the finding for a key whose history is not linearizable. ops describes
// the operations that contradict each other, and may be empty.
func nonLinearizableFinding(key, ops string) string {
	if ops != "" {
		ops = ": " + ops
	}
	return fmt.Sprintf("not linearizable: the answers about %s fit no order of its operations%s", key, ops)
}

func (a *audit) addFinding(now time.Duration, text string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.numListedFindings < maxFindings {
		a.numListedFindings++
		a.newFindings = append(a.newFindings, Finding{At: now, Text: text})
	}
}

// takeFindings returns the findings since the last call.
func (a *audit) takeFindings() []Finding {
	a.mu.Lock()
	defer a.mu.Unlock()
	out := a.newFindings
	a.newFindings = nil
	return out
}

// endWrite counts the outcome of a write or delete and records it in the table.
func (a *audit) endWrite(key uint64, w pendingWrite, out target.Outcome, now time.Duration) {
	if a.enabled && !w.audited {
		return
	}
	switch out {
	case target.OK, target.NotFound:
		a.acked.Add(1)
	case target.InDoubt:
		a.inDoubt.Add(1)
	}
	a.table.endWrite(key, w, out, uint32(now.Milliseconds()))
}

// summary returns the counts so far. It may query the target's eviction count. If final is set and that query fails,
// the pending misses count as unexplained; see resolveMisses.
func (a *audit) summary(final bool) result.Audit {
	a.resolveMisses(final)
	lostIncrements := a.lostIncrements.Load()
	return result.Audit{
		Enabled:            a.enabled,
		EvictedWhy:         *cmp.Or(a.evictionsUnknownReason.Load(), new("")),
		Why:                a.disabledReason,
		AcknowledgedWrites: a.acked.Load(),
		Lost:               a.lost.Load() + lostIncrements,
		LostIncrements:     lostIncrements,
		NotChecked:         a.describeSkippedChecks(),
		StaleReplicaReads:  a.staleOnReplica.Load(), // loaded first, so that it never exceeds StaleReads
		StaleReads:         a.stale.Load(),
		Corrupt:            a.corrupt.Load(),
		FalseNotFound:      a.falseNotFound.Load(),
		InDoubtWrites:      a.inDoubt.Load(),
		KeysWritten:        a.keysWritten.Load(),
		ReadBack:           a.readBack.Load(),
		ReadBackFailed:     a.readBackFailed.Load(),
		Evicted:            a.evictedRecords.Load(),
		EvictedReads:       a.evictionMisses.Load(),
		WitnessesChecked:   a.witnessesChecked.Load(),
		Witnesses:          a.witnesses.Load(),
		StaleAgeMaxMS:      float64(a.staleAgeMaxMS.Load()),
	}
}

// describeSkippedChecks lists the checks that the audit could not perform so far.
func (a *audit) describeSkippedChecks() string {
	if !a.enabled || a.workload == nil {
		return ""
	}

	var list []string
	addIf := func(applies bool, format string, args ...any) {
		if applies {
			list = append(list, fmt.Sprintf(format, args...))
		}
	}

	firstUnauditedKey := maxAuditedKeys * a.table.stride / a.table.fieldsPerRecord
	unit := "key"
	if a.table.fieldsPerRecord > 1 {
		unit = "field"
	}
	ttlName := "TTL"
	if a.ttlIsDefault {
		ttlName = "server's default TTL"
	}

	addIf(a.table.stride > 1, "loss or staleness outside a sample of 1 %s in %d (a full audit covers up to %d records)",
		unit, a.table.stride, MaxAuditedRecords/a.table.fieldsPerRecord)
	addIf(a.records.nextInsertKey.Load() > firstUnauditedKey, "loss or staleness of keys inserted from number %d on", firstUnauditedKey)
	addIf(a.unread.Load() > 0, "%d records that were not read back in time (--read-back)", a.unread.Load())
	addIf(a.sharesRecords.Load(), "loss or staleness, because both targets hold the same records")
	addIf(a.preloaded, "loss of records that this run did not write")
	addIf(a.expiredReads.Load() > 0, "%d reads of records that may have expired (%s of %v)", a.expiredReads.Load(), ttlName, a.ttl)
	addIf(a.unexplainedMisses.Load() > 0, "%d missing records or increments that may have been evicted or lost", a.unexplainedMisses.Load())
	addIf(a.uncheckedIncrements.Load() > 0,
		"%d increments of counters that may have been replaced, deleted, expired or evicted", a.uncheckedIncrements.Load())
	addIf(a.lateWrites.Load() > 0,
		"%d reads that found an older write or delete which had ended in doubt, and may have been applied late",
		a.lateWrites.Load())
	addIf(a.ttl > 0, "linearizability, because records expire")
	addIf(len(a.workload.IssuedCommands()) > 0, "%s", commandsNotAudited(a.workload))
	addIf(a.workload.IssuesOp(workloads.Scan), "the records that scans return")
	addIf(a.workload.IssuesOp(workloads.Touch), "whether touch renews the TTL")
	return strings.Join(list, "; ")
}
