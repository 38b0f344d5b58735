package rounds

import (
	"math"
	"slices"

	"gonum.org/v1/gonum/stat/distuv"

	"headroom/loadgen/result"
)

const (
	comparedQuantile = 0.99
	// maxOmittedBins limits the bins that stand for the requests that one slow response has held back.
	maxOmittedBins = 32
)

// tailChange compares the p99 of all slices of the candidate with that of the baseline. It also reports whether both have
// enough operations for a p99.
func tailChange(series *[2]Series) (_ result.Change, isBounded bool) {
	// The errors of the two logarithms add in quadrature, on each side of the interval separately.
	a, isBoundedA := estimatePairTail(series[0].Samples)
	b, isBoundedB := estimatePairTail(series[1].Samples)
	change := math.Log(b.Value / a.Value)
	below := math.Hypot(math.Log(b.Value/b.Low), math.Log(a.High/a.Value))
	above := math.Hypot(math.Log(b.High/b.Value), math.Log(a.Value/a.Low))
	return result.Change{Metric: result.GateTails, Baseline: a.Value, Candidate: b.Value,
		Change: math.Expm1(change), Low: math.Expm1(change - below), High: math.Expm1(change + above)}, isBoundedA && isBoundedB
}

// estimatePairTail returns the p99 of the pooled slices, and whether they have enough operations for it. The interval is
// Woodruff's: it converts the uncertainty of the share of slow operations, which comes from the variation between slices.
func estimatePairTail(samples []Sample) (_ result.Estimate, isBounded bool) {
	var list []Histogram
	var operations int64
	for _, s := range samples {
		list = append(list, s.All.Histogram)
		operations += s.Operations
	}
	if isClosedLoop := samples[0].Load == 0; isClosedLoop {
		median := Pool(list...).Quantile(0.5)
		for i := range list {
			list[i] = withOmittedRequests(list[i], median)
		}
	}
	pooled := Pool(list...)
	at := func(q float64) float64 { return max(pooled.Quantile(min(q, 1)), 1) }
	p99 := at(comparedQuantile)

	var total, squares float64
	for _, h := range list {
		excess := 0.0 // the slice's slow operations beyond its share
		for _, b := range h {
			total += float64(b.Count)
			excess -= (1 - comparedQuantile) * float64(b.Count)
			if b.US >= p99 {
				excess += float64(b.Count)
			}
		}
		squares += excess * excess
	}
	margin := distuv.UnitNormal.Quantile((1+pairConfidence)/2) * math.Sqrt(squares) / max(total, 1)
	e := result.Estimate{Value: p99, Low: at(comparedQuantile - margin), High: at(comparedQuantile + margin)}
	return e, result.CanBoundPercentile(comparedQuantile, operations)
}

// withOmittedRequests corrects a closed loop for coordinated omission. A stall delays only one request of each client,
// which is too few for a p99. The result adds the requests that the client would have sent meanwhile, one every
// intervalUS, each of which would have waited for the rest of the stall.
func withOmittedRequests(h Histogram, intervalUS float64) Histogram {
	out := slices.Clone(h)
	for _, b := range h {
		omitted := int64(b.US/intervalUS) - 1
		if b.US >= infiniteUS {
			continue
		}
		bins := min(omitted, maxOmittedBins)
		for i := range bins {
			out = append(out, Bin{US: b.US * float64(i+1) / float64(bins+1), Count: b.Count * omitted / bins})
		}
	}
	return Pool(out)
}
