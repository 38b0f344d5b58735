package evict

import (
	"cmp"
	"slices"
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

func TestLRUEvictsTheOldestRecordsAndMarksTheNextForRenewal(t *testing.T) {
	s := newSample(500)
	s.LRU = true
	var c Core
	cutoffs := c.CheckUsage(0, newLoad(50, 800), func() Sample { return s })

	// Eviction frees 310 of 800 bytes, and the horizon covers 30 % of the rest.
	const evicted, marked = 388, 184
	slices.SortFunc(s.Entries, func(a, b Entry) int { return cmp.Compare(a.Meta.Version.Stamp, b.Meta.Version.Stamp) })
	for i, e := range s.Entries {
		if cutoffs.Evicts(&e.Meta) != (i < evicted) {
			t.Fatalf("record %d of the oldest, with expiry %d, is evicted: %v", i, e.Meta.Expiry, i >= evicted)
		}
	}
	got := slices.IndexFunc(s.Entries, func(e Entry) bool { return e.Meta.Version.Stamp >= HorizonOf(cutoffs) })
	if got != evicted+marked-1 {
		t.Errorf("the horizon is at record %d, want %d", got, evicted+marked-1)
	}
}
