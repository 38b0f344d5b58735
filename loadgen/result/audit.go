package result

import (
	"cmp"
	"strings"
)

// Audit holds the results of checking the values that the target returned.
type Audit struct {
	Enabled            bool  `json:"enabled"`
	AcknowledgedWrites int64 `json:"acknowledged_writes"`
	Lost               int64 `json:"lost"`            // keys, including witnesses, whose last acknowledged write was gone at the end
	StaleReads         int64 `json:"stale_reads"`     // reads older than a write acknowledged before the read was submitted
	Corrupt            int64 `json:"corrupt"`         // values whose checksum, key or length is wrong
	FalseNotFound      int64 `json:"false_not_found"` // "not found" for a key with an acknowledged write
	InDoubtWrites      int64 `json:"in_doubt_writes"` // writes that may or may not have taken effect
	// Evicted counts the records that the final read-back missed because the target had evicted
	// them. EvictedReads counts the earlier reads that missed such a record.
	Evicted      int64 `json:"evicted,omitempty"`
	EvictedReads int64 `json:"evicted_reads,omitempty"`
	// EvictedWhy is the reason why a target that may evict did not report its evictions. It is set only if
	// records were missing, which then count as neither evicted nor lost.
	EvictedWhy string `json:"evicted_why,omitempty"`
	// StaleReplicaReads is the part of StaleReads that was sent to replicas on purpose, including reads
	// that found no record there. Replication is asynchronous, so these are not violations.
	StaleReplicaReads int64 `json:"stale_replica_reads,omitempty"`
	// KeysWritten counts the keys that the run wrote. ReadBack counts the keys that the final read-back read,
	// and ReadBackFailed the keys that it failed to read. Lost covers only the keys that were read.
	KeysWritten    int64 `json:"keys_written"`
	ReadBack       int64 `json:"read_back"`
	ReadBackFailed int64 `json:"read_back_failed"`
	// WitnessesChecked counts the acknowledged witness keys that were read back, including lost ones. They do not
	// depend on Enabled, which describes the audit of the workload's values.
	WitnessesChecked int64 `json:"witnesses_checked,omitempty"`
	// Witnesses is stored in witnesses.json, and is nil in a run without that file.
	Witnesses *Witnesses `json:"-"`
	// StaleAgeMaxMS is the longest time from an acknowledged write to a stale read of its key.
	StaleAgeMaxMS float64 `json:"stale_age_max_ms"`
	Why           string  `json:"why,omitempty"` // the reason why the audit was disabled
	// LostIncrements is the number of counter increments included in Lost. Each increment also counts as a write.
	LostIncrements int64 `json:"lost_increments,omitempty"`
	// NotChecked lists what the audit could not check in this run, separated by semicolons.
	NotChecked string `json:"not_checked,omitempty"`
	// CostReadNS and CostWriteNS are the audit's time for one read and one write, measured on the generator's machine
	// after the run. CostCPUPct is the resulting CPU use at the run's rate, in percent of one core.
	CostReadNS  float64               `json:"cost_read_ns"`
	CostWriteNS float64               `json:"cost_write_ns"`
	CostCPUPct  float64               `json:"cost_cpu_pct"`
	Linear      *LinearizabilityCheck `json:"linearizability,omitempty"`
}

// LinearizabilityCheck is the result of checking the histories of a few sampled keys for linearizability.
type LinearizabilityCheck struct {
	Promised   bool `json:"promised"` // the target guarantees linearizability
	Keys       int  `json:"keys"`     // the keys that were checked
	Windows    int  `json:"windows"`  // the sections of key histories that were checked
	Operations int  `json:"operations"`
	Violations int  `json:"violations"` // windows that are not linearizable
	Undecided  int  `json:"undecided"`  // windows whose check ran out of time
	// First names a key and operations on it that contradict each other.
	First string `json:"first_violation,omitempty"`
}

// LooksForLoss reports whether the run looked for lost writes, among the workload's or among witnesses.
func (a *Audit) LooksForLoss() bool {
	return a.Enabled || (a.Witnesses != nil && a.Witnesses.Shards > 0)
}

// HasLoss reports whether an acknowledged write was found to be lost.
func (a *Audit) HasLoss() bool { return a.LooksForLoss() && a.Lost > 0 }

// WritesChecked returns the number of acknowledged writes whose loss would have been seen at the end.
func (a *Audit) WritesChecked() int64 {
	if a.EvictedWhy != "" { // any record that was missing may have been evicted
		return a.WitnessesChecked
	}
	return a.ReadBack - a.Evicted + a.WitnessesChecked
}

// LossChecked reports whether Lost was measured. It returns false if no write was checked, if the witnesses are
// inconclusive, or if loaded records are missing.
func (a *Audit) LossChecked() bool {
	isConclusive := a.Witnesses == nil || (a.Witnesses.Unchecked == "" && a.MissingRecords() == 0)
	return a.HasLoss() || (a.LooksForLoss() && isConclusive && a.WritesChecked() > 0)
}

// Anomalies returns the number of lost writes, unreadable records, stale reads, corrupt values and false not-founds.
// It excludes StaleReplicaReads.
func (a *Audit) Anomalies() int64 {
	return a.Lost + a.ReadBackFailed + a.StaleReads - a.StaleReplicaReads + a.Corrupt + a.FalseNotFound
}

// UnreadableVerdict returns the failure of a run whose ReadBackFailed is not zero.
func (a *Audit) UnreadableVerdict() Verdict {
	return RuleAudit.Verdictf(Fail, "%d of %d acknowledged records could not be read at the end, so they are lost or unavailable",
		a.ReadBackFailed, a.KeysWritten)
}

// counterFields returns the fields that can be added and subtracted.
func (a *Audit) counterFields() [14]*int64 {
	return [...]*int64{
		&a.AcknowledgedWrites, &a.InDoubtWrites, &a.Lost, &a.LostIncrements, &a.StaleReads, &a.Corrupt,
		&a.FalseNotFound, &a.Evicted, &a.EvictedReads, &a.KeysWritten, &a.ReadBack, &a.ReadBackFailed,
		&a.StaleReplicaReads, &a.WitnessesChecked,
	}
}

// maxNotCheckedLen is the length at which SumAudits stops appending to NotChecked. The parts' texts contain
// different counts, so removing duplicates does not bound the length.
const maxNotCheckedLen = 2000

// SumAudits combines the audits of the parts of a load, such as its shards or its seconds. The sum
// is enabled only if every part is. Its costs are zero, because each cost applies to one machine.
func SumAudits(parts []Audit) Audit {
	sum := Audit{Enabled: true}
	for i := range parts {
		sum.add(&parts[i])
	}
	return sum
}

func (a *Audit) add(part *Audit) {
	totals := a.counterFields()
	for i, n := range part.counterFields() {
		*totals[i] += *n
	}
	a.Enabled = a.Enabled && part.Enabled
	a.Why = cmp.Or(part.Why, a.Why)
	a.EvictedWhy = cmp.Or(a.EvictedWhy, part.EvictedWhy)
	a.StaleAgeMaxMS = max(a.StaleAgeMaxMS, part.StaleAgeMaxMS)
	if !strings.Contains(a.NotChecked, part.NotChecked) && len(a.NotChecked) < maxNotCheckedLen {
		a.NotChecked = strings.TrimPrefix(a.NotChecked+"; "+part.NotChecked, "; ")
	}
	if part.Witnesses != nil {
		a.Witnesses = sumWitnesses(a.Witnesses, part.Witnesses)
	}
	if part.Linear != nil {
		a.Linear = cmp.Or(a.Linear, &LinearizabilityCheck{})
		a.Linear.add(part.Linear)
	}
}

func (l *LinearizabilityCheck) add(part *LinearizabilityCheck) {
	l.Promised = l.Promised || part.Promised
	l.Keys += part.Keys
	l.Windows += part.Windows
	l.Operations += part.Operations
	l.Violations += part.Violations
	l.Undecided += part.Undecided
	l.First = cmp.Or(l.First, part.First)
}

// SetCounts sets the counters of a to the sums of the rows of audit.csv.
func (a *Audit) SetCounts(rows []AuditSample) {
	var sum Audit
	for i := range rows {
		sum.add(&rows[i].Audit)
	}
	counters := a.counterFields()
	for i, n := range sum.counterFields() {
		*counters[i] = *n
	}
	a.StaleAgeMaxMS = sum.StaleAgeMaxMS
}

// Since returns a copy of a whose counters cover only the time after an earlier reading of the
// same audit.
func (a *Audit) Since(earlier *Audit) Audit {
	diff := *a
	counters := diff.counterFields()
	for i, n := range earlier.counterFields() {
		*counters[i] -= *n
	}
	return diff
}
