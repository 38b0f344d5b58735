package rounds

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"gonum.org/v1/gonum/stat"
	"gonum.org/v1/gonum/stat/distuv"

	"headroom/loadgen/result"
)

const (
	// The gate is evaluated after minPairs pairs, whenever their number has doubled, at minTimeToPass and at the end.
	// pairConfidence is the level of each interval, which is high because of these repeated tests.
	minPairs       = 40
	maxPairs       = 20_000
	pairConfidence = 0.99
	// minTimeToPass is the least time for a pass before the end of the budget. Each server is under load for a third of
	// it, which is enough to see stalls that are a few seconds apart.
	minTimeToPass = 35 * time.Second
)

// PairConfig configures RunPairs.
type PairConfig struct {
	Gate   result.Gate
	Load   float64       // as in Step
	Budget time.Duration // the time after which no further pair starts, except that outlierDivisor pairs always run
	// OnPair is called before each pair, unless it is nil.
	OnPair func(pair int)
}

// RunPairs measures a baseline and a candidate in pairs of slices, and adds the samples to them. The slices of a pair
// share the machine's drift, which cancels in their ratio. The pairs end when the gate has decided or the budget is spent.
// After an error it returns the changes so far, if there are enough pairs.
func RunPairs(cfg PairConfig, series *[2]Series, measure MeasureFunc) ([]result.Change, error) {
	var spent time.Duration
	for pair, nextTest := 0, minPairs; ; pair++ {
		if cfg.OnPair != nil {
			cfg.OnPair(pair)
		}
		wasTooEarly := spent < minTimeToPass

		var samples [2]Sample
		for n := range series {
			i, step := (n+pair)%2, Step{Round: pair, Load: cfg.Load} // each goes first in every other pair
			sample, err := measure(i, step)
			if err != nil {
				return evaluatePairs(cfg, series), err
			}
			sample.Step = step
			samples[i] = sample
			spent += sample.Elapsed
		}
		if pair == 0 { // it warms up the servers
			continue
		}
		for i := range series {
			series[i].Samples = append(series[i].Samples, samples[i])
		}

		mayPass := spent >= minTimeToPass
		isOverBudget := pair >= outlierDivisor && spent >= cfg.Budget
		switch {
		case isOverBudget || pair == maxPairs:
			return evaluatePairs(cfg, series), nil
		case pair == nextTest:
			nextTest *= 2
		case pair < minPairs || !wasTooEarly || !mayPass:
			continue
		}

		list := evaluatePairs(cfg, series)
		decision := result.WorstDecision(list)
		if hasPassed := decision == result.GatePass && mayPass; hasPassed || decision == result.GateFail {
			return list, nil
		}
	}
}

// evaluatePairs returns the change of each metric, overall and for each kind of operation, with the gate's decision on
// those that it covers.
func evaluatePairs(cfg PairConfig, series *[2]Series) []result.Change {
	if len(series[0].Samples) < 2 {
		return []result.Change{}
	}

	g := cfg.Gate
	timed, isDisturbed := withoutPausedPairs(series)
	rate, _ := changeOf(result.GateThroughput, timed, func(s *Sample) float64 { return s.OpsPerSec })
	rate.Decision = g.Judge(rate, 0)
	p50, p99, noise, isBounded := latencyChanges(timed)
	p50.Decision, p99.Decision = g.Judge(p50, 0), g.Judge(p99, noise)
	if p99.Decision != "" && (isDisturbed || !isBounded) {
		p99.Decision = result.GateUndecided
	}
	errors, _ := g.JudgeCounts("", sumCounts(series[0].Samples), sumCounts(series[1].Samples))
	list := []result.Change{rate, p50, p99, errors}

	kinds := map[string]bool{}
	for _, s := range slices.Concat(series[0].Samples, series[1].Samples) {
		for op := range s.ByOp {
			kinds[op] = true
		}
	}
	for _, op := range slices.Sorted(maps.Keys(kinds)) {
		errors, misses := g.JudgeCounts(op, sumCounts(samplesOf(op, series[0].Samples)), sumCounts(samplesOf(op, series[1].Samples)))
		if len(kinds) > 1 { // otherwise the overall results are those of the operation
			list = append(list, operationLatencies(g, op, timed, isDisturbed)...)
		}
		if len(kinds) > 1 && errors.Baseline+errors.Candidate > 0 {
			list = append(list, errors)
		}
		if misses.Baseline+misses.Candidate > 0 {
			list = append(list, misses)
		}
	}
	return list
}

// operationLatencies returns the change of one operation's p50, and of its p99 if it has enough samples.
func operationLatencies(g result.Gate, op string, series *[2]Series, isDisturbed bool) []result.Change {
	var kept [2]Series // the pairs in which both targets got the operation
	b := samplesOf(op, series[1].Samples)
	for i, a := range samplesOf(op, series[0].Samples) {
		if a.Operations > 0 && b[i].Operations > 0 {
			kept[0].Samples = append(kept[0].Samples, a)
			kept[1].Samples = append(kept[1].Samples, b[i])
		}
	}
	if len(kept[0].Samples) < 2 {
		p50 := result.Change{Metric: result.GateP50, Op: op}
		if g.Covers(result.GateP50) {
			p50.Decision = result.GateUndecided
		}
		return []result.Change{p50}
	}

	p50, p99, noise, isBounded := latencyChanges(&kept)
	p50.Op, p50.Decision = op, g.Judge(p50, 0)
	if !isBounded || isDisturbed {
		return []result.Change{p50}
	}
	// The overall p99 objects to rare stalls. With the fewer samples of one operation, only a significant rise counts.
	p99.Op, p99.Decision = op, g.Judge(p99, max(noise, p99.Margin()))
	return []result.Change{p50, p99}
}

// latencyChanges returns the changes of the p50 and the p99, the variation of the p99 between slices, and whether there
// are enough operations for a p99.
func latencyChanges(series *[2]Series) (p50, p99 result.Change, noise float64, isBounded bool) {
	latency := func(us *float64) float64 { return *cmp.Or(us, new(infiniteUS)) }
	p50, _ = changeOf(result.GateP50, series, func(s *Sample) float64 { return latency(s.All.P50US) })
	_, noise = changeOf(result.GateTails, series, func(s *Sample) float64 { return latency(s.All.P99US) })
	p99, isBounded = tailChange(series)
	return p50, p99, noise, isBounded
}

// samplesOf returns each sample's part for one kind of operation.
func samplesOf(op string, samples []Sample) (list []Sample) {
	for _, s := range samples {
		part := s.ByOp[op]
		part.Step = s.Step
		list = append(list, part)
	}
	return list
}

func sumCounts(samples []Sample) (sum result.Operation) {
	for _, s := range samples {
		sum.Count += s.Operations
		sum.OK += s.Operations - s.Failures
		sum.NotFound += s.Misses
	}
	return sum
}

// withoutPausedPairs returns the pairs in which the generator was not paused. If they are not the majority, it returns all
// pairs, and true.
func withoutPausedPairs(series *[2]Series) (_ *[2]Series, isDisturbed bool) {
	var kept [2]Series
	for i, a := range series[0].Samples {
		if b := series[1].Samples[i]; !a.GeneratorPaused && !b.GeneratorPaused {
			kept[0].Samples = append(kept[0].Samples, a)
			kept[1].Samples = append(kept[1].Samples, b)
		}
	}
	if 2*len(kept[0].Samples) <= len(series[0].Samples) {
		return series, true
	}
	return &kept, false
}

// changeOf returns the winsorized geometric mean of the pairs' ratios, with Tukey and McLaughlin's interval. noise is the
// relative standard deviation of one slice.
func changeOf(metric string, series *[2]Series, value func(*Sample) float64) (_ result.Change, noise float64) {
	var baseline, ratios []float64
	for i := range series[0].Samples {
		a, b := max(value(&series[0].Samples[i]), 1), max(value(&series[1].Samples[i]), 1) // a slice may have no success
		baseline, ratios = append(baseline, a), append(ratios, b/a)
	}
	n, k := float64(len(ratios)), len(ratios)/outlierDivisor
	mean, sd := stat.MeanStdDev(winsorizedLogs(ratios, k), nil)
	sd /= 1 - 2*float64(k)/n
	margin := distuv.StudentsT{Sigma: 1, Nu: n - 2*float64(k) - 1}.Quantile((1+pairConfidence)/2) * sd / math.Sqrt(n)
	a := robustEstimate(baseline).Value
	return result.Change{Metric: metric, Baseline: a, Candidate: a * math.Exp(mean),
		Change: math.Expm1(mean), Low: math.Expm1(mean - margin), High: math.Expm1(mean + margin)}, math.Expm1(sd / math.Sqrt2)
}
