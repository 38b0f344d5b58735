// Package summary computes the figures of a run from its raw files. Raw.Summarize is the only function that does so:
// at the end of a run, while it lasts, after a kill, for merged shards, and for every report. A report shows these
// figures and verdicts, and derives none.
//
// run.json holds the settings of a run, the verdicts of its generator, and a copy of the figures for other tools. Open
// decides which figures apply:
//
//	the raw files match their checksums    those of the raw files
//	the run is in progress, or was killed  those of the whole seconds so far, with the verdict INCOMPLETE
//	a raw file is missing or has changed   the copy in run.json, with an undecided verdict DATA that names the file
//
// The last case keeps a log that was cut after 10 of 30 s from passing for the whole run. A figure whose raw file the
// run never wrote, such as the audit of a device test, keeps its recorded value.
//
// Start reading at Open.
package summary

import (
	"maps"
	"slices"

	"headroom/loadgen/hlog"
	"headroom/loadgen/outage"
	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
)

// Raw holds the raw data of a run. A field is nil if the run has no such file.
type Raw struct {
	Run      *result.Run
	Totals   *runstats.Totals // the sum of Run.Series and the interval logs; required
	Timeline []result.TimelineRow
	LaneLags []*hlog.Counts

	meters        meters
	audits        []result.AuditSample
	histories     []result.HistoryWindow
	waits         []result.WaitSample
	stages        map[string][]result.StageSample
	siteSeconds   []result.SiteSecond
	siteLatencies []*hlog.Counts
	shards        []*result.Summary // of a merged run
}

// Summarize replaces the figures of r.Run.Summary. It leaves the settings and the verdicts unchanged.
func (r *Raw) Summarize() {
	s := &r.Run.Summary
	if m, ok := r.meters[result.MeterMeasuredNS]; ok {
		s.DurationSec = m.Diff() / 1e9
	}

	// Each step may use the figures of those before it.
	r.sumShards()
	r.summarizeAudit()
	r.summarizeGenerator()
	r.summarizeConflicts()
	if s.DurationSec <= 0 {
		return // nothing was measured
	}
	r.summarizeOperations()
	r.summarizeStages()
	r.summarizeFaults()
	r.summarizeSites()
	r.findSteadyState()
	r.summarizeUtilization()
	if r.Timeline != nil {
		s.NoSuccessFromSec = r.silenceStart()
		s.Outages = outage.Detect(outage.Input{Summary: s, Timeline: r.Timeline, Series: r.Run.Series, Nodes: r.Run.Nodes})
	}
	r.countOverLimits()
}

// summarizeOperations sets the counts, the percentiles and the rates.
func (r *Raw) summarizeOperations() {
	s := &r.Run.Summary
	s.Operations, s.All = r.Totals.Operations(s.DurationSec)
	for name, op := range s.Operations {
		if active := r.meters[result.MeterActiveNSPrefix+name].Diff(); active > 0 {
			op.OpsPerSec = float64(op.OK) / (active / 1e9)
			s.Operations[name] = op
		}
	}

	var offered int64
	for i := range r.Run.Series {
		offered += r.Run.Series[i].Offered
	}
	s.OfferedOpsPerSec = float64(offered) / s.DurationSec
	s.AchievedOpsPerSec = float64(s.All.OK) / s.DurationSec

	// The strictest limit on all operations determines the goodput. A merged run has the limits of its shards.
	limits := s.SLO
	if len(limits) == 0 && len(r.shards) > 0 {
		limits = r.shards[0].SLO
	}
	s.GoodputOpsPerSec = s.AchievedOpsPerSec
	for _, l := range limits {
		if samples, beyond := r.Totals.CountOverLimit(l.Limit); l.Limit.Op == result.AllOps {
			s.GoodputOpsPerSec = min(s.GoodputOpsPerSec, float64(samples-beyond)/s.DurationSec)
		}
	}

	g := &s.Generator
	g.SchedulingLag, g.MaxSendRateRatio = s.All.SchedulingLag, nil
	if s.Loop == "open" && offered > 0 && g.MaxSendOpsPerSec > 0 {
		g.MaxSendRateRatio = new(g.MaxSendOpsPerSec / s.OfferedOpsPerSec)
	}
	if s.Replay != nil && s.Replay.HitRatio != nil {
		s.Replay.HitRatio = result.ReadHitRatio(s.Operations)
	}
	s.DeviceReadsPerGet = result.DeviceReadsPerGet(r.Run.Devices, s)
}

// countOverLimits counts the operations that exceeded each latency limit.
func (r *Raw) countOverLimits() {
	s := &r.Run.Summary
	var excused outage.Excused
	if s.LimitsExcludeFailover {
		if !outage.HasProofs(s.Verdicts) {
			return // releases up to 0.9 excused other seconds, and their verdicts quote those counts
		}
		excused = outage.ExcusedSeconds(s, r.Timeline, r.Totals.Blocks[result.AllOps].BlockSeconds())
	}

	for i := range s.SLO {
		t := &s.SLO[i]
		samples, beyond := r.Totals.CountOverLimit(t.Limit)
		excusedSamples, excusedBeyond := excused.CountAbove(r.Totals.Blocks[t.Limit.Op], t.Limit)
		t.Samples, t.OverLimit = samples-excusedSamples, beyond-excusedBeyond
	}
}

// findSteadyState tests the seconds before the first fault, if the run asks for that by naming a rule.
func (r *Raw) findSteadyState() {
	s := &r.Run.Summary
	if s.Steady.Rule == "" {
		s.Steady = result.SteadyState{}
		return
	}

	seconds := r.Totals.WholeSeconds(s.DurationSec)
	to := len(seconds)
	for _, f := range s.Faults {
		to = min(to, max(0, int(f.AtSec)))
	}
	if s.Steady.Reason == result.ReasonRateScheduled {
		s.Steady = result.SteadyState{Rule: s.Steady.Rule, ToSec: float64(to), Reason: result.ReasonRateScheduled}
		return
	}

	s.Steady = runstats.FindSteadyState(seconds, to)
	if !s.Steady.Reached {
		return
	}
	from := int(s.Steady.FromSec)
	var successes float64
	for _, second := range seconds[from:to] {
		successes += second.Rate
	}
	s.Steady.OpsPerSec = successes / float64(to-from)
	s.Steady.All = new(r.Totals.Blocks[result.AllOps].Percentiles(from, to))
	s.Steady.Response = map[string]result.Percentiles{}
	for op := range s.Operations {
		s.Steady.Response[op] = r.Totals.Blocks[op].Percentiles(from, to)
	}
}

// summarizeStages sets the latency breakdown of the sampled operations.
func (r *Raw) summarizeStages() {
	stages := r.Run.Summary.Stages
	if stages == nil || r.stages == nil {
		return
	}
	for _, op := range slices.Sorted(maps.Keys(stages.Operations)) {
		var counts result.SeriesRow
		for i := range r.Run.Series {
			if row := &r.Run.Series[i]; row.Op == op {
				counts.Add(row)
			}
		}

		sum := result.SummarizeStages(r.stages[op])
		sum.SamplingInterval = stages.Operations[op].SamplingInterval
		sum.SampledOps, sum.OpsWithStages = counts.StagesAsked, counts.StagesAnswered
		stages.Operations[op] = sum
	}
}

// summarizeSites sets the latencies between sites, and the impact of each network partition.
func (r *Raw) summarizeSites() {
	sites := r.Run.Sites
	if sites == nil {
		return
	}
	for i, cut := range sites.Cuts {
		sites.Cuts[i].Cost = result.CutImpactOf(r.siteSeconds, cut.AtSec, cut.HealedSec)
	}
	for i := range min(len(sites.Latency), len(r.siteLatencies)) {
		sites.Latency[i].Response = result.PercentilesOf(r.siteLatencies[i])
	}
}

// sumShards sets the figures that a merged run can only take from the summaries of its shards.
func (r *Raw) sumShards() {
	if len(r.shards) == 0 {
		return
	}

	s := &r.Run.Summary
	old := s.Generator
	s.Generator = result.Generator{Seed: old.Seed, Arrivals: old.Arrivals, WarmupSec: old.WarmupSec, DeadlineMS: old.DeadlineMS,
		ThinkMS: old.ThinkMS, Burst: old.Burst, BusyWait: old.BusyWait, CoresAwake: old.CoresAwake, SharedHost: old.SharedHost}
	s.DurationSec = 0

	var audits []result.Audit
	var clients []*result.Clients
	stalled := map[result.Limit]float64{}
	for i, shard := range r.shards {
		s.MergedShards[i] = *shard.Shard
		s.DurationSec = max(s.DurationSec, shard.DurationSec)
		s.Generator.AddShard(&shard.Generator)
		audits = append(audits, shard.Audit)
		clients = append(clients, shard.Clients)
		for _, t := range shard.SLO {
			stalled[t.Limit] = max(stalled[t.Limit], t.StalledShare)
		}
	}
	for i, t := range s.SLO {
		s.SLO[i].StalledShare = stalled[t.Limit]
	}

	witnesses := s.Audit.Witnesses // they are not in the summaries
	s.Audit, s.Clients = result.SumAudits(audits), result.SumClients(clients)
	s.Audit.Witnesses = witnesses
}
