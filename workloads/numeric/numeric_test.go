package numeric

import (
	"math"
	"testing"

	"headroom/workloads/expect"
)

func TestStatisticsLeaveTheListInOrder(t *testing.T) {
	list := []float64{40, 10, 90, 20}
	got := []float64{Mean(list), Median(list), Median(list[:3]),
		Quantile(list, 0), Quantile(list, 0.5), Quantile(list, 0.51), Quantile(list, 1)}
	expect.DeepEqual(t, "statistics", got, []float64{40, 30, 40, 10, 20, 40, 90})
	expect.DeepEqual(t, "list", list, []float64{40, 10, 90, 20})
}

func TestValuesThatWereNotMeasuredAreSkipped(t *testing.T) {
	list := []float64{40, math.NaN(), 10, 70, math.NaN()}
	expect.DeepEqual(t, "statistics", []float64{Mean(list), Median(list), Quantile(list, 0)}, []float64{40, 40, 10})
}

func TestEmptyListsAndInfinitiesHaveNoValue(t *testing.T) {
	for _, v := range []float64{Mean(nil), Median(nil), Quantile(nil, 0.5), math.Inf(1), math.Inf(-1)} {
		if FiniteOrNil(v) != nil {
			t.Errorf("FiniteOrNil(%v) is not nil", v)
		}
	}
	expect.DeepEqual(t, "FiniteOrNil(2)", FiniteOrNil(2), new(2.0))
}
