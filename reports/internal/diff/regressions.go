package diff

import (
	"fmt"
	"slices"

	"headroom/loadgen/result"
	"headroom/reports/internal/stats"
	"headroom/workloads/display"
)

// minGatedOutageSec is the minimum length in seconds of a new outage that fails the gate. After a shorter one, the gate
// is undecided.
const minGatedOutageSec = 1

// findRegressions returns the regressions that percentiles and throughput can hide: failures, misses, outages and
// missed latency targets. runs alternates between baseline and candidate.
func findRegressions(runs []*Run, threshold float64) (list []Evaluation) {
	add := func(of string, d Decision, format string, args ...any) {
		if d != Pass {
			list = append(list, Evaluation{Of: of, Run: sideName(runs, 1), Decision: d, Text: fmt.Sprintf(format, args...)})
		}
	}

	for _, op := range stats.Operations(runs[0].Folder) {
		before, after := sumOperations(runs, 0, op), sumOperations(runs, 1, op)
		if after.Count == 0 && before.Count > 0 {
			add(op+".misses", Undecided, "%s: the candidate has no such operations, against %s before", op, display.Count(before.Count))
		}
		failures, misses := result.Gate{Threshold: threshold}.JudgeCounts(op, before, after)
		add(op+".failures", failures.Decision, "%s: %v operations failed or are in doubt, against %v before",
			op, share{after.Count - after.OK, after.Count}, share{before.Count - before.OK, before.Count})
		add(op+".misses", misses.Decision, "%s: %v operations found no record, against %v before",
			op, share{after.NotFound, after.OK}, share{before.NotFound, before.OK})
	}

	var outageSecBefore, outageSecAfter float64
	var newOutages, newlyMissed int
	for pair := range slices.Chunk(runs, 2) {
		before, after := &pair[0].Folder.Summary, &pair[1].Folder.Summary
		outageSecBefore += stalledSec(before)
		outageSecAfter += stalledSec(after)
		if stalledSec(before) == 0 && stalledSec(after) >= minGatedOutageSec {
			newOutages++
		}
		if missesTargetOf(after, before) {
			newlyMissed++
		}
	}

	// A regression fails the gate only if every pair has it.
	decide := func(pairs int) Decision {
		if 2*pairs == len(runs) {
			return Fail
		}
		return Undecided
	}
	if outageSecAfter > (1+threshold)*outageSecBefore {
		add("outages", decide(newOutages), "outages lasted %.2f s in all, against %.2f s before", outageSecAfter, outageSecBefore)
	}
	if newlyMissed > 0 {
		add("slo", decide(newlyMissed), "%s missed a latency target that the baseline met", display.Plural(newlyMissed, "run"))
	}
	return list
}

// sumOperations adds up the counts of an operation in every second run, beginning with runs[first].
func sumOperations(runs []*Run, first int, op string) (sum result.Operation) {
	for i := first; i < len(runs); i += 2 {
		o := runs[i].Folder.Summary.Operations[op]
		sum.Count += o.Count
		sum.OK += o.OK
		sum.NotFound += o.NotFound
	}
	return sum
}

type share result.Share

func (s share) String() string { return display.Count(s.N) + " of " + display.Count(s.Total) }

// stalledSec returns the total length of the outages that affected clients, without the generator's own pauses.
func stalledSec(s *result.Summary) (sum float64) {
	if s.Outages == nil {
		return 0
	}
	for _, o := range s.Outages.List {
		if o.Failed+o.InDoubt+o.Stalled > 0 {
			sum += max(0, o.DurationSec-o.GeneratorPauseMS/1000)
		}
	}
	return sum
}

// missesTargetOf reports whether the candidate missed a latency target that the baseline met.
func missesTargetOf(candidate, baseline *result.Summary) bool {
	return slices.ContainsFunc(candidate.SLO, func(b result.LimitTest) bool {
		return b.Outcome == result.SLOMissed &&
			slices.ContainsFunc(baseline.SLO, func(a result.LimitTest) bool { return a.Limit == b.Limit && a.Outcome == result.SLOMet })
	})
}
