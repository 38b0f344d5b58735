package model

import (
	"math"
	"testing"
)

func TestDistKeepsMeanAndTail(t *testing.T) {
	near(t, "mean", Exponential(3).Mean(), 3, .01)
	near(t, "p99", Exponential(3).Quantile(.99), 3*math.Log(100), 1e-6)
	near(t, "scaled p99.9", Lognormal(1, 4).Scale(2).Quantile(.999), 2*Lognormal(1, 4).Quantile(.999), 1e-9)
}

func TestBadQuantileTablesAreRefused(t *testing.T) {
	for _, c := range []struct{ q, v []float64 }{
		{nil, nil}, {[]float64{.1, .99}, []float64{1}}, {[]float64{.1, .99}, []float64{2, 1}}, {[]float64{.1, .99}, []float64{0, 1}},
		{[]float64{.6, .99}, []float64{1, 2}}, {[]float64{.1, .9}, []float64{1, 2}}, {[]float64{.1, 1.5}, []float64{1, 2}},
		{[]float64{.1, math.NaN()}, []float64{1, 2}},
	} {
		if _, err := NewDist(c.q, c.v); err == nil {
			t.Errorf("NewDist(%v, %v): no error", c.q, c.v)
		}
	}
}
