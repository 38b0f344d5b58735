// Package merge joins the run folders of the shards of one load into one run folder. It
// adds histograms second by second, so the merged percentiles are exact.
//
// Start reading at WriteMergedRun.
package merge

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"headroom/loadgen/drive"
	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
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
	runs               []*result.Run
	writer             *result.Writer
	summary            result.Summary
	rows               map[rowKey]*result.SeriesRow
	histogramsByOp     map[string]*runstats.Blocks       // by operation; drive.AllOps has all together
	totalHistograms    [len(result.Kinds)]*hdr.Histogram // in the order of result.Kinds
	infiniteLatencyOps int64                             // the operations without a finite response time
}

type rowKey struct {
	sec int
	op  string
}

// openRuns reads the run folders of the shards.
func openRuns(shards []string) (*merger, error) {
	m := &merger{rows: map[rowKey]*result.SeriesRow{}, histogramsByOp: map[string]*runstats.Blocks{}}
	for i := range m.totalHistograms {
		m.totalHistograms[i] = result.NewHistogram()
	}
	for _, dir := range shards {
		r, err := result.Open(dir)
		if errors.Is(err, result.ErrNoRun) {
			return nil, exit.Usagef("%s is not a run folder; headroom-loadgen run … --shard I/N --out %s makes one", dir, dir)
		} else if err != nil {
			return nil, err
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
	m.startSummary(o)
	m.summary.Verdicts = append(ShardVerdicts(m.runs, func(result.Verdict) bool { return true }), aligned.verdict())
	err = errors.Join(m.mergeSeries(), m.mergeStages())
	err = errors.Join(err, m.finish(missing))
	return &m.summary, errors.Join(err, m.writer.Close())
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

// startSummary sets the fields of the merged summary that need no histogram, and writes the shards'
// summaries, the workload and the environment.
func (m *merger) startSummary(o *Spec) {
	first := &m.runs[0].Summary
	m.summary = *first
	s := &m.summary
	s.ID = result.NewID("merged-"+first.Workload.Name, time.Now())
	s.Command = o.Command
	s.Shard = nil
	s.MeasuredFrom = first.Shard.StartAt

	// The first shard's results do not apply to the whole load.
	s.Operations = map[string]result.Operation{}
	s.Verdicts = []result.Verdict{}
	s.Steady = result.SteadyState{}
	s.SLO = nil
	s.ResourceUse = nil
	s.LimitsExcludeFailover = false
	s.Stages = nil
	s.NoSuccessFromSec = nil
	s.Delivered = nil
	s.OfferedOpsPerSec = 0
	s.AchievedOpsPerSec = 0
	s.GoodputOpsPerSec = 0
	g := &first.Generator
	s.Generator = result.Generator{Seed: g.Seed, Arrivals: g.Arrivals, WarmupSec: g.WarmupSec, DeadlineMS: g.DeadlineMS,
		ThinkMS: g.ThinkMS, Burst: g.Burst, BusyWait: g.BusyWait, CoresAwake: true}

	var audits []result.Audit
	var clients []*result.Clients
	for _, r := range m.runs {
		shard := &r.Summary
		s.MergedShards = append(s.MergedShards, *shard.Shard)
		s.OfferedOpsPerSec += shard.OfferedOpsPerSec
		s.AchievedOpsPerSec += shard.AchievedOpsPerSec
		s.GoodputOpsPerSec += shard.GoodputOpsPerSec
		s.DurationSec = max(s.DurationSec, shard.DurationSec)
		s.Interrupted = s.Interrupted || shard.Interrupted
		s.Generator.AddShard(&shard.Generator)
		s.Generator.CoresAwake = s.Generator.CoresAwake && shard.Generator.CoresAwake
		audits = append(audits, shard.Audit)
		clients = append(clients, shard.Clients)
		m.writer.WriteShardSummary(shard.Shard.Index, shard)
	}

	s.Audit = result.SumAudits(audits)
	s.Clients = result.SumClients(clients)
	s.Schedule = fmt.Sprintf("%d shards of: %s", len(m.runs), first.Schedule)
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

// mergeSeries sums the shards' series, and then merges the logs of each operation.
func (m *merger) mergeSeries() error {
	for _, r := range m.runs {
		for _, row := range r.Series {
			k := rowKey{row.TSec, row.Op}
			if m.rows[k] == nil {
				m.rows[k] = &result.SeriesRow{TSec: row.TSec, Op: row.Op}
			}
			sum := m.rows[k]
			sum.Offered += row.Offered
			sum.OK += row.OK
			sum.Failed += row.Failed
			sum.InDoubt += row.InDoubt
			sum.NotFound += row.NotFound
			sum.StagesAsked += max(row.StagesAsked, 0) // a negative count is unknown
			sum.StagesAnswered += max(row.StagesAnswered, 0)
		}
	}

	names := map[string]bool{}
	for _, r := range m.runs {
		for name := range r.Summary.Operations {
			names[name] = true
		}
	}
	for _, op := range slices.Sorted(maps.Keys(names)) {
		if err := m.mergeOperation(op); err != nil {
			return err
		}
	}
	return nil
}

// mergeOperation merges the three logs of one operation, one second at a time, so that only one second
// of each shard is in memory.
func (m *merger) mergeOperation(op string) error {
	sums := map[result.Kind]*hdr.Histogram{}
	out := result.Operation{}
	for _, r := range m.runs {
		t := r.Summary.Operations[op]
		out.Count += t.Count
		out.OK += t.OK
		out.Failed += t.Failed
		out.InDoubt += t.InDoubt
		out.NotFound += t.NotFound
	}

	for k, kind := range result.Kinds {
		sums[kind] = result.NewHistogram()
		err := mergeLogs(m.runs, op, kind, func(sec int, h *hdr.Histogram) {
			sums[kind].Merge(h)
			m.writeSecond(op, kind, sec, h)
		})
		if err != nil {
			return err
		}
		m.totalHistograms[k].Merge(sums[kind])
	}

	// Operations that are missing from the response times count as infinitely slow.
	infinite := out.Count - sums[result.Response].TotalCount()
	m.infiniteLatencyOps += infinite
	out.Response = result.Summarize(sums[result.Response], infinite)
	out.Service = result.Summarize(sums[result.Service], out.Failed+out.InDoubt)
	out.SchedulingLag = result.Summarize(sums[result.SchedulingLag], 0)
	if blocks := m.histogramsByOp[op]; blocks != nil { // nil if no shard logged the operation
		out.Response.BootstrapCI95 = blocks.Percentiles(0, int(math.Ceil(m.summary.DurationSec))+1).BootstrapCI95
	}
	m.summary.Operations[op] = out
	return nil
}

// writeSecond writes one merged second and its percentiles.
func (m *merger) writeSecond(op string, kind result.Kind, sec int, h *hdr.Histogram) {
	from := m.summary.MeasuredFrom.Add(time.Duration(sec) * time.Second)
	m.writer.WriteInterval(op, kind, h, from, from.Add(time.Second))

	row := m.rows[rowKey{sec, op}]
	if row == nil {
		row = &result.SeriesRow{TSec: sec, Op: op}
		m.rows[rowKey{sec, op}] = row
	}
	quantileUS := func(infinite int64, p float64) float64 {
		ns, ok := result.Quantile(h, infinite, p)
		if !ok {
			return math.NaN()
		}
		return ns / 1000
	}

	infinite := row.Failed + row.InDoubt
	switch kind {
	case result.Response:
		row.ResponseP50US = quantileUS(infinite, .5)
		row.ResponseP90US = quantileUS(infinite, .9)
		row.ResponseP99US = quantileUS(infinite, .99)
		row.ResponseMaxUS = quantileUS(infinite, 1)
		for _, name := range []string{op, drive.AllOps} {
			if m.histogramsByOp[name] == nil {
				m.histogramsByOp[name] = &runstats.Blocks{}
			}
			m.histogramsByOp[name].Add(sec, h, infinite)
		}
	case result.Service:
		row.ServiceP99US = quantileUS(infinite, .99)
	case result.SchedulingLag:
		row.LatenessP99US = quantileUS(0, .99)
	}
}

// writeSeries writes and returns the merged per-second series. It also sets the summary's totals over all operations.
func (m *merger) writeSeries() []result.SeriesRow {
	s := &m.summary
	keys := slices.SortedFunc(maps.Keys(m.rows), func(a, b rowKey) int {
		return cmp.Or(cmp.Compare(a.sec, b.sec), cmp.Compare(a.op, b.op))
	})
	var series []result.SeriesRow
	for _, k := range keys {
		m.writer.WriteSeriesRow(*m.rows[k])
		series = append(series, *m.rows[k])
	}

	s.All = result.Operation{}
	for _, op := range s.Operations {
		s.All.Count += op.Count
		s.All.OK += op.OK
		s.All.Failed += op.Failed
		s.All.InDoubt += op.InDoubt
		s.All.NotFound += op.NotFound
	}

	s.All.Response = result.Summarize(m.totalHistograms[0], m.infiniteLatencyOps)
	s.All.Service = result.Summarize(m.totalHistograms[1], s.All.Failed+s.All.InDoubt)
	s.All.SchedulingLag = result.Summarize(m.totalHistograms[2], 0)
	s.Generator.SchedulingLag = s.All.SchedulingLag
	if s.OfferedOpsPerSec > 0 && s.Loop == "open" {
		s.Generator.MaxSendRateRatio = new(s.Generator.MaxSendOpsPerSec / s.OfferedOpsPerSec)
	}
	return series
}

// finish writes the series, the events, the outages and the summary.
func (m *merger) finish(missing int) (err error) {
	s := &m.summary
	series := m.writeSeries()
	if missing > 0 {
		s.Verdicts = append(s.Verdicts, result.RuleShard.Verdictf(result.Fail,
			"%d of %d shards are missing: rates are too low, and percentiles cover only part of the load",
			missing, m.runs[0].Summary.Shard.NumShards))
	}
	m.detectOutages(series, m.mergeEvents())

	m.writer.Flush() // the periods are read from the logs
	folder := result.Run{Dir: m.writer.Dir(), Summary: *s, Series: series}
	s.Periods, err = folder.MeasurePeriods(s.Periods)
	m.writer.WriteSummary(s)
	return err
}

// mergeEvents merges the shards' events. All shards saw the same nodes, so it writes and returns the node
// samples of only the first shard that has any.
func (m *merger) mergeEvents() map[string][]result.NodeSample {
	written := map[string][]result.NodeSample{}
	var list []result.Event
	hasNodes := false
	for _, r := range m.runs {
		// A shard's times count from its own start, and the merged times from the planned start.
		shift := r.Summary.MeasuredFrom.Sub(m.summary.MeasuredFrom).Seconds()
		for _, e := range r.Events {
			isClusterEvent := e.Kind == result.EventView || e.Kind == result.EventMigration
			if isClusterEvent && hasNodes {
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
				written[name] = append(written[name], x)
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
	return written
}
