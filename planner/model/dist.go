package model

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
)

// Dist is a distribution of times, as measured: a table of quantiles. Between
// two of them it is linear in the logarithm of time, so that a tail stays a
// tail. The zero Dist is zero always.
type Dist struct {
	q, v []float64 // ascending; q in [0, 1]
}

// maxQuantiles bounds a table read from a file.
const maxQuantiles = 10_000

// NewDist makes a Dist of quantiles: v[i] is the time that a share q[i] does
// not exceed. It needs at least two, from below 1/2 to 0.99 or above, and
// both lists ascending.
func NewDist(q, v []float64) (Dist, error) {
	if len(q) != len(v) || len(q) < 2 || len(q) > maxQuantiles {
		return Dist{}, fmt.Errorf("model: %d quantiles and %d times, want the same number, 2 to %d", len(q), len(v), maxQuantiles)
	}
	for i := range q {
		if !(q[i] >= 0 && q[i] <= 1) || !(v[i] > 0) || math.IsInf(v[i], 0) {
			return Dist{}, fmt.Errorf("model: quantile %g of %g, want quantiles of 0 to 1 and times above 0", q[i], v[i])
		}
		if i > 0 && (q[i] <= q[i-1] || v[i] < v[i-1]) {
			return Dist{}, fmt.Errorf("model: quantile %g of %g after %g of %g, want both ascending", q[i], v[i], q[i-1], v[i-1])
		}
	}
	if q[0] >= 0.5 || q[len(q)-1] < 0.99 {
		return Dist{}, fmt.Errorf("model: quantiles from %g to %g, want from below 0.5 to 0.99 at least", q[0], q[len(q)-1])
	}
	return Dist{q: slices.Clone(q), v: slices.Clone(v)}, nil
}

// IsZero reports whether the Dist is the zero Dist.
func (d Dist) IsZero() bool { return len(d.q) == 0 }

// Quantile returns the time that a share p does not exceed.
func (d Dist) Quantile(p float64) float64 {
	if len(d.q) == 0 {
		return 0
	}
	i, _ := slices.BinarySearch(d.q, p)
	switch {
	case i == 0:
		return d.v[0]
	case i == len(d.q):
		return d.v[len(d.v)-1]
	}
	share := (p - d.q[i-1]) / (d.q[i] - d.q[i-1])
	return d.v[i-1] * math.Pow(d.v[i]/d.v[i-1], share)
}

// Mean returns the mean time: the integral of the quantiles.
func (d Dist) Mean() float64 {
	const steps = 2000
	sum := 0.0
	for i := range steps {
		sum += d.Quantile((float64(i) + 0.5) / steps)
	}
	return sum / steps
}

// Scale returns the distribution of k times the time, k > 0.
func (d Dist) Scale(k float64) Dist {
	v := slices.Clone(d.v)
	for i := range v {
		v[i] *= k
	}
	return Dist{q: d.q, v: v}
}

// Shape returns the distribution scaled to a mean of 1; the zero Dist stays.
func (d Dist) Shape() Dist {
	if d.IsZero() {
		return d
	}
	return d.Scale(1 / d.Mean())
}

// Exponential is the exponential distribution of that mean, in 0.1 % steps.
func Exponential(mean float64) Dist {
	return tabulate(func(p float64) float64 { return -mean * math.Log1p(-p) })
}

// Lognormal is the log-normal distribution of that mean and squared
// coefficient of variation.
func Lognormal(mean, cs2 float64) Dist {
	s := math.Sqrt(math.Log1p(cs2))
	mu := math.Log(mean) - s*s/2
	return tabulate(func(p float64) float64 { return math.Exp(mu + s*math.Sqrt2*math.Erfinv(2*p-1)) })
}

// tabulate samples a quantile function, finely at both ends.
func tabulate(f func(p float64) float64) Dist {
	var d Dist
	add := func(p float64) {
		d.q, d.v = append(d.q, p), append(d.v, f(p))
	}
	for _, p := range []float64{1e-5, 1e-4} {
		add(p)
	}
	for i := 1; i < 1000; i++ {
		add(float64(i) / 1000)
	}
	for _, p := range []float64{0.9995, 0.9998, 0.9999, 0.99995, 0.99998, 0.99999, 0.999995, 0.999998, 0.999999, 0.9999999} {
		add(p)
	}
	return d
}

// MarshalJSON gives [[quantile, time], …].
func (d Dist) MarshalJSON() ([]byte, error) {
	pairs := make([][2]float64, len(d.q))
	for i := range d.q {
		pairs[i] = [2]float64{d.q[i], d.v[i]}
	}
	return json.Marshal(pairs)
}

// UnmarshalJSON reads what MarshalJSON writes.
func (d *Dist) UnmarshalJSON(b []byte) error {
	var pairs [][2]float64
	if err := json.Unmarshal(b, &pairs); err != nil {
		return err
	}
	*d = Dist{}
	if len(pairs) == 0 {
		return nil
	}
	var q, v []float64
	for _, p := range pairs {
		q, v = append(q, p[0]), append(v, p[1])
	}
	got, err := NewDist(q, v)
	*d = got
	return err
}
