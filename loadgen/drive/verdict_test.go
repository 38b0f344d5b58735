package drive

import (
	"slices"
	"testing"

	"headroom/loadgen/result"
)

func TestALimitHoldsOnlyWithEnoughSamples(t *testing.T) {
	for n, want := range map[SLOCount]result.Outcome{
		{}:                        result.Undecided,
		{Samples: 656}:            result.Undecided,
		{Samples: 657, Beyond: 6}: result.Holds,
		{Samples: 657, Beyond: 7}: result.Fails,
		{Samples: 50, Beyond: 20}: result.Fails,
	} {
		if got := evaluateLatencyLimit(result.Limit{P: 0.99}, n).Outcome; got != want {
			t.Errorf("p99 with %+v: %s, want %s", n, got, want)
		}
	}
}

func TestAnOperationThatNeverSucceedsFailsTheRun(t *testing.T) {
	f := func(get, operate result.Operation, want bool) {
		t.Helper()
		s := result.Summary{Operations: map[string]result.Operation{"get": get, "operate": operate}}
		got := slices.ContainsFunc(Verdicts(&s, nil), func(v result.Verdict) bool {
			return v.Rule == result.RuleRejected && v.Level == result.Fail
		})
		if got != want {
			t.Errorf("%d of %d gets and %d of %d operates succeeded: rejected = %v, want %v",
				get.OK, get.Count, operate.OK, operate.Count, got, want)
		}
	}
	healthy, outage := result.Operation{Count: 1000, OK: 1000}, result.Operation{Count: 1000, OK: 700, Failed: 300}
	f(healthy, result.Operation{Count: 2, Failed: 2}, true)
	f(healthy, result.Operation{Count: 500, InDoubt: 500}, true)
	f(healthy, result.Operation{Count: 500, OK: 1, Failed: 499}, false)
	f(healthy, result.Operation{}, false)
	f(outage, result.Operation{Count: 2, Failed: 2}, false)
	f(outage, result.Operation{Count: 20, Failed: 20}, true)
}
