// Package numeric adapts the statistics of github.com/montanaflynn/stats for use in expressions, and handles values that
// are not finite. Latencies are summarized from histograms instead; see package result.
//
// NaN stands for a value that was not measured. The statistics skip such values, and return NaN if no other is left, which
// is the only error that the library can report here. They never reorder their argument.
package numeric

import (
	"math"
	"slices"

	"github.com/montanaflynn/stats"
)

// Mean returns the arithmetic mean.
func Mean(list []float64) float64 {
	mean, _ := stats.Mean(withoutNaN(list))
	return mean
}

// Median returns the middle value, or the mean of the two middle values.
func Median(list []float64) float64 {
	median, _ := stats.Median(withoutNaN(list))
	return median
}

// Quantile returns the smallest value that at least a share p of the values do not exceed (the nearest rank).
// The share must be between 0 and 1.
func Quantile(list []float64, p float64) float64 {
	quantile, _ := stats.PercentileNearestRank(withoutNaN(list), 100*p)
	return quantile
}

func withoutNaN(list []float64) []float64 {
	if !slices.ContainsFunc(list, math.IsNaN) {
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), math.IsNaN)
}

// IsFinite reports whether v is neither NaN nor infinite.
func IsFinite(v float64) bool { return !math.IsNaN(v) && !math.IsInf(v, 0) }

// FiniteOrNil returns v in a form that JSON can hold: nil stands for NaN and the infinities.
func FiniteOrNil(v float64) *float64 {
	if !IsFinite(v) {
		return nil
	}
	return &v
}

// Mix64 scrambles the bits of x with the finaliser of SplitMix64 (Steele, Lea, Flood 2014). It is a bijection.
func Mix64(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
