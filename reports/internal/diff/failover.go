package diff

import (
	"fmt"
	"math"
	"slices"

	"headroom/loadgen/outage"
	"headroom/loadgen/result"
	"headroom/reports/page"
	"headroom/reports/tabular"
	"headroom/workloads/display"
)

// failoverTimes returns the time without service after each fault of a run, in milliseconds. It is +Inf if the
// service did not return, and NaN if it is unknown.
func failoverTimes(r *Run) (faults []result.Fault, ms []float64) {
	s := outage.WithDrilledFault(&r.Folder.Summary)
	for _, f := range s.Faults {
		switch o := s.Failover(&f); {
		case o == nil:
			ms = append(ms, math.NaN())
		case o.Ongoing:
			ms = append(ms, math.Inf(1))
		default:
			ms = append(ms, *s.FailoverMS(&f))
		}
	}
	return s.Faults, ms
}

// LongestFailoversMS returns the longest failover time of the baseline and of the candidate, as failoverTimes defines
// it. ok is false unless both had faults.
func (s Comparison) LongestFailoversMS() (a, b float64, ok bool) {
	var times [2][]float64
	for i, r := range s.runs {
		_, ms := failoverTimes(r)
		times[i%2] = append(times[i%2], ms...)
	}
	if len(times[0]) == 0 || len(times[1]) == 0 {
		return 0, 0, false
	}
	return slices.Max(times[0]), slices.Max(times[1]), true
}

func formatFailover(ms float64) string {
	switch {
	case math.IsNaN(ms):
		return page.Missing
	case math.IsInf(ms, 1):
		return "not recovered"
	}
	return display.MeasuredMillis(ms)
}

// failoverClause extends the title of a comparison of drills, and is empty for any other.
func failoverClause(s Comparison) string {
	a, b, ok := s.LongestFailoversMS()
	if !ok {
		return ""
	}
	return fmt.Sprintf("; longest failover: %s in %s, %s in %s", formatFailover(a), s.A, formatFailover(b), s.B)
}

// failoverValues returns the key number of a comparison of drills. A single failover has no interval, and so no color.
func failoverValues(s Comparison) page.KeyNumbers {
	a, b, ok := s.LongestFailoversMS()
	if !ok {
		return nil
	}
	return page.KeyNumbers{{Label: "Longest failover", Text: formatFailover(b), Note: formatFailover(a) + " in " + s.A, Bad: math.IsInf(b, 1)}}
}

// failoverTable lists the faults of all runs, or returns nil if they have none.
func failoverTable(runs []*Run) *page.Table {
	t := &page.Table{Name: "failovers", Label: "Failover time of each fault", Head: []string{"Run", "fault", "at", "failover time", "lost writes", "verdict"},
		TextColumns: map[int]bool{1: true, 5: true}, Units: map[int]string{2: "s", 3: "ms"}}
	for _, r := range runs {
		lost := page.Cell{Text: "not checked", Faint: true}
		if a := &r.Folder.Summary.Audit; a.LossChecked() {
			lost = tabular.ProblemCountCell(a.Lost)
		}
		decision, _ := r.Folder.Summary.Conclude() // the warnings give the reason
		verdict := page.Cell{Text: string(decision), Bad: decision != Pass}

		faults, times := failoverTimes(r)
		for i, f := range faults {
			t.AddRow(page.Cell{Text: r.Name}, page.Cell{Text: f.Name()}, tabular.NumberCell(f.AtSec, display.MeasuredSeconds),
				page.Cell{Text: formatFailover(times[i]), Raw: formatNumber(times[i]), Bad: math.IsInf(times[i], 1)}, lost, verdict)
		}
	}
	return t.OrNil()
}
