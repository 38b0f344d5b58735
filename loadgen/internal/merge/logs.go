package merge

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"headroom/loadgen/result"
)

// mergeSeries writes the sums of the shards' rows and histograms. Only one second of each shard is in memory. Seconds
// count from each shard's own start, so clock offsets have no effect.
func (m *merger) mergeSeries() error {
	// Each part is a row of one shard. A stable sort keeps the rows of an operation in the order of its logs.
	type part struct {
		row  *result.SeriesRow
		logs *result.LogReader
	}
	var parts []part
	for _, r := range m.runs {
		logs := r.OpenLogs()
		defer logs.Close()
		for i := range r.Series {
			parts = append(parts, part{&r.Series[i], logs})
		}
	}
	compare := func(a, b part) int {
		return cmp.Or(cmp.Compare(a.row.TSec, b.row.TSec), cmp.Compare(a.row.Op, b.row.Op))
	}
	slices.SortStableFunc(parts, compare)

	sum, latencies := result.SeriesRow{}, result.NewLatencies()
	for i, p := range parts {
		sum.Add(p.row)
		if err := p.logs.AddNext(p.row, latencies); err != nil {
			return err
		}
		if i+1 < len(parts) && compare(p, parts[i+1]) == 0 {
			continue
		}

		sum.TSec, sum.Op = p.row.TSec, p.row.Op
		m.writer.WriteSecond(sum, latencies, m.summary.MeasuredFrom.Add(time.Duration(sum.TSec)*time.Second))
		sum = result.SeriesRow{}
		latencies.Reset()
	}
	return nil
}

// mergeStages writes the shards' sampled operations. A shard that kept only a subset of its samples has less weight in
// the result; its own summary shows that.
func (m *merger) mergeStages() error {
	var all []result.StageSample
	sampled := map[string]result.StageSummary{}
	for _, r := range m.runs {
		if r.Summary.Stages == nil {
			continue
		}
		samples, err := r.Stages()
		if err != nil {
			return err
		}
		for _, op := range slices.Sorted(maps.Keys(r.Summary.Stages.Operations)) {
			interval := max(sampled[op].SamplingInterval, r.Summary.Stages.Operations[op].SamplingInterval)
			sampled[op] = result.StageSummary{SamplingInterval: interval}
			all = append(all, samples[op]...)
		}
	}

	if len(sampled) > 0 {
		m.summary.Stages = &result.Stages{Operations: sampled}
		m.writer.WriteStages(all)
	}
	return nil
}

// mergeTimelines writes the sum of the shards' timelines, unless a shard has none.
func (m *merger) mergeTimelines() {
	seconds := map[int]*result.TimelineRow{}
	for _, r := range m.runs {
		rows, err := r.Timeline()
		if err != nil {
			return
		}
		for _, row := range rows {
			seconds[row.TSec] = cmp.Or(seconds[row.TSec], &result.TimelineRow{TSec: row.TSec})
			seconds[row.TSec].Add(&row)
		}
	}

	for _, t := range slices.Sorted(maps.Keys(seconds)) {
		m.writer.WriteTimelineRow(*seconds[t])
	}
}
