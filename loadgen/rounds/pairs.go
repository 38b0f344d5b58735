package rounds

import (
	"cmp"
	"math"
	"slices"
	"time"

	"gonum.org/v1/gonum/stat"
	"gonum.org/v1/gonum/stat/distuv"

	"headroom/loadgen/result"
	"headroom/workloads/numeric"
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
	// minTimeForLoneStall is the least time in a target's slices which shows that a stall does not recur.
	minTimeForLoneStall = 10 * time.Second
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
	nextTest := minPairs
	for pair := 0; ; pair++ {
		if cfg.OnPair != nil {
			cfg.OnPair(pair)
		}
		wasTooEarly := spent < minTimeToPass

		var samples [2]Sample
		for turn := range series {
			side := (turn + pair) % 2 // each goes first in every other pair
			step := Step{Round: pair, Load: cfg.Load}
			sample, err := measure(side, step)
			if err != nil {
				return evaluatePairs(cfg, series), err
			}
			sample.Step = step
			samples[side] = sample
			spent += sample.Elapsed
		}
		if pair == 0 { // it warms up the servers
			continue
		}
		for side := range series {
			series[side].Samples = append(series[side].Samples, samples[side])
		}

		mayPass := spent >= minTimeToPass
		justReachedMinTime := wasTooEarly && mayPass

		// It takes outlierDivisor pairs before changeOf can treat one pair at each end as an outlier.
		isOverBudget := pair >= outlierDivisor && spent >= cfg.Budget
		switch {
		case isOverBudget || pair == maxPairs:
			return evaluatePairs(cfg, series), nil
		case pair == nextTest:
			nextTest *= 2
		case pair < minPairs || !justReachedMinTime:
			// Between the scheduled tests, only the pair that first reaches minTimeToPass causes an evaluation.
			continue
		}

		changes := evaluatePairs(cfg, series)
		decision := result.WorstDecision(changes)

		// After a stall, the rest of the budget shows whether it was the only one.
		hasStalled, _ := candidateStalledOnce(series)
		hasPassed := decision == result.GatePass && mayPass && !hasStalled
		if hasPassed || decision == result.GateFail {
			return changes, nil
		}
	}
}

// evaluatePairs applies the gate to the pairs so far.
func evaluatePairs(cfg PairConfig, series *[2]Series) []result.Change {
	if len(series[0].Samples) < 2 {
		return []result.Change{}
	}

	e := result.Evidence{Pairs: make([][2]result.Tally, len(series[0].Samples))}
	usable, isDisturbed := undisturbedPairs(series)
	for side := range series {
		for i, s := range series[side].Samples {
			e.Pairs[i][side].Operations = s.counts()
		}
		for i, s := range usable[side].Samples {
			e.Pairs[i][side].LongestUS = []float64{s.successes().Quantile(1)}
		}
		if !isDisturbed { // stalls are too rare to be paired, so only their sums count
			e.Pairs[0][side].StallsSec = stallsOf(usable[side].Samples)
		}
	}

	e.Throughput, _ = changeOf(usable, func(s *Sample) float64 { return s.OpsPerSec })
	e.Latency = func(op string, p float64) (result.Change, bool) {
		kept := successesOf(op, usable)
		if len(kept[0].Samples) < 2 {
			return result.Change{}, false
		}
		if p == 0.5 {
			c, _ := changeOf(kept, func(s *Sample) float64 { return *cmp.Or(s.All.P50US, new(infiniteUS)) })
			return c, true
		}

		c, isBounded := tailChange(kept, p)
		_, noise := changeOf(kept, func(s *Sample) float64 { return s.All.Histogram.Quantile(p) })
		c.Noise = max(c.Noise, noise)
		if isDisturbed || !isBounded {
			c.Note = "too few undisturbed operations; raise --budget, or use a quieter machine"
		}

		// Rare stalls count through the p99 of all operations. For the other tails, only a significant
		// rise counts.
		if op == result.AllOps && p == 0.99 {
			if hasStalled, within := candidateStalledOnce(series); hasStalled && within < minTimeForLoneStall {
				c.Note = "the candidate stalled once; raise --budget to see whether that recurs"
			}
			return c, true
		}
		c.Noise = max(c.Noise, c.Margin())
		return c, isBounded
	}
	return cfg.Gate.Compare(e)
}

func (s *Sample) counts() map[string]result.Operation {
	counts := map[string]result.Operation{}
	for op, part := range s.ByOp {
		counts[op] = result.Operation{Count: part.Operations, OK: part.Operations - part.Failures, NotFound: part.Misses}
	}
	return counts
}

// successes returns the response times of the operations that did not fail.
func (s *Sample) successes() Histogram {
	return slices.DeleteFunc(slices.Clone(s.All.Histogram), func(b Bin) bool { return s.Failures > 0 && b.US >= infiniteUS })
}

// successesOf returns the pairs in which both targets served one kind of operation, reduced to its successes. op may be
// result.AllOps.
func successesOf(op string, series *[2]Series) *[2]Series {
	var parts [2]Series
	for side := range series {
		for _, s := range series[side].Samples {
			part := s
			if op != result.AllOps {
				part = s.ByOp[op]
				part.Step = s.Step
			}
			part.All.Histogram = part.successes()
			parts[side].Samples = append(parts[side].Samples, part)
		}
	}
	return withoutPairs(&parts, func(side, i int) bool { return len(parts[side].Samples[i].All.Histogram) == 0 })
}

// withoutPairs returns the pairs in which neither slice is excluded.
func withoutPairs(series *[2]Series, isExcluded func(side, i int) bool) *[2]Series {
	var kept [2]Series
	for i := range series[0].Samples {
		if !isExcluded(0, i) && !isExcluded(1, i) {
			kept[0].Samples = append(kept[0].Samples, series[0].Samples[i])
			kept[1].Samples = append(kept[1].Samples, series[1].Samples[i])
		}
	}
	return &kept
}

func withoutPausedPairs(series *[2]Series) *[2]Series {
	return withoutPairs(series, func(side, i int) bool { return series[side].Samples[i].GeneratorPaused })
}

// undisturbedPairs returns the pairs without a pause of the generator or a lone stall of a target. If at
// most half of the pairs remain, it returns all pairs and sets isDisturbed.
func undisturbedPairs(series *[2]Series) (_ *[2]Series, isDisturbed bool) {
	kept := withoutPausedPairs(series)
	lone := [2]int{result.LoneStall(longestWaits(kept[0].Samples)), result.LoneStall(longestWaits(kept[1].Samples))}
	kept = withoutPairs(kept, func(side, i int) bool { return i == lone[side] })
	if 2*len(kept[0].Samples) <= len(series[0].Samples) {
		return series, true
	}
	return kept, false
}

// candidateStalledOnce reports whether the candidate had a lone stall that is long enough to move its p99. It also returns
// the length of the candidate's slices.
func candidateStalledOnce(series *[2]Series) (_ bool, within time.Duration) {
	const minShare = 0.005 // only a part of each slice is measured
	samples := withoutPausedPairs(series)[1].Samples
	for _, s := range samples {
		within += s.Elapsed
	}
	waits := longestWaits(samples)
	i := result.LoneStall(waits)
	return i >= 0 && waits[i] >= minShare*within.Seconds(), within
}

// longestWaits returns the longest response time of each slice, in seconds.
func longestWaits(samples []Sample) (list []float64) {
	for _, s := range samples {
		list = append(list, s.successes().Quantile(1)/1e6)
	}
	return list
}

// stallsOf returns those of the longestWaits that are far above the usual one.
func stallsOf(samples []Sample) []float64 {
	const stallFactor = 10
	waits := longestWaits(samples)
	shortest := max(result.StallThreshold.Seconds(), stallFactor*numeric.Median(waits))
	return slices.DeleteFunc(waits, func(sec float64) bool { return sec < shortest })
}

// changeOf returns the winsorized geometric mean of the pairs' ratios, with Tukey and McLaughlin's interval. noise is the
// relative standard deviation of one slice.
func changeOf(series *[2]Series, value func(*Sample) float64) (_ result.Change, noise float64) {
	var baseline, ratios []float64
	for i := range series[0].Samples {
		a, b := max(value(&series[0].Samples[i]), 1), max(value(&series[1].Samples[i]), 1) // a slice may have no success
		baseline = append(baseline, a)
		ratios = append(ratios, b/a)
	}

	// Winsorizing k ratios at each end shrinks the standard deviation, which the division corrects. It
	// also costs 2k degrees of freedom.
	n, k := float64(len(ratios)), len(ratios)/outlierDivisor
	logRatio, sd := stat.MeanStdDev(winsorizedLogs(ratios, k), nil)
	sd /= 1 - 2*float64(k)/n
	t := distuv.StudentsT{Sigma: 1, Nu: n - 2*float64(k) - 1}.Quantile((1 + pairConfidence) / 2)
	margin := t * sd / math.Sqrt(n)

	noise = math.Expm1(sd / math.Sqrt2) // a ratio has the variance of two slices
	typical := robustMean(baseline)
	return result.Change{
		Baseline:  typical,
		Candidate: typical * math.Exp(logRatio),
		Change:    math.Expm1(logRatio),
		Low:       math.Expm1(logRatio - margin),
		High:      math.Expm1(logRatio + margin),
	}, noise
}
