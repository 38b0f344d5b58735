package storage

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/hack/virtualtime"
	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/record"
)

var driftSeeds = flag.Int("drift-seeds", 4, "seeds for each storage in TestWritesSucceedWhileLiveDataIsBelowTheLimit")

// driftingStore is an engine whose records change in size, and the bodies that it must hold.
type driftingStore struct {
	*Engine
	t        *testing.T
	rng      *rand.Rand
	text     []byte // each body is a part of it
	want     map[int][]byte
	keys     int // all keys so far are below it
	stamp    int
	peakHeld int64
	// minLiveShare is the least live data, as a share of the threshold, at which writes may stop.
	minLiveShare float64
}

func newDriftingStore(t *testing.T, seed uint64, cfg Config) *driftingStore {
	s := &driftingStore{Engine: open(t, cfg), t: t, rng: rand.New(rand.NewPCG(seed, 73)), want: map[int][]byte{}}
	s.minLiveShare = 0.99
	s.text = orderText(seed, seed, record.MaxSize+1<<10)
	return s
}

// share returns the usage as a share of the stop-writes threshold.
func (s *driftingStore) share() float64 { return s.Fullness(0, 0) }

// liveShare is like share, but counts only the bytes of records.
func (s *driftingStore) liveShare() float64 {
	st := s.Stats()
	share := float64(st.IndexBytes+st.DataBytes) / (0.9 * float64(s.memory.Limit.Load()))
	for _, v := range s.volumes() {
		share = max(share, float64(v.liveBytes)/(0.7*float64(len(v.blocks)*v.blockCapacity())))
	}
	return share
}

// write writes a record as a client or as a replica, and reports whether the engine accepted it. It fails the test if
// that disagrees with the engine's statistics.
func (s *driftingStore) write(k, size int) bool {
	s.t.Helper()
	s.stamp++
	d, body := numbered(k), s.text[s.rng.IntN(1<<10):][:size]
	stopped := s.Stats().StopWrites
	err := s.retry(func() (err error) {
		if stopped || s.stamp%2 == 0 {
			return s.Put(&d, versioned(s.stamp), body)
		}
		_, _, _, err = s.PutNewer(&d, versioned(s.stamp), body)
		return err
	})
	if stopped != (err != nil) {
		s.t.Fatalf("a write of %d bytes at %.3f of the threshold returned %v: %+v", size, s.share(), err, s.Stats())
	}
	if live := s.liveShare(); stopped && live < s.minLiveShare {
		s.t.Fatalf("writes stopped with live data at %.3f of the threshold", live)
	}
	if err == nil {
		s.want[k] = body
	}
	s.keys, s.peakHeld = max(s.keys, k+1), max(s.peakHeld, s.memory.AllocatedBytes.Load())
	return err == nil
}

// retry calls write again after the devices' background work, while it returns ErrOverload.
func (s *driftingStore) retry(write func() error) error {
	err := write()
	for try := 0; errors.Is(err, ErrOverload) && try < 100; try++ {
		for n := 0; n < 16 && s.Defragment(); n++ {
			s.WriteFullBuffers()
		}
		if err := s.Flush(); err != nil {
			s.t.Fatal(err)
		}
		err = write()
	}
	return err
}

// insert adds records until the usage reaches the given share of the threshold, or writes stop.
func (s *driftingStore) insert(share float64, size func() int) {
	for s.share() < share && s.write(s.keys, size()) {
	}
}

// rewrite overwrites the records in random order.
func (s *driftingStore) rewrite(size func(old int) int) {
	for _, k := range s.rng.Perm(s.keys) {
		if old, ok := s.want[k]; ok {
			s.write(k, size(len(old)))
		}
	}
}

// remove deletes or expires the chosen records, and then removes their tombstones.
func (s *driftingStore) remove(chosen func(size int) bool) {
	for k := range s.keys {
		body, ok := s.want[k]
		if !ok || !chosen(len(body)) {
			continue
		}
		d := numbered(k)
		m, _ := s.Meta(&d)
		if k%2 == 0 || !s.WriteTombstone(&d, m.Version) {
			s.stamp++
			m = versioned(s.stamp)
			m.Tombstone = true
			if err := s.retry(func() error { return s.Put(&d, m, nil) }); err != nil {
				s.t.Fatalf("delete: %v", err)
			}
		}
		s.Remove(&d, m.Version)
		delete(s.want, k)
	}
}

func (s *driftingStore) check() {
	s.t.Helper()
	var got []byte
	for k, want := range s.want {
		d := numbered(k)
		if _, got, _ = s.Get(&d, got[:0]); !bytes.Equal(got, want) {
			s.t.Fatalf("record %d has %d bytes, want %d other bytes", k, len(got), len(want))
		}
	}
	if n := s.Stats().Records; n != int64(len(s.want)) {
		s.t.Fatalf("%d records, want %d", n, len(s.want))
	}
}

// randomSizes returns a random distribution of sizes from least to most: one size, a narrow range or a wide one.
func (s *driftingStore) randomSizes(least, most int) func() int {
	logUniform := func() int {
		top := most
		for n := s.rng.IntN(14); n > 0 && top >= 2*least; n-- {
			top /= 2
		}
		return max(least, top-s.rng.IntN(top/2))
	}
	size := logUniform()
	return []func() int{
		func() int { return size },
		func() int { return 1 + s.rng.IntN(size) },
		logUniform,
	}[s.rng.IntN(3)]
}

// drift runs random phases of an application's life, with records of about least to most bytes.
func (s *driftingStore) drift(least, most int) {
	for range 5 {
		s.insert(0.6+s.rng.Float64()/2, s.randomSizes(least, most))
		switch sizes, share := s.randomSizes(least, most), s.rng.Float64(); s.rng.IntN(4) {
		case 0:
			s.rewrite(func(old int) int { return min(int(float64(old)*(0.7+share/2)), most) })
		case 1:
			s.rewrite(func(int) int { return max(sizes(), least) })
		case 2:
			pivot := sizes()
			s.remove(func(size int) bool { return size < pivot })
		case 3: // partitions migrate to another node
			for k := range s.want {
				if d := numbered(k); float64(d.Partition()) < share*cluster.Partitions {
					s.dropAndFree(d.Partition())
					delete(s.want, k)
				}
			}
		}
		share := s.rng.Float64()
		s.remove(func(int) bool { return s.rng.Float64() < share })
		for step := 0; step < 200 && s.compressor.enabled.Load(); step++ {
			if _, err := s.Compress(time.Duration(s.stamp) * time.Second); err != nil {
				s.t.Fatal(err)
			}
		}
		s.check()
	}
}

// Whatever the history of sizes, a write fails exactly if the statistics say that writes are stopped.
func TestWritesSucceedWhileLiveDataIsBelowTheLimit(t *testing.T) {
	testmark.Slow(t)
	const partlyFilledSpans = 14 << 20 // see node/docs/memory.md
	for _, storage := range []string{"memory", "file", "data-in-memory"} {
		for seed := range uint64(*driftSeeds) {
			t.Run(fmt.Sprintf("%s/seed=%d", storage, seed), func(t *testing.T) {
				if storage != "memory" && seed > 0 {
					testmark.Slow(t)
				}
				limit, most := int64(2<<20)<<(seed%4), record.MaxSize
				var cfg Config
				if storage != "memory" {
					cfg = fileConfig(t, t.TempDir(), 16<<20)
					cfg.Log.InMemory, cfg.Log.SerialIO = storage == "data-in-memory", true
					cfg.Log.WriteBlock, cfg.Log.StopWritesPct = 128<<10, DefaultStopWritesPct
					t.Cleanup(func() { cfg.Log.Devices[0].Close() })
					most = cfg.Log.WriteBlock/int(1+seed%2*3) - 256
				}
				cfg.MemoryLimit, cfg.Compression = limit, seed%3 == 2
				s := newDriftingStore(t, seed, cfg)
				if storage != "memory" && most > cfg.Log.WriteBlock/2 {
					s.minLiveShare = 0.5 // a record may leave half of its block empty
				}
				s.drift(int(limit>>14), most)
				if s.peakHeld > limit+partlyFilledSpans {
					t.Errorf("%d bytes were held with a limit of %d", s.peakHeld, limit)
				}
			})
		}
	}
}

// In these cases the blocks run out before live data reaches the threshold.
func TestADeviceThatRunsOutOfBlocksReportsThatWritesAreStopped(t *testing.T) {
	const block = 128 << 10
	for _, c := range []struct{ blocks, size int }{{128, block * 55 / 100}, {64, block * 34 / 100}, {20, 1000}} {
		cfg := crashConfig(disk.NewMemory("dev", volumeHeaderSize+int64(c.blocks)*block, crashAlign), faulty.NewDir(), false)
		cfg.Log.WriteBlock = block
		s := newDriftingStore(t, 1, cfg)
		fill := func() (err error) {
			for ; err == nil; s.keys++ {
				d := numbered(s.keys)
				if err = s.retry(func() error { return s.Put(&d, versioned(0), s.text[:c.size]) }); err == nil {
					s.want[s.keys] = s.text[:c.size]
				}
			}
			return err
		}
		if err := fill(); !errors.Is(err, ErrDeviceFull) || !s.Stats().StopWrites || s.share() < 1 || s.Defragment() {
			t.Fatalf("%+v: Put returned %v at %.2f of the threshold: %+v", c, err, s.share(), s.Devices())
		}
		full := len(s.want)
		s.remove(func(int) bool { return s.rng.IntN(2) == 0 })
		work(t, s.Engine)
		if s.Stats().StopWrites {
			t.Errorf("%+v: writes are stopped after deletes: %+v", c, s.Devices())
		}
		if err := fill(); !errors.Is(err, ErrDeviceFull) || len(s.want) < full*8/10 {
			t.Errorf("%+v: %v with %d records, although %d fitted before", c, err, len(s.want), full)
		}
		for p := range cluster.Partitions {
			s.dropAndFree(p)
		}
		work(t, s.Engine)
		if s.Devices()[0].UsedBytes != 0 {
			t.Errorf("%+v: dropped, but %+v", c, s.Devices())
		}
	}
}

// No background work runs here, so the writes themselves must keep memory within the limit.
func TestMemoryStaysWithinTheLimitWhenSizesChange(t *testing.T) {
	testmark.Slow(t)
	const limit = 32 << 20
	fixed := func(size int) func() int { return func() int { return size } }
	overwrite := func(share float64, from, to int) func(*driftingStore) {
		return func(s *driftingStore) {
			s.insert(share, fixed(from))
			s.rewrite(func(int) int { return to })
		}
	}
	replace := func(from, to int) func(*driftingStore) {
		return func(s *driftingStore) {
			s.insert(1, fixed(from))
			s.remove(func(int) bool { return s.rng.IntN(10) > 0 })
			s.insert(1, fixed(to))
		}
	}
	for name, change := range map[string]func(*driftingStore){
		"records grow":                    overwrite(0.85, 2000, 2100),
		"records shrink":                  overwrite(0.99, 1000, 700),
		"large records grow":              overwrite(0.8, 30_000, 33_000),
		"large records follow small ones": replace(500, 100_000),
		"small records follow large ones": replace(20_000, 300),
		"bodies follow index entries":     replace(100, 4000),
		"one of two sizes is deleted": func(s *driftingStore) {
			s.insert(1, func() int { return 1000 + s.keys%2*500 })
			s.remove(func(size int) bool { return size == 1500 })
			s.insert(1, fixed(500_000))
		},
	} {
		t.Run(name, func(t *testing.T) {
			if strings.Contains(name, "follow") {
				testmark.Slow(t)
			}
			s := newDriftingStore(t, 1, Config{MemoryLimit: limit})
			change(s)
			s.check()
			const hugePages = 2 * 2 << 20 // each of the two pools may be populating one
			if resident := s.memory.Resident.Load(); s.peakHeld > limit || resident > limit+hugePages {
				t.Errorf("%d bytes were held and %d are resident, with a limit of %d", s.peakHeld, resident, limit)
			}
		})
	}
}

func TestAWriteDoesABoundedAmountOfCompaction(t *testing.T) {
	testmark.Slow(t)
	const limit = 32 << 20
	s := newDriftingStore(t, 1, Config{MemoryLimit: limit})
	s.insert(1, func() int { return 1000 })
	s.remove(func(int) bool { return s.rng.IntN(2) == 0 })
	var longest int64
	for s.share() < 0.9 {
		before := s.compactor.partition.Load()
		s.write(s.keys, 2000)
		longest = max(longest, (s.compactor.partition.Load()-before+cluster.Partitions)%cluster.Partitions)
	}
	// A write takes at most two pages, and a pass is spread over 1/64 of 30 MiB.
	if longest == 0 || longest > cluster.Partitions*128/480+1 {
		t.Errorf("one write compacted %d partitions", longest)
	}
}

func TestReplicasStopAtTheLimitButAcceptSmallerVersions(t *testing.T) {
	const limit = 8 << 20
	e := open(t, Config{MemoryLimit: limit})
	put := func(k, stamp, size int) error {
		d := numbered(k)
		_, _, _, err := e.PutNewer(&d, versioned(stamp), make([]byte, size))
		return err
	}
	n := 0
	for ; n < 2*limit/4000 && put(n, 1, 4000) == nil; n++ {
	}
	if s := e.Stats(); s.AllocatedBytes > limit || s.IndexBytes+s.DataBytes < limit*15/16 {
		t.Fatalf("a replica stopped at %+v, with a limit of %d", s, limit)
	}
	e.SetMemoryLimit(limit / 2)
	for k := range n {
		if err := put(k, 2, 1000); err != nil {
			t.Fatalf("a smaller version of record %d: %v", k, err)
		}
	}
}

func TestBackgroundCompactionFreesSparseMemoryAndThenRests(t *testing.T) {
	testmark.Slow(t)
	for _, limit := range []int64{0, 64 << 20} {
		virtualtime.Test(t, func(t *testing.T) {
			s := newDriftingStore(t, 1, Config{MemoryLimit: limit})
			for k := range 40_000 {
				s.write(k, 100)
			}
			s.remove(func(int) bool { return s.rng.IntN(50) == 0 })
			if s.compact(1) {
				t.Error("a pass started for 2 % of the memory")
			}
			s.remove(func(int) bool { return s.rng.IntN(10) > 0 }) // this also empties partitions
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			s.RunCompaction(ctx)
			s.check()
			// One partly filled span remains for the index and one for the bodies, and shared rows are on the heap.
			if st := s.Stats(); st.AllocatedBytes > st.IndexBytes+st.DataBytes+3*64<<10 || s.compact(1) {
				t.Errorf("after compaction: %+v", st)
			}
		})
	}
}

func TestCompactionMovesEntriesOfManyWriters(t *testing.T) {
	testmark.Slow(t)
	e := open(t, Config{})
	const n = 3 << 12
	meta := func(k uint64) record.Meta {
		return record.Meta{Version: record.Version{Regime: uint32(k), Stamp: 1, Node: 1}}
	}
	for k := range uint64(n) {
		d := digestIn(5, k)
		if err := e.Put(&d, meta(k), nil); err != nil {
			t.Fatal(err)
		}
	}
	for k := uint64(0); k < n; k += 2 {
		d := digestIn(5, k)
		e.Remove(&d, meta(k).Version)
	}
	before := e.Stats()
	for e.compact(movesPerStep) {
	}
	for k := uint64(1); k < n; k += 2 {
		d := digestIn(5, k)
		if m, _ := e.Meta(&d); m != meta(k) {
			t.Fatalf("record %d has %+v", k, m)
		}
	}
	e.dropAndFree(5)
	if after := e.Stats(); after.IndexBytes != 0 {
		t.Errorf("%+v before compaction, and %+v after a drop", before, after)
	}
}

func TestCompactionRunsBesideReadsWritesDropsAndClose(t *testing.T) {
	testmark.Slow(t)
	const workers, keys = 3, 1500
	e := open(t, Config{MemoryLimit: 4 << 20})
	var compactor, writers sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	compactor.Go(func() {
		for ctx.Err() == nil {
			e.compact(1)
		}
	})
	for w := range workers {
		writers.Go(func() {
			rng, got := rand.New(rand.NewPCG(uint64(w), 8)), []byte(nil)
			for round := range 12 {
				want := func(k int) []byte { return bytes.Repeat([]byte{byte(k), byte(round)}, 100+round%4*60) }
				for _, k := range rng.Perm(keys) {
					d := digestIn(w, uint64(k))
					if err := e.Put(&d, versioned(round), want(k)); err != nil {
						t.Error(err)
						return
					}
				}
				for k := range keys {
					d := digestIn(w, uint64(k))
					if _, got, _ = e.Get(&d, got[:0]); !bytes.Equal(got, want(k)) {
						t.Errorf("round %d: record %d has other bytes", round, k)
						return
					}
					if rng.IntN(2) == 0 {
						e.Remove(&d, versioned(round).Version)
					}
				}
				if round%5 == 4 {
					e.dropAndFree(w)
				}
			}
		})
	}
	writers.Wait()
	if err := e.Close(); err != nil || e.compact(1) {
		t.Errorf("Close returned %v, or did not stop compaction", err)
	}
	cancel()
	compactor.Wait()
}

// BenchmarkDrift overwrites the records of an engine at 85 % of its threshold with ones of another size. Its writes
// do all the compaction.
func BenchmarkDrift(b *testing.B) {
	e, ds, body := benchEngine(b)
	s := e.Stats()
	e.SetMemoryLimit((s.IndexBytes + s.DataBytes) * 100 / 85 * 100 / stopWritesPct)
	i, v := 0, uint64(2)
	for b.Loop() {
		if err := e.Put(&ds[i], record.Meta{Version: version(v)}, body[(v+1)%2*8:]); err != nil {
			b.Fatal(err)
		}
		if i++; i == len(ds) {
			i, v = 0, v+1
		}
	}
}
