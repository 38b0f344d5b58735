package rounds

import (
	"cmp"
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/stat"
	"gonum.org/v1/gonum/stat/distuv"

	"headroom/loadgen/result"
	"headroom/workloads/numeric"
)

const (
	// numPeriods is the number of consecutive periods into which the slices of a load are divided to measure the drift.
	numPeriods = 5
	// driftWeight is the variance that drift adds between two runs, as a multiple of the variance that it causes between
	// the periods of one run. It suffices for a machine whose speed stays correlated for as long as a run takes.
	driftWeight = 4
	// restartSpread is the factor by which two runs may differ for reasons that last for a whole run, and that its slices
	// therefore cannot show. In five undisturbed runs, the ratio of flash to memory lay between 0.63 and 0.70.
	restartSpread = 1.1
	// countingSpread is the precision of a rate in slices of some hundred operations, even if all have the same count.
	countingSpread = 1.01
	// One in outlierDivisor slices at each end of the range counts as an outlier.
	outlierDivisor = 5
	// minPeriodOps is the fewest operations whose p99 is not their maximum. A load with few operations has fewer periods.
	minPeriodOps = 100
	// infiniteUS represents an infinite latency in the statistics. No operation of a slice may take that long.
	infiniteUS = result.InfiniteUS
)

// robustMean returns the winsorized geometric mean of positive values, or 1 if there are none. A stall does not move it,
// and unlike the median it does not jump when a machine has two speeds. It is computed on logarithms, because a change
// in the machine's speed multiplies times and rates.
func robustMean(values []float64) float64 {
	if len(values) == 0 {
		return 1
	}
	outliersPerEnd := len(values) / outlierDivisor
	if len(values) > 2 {
		outliersPerEnd = max(outliersPerEnd, 1)
	}
	return math.Exp(stat.Mean(winsorizedLogs(values, outliersPerEnd), nil))
}

// predictionSpread returns the factor by which the robustMean of a second run differs from that of values, at most,
// 19 times in 20. The values are in the order of their measurement.
//
// Consecutive slices are not independent, so the unit of evidence is a period of many slices. The spread is that of
// a prediction for one more period: a second run may differ from this one as much as one period differs from another.
// If the periods differ by more than the noise of their slices explains, the machine drifts. It drifts further
// until the second run, so that part counts driftWeight more times.
func predictionSpread(values []float64) float64 {
	if len(values) < 2 {
		return 1
	}
	outliersPerEnd := len(values) / outlierDivisor
	logs := winsorizedLogs(values, outliersPerEnd)

	var means []float64
	for _, period := range split(logs, min(len(logs), numPeriods)) {
		means = append(means, stat.Mean(period, nil))
	}
	periods, betweenPeriods := float64(len(means)), stat.Variance(means, nil)

	// Neighboring slices share the drift, so half of their squared difference is the variance of the noise alone.
	n := float64(len(logs))
	sliceNoise := math.Pow(floats.Distance(logs[1:], logs[:len(logs)-1], 2), 2) / (n - 1) / 2
	drift := max(betweenPeriods-sliceNoise*periods/n, 0)
	variance := betweenPeriods*(1+1/periods) + driftWeight*drift

	// Winsorizing shrinks the standard deviation. Tukey and McLaughlin correct it by the share of unchanged values.
	unchangedShare := 1 - 2*float64(outliersPerEnd)/n
	t := distuv.StudentsT{Sigma: 1, Nu: periods - 1}.Quantile(0.975)
	return math.Exp(t * math.Sqrt(variance) / unchangedShare)
}

// combineSpreads returns the spread of a product or a ratio of two independent results.
func combineSpreads(a, b float64) float64 { return math.Exp(math.Hypot(math.Log(a), math.Log(b))) }

// predict returns an estimate of value, with the interval that follows from the values of its slices. The estimate is
// zero if there are none, and has no interval if there is only one.
func (sr *Series) predict(value float64, ofSlices []float64) result.Estimate {
	if len(ofSlices) == 0 {
		return result.Estimate{}
	}
	spread := predictionSpread(ofSlices)
	if len(ofSlices) > 1 && !sr.isEmulated() { // an emulated device is the same in every run
		spread = combineSpreads(spread, restartSpread)
	} else if len(ofSlices) > 1 {
		spread = max(spread, countingSpread)
	}
	return result.Estimate{Value: value, Low: value / spread, High: value * spread, Rounds: len(ofSlices)}
}

// split divides a list into n consecutive parts of about equal length.
func split[T any](list []T, n int) (parts [][]T) {
	for i := range n {
		parts = append(parts, list[i*len(list)/n:(i+1)*len(list)/n])
	}
	return parts
}

// pooledEstimate returns a quantile of the pooled response times of slices, or nil if it is infinite. Its interval spans
// the quantiles of consecutive periods. The slices are in the order of their measurement.
func pooledEstimate(list []Histogram, q float64) *result.Estimate {
	list = slices.DeleteFunc(slices.Clone(list), func(h Histogram) bool { return len(h) == 0 })
	all := Pool(list...)
	value := all.Quantile(q)
	if value >= infiniteUS {
		return nil
	}

	e := &result.Estimate{Value: value, Low: value, High: value, Rounds: len(list)}
	var ofPeriods []float64
	for _, period := range split(list, min(max(int(all.count()/minPeriodOps), minSlices), numPeriods, len(list))) {
		us := Pool(period...).Quantile(q)
		e.Low, e.High = min(e.Low, us), max(e.High, us)
		ofPeriods = append(ofPeriods, us)
	}
	if len(ofPeriods) > 0 {
		e.Excess = max(value-numeric.Median(ofPeriods), 0)
	}
	return e
}

// winsorizedLogs returns the logarithms of values, with the k lowest and the k highest replaced by the nearest other.
func winsorizedLogs(values []float64, k int) (logs []float64) {
	sorted := slices.Sorted(slices.Values(values))
	for _, v := range values {
		logs = append(logs, math.Log(min(max(v, sorted[k]), sorted[len(sorted)-1-k])))
	}
	return logs
}

// LimitedBy returns the interference that limited at least half of the slices of a load. If several kinds did that
// together, it returns the most frequent one. It blames outside causes only if they alone limited half of the slices,
// because callers raise an alarm for those.
func (sr *Series) LimitedBy(load float64) (by result.Interference) {
	samples := sr.samplesAt(load)
	count := map[result.Interference]int{}
	external := 0
	for _, s := range samples {
		count[s.LimitedBy]++
		if s.LimitedBy.IsExternal() {
			external++
		}
	}
	if unlimited := count[""]; 2*unlimited > len(samples) {
		return ""
	}

	isExternal := 2*external >= len(samples)
	for _, s := range samples {
		isCandidate := s.LimitedBy != "" && s.LimitedBy.IsExternal() == isExternal
		if isCandidate && (by == "" || count[s.LimitedBy] > count[by]) {
			by = s.LimitedBy
		}
	}
	return by
}

// machineDisturbance returns the outside interference that limited most open loops in memory, if any did. An open loop
// detects far less interference than a closed one, but the closed loops of the same rounds suffered from it too. Loads on
// a device do not count, because a virtual disk causes steal time itself.
func machineDisturbance(series []Series) result.Interference {
	var open Series
	for _, c := range series {
		for _, s := range c.Samples {
			if c.InMemory && s.Load > 0 {
				open.Samples = append(open.Samples, Sample{LimitedBy: s.LimitedBy})
			}
		}
	}
	if by := open.LimitedBy(0); by.IsExternal() {
		return by
	}
	return ""
}

// loads returns the distinct loads of the samples in ascending order.
func (sr *Series) loads() (list []float64) {
	for _, s := range sr.Samples {
		list = append(list, s.Load)
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// usableSamples returns the slices of a load without those that the test rig limited, whose results are not the
// server's. If too few remain, it returns all, which give a bound. It omits no slice in which operations failed.
func (sr *Series) usableSamples(load float64) []Sample {
	unlimited := slices.DeleteFunc(sr.samplesAt(load), func(s Sample) bool { return s.LimitedBy != "" && s.Failures == 0 })
	if len(unlimited) < minSlices && sr.LimitedBy(load) != "" {
		return sr.samplesAt(load)
	}
	return unlimited
}

// typicalSample returns the slice of a load that has the median CPU time per operation.
func (sr *Series) typicalSample(load float64) Sample {
	samples := sr.usableSamples(load)
	slices.SortStableFunc(samples, func(a, b Sample) int { return cmp.Compare(a.CPUUS, b.CPUUS) })

	// An unknown CPU time is zero and sorts first. The median skips those slices, unless all are unknown.
	firstKnown := max(slices.IndexFunc(samples, func(s Sample) bool { return s.CPUUS > 0 }), 0)
	return samples[(firstKnown+len(samples))/2]
}

// DropAtypicalRuns keeps the run folder of each load's typical slice, whose CPU time per operation is the median. It
// removes the other folders from the samples, and returns them.
func (sr *Series) DropAtypicalRuns() (dirs []string) {
	for i := range sr.Samples {
		if s := &sr.Samples[i]; s.Dir != "" && s.Step != sr.typicalSample(s.Load).Step {
			dirs = append(dirs, s.Dir)
			s.Dir = ""
		}
	}
	return dirs
}

// loadPoint holds the results of one load over all rounds. A nil latency is infinite, and a nil CPU
// time is unknown.
type loadPoint struct {
	load                 float64
	opsPerCore, cpuPerOp *result.Estimate // the rate per node core, and the CPU time per operation
	all, reads, writes   result.Latency
	limitedBy            result.Interference
	typical              Sample
	slices               int
	isDerived            bool // opsPerCore was computed from the rate in memory
}

// summarizeLoad summarizes the samples of one load, without correcting for time dilation.
func (sr *Series) summarizeLoad(load float64, d drift) loadPoint {
	samples := sr.usableSamples(load)
	p := loadPoint{load: load, limitedBy: sr.LimitedBy(load), typical: sr.typicalSample(load), slices: len(samples)}

	// A result is a bound if most of its slices were limited, or if it includes any that was.
	for _, s := range samples {
		p.limitedBy = cmp.Or(p.limitedBy, s.LimitedBy)
	}
	if load == closedLoop && !sr.isEmulated() {
		p.limitedBy = cmp.Or(p.limitedBy, sr.machineDisturbance)
	}
	if load == closedLoop && sr.isLimitedByConcurrency() {
		p.limitedBy = cmp.Or(p.limitedBy, result.ByConcurrency)
	}
	withLimit := func(e *result.Estimate) *result.Estimate {
		if e != nil {
			e.LimitedBy = p.limitedBy
		}
		return e
	}

	p.opsPerCore = withLimit(new(d.ratePerCore(sr, samples)))
	if cpu := d.cpuPerOp(sr, samples); cpu.Value > 0 {
		p.cpuPerOp = withLimit(&cpu)
	}

	latency := func(kind func(s *Sample) Percentiles) result.Latency {
		var list []Histogram
		for i := range samples {
			list = append(list, kind(&samples[i]).Histogram)
		}
		return result.Latency{P50: withLimit(pooledEstimate(list, 0.5)), P99: withLimit(pooledEstimate(list, 0.99)),
			Operations: Pool(list...).count()}
	}
	p.all = latency(func(s *Sample) Percentiles { return s.All })
	p.reads = latency(func(s *Sample) Percentiles { return s.Reads })
	p.writes = latency(func(s *Sample) Percentiles { return s.Writes })
	return p
}

// latencies returns pointers to the point's latency fields, for code that treats them alike.
func (p *loadPoint) latencies() [6]**result.Estimate {
	return [...]**result.Estimate{&p.all.P50, &p.all.P99, &p.reads.P50, &p.reads.P99, &p.writes.P50, &p.writes.P99}
}

// mapEstimate applies a non-decreasing function to an estimate. Nil stays nil.
func mapEstimate(e *result.Estimate, f func(float64) float64) *result.Estimate {
	return combineEstimates(e, e, func(v, _ float64) float64 { return f(v) })
}

// combineEstimates applies a function that is non-decreasing in both arguments to two estimates. The result
// has LimitedBy set if either estimate does, and is nil if either is nil.
func combineEstimates(a, b *result.Estimate, f func(a, b float64) float64) *result.Estimate {
	if a == nil || b == nil {
		return nil
	}
	return &result.Estimate{
		Value:     f(a.Value, b.Value),
		Low:       f(a.Low, b.Low),
		High:      f(a.High, b.High),
		Excess:    f(a.Value, b.Value) - f(a.Value-a.Excess, b.Value-b.Excess),
		Rounds:    min(a.Rounds, b.Rounds),
		LimitedBy: cmp.Or(a.LimitedBy, b.LimitedBy),
	}
}

func valueOf(e *result.Estimate) *float64 {
	if e == nil {
		return nil
	}
	return new(e.Value)
}
