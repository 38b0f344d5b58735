package model

import (
	"math"
	"slices"
	"sort"
)

// The percentiles of a LatencyPoint.
const (
	P50 = iota
	P99
	P999
	NumPercentiles
)

// Quantiles holds the quantile of each percentile.
var Quantiles = [NumPercentiles]float64{0.5, 0.99, 0.999}

// DefaultCurve is the latency of every store without measurements. Its intervals span the gets of Headroom, Valkey and
// Aerospike in 15 runs of YCSB-B at 2,000 operations/s, on one virtual machine.
func DefaultCurve() LatencyCurve {
	points := []LatencyPoint{{Load: 0.05, P50: Interval{137, 115, 163}, P99: Interval{660, 253, 1720}}}
	return LatencyCurve{Reads: points, Writes: points, Copies: 1}
}

// Point returns the percentiles of d as a point without intervals.
func (d Dist) Point(load float64) LatencyPoint {
	at := func(percentile int) Interval {
		v := d.Quantile(Quantiles[percentile])
		return Interval{v, v, v}
	}
	return LatencyPoint{load, at(P50), at(P99), at(P999)}
}

// ResponseTimeCurve is the response time of one kind of operation as a function of the load. It is the non-decreasing function
// closest to the measured points, so that a search can assume that adding nodes never raises latency.
type ResponseTimeCurve struct {
	points   []LatencyPoint
	logTimes [NumPercentiles][]float64 // the logarithm of the time at each point; nil if a point lacks the percentile
	plateaus []plateau
}

// A plateau is a sequence of adjacent points whose p99 does not rise by more than the measurement error. The times
// are in microseconds.
type plateau struct {
	low     float64 // a lower target is clearly missed
	ceiling float64 // the highest p99 estimate that still belongs to the plateau
}

// NewResponseTimeCurve returns the response for valid points in order of load. There must be at least one.
func NewResponseTimeCurve(points []LatencyPoint) *ResponseTimeCurve {
	// minWidth keeps the weight of a point without an interval finite.
	const minWidth = 0.1

	// A point's weight is the inverse square of the width of its p99 interval, on a logarithmic scale. Precise points
	// therefore move least when the curve is made ascending.
	r := &ResponseTimeCurve{points: points}
	var weights []float64
	for _, p := range points {
		weights = append(weights, math.Pow(max(math.Log(p.P99.High/p.P99.Low), minWidth), -2))
		for i, v := range []Interval{p.P50, p.P99, p.P999} {
			r.logTimes[i] = append(r.logTimes[i], math.Log(v.Value))
		}
	}

	// A p99.9 that was not measured is zero, whose logarithm is -Inf.
	if slices.Contains(r.logTimes[P999], math.Inf(-1)) {
		r.logTimes[P999] = nil
	}
	for _, logs := range r.logTimes {
		makeAscending(logs, weights)
	}
	r.findPlateaus()
	return r
}

// findPlateaus groups the points. A plateau ends before a point whose interval lies above that of one of its points.
func (r *ResponseTimeCurve) findPlateaus() {
	floor := 0.0
	for i := 0; i < len(r.points); {
		var lows []float64
		high := math.Inf(1)
		for ; i < len(r.points) && r.points[i].P99.Low <= high; i++ {
			lows = append(lows, r.points[i].P99.Low)
			high = min(high, r.points[i].P99.High)
		}

		// The median is used so that a single round, whether quiet or disturbed, cannot decide that a target is
		// missed.
		slices.Sort(lows)
		low := max(lows[(len(lows)-1)/2], floor)
		r.plateaus = append(r.plateaus, plateau{low: low, ceiling: max(high, math.Exp(r.logTimes[P99][i-1]))})
		floor = max(low, high)
	}
}

// LowestP99Target returns the lowest p99 target, in microseconds, that counts as met at a load. A target within the
// interval of a plateau counts as met at every load of that plateau, because a lower load would bring no measurable
// gain. Between and above the plateaus, a target must cover the estimate times errorFactor, but at most twice the estimate:
// a few stalls of the test machine can make that factor arbitrarily high.
func (r *ResponseTimeCurve) LowestP99Target(load, errorFactor float64) float64 {
	const rounding, maxMargin = 1 + 1e-9, 2
	estimate := r.At(P99, load)
	target := estimate * min(max(errorFactor, 1), maxMargin)
	if i := slices.IndexFunc(r.plateaus, func(p plateau) bool { return estimate <= p.ceiling*rounding }); i >= 0 {
		return min(target, r.plateaus[i].low)
	}
	return target
}

// makeAscending replaces each decreasing run of values with its weighted mean. This is isotonic regression by the
// pool-adjacent-violators algorithm.
func makeAscending(values, weights []float64) {
	for i := range values {
		first, mean, weight := i, values[i], weights[i]
		for first > 0 && values[first-1] > mean {
			first--
			weight += weights[first]
			mean += (values[first] - mean) * weights[first] / weight
		}
		for j := first; j <= i; j++ {
			values[j] = mean
		}
	}
}

// HasPercentile reports whether every point has the percentile.
func (r *ResponseTimeCurve) HasPercentile(percentile int) bool { return r.logTimes[percentile] != nil }

// At returns a percentile in microseconds. It is constant below the first point, and interpolated logarithmically between
// points. Above the last point it grows as Slowdown does.
func (r *ResponseTimeCurve) At(percentile int, load float64) float64 {
	logs := r.logTimes[percentile]
	i := sort.Search(len(logs), func(i int) bool { return r.points[i].Load > load })
	switch i {
	case 0:
		return math.Exp(logs[0])
	case len(logs):
		return math.Exp(logs[i-1]) * (1 - r.points[i-1].Load) * Slowdown(load)
	}
	part := (load - r.points[i-1].Load) / (r.points[i].Load - r.points[i-1].Load)
	return math.Exp(logs[i-1] + part*(logs[i]-logs[i-1]))
}

// Slowdown returns the default factor by which a load increases a response time, for use where none was measured. It is
// the factor for every percentile of an M/M/1 queue, and is infinite at a load of 1 or more.
func Slowdown(load float64) float64 { return 1 / max(1-load, 0) }

// Error returns the relative uncertainty of the p99, as the distance from the estimate to the 90th percentile of its
// error. The result is derived from the median upper half of the points' 95% intervals. The lower half is ignored,
// because it is much wider if stalls decide the tail, and because a lower p99 is no risk.
func (r *ResponseTimeCurve) Error() float64 {
	const normalQuantile975 = 1.96
	var widths []float64
	for _, p := range r.points {
		widths = append(widths, p.P99.High/p.P99.Value)
	}
	slices.Sort(widths)

	// A 95% interval ends at the 97.5th percentile. The exponent converts that end to the 90th percentile of a
	// log-normal error.
	return math.Pow(widths[len(widths)/2], NormalQuantile90/normalQuantile975) - 1
}

// loadError is the relative error of a predicted maximum throughput that make bench-planner accepts.
const loadError = 0.15

// P99Range returns the range of the p99 if the predicted load is off by up to loadError, widened by the factor spread.
// The range also contains the interval of every measured point within those loads.
func (r *ResponseTimeCurve) P99Range(load, spread float64) (low, high float64) {
	// The higher load goes at most halfway to 1, at which the latency would be infinite.
	from, to := load/(1+loadError), min(load*(1+loadError), (1+load)/2)
	low, high = r.At(P99, from)/spread, r.At(P99, to)*spread
	for _, p := range r.points {
		if from <= p.Load && p.Load <= to {
			low, high = min(low, p.P99.Low), max(high, p.P99.High)
		}
	}
	return low, high
}

// ShareOfMaxThroughput returns a rate as a share of the maximum throughput. use returns the utilization without wake-ups at a
// multiple of that rate. The result is less than use(1) if batches grow with the rate.
func ShareOfMaxThroughput(use func(multiple float64) float64) float64 {
	const rounds = 5 // each round at least halves the error, unless batches cause most of the cost

	// The rate is at its maximum when the utilization is 1, so iterate towards use(1/share) = 1. Each round
	// corrects the share as if the utilization were proportional to the rate.
	share, factor := 1.0, 0.0
	for i := 0; i < rounds && share > 0 && math.Abs(factor-1) > 1e-12; i++ {
		factor = use(1 / share)
		share *= factor
	}
	return share
}
