package diff

import (
	"fmt"
	"math"
	"slices"

	"headroom/loadgen/outage"
	"headroom/loadgen/result"
	"headroom/workloads/display"
)

const (
	// rateTolerance is the share by which two offered rates may differ and count as equal.
	rateTolerance = 0.01
	// rateToleranceSigmas is the additional tolerance, in standard errors of the number of Poisson arrivals.
	rateToleranceSigmas = 5
)

// checkValidity evaluates the runs themselves. An invalid run on either side fails the gate, and a run
// that was cut short, before its audit was complete, cannot pass it. Nor can a candidate whose failover drill did not pass.
func (r *Result) checkValidity() (list []Evaluation) {
	for i, x := range r.allRuns {
		if slices.ContainsFunc(r.allRuns[:i], func(y *Run) bool { return x.Name == y.Name }) {
			continue
		}
		s := x.Folder.Summary
		s.Verdicts = slices.DeleteFunc(slices.Clone(s.Verdicts), blamesRig) // see findDoubt
		isBaseline := i == 0 || (r.Options.Pairs && i%2 == 0)
		decision, reason := s.Conclude()

		if v := s.InvalidatingVerdict(); v != nil {
			list = append(list, Evaluation{
				Of:       "validity",
				Run:      x.Name,
				Decision: Fail,
				Text:     fmt.Sprintf("%s is an invalid run (%s): %s", x.Name, result.RuleName(v.Rule), v.Text),
			})
		} else if s.Interrupted {
			list = append(list, Evaluation{
				Of:       "validity",
				Run:      x.Name,
				Decision: Undecided,
				Text:     x.Name + " was interrupted: repeat the run",
			})
		} else if reason != nil && !isBaseline && outage.HasProofs(s.Verdicts) {
			list = append(list, Evaluation{Of: "validity", Run: x.Name, Decision: decision, Text: x.Name + " did not pass its drill: " + reason.Text})
		}
	}
	return list
}

// blamesRig reports whether v warns that a run measured the test rig rather than the target.
func blamesRig(v result.Verdict) bool {
	return v.Level != result.Info && slices.Contains([]result.Rule{result.RuleGeneratorLimited, result.RuleRelayLimited}, v.Rule)
}

// findDoubt returns a warning if the test rig may have affected the metric c in one of the runs, and otherwise "". A
// warning makes the gate leave c undecided. runs alternates between baseline and candidate.
func findDoubt(runs []*Run, c result.Change) string {
	for i, r := range runs {
		s := &r.Folder.Summary
		isBaseline := i%2 == 0
		isThroughput := c.Metric == result.GateThroughput

		// The generator may have caused errors if it shed operations, or paused for half of the deadline or more.
		health := s.Generator.Health
		hadLongPause := health != nil && 2*float64(health.LongestPause.Milliseconds()) >= s.Generator.DeadlineMS
		mayHaveCausedErrors := s.Generator.Shed > 0 || hadLongPause

		switch {
		case r.knee != nil: // the search has repeated its disturbed probes
			continue
		case c.Metric == result.GateMisses, c.Metric == result.GateErrors && !mayHaveCausedErrors:
			continue
		case isThroughput && c.Decision == Fail && isBaseline: // the baseline can only have been faster still
			continue
		case isThroughput && r.limitedBy != "":
			return fmt.Sprintf("%s is only a lower bound, because the %s was the limit", r.Name, r.limitedBy)
		}

		if n := slices.IndexFunc(s.Verdicts, blamesRig); n >= 0 {
			return fmt.Sprintf("%s is doubtful: %s", r.Name, s.Verdicts[n].Text)
		}
	}
	return ""
}

// sameRun reports whether a and b are one measurement, even if they are in different folders.
func sameRun(a, b *Run) bool {
	x, y := &a.Folder.Summary, &b.Folder.Summary
	if x.ID != y.ID || !x.Started.Equal(y.Started) {
		return false
	}
	qa, _ := latencyQuantiles(a.All)
	qb, _ := latencyQuantiles(b.All)
	return slices.Equal(qa, qb)
}

// independentPairs drops each pair that shares a run with an earlier kept pair. It returns the runs of the kept pairs,
// and the number of dropped pairs.
func independentPairs(runs []*Run) (kept []*Run, repeated int) {
	for pair := range slices.Chunk(runs, 2) {
		if slices.ContainsFunc(kept, func(x *Run) bool { return sameRun(x, pair[0]) || sameRun(x, pair[1]) }) {
			repeated++
			continue
		}
		kept = append(kept, pair...)
	}
	return kept, repeated
}

// whyConfounded explains why comparing a and b can neither show nor rule out a regression. It returns "" if the
// comparison is meaningful.
func whyConfounded(a, b *Run) string {
	x, y := &a.Folder.Summary, &b.Folder.Summary
	switch {
	case sameRun(a, b):
		return fmt.Sprintf("%s and %s are the same run", a.Name, b.Name)
	case a.knee != nil, a.isMaximum, a.isLightLoad: // see adaptToFigures
	case x.Loop == "closed" && x.Schedule != y.Schedule:
		return fmt.Sprintf("%s and %s ran different loads (%s; %s): repeat them with the same --connections, --pipeline and --think",
			a.Name, b.Name, x.Schedule, y.Schedule)
	case x.Loop != "closed" && !sameRate(x, y):
		return fmt.Sprintf("%s and %s were offered different rates (%s and %s ops/s): repeat them with the same --rate", a.Name, b.Name,
			display.Rate(x.OfferedOpsPerSec), display.Rate(y.OfferedOpsPerSec))
	}
	return ""
}

// sameRate reports whether two open loops offered the same mean rate. Runs with the same schedule
// differ by chance, and short runs differ more.
func sameRate(a, b *result.Summary) bool {
	allowed := rateTolerance * a.OfferedOpsPerSec
	if a.Schedule == b.Schedule {
		// The mean rate of Poisson arrivals has the variance rate/duration. The variances of the two runs add up.
		allowed += rateToleranceSigmas * math.Sqrt(a.OfferedOpsPerSec/a.DurationSec+b.OfferedOpsPerSec/b.DurationSec)
	}
	return math.Abs(a.OfferedOpsPerSec-b.OfferedOpsPerSec) <= allowed
}
