package studies

import (
	"fmt"

	"headroom/loadgen/result"
	"headroom/reports/internal/runs"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
	"headroom/workloads/display"
)

func overloadStudy(dir string, o *result.Overload) *Study {
	s := &Study{
		Kind: Kind{Title: "Overload test", table: "phases", label: "Phases of the test",
			names: []string{"Phase"}, percentiles: []string{"p99"}},
		Study:      o.Study,
		MeetsLimit: true,
		footnote:   "Each p99 is the median of the phase's seconds.",
	}
	var recovery page.KeyNumber
	s.Lead, recovery = describeRecovery(o)
	s.KeyNumbers = page.KeyNumbers{recovery}

	addPhase := func(name, label string, share float64, p99US *float64) {
		s.Steps = append(s.Steps, Step{Names: page.TextCells(name), Offered: rateCell(share * o.RateOpsPerSec),
			Latency: &result.Percentiles{P99: p99US}, Dir: o.Dir})
		s.KeyNumbers = append(s.KeyNumbers, page.KeyNumber{Label: label, Text: display.Optional(p99US, display.Micros, page.Missing),
			Note: "median of the seconds at " + display.MeasuredPercent(share) + " of the rate"})
		if p99US == nil && o.OverloadReached {
			s.facts.AddFact(label, "infinite because operations failed, or too few samples")
		}
	}
	addPhase("before", "p99 before", o.NormalShare, o.BaselineP99US)
	addPhase("overload", "p99 during the overload", o.OverloadShare, o.OverloadP99US)
	s.KeyNumbers = append(s.KeyNumbers, page.KeyNumber{Label: "Peak operations in flight", Text: display.Count(int64(o.InFlightPeak))})

	run, err := s.openRun(runFolder(dir, o.Dir))
	s.addSections = func(d *page.Document, steps *page.Table) error {
		d.Add("time", "Throughput and latency over time", overloadCharts(run, err, o)...)
		d.Add("steps", s.Kind.label, steps, page.List(s.facts.Facts))
		return nil
	}
	return s
}

// overloadCharts draws the run and marks its overload, or states the error from reading it.
func overloadCharts(f *stats.RunStats, err error, o *result.Overload) []page.Block {
	if err != nil {
		return []page.Block{page.Placeholder("Nothing to draw: the run cannot be read: " + err.Error() + ".")}
	}
	f.Phases = []stats.Phase{{Span: stats.Span{From: o.BeforeSec, To: o.BeforeSec + o.OverloadSec}, Name: "overload"}}
	return runs.TimeSeriesBlocks(f)
}

// describeRecovery states the time from the end of the overload until the latency was normal again.
func describeRecovery(o *result.Overload) (lead string, v page.KeyNumber) {
	over := fmt.Sprintf("%s at %s of %s",
		display.MeasuredSeconds(o.OverloadSec), display.MeasuredPercent(o.OverloadShare), formatRate(o.RateOpsPerSec))
	v = page.KeyNumber{Label: "Recovered after", Text: page.Missing,
		Note: fmt.Sprintf("until p99 stayed at or below %s for %s", display.Micros(o.ThresholdUS), display.MeasuredSeconds(o.StableSec))}

	switch watched := display.MeasuredSeconds(o.AfterSec); {
	case (o.Interrupted || o.Incomplete) && o.RecoverSec == nil:
		return "The recovery from " + over + " was not tested to its end", v
	case !o.OverloadReached:
		return over + " did not overload the target: the test says nothing about recovery", v
	case o.RecoverSec == nil:
		v.Text, v.Note, v.Bad = "never", "within the "+watched+" watched", true
		return fmt.Sprintf("After %s the latency did not recover within %s at %s", over, watched, display.MeasuredPercent(o.NormalShare)), v
	case *o.RecoverSec <= 0:
		v.Text = "at once"
		return fmt.Sprintf("After %s the latency recovered in the first second", over), v
	}
	v.Text = display.MeasuredSeconds(*o.RecoverSec)
	return fmt.Sprintf("After %s the latency recovered within %s", over, v.Text), v
}
