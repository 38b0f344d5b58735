package storage

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/record"
)

// growingFile is a file on a file system with limit bytes of space. Its size is durable only after a sync.
type growingFile struct {
	*disk.Memory
	size, syncedSize, limit int64
	beforeChange            func() // called at each point at which the power can fail; may be nil
}

func (f *growingFile) Size() int64 { return f.size }

func (f *growingFile) reachCrashPoint() {
	if f.beforeChange != nil {
		f.beforeChange()
	}
}

func (f *growingFile) Grow(size int64) error {
	if size > f.limit {
		return syscall.ENOSPC
	}
	f.size = max(f.size, size)
	f.reachCrashPoint()
	return nil
}

func (f *growingFile) Sync() error {
	f.reachCrashPoint()
	f.syncedSize = f.size
	return f.Memory.Sync()
}

// growingLog is an engine whose log grows. Its caller does the background work.
type growingLog struct {
	*Engine
	t          *testing.T
	file       *growingFile
	dir        *faulty.Dir
	writeBlock int
}

const smallGrowingBlock = 16 << 10

func newGrowingLog(t *testing.T, writeBlock int) *growingLog {
	const limit = 1 << 30
	size := MinDeviceSize(writeBlock)
	file := &growingFile{Memory: disk.NewMemory("log", limit, 4096), size: size, syncedSize: size, limit: limit}
	g := &growingLog{t: t, file: file, dir: faulty.NewDir(), writeBlock: writeBlock}
	if err := g.open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { g.Close() })
	return g
}

func (g *growingLog) open() (err error) {
	g.Engine, err = Open(Config{Log: &LogConfig{Name: "n", Devices: []disk.Device{g.file}, Dir: g.dir, NewID: rand.Uint64,
		WriteBlock: g.writeBlock, InMemory: true, Grows: true, SerialIO: true}})
	return err
}

// afterPowerCut returns the log as a power cut would leave it, not yet opened.
func (g *growingLog) afterPowerCut(keep func() bool) *growingLog {
	file := &growingFile{Memory: g.file.CloneAfterCrash(keep), size: g.file.syncedSize, limit: g.file.limit}
	if keep != nil && keep() {
		file.size = g.file.size
	}
	return &growingLog{t: g.t, file: file, dir: g.dir.CloneAfterCrash(nil), writeBlock: g.writeBlock}
}

func (g *growingLog) put(k int, m record.Meta, body []byte) (err error) {
	d := numbered(k)
	for range 100 {
		if err = g.Put(&d, m, body); !errors.Is(err, ErrOverload) {
			break
		}
		g.log.volumes[0].grow()
		work(g.t, g.Engine)
	}
	return err
}

func (g *growingLog) mustPut(k, version int, body []byte) {
	g.t.Helper()
	if err := g.put(k, versioned(version), body); err != nil {
		g.t.Fatalf("put %d: %v", k, err)
	}
}

func TestALogGrowsWithItsRecordsButNotWithOverwrites(t *testing.T) {
	const keys, stored = 2000, 1024 + 64
	g := newGrowingLog(t, smallGrowingBlock)
	for n := range 20 * keys {
		g.mustPut(n%keys, n+1, make([]byte, 1024))
	}

	limit := int64(2*keys*stored*11/10) + MinDeviceSize(smallGrowingBlock) + maxBurstBlocks*smallGrowingBlock
	if g.file.size > limit {
		t.Errorf("the log has %d bytes for %d bytes of records, want at most %d", g.file.size, keys*stored, limit)
	}
	if usages := g.Usages(); len(usages) != 0 {
		t.Errorf("Usages() = %+v, want no limit while the log can grow", usages)
	}
}

func TestAGrowingLogHoldsTheLargestRecords(t *testing.T) {
	g := newGrowingLog(t, GrowingWriteBlock)
	body := bytes.Repeat([]byte{7}, record.MaxSize)
	for k := range 4 {
		g.mustPut(k, 1, body)
	}
	work(t, g.Engine)

	after := g.afterPowerCut(nil)
	if err := after.open(); err != nil {
		t.Fatal(err)
	}
	defer after.Close()
	for k := range 4 {
		if _, got, _ := after.Get(new(numbered(k)), nil); !bytes.Equal(got, body) {
			t.Errorf("record %d has %d bytes after a restart, want the %d that were written", k, len(got), len(body))
		}
	}
}

func TestAPowerCutWhileALogGrowsLosesNothingFlushed(t *testing.T) {
	g := newGrowingLog(t, smallGrowingBlock)
	rnd := rand.New(rand.NewPCG(1, 2))
	flushed, cutsInGrowth := 0, 0
	g.file.beforeChange = func() {
		if g.file.size > g.file.syncedSize {
			cutsInGrowth++
		}
		after := g.afterPowerCut(func() bool { return rnd.IntN(2) == 0 })
		if err := after.open(); err != nil {
			t.Fatalf("open after %d records: %v", flushed, err)
		}
		defer after.Close()
		for k := range flushed {
			if _, ok := after.Meta(new(numbered(k))); !ok {
				t.Fatalf("record %d of %d is lost", k, flushed)
			}
		}
		if corrupt := after.Recovery().CorruptRegions; corrupt > 0 {
			t.Fatalf("%d corrupt regions after %d records, want none", corrupt, flushed)
		}
	}

	for k := range 400 {
		g.mustPut(k, 1, make([]byte, 2000))
		if k%20 == 0 {
			work(t, g.Engine)
			flushed = k + 1
			g.log.volumes[0].grow()
		}
	}
	if cutsInGrowth < 10 {
		t.Errorf("the power failed in %d steps of growth, want at least 10", cutsInGrowth)
	}
}

func TestALogThatCannotGrowStopsWritesUntilThereIsSpace(t *testing.T) {
	g := newGrowingLog(t, smallGrowingBlock)
	g.file.limit = 1 << 20
	body := make([]byte, 1000)
	keys := 0
	var err error
	for ; err == nil; keys++ {
		err = g.put(keys, versioned(1), body)
	}
	if !errors.Is(err, ErrDeviceFull) {
		t.Fatalf("put: %v, want ErrDeviceFull", err)
	}
	if keys < 500 {
		t.Errorf("writes stopped after %d kB, want more than half of the file system", keys)
	}
	if d := g.Devices()[0]; d.Err != nil || !d.StopWrites {
		t.Errorf("the device has Err %v and StopWrites %t, want only stopped writes", d.Err, d.StopWrites)
	}
	tombstone := versioned(2)
	tombstone.Tombstone = true
	if err := g.put(0, tombstone, nil); err != nil {
		t.Errorf("delete: %v", err)
	}

	g.file.limit = 8 << 20
	g.log.volumes[0].grow()
	for k := range 1000 {
		g.mustPut(keys+k, 1, body)
	}
}

func TestALogThatLostItsGrownPartIsRejected(t *testing.T) {
	g := newGrowingLog(t, smallGrowingBlock)
	for k := range 500 {
		g.mustPut(k, 1, make([]byte, 1000))
	}
	after := g.afterPowerCut(nil)
	after.file.size = MinDeviceSize(smallGrowingBlock)
	if err := after.open(); err == nil || !strings.Contains(err.Error(), "truncated") {
		t.Errorf("Open: %v, want an error about the truncation", err)
	}
}
