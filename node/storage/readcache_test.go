package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"headroom/hack/testmark"
	"headroom/hack/virtualtime"
	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/record"
	"headroom/workloads/keys"
)

// cachedConfig describes an engine with a read cache, on a device in memory.
func cachedConfig(deviceBytes, cacheBytes int64) Config {
	c := crashConfig(disk.NewMemory("d0", volumeHeaderSize+deviceBytes, crashAlign), faulty.NewDir(), false)
	c.Log.WriteBlock = 16 << 10
	c.ReadCacheBytes = cacheBytes
	return c
}

// loadRecords stores records of 1,000 bytes, and writes them to the device.
func loadRecords(t *testing.T, e *Engine, records int) {
	for k := range records {
		putting(t, e, k, 1, make([]byte, 1000))
		e.WriteFullBuffers()
	}
}

// countDeviceReads returns the number of records that f reads from the device.
func countDeviceReads(e *Engine, f func()) int {
	before := e.Devices()[0].DeviceReads
	f()
	return int(e.Devices()[0].DeviceReads - before)
}

func readRecords(e *Engine, from, to int) {
	for k := from; k < to; k++ {
		e.GetCached(new(numbered(k)), nil)
	}
}

// checkCache verifies that the items of each shard cover its arena, and agree with its counters and totals.
func checkCache(t *testing.T, c *readCache) {
	t.Helper()
	for i := range c.shards {
		s := &c.shards[i]
		records, used, at := 0, 0, 0
		handIsAtItem := s.hand == len(s.arena)
		for ; at < len(s.arena); at = s.nextItem(at) {
			handIsAtItem = handIsAtItem || at == s.hand
			if it := s.itemAt(at); it.counter != 0 {
				records++
				used += int(it.size)
				if got := int(s.counters[it.counter-1].item) - 1; got != at {
					t.Fatalf("the counter of the item at %d refers to %d", at, got)
				}
			}
		}
		got := fmt.Sprint(at, records, used, handIsAtItem)
		if want := fmt.Sprint(len(s.arena), s.numRecords, s.usedBytes, true); got != want {
			t.Fatalf("end, records, bytes and hand of the items: %s, want %s", got, want)
		}
	}
}

func TestAReadThroughTheCacheEqualsAReadWithoutIt(t *testing.T) {
	testmark.Slow(t)
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { compareCachedReads(t, seed) })
	}
}

func compareCachedReads(t *testing.T, seed uint64) {
	const records, steps = 300, 6000
	r := rand.New(rand.NewPCG(seed, 0))
	cfg := cachedConfig(640<<10, 16<<10<<(seed%4))
	cfg.Compression, cfg.MinTrainingRecords = seed%2 == 0, 8
	cfg.Log.EagerDefrag = true // the run is too short to use the device up
	e := open(t, cfg)

	// With one size, records land at the very locations that earlier uses of a block had.
	sizes := []int{1, 900}[seed%3%2]
	for step := range steps {
		k := r.IntN(1 + r.IntN(records))
		d := numbered(k)
		switch n := r.IntN(1000); {
		case n < 300:
			_ = e.Put(&d, versioned(step+1), orderText(1, uint64(step), 400+r.IntN(sizes))) // rejected while the device has failed
		case n < 320:
			m, _ := e.Meta(&d)
			e.RemoveDurably(&d, m.Version)
		case n < 325:
			e.DropPartition(d.Partition())
		case n < 345:
			_ = e.Flush()
			e.Defragment()
		case n < 350:
			_, _ = e.Compress(time.Duration(step) * time.Minute)
		case n < 351:
			_ = e.RetireDictionaries() // as after a truncation
		case n < 353:
			e.MarkDeviceFailed(0, disk.ErrStuck)
		case n < 400 && e.log.volumes[0].isFailed():
			if err := e.ResumeDevice(0); err != nil {
				t.Fatal(err)
			}
		default:
			compareReads(t, e, &d)
		}
		checkCache(t, e.readCache)
	}

	if hits := e.ReadCache().Hits; hits < 100 {
		t.Errorf("only %d reads were hits", hits)
	}
	if d := e.Devices()[0]; int(d.FreedBlocks) < d.Blocks/2 {
		t.Errorf("only %d of %d blocks were freed", d.FreedBlocks, d.Blocks)
	}
}

// compareReads compares all ways to read through the cache with Get.
func compareReads(t *testing.T, e *Engine, d *record.Digest) {
	t.Helper()
	const prefix = "kept"
	wantMeta, wantBody, wantFound := e.Get(d, []byte(prefix))
	check := func(name string, m record.Meta, body []byte, found bool) {
		if m != wantMeta || found != wantFound || !bytes.Equal(body, wantBody) {
			t.Fatalf("%s = %+v, %.40q, %v, want %+v, %.40q, %v", name, m, body, found, wantMeta, wantBody, wantFound)
		}
	}

	needsDevice := e.NeedsDeviceRead(d)
	m, body, found, ready := e.GetNonblocking(d, []byte(prefix))
	if ready == needsDevice {
		t.Fatalf("NeedsDeviceRead = %v, but GetNonblocking has ready = %v", needsDevice, ready)
	}
	if ready {
		check("GetNonblocking", m, body, found)
	}
	m, body, found = e.GetCached(d, []byte(prefix))
	check("GetCached", m, body, found)
}

func TestACachedBodyIsNotServedForALaterUseOfItsBlock(t *testing.T) {
	e := open(t, cachedConfig(512<<10, 64<<10))
	d := numbered(0)
	placeOf := func() logPlace {
		l, _ := e.locate(&d, nil, readBuffered)
		return l.logPlace
	}

	// Each record fills a block, so the record soon returns to its first location.
	var first logPlace
	for n := 1; n == 1 || placeOf().loc != first.loc || n == 2; n++ {
		if n > 500 {
			t.Fatal("the record never returned to its first location")
		}
		putting(t, e, 0, n, bytes.Repeat([]byte{byte(n)}, 15<<10))
		for range 2 + n%2 { // moves the record out of the write buffers
			putting(t, e, 1, n, make([]byte, 15<<10))
		}
		if err := e.Flush(); err != nil {
			t.Fatal(err)
		}
		if n == 1 {
			first = placeOf()
			readRecords(e, 0, 1)
			readRecords(e, 0, 1)
		}
	}

	if !e.readCache.contains(&d, first) {
		t.Fatal("the first version is not cached")
	}
	compareReads(t, e, &d)
}

func TestOnlyRepeatedClientReadsFillTheCache(t *testing.T) {
	testmark.Slow(t)
	const hot, records = 100, 2000
	e := open(t, cachedConfig(4<<20, 128<<10))
	loadRecords(t, e, records)

	readRecords(e, 0, hot)
	if used := e.ReadCache().UsedBytes; used != 0 {
		t.Errorf("single reads cached %d bytes", used)
	}
	readRecords(e, 0, hot)

	before := e.ReadCache()
	for range 4 {
		for p := range cluster.Partitions {
			e.Scan(p, 0, records, func(d *record.Digest, _ *record.Meta, _ []byte) { e.Get(d, nil) })
		}
	}
	if got := e.ReadCache(); got != before {
		t.Errorf("background reads changed the cache from %+v to %+v", before, got)
	}

	readRecords(e, hot, records)
	if n := countDeviceReads(e, func() { readRecords(e, 0, hot) }); n != 0 {
		t.Errorf("after one read of every other record, %d hot records were read from the device", n)
	}
}

func TestNewHotKeysReplaceOldOnes(t *testing.T) {
	const hot = 100
	e := open(t, cachedConfig(4<<20, 128<<10))
	loadRecords(t, e, 1000)
	for range 1000 {
		readRecords(e, 0, hot)
	}
	for range 200 {
		readRecords(e, hot, 2*hot)
	}
	if n := countDeviceReads(e, func() { readRecords(e, hot, 2*hot) }); n != 0 {
		t.Errorf("%d of the new hot records were read from the device", n)
	}
}

// The load is YCSB-B. An ideal cache would know the hottest records in advance, and have no overhead and no writes.
func TestACacheOfFivePercentIsCloseToAnIdealOne(t *testing.T) {
	testmark.Slow(t)
	const records, operations, exponent = 20_000, 100_000, 0.99
	e := open(t, cachedConfig(2*records*1100, records*1000/20))
	loadRecords(t, e, records)
	chooser, err := keys.New(keys.Spec{Distribution: keys.Zipfian, Exponent: exponent, Records: records})
	if err != nil {
		t.Fatal(err)
	}

	r := rand.New(rand.NewPCG(1, 2))
	body := make([]byte, 1000)
	run := func() {
		for range operations {
			if k := int(chooser.Next(r, records)); r.IntN(100) < 5 {
				putting(t, e, k, 2, body)
				e.WriteFullBuffers()
			} else {
				e.GetCached(new(numbered(k)), body[:0])
			}
		}
	}
	run() // warms the cache up
	got := float64(countDeviceReads(e, run))

	var all, cold float64
	for rank := 1; rank <= records; rank++ {
		weight := math.Pow(float64(rank), -exponent)
		all += weight
		if rank > records/20 {
			cold += weight
		}
	}
	if ideal := 0.95 * operations * cold / all; got > 1.15*ideal {
		t.Errorf("%.0f device reads, want at most 15%% more than %.0f", got, ideal)
	}
}

// gatedDevice is a device whose reads wait until gate is closed, and then fail with err.
type gatedDevice struct {
	disk.Device
	gate chan struct{} // nil lets all reads pass
	err  error
}

func (g *gatedDevice) ReadAt(p []byte, off int64) error {
	if g.gate != nil {
		<-g.gate
	}
	return errors.Join(g.err, g.Device.ReadAt(p, off))
}

func TestConcurrentBlockingReadsShareOneDeviceRead(t *testing.T) {
	for _, failure := range []error{nil, disk.ErrGone} {
		virtualtime.Test(t, func(t *testing.T) {
			cfg := cachedConfig(4<<20, 128<<10)
			device := &gatedDevice{Device: cfg.Log.Devices[0]}
			cfg.Log.Devices[0] = device
			e := open(t, cfg)
			putting(t, e, 1000, 1, []byte("shared"))
			loadRecords(t, e, 200)

			device.gate, device.err = make(chan struct{}), failure
			var wg sync.WaitGroup
			for i := range 20 {
				wg.Go(func() {
					m, body, _ := e.GetCached(new(numbered(1000)), []byte{byte(i)})
					if m.Unreadable != (failure != nil) {
						t.Errorf("with the error %v, Unreadable = %v", failure, m.Unreadable)
					}
					if want := append([]byte{byte(i)}, "shared"...); failure == nil && !bytes.Equal(body, want) {
						t.Errorf("body = %q, want %q", body, want)
					}
					clear(body)
				})
			}
			synctest.Wait()
			close(device.gate)
			wg.Wait()
			if n := e.Devices()[0].DeviceReads; n != 1 {
				t.Errorf("%d device reads, want 1", n)
			}
		})
	}
}

func TestAReaderMergesGetsAndFillsTheCache(t *testing.T) {
	e, r, _ := readerEngine(t)
	defer e.Close()
	defer r.Close()
	var err error
	if e.readCache, err = newReadCache(1 << 20); err != nil {
		t.Fatal(err)
	}

	// getMany starts n gets of two records before it waits for any, and returns the number of device reads.
	getMany := func(n int) int {
		ended := 0
		done := func(got *GetResult) {
			ended++
			if k := got.Tag.(int); !bytes.Equal(got.Body, readerBody(k, 1)) {
				t.Errorf("record %d has a wrong body of %d bytes", k, len(got.Body))
			}
		}
		return countDeviceReads(e, func() {
			for i := range n {
				r.Get(new(numbered(i%2)), i%2, done)
			}
			for r.Busy() {
				r.Wait(nil, done)
			}
			if ended != n {
				t.Errorf("%d of %d gets ended", ended, n)
			}
		})
	}

	if n := getMany(2 * 3 * maxMergedGets); n != 2*3 {
		t.Errorf("the first gets made %d device reads, want 6", n)
	}
	if n := getMany(100); n != 0 {
		t.Errorf("later gets made %d device reads, want 0", n)
	}
	if r.bytesInFlight != 0 {
		t.Errorf("%d bytes remain in flight", r.bytesInFlight)
	}
}
