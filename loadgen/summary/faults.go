package summary

import (
	"math"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/result"
)

// eventResolutionSec is the rounding error of a time in events.csv.
const eventResolutionSec = 1e-6

// summarizeFaults sets the time of each fault, its impact on the clients, and the times of the recovery.
func (r *Raw) summarizeFaults() {
	s := &r.Run.Summary
	if r.waits == nil {
		if len(r.shards) > 0 && len(r.shards[0].Faults) > 0 { // the first shard of a merge has injected them
			s.Faults = r.shards[0].Faults
		}
		return
	}

	for i := range s.Faults {
		f := &s.Faults[i]
		f.AtSec = r.faultTime(f)
		f.DurationSec = r.meters[result.FaultMeter(i)].Diff() / 1e6
		f.SetImpact(r.waits, time.Duration(math.Round(s.Generator.WarmupSec*1e9)))

		f.ViewAgreedMS, f.RedundancyRestoredSec = nil, nil
		for _, e := range r.Run.Events {
			switch afterUS := math.Round(1e6 * (e.TSec - f.AtSec)); {
			case e.Fault != i+1:
			case e.Code == result.ViewAgreed:
				f.ViewAgreedMS = new(afterUS / 1e3)
			case e.Code == result.FullRedundancy:
				f.RedundancyRestoredSec = new(afterUS / 1e6)
			}
		}
	}
}

// faultTime returns the time of the nearest event that marks f. That is f.AtSec, which has more digits, if they agree.
func (r *Raw) faultTime(f *result.Fault) float64 {
	node, _, _ := strings.Cut(f.Node, " ") // each affected node has an event
	at, distance := f.AtSec, math.Inf(1)
	for _, e := range r.Run.Events {
		if d := math.Abs(e.TSec - f.AtSec); e.Code == result.EventCode(f.Action) && e.Node == node && d < distance {
			at, distance = e.TSec, d
		}
	}
	if distance <= eventResolutionSec {
		return f.AtSec
	}
	return at
}

// summarizeConflicts counts the versions that the nodes discarded.
func (r *Raw) summarizeConflicts() {
	s := &r.Run.Summary
	if len(r.shards) > 0 && len(r.shards[0].Conflicts) > 0 { // each shard that polls the nodes reports the same events
		s.Conflicts = r.shards[0].Conflicts
		return
	}

	for i := range s.Conflicts {
		s.Conflicts[i].Discarded = 0
	}
	for _, e := range r.Run.Events {
		if e.Code != result.Discarded {
			continue
		}
		isSame := func(c result.Conflict) bool {
			return c.Namespace == e.Conflict.Namespace && c.Cause == e.Conflict.Cause
		}
		if i := slices.IndexFunc(s.Conflicts, isSame); i >= 0 {
			s.Conflicts[i].Discarded += e.Conflict.Discarded
		} else {
			s.Conflicts = append(s.Conflicts, e.Conflict)
		}
	}
}

// summarizeAudit sets the counts of the audit, and those of the linearizability check.
func (r *Raw) summarizeAudit() {
	a := &r.Run.Summary.Audit
	if r.audits == nil {
		return
	}
	a.SetCounts(r.audits)
	if a.Linear == nil {
		return
	}

	l := &result.LinearizabilityCheck{Promised: a.Linear.Promised, First: a.Linear.First, Windows: len(r.histories)}
	keys := map[uint64]bool{}
	for _, h := range r.histories {
		keys[h.Key] = true
		l.Operations += h.Operations
		switch h.Verdict {
		case result.HistoryNotLinearizable:
			l.Violations++
		case result.HistoryUndecided:
			l.Undecided++
		}
	}
	l.Keys = len(keys)
	a.Linear = l
}
