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
		var sums [2]result.Operation
		for i, r := range runs {
			sum, o := &sums[i%2], r.Folder.Summary.Operations[op]
			sum.Count, sum.OK, sum.NotFound = sum.Count+o.Count, sum.OK+o.OK, sum.NotFound+o.NotFound
		}
		if sums[1].Count == 0 && sums[0].Count > 0 {
			add(op+".misses", Undecided, "%s: the candidate has no such operations, against %s before", op, display.Count(sums[0].Count))
		}
		errors, misses := result.Gate{Threshold: threshold}.JudgeCounts(op, sums[0], sums[1])
		a, b := share{sums[0].Count - sums[0].OK, sums[0].Count}, share{sums[1].Count - sums[1].OK, sums[1].Count}
		add(op+".failures", errors.Decision, "%s: %v operations failed or are in doubt, against %v before", op, b, a)
		a, b = share{sums[0].NotFound, sums[0].OK}, share{sums[1].NotFound, sums[1].OK}
		add(op+".misses", misses.Decision, "%s: %v operations found no record, against %v before", op, b, a)
	}
	var outageSec [2]float64
	var newOutages, newlyMissed int
	for pair := range slices.Chunk(runs, 2) {
		a, b := &pair[0].Folder.Summary, &pair[1].Folder.Summary
		outageSec[0], outageSec[1] = outageSec[0]+stalledSec(a), outageSec[1]+stalledSec(b)
		if stalledSec(a) == 0 && stalledSec(b) >= minGatedOutageSec {
			newOutages++
		}
		if missesTargetOf(b, a) {
			newlyMissed++
		}
	}
	// A regression fails the gate if every pair has it.
	inAllPairs := func(n int) Decision { return map[bool]Decision{true: Fail, false: Undecided}[2*n == len(runs)] }
	if outageSec[1] > (1+threshold)*outageSec[0] {
		add("outages", inAllPairs(newOutages), "outages lasted %.2f s in all, against %.2f s before", outageSec[1], outageSec[0])
	}
	if newlyMissed > 0 {
		add("slo", inAllPairs(newlyMissed), "%s missed a latency target that the baseline met", display.Plural(newlyMissed, "run"))
	}
	return list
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
