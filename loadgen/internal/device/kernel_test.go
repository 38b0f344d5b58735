package device

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"headroom/hack/testmark"
	"headroom/hack/virtualtime"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/hlc"
	"headroom/node/record"
	"headroom/node/storage"
)

// These tests count the requests to a loop device. They run in virtual time, which does not advance during a system call,
// so the counts do not depend on the speed of the machine.

// loopDevice is a loop device on a new file in memory.
type loopDevice struct {
	disk.Device
	t *testing.T
}

func newLoopDevice(t *testing.T, size int64) loopDevice {
	t.Helper()
	testmark.Slow(t)
	f, err := os.CreateTemp("/dev/shm", "headroom-test-")
	if err != nil {
		t.Skipf("no file for a loop device: %v", err)
	}
	defer os.Remove(f.Name())
	defer f.Close()
	if err := f.Truncate(size); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("losetup", "--find", "--show", f.Name()).Output()
	if err != nil {
		t.Skipf("no loop device, which needs root: %v", err)
	}
	path := strings.TrimSpace(string(out))
	t.Cleanup(func() {
		if out, err := exec.Command("losetup", "--detach", path).CombinedOutput(); err != nil {
			t.Errorf("detach %s: %v: %s", path, err, out)
		}
	})
	d, err := disk.Open(path, disk.Options{BlockingIO: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return loopDevice{d, t}
}

// Close leaves the device open, because the engine closes its devices.
func (loopDevice) Close() error { return nil }

// counters holds the kernel's counters that counterNames lists.
type counters [5]float64

var counterNames = [...]string{"reads", "sectors read", "writes", "sectors written", "flushes"}

// count returns by how much the kernel's counters rise during do. Requests include those that the kernel merged.
func (l loopDevice) count(do func()) (rise counters) {
	read := func() counters {
		text, err := os.ReadFile("/sys/block/" + filepath.Base(l.Info().Path) + "/stat")
		fields := strings.Fields(string(text))
		if err != nil || len(fields) < 16 {
			l.t.Fatalf("the kernel's counters: %q, %v", text, err)
		}
		field := func(n int) float64 {
			v, _ := strconv.ParseFloat(fields[n-1], 64)
			return v
		}
		return counters{field(1) + field(2), field(3), field(5) + field(6), field(7), field(16)}
	}
	before := read()
	do()
	for i, after := range read() {
		rise[i] = after - before[i]
	}
	return rise
}

func wantWithinFivePercent(t *testing.T, got, want counters) {
	t.Helper()
	for i, name := range counterNames {
		line := fmt.Sprintf("%s: %.0f, want %.0f (%+.1f %%)", name, got[i], want[i], 100*(got[i]/want[i]-1))
		if math.Abs(got[i]-want[i]) <= 0.05*want[i] && want[i] > 0 {
			t.Log(line)
		} else {
			t.Error(line)
		}
	}
}

func TestTheACTPatternSyncsEachBlockAndReadsSectors(t *testing.T) {
	loop := newLoopDevice(t, 16<<20)
	d, err := OpenLikeACT(t.Context(), loop)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	const reads, blocks = 2000 * 5, 118 // 5 s of 1x
	// Kernels differ in how they count a flush, so the test measures one.
	synced := loop.count(func() {
		if err := errors.Join(loop.WriteAt(disk.AlignedBuffer(ACTBlockBytes), 0), loop.Sync()); err != nil {
			t.Error(err)
		}
	})
	got := loop.count(func() {
		virtualtime.Test(t, func(t *testing.T) {
			cfg := newConfig(d)
			cfg.Load.Rate, cfg.Load.AlignBytes, cfg.SyncedWrites, cfg.Duration = ACTRate, d.BlockSize(), true, 5*time.Second
			wantFailure(t, mustRun(t, cfg), "", "")
		})
	})
	if got[4] < blocks*synced[4] {
		t.Errorf("%.0f flushes, want at least %.0f for each of %d blocks", got[4], synced[4], blocks)
	}
	wantWithinFivePercent(t, got, counters{reads + blocks, reads*3 + blocks*256, got[2], blocks * 256, got[4]})
}

// testBlock is half of the default write block, so that a short test counts enough blocks.
const testBlock = EngineBlockBytes / 2

func TestTheEnginePatternMatchesTheEngine(t *testing.T) {
	loop := newLoopDevice(t, 144<<20)               // a smaller device would need extra syncs to free blocks
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // otherwise the engine's syncs race with its defragmentation
	buffered := Load{Pattern: PatternEngine, Rate: 1200, ReadShare: 1.0 / 6, RecordBytes: ACTRecordBytes, BlockBytes: testBlock,
		AlignBytes: loop.BlockSize()}
	commits := buffered
	commits.CommitToDevice, commits.Rate, commits.ReadShare = true, ACTRate, ACTReadShare
	configs := []Config{newConfig(loop), newConfig(loop)}
	configs[0].Load, configs[0].Duration = buffered, time.Minute
	configs[1].Load, configs[1].Duration = commits, 12*time.Second
	var engine []counters
	virtualtime.Test(t, func(t *testing.T) {
		e := openEngine(t, loop)
		for i, cfg := range configs {
			before := e.Devices()[0]
			e.running(cfg.Load.CommitToDevice, func() { engine = append(engine, loop.count(func() { e.apply(cfg.Load, cfg.Duration) })) })

			// The engine has no fixed mark, so the pattern gets the mean live share of the blocks that were freed.
			after := e.Devices()[0]
			moved, freed := after.MovedBytes-before.MovedBytes, (after.FreedBlocks-before.FreedBlocks)*testBlock
			configs[i].Load.DefragLowWater = float64(moved) / float64(freed)
		}
	})
	for i, cfg := range configs {
		virtualtime.Test(t, func(t *testing.T) {
			t.Logf("commit-to-device: %t", cfg.Load.CommitToDevice)
			wantWithinFivePercent(t, loop.count(func() { wantFailure(t, mustRun(t, cfg), "", "") }), engine[i])
		})
	}
}

// testEngine is a node's storage engine.
type testEngine struct {
	*storage.Engine
	t       *testing.T
	rng     *rand.Rand
	records int
	stamp   hlc.Stamp
}

// openEngine returns an engine in its steady state, whose live records fill half of the device.
func openEngine(t *testing.T, d disk.Device) *testEngine {
	engine, err := storage.Open(storage.Config{Log: &storage.LogConfig{Name: "test", Node: 1, NewID: rand.Uint64,
		Devices: []disk.Device{d}, Dir: faulty.NewDir(), WriteBlock: testBlock}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { engine.Close() })
	e := &testEngine{Engine: engine, t: t, rng: rand.New(rand.NewPCG(1, 2)), records: int(d.Size()) / 2 / ACTRecordBytes}
	e.running(false, func() {
		for i := range 5 * e.records { // loads the records, and overwrites them until their ages are mixed
			key := i
			if i >= e.records {
				key = e.rng.IntN(e.records)
			}
			e.write(key)
			if i%100 == 0 {
				time.Sleep(100 * time.Millisecond)
			}
		}
	})
	return e
}

// running runs the engine's background work during do.
func (e *testEngine) running(commit bool, do func()) {
	ctx, stop := context.WithCancel(e.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { e.Run(ctx, commit) })
	defer wg.Wait()
	defer stop()
	do()
	synctest.Wait()
}

func digestOf(key int) *record.Digest {
	d, _ := record.NewDigest("", record.Int(int64(key))) // an integer key is always valid
	return &d
}

func (e *testEngine) write(key int) {
	const recordHeader = 64
	e.stamp++
	meta := record.Meta{Version: record.Version{Regime: 1, Stamp: e.stamp, Node: 1}, Generation: 1}
	if err := e.Put(digestOf(key), meta, make([]byte, ACTRecordBytes-recordHeader)); err != nil {
		e.t.Fatal(err)
	}
}

// apply reads and writes random records at the rates of l.
func (e *testEngine) apply(l Load, duration time.Duration) {
	writes, readsDue := l.Rate*(1-l.ReadShare), 0.0
	for range int(writes * duration.Seconds()) {
		e.write(e.rng.IntN(e.records))
		time.Sleep(time.Duration(float64(time.Second) / writes))
		for readsDue += l.Rate * l.ReadShare / writes; readsDue >= 1; readsDue-- {
			e.Get(digestOf(e.rng.IntN(e.records)), nil)
		}
	}
}
