// Package merge joins the run folders of the shards of one load into one run folder. It
// adds histograms second by second, so the merged percentiles are exact.
//
// Start reading at WriteMergedRun.
package merge

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/loadgen/outage"
	"headroom/loadgen/result"
	"headroom/loadgen/summary"
	"headroom/workloads/exit"
)

// Spec configures a merge of run folders.
type Spec struct {
	Command      []string // recorded in the merged run
	Shards       []string // run folders
	Dir          string   // the run folder to create
	AllowPartial bool     // merge although shards are missing
	AllowSkew    bool     // merge although the shards' measured phases are not aligned
}

// merger holds the state of one merge.
type merger struct {
	runs    []*result.Run
	writer  *result.Writer
	summary result.Summary
}

// openRuns reads the run folders of the shards.
func openRuns(shards []string) (*merger, error) {
	m := &merger{}
	for _, dir := range shards {
		r, err := summary.Open(dir)
		if errors.Is(err, result.ErrNoRun) {
			return nil, exit.Usagef("%s is not a run folder; headroom-loadgen run … --shard I/N --out %s makes one", dir, dir)
		} else if err != nil {
			return nil, err
		}
		if v := r.Summary.Damage(); v != nil {
			return nil, fmt.Errorf("%s is damaged: %s", dir, v.Text)
		}
		m.runs = append(m.runs, r)
	}
	return m, nil
}

// WriteMergedRun writes the merged run folder and returns its summary.
func WriteMergedRun(o *Spec) (*result.Summary, error) {
	m, err := openRuns(o.Shards)
	if err != nil {
		return nil, err
	}
	missing, err := m.checkShards(o.AllowPartial)
	if err != nil {
		return nil, err
	}
	aligned := measureAlignment(m.runs)
	if err := aligned.check(o.AllowSkew); err != nil {
		return nil, err
	}

	if m.writer, err = result.Create(o.Dir); err != nil {
		return nil, err
	}
	m.mergeEvents()
	if _, err := m.mergeMeasurements(o); err != nil {
		return nil, errors.Join(err, m.writer.Close())
	}

	// The outages of the whole load replace those of the shards.
	s := &m.summary
	own := ShardVerdicts(m.runs, func(v result.Verdict) bool { return v.Rule != result.RuleOutage || s.Outages == nil })
	s.Verdicts = slices.Concat(own, []result.Verdict{aligned.verdict()}, outage.Verdicts(s))
	if missing > 0 {
		s.Verdicts = append(s.Verdicts, result.RuleShard.Verdictf(result.Fail,
			"%d of %d shards are missing: rates are too low, and percentiles cover only part of the load",
			missing, m.runs[0].Summary.Shard.NumShards))
	}
	m.writer.WriteSummary(s)
	return s, m.writer.Close()
}

// mergeMeasurements writes the raw files of the whole load, and summarizes them.
func (m *merger) mergeMeasurements(o *Spec) (*summary.Raw, error) {
	m.startSummary(o)
	m.mergeTimelines()
	if err := errors.Join(m.mergeSeries(), m.mergeStages()); err != nil {
		return nil, err
	}
	return summary.Finish(m.writer, &m.summary)
}

// checkShards checks that the runs are shards of one load, sorts them by index, and returns the number of
// missing shards.
func (m *merger) checkShards(partial bool) (missing int, err error) {
	for _, r := range m.runs {
		if r.Summary.Incomplete {
			return 0, fmt.Errorf("%s is incomplete: its run is still in progress, or was killed", r.Dir)
		}
		if r.Summary.Shard == nil {
			return 0, fmt.Errorf("%s is not a shard (it was not run with --shard), and only shards can be merged; to compare runs use headroom-reports compare", r.Dir)
		}
	}

	slices.SortFunc(m.runs, func(a, b *result.Run) int { return cmp.Compare(a.Summary.Shard.Index, b.Summary.Shard.Index) })
	first := &m.runs[0].Summary
	for i, r := range m.runs {
		s := &r.Summary
		switch {
		case i > 0 && s.Shard.Index == m.runs[i-1].Summary.Shard.Index:
			return 0, fmt.Errorf("%s and %s are both shard %d", m.runs[i-1].Dir, r.Dir, s.Shard.Index)
		case s.Shard.NumShards != first.Shard.NumShards || !s.Shard.StartAt.Equal(first.Shard.StartAt):
			return 0, fmt.Errorf("%s is shard %d/%d of %v, but %s is one of %d shards of %v; they are not the same load",
				r.Dir, s.Shard.Index, s.Shard.NumShards, s.Shard.StartAt, m.runs[0].Dir, first.Shard.NumShards, first.Shard.StartAt)
		case s.Workload.SHA256 != first.Workload.SHA256 || s.Loop != first.Loop:
			return 0, fmt.Errorf("%s ran a different workload or loop type than %s", r.Dir, m.runs[0].Dir)
		case s.MeasuredFrom.IsZero() || len(s.Operations) == 0:
			return 0, fmt.Errorf("%s measured nothing", r.Dir)
		}
	}

	missing = first.Shard.NumShards - len(m.runs)
	if missing > 0 && !partial {
		return 0, fmt.Errorf("%d of %d shards are missing: find them, or add --allow-partial", missing, first.Shard.NumShards)
	}
	return missing, nil
}

// startSummary sets the settings of the merged summary, and writes the shards' summaries, the workload and the environment.
func (m *merger) startSummary(o *Spec) {
	first := &m.runs[0].Summary
	m.summary = *first
	s := &m.summary
	s.ID = result.NewID("merged-"+first.Workload.Name, time.Now())
	s.Command = o.Command
	s.Schedule = fmt.Sprintf("%d shards of: %s", len(m.runs), first.Schedule)
	s.Shard = nil
	s.MeasuredFrom = first.Shard.StartAt

	// These results of the first shard do not apply to the whole load.
	s.Verdicts, s.SLO, s.LimitsExcludeFailover = nil, nil, false
	s.Outages, s.NoSuccessFromSec = nil, nil
	s.ResourceUse, s.Stages, s.Delivered = nil, nil, nil

	var audits []result.Audit
	for _, r := range m.runs {
		shard := &r.Summary
		s.MergedShards = append(s.MergedShards, *shard.Shard)
		s.Interrupted = s.Interrupted || shard.Interrupted
		s.Generator.CoresAwake = s.Generator.CoresAwake && shard.Generator.CoresAwake
		s.Generator.SharedHost = s.Generator.SharedHost || shard.Generator.SharedHost
		audits = append(audits, shard.Audit)
		m.writer.WriteShardSummary(shard.Shard.Index, shard)
	}
	s.Audit = result.SumAudits(audits) // for the witnesses, which the summaries do not hold

	m.writer.WriteWorkload([]byte(m.runs[0].Workload))
	m.writer.WriteEnvironment(&m.runs[0].Environment)
}

// ShardVerdicts returns the warnings and failures of the shards for which keep returns true. Equal
// verdicts are listed once, and each text starts with the shards that it applies to.
func ShardVerdicts(runs []*result.Run, keep func(result.Verdict) bool) []result.Verdict {
	list := []result.Verdict{}
	shardsOf := map[result.Verdict][]string{}
	for _, r := range runs {
		for _, v := range r.Summary.Verdicts {
			if v.Level == result.Info || !keep(v) {
				continue
			}
			if shardsOf[v] == nil {
				list = append(list, v)
			}
			shardsOf[v] = append(shardsOf[v], strconv.Itoa(r.Summary.Shard.Index))
		}
	}

	for i, v := range list {
		switch shards := shardsOf[v]; {
		case len(shards) == len(runs) && len(shards) > 1:
			list[i].Text = "all shards: " + v.Text
		case len(shards) > 1:
			list[i].Text = "shards " + strings.Join(shards, ", ") + ": " + v.Text
		default:
			list[i].Text = "shard " + shards[0] + ": " + v.Text
		}
	}
	return list
}

// mergeEvents merges the shards' events. All shards saw the same nodes, so it writes the node
// samples of only the first shard that has any.
func (m *merger) mergeEvents() {
	var list []result.Event
	hasNodes := false
	for _, r := range m.runs {
		// A shard's times count from its own start, and the merged times from the planned start.
		shift := r.Summary.MeasuredFrom.Sub(r.Summary.Shard.StartAt).Seconds()
		for _, e := range r.Events {
			if e.IsOfCluster() && hasNodes {
				continue
			}
			e.TSec += shift
			if e.Kind == result.EventPhase || e.Kind == result.EventAudit {
				e.What = fmt.Sprintf("shard %d: %s", r.Summary.Shard.Index, e.What)
			}
			list = append(list, e)
		}
		if hasNodes {
			continue
		}

		for name, samples := range r.Nodes {
			for _, x := range samples {
				x.TSec += shift
				m.writer.WriteNodeSample(name, x)
			}
		}
		for name, samples := range r.Devices {
			for _, x := range samples {
				x.TSec += shift
				m.writer.WriteDeviceSample(name, x)
			}
		}
		hasNodes = len(r.Nodes) > 0
	}

	slices.SortStableFunc(list, func(a, b result.Event) int { return cmp.Compare(a.TSec, b.TSec) })
	for _, e := range list {
		m.writer.WriteEvent(e)
	}
}
