package drive

import (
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

// findingsMax bounds the findings kept for events.csv: the counters are
// complete, the list is for the first look.
const findingsMax = 1000

// audit counts findings over all lanes and phases. Safe for concurrent use.
type audit struct {
	enabled bool
	why     string // why not
	writer  uint32
	clock   pace.Clock
	deletes bool
	table   *table
	ttl     time.Duration            // of records, zero: they do not expire
	linear  *linearizability.Sampler // of the run under way, may be nil
	evicted evictions

	workload    *workloads.Workload
	records     *population
	defaultTTL  bool // ttl is the server's default rather than the workload's
	preloaded   bool // an earlier run wrote some or all of the records
	increments  bool // the workload has increments, and they are audited
	counterKeys bool // the target stores counters under separate keys

	acked, inDoubt                        atomic.Int64
	lost, stale, corrupt, falseNotFound   atomic.Int64
	keysWritten, readBack, readBackFailed atomic.Int64
	staleAgeMaxMS                         atomic.Int64
	gone, missed                          atomic.Int64 // records that were evicted, reads that therefore found none
	lostIncrements, uncheckedIncrements   atomic.Int64
	lateWrites                            atomic.Int64 // reads that only a write in doubt explains
	expired                               atomic.Int64 // reads that found no record after its TTL
	mu                                    sync.Mutex   // guards all below
	listed                                int
	fresh                                 []Finding
	evictedWhy                            string
	unsure                                map[uint64]uint32 // by key: see saw
}

// Finding is one violation that the audit saw.
type Finding struct {
	At   time.Duration // on the driver's clock
	Text string
}

// expiryMargin is how much earlier than its time a record may be gone: times
// to live are whole seconds, and clocks differ.
const expiryMargin = 2 * time.Second

// mayBeGone reports whether a record acknowledged at ackedMS may have expired.
func (a *audit) mayBeGone(ackedMS uint32, now time.Duration) bool {
	return a.ttl > 0 && now-time.Duration(ackedMS)*time.Millisecond > a.ttl-expiryMargin
}

// check judges one completed read of key; before is the key's entry when the
// read was submitted, beforeMS when its last write was acknowledged.
func (a *audit) check(key uint64, before entry, beforeMS uint32, r *target.Result) finding {
	if !a.enabled || r.Outcome != target.OK && r.Outcome != target.NotFound {
		return fine
	}
	found := r.Outcome == target.OK
	if !found && a.ttl > 0 && a.mayBeGone(beforeMS, a.clock.Now()) {
		if before.acked() > 0 && !before.is(goneBits) {
			a.expired.Add(1)
		}
		return fine
	}
	var h header
	if found {
		var ok bool
		if h, ok = parse(r.Value); !ok || h.key != key {
			return corrupt
		}
		if h.writer != a.writer || !a.table.audits(key) { // an earlier run's value is older than all of ours
			h.seq = 0
		}
		if judge(before, before, true, h.seq, a.deletes) == fine {
			return fine // later writes only allow more, so the key's entry need not be fetched again
		}
	}
	after, _ := a.table.load(key)
	f := judge(before, after, found, h.seq, a.deletes)
	if (f == falseNotFound || f == stale && h.seq > 0) && a.table.late(key, after, h.seq) {
		a.lateWrites.Add(1)
		return fine
	}
	return f
}

// count counts and lists a finding of a read in the run.
func (a *audit) count(f finding, key uint64, before entry, beforeMS uint32, r *target.Result, now time.Duration) {
	switch f {
	case stale:
		a.stale.Add(1)
		age := now.Milliseconds() - int64(beforeMS)
		for old := a.staleAgeMaxMS.Load(); age > old && !a.staleAgeMaxMS.CompareAndSwap(old, age); {
			old = a.staleAgeMaxMS.Load()
		}
		h, _ := parse(r.Value)
		a.list(now, fmt.Sprintf("stale read: %s has write %d, intended %d ms before; write %d was acknowledged %d ms before", a.table.describe(key),
			h.seq, time.Since(time.Unix(0, h.intended)).Milliseconds(), before.acked(), age))
	case corrupt:
		a.corrupt.Add(1)
		a.list(now, fmt.Sprintf("corrupt value: %s, %d bytes", a.table.describe(key), len(r.Value)))
	case falseNotFound:
		text := fmt.Sprintf("false not found: %s, write %d was acknowledged %d ms before", a.table.describe(key), before.acked(), now.Milliseconds()-int64(beforeMS))
		if !a.evicted.hold(false, Finding{now, text}) {
			a.falseNotFound.Add(1)
			a.list(now, text)
		}
	}
}

// countBack counts and lists what the final read-back found: an older value or
// none means that the last acknowledged write is lost.
func (a *audit) countBack(f finding, key uint64, before entry, now time.Duration) {
	switch f {
	case stale, falseNotFound:
		text := fmt.Sprintf("lost write: %s, acknowledged write %d is gone", a.table.describe(key), before.acked())
		if f == stale || !a.evicted.hold(true, Finding{now, text}) {
			a.lost.Add(1)
			a.list(now, text)
		}
	case corrupt:
		a.corrupt.Add(1)
		a.list(now, fmt.Sprintf("corrupt value: %s at the final read-back", a.table.describe(key)))
	}
}

// findingNotLinear names a key whose history has no possible order, and operations that
// contradict each other, if they are known.
func findingNotLinear(key, ops string) string {
	if ops != "" {
		ops = ": " + ops
	}
	return fmt.Sprintf("not linearizable: the answers about %s fit no order of its operations%s", key, ops)
}

func (a *audit) list(now time.Duration, text string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.listed < findingsMax {
		a.listed++
		a.fresh = append(a.fresh, Finding{At: now, Text: text})
	}
}

// takeFindings returns the findings since the last call.
func (a *audit) takeFindings() []Finding {
	a.mu.Lock()
	defer a.mu.Unlock()
	out := a.fresh
	a.fresh = nil
	return out
}

// wrote counts the end of a write or delete and tells the table.
func (a *audit) wrote(key uint64, w write, out target.Outcome, now time.Duration) {
	if a.enabled && !w.audited {
		return
	}
	switch out {
	case target.OK, target.NotFound:
		a.acked.Add(1)
	case target.InDoubt:
		a.inDoubt.Add(1)
	}
	a.table.end(key, w, out, uint32(now.Milliseconds()))
}

// summary returns the counts so far. It may ask the target what it evicted.
func (a *audit) summary() result.Audit {
	s := a.evicted.settle()
	a.missed.Add(s.missed)
	a.falseNotFound.Add(s.falseNotFound)
	a.gone.Add(s.gone)
	a.lost.Add(s.lost)
	a.lostIncrements.Add(s.lostIncrements)
	a.uncheckedIncrements.Add(s.evictedIncrements)
	lostIncrements := a.lostIncrements.Load()
	for _, f := range s.texts {
		a.list(f.At, f.Text)
	}
	if s.why != "" {
		a.mu.Lock()
		a.evictedWhy = s.why
		a.mu.Unlock()
	}
	a.mu.Lock()
	why := a.evictedWhy
	a.mu.Unlock()
	return result.Audit{Enabled: a.enabled, EvictedWhy: why, Why: a.why, AcknowledgedWrites: a.acked.Load(), Lost: a.lost.Load() + lostIncrements,
		LostIncrements: lostIncrements, NotChecked: a.notChecked(),
		StaleReads: a.stale.Load(), Corrupt: a.corrupt.Load(), FalseNotFound: a.falseNotFound.Load(),
		InDoubtWrites: a.inDoubt.Load(), KeysWritten: a.keysWritten.Load(), ReadBack: a.readBack.Load(),
		ReadBackFailed: a.readBackFailed.Load(), Evicted: a.gone.Load(), EvictedReads: a.missed.Load(), StaleAgeMaxMS: float64(a.staleAgeMaxMS.Load())}
}

// notChecked lists what the audit could not check so far.
func (a *audit) notChecked() string {
	if !a.enabled || a.workload == nil {
		return ""
	}
	var list []string
	note := func(applies bool, format string, args ...any) {
		if applies {
			list = append(list, fmt.Sprintf(format, args...))
		}
	}
	whose, limit := "TTL", maxTracked*a.table.stride/a.table.fields
	unit := "key"
	if a.table.fields > 1 {
		unit = "field"
	}
	if a.defaultTTL {
		whose = "server's default TTL"
	}
	note(a.table.stride > 1, "loss or staleness outside a sample of 1 %s in %d (a full audit covers up to %d records)", unit, a.table.stride, MaxAuditedRecords/a.table.fields)
	note(a.records.next.Load() > limit, "loss or staleness of keys inserted from number %d on", limit)
	note(a.preloaded, "loss of records that this run did not write")
	note(a.expired.Load() > 0, "%d reads of records that may have expired (%s of %v)", a.expired.Load(), whose, a.ttl)
	note(a.uncheckedIncrements.Load() > 0, "%d increments of counters that may have been replaced, deleted, expired or evicted", a.uncheckedIncrements.Load())
	note(a.lateWrites.Load() > 0, "%d reads that found an older write or delete which had ended in doubt, and may have been applied late", a.lateWrites.Load())
	note(a.ttl > 0, "linearizability, because records expire")
	note(a.workload.Issues(workloads.Scan), "the records that scans return")
	note(a.workload.Issues(workloads.Touch), "whether touch renews the TTL")
	return strings.Join(list, "; ")
}
