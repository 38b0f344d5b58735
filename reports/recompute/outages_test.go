package recompute

import (
	"path/filepath"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/reports/internal/reporttest"
)

func TestOutagesAreRecomputedFromTheTimeline(t *testing.T) {
	const ms = time.Millisecond
	timeline := []result.TimelineRow{
		{TSec: 3, Operations: 100, Failed: 3, InDoubt: 1, Stalled: 9, First: 2500 * ms, LastFailed: 2600 * ms, LastStalled: 3700 * ms,
			Ended: 3700 * ms, Slowest: result.Span{At: 2500 * ms, Length: 900 * ms},
			Pause: result.Span{At: 3000 * ms, Length: 400 * ms}},
		{TSec: 4, Operations: 100},
		// Two failures in a million operations are no outage.
		{TSec: 5, Operations: 1e6, Failed: 2, First: 5100 * ms, LastFailed: 5200 * ms, Ended: 5200 * ms}}
	check := func(recorded *result.Outages, rows []result.TimelineRow) *checker {
		c := checkerWithFiles(t, result.Summary{DurationSec: 20, Outages: recorded}, func(w *result.Writer) {
			for _, r := range rows {
				w.WriteTimelineRow(r)
			}
		})
		c.checkOutages()
		return c
	}
	findings := func(c *checker) (list []string) {
		for _, f := range c.report.Findings {
			if f.State == StateDiffers {
				list = append(list, f.Field+": "+f.Recorded+", not "+f.Recomputed)
			}
		}
		return list
	}
	wrong := result.Outage{StartSec: 11, DurationSec: 12, Failed: 13, InDoubt: 14, Stalled: 15, LongestWaitMS: 16,
		GeneratorPauseMS: 17}
	reporttest.EqualLines(t, "wrong numbers",
		findings(check(&result.Outages{StallThresholdMS: 18, FailedOutsideOutages: 19, List: []result.Outage{wrong, wrong}}, timeline)),
		"outages.stall_ms: 18, not 250", "outages.failed_outside: 19, not 2", "outages.list: 2, not 1",
		"outages.list[0].start_s: 11, not 2.5", "outages.list[0].duration_s: 12, not 1.2", "outages.list[0].failed: 13, not 3",
		"outages.list[0].in_doubt: 14, not 1", "outages.list[0].stalled: 15, not 9", "outages.list[0].longest_wait_ms: 16, not 900",
		"outages.list[0].generator_pause_ms: 17, not 400")
	reporttest.EqualLines(t, "an omitted outage", findings(check(&result.Outages{StallThresholdMS: 250, FailedOutsideOutages: 2}, timeline)),
		"outages.list: 0, not 1")
	reporttest.EqualLines(t, "only in the timeline", findings(check(nil, timeline)), "outages: false, not true")
	reporttest.EqualLines(t, "only in the summary", findings(check(&result.Outages{}, nil)), "outages: true, not false")
	reporttest.EqualLines(t, "in neither", findings(check(nil, nil)))

	c := check(nil, timeline)
	writeFile(t, filepath.Join(c.dir, "timeline.csv"), []byte("not a timeline\nx\n"))
	c.checkOutages()
	reporttest.Equal(t, "problems with a corrupt timeline", len(c.report.Problems), 1)
}
