package result

import (
	"sort"
	"time"

	"headroom/loadgen/hlog"
)

// Period is the seconds of a measured phase from From up to, but not including, To.
type Period struct{ From, To int }

// Contains reports whether a second is part of p.
func (p Period) Contains(second int) bool { return p.From <= second && second < p.To }

// Span returns p as an interval.
func (p Period) Span() Span {
	return Span{At: time.Duration(p.From) * time.Second, Length: time.Duration(p.To-p.From) * time.Second}
}

// Overlap returns the time that s and o have in common.
func (s Span) Overlap(o Span) time.Duration { return max(0, min(s.End(), o.End())-max(s.At, o.At)) }

// PausedDuring returns how long the generator did not run during s. Pauses shorter than minLength do not count.
func PausedDuring(timeline []TimelineRow, s Span, minLength time.Duration) (sum time.Duration) {
	for i := range timeline {
		if pause := timeline[i].Pause; pause.Length >= minLength {
			sum += pause.Overlap(s)
		}
	}
	return sum
}

// CountOperations returns the counts of each kind of operation, and of all kinds, in the selected seconds.
func CountOperations(series []SeriesRow, selects func(second int) bool) (byKind map[string]Operation, all Operation) {
	byKind = map[string]Operation{}
	for _, row := range series {
		if selects(row.TSec) {
			kind := byKind[row.Op]
			kind.AddRow(&row)
			byKind[row.Op] = kind
			all.AddRow(&row)
		}
	}
	return byKind, all
}

// AddRow adds the counts of a row.
func (o *Operation) AddRow(row *SeriesRow) {
	o.Count += row.OK + row.Failed + row.InDoubt
	o.OK += row.OK
	o.Failed += row.Failed
	o.InDoubt += row.InDoubt
	o.NotFound += row.NotFound
}

// PeriodResult holds the results of one stage of a workload, or of one step of a changing rate. It covers the
// operations that ended in the period's seconds. The last period also has those that ended after the measured phase.
type PeriodResult struct {
	Name    string `json:"name"`
	FromSec int    `json:"from_s"` // the first second of the period
	ToSec   int    `json:"to_s"`   // the second after its last one
	// The rates cover only whole seconds of the measured phase. They are nil if the stage or step contains none.
	OfferedOpsPerSec  *float64    `json:"offered_ops_per_s"`
	AchievedOpsPerSec *float64    `json:"achieved_ops_per_s"`
	OK                int64       `json:"ok"`
	Failed            int64       `json:"failed"`
	InDoubt           int64       `json:"in_doubt"`
	Response          Percentiles `json:"response_us"`
}

// MeasurePeriods computes the results of periods from r.Series and the response logs. It uses only the
// names and the seconds of those periods, which must be in order and must not overlap.
func (r *Run) MeasurePeriods(periods []PeriodResult) ([]PeriodResult, error) {
	if len(periods) == 0 {
		return nil, nil
	}

	// The extra sum takes the seconds that belong to no period.
	sums := make([]struct {
		all, inPhase SeriesRow
		times        *hlog.Counts
	}, len(periods)+1)
	for i := range sums {
		sums[i].times = hlog.NewCounts()
	}

	// A backlog that drains after the measured phase must not raise the last period's rate.
	wholeSeconds := int(r.Summary.DurationSec)
	err := r.EachResponse(func(row *SeriesRow, bins []hlog.Bin, _ bool) {
		sum := &sums[periodIndex(periods, row.TSec)]
		sum.times.Add(bins)
		sum.all.Add(row)
		if row.TSec < wholeSeconds {
			sum.inPhase.Add(row)
		}
	})
	if err != nil {
		return nil, err
	}

	list := make([]PeriodResult, len(periods))
	for i, p := range periods {
		sum := &sums[i]
		sum.times.Infinite = sum.all.Counts().Count - sum.times.Total
		list[i] = PeriodResult{Name: p.Name, FromSec: p.FromSec, ToSec: p.ToSec, OK: sum.all.OK, Failed: sum.all.Failed,
			InDoubt: sum.all.InDoubt, Response: PercentilesOf(sum.times)}
		if sec := float64(min(p.ToSec, wholeSeconds) - p.FromSec); sec > 0 {
			list[i].OfferedOpsPerSec = new(float64(sum.inPhase.Offered) / sec)
			list[i].AchievedOpsPerSec = new(float64(sum.inPhase.OK) / sec)
		}
	}
	return list, nil
}

// periodIndex returns the index of the period in which the operations of a second count, or len(list) if there is none.
func periodIndex(list []PeriodResult, second int) int {
	i := sort.Search(len(list)-1, func(i int) bool { return second < list[i].ToSec })
	if p := list[i]; second < p.FromSec || p.FromSec == p.ToSec {
		return len(list)
	}
	return i
}
