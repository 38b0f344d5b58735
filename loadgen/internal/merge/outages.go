package merge

import (
	"maps"
	"slices"

	"headroom/loadgen/outage"
	"headroom/loadgen/result"
)

// mergeTimelines writes and returns the sum of the shards' timelines, or nil if a shard has none.
func (m *merger) mergeTimelines() []result.TimelineRow {
	seconds := map[int]*result.TimelineRow{}
	for _, r := range m.runs {
		rows, err := r.Timeline()
		if err != nil {
			return nil
		}
		for _, row := range rows {
			if seconds[row.TSec] == nil {
				seconds[row.TSec] = &result.TimelineRow{TSec: row.TSec}
			}
			seconds[row.TSec].Add(&row)
		}
	}
	timeline := []result.TimelineRow{}
	for _, t := range slices.Sorted(maps.Keys(seconds)) {
		timeline = append(timeline, *seconds[t])
		m.writer.WriteTimelineRow(*seconds[t])
	}
	return timeline
}

// detectOutages detects the outages of the whole load. Without a timeline, they are not measured.
func (m *merger) detectOutages(series []result.SeriesRow, nodes map[string][]result.NodeSample) {
	m.summary.Outages = nil
	timeline := m.mergeTimelines()
	if timeline == nil {
		return
	}
	m.summary.Outages = outage.Detect(outage.Input{Summary: &m.summary, Timeline: timeline, Series: series, Nodes: nodes})
	m.summary.Verdicts = slices.DeleteFunc(m.summary.Verdicts, func(v result.Verdict) bool { return v.Rule == result.RuleOutage })
	m.summary.Verdicts = append(m.summary.Verdicts, outage.Verdicts(&m.summary)...)
}
