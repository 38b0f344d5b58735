package topology

import "testing"

func TestMemoizeForgetsOnlyBeyondItsLimit(t *testing.T) {
	f := func(keys, wantCalls int) {
		t.Helper()
		calls := 0
		double := Memoize(func(n int) int { calls++; return 2 * n })
		for i := range keys {
			double(i)
		}
		if got := double(1); got != 2 || calls != wantCalls {
			t.Errorf("after %d keys: %d with %d calls, want 2 with %d", keys, got, calls, wantCalls)
		}
	}
	f(maxMemoized, maxMemoized)
	f(maxMemoized+1, maxMemoized+2)
}
