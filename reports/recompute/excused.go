package recompute

import (
	"slices"

	"headroom/loadgen/outage"
	"headroom/loadgen/result"
)

// excusedWithoutProofs is outage.ExcusedSeconds for the folders of releases up to 0.9, whose latency limits left out
// other seconds.
func excusedWithoutProofs(s *result.Summary, timeline []result.TimelineRow, blockSec int) outage.Excused {
	excused := outage.Excused{}
	outages := slices.DeleteFunc(s.TargetOutages(), func(o result.Outage) bool { return len(s.Faults) > 0 && !wasExpected(s, o) })
	if len(s.Faults) == 0 && len(outages) > 0 {
		outages = []result.Outage{outage.Longest(outages)}
	}

	for _, f := range s.Faults {
		if f.MaxResponseMS != nil {
			excused.Add(f.AtSec, f.AtSec+*f.MaxResponseMS/1000+1, timeline, blockSec)
		}
	}
	for _, o := range outages {
		// A generator that lacked CPU time counted the first failures in an earlier second.
		start := o.StartSec
		for _, row := range timeline {
			if row.Failed+row.InDoubt > 0 && row.LastFailed.Seconds() >= o.StartSec {
				start = min(start, float64(row.TSec))
			}
		}
		excused.Add(start, outage.LastAffectedSec(o, timeline), timeline, blockSec)
	}
	return excused
}

// wasExpected reports whether those releases attributed an outage to a fault: if it began from 3 s before to 5 s after
// one, or before the servers had agreed on a view, or if it was the first outage after a command or a fill.
func wasExpected(s *result.Summary, o result.Outage) bool {
	return slices.ContainsFunc(s.Faults, func(f result.Fault) bool {
		until := f.AtSec + 5
		first := slices.IndexFunc(s.Outages.List, func(x result.Outage) bool {
			intervenes := func(g result.Fault) bool { return f.AtSec < g.AtSec && g.AtSec <= x.StartSec+1 }
			return x.Affected() > 0 && x.EndSec() >= f.AtSec && !slices.ContainsFunc(s.Faults, intervenes)
		})
		if f.ViewAgreedMS != nil {
			until = max(until, f.AtSec+*f.ViewAgreedMS/1e3)
		} else if first >= 0 && (f.Action == "exec" || f.Action == "fill") {
			until = max(until, s.Outages.List[first].StartSec)
		}
		return f.AtSec <= o.StartSec+min(max(o.DurationSec, 1), 3) && o.StartSec <= until
	})
}
