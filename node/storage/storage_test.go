package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"unsafe"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/internal/slab"
	"headroom/node/record"
)

func TestFingerprintNeverChanges(t *testing.T) {
	d := digestIn(1, 2)
	f := func(d record.Digest, v record.Version, want uint64) {
		t.Helper()
		if got := Fingerprint(&d, v); got != want {
			t.Errorf("Fingerprint(%x, %v) = %#x, want %#x", d, v, got, want)
		}
	}
	f(record.Digest{}, record.Version{}, 0x9413486f0ac0db5c)
	f(d, record.Version{}, 0x7fc82c37f12e6d2)
	f(d, record.Version{Regime: 1, Stamp: 2, Node: 3}, 0x48e4cfaba43aa614)
}

func TestLocksHaveCacheLinesOfTheirOwn(t *testing.T) {
	if n := unsafe.Sizeof(shard{}); n != 128 {
		t.Errorf("a shard is %d bytes, want two cache lines", n)
	}
}

func TestTheLargestBodyFitsASlot(t *testing.T) {
	if record.MaxSize+slotPrefixSize > slab.MaxSlotSize {
		t.Errorf("the largest slot has only %d bytes", slab.MaxSlotSize)
	}
}

func body100(t testing.TB) []byte {
	b, err := record.AppendBody(nil, "", record.Value{}, []record.Bin{{Name: "f0", Value: record.Bytes(make([]byte, 100))}})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func digestOf(t testing.TB, n int64) record.Digest {
	d, err := record.NewDigest("", record.Int(n))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestRecordOf100BytesTakesAtMost165(t *testing.T) {
	const n = 120_000
	e := open(t, Config{})
	body := body100(t)
	for i := range int64(n) {
		d := digestOf(t, i)
		if err := e.Put(&d, record.Meta{Version: version(1)}, body); err != nil {
			t.Fatal(err)
		}
	}
	s := e.Stats()
	if used, held := (s.IndexBytes+s.DataBytes)/n, s.AllocatedBytes/n; used > 163 || held > 165 {
		t.Errorf("a record takes %d bytes in use and %d held, want <= 163 and <= 165: %+v", used, held, s)
	}
	for p := range cluster.Partitions {
		e.dropAndFree(p)
	}
	if s := e.Stats(); s.IndexBytes != 0 || s.DataBytes != 0 || s.AllocatedBytes != 0 {
		t.Errorf("after the drop: %d index, %d data and %d allocated bytes, want none", s.IndexBytes, s.DataBytes, s.AllocatedBytes)
	}
	if idle := e.slab.IdleBytes() + e.segments.IdleBytes(); idle > 2*slab.MaxIdleBytes {
		t.Errorf("dropped, but %d bytes stay resident, want <= %d", idle, 2*slab.MaxIdleBytes)
	}
}

func TestEmptyEngineMapsNothing(t *testing.T) {
	if s := open(t, Config{}).Stats(); s != (Stats{}) {
		t.Errorf("Stats = %+v, want zero", s)
	}
	if n := unsafe.Sizeof(Engine{}); n > 4<<20 {
		t.Errorf("an Engine is %d bytes, want <= 4 MiB", n)
	}
}

func TestFreedSpaceIsUsedForOtherSizes(t *testing.T) {
	testmark.Slow(t)
	e := open(t, Config{})
	body := make([]byte, record.MaxSize)
	for round, size := range []int{500, 5000, 70_000, 900, record.MaxSize} {
		const total = 40 << 20
		var ds []record.Digest
		for n := range uint64(total / size) {
			ds = append(ds, digestIn(round, n))
			if err := e.Put(&ds[n], record.Meta{Version: version(n)}, body[:size]); err != nil {
				t.Fatal(err)
			}
		}
		if s := e.Stats(); s.AllocatedBytes > (total+int64(len(ds))*100)*5/4 {
			t.Errorf("%d bytes at %d each hold %+v", total, size, s)
		}
		for n := range ds {
			if !e.Remove(&ds[n], version(uint64(n))) {
				t.Fatal("Remove found nothing")
			}
		}
	}
	if s := e.Stats(); s.AllocatedBytes != 0 || s.MappedBytes > 4*slab.ChunkSize {
		t.Errorf("emptied, but still %+v", s)
	}
}

func TestLimitStopsWritesButNotDeletes(t *testing.T) {
	const limit = 8 << 20
	e := open(t, Config{MemoryLimit: limit})
	body := make([]byte, 1000)
	n := int64(0)
	var err error
	for ; err == nil; n++ {
		d := digestOf(t, n)
		err = e.Put(&d, record.Meta{Version: version(1)}, body)
	}
	s := e.Stats()
	if !errors.Is(err, ErrStopWrites) || !s.StopWrites || s.AllocatedBytes > limit {
		t.Fatalf("after %d puts %v, %+v", n, err, s)
	}
	if used := s.IndexBytes + s.DataBytes; used < limit*89/100 || used > limit*91/100 {
		t.Errorf("stopped at %d bytes, want 90 %% of %d", used, limit)
	}
	d := digestOf(t, 0)
	if _, got, ok := e.Get(&d, nil); !ok || len(got) != len(body) {
		t.Errorf("Get = %d bytes, %v", len(got), ok)
	}
	if applied, _, _, err := e.PutNewer(&d, record.Meta{Version: version(2)}, body); !applied || err != nil {
		t.Errorf("PutNewer = %v, %v: what another node has accepted must find room", applied, err)
	}
	if applied, _, existed, err := e.PutNewer(&d, record.Meta{Version: version(2)}, body); applied || !existed || err != nil {
		t.Errorf("PutNewer of what is there = %v, %v, %v, want no error", applied, existed, err)
	}
	for i := range n / 10 {
		d := digestOf(t, i)
		if err := e.Put(&d, record.Meta{Version: version(3), Tombstone: true}, nil); err != nil {
			t.Fatalf("tombstone: %v", err)
		}
	}
	if err := e.Put(&d, record.Meta{Version: version(4)}, body); err != nil {
		t.Errorf("Put after deletes: %v", err)
	}
}

func TestMemoryFilledWithLargeRecordsCanBeReusedForSmallOnes(t *testing.T) {
	e := open(t, Config{MemoryLimit: 8 << 20})
	large, small := make([]byte, 24<<10), make([]byte, 50)
	put := func(k int64, v uint64, body []byte) error {
		d := digestOf(t, k)
		_, _, _, err := e.PutNewer(&d, record.Meta{Version: version(v), Tombstone: body == nil}, body)
		return err
	}
	n := int64(0)
	for put(n, 1, large) == nil { // as a replica takes them
		n++
	}
	for k := int64(1000); put(k, 1, make([]byte, 60<<10)) == nil; k++ { // a page each, until there is none
	}
	for k := int64(1); k < n; k += 4 {
		if err := put(k, 2, small); err != nil {
			t.Fatalf("a smaller version: %v", err)
		}
	}
	for k := int64(0); k < n; k += 4 {
		if err := put(k, 2, nil); err != nil {
			t.Fatalf("delete: %v", err)
		}
	}
	for k := int64(0); k < n; k += 4 {
		if err := put(k, 3, small); err != nil {
			t.Fatalf("a small record where large ones were deleted: %v", err)
		}
	}
	for k := range n {
		if k%4 > 1 {
			if err := put(k, 2, nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	for k := int64(0); k < n; k += 4 {
		if err := put(k, 4, small); err != nil {
			t.Fatal(err)
		}
	}
	for k := int64(1); k < n; k += 4 {
		if err := put(k, 4, small); err != nil {
			t.Fatal(err)
		}
	}
	if s := e.Stats(); s.AllocatedBytes > 2<<20 {
		t.Errorf("all large records were replaced, but %+v", s)
	}
}

func TestOversizeRecordsAndWritesAfterCloseAreRejected(t *testing.T) {
	e := open(t, Config{})
	d := digestOf(t, 1)
	if err := e.Put(&d, record.Meta{}, make([]byte, record.MaxSize+1)); !errors.Is(err, record.ErrTooBig) {
		t.Errorf("Put of a large body = %v", err)
	}
	if err := e.Put(&d, record.Meta{}, make([]byte, record.MaxSize)); err != nil {
		t.Errorf("Put of the largest body = %v", err)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	if err := e.Put(&d, record.Meta{}, nil); !errors.Is(err, ErrClosed) {
		t.Errorf("Put = %v, want ErrClosed", err)
	}
	if _, _, ok := e.Get(&d, nil); ok {
		t.Error("a closed engine has records")
	}
	e.dropAndFree(d.Partition())
	if _, err := Open(Config{MemoryLimit: -1}); err == nil {
		t.Error("Open takes a negative limit")
	}
}

func TestSteadyStateDoesNotAllocate(t *testing.T) {
	e := open(t, Config{})
	d, body, buf := digestOf(t, 1), body100(t), make([]byte, 0, 256)
	v := uint64(0)
	n := testing.AllocsPerRun(1000, func() {
		v++
		if e.Put(&d, record.Meta{Version: version(v)}, body) != nil {
			t.Error("Put failed")
		}
		e.PutNewer(&d, record.Meta{Version: version(v + 1)}, body[:len(body)-20])
		_, got, ok := e.Get(&d, buf)
		if !ok || len(got) == 0 {
			t.Error("Get failed")
		}
	})
	if n != 0 {
		t.Errorf("Put, PutNewer and Get allocate %v times, want 0", n)
	}
}

// Writers of different sizes, removers, droppers and scanners meet on a few
// partitions; every body must be whole: filled with one byte, its first.
func TestConcurrentCallsNeverShowHalfARecord(t *testing.T) {
	const workers, steps, parts, keys = 4, 4000, 3, 40
	e := open(t, Config{MemoryLimit: 64 << 20})
	whole := func(b []byte) bool { return len(b) == 0 || bytes.Count(b, b[:1]) == len(b) }
	var wg sync.WaitGroup
	errs := make(chan error, workers)
	for w := range workers {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(w), 7))
			var buf []byte
			for i := range steps {
				d := digestIn(rng.IntN(parts), rng.Uint64N(keys))
				switch n := rng.IntN(100); {
				case n < 50:
					body := bytes.Repeat([]byte{byte(rng.Uint32())}, rng.IntN(3000))
					if _, _, _, err := e.PutNewer(&d, record.Meta{Version: version(uint64(i))}, body); err != nil {
						errs <- err
						return
					}
				case n < 60:
					if m, ok := e.Meta(&d); ok {
						e.Remove(&d, m.Version)
					}
				case n < 61:
					e.dropAndFree(d.Partition())
				case n < 63:
					e.Scan(d.Partition(), 0, keys, func(d *record.Digest, _ *record.Meta, b []byte) {
						if !whole(b) {
							t.Errorf("Scan shows half a record of %d bytes", len(b))
						}
					})
				case n < 70:
					ds := []record.Digest{d, digestIn(0, 1), digestIn(1, 1), digestIn(2, 1), d}
					e.GetMany(ds, func(_ int, _ record.Meta, b []byte, _ bool) bool {
						if !whole(b) {
							t.Errorf("GetMany shows half a record of %d bytes", len(b))
						}
						return true
					})
				default:
					if _, buf, _ = e.Get(&d, buf[:0]); !whole(buf) {
						t.Errorf("Get shows half a record of %d bytes", len(buf))
					}
				}
			}
		})
	}
	wg.Wait()
	close(errs)
	for err := range errs {
		t.Error(err)
	}
}

const benchRecords = 1_000_000

func benchEngine(b *testing.B) (*Engine, []record.Digest, []byte) {
	e := open(b, Config{})
	body := body100(b)
	ds := make([]record.Digest, benchRecords)
	for i := range ds {
		ds[i] = digestOf(b, int64(i))
		if err := e.Put(&ds[i], record.Meta{Version: version(1)}, body); err != nil {
			b.Fatal(err)
		}
	}
	// The order of access is not that of insertion, as in life.
	rand.New(rand.NewPCG(1, 2)).Shuffle(len(ds), func(i, j int) { ds[i], ds[j] = ds[j], ds[i] })
	b.ReportAllocs()
	return e, ds, body
}

func BenchmarkGet(b *testing.B) {
	e, ds, _ := benchEngine(b)
	buf := make([]byte, 0, 256)
	i := 0
	for b.Loop() {
		if _, _, ok := e.Get(&ds[i], buf); !ok {
			b.Fatal("record is gone")
		}
		if i++; i == len(ds) {
			i = 0
		}
	}
}

func BenchmarkGetMany(b *testing.B) {
	e, ds, _ := benchEngine(b)
	var buf []byte
	i := 0
	for b.Loop() {
		e.GetMany(ds[i:i+64], func(_ int, _ record.Meta, body []byte, ok bool) bool {
			buf = append(buf[:0], body...)
			if !ok {
				b.Fatal("record is gone")
			}
			return true
		})
		if i += 64; i+64 > len(ds) {
			i = 0
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/64, "ns/record")
}

func BenchmarkPut(b *testing.B) {
	e, ds, body := benchEngine(b)
	i, v := 0, uint64(2)
	for b.Loop() {
		if err := e.Put(&ds[i], record.Meta{Version: version(v)}, body); err != nil {
			b.Fatal(err)
		}
		if i++; i == len(ds) {
			i, v = 0, v+1
		}
	}
}

// BenchmarkInsert fills an engine with records it does not have, splitting its
// pages, and empties it by DropPartition.
func BenchmarkInsert(b *testing.B) {
	for _, n := range []int{100_000, benchRecords} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			body := body100(b)
			ds := make([]record.Digest, n)
			for i := range ds {
				ds[i] = digestOf(b, int64(i))
			}
			e := open(b, Config{})
			for b.Loop() {
				for i := range ds {
					if err := e.Put(&ds[i], record.Meta{Version: version(1)}, body); err != nil {
						b.Fatal(err)
					}
				}
				for p := range cluster.Partitions {
					e.dropAndFree(p)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/record")
		})
	}
}

func TestTheLargestBodyFitsInMemoryBesideItsDeviceLocation(t *testing.T) {
	const writeBlock = 2 << 20
	cfg := crashConfig(disk.NewMemory("dev", MinDeviceSize(writeBlock), crashAlign), faulty.NewDir(), true)
	cfg.Log.WriteBlock = writeBlock
	e, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	key, body := record.Digest{1}, bytes.Repeat([]byte{7}, record.MaxSize)
	if err := e.Put(&key, record.Meta{Version: record.Version{Regime: 1, Stamp: 1, Node: 1}}, body); err != nil {
		t.Fatal(err)
	}
	if _, got, ok := e.Get(&key, nil); !ok || !bytes.Equal(got, body) {
		t.Errorf("Get returned %d bytes, %v; want the %d that were written", len(got), ok, len(body))
	}
}
