package result

import (
	"math"
	"slices"
)

// Decision is the result of a regression gate.
type Decision string

// A gate passes if the change is shown to be within the threshold, and fails if it is shown to exceed it.
const (
	GatePass      Decision = "pass"
	GateFail      Decision = "fail"
	GateUndecided Decision = "undecided"
)

// The groups of metrics that a Gate can evaluate.
const (
	GateThroughput = "throughput"
	GateP50        = "p50"
	GateTails      = "tails"
	GateErrors     = "errors"
	// GateMisses is the share of operations that found no record. It always counts, because a miss costs less than a hit.
	GateMisses = "misses"
)

// GateMetrics lists the groups of metrics that a user can select.
var GateMetrics = []string{GateThroughput, GateP50, GateTails, GateErrors}

// Gate is the rule that decides whether a candidate is slower than a baseline, for live targets and for saved runs.
type Gate struct {
	Threshold float64  // the largest relative regression that passes
	Metrics   []string // the groups that count; nil means all
}

// Covers reports whether the gate evaluates a group of metrics.
func (g Gate) Covers(group string) bool {
	return g.Metrics == nil || group == GateMisses || slices.Contains(g.Metrics, group)
}

// Judge decides on the change of a throughput or a latency. It returns "" if the gate does not cover the metric.
//
// The change fails if its whole interval is beyond the threshold, and passes if the whole interval is within it. A tail
// varies too much for that. It passes if its measured rise is within the threshold or within noise, which is its relative
// variation between unchanged runs.
func (g Gate) Judge(c Change, noise float64) Decision {
	low, high, tolerance := c.Low, c.High, g.Threshold
	switch c.Metric {
	case GateThroughput: // the time per operation rises when the rate falls
		low, high = 1/(1+c.High)-1, 1/(1+c.Low)-1
	case GateTails:
		high, tolerance = c.Change, max(tolerance, noise)
	}

	switch {
	case !g.Covers(c.Metric):
		return ""
	case low > tolerance:
		return GateFail
	case high <= tolerance:
		return GatePass
	}
	return GateUndecided
}

// JudgeCounts decides on the errors and the misses of one kind of operation, from its Count, OK and NotFound.
func (g Gate) JudgeCounts(op string, a, b Operation) (errors, misses Change) {
	judge := func(metric string, a, b Share) Change {
		c := Change{Metric: metric, Op: op, Baseline: a.fraction(), Candidate: b.fraction()}
		if g.Covers(metric) {
			c.Decision = g.decideShare(a, b)
		}
		return c
	}
	errors = judge(GateErrors, Share{a.Count - a.OK, a.Count}, Share{b.Count - b.OK, b.Count})
	misses = judge(GateMisses, Share{a.NotFound, a.OK}, Share{b.NotFound, b.OK})
	if misses.Decision == GateUndecided { // inserts and deletes normally cause a few more misses
		misses.Decision = GatePass
	}
	return errors, misses
}

// Share is a fraction: N events out of Total.
type Share struct{ N, Total int64 }

func (s Share) fraction() float64 { return float64(s.N) / float64(max(s.Total, 1)) }

// decideShare evaluates whether the share b exceeds the share a by more than the threshold. It uses a binomial test: if
// b is exactly the threshold above a, each of the a.N+b.N events belongs to b with a known probability.
func (g Gate) decideShare(a, b Share) Decision {
	const criticalZ = 3 // the number of standard errors from which a count has risen significantly
	weight := (1 + g.Threshold) * float64(b.Total)
	p, n := weight/(weight+float64(a.Total)), float64(a.N+b.N)
	switch excess := float64(b.N) - n*p; {
	case excess > criticalZ*math.Sqrt(n*p*(1-p)):
		return GateFail
	case excess > 0:
		return GateUndecided
	}
	return GatePass
}

// Worse returns the worse of two decisions. It ignores an empty other.
func (d Decision) Worse(other Decision) Decision {
	if other == GateFail || d == GatePass && other != "" {
		return other
	}
	return d
}
