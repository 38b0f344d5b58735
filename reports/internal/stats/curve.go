package stats

import (
	"math"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
)

// curveSpacing is the distance between the points of a percentile curve, in nines (from 90 % to 99 % is one nine).
// Fifty points per nine look smooth.
const curveSpacing = 0.02

// CurveOf converts a histogram to a percentile curve.
func CurveOf(kind result.Kind, c *hlog.Counts) Curve {
	n := c.Total + c.Infinite
	out := Curve{Kind: kind, CompletedShare: 1}
	if n == 0 {
		return out
	}
	out.CompletedShare = float64(c.Total) / float64(n)
	out.MaxSupportedQuantile = maxSupportedQuantile(n)

	end := -math.Log10(1 / (2 * float64(n))) // the curve ends half a sample below 100 %
	var shares []float64
	for x := 0.0; x <= end; x += curveSpacing {
		shares = append(shares, 1-math.Pow(10, -x))
	}

	values := make([]float64, len(shares))
	c.Quantiles(shares, values)
	for i, p := range shares {
		out.Points = append(out.Points, Quantile{p, values[i] / 1e3})
	}
	return out
}

// maxSupportedQuantile returns the highest quantile for which n samples are enough, in steps of 0.01 in -log10(1-p).
func maxSupportedQuantile(n int64) float64 {
	best := 0.0
	for x := 0.01; x < 12; x += 0.01 {
		p := 1 - math.Pow(10, -x)
		if !result.CanBoundPercentile(p, n) {
			break
		}
		best = p
	}
	return best
}
