package hitratio

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/store/registry"
)

const captureHeader = "# headroom-capture/2\ntime,op,key_hash,key_size,size,ttl,command,options,fields\n"

// capture returns a capture of a warm-up that stores 1,024 bytes as often as there are requests
// after it. Rows of sizes are not requests.
func capture(rows ...string) string {
	requests := 0
	for _, row := range rows {
		if !strings.Contains(row, ",size,") && !strings.Contains(row, ",total,") && !strings.Contains(row, ",skip,") {
			requests++
		}
	}
	return captureHeader + strings.Repeat("0,put,w,3,1024,,SET,,\n", requests) + strings.Join(rows, "\n") + "\n"
}

// wantRatios checks the lowest and highest hit ratio, and that from an empty cache, at some sizes.
func wantRatios(t *testing.T, c *model.HitCurve, want ...model.HitPoint) {
	t.Helper()
	for _, p := range want {
		if got := c.At(p.Bytes); got != p {
			t.Errorf("got %+v, want %+v", got, p)
		}
	}
}

func ratios(bytes, low, high, fromEmpty float64) model.HitPoint {
	return model.HitPoint{Bytes: bytes, Low: low, High: high, ColdStartRatio: fromEmpty}
}

func TestSizesHaveSixteenStepsForEachDoubling(t *testing.T) {
	for bytes, want := range map[float64]float64{0: 1, 1: 1, 31.5: 32, 33: 34, 1024: 1024, 1025: 1088, 1985: 2048, 1 << 40: 1 << 40} {
		if got := bucketLimit(bucketOf(bytes)); got != want {
			t.Errorf("%g bytes count as %g, want %g", bytes, got, want)
		}
	}
}

func TestFirstReadOfAKeyThatExistedAtTheStart(t *testing.T) {
	// With 512 bytes of an empty cache, the first read of p needs over 1,536 and the second 512 + 128.
	text := capture("1,get,p,3,,,GET,,", "1,size,p,3,128,,,no-ttl,", "2,get,p,3,,,GET,,")
	f := func(used, limit float64, want ...model.HitPoint) {
		t.Helper()
		wantRatios(t, compute(t, readTrace(t, text), Options{EmptyBytes: 512, SourceUsedBytes: used, SourceLimitBytes: limit}), want...)
	}
	f(0, 0, ratios(512, 0, 0, 0), ratios(608, 0, 0, 0), ratios(640, 0.5, 0.5, 0.5), ratios(1472, 0.5, 0.5, 0.5),
		ratios(1536, 0.5, 1, 0.5))
	f(4096, 8192, ratios(3968, 0.5, 1, 0.5), ratios(4096, 1, 1, 0.5)) // the traced cache held it in 4,096 bytes
	f(1024, 1537, ratios(1472, 0.5, 0.5, 0.5), ratios(1536, 1, 1, 0.5))
	f(1024, 1536, ratios(8192, 0.5, 1, 0.5)) // the traced cache was too small for that
}

func TestAMissMightHaveHitInALargerCache(t *testing.T) {
	f := func(ttl int, limit float64, want ...model.HitPoint) {
		t.Helper()
		// After 5 s, key 1 misses twice, is stored and hits. Key 3 is never stored.
		requests := append(slices.Repeat([]request{{1, 0, 1024, 0, "set"}}, 6), request{5001, 1, 0, 0, "get"},
			request{5001, 2, 512, 0, "set"},
			request{5001, 1, 0, 0, "get"}, request{5001, 3, 0, 0, "get"}, request{5001, 1, 64, ttl, "set"},
			request{5001, 1, 64, 0, "get"})
		wantRatios(t, compute(t, index(t, requests), Options{SourceLimitBytes: limit}), want...)
	}
	f(0, 0, ratios(992, 0.25, 0.25, 0.25), ratios(1024, 0.25, 0.75, 0.25))
	f(0, 2048, ratios(2048, 0.25, 0.25, 0.25), ratios(2176, 0.25, 0.75, 0.25)) // it missed in 2,048 bytes
	f(6, 0, ratios(1024, 0.25, 0.75, 0.25))
	f(5, 0, ratios(8192, 0.25, 0.25, 0.25)) // a value from before the trace had expired
}

func TestAKeyExpiresExactlyAtItsTTL(t *testing.T) {
	text := capture("1,put,k,3,64,2,SET,,", "2.999,get,k,3,,,GET,,", "3,get,k,3,,,GET,,", "3,get,k,3,,,GET,,")
	wantRatios(t, compute(t, readTrace(t, text), Options{}), ratios(64, 0.33333, 0.33333, 0.33333))
}

func TestHitsOfTheWarmUpCountOnlyFromAnEmptyCache(t *testing.T) {
	c := compute(t, index(t, []request{{1, 1, 64, 0, "set"}, {2, 1, 64, 0, "get"}, {3, 1, 64, 0, "get"},
		{4, 1, 64, 0, "get"}, {5, 1, 0, 0, "delete"}, {6, 1, 0, 0, "get"}}), Options{})
	wantRatios(t, c, ratios(64, 0.5, 0.5, 0.75))
	if c.Reads != 2 || c.SampledShare != 1 {
		t.Errorf("%d reads of a share of %g, want 2 of all", c.Reads, c.SampledShare)
	}
}

func TestACounterTakesEightBytesAndATouchKeepsTheSize(t *testing.T) {
	var got []Value
	compute(t, readTrace(t, "1.0 [0 a:1] \"DEL\" \"n\"\n1.1 [0 a:1] \"INCR\" \"n\"\n1.2 [0 a:1] \"SET\" \"s\" \"123\"\n"+
		"1.3 [0 a:1] \"EXPIRE\" \"s\" \"9\"\n1.4 [0 a:1] \"INCR\" \"s\"\n1.5 [0 a:1] \"GET\" \"s\"\n"),
		Options{KeyMemory: func(v Value) float64 {
			got = append(got, v)
			return 1
		}})
	if want := "[{8 0 false} {3 0 false} {3 0 true} {3 0 true}]"; fmt.Sprint(got) != want {
		t.Errorf("values %v, want %s", got, want)
	}
}

// flatStore is Valkey, except that a key takes its name and its value, 8 bytes more for a TTL,
// and 16 in each table. An empty server takes 1,000 bytes.
type flatStore struct{ store.Sharder }

func (flatStore) RecordSize(r model.RecordShape, expiring float64) store.RecordSize {
	return store.RecordSize{Memory: float64(r.KeyBytes+r.ValueBytes+r.Bins*r.BinNameBytes) + 8*expiring}
}

func (flatStore) TableBytes(keys float64, _ int) float64 { return 16 * keys }

func (s flatStore) Traits() *store.Traits {
	traits := new(*s.Sharder.Traits())
	traits.Limits.BaseDataBytes = 1000
	return traits
}

func openStore(t *testing.T, name string) store.Store {
	t.Helper()
	s, err := registry.Open(model.StoreID{Name: name})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestMemoryOfAKeyInAStore(t *testing.T) {
	opts := storeOptions(flatStore{openStore(t, "valkey").(store.Sharder)}, 20, 50)
	for v, want := range map[Value]float64{{Bytes: 100}: 136, {Bytes: 100, Expires: true}: 160, {Bytes: 100, Fields: 5}: 136 + 5*8} {
		if got := opts.KeyMemory(v); got != want {
			t.Errorf("%+v takes %g bytes, want %g", v, got, want)
		}
	}
}

func TestLoadDescribesTodaysCache(t *testing.T) {
	r, err := requirements.Parse("needs.yaml", []byte("version: 1\nnamespaces:\n  - {name: a, records: 1k, reads: 1/s}\n"))
	if err != nil {
		t.Fatal(err)
	}
	r.Cache.Trace = filepath.Join(t.TempDir(), "cache.csv")
	text := capture("1,get,p,3,,,GET,,", "1,size,p,3,128,,,no-ttl,", "2.5,get,p,3,,,GET,,", "2.5,skip,LPUSH,,,,,,",
		"2.5,skip,ZADD,,,,,,",
		"2.5,total,hits,,2,,,,", "2.5,total,misses,,0,,,,")
	if err := os.WriteFile(r.Cache.Trace, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	seconds := readTrace(t, text).Info.DurationSec
	f := func(today requirements.CurrentCluster, emptyBytes, certainBytes float64) {
		t.Helper()
		r.CurrentCluster = today
		if err := Load(t.Context(), r, openStore(t, "headroom"), flatStore{openStore(t, "valkey").(store.Sharder)},
			openStore(t, "redis")); err != nil {
			t.Fatal(err)
		}
		c, certain := r.Cache.Curve, math.Inf(1)
		for _, p := range c.Points {
			if p.Low == 1 {
				certain = min(certain, p.Bytes)
			}
		}
		if c.Store.Name != "valkey" || c.EmptyBytes != emptyBytes || certain != certainBytes {
			t.Errorf("%s is empty at %g bytes and certain to hit at %g, want %g and %g", c.Store, c.EmptyBytes, certain,
				emptyBytes, certainBytes)
		}
		facts := c.Trace
		if facts.Requests != 4 || facts.Keys != 2 || facts.Seconds != seconds || facts.Skipped != 2 || *facts.HitRatio != 1 {
			t.Errorf("facts %+v", facts)
		}
	}
	valkey := model.StoreID{Name: "valkey"}
	f(requirements.CurrentCluster{}, 1000, math.Inf(1))
	f(requirements.CurrentCluster{Buffers: 300, DataUsed: 8192, DataLimit: 4096}, 1000, 4096)
	f(requirements.CurrentCluster{Store: valkey, Shards: 2, Buffers: 300, DataUsed: 8192, DataLimit: 1e6}, 2*1300, 2*8192)
	f(requirements.CurrentCluster{Store: valkey, Buffers: 5000, DataUsed: 8192}, 1000+4096, 8192) // at most half is buffers
}

func TestSampleHasAboutTheShareOfTheKeysThatFit(t *testing.T) {
	var text strings.Builder
	for i := range 4000 {
		fmt.Fprintf(&text, "1,put,k%d,3,64,,SET,,\n", i)
	}
	keys := 0
	c := compute(t, readTrace(t, captureHeader+text.String()+"1,get,k1,3,,,GET,,\n"),
		Options{MaxKeys: 1000, KeyMemory: func(Value) float64 {
			keys++
			return 64
		}})
	// The number of keys is binomial, with a standard deviation of 27.
	if last := c.Points[len(c.Points)-1].Bytes; c.SampledShare != 0.25 || keys < 900 || keys > 1100 || math.Abs(last/(4000*64)-1) > 0.15 {
		t.Errorf("%d keys, a share of %g and %g bytes in all", keys, c.SampledShare, last)
	}
}

func TestATargetCoversTheKeysThatCannotBeEvicted(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cache.csv")
	text := captureHeader + "1,put,page,4,64,,SET,,\n" + strings.Repeat("2,get,page,4,,,GET,,\n", 3*model.MinCurveReads)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	for policy, pinned := range map[string]bool{"noeviction": true, "volatile-lru": true, "allkeys-lru": false} {
		r := requirements.Minimal()
		err := r.Set("cache.trace="+path, "targets.hit-ratio=95%", "store.maxmemory-policy="+policy, "today.shards=3", "today.persistent-keys=40MB")
		if err = cmp.Or(err, Load(t.Context(), r, openStore(t, "redis"))); err != nil {
			t.Fatal(err)
		}
		r.SizeForHitRatio()
		if bytes := r.CacheBytes(); bytes == 0 || bytes > 120e6 != pinned || r.Store.EvictsAnyKey() == pinned {
			t.Errorf("%s: planned for %.0f bytes with %s", policy, bytes, r.Store.EvictionPolicy)
		}
	}
}
