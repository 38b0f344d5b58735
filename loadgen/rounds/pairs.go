package rounds

import (
	"math"
	"time"

	"gonum.org/v1/gonum/stat"
	"gonum.org/v1/gonum/stat/distuv"

	"headroom/loadgen/result"
)

const (
	// The gate is evaluated after minPairs pairs, whenever their number has doubled, and at the end. pairConfidence is the
	// level of each interval, which is high because of these repeated tests.
	minPairs       = 40
	maxPairs       = 20_000
	pairConfidence = 0.99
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
func RunPairs(cfg PairConfig, series *[2]Series, measure MeasureFunc) ([]result.Change, error) {
	var spent time.Duration
	for pair, nextTest := 0, minPairs; ; pair++ {
		if cfg.OnPair != nil {
			cfg.OnPair(pair)
		}
		for n := range series {
			i, step := (n+pair)%2, Step{Round: pair, Load: cfg.Load} // each goes first in every other pair
			sample, err := measure(i, step)
			if err != nil {
				return nil, err
			}
			if sample.Step, spent = step, spent+sample.Elapsed; pair > 0 { // pair 0 warms up the servers
				series[i].Samples = append(series[i].Samples, sample)
			}
		}
		isLast := pair >= outlierDivisor && spent >= cfg.Budget || pair == maxPairs
		if pair < nextTest && !isLast {
			continue
		}
		nextTest *= 2
		if list := evaluatePairs(cfg.Gate, series); isLast || result.WorstDecision(list) != result.GateUndecided {
			return list, nil
		}
	}
}

// evaluatePairs returns the change of each metric, with the gate's decision on those that it covers.
func evaluatePairs(g result.Gate, series *[2]Series) []result.Change {
	latency := func(us *float64) float64 {
		if us == nil {
			return infiniteUS
		}
		return *us
	}
	rate, _ := changeOf(result.GateThroughput, series, func(s *Sample) float64 { return s.OpsPerSec })
	rate.Decision = g.Decide(1/(1+rate.High)-1, 1/(1+rate.Low)-1) // the time per operation rises when the rate falls
	p50, _ := changeOf(result.GateP50, series, func(s *Sample) float64 { return latency(s.All.P50US) })
	p50.Decision = g.Decide(p50.Low, p50.High)
	p99, noise := changeOf(result.GateTails, series, func(s *Sample) float64 { return latency(s.All.P99US) })
	p99.Decision = g.DecideTail(p99.Low, noise)
	var failures [2]result.Share
	for i := range series {
		for _, s := range series[i].Samples {
			failures[i].N, failures[i].Total = failures[i].N+s.Failures, failures[i].Total+s.Operations
		}
	}
	share := func(s result.Share) float64 { return float64(s.N) / float64(max(s.Total, 1)) }
	list := []result.Change{rate, p50, p99,
		{Metric: result.GateErrors, Baseline: share(failures[0]), Candidate: share(failures[1]),
			Decision: g.DecideShare(failures[0], failures[1])}}
	for i := range list {
		if !g.Covers(list[i].Metric) {
			list[i].Decision = ""
		}
	}
	return list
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
