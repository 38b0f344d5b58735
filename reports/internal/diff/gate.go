package diff

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/loadgen/result"
	"headroom/workloads/display"
)

// Decision is the result of the regression gate.
type Decision = result.Decision

// The values of Decision.
const (
	Pass      = result.GatePass
	Fail      = result.GateFail
	Undecided = result.GateUndecided
)

// Evaluation is the gate's decision on one metric.
type Evaluation struct {
	Of       string // the metric, such as "p99", "get.p99", "get.failures", "throughput", "validity" or "load"
	Run      string // name of the evaluated run
	Decision Decision
	Text     string
	// Width is the width of the interval, if that is why the metric is undecided.
	Width float64
}

// Gate applies the regression gate. It checks that each run is valid. For each candidate, it evaluates the throughput,
// Comparison.Regressions, and the gatedQuantiles overall and per operation. The overall decision is the worst of these, or
// Undecided if there is no candidate.
func (r *Result) Gate() (Decision, []Evaluation) {
	list := r.checkValidity()
	for _, s := range r.Shifts {
		if s.Confounded != "" {
			list = append(list, Evaluation{Of: "load", Run: s.B, Decision: Undecided, Text: s.Confounded})
			continue
		}
		g := r.Options.gate()
		list = append(list, evaluateLatency(s, g)...)
		if g.Covers(result.GateThroughput) {
			list = append(list, evaluateMetric(s, s.Rate, "throughput", g))
		}
		for _, op := range s.Ops {
			list = append(list, evaluateLatency(op, g)...)
		}
		for _, j := range s.Regressions {
			if _, metric, _ := strings.Cut(j.Of, "."); g.Covers(result.GateErrors) || metric == result.GateMisses {
				list = append(list, j)
			}
		}
	}
	whole := Pass
	for _, j := range list {
		whole = whole.Worse(j.Decision)
	}
	if len(r.Shifts) == 0 {
		whole = whole.Worse(Undecided)
	}
	return whole, list
}

// evaluateLatency evaluates the gated percentiles that have enough samples. Without any, the result is undecided.
func evaluateLatency(s Comparison, g result.Gate) (list []Evaluation) {
	prefix := ""
	if s.Op != "" {
		prefix = s.Op + "."
	}
	for _, d := range s.Points {
		if slices.Contains(gatedQuantiles, d.P) && d.Supported && g.Covers(metricGroup(d.P)) {
			list = append(list, evaluateMetric(s, d, prefix+display.PercentileName(d.P), g))
		}
	}
	if len(list) == 0 && (g.Covers(result.GateP50) || g.Covers(result.GateTails)) {
		text := "no percentile has enough samples in both runs: measure longer"
		if s.Op != "" {
			text = s.Op + ": " + text
		}
		return []Evaluation{{Of: prefix + "latency", Run: s.B, Decision: Undecided, Text: text}}
	}
	return list
}

// metricGroup returns the gate's group of the percentile p. Zero stands for the throughput.
func metricGroup(p float64) string {
	switch {
	case p == 0:
		return result.GateThroughput
	case p > 0.5:
		return result.GateTails
	}
	return result.GateP50
}

// inverseChange converts the relative change from A to B into the relative change from B to A.
func inverseChange(c float64) float64 { return 1/(1+c) - 1 }

// evaluateMetric evaluates one metric, which is a latency percentile or the throughput. The text quotes the
// change as measured, although a decrease is the regression for throughput.
func evaluateMetric(s Comparison, d Difference, of string, g result.Gate) Evaluation {
	j, threshold := Evaluation{Of: of, Run: s.B}, g.Threshold
	changed := fmt.Sprintf("%s (%s to %s)", display.Change(d.Change), display.Change(d.ChangeLo), display.Change(d.ChangeHi))
	c := result.Change{Metric: metricGroup(d.P), Change: d.Change, Low: d.ChangeLo, High: d.ChangeHi}
	if d.P == 0 { // invert the throughput, so that a regression is positive below
		d.Change, d.ChangeLo, d.ChangeHi = inverseChange(d.Change), inverseChange(d.ChangeHi), inverseChange(d.ChangeLo)
	}
	width := (1+d.ChangeHi)/(1+d.ChangeLo) - 1
	switch decision := g.Judge(c, c.Margin()); {
	case math.IsInf(d.B, 1) && !math.IsInf(d.A, 1):
		j.Decision, j.Text = Fail, fmt.Sprintf("%s of %s is infinite: it includes failed operations", of, s.B)
	case !d.HasInterval() && s.Why != "": // the same text for every metric, so that a report states it once
		j.Decision, j.Text = Undecided, "no metric has an interval: "+s.Why
	case !d.HasInterval():
		j.Decision, j.Text = Undecided, fmt.Sprintf("%s: no interval, %s", of, whyNoInterval(d))
	case decision == Pass && d.ChangeHi > threshold:
		j.Decision, j.Text = Pass, fmt.Sprintf("%s is within its noise: it changed by %s", of, changed)
	case decision == Fail:
		j.Decision, j.Text = Fail, fmt.Sprintf("%s changed by %s, worse than the %s allowed",
			of, changed, display.MeasuredPercent(threshold))
	case decision == Pass:
		j.Decision, j.Text = Pass, fmt.Sprintf("%s is worse by no more than %s: it changed by %s",
			of, display.MeasuredPercent(threshold), changed)
	default:
		j.Width = width
		j.Decision, j.Text = Undecided, fmt.Sprintf("%s changed by %s: the interval is too wide to decide against %s; %s",
			of, changed, display.MeasuredPercent(threshold), morePairsAdvice(s, d, threshold))
	}
	return j
}

func whyNoInterval(d Difference) string {
	if math.IsInf(d.A, 1) || math.IsInf(d.B, 1) {
		return "it includes failed operations"
	}
	return "too few samples, or it includes failed operations"
}

// maxSuggestedPairs is the largest number of additional pairs that is worth suggesting.
const maxSuggestedPairs = 100

// morePairsAdvice advises how many additional pairs would allow a decision. The width of the interval shrinks
// with the square root of the number of pairs.
func morePairsAdvice(s Comparison, d Difference, threshold float64) string {
	if s.Pairs == 0 {
		return fmt.Sprintf("use 'headroom-loadgen compare' on the live targets, or interleaved pairs (--pairs, at least %d)", minPairs)
	}
	half := (math.Log1p(d.ChangeHi) - math.Log1p(d.ChangeLo)) / 2
	margin := math.Abs(math.Log1p(threshold) - math.Log1p(d.Change))
	if margin < half/math.Sqrt(1+maxSuggestedPairs/float64(s.Pairs)) {
		return fmt.Sprintf("more than %d additional pairs would be needed: measure longer, on a quieter machine, or choose another threshold", maxSuggestedPairs)
	}
	n := int(math.Ceil(float64(s.Pairs)*half*half/(margin*margin))) - s.Pairs
	return "a decision needs about " + display.Plural(int64(max(n, 1)), "more pair")
}
