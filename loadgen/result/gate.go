package result

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"
)

// Decision is the result of a regression gate.
type Decision string

// A gate passes if the change is shown to be within the threshold, and fails if it is shown to exceed it.
const (
	GatePass      Decision = "pass"
	GateFail      Decision = "fail"
	GateUndecided Decision = "undecided"
	// GateSkipped is the Decision of a metric that the gate does not cover.
	GateSkipped Decision = ""
)

// AllOps takes the place of an operation's name in a result for all kinds of operations together.
const AllOps = ""

// The groups of metrics that a Gate can evaluate.
const (
	GateThroughput = "throughput"
	GateP50        = "p50"
	GateTails      = "tails"
	GateErrors     = "errors"
	// GateMisses is the share of operations that found no record. It always counts, because a miss costs less than a hit.
	GateMisses = "misses"
)

// GateOutages and GateSLO are metrics that a comparison lists only if they do not pass.
const GateOutages, GateSLO = "outages", "slo"

// InfiniteUS is the latency that stands for a failed operation in a Change.
const InfiniteUS = 60e6

// GatedPercentiles maps the percentiles that a Gate evaluates to their Change.Metric. All but the p50 are tails.
var GatedPercentiles = map[float64]string{0.5: GateP50, 0.9: "p90", 0.99: GateTails, 0.999: "p99.9"}

const (
	// These constants decide on a share of errors or misses. The share fails if its count is more than
	// significantZ standard errors above the count that the threshold allows. A smaller rise of the errors
	// is undecided if it exceeds both chanceZ standard errors and shareTolerance, which is a fraction of
	// all operations. Any other rise passes.
	chanceZ, significantZ = 2, 3
	shareTolerance        = 0.001
	// minSuspectRise is the relative rise from which a p99.9 can be suspect without a confidence interval that shows it.
	minSuspectRise = 1.0
	// minFailingOutageSec is the length from which a new outage in every pair fails the gate.
	minFailingOutageSec = 1
	// maxLoneStallSec is the length from which even one stall counts. It is the default timeout of an operation.
	maxLoneStallSec = 2
)

// GateMetrics lists the groups of metrics that a user can select.
var GateMetrics = []string{GateThroughput, GateP50, GateTails, GateErrors}

// Gate is the rule that decides whether a candidate is slower than a baseline, for live targets and for saved results.
type Gate struct {
	Threshold float64  // the largest relative regression that passes
	Metrics   []string // the groups that count; nil means all
}

// Covers reports whether the gate evaluates a group of metrics.
func (g Gate) Covers(group string) bool {
	return g.Metrics == nil || group == GateMisses || slices.Contains(g.Metrics, group)
}

// Evidence is the input of a comparison. Its source estimates the changes, because their intervals depend on the way in
// which the two targets were sampled.
type Evidence struct {
	Pairs      [][2]Tally // the runs or slices, each with the baseline first
	Throughput Change
	// Latency estimates the change of the percentile p of the successful operations of one kind, or of all kinds if op is
	// AllOps. It returns false if there are too few for an interval, but still sets the measured values.
	Latency func(op string, p float64) (Change, bool)
}

// Tally holds the events of a run or a slice that percentiles can hide.
type Tally struct {
	Operations map[string]Operation // only Count, OK and NotFound are used
	LongestUS  []float64            // the longest response time of a success in each slice, or in each block of a run's seconds
	StallsSec  []float64            // the length of each stall, other than a LoneStall
	SLO        []LimitTest
}

// Compare returns the change of every metric, with a decision on those that the gate covers. The throughput comes first.
func (g Gate) Compare(e Evidence) []Change {
	e.Throughput.Metric = GateThroughput
	list := []Change{g.Judge(e.Throughput)}

	totals := sumOperations(e.Pairs)
	for _, op := range slices.Sorted(maps.Keys(totals)) {
		a, b := totals[op][0], totals[op][1]
		errors := g.judgeShare(GateErrors, op, share{a.Count - a.OK, a.Count}, share{b.Count - b.OK, b.Count})
		misses := g.judgeShare(GateMisses, op, share{a.NotFound, a.OK}, share{b.NotFound, b.OK})

		// If there is only one kind of operation, its latencies would repeat those of AllOps.
		isOnlyKind := op != AllOps && a.Count == totals[AllOps][0].Count
		if !isOnlyKind {
			list = append(list, g.judgeLatencies(e, errors)...)
		}
		if !g.Covers(GateErrors) {
			errors.Decision = GateSkipped
		}
		if op == AllOps || errors.Baseline+errors.Candidate > 0 {
			list = append(list, errors)
		}

		switch {
		case op == AllOps: // misses are listed only for each kind
		case b.Count == 0:
			misses.Decision = GateUndecided
			misses.Note = fmt.Sprintf("the candidate has no such operations, against %d before", a.Count)
			list = append(list, misses)
		case a.NotFound+b.NotFound > 0:
			list = append(list, misses)
		}
	}
	return slices.Concat(list, g.judgeOutages(e.Pairs), g.judgeSLO(e.Pairs))
}

// sumOperations returns both sides' counts for each kind of operation that occurred, and under AllOps for all kinds.
func sumOperations(pairs [][2]Tally) map[string][2]Operation {
	totals := map[string][2]Operation{AllOps: {}}
	add := func(name string, side int, op Operation) {
		sum := totals[name]
		sum[side].Count += op.Count
		sum[side].OK += op.OK
		sum[side].NotFound += op.NotFound
		if op.Count > 0 {
			totals[name] = sum
		}
	}
	for _, pair := range pairs {
		for side, tally := range pair {
			for name, op := range tally.Operations {
				add(name, side, op)
				add(AllOps, side, op)
			}
		}
	}
	return totals
}

// judgeLatencies decides on the percentiles of the operation that has the given errors.
func (g Gate) judgeLatencies(e Evidence, errors Change) (list []Change) {
	for _, p := range slices.Sorted(maps.Keys(GatedPercentiles)) {
		c, isMeasured := e.Latency(errors.Op, p)
		isSuspect := p == 0.999 && errors.Op == AllOps && g.hasRecurringSlowOps(e, c)
		if !isMeasured && !isSuspect {
			// A pass needs the p50 of each operation, and at least one tail.
			isRequired := p == 0.5 || (p == 0.9 && errors.Op == AllOps)
			if !isRequired {
				continue
			}
			c = Change{Note: "too few operations; measure longer"}
		}
		c.Metric = GatedPercentiles[p]
		c.Op = errors.Op
		c = g.Judge(c)

		isProven := isMeasured && c.Decision == GateFail
		if isSuspect && !isProven && c.Decision != GateSkipped {
			c.Decision = GateUndecided
			c.Note = fmt.Sprintf("it is %.1f times the baseline's, but there are too few operations to be sure; measure longer",
				c.Candidate/c.Baseline)
		}

		// Failed operations count as infinitely slow only if they have become more frequent. They reach the percentile p
		// if their share exceeds 1-p.
		if c.Decision != GateSkipped && errors.Decision == GateFail && errors.Candidate > 1-p {
			c.Decision = GateFail
			c.Candidate = InfiniteUS
			c.Note = "it is infinite, because it includes failed operations"
		}
		list = append(list, c)
	}
	return list
}

// hasRecurringSlowOps reports whether the candidate's tail c is much higher than the baseline's, and such slow operations
// occur in more of its slices than chance explains. Unlike an interval of the percentile, this test needs only a few slow
// operations. It counts slices, because one stall delays many operations.
func (g Gate) hasRecurringSlowOps(e Evidence, c Change) bool {
	limitUS := (1 + max(g.Threshold, minSuspectRise)) * c.Baseline
	var slow [2]share
	for _, pair := range e.Pairs {
		for side, tally := range pair {
			for _, us := range tally.LongestUS {
				slow[side].total++
				if us > limitUS {
					slow[side].n++
				}
			}
		}
	}
	return c.Candidate > limitUS && (Gate{}).judgeShare(GateTails, AllOps, slow[0], slow[1]).Decision != GatePass
}

// Judge adds the decision to the change of a throughput or a latency. A change with a Note is undecided.
//
// The change fails if its whole interval is beyond the threshold, and passes if the whole interval is within it. A tail
// varies too much for that. It passes if its measured rise is within the threshold or within its Noise.
func (g Gate) Judge(c Change) Change {
	group := c.Metric
	low, high := c.Low, c.High
	tolerance := g.Threshold
	switch c.Metric {
	case GateP50: // its interval applies as it is
	case GateThroughput: // the time per operation rises when the rate falls
		low, high = 1/(1+c.High)-1, 1/(1+c.Low)-1
	default: // a tail
		group = GateTails
		high = c.Change
		tolerance = max(tolerance, c.Noise)
	}

	c.Decision = GateUndecided
	switch {
	case !g.Covers(group):
		c.Decision = GateSkipped
	case c.Note != "": // the note says why it stays undecided
	case low > tolerance:
		c.Decision = GateFail
	case high <= tolerance:
		c.Decision = GatePass
	}
	return c
}

// share is a fraction: n events out of total.
type share struct{ n, total int64 }

func (s share) fraction() float64 { return float64(s.n) / float64(max(s.total, 1)) }

// judgeShare decides whether the share b of errors or misses exceeds the share a by more than the threshold. It uses a
// binomial test: if b is exactly the threshold above a, each of the events belongs to b with a known probability.
func (g Gate) judgeShare(metric, op string, a, b share) Change {
	c := Change{Metric: metric, Op: op, Baseline: a.fraction(), Candidate: b.fraction(), Decision: GatePass,
		Note: fmt.Sprintf("%d in %d operations, against %d in %d before", b.n, b.total, a.n, a.total)}

	weightOfB := (1 + g.Threshold) * float64(b.total)
	p := weightOfB / (weightOfB + float64(a.total)) // the probability that an event belongs to b
	expectedInB := float64(a.n+b.n) * p
	z := (float64(b.n) - expectedInB) / math.Sqrt(expectedInB*(1-p)) // the excess, in standard errors

	switch {
	case z > significantZ:
		c.Decision = GateFail
	case metric == GateMisses: // inserts and deletes normally cause a few more misses
	case z > chanceZ && c.Candidate-c.Baseline > shareTolerance:
		c.Decision = GateUndecided
		c.Note += "; measure longer to rule out chance"
	}
	return c
}

// LoneStall returns the index of a single stall that a comparison ignores, or -1 if there is none. Such a
// wait is shorter than maxLoneStallSec, and more than twice as long as any other wait. Any machine can
// stall once, so the wait says nothing about the target.
func LoneStall(waitsSec []float64) int {
	sorted := append([]float64{0, 0}, waitsSec...) // the zeros ensure two elements
	slices.Sort(sorted)
	longest, second := sorted[len(sorted)-1], sorted[len(sorted)-2]
	if longest >= maxLoneStallSec || longest <= 2*second {
		return -1
	}
	return slices.Index(waitsSec, longest)
}

// judgeOutages returns a change if the candidate stalled for longer than the baseline's own stalls can explain.
func (g Gate) judgeOutages(pairs [][2]Tally) []Change {
	c := Change{Metric: GateOutages, Decision: GateFail}
	baseline := []float64{0} // never empty, so that the longest can be omitted below
	for _, pair := range pairs {
		before, after := floats.Sum(pair[0].StallsSec), floats.Sum(pair[1].StallsSec)
		c.Baseline += before
		c.Candidate += after
		baseline = append(baseline, pair[0].StallsSec...)
		if before > 0 || after < minFailingOutageSec {
			c.Decision = GateUndecided
		}
	}

	// noise is the amount by which two sums of random stalls may differ by chance. The standard deviation
	// of one sum is about the root of the summed squares of its stalls, and that of a difference is √2
	// times as large. The longest stall is omitted, because one stall shows no variation.
	slices.Sort(baseline)
	noise := chanceZ * math.Sqrt2 * floats.Norm(baseline[:len(baseline)-1], 2)

	isCovered := g.Covers(GateTails) || (g.Covers(GateErrors) && c.Candidate >= minFailingOutageSec)
	if !isCovered || c.Candidate <= (1+g.Threshold)*c.Baseline+noise {
		return nil
	}
	c.Note = fmt.Sprintf("%.2f s in all, against %.2f s before", c.Candidate, c.Baseline)
	return []Change{c}
}

// judgeSLO returns a change if the candidate missed a latency limit that the baseline met. It fails if every pair agrees.
func (g Gate) judgeSLO(pairs [][2]Tally) []Change {
	missed := 0
	for _, pair := range pairs {
		isNewlyMissed := func(b LimitTest) bool {
			wasMet := slices.ContainsFunc(pair[0].SLO, func(a LimitTest) bool { return a.Limit == b.Limit && a.Outcome == SLOMet })
			return wasMet && b.Outcome == SLOMissed
		}
		if slices.ContainsFunc(pair[1].SLO, isNewlyMissed) {
			missed++
		}
	}
	if missed == 0 || !g.Covers(GateErrors) {
		return nil
	}

	c := Change{Metric: GateSLO, Decision: GateUndecided,
		Note: fmt.Sprintf("%d of %d runs missed a latency target that the baseline met", missed, len(pairs))}
	if missed == len(pairs) {
		c.Decision = GateFail
	}
	return []Change{c}
}

// Worse returns the worse of two decisions. It returns d if other is GateSkipped.
func (d Decision) Worse(other Decision) Decision {
	replacesPass := d == GatePass && other != GateSkipped
	if other == GateFail || replacesPass {
		return other
	}
	return d
}
