package evict

import (
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/storage"
)

func TestAnLRUCacheTakesFrequentStepsOnlyWhileItFillsFast(t *testing.T) {
	var c Core
	var now cluster.Instant
	f := func(elapsed time.Duration, used int64, want time.Duration) {
		t.Helper()
		now = now.Add(elapsed)
		c.WarnOfEviction(now, Load{ThresholdPct: 90, Usages: []storage.Usage{{Used: used, Capacity: 1000, StopPct: 90}}}, nil)
		if got := c.NextStepDelay(false, true); got != want {
			t.Errorf("at %d bytes, the next step is in %v, want %v", used, got, want)
		}
	}
	f(PollDelay, 10, PollDelay)
	f(PollDelay, 200, sweepDelay)
	f(sweepDelay, 200, sweepDelay)
	f(fastPeriod, 210, PollDelay)
}
