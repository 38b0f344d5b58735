package requirements

import (
	"math"
	"testing"
)

// accounted returns a full process with a limit of 1,000 MB, of which 300 MB are keys without a TTL.
func accounted(t *testing.T, policy string, settings ...string) *Requirements {
	t.Helper()
	r := Minimal()
	err := r.Set(append([]string{"store.maxmemory-policy=" + policy, "today.watched=10m", "today.data-limit=1000MB", "today.data-used=1000MB",
		"today.expiring-keys=650MB", "today.persistent-keys=300MB", "today.counted-buffers=40MB", "today.overhead=10MB",
		"today.data-growth-per-hour=0B, 0B, 1MB"}, settings...)...)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestThePolicyDecidesWhatCanBeEvicted(t *testing.T) {
	f := func(r *Requirements, megabytes, hours float64, growing MemoryPart, cache bool) {
		t.Helper()
		u := r.UnevictableMemory()
		forecast, _ := r.TimeUntilExhausted()
		if u.Bytes != megabytes*1e6 || forecast.Latest != hours*3600 || u.FastestGrowingPart != growing || r.CanKeepEvicting() != cache {
			t.Errorf("%+v is exhausted in %v h; a cache: %v", u, forecast.Latest/3600, r.CanKeepEvicting())
		}
	}
	const leak, buffers = "today.persistent-growth-per-hour=65MB", "today.buffer-growth-per-hour=95MB"
	never := math.Inf(1)
	f(accounted(t, "noeviction"), 1000, 0, "", false)
	f(accounted(t, "volatile-lru"), 350, never, "", true)
	f(accounted(t, "volatile-lru", leak), 350, 10, PersistentKeys, false)
	f(accounted(t, "volatile-lru", leak, "today.watched=30s"), 350, 10, PersistentKeys, false) // however short the watch
	f(accounted(t, "volatile-lru", "today.persistent-growth-per-hour=1MB"), 350, 650, PersistentKeys, true)
	f(accounted(t, "volatile-lru", "today.persistent-keys=900MB", "today.expiring-keys=50MB", "today.evicting=true"), 950, never, "", false)
	f(accounted(t, "allkeys-lru", leak), 50, never, "", true)
	f(accounted(t, "allkeys-lru", buffers), 50, 10, ClientBuffers, false)
	f(accounted(t, "allkeys-lru", "today.memory=900MB"), 1000, 0, "", false)
}

func TestOnlyTheGrowthOfExpiringKeysHasACeiling(t *testing.T) {
	young := []string{"today.data-limit=2000MB", "today.data-growth-per-hour=500MB", "today.data-ceiling=1500MB"}
	if f, _ := accounted(t, "noeviction", young...).TimeUntilExhausted(); !math.IsInf(f.Earliest, 1) {
		t.Errorf("forecast %+v below the ceiling", f)
	}
	if f, _ := accounted(t, "noeviction", append(young, "today.persistent-growth-per-hour=100MB")...).TimeUntilExhausted(); f.Latest != 5*3600 {
		t.Errorf("forecast %+v, want 5 h for the 500 MB above the ceiling", f)
	}
}

func TestAQueueIsEvictedOnlyIfAnyKeyCanBe(t *testing.T) {
	f := func(want bool, policy string, settings ...string) {
		t.Helper()
		if got := accounted(t, policy, append([]string{"today.queue=true"}, settings...)...).EvictsQueue(); got != want {
			t.Errorf("%s, %v: got %v", policy, settings, got)
		}
	}
	f(true, "allkeys-lru")
	f(false, "volatile-lru")
	f(true, "allkeys-lru", "today.persistent-keys=0B", "today.evictions=5/s") // the jobs are gone already
	f(false, "allkeys-lru", "today.queue=false")
	f(false, "allkeys-lru", "today.persistent-keys=0B")
	f(false, "allkeys-lru", "today.data-limit=5GB")
	f(true, "allkeys-lru", "today.data-limit=5GB", "today.data-growth-per-hour=1GB")
}

func TestMeasurementsGivenWithAnOutlineDescribeItsData(t *testing.T) {
	r, o := Minimal(), WorkloadFlags{Data: 1e9}
	if err := o.Apply(r, "today.data-used=1GB"); err != nil || r.DataScale() != 1 {
		t.Errorf("the measurements are scaled by %g: %v", r.DataScale(), err)
	}
	o.Data = 2e9
	if o.Apply(r) != nil || math.Abs(r.DataScale()-2) > 0.01 {
		t.Errorf("earlier measurements are scaled by %g for twice the data", r.DataScale())
	}
}
