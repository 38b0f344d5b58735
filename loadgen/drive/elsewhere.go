package drive

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"headroom/loadgen/result"
	"headroom/loadgen/target"
)

// ReadBackAt reads the written keys at another target, which is to hold the same
// as the driver's own, and returns what it lacks. ReadBack comes before it: where
// a write was in doubt, either answer is right, but both targets must give it.
func (d *Driver) ReadBackAt(ctx context.Context, there target.Target, budget time.Duration, progress func(BulkProgress)) (result.LinkedRecords, []Finding, error) {
	here, own := d.audit, d.cfg.Target
	defer func() { d.audit, d.cfg.Target = here, own }()
	a := &audit{clock: here.clock, enabled: here.enabled, writer: here.writer, table: here.table, deletes: here.deletes, ttl: here.ttl}
	d.audit, d.cfg.Target = a, there
	err := d.ReadBack(ctx, budget, progress)
	differ := int64(0)
	for _, key := range slices.Sorted(maps.Keys(a.unsure)) {
		if seq, both := here.unsure[key]; both && seq != a.unsure[key] {
			differ++
			a.list(a.clock.Now(), fmt.Sprintf("clusters differ: %s has write %d and write %d", a.table.describe(key), seq, a.unsure[key]))
		}
	}
	s := a.summary()
	return result.LinkedRecords{Keys: s.ReadBack, AcknowledgedWrites: here.acked.Load(), InDoubtWrites: here.inDoubt.Load(), Differ: differ + s.Corrupt,
		Lost: s.Lost, Unread: s.KeysWritten - s.ReadBack}, a.takeFindings(), err
}

// saw notes which write of a key the final read-back found, 0 for none, where more
// than one answer is right.
func (a *audit) saw(key uint64, before entry, r *target.Result) {
	if before.submitted() == before.acked() {
		return
	}
	seq := uint32(0)
	if h, ok := parse(r.Value); ok && r.Outcome == target.OK {
		seq = h.seq
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.unsure == nil {
		a.unsure = map[uint64]uint32{}
	}
	a.unsure[key] = seq
}
