package fit

import (
	"cmp"
	"fmt"
	"slices"

	"headroom/planner/model"
)

const (
	// maxIdleUse is the highest utilization at which a run still shows idle latency. On a machine
	// that other programs kept busy, an operation of 2 ms had a p99 of 460 ms.
	maxIdleUse = 0.9
	// similarUse is the difference in utilization up to which runs count as equally loaded.
	similarUse = 0.2
)

// idleLatency takes the latency of an idle node from the least loaded runs.
func (f *fitter) idleLatency() {
	quiet := slices.DeleteFunc(slices.Clone(f.seen), func(o *observation) bool { return o.use > maxIdleUse })
	if len(quiet) == 0 && len(f.seen) > 0 {
		f.unmeasured(fmt.Sprintf("idle latency is not measured, so no percentile is predicted: "+
			"in every run the machine or a node was more than %.0f %% busy; run at a lower rate on an idle machine",
			maxIdleUse*100), "read_us", "write_us")
		return
	}
	f.idle, f.m.Read = typicalRun(quiet, reads)
	_, f.m.Write = typicalRun(quiet, writes)
	switch {
	case f.m.Read.IsZero() && f.m.Write.IsZero():
		f.unmeasured(fmt.Sprintf("idle latency is not measured, so no percentile is predicted: "+
			"no run in memory has %d reads or writes", minDistSamples), "read_us", "write_us")
	case f.m.Read.IsZero():
		f.m.Read = f.m.Write
		f.unmeasured("no run has reads, so their latency is assumed to equal that of writes", "read_us")
	case f.m.Write.IsZero():
		f.m.Write = f.m.Read
		f.unmeasured("no run has writes, so their latency is assumed to equal that of reads", "write_us")
	}
}

// typicalRun returns the run with the median p99 among the least loaded ones, and its latency. A single stall of 30 ms
// determines the p99 of a three-second run, so no single run may decide. Of two middle runs it returns the faster,
// because disturbances only add time. The result is nil and zero if no run has enough operations of the kind.
func typicalRun(runs []*observation, kind opKind) (*observation, model.Dist) {
	runs = slices.DeleteFunc(slices.Clone(runs), func(o *observation) bool { return o.dist[kind].IsZero() })
	if len(runs) == 0 {
		return nil, model.Dist{}
	}
	least := slices.MinFunc(runs, func(a, b *observation) int { return cmp.Compare(a.use, b.use) })
	runs = slices.DeleteFunc(runs, func(o *observation) bool {
		return o.use > least.use+similarUse || o.saturated != least.saturated || kind == writes && o.copies != least.copies
	})
	slices.SortStableFunc(runs, func(a, b *observation) int {
		return cmp.Compare(a.dist[kind].Quantile(0.99), b.dist[kind].Quantile(0.99))
	})
	o := runs[(len(runs)-1)/2]
	return o, o.dist[kind]
}
