package hitratio

import (
	"container/list"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/loadgen/trace"
	"headroom/planner/model"
)

// request is a line of a Twitter trace. Its time is in milliseconds, and its TTL in seconds.
type request struct {
	at, key, size, ttl int
	op                 string
}

func readTrace(t *testing.T, text string) *trace.Trace {
	t.Helper()
	tr, err := trace.Read(t.Context(), "trace", strings.NewReader(text), trace.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(tr.Close)
	return tr
}

const keyBytes = 16

func index(t *testing.T, requests []request) *trace.Trace {
	t.Helper()
	var b strings.Builder
	for _, r := range requests {
		fmt.Fprintf(&b, "%.3f,%d,%d,%d,1,%s,%d\n", float64(r.at)/1000, r.key, keyBytes, r.size, r.op, r.ttl)
	}
	return readTrace(t, b.String())
}

func valueBytes(v Value) float64 { return float64(v.Bytes) }

func compute(t *testing.T, tr *trace.Trace, opts Options) *model.HitCurve {
	t.Helper()
	if opts.KeyMemory == nil {
		opts.KeyMemory = valueBytes
	}
	c, err := Compute(t.Context(), tr, opts)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// lru is a plain cache of one size, in front of a database that knows each key's size and expiry.
type lru struct {
	limit, used int
	order       list.List // of keys, the most recent first
	cached      map[int]*list.Element
	stored      map[int]request // the last write of each live key
}

func newLRU(limit float64) *lru {
	return &lru{limit: int(limit), cached: map[int]*list.Element{}, stored: map[int]request{}}
}

func (l *lru) evict(key int) {
	if e := l.cached[key]; e != nil {
		l.order.Remove(e)
		delete(l.cached, key)
		l.used -= l.stored[key].size
	}
}

// serve reports whether r is a read that hits.
func (l *lru) serve(r request) (hit bool) {
	for key, w := range l.stored {
		if w.ttl > 0 && w.at+1000*w.ttl <= r.at {
			l.evict(key)
			delete(l.stored, key)
		}
	}
	hit = r.op == "get" && l.cached[r.key] != nil
	l.evict(r.key)
	switch r.op {
	case "set":
		l.stored[r.key] = r
	case "delete":
		delete(l.stored, r.key)
	}
	if w, ok := l.stored[r.key]; ok {
		l.cached[r.key], l.used = l.order.PushFront(r.key), l.used+w.size
	}
	for l.used > l.limit {
		l.evict(l.order.Back().Value.(int))
	}
	return hit
}

// hitRatio serves all requests, and returns the hit ratio of those from the given index on.
func (l *lru) hitRatio(requests []request, from int) float64 {
	hits, reads := 0.0, 0.0
	for i, r := range requests {
		hit := l.serve(r)
		if i >= from && r.op == "get" {
			reads++
			if hit {
				hits++
			}
		}
	}
	return hits / reads
}

// randomRequests returns reads, deletes and writes of changing sizes and TTLs. A read has the size
// that an unlimited cache returns.
func randomRequests(rng *rand.Rand, n int) (requests []request) {
	keys, deletes, maxTTL := 5+rng.IntN(60), rng.Float64()*0.2, rng.IntN(4)
	unlimited := newLRU(math.MaxInt32)
	for at := 1; len(requests) < n; at += 1 + rng.IntN(20) {
		r := request{at: at, key: rng.IntN(1 + rng.IntN(keys)), op: "get"}
		switch x := rng.Float64(); {
		case x < deletes:
			r.op = "delete"
		case x < deletes+0.25:
			r.op, r.size, r.ttl = "set", 1+rng.IntN(1<<rng.IntN(12)), rng.IntN(maxTTL+1)
		}
		if unlimited.serve(r) {
			r.size = unlimited.stored[r.key].size
		}
		requests = append(requests, r)
	}
	return requests
}

func TestCurveEqualsAnLRUCacheOfEachSize(t *testing.T) {
	for seed := range uint64(12) {
		requests := randomRequests(rand.New(rand.NewPCG(seed, 0)), 1200)
		c := compute(t, index(t, requests), Options{})
		for i := int(seed) % 7; i < len(c.Points); i += 7 {
			p := c.Points[i]
			whole, warm := newLRU(p.Bytes).hitRatio(requests, 0), newLRU(p.Bytes).hitRatio(requests, len(requests)/2)
			if math.Abs(p.ColdStartRatio-whole) > 1e-5 || math.Abs(p.Low-warm) > 1e-5 {
				t.Fatalf("seed %d: %+v, but an LRU cache has %.5f from empty and %.5f after the warm-up", seed, p, whole, warm)
			}
		}
	}
}

// cacheAside returns the requests of an application that stores each key that it misses, as a cache
// of a given size sees them. Keys have sizes of 100 to 1,000 bytes.
func cacheAside(keys []int, size float64) (requests []request) {
	c := newSimpleLRU(size)
	for i, key := range keys {
		r := request{at: i + 1, key: key, size: sizeOf(key), op: "get"}
		if c.access(key) {
			requests = append(requests, r)
			continue
		}
		set := r
		set.op, r.size = "set", 0
		requests = append(requests, r, set)
	}
	return requests
}

func sizeOf(key int) int { return 100 + key*7919%901 }

// simpleLRU is a cache without deletes and TTLs, whose keys have the sizes of sizeOf.
type simpleLRU struct {
	free   int
	order  list.List
	cached map[int]*list.Element
}

func newSimpleLRU(size float64) *simpleLRU {
	return &simpleLRU{free: int(size), cached: map[int]*list.Element{}}
}

func (l *simpleLRU) access(key int) (hit bool) {
	if e := l.cached[key]; e != nil {
		l.order.MoveToFront(e)
		return true
	}
	for l.cached[key], l.free = l.order.PushFront(key), l.free-sizeOf(key); l.free < 0; {
		oldest := l.order.Remove(l.order.Back()).(int)
		delete(l.cached, oldest)
		l.free += sizeOf(oldest)
	}
	return false
}

func zipfKeys(seed uint64, keys, n int) []int {
	z := rand.NewZipf(rand.New(rand.NewPCG(seed, 0)), 1.01, 1, uint64(keys-1))
	list := make([]int, n)
	for i := range list {
		list[i] = int(z.Uint64())
	}
	return list
}

// A trace that starts in the middle of the traffic cannot decide all reads. The hit ratio of a cache
// that has seen the earlier traffic must lie within the curve's range.
func TestRangeHoldsTheHitRatioOfAWarmCache(t *testing.T) {
	testmark.Slow(t)
	const source, skipped = 2 << 20, 60_000
	for seed := range uint64(3) {
		all := cacheAside(zipfKeys(seed, 30_000, skipped), source)
		requests := all[len(all)-6000:]
		tr := index(t, requests)
		unaware, aware := compute(t, tr, Options{}), compute(t, tr, Options{SourceUsedBytes: source, SourceLimitBytes: source})
		for _, size := range []float64{64 << 10, 512 << 10, 1 << 20, source, 4 << 20, 16 << 20} {
			c, hits, reads := newSimpleLRU(size), 0.0, 0.0
			for i, r := range all {
				if r.op == "get" && i < len(all)-len(requests)/2 {
					c.access(r.key)
				} else if r.op == "get" {
					reads++
					if c.access(r.key) {
						hits++
					}
				}
			}
			for _, p := range []model.HitPoint{unaware.At(size), aware.At(size)} {
				if real := hits / reads; real < p.Low-0.001 || real > p.High+0.001 {
					t.Errorf("seed %d: %+v, but a warm cache has %.4f", seed, p, real)
				}
			}
		}
		if !unaware.At(64<<10).IsConclusive() || unaware.At(source).IsConclusive() ||
			!aware.At(source).IsConclusive() || aware.At(16<<20).IsConclusive() {
			t.Errorf("seed %d: want only the small cache and the known source decided: %+v, %+v, %+v, %+v",
				seed, unaware.At(64<<10), unaware.At(source), aware.At(source), aware.At(16<<20))
		}
	}
}

func TestSampleIsCloseToTheExactCurve(t *testing.T) {
	testmark.Slow(t)
	tr := index(t, cacheAside(zipfKeys(1, 100_000, 200_000), math.MaxInt32))
	exact, sampled := compute(t, tr, Options{}), compute(t, tr, Options{MaxKeys: int(tr.Info.Keys / 5)})
	if exact.SampledShare != 1 || math.Abs(sampled.SampledShare-0.2) > 0.001 {
		t.Fatalf("sampled shares %v and %v, want 1 and 0.2", exact.SampledShare, sampled.SampledShare)
	}
	worst := 0.0
	for size := 1 << 20; size <= 32<<20; size *= 2 {
		worst = max(worst, math.Abs(exact.At(float64(size)).Low-sampled.At(float64(size)).Low))
	}
	t.Logf("%d keys: largest error %.4f", tr.Info.Keys, worst)
	if worst > 0.015 {
		t.Errorf("the sample differs by %.4f, want at most 0.015", worst)
	}
}

func TestExpiredKeysNeedNoMemoryAndLeaveNoDoubt(t *testing.T) {
	f := func(ttl int) *model.HitCurve {
		var requests []request
		for i := range 3000 { // each key misses, is stored, and is read once more
			requests = append(requests, request{10*i + 1, i, 0, 0, "get"}, request{10*i + 2, i, 1000, ttl, "set"},
				request{10*i + 3, i, 1000, 0, "get"})
		}
		return compute(t, index(t, requests), Options{})
	}
	c := f(1)
	if last := c.Points[len(c.Points)-1]; last.Bytes > 110_000 || last.Low != 0.5 || last.High != 0.5 {
		t.Errorf("100 keys are live at once and half of the reads hit, but the curve ends at %+v", last)
	}
	if possible, certain := c.MemoryFor(0.6); possible != 0 || certain != 0 {
		t.Errorf("MemoryFor(0.6) = %v, %v, want no size", possible, certain)
	}
	if possible, certain := f(0).MemoryFor(0.6); possible == 0 || certain != 0 {
		t.Errorf("without TTLs, MemoryFor(0.6) = %v, %v, want a size that is possible but not certain", possible, certain)
	}
}

func TestHashTakesTheMemoryOfItsLiveFields(t *testing.T) {
	var text strings.Builder
	for i, command := range []string{`"DEL" "h"`, `"HSET" "h" "a" "12345" "b" "123"`, `"HSET" "h" "c" "1"`, `"EXPIRE" "h" "100"`, `"HDEL" "h" "a"`,
		`"HGET" "h" "b"`, `"HDEL" "h" "b" "c"`, `"HGETALL" "h"`} {
		fmt.Fprintf(&text, "1700000000.%d5 [0 127.0.0.1:1] %s\n", i, command)
	}
	var values []Value
	c := compute(t, readTrace(t, text.String()), Options{KeyMemory: func(v Value) float64 {
		values = append(values, v)
		return 100
	}})
	if got, want := fmt.Sprint(values), "[{8 2 false} {9 3 false} {9 3 true} {4 2 true}]"; got != want || c.At(100).Low != 0.5 {
		t.Errorf("values %s, want %s; %+v, want one hit in two reads", got, want, c.At(100))
	}
}

func TestStackStaysAsSmallAsItsKeys(t *testing.T) {
	var s lruStack
	rng, keys := rand.New(rand.NewPCG(1, 0)), make([]keyState, 100)
	for range 100_000 {
		k := &keys[rng.IntN(len(keys))]
		if k.live {
			s.remove(k)
		}
		if k.live = rng.IntN(3) > 0; k.live {
			s.push(k, 1+rng.Int64N(1000))
		}
		if len(s.prefixSums) > 5*len(keys) {
			t.Fatalf("%d slots for %d keys", len(s.prefixSums), len(keys))
		}
	}
}

func TestTraceWithoutReadsIsRejected(t *testing.T) {
	if _, err := Compute(t.Context(), index(t, []request{{1, 1, 10, 0, "set"}}), Options{KeyMemory: valueBytes}); err == nil {
		t.Error("a trace of one write has a curve")
	}
}
