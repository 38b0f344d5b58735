package model

import (
	"encoding/json"
	"fmt"
	"math"
)

// Estimate is a number that may be uncertain: its 10th, 50th and 90th percentile. All three are equal for
// an exact number. The zero Estimate is exactly 0.
type Estimate struct{ P10, P50, P90 float64 }

// Exact returns the Estimate of a number known exactly.
func Exact(v float64) Estimate { return Estimate{v, v, v} }

// NewEstimate returns the Estimate with the given 10th, 50th and 90th percentiles.
func NewEstimate(p10, p50, p90 float64) Estimate { return Estimate{p10, p50, p90} }

// Uncertain reports whether the three percentiles differ.
func (t Estimate) Uncertain() bool { return t.P10 != t.P50 || t.P50 != t.P90 }

// Check returns an error unless the percentiles are finite, not below zero
// and in order.
func (t Estimate) Check() error {
	switch {
	case math.IsNaN(t.P10+t.P50+t.P90) || math.IsInf(t.P10+t.P50+t.P90, 0):
		return fmt.Errorf("%v: want finite numbers", t)
	case t.P10 < 0:
		return fmt.Errorf("%v: want numbers of at least 0", t)
	case t.P10 > t.P50 || t.P50 > t.P90:
		return fmt.Errorf("%v: want p10 <= p50 <= p90", t)
	}
	return nil
}

// normalQuantile90 is the 90th percentile of the standard normal distribution.
const normalQuantile90 = 1.2815515655446004

// maxNormalDeviate limits samples to 2.5 standard deviations. More extreme values would reflect only the
// assumed distribution.
const maxNormalDeviate = 2.5

// AtDeviate returns the value at the standard normal deviate z. That is P50 at 0, and P10 and P90 at -1.28 and 1.28. Each side
// of the median is log-normal, or linear if one of its percentiles is zero. The result is never negative.
func (t Estimate) AtDeviate(z float64) float64 {
	if !t.Uncertain() {
		return t.P50
	}
	z = min(max(z, -maxNormalDeviate), maxNormalDeviate)
	edge, s := t.P90, z/normalQuantile90
	if z < 0 {
		edge, s = t.P10, -z/normalQuantile90
	}
	if t.P50 <= 0 || edge <= 0 {
		return max(t.P50+(edge-t.P50)*s, 0)
	}
	return t.P50 * math.Pow(edge/t.P50, s)
}

// Times returns the Estimate with every percentile multiplied by k >= 0.
func (t Estimate) Times(k float64) Estimate { return Estimate{t.P10 * k, t.P50 * k, t.P90 * k} }

// Widen returns the Estimate with P10 and P90 moved away from P50 by the relative error e, to allow
// for the model's measured error.
func (t Estimate) Widen(e float64) Estimate {
	if e <= 0 {
		return t
	}
	return Estimate{t.P10 / (1 + e), t.P50, t.P90 * (1 + e)}
}

// String returns a text such as "5" or "[4, 5, 7]".
func (t Estimate) String() string {
	if !t.Uncertain() {
		return fmt.Sprintf("%.4g", t.P50)
	}
	return fmt.Sprintf("[%.4g, %.4g, %.4g]", t.P10, t.P50, t.P90)
}

// MarshalJSON encodes an exact value as a number, and any other as an array of the percentiles.
func (t Estimate) MarshalJSON() ([]byte, error) {
	if !t.Uncertain() {
		return json.Marshal(t.P50)
	}
	return json.Marshal([3]float64{t.P10, t.P50, t.P90})
}

// UnmarshalJSON decodes the output of MarshalJSON.
func (t *Estimate) UnmarshalJSON(b []byte) error {
	var v float64
	if json.Unmarshal(b, &v) == nil {
		*t = Exact(v)
		return t.Check()
	}
	var list []float64
	if err := json.Unmarshal(b, &list); err != nil || len(list) != 3 {
		return fmt.Errorf("%s: want a number or [p10, p50, p90]", b)
	}
	*t = Estimate{list[0], list[1], list[2]}
	return t.Check()
}
