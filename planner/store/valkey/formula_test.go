package valkey

import (
	"math"
	"slices"
	"testing"

	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/topology/sharded"
)

// sizeClass is A(n) of the package comment, for classes that are at least quantum bytes apart.
func sizeClass(n, quantum int) int {
	if n <= 8 {
		return 8
	}
	for base := 8; ; base *= 2 {
		for class := base; class < 2*base; class += base / 4 {
			if class >= n && class%quantum == 0 {
				return class
			}
		}
	}
}

// stringBytes is S(n) of the same page.
func stringBytes(n int) int {
	for i, limit := range []int{32, 256, 65536} {
		if n < limit {
			return n + 2 + 2*i
		}
	}
	return n + 10
}

// documentedBytes returns the bytes of a key by one row of the page's table. ttl is 0 or 1.
func documentedBytes(row, k, v, ttl int) int {
	a := func(n int) int { return sizeClass(n, []int{16, 8, 8, 8}[row]) }
	value := 16 + a(stringBytes(v))
	if v <= 44 {
		value = a(v + 20)
	}
	name := stringBytes(k) + 8*max(ttl, min(k/128, 1)) // a long key always has space for a TTL
	switch {
	case row == 0:
		return a(24) + a(stringBytes(k)) + value + ttl*a(24)
	case row == 1:
		return a(17+stringBytes(k)) + value + ttl*a(24)
	case row == 2 && 21+name+v <= 64:
		return a(21 + name + v)
	case row == 3 && 13+name+v <= 128:
		return a(13 + name + v)
	}
	return a(17+name) + a(stringBytes(v))
}

func TestKeyMemoryFollowsTheDocumentedTable(t *testing.T) {
	values := []int{1000, 1018, 1019, 65530, 65531, 65535, 65536, 81910, 81911}
	for v := 1; v < 320; v++ {
		values = append(values, v)
	}
	for row, stores := range [][]store.Store{{NewRedis("7.0"), NewRedis("8.1"), New("7.2")}, {New("8.0")},
		{NewRedis("8.2"), NewRedis("9.1"), New("8.1"), New("9.0")}, {New("9.1"), New("")}} {
		for _, s := range stores {
			for _, k := range []int{6, 7, 13, 14, 30, 31, 32, 127, 128, 135, 136} {
				for _, v := range values {
					want := store.RecordSize{Body: k + v, Memory: 0.75*float64(documentedBytes(row, k, v,
						0)) + 0.25*float64(documentedBytes(row, k, v, 1))}
					if got := s.RecordSize(model.RecordShape{KeyBytes: k, ValueBytes: v, Bins: 1}, 0.25); got != want {
						t.Fatalf("%s, key of %d bytes, value of %d: %+v, want %+v", s.ID(), k, v, got, want)
					}
				}
			}
		}
	}
}

func TestHashIsAListpackUpToItsLimits(t *testing.T) {
	f := func(fields, value int, memory float64) {
		t.Helper()
		// Keys have 20 bytes and field names 6. The protocol adds 13 to a field, and a TTL takes 32.
		want := store.RecordSize{Body: 20 + value + fields*(6+13), Memory: 32 + 32 + 16 + memory + 32/4}
		if got := redis.RecordSize(model.RecordShape{KeyBytes: 20, ValueBytes: value, Bins: fields, BinNameBytes: 6}, 0.25); got != want {
			t.Errorf("%d fields with %d bytes: %+v, want %+v", fields, value, got, want)
		}
	}
	f(2, 2, 64)         // never embedded
	f(10, 640, 768)     // 10 x (6 + 64 + 4) + 6
	f(10, 541, 768)     // 10 x (6 + 55 + 4) + 6
	f(10, 530, 640)     // 10 x (6 + 53 + 4) + 6
	f(512, 5120, 12288) // 512 x (6 + 10 + 4) + 6
	// A table of its own takes 112 bytes and 8 for each slot. A field has a name, a value and an entry.
	f(10, 641, 112+16*8+10*(8+80+32))
	f(513, 5130, 112+1024*8+513*(8+16+32))
}

// poissonMean returns the mean of f(n) for a Poisson-distributed n.
func poissonMean(mean float64, f func(n float64) float64) (sum float64) {
	for n := 0.0; n < 3*mean+40; n++ {
		factorial, _ := math.Lgamma(n + 1)
		sum += f(n) * math.Exp(n*math.Log(mean)-mean-factorial)
	}
	return sum
}

func TestHashTablesDoubleWhenFull(t *testing.T) {
	f := func(s store.Store, keys float64, slots int, want, tolerance float64) {
		t.Helper()
		if got := s.(store.Sharder).TableBytes(keys, slots); !(math.Abs(got-want) <= tolerance*want) {
			t.Errorf("%s, %g keys in %d slots: %g bytes, want %g", s.ID(), keys, slots, got, want)
		}
	}
	f(redis, 0, 0, 0, 0)
	f(redis, 1, 0, 4*8, 0)
	f(redis, 1024, 0, 1024*8, 0)
	f(redis, 1025, 100, 2048*8, 0)
	f(New("8.0"), 1025, 0, 2048*8, 0)

	// Redis 8.2 needs an entry of 16 bytes for each key but the first of a table slot.
	f(NewRedis("8.2"), 768, 0, 1024*(8+16*poissonMean(0.75, func(n float64) float64 { return max(n-1, 0) })), 1e-9)
	f(NewRedis("8.2"), 1, 0, 4*(8+16*poissonMean(0.25, func(n float64) float64 { return max(n-1, 0) })), 1e-9)

	// A bucket holds seven keys, or six and a link.
	buckets := func(n float64) float64 { return max(math.Ceil((n-1)/6), 1) }
	f(valkey, 7, 0, 64, 0)
	f(valkey, 7*1024, 0, 1024*64*poissonMean(7, buckets), 1e-4)
	f(New("8.1"), 7*1024+2048, 0, 2048*64*poissonMean(4.5, buckets), 1e-4)

	// A slot with keys has a header of 96 bytes and a table.
	slot := func(n float64) float64 { return min(n, 1) * (96 + 8*max(math.Exp2(math.Ceil(math.Log2(n))), 4)) }
	for mean, tolerance := range map[float64]float64{0.5: 1e-6, 7: 1e-5, 33: 1e-6, 40: 1e-6, 64: 0.03, 990: 0.03, 1010: 0.03,
		1050: 0.03, 1500: 1e-9} {
		f(NewRedis("7.4"), 100*mean, 100, 100*poissonMean(mean, slot), tolerance)
	}
	if got, want := NewRedis("7.4").IndexBytes(16384*1500), 16384.0*(96+8*2048); got != want {
		t.Errorf("IndexBytes = %g, want %g", got, want)
	}
}

func TestDefaultsOfEachVersion(t *testing.T) {
	f := func(s store.Store, backlog, clusterKey float64, fieldTTLs bool) {
		t.Helper()
		sh, serves := s.(store.Sharder), slices.Contains(s.Traits().API.Features, requirements.FieldTTLs)
		if sh.MinBacklog() != backlog || sh.ClusterKeyBytes() != clusterKey || serves != fieldTTLs {
			t.Errorf("%s: backlog %g, %g bytes per key in a cluster, field TTLs %v; want %g, %g, %v",
				s.ID(), sh.MinBacklog(), sh.ClusterKeyBytes(), serves, backlog, clusterKey, fieldTTLs)
		}
	}
	f(NewRedis("7.3"), 1<<20, 16, false)
	f(NewRedis("7.4"), 1<<20, 0, true)
	f(NewRedis("8.0"), 1<<20, 0, true)
	f(New("7.2"), 1<<20, 16, false)
	f(New("8.0"), 10<<20, 0, false)
	f(New("9.0"), 10<<20, 0, true)

	m := valkey.Defaults()
	got := []float64{m.ReadCPU.P50, m.WriteCPU.P50, m.PerKiBCPU.P50, m.BatchCPU.P50, m.ReplicaKiBCPU.P50, m.Failover.P50}
	if want := []float64{0.85, 1.15, 0.4, 4.2, 0, 1.25*15 + 1}; !slices.Equal(got, want) {
		t.Errorf("default costs %v, want the documented %v", got, want)
	}
	if got, want := sharded.FailoverTime(8), model.NewEstimate(8.5, 11, 14); got != want {
		t.Errorf("FailoverTime(8) = %v, want %v", got, want)
	}
}

func TestProcessOfEachGenerationOfThreads(t *testing.T) {
	f := func(s store.Store, settings requirements.Store, want store.ProcessCPUModel, caveats int) {
		t.Helper()
		want.BatchFactor, want.ByteFactor = 1, 1
		if settings.TLS {
			want.BatchFactor, want.ByteFactor = 1.9, 3
		}
		if got := s.(store.Sharder).Process(&settings); got != want {
			t.Errorf("%s, %+v: %+v, want %+v", s.ID(), settings, got, want)
		}
		if got := s.Caveats(&requirements.Requirements{Store: settings}).Unverified; len(got) != caveats {
			t.Errorf("%s, %+v: caveats %q, want %d", s.ID(), settings, got, caveats)
		}
	}
	four, tls := requirements.Store{IOThreads: 4}, requirements.Store{IOThreads: 4, TLS: true}
	f(NewRedis("5.0"), four, store.ProcessCPUModel{Threads: 1}, 1)
	f(NewRedis("6.0"), four, store.ProcessCPUModel{Threads: 4, MainCommandShare: 1, MainBatchShare: 0.2, MainThreadBlocks: true}, 1)
	f(NewRedis("7.4"), tls, store.ProcessCPUModel{Threads: 1}, 2)
	f(NewRedis("8.0"), tls, store.ProcessCPUModel{Threads: 4, MainCommandShare: 0.8, MainBatchShare: 0.12}, 2)
	f(NewRedis("8.2"), four, store.ProcessCPUModel{Threads: 4, MainCommandShare: 0.4, MainBatchShare: 0.07, SerialPipelines: true}, 1)
	f(New("8.0"), requirements.Store{}, store.ProcessCPUModel{Threads: 1, MainCommandShare: 0.4,
		MainBatchShare: 0.07, SerialPipelines: true}, 0)
	f(NewRedis("5.0"), requirements.Store{IOThreads: 1}, store.ProcessCPUModel{Threads: 1}, 0)
}

func TestExpiredKeysCountOnlyWithAnInsertRate(t *testing.T) {
	for rate, want := range map[float64]float64{0: 0, 5: 300} {
		n := &requirements.Namespace{InsertRate: model.Exact(rate)}
		if got := valkey.DeadRecords(nil, n, store.RecordChurn{Records: 3000, Puts: 7, Deletes: 9}); got.Expired != want ||
			got.Tombstones != 0 {
			t.Errorf("%g inserts a second: %+v, want %g expired keys", rate, got, want)
		}
	}
}

func TestEachFieldMayHave512MiB(t *testing.T) {
	for bytes, valid := range map[float64]bool{3 * 512 << 20: true, 3*512<<20 + 3: false} {
		if err := valkey.Check(&requirements.Namespace{ValueBytes: model.Exact(bytes), Bins: model.Exact(3)}); (err == nil) != valid {
			t.Errorf("three fields with %g bytes: %v", bytes, err)
		}
	}
}
