package fit

import (
	"cmp"
	"fmt"
	"slices"

	"headroom/planner/model"
)

const (
	// maxIdleUtilization is the highest utilization at which a run still shows idle latency. On a machine
	// that other programs kept busy, an operation of 2 ms had a p99 of 460 ms.
	maxIdleUtilization = 0.9
	// similarUtilizationDelta is the difference in utilization up to which runs count as equally loaded.
	similarUtilizationDelta = 0.2
)

// fitIdleLatency takes the latency of an idle node from the least loaded runs.
func (f *fitter) fitIdleLatency() {
	quiet := slices.DeleteFunc(slices.Clone(f.observations), func(o *observation) bool { return o.utilization > maxIdleUtilization })
	if len(quiet) == 0 && len(f.observations) > 0 {
		f.markUnmeasured(fmt.Sprintf("idle latency is not measured: "+
			"in every run the machine or a node was more than %.0f %% busy; run at a lower rate on an idle machine",
			maxIdleUtilization*100), "read_us", "write_us")
		return
	}
	f.idleRun, f.model.IdleReadLatency = selectMedianIdleRun(quiet, readKind)
	writeRun, writeLatency := selectMedianIdleRun(quiet, writeKind)
	f.model.IdleWriteLatency = writeLatency
	f.model.IdleCommitToDevice = writeRun != nil && writeRun.commitsToDevice
	switch {
	case f.model.IdleReadLatency.IsZero() && f.model.IdleWriteLatency.IsZero():
		f.markUnmeasured(fmt.Sprintf("idle latency is not measured: "+
			"no run in memory has %d reads or writes", minDistSamples), "read_us", "write_us")
	case f.model.IdleReadLatency.IsZero():
		f.model.IdleReadLatency = f.model.IdleWriteLatency
		f.markUnmeasured("no run has reads, so their latency is assumed to equal that of writes", "read_us")
	case f.model.IdleWriteLatency.IsZero():
		f.model.IdleWriteLatency = f.model.IdleReadLatency
		f.markUnmeasured("no run has writes, so their latency is assumed to equal that of reads", "write_us")
	}
}

// selectMedianIdleRun returns the run with the median p99 among the least loaded runs, and its latency. A single stall
// of 30 ms determines the p99 of a three-second run, so a single run is not reliable. Of two middle runs it returns the
// faster, because disturbances only add time. The result is nil and zero if no run has enough operations of the kind.
func selectMedianIdleRun(runs []*observation, kind opKind) (*observation, model.Dist) {
	runs = slices.DeleteFunc(slices.Clone(runs), func(o *observation) bool {
		hasBursts := !o.isSaturated && o.clients.PipelineDepth > 1 // their requests wait for each other
		return o.serviceDist[kind].IsZero() || hasBursts
	})
	if len(runs) == 0 {
		return nil, model.Dist{}
	}
	idlest := slices.MinFunc(runs, func(a, b *observation) int { return cmp.Compare(a.utilization, b.utilization) })
	runs = slices.DeleteFunc(runs, func(o *observation) bool {
		return o.utilization > idlest.utilization+similarUtilizationDelta ||
			o.isSaturated != idlest.isSaturated ||
			kind == writeKind && o.copies != idlest.copies
	})
	slices.SortStableFunc(runs, func(a, b *observation) int {
		return cmp.Compare(a.serviceDist[kind].Quantile(0.99), b.serviceDist[kind].Quantile(0.99))
	})
	o := runs[(len(runs)-1)/2]
	return o, o.serviceDist[kind]
}
