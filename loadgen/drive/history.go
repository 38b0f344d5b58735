package drive

import (
	"math/rand/v2"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"headroom/loadgen/internal/linearizability"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/workloads"
)

const (
	// numHistoryKeys is the number of keys whose histories are checked for linearizability. They are
	// drawn from the workload's distribution, so that hot keys are among them.
	numHistoryKeys = 64
	// numHistoryWindows is how often a key's history starts anew during a run, so that the histories
	// cover the whole run.
	numHistoryWindows = 20
	// historyCheckBudget bounds the time for checking the histories at the end of a run.
	historyCheckBudget = 5 * time.Second
)

// newHistorySampler picks the keys whose histories a run checks. It returns nil if the audit is off, or if records
// expire and so do not behave like registers. It also returns nil after AlternateWith.
func (d *Driver) newHistorySampler() (*linearizability.Sampler, error) {
	if !d.audit.enabled || d.audit.ttl > 0 || d.audit.peer != nil {
		return nil, nil
	}
	c, err := d.cfg.Workload.Chooser(d.chooserContext(nil))
	if err != nil {
		return nil, err
	}
	r := rand.New(rand.NewPCG(d.cfg.Seed, 0x3c6ef372fe94f82b))
	seen := map[uint64]bool{}
	var keys []uint64

	// There are more draws than keys, because a draw may repeat a key or yield one that is not audited.
	for range 16 * numHistoryKeys {
		k := c.Next(r, max(1, d.records.size.Load()))
		if n := d.cfg.Workload.Fields; n > 0 {
			k = fieldID(k, r.IntN(n))
		}
		if !seen[k] && d.table.isAudited(k) && len(keys) < numHistoryKeys {
			seen[k] = true
			keys = append(keys, k)
		}
	}
	return linearizability.New(keys, max(time.Second, d.cfg.Duration/numHistoryWindows)), nil
}

// updateHistory lets the linearizability sampler open or close a window of key's history. It is called before a read is
// submitted.
func (l *lane) updateHistory(key uint64) {
	if s := l.driver.audit.histories; s.IsSampled(key) {
		s.UpdateWindow(key, l.driver.clock.Now, func() linearizability.WriteState {
			e, _ := l.driver.table.load(key)
			return linearizability.WriteState{
				LastSubmittedSeq: e.submittedSeq(),
				AllOutcomesKnown: !e.has(writeInFlightBit|inDoubtBit) && e.submittedSeq() < maxSeq,
			}
		})
	}
}

// addReadToHistory adds a completed read to the history of its key.
func (a *audit) addReadToHistory(key uint64, sent, now time.Duration, r *target.Result) {
	if !a.histories.IsSampled(key) || r.FromReplica { // reads from a replica need not be linearizable
		return
	}
	e, _ := a.table.load(key) // a write that is applied late may belong to no recorded history
	switch r.Outcome {
	case target.NotFound:
		if !a.table.explainedByLateWrite(key, e, 0) {
			a.histories.Record(key, linearizability.Op{Call: sent, Return: now, Site: r.Site})
		}
	case target.OK:
		if h, ok := parseValue(r.Value); ok && h.writerID == a.writerID && h.key == key && !a.table.explainedByLateWrite(key, e, h.seq) {
			a.histories.Record(key, linearizability.Op{Call: sent, Return: now, Sequence: h.seq, Site: r.Site})
		}
	}
}

// addWriteToHistory adds a write to the history of its key, unless the write was certainly not applied.
func (a *audit) addWriteToHistory(key uint64, o linearizability.Op, out target.Outcome) {
	if out == target.Failed || !a.histories.IsSampled(key) {
		return
	}
	o.Write = true
	if out == target.InDoubt {
		o.Return = linearizability.NeverReturned
	}
	a.histories.Record(key, o)
}

// checkLinearizability checks the recorded histories and discards them.
func (d *Driver) checkLinearizability(r *Report) *result.LinearizabilityCheck {
	if d.audit.histories == nil {
		return nil
	}
	if a := d.Audit(); a.EvictedReads > 0 || a.EvictedWhy != "" { // eviction removes a value without a write, which a register cannot do
		d.audit.histories = nil
		return nil
	}

	check := d.audit.histories.Check(historyCheckBudget)
	d.audit.histories = nil
	for _, window := range check.WindowResults {
		r.Histories = append(r.Histories, result.HistoryWindow{
			TSec:       (window.From - r.MeasuredFrom).Seconds(),
			Key:        window.Key,
			Operations: window.Operations,
			Verdict:    historyOutcomes[window.Outcome],
		})
	}

	// Only the first violation has a counterexample.
	first := ""
	for i, id := range check.ViolatingKeys {
		key := d.table.describeID(id)
		example := ""
		if i == 0 {
			example = linearizability.FormatOps(check.FirstCounterexample, r.MeasuredFrom)
			first = key + ": " + example
		}
		d.audit.addFinding(d.clock.Now(), nonLinearizableFinding(key, example))
	}

	p, ok := d.cfg.Target.(target.Linearizable)
	return &result.LinearizabilityCheck{
		First:      first,
		Promised:   ok && p.Linearizable(),
		Keys:       check.Keys,
		Windows:    check.Windows,
		Operations: check.Operations,
		Violations: check.Violations,
		Undecided:  check.Undecided,
	}
}

// historyOutcomes maps the outcome of a check to its name in histories.csv.
var historyOutcomes = map[linearizability.Outcome]string{
	linearizability.Linearizable:    result.HistoryLinearizable,
	linearizability.NotLinearizable: result.HistoryNotLinearizable,
	linearizability.Undecided:       result.HistoryUndecided,
}

// auditCostRounds is the number of reads and of writes that measureAuditCost times. They take about 2 ms.
const auditCostRounds = 2000

// measureAuditCost measures the CPU time for auditing auditCostRounds reads and as many writes of a value of
// the mean size. It uses a scratch table.
func (d *Driver) measureAuditCost() (read, write time.Duration) {
	if !d.audit.enabled {
		return 0, 0
	}

	w := d.cfg.Workload
	buf := make([]byte, max(headerSize, int(w.ValueSize.Mean())/int(d.table.fieldsPerRecord)))
	scratch := audit{enabled: true, writerID: d.audit.writerID, table: newAuditTable(1)}
	const key = 7
	h := valueHeader{writerID: d.audit.writerID, key: key}
	loadOrAlloc(&scratch.table.chunks[0]) // so that the allocation is not measured

	runtime.LockOSThread() // a thread's CPU time does not depend on other load on the machine
	defer runtime.UnlockOSThread()
	began := threadCPUTime()
	for range auditCostRounds {
		w := scratch.table.beginWrite(key, false)
		h.seq = w.seq
		writeHeader(buf, h)
		scratch.endWrite(key, w, target.OK, 0)
	}
	write = threadCPUTime() - began

	r := target.Result{Outcome: target.OK, Value: buf}
	began = threadCPUTime()
	for range auditCostRounds {
		before, _ := scratch.table.load(key)
		if scratch.checkRead(key, before, 0, &r) != noViolation {
			panic("drive: the audit rejects its own value")
		}
	}
	return threadCPUTime() - began, write
}

// threadCPUTime returns the CPU time of the calling thread so far.
func threadCPUTime() time.Duration {
	var t unix.Timespec
	if unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t) != nil {
		return 0
	}
	return time.Duration(t.Nano())
}

// meterAuditCost adds the meters from which the CPU cost of auditing the run's operations is estimated.
func (d *Driver) meterAuditCost(r *Report) {
	if !d.audit.enabled || d.audit.peer != nil {
		return
	}

	// The audit checks each key of a batch, and each field of a hash, separately.
	var reads, writes int64
	for op := range workloads.NumOps {
		n := r.Operations[op.String()].Count
		fields := int64(d.table.fieldsPerRecord)
		switch op {
		case workloads.BatchGet:
			reads += n * int64(d.cfg.Workload.BatchSize)
		case workloads.BatchPut:
			writes += n * int64(d.cfg.Workload.BatchSize)
		case workloads.Get:
			reads += n * fields
		case workloads.GetField:
			reads += n
		case workloads.ReadModifyWrite:
			reads += n * fields
			writes += n
		case workloads.Update:
			writes += n
		case workloads.Put, workloads.Insert, workloads.Delete:
			writes += n * fields
		}
	}

	read, write := d.measureAuditCost()
	meters := map[string]int64{
		result.MeterAuditReadNS:       int64(read),
		result.MeterAuditSampleReads:  auditCostRounds,
		result.MeterAuditWriteNS:      int64(write),
		result.MeterAuditSampleWrites: auditCostRounds,
		result.MeterAuditedReads:      reads,
		result.MeterAuditedWrites:     writes,
	}
	for name, n := range meters {
		r.Meters = append(r.Meters, result.Meter{Name: name, To: n})
	}
}
