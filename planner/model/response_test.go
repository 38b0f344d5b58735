package model

import (
	"math"
	"testing"
)

func TestAnImpreciseOutlierHardlyMovesTheResponse(t *testing.T) {
	point := func(load, p99, width float64) LatencyPoint {
		return LatencyPoint{Load: load, P50: Interval{100, 100, 100}, P99: Interval{p99, p99 / width, p99 * width}}
	}
	r := NewResponseTimeCurve([]LatencyPoint{point(0.1, 16000, 8), point(0.4, 1000, 2), point(0.7, 4000, 2)})
	pooled := 1000 * math.Pow(16, 1.0/(1+9)) // an interval three times as wide has a ninth of the weight
	near(t, "at the outlier", r.At(P99, 0.1), pooled, 1e-9)
	near(t, "after the outlier", r.At(P99, 0.4), pooled, 1e-9)
	near(t, "at the last point", r.At(P99, 0.7), 4000, 1e-9)
	near(t, "error", r.Error(), math.Pow(2, 1.2816/1.96)-1, 1e-3)
	low, high := r.P99Range(0.11, 2)
	near(t, "low end", low, pooled/2, 1e-9)
	near(t, "high end", high, 16000*8, 1e-9)
}

func TestShareOfMaximumAllowsForLargerBatches(t *testing.T) {
	// Operations need 0.2 of a core and batches 0.2 at any rate, so four times the rate saturates the core.
	near(t, "share", ShareOfMaxThroughput(func(multiple float64) float64 { return 0.2*multiple + 0.2 }), 0.25, 0.002)
	if got := ShareOfMaxThroughput(func(float64) float64 { return 0 }); got != 0 {
		t.Errorf("share without load = %g", got)
	}
}

func near(t *testing.T, what string, got, want, tolerance float64) {
	t.Helper()
	if math.IsNaN(got) || math.Abs(got-want) > tolerance*math.Max(math.Abs(want), 1e-300) {
		t.Errorf("%s = %.6g, want %.6g within %g", what, got, want, tolerance)
	}
}

func TestOnlyAHigherTailIsARisk(t *testing.T) {
	r := NewResponseTimeCurve([]LatencyPoint{{Load: 0.3, P50: Interval{100, 100, 100}, P99: Interval{9000, 500, 12000}}})
	near(t, "error", r.Error(), math.Pow(12.0/9, 1.2816/1.96)-1, 1e-3)
}

func TestLoadsWithOverlappingIntervalsPermitTheSameTargets(t *testing.T) {
	point := func(load, low, p99, high float64) LatencyPoint {
		return LatencyPoint{Load: load, P50: Interval{Value: 1}, P99: Interval{Value: p99, Low: low, High: high}}
	}
	r := NewResponseTimeCurve([]LatencyPoint{point(0.1, 5, 10, 20), point(0.3, 9, 10, 12), point(0.5, 8, 11, 13), point(0.7, 30, 40, 50)})

	// The first three loads share the median of their low ends, so the wide interval of one round does not decide.
	for load, want := range map[float64]float64{0.1: 8, 0.3: 8, 0.5: 8, 0.7: 30} {
		if got := r.LowestP99Target(load, 1); got != want {
			t.Errorf("LowestP99Target(%g) = %g, want %g", load, got, want)
		}
	}
}
