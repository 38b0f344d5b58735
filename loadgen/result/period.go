package result

import "time"

// Period is the seconds of a measured phase from From up to, but not including, To.
type Period struct {
	From int `json:"from_s"`
	To   int `json:"to_s"`
}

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
			kind.addRow(row)
			byKind[row.Op] = kind
			all.addRow(row)
		}
	}
	return byKind, all
}

func (o *Operation) addRow(row SeriesRow) {
	o.Count += row.OK + row.Failed + row.InDoubt
	o.OK += row.OK
	o.Failed += row.Failed
	o.InDoubt += row.InDoubt
	o.NotFound += row.NotFound
}
