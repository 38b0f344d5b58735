package merge

import (
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
)

// Load holds the merged client-side measurements of all shards.
type Load struct {
	// Summary has no faults or limits. Its only verdict is on the alignment
	// of the shards; ShardVerdicts returns the others.
	Summary  result.Summary
	Shards   []*result.Run
	Series   []result.SeriesRow
	Timeline []result.TimelineRow
	Blocks   map[string]*runstats.Blocks // by operation; drive.AllOps has all together
	Seconds  []runstats.SecondStats      // the complete seconds, of all operations together
}

// WriteMeasurements merges the shards' measurements into a run folder that the caller completes. It leaves
// events, node samples and run.json to the caller.
func WriteMeasurements(w *result.Writer, shards []string) (*Load, error) {
	m, err := openRuns(shards)
	if err != nil {
		return nil, err
	}
	if _, err := m.checkShards(false); err != nil {
		return nil, err
	}
	m.writer = w
	raw, err := m.mergeMeasurements(&Spec{})
	if err != nil {
		return nil, err
	}

	aligned := measureAlignment(m.runs)
	m.summary.Verdicts = []result.Verdict{aligned.verdict()}
	return &Load{Summary: m.summary, Shards: m.runs, Series: raw.Run.Series, Timeline: raw.Timeline,
		Blocks: raw.Totals.Blocks, Seconds: raw.Totals.WholeSeconds(m.summary.DurationSec)}, nil
}

// Report returns the load as a driver would have reported it, without the parts that belong to
// lanes and without the SLO counts.
func (l *Load) Report() drive.Report {
	s := &l.Summary
	return drive.Report{
		MeasuredFromWall: s.MeasuredFrom,
		Duration:         time.Duration(s.DurationSec * float64(time.Second)),
		Interrupted:      s.Interrupted,
		Operations:       s.Operations,
		Series:           l.Series,
		Timeline:         l.Timeline,
		All:              s.All,
		Blocks:           l.Blocks,
		Seconds:          l.Seconds,
		TimesHeldBack:    s.Generator.TimesHeldBack,
		Shed:             s.Generator.Shed,
		InFlightPeak:     s.Generator.InFlightPeak,
	}
}
