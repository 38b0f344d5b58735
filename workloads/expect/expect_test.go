package expect

import (
	"math"
	"testing"
)

// recorder counts errors instead of failing.
type recorder struct {
	testing.TB
	errors int
}

func (r *recorder) Errorf(string, ...any) { r.errors++ }

func TestOnlyDifferencesAreErrors(t *testing.T) {
	for i, c := range []struct {
		check  func(t testing.TB)
		errors int
	}{
		{func(t testing.TB) { Equal(t, "", 3, 3) }, 0},
		{func(t testing.TB) { Equal(t, "", 3, 4) }, 1},
		{func(t testing.TB) { DeepEqual(t, "", []float64{1 + 1e-12}, []float64{1}) }, 0},
		{func(t testing.TB) { DeepEqual(t, "", []float64{1 + 1e-6}, []float64{1}) }, 1},
		{func(t testing.TB) { DeepEqual(t, "", math.NaN(), 1.0) }, 1},
		{func(t testing.TB) { EqualSixDigits(t, "", 1.2345671, 1.2345674) }, 0},
		{func(t testing.TB) { EqualSixDigits(t, "", 1.23456, 1.23457) }, 1},
	} {
		r := &recorder{TB: t}
		c.check(r)
		if r.errors != c.errors {
			t.Errorf("case %d has %d errors, want %d", i, r.errors, c.errors)
		}
	}
}
