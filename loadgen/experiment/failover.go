package experiment

import (
	"context"
	"slices"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/outage"
	"headroom/loadgen/result"
)

// The intervals between the witness keys of a shard. Without a failover limit they are sparser, so that they do not
// distort the measurement of the servers.
const gateWitnessInterval, faultWitnessInterval = 10 * time.Millisecond, 100 * time.Millisecond

// UseWitnesses makes Run write witness keys if the Spec has faults, a failover limit or values from a file. A run on two
// clusters checks its own writes, and gets witnesses only for a failover limit.
func (sp *Spec) UseWitnesses() {
	switch {
	case sp.Limits.MaxFailover > 0:
		sp.WitnessInterval = gateWitnessInterval
	case (len(sp.Faults) > 0 || sp.Workload.ValueFile != nil) && sp.Audit && sp.ReadBack > 0 && sp.Clusters < 2:
		sp.WitnessInterval = faultWitnessInterval
	}
}

// planWitnesses prepares the witness keys of the trial, if it has any.
func (m *localMeasurement) planWitnesses(ctx context.Context) error {
	t := m.trial
	if t.Spec.WitnessInterval == 0 || t.Spec.Target.Scheme == "device" { // a device has space only for the records
		return nil
	}
	t.Driver.UseSampledEvictions(func() int64 { return t.recorder.countEvictions(t.Spec.Nodes > 0) })

	n, err := t.Driver.PlanWitnesses(t.Spec.WitnessInterval)
	if err != nil || t.Driver.Config().NoAudit || m.generator.dataSet == nil {
		return err
	}
	t.observer.Logf("to detect lost writes, the run writes up to %d witness keys to %s and then deletes them (--audit)",
		n, t.Spec.targetWithKeySpace().DescribeKeySpace())
	return m.generator.dataSet.CheckWitnessSpace(ctx, n)
}

// testsFailover reports whether the target must recover from an outage. A study evaluates its own faults.
func (t *Trial) testsFailover() bool {
	return t.isWholeTest && (len(t.Summary.Faults) > 0 || t.Spec.Limits.MaxFailover > 0)
}

// excusedSeconds returns the seconds in which the target was expected to fail.
func (t *Trial) excusedSeconds(r *drive.Report) outage.Excused {
	blocks := r.Blocks[drive.AllOps]
	if blocks == nil {
		return nil
	}
	return outage.ExcusedSeconds(&t.Summary, r.Timeline, blocks.BlockSeconds())
}

// excuseLatencies evaluates the latency limits again, without the seconds of the failover. It does so only if the
// failover time has a limit of its own.
func (t *Trial) excuseLatencies(r *drive.Report) {
	s := &t.Summary
	if t.Spec.Limits.MaxFailover == 0 || s.DurationSec == 0 {
		return
	}
	s.LimitsExcludeFailover = true
	excused := t.excusedSeconds(r)

	var stalledSec float64
	for _, row := range r.Timeline {
		if excused[row.TSec] {
			stalledSec += row.Slowest.Length.Seconds()
		}
	}

	for i, whole := range s.SLO {
		samples, beyond := excused.CountAbove(r.Blocks[whole.Limit.Op], whole.Limit)
		s.SLO[i] = r.EvaluateLimit(whole.Limit, drive.SLOCount{
			Samples:      whole.Samples - samples,
			Beyond:       whole.OverLimit - beyond,
			ByService:    r.SLO[i].ByService - beyond,
			StalledShare: whole.StalledShare - stalledSec/s.DurationSec,
		})
		s.SLO[i].StalledShare = whole.StalledShare // the run folder has a meter only for the whole run
	}
}

// summarizeOutsideFailover returns the summary with the counts, rate and outages of the seconds that are not excused.
func (t *Trial) summarizeOutsideFailover(r *drive.Report) *result.Summary {
	s, excused := t.Summary, t.excusedSeconds(r)
	s.Faults = nil
	for second := range excused {
		// Only the part of the second that lies within the measured phase is subtracted.
		s.DurationSec -= min(max(t.Summary.DurationSec-float64(second), 0), 1)
	}

	s.Operations, s.All = result.CountOperations(r.Series, func(second int) bool { return !excused[second] })
	s.AchievedOpsPerSec = float64(s.All.OK) / max(s.DurationSec, 1)
	if s.Outages != nil {
		isExcused := func(o result.Outage) bool { return excused[int(o.EndSec())] }
		s.Outages = &result.Outages{List: slices.DeleteFunc(slices.Clone(s.Outages.List), isExcused)}
	}
	return &s
}

// errorAndRateVerdicts applies the limits on errors and throughput to the part of the run that each covers.
//
// The limits that the user has stated exclude the failover only if the failover time has a limit too. Otherwise an
// outage of any length would meet them.
func (t *Trial) errorAndRateVerdicts(r *drive.Report) []result.Verdict {
	s, limits := &t.Summary, t.Spec.Limits
	if !t.testsFailover() {
		return t.limitVerdicts(s)
	}
	outside := t.summarizeOutsideFailover(r)

	var wholeRun, outsideFailover []result.Verdict
	if s.LimitsExcludeFailover {
		outsideFailover = t.limitVerdicts(outside)
	} else {
		wholeRun = t.limitVerdicts(s)
		if limits.MaxErrorShare == nil {
			outsideFailover = limits.ErrorVerdicts(outside)
		}
	}
	for i := range outsideFailover {
		outsideFailover[i].Text += result.OutsideFailover
	}

	missedLatency := slices.ContainsFunc(s.SLO, func(l result.LimitTest) bool { return l.Outcome == result.SLOMissed })
	if missedLatency && !s.LimitsExcludeFailover {
		wholeRun = append(wholeRun, result.RuleFault.Verdictf(result.Warn,
			"the limits include the failover; to exclude it, give it a limit of its own, such as --slo failover=5s"))
	}
	return append(wholeRun, outsideFailover...)
}
