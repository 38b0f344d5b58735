package recompute

import (
	"slices"

	"headroom/loadgen/outage"
	"headroom/loadgen/result"
)

// This file holds the rules by which earlier releases wrote run.json. A check cannot convert a folder as other readers
// do, because it must recompute the numbers as they were recorded.

// mayBeUnlisted reports whether an intact folder may have a file that run.json does not list. Releases up to 0.4 did not
// list sites.json.
func mayBeUnlisted(name string) bool { return name == "sites.json" }

// hasMergedLinearizability reports whether a merged run has the sum of its shards' linearizability results. Releases up
// to 0.4 did not merge them.
func hasMergedLinearizability(s *result.Summary) bool { return s.Audit.Linear != nil }

// excusedSeconds returns the seconds that the latency limits of a failover test left out.
func excusedSeconds(s *result.Summary, timeline []result.TimelineRow, blockSec int) outage.Excused {
	if outage.HasProofs(s.Verdicts) {
		return outage.ExcusedSeconds(s, timeline, blockSec)
	}
	return excusedWithoutProofs(s, timeline, blockSec)
}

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
