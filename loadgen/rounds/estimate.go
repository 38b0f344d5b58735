package rounds

import (
	"cmp"
	"math"
	"slices"

	"gonum.org/v1/gonum/stat"
	"gonum.org/v1/gonum/stat/distuv"

	"headroom/loadgen/result"
)

const (
	// numPeriods is the number of consecutive periods into which the slices of a load are divided to measure the drift.
	numPeriods = 5
	// infiniteUS stands for an infinite latency in the statistics. No operation of a slice may take that long.
	infiniteUS = 60e6
)

// medianEstimate returns the median of values, which are positive and in the order of their measurement.
//
// The interval is the 95 % prediction interval for the median of one more of numPeriods periods. It does not assume that
// drift averages out: a repetition may differ from these rounds as much as one period differs from another. The
// statistics are computed on logarithms, because a change in the machine's speed multiplies times and rates.
func medianEstimate(values []float64) result.Estimate {
	n := min(len(values), numPeriods)
	logs := make([]float64, n)
	for i := range logs {
		logs[i] = math.Log(median(values[i*len(values)/n : (i+1)*len(values)/n]))
	}
	factor := 1.0
	if n > 1 {
		t := distuv.StudentsT{Sigma: 1, Nu: float64(n - 1)}.Quantile(0.975)
		factor = math.Exp(t * stat.StdDev(logs, nil) * math.Sqrt(1+1/float64(n)))
	}
	mid := median(values)
	return result.Estimate{Value: mid, Low: mid / factor, High: mid * factor, Rounds: len(values)}
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// LimitedBy returns the interference that limited at least half of the slices of a load, and so can move their median.
// If several kinds did that together, it returns the most frequent one.
func (c *Series) LimitedBy(load float64) (by result.Interference) {
	samples, count := c.samplesAt(load), map[result.Interference]int{}
	for _, s := range samples {
		count[s.LimitedBy]++
		if s.LimitedBy != "" && (by == "" || count[s.LimitedBy] > count[by]) {
			by = s.LimitedBy
		}
	}
	if 2*count[""] > len(samples) {
		return ""
	}
	return by
}

// loads returns the distinct loads of the samples in ascending order.
func (c *Series) loads() (list []float64) {
	for _, s := range c.Samples {
		list = append(list, s.Load)
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// typicalSample returns the slice of a load that has the median CPU time per operation.
func (c *Series) typicalSample(load float64) Sample {
	samples := c.samplesAt(load)
	slices.SortStableFunc(samples, func(a, b Sample) int { return cmp.Compare(a.CPUUS, b.CPUUS) })
	known := max(slices.IndexFunc(samples, func(s Sample) bool { return s.CPUUS > 0 }), 0)
	return samples[(known+len(samples))/2]
}

// DropAtypicalRuns keeps the run folder of each load's typical slice, whose CPU time per operation is the median. It
// removes the other folders from the samples, and returns them.
func (c *Series) DropAtypicalRuns() (dirs []string) {
	for i := range c.Samples {
		if s := &c.Samples[i]; s.Dir != "" && s.Step != c.typicalSample(s.Load).Step {
			dirs, s.Dir = append(dirs, s.Dir), ""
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
}

// summarizeLoad summarizes the samples of one load, without correcting for time dilation.
func (c *Series) summarizeLoad(load float64) loadPoint {
	samples, by := c.samplesAt(load), c.LimitedBy(load)
	of := func(value func(s *Sample) *float64) *result.Estimate {
		var values []float64
		for i := range samples {
			if v := *cmp.Or(value(&samples[i]), new(infiniteUS)); v > 0 {
				values = append(values, v)
			}
		}
		var e result.Estimate
		if len(values) > 0 {
			e = medianEstimate(values)
		}
		e.LimitedBy = by
		return &e
	}
	latency := func(kind func(s *Sample) Percentiles) result.Latency {
		l := result.Latency{
			P50: of(func(s *Sample) *float64 { return kind(s).P50US }),
			P99: of(func(s *Sample) *float64 { return kind(s).P99US }),
		}
		for _, e := range []**result.Estimate{&l.P50, &l.P99} {
			if (*e).Value >= infiniteUS/2 {
				*e = nil
			}
		}
		return l
	}
	p := loadPoint{
		load:       load,
		limitedBy:  by,
		typical:    c.typicalSample(load),
		opsPerCore: of(func(s *Sample) *float64 { return new(s.OpsPerSec / float64(c.Cores)) }),
		cpuPerOp:   of(func(s *Sample) *float64 { return &s.CPUUS }),
		all:        latency(func(s *Sample) Percentiles { return s.All }),
		reads:      latency(func(s *Sample) Percentiles { return s.Reads }),
		writes:     latency(func(s *Sample) Percentiles { return s.Writes }),
	}
	if p.cpuPerOp.Value == 0 {
		p.cpuPerOp = nil
	}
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
	e := &result.Estimate{
		Value:     f(a.Value, b.Value),
		Low:       f(a.Low, b.Low),
		High:      f(a.High, b.High),
		Rounds:    min(a.Rounds, b.Rounds),
		LimitedBy: a.LimitedBy,
	}
	if e.LimitedBy == "" {
		e.LimitedBy = b.LimitedBy
	}
	return e
}

func valueOf(e *result.Estimate) *float64 {
	if e == nil {
		return nil
	}
	return new(e.Value)
}
