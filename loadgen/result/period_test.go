package result

import (
	"math"
	"testing"
	"time"

	"headroom/loadgen/hlog"
	"headroom/workloads/expect"
)

func TestAPeriodHasOnlyTheOperationsOfItsSeconds(t *testing.T) {
	w, err := Create(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	s := &Summary{MeasuredFrom: time.Unix(1e9, 123456789), DurationSec: 4.5, Operations: map[string]Operation{"get": {}},
		Periods: []PeriodResult{{Name: "a", ToSec: 2}, {Name: "b", FromSec: 3, ToSec: 5}}}

	// Second k has k+1 successes of k+1 ms. Second 2 lies between the periods, and second 5 after the run.
	var series []SeriesRow
	for k := range 6 {
		h, from := hlog.NewCounts(), s.MeasuredFrom.Add(time.Duration(k)*time.Second)
		for range k + 1 {
			h.Record(time.Duration(k+1) * time.Millisecond)
		}
		w.WriteCounts("get", Response, h, from, from.Add(time.Second))
		series = append(series, SeriesRow{TSec: k, Op: "get", OK: int64(k + 1)})
	}
	series[5].Failed = 1

	must(t, w.Close())
	list, err := (&Run{Dir: w.Dir(), Summary: *s, Series: series}).MeasurePeriods(s.Periods)
	must(t, err)
	a, b := list[0], list[1]
	expect.Equal(t, "rate of a", *a.AchievedOpsPerSec, (1+2)/2.0)
	expect.Equal(t, "longest response of a in ms", math.Round(*a.Response.Max/1e3), 2)
	expect.Equal(t, "rate of b, whose only whole second is 3", *b.AchievedOpsPerSec, 4)
	expect.Equal(t, "successes of b", b.OK, 4+5+6)
	expect.Equal(t, "failures of b", b.Failed, 1)
	expect.Equal(t, "median of b in ms", math.Round(*b.Response.P50/1e3), 5)
	expect.Equal(t, "longest response of b", b.Response.Value("max"), math.Inf(1))
}
