package storage

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
)

// stallAndResume stalls a device, drops its partitions as their refill does, and resumes it.
func stallAndResume(t *testing.T, e *Engine, slot int, drop func(p int)) {
	t.Helper()
	e.MarkDeviceFailed(slot, disk.ErrStuck)
	e.DetachFailedDevices()
	for _, p := range e.log.partitionsOnDevice(slot) {
		drop(p)
	}
	if err := e.ResumeDevice(slot); err != nil {
		t.Fatal(err)
	}
}

// checkLiveBytes fails unless the devices count exactly the records of the index, each on its partition's device.
func checkLiveBytes(t *testing.T, e *Engine) {
	t.Helper()
	for p := range cluster.Partitions {
		e.visitAll(p, func(en *entry) {
			if slot, _, _ := splitLoc(e.deviceLoc(en.loc)); int(slot) != e.DeviceSlotOf(p) {
				t.Errorf("partition %d is on device %d, but has a record on device %d", p, e.DeviceSlotOf(p), slot)
			}
		})
	}
	if err := checkBlocks(e); err != nil {
		t.Error(err)
	}
}

// TestCrashWhilePartitionsMoveLosesNothingFlushed runs the script of the crash sweep between the steps of the moves, and
// crashes before the operations on the devices and the directory.
func TestCrashWhilePartitionsMoveLosesNothingFlushed(t *testing.T) {
	testmark.Slow(t)
	for seed := range uint64(*crashOps / 125) {
		devices := &rack{dir: faulty.NewDir()}
		for range 2 + seed%2 {
			devices.devs = append(devices.devs, disk.NewMemory("dev", crashDevice, crashAlign))
		}
		r := &rig{ledger: newLedger(), rnd: rand.New(rand.NewPCG(seed, 1)), inMemory: seed%4 == 1, erases: seed%3 == 0, large: seed%2 == 1}
		steps := func(n int) {
			for range n {
				r.ops = 0 // no restarts
				if err := r.step(); err != nil {
					t.Fatal(err)
				}
			}
		}

		// The script uses the first five partitions. The crashes end with the batch after theirs.
		moving := false
		crash := func(op faulty.Op) faulty.Fault {
			if !moving || op.Kind == faulty.OpRead || r.rnd.IntN(3) > 0 || t.Failed() {
				return faulty.None
			}
			share := []float64{0, 0.5, 1}[r.rnd.IntN(3)]
			e, err := devices.crashed(func() bool { return r.rnd.Float64() < share }).open(faulty.New(nil), r.inMemory)
			if err == nil {
				err = errors.Join(r.ledger.check(e), e.Close())
			}
			if err != nil {
				t.Errorf("seed %d, crash at %+v: %v", seed, op, err)
			}
			return faulty.None
		}
		var err error
		if r.e, err = devices.open(faulty.New(crash), r.inMemory); err != nil {
			t.Fatal(err)
		}

		for slot := range devices.devs {
			stallAndResume(t, r.e, slot, r.drop)
			steps(150)
			calls := 0
			_ = r.e.Rebalance(func() bool { // a drop by the script interrupts a move
				calls++
				if moving = calls <= 5; moving {
					steps(15)
				}
				return true
			})
			moving = false
			if err := errors.Join(r.e.Rebalance(func() bool { return true }), r.ledger.check(r.e)); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			checkLiveBytes(t, r.e)
		}
		r.e.Close()
	}
}

func TestPartitionsMoveBackWhileTheyAreWritten(t *testing.T) {
	const keys = 600
	r := newRack(3)
	e, err := r.open(faulty.New(nil), false)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	stallAndResume(t, e, 1, e.dropAndFree)

	round := 0
	writeAll := func() {
		round++
		for k := range keys {
			putting(t, e, k, round, spreadBody(k+round))
		}
		work(t, e)
	}
	writeAll()

	var wg sync.WaitGroup
	for err := errMoveInterrupted; err != nil; wg.Wait() { // a write that finds the new device busy interrupts a move
		wg.Go(func() { writeAll(); writeAll() })
		err = e.Rebalance(func() bool { return true })
	}

	if got := homesOf(e, 3); slices.Min(got) != cluster.Partitions/3 {
		t.Errorf("partitions per device: %v", got)
	}
	checkLiveBytes(t, e)
	recovered, err := r.crashed(nil).open(faulty.New(nil), false)
	if err != nil {
		t.Fatal(err)
	}
	defer recovered.Close()
	for k := range keys {
		d := numbered(k)
		for _, e := range []*Engine{e, recovered} {
			if _, body, ok := e.Get(&d, nil); !ok || !bytes.Equal(body, spreadBody(k+round)) {
				t.Fatalf("record %d is missing or outdated", k)
			}
		}
	}
}

// The copies of a move that did not end stay on the new device. A warm start does not see them.
func TestTheCopiesOfAnInterruptedMoveNeverBecomeValid(t *testing.T) {
	r := newRack(2)
	reopen := func() *Engine {
		r = r.crashed(nil)
		e, err := r.open(faulty.New(nil), false)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { e.Close() })
		return e
	}
	e := reopen()

	// Too few partitions are displaced for Open to move them.
	d := numbered(1)
	p, slot := d.Partition(), e.DeviceSlotOf(d.Partition())
	e.MarkDeviceFailed(slot, disk.ErrStuck)
	e.DropPartition(p)
	putting(t, e, 1, 1, []byte("old"))
	if err := e.ResumeDevice(slot); err != nil {
		t.Fatal(err)
	}

	err := e.Rebalance(func() bool {
		putting(t, e, 1, 2, []byte("copied"))
		return e.log.moves[p] == nil
	})
	if !errors.Is(err, errMoveInterrupted) || e.DeviceSlotOf(p) == slot {
		t.Fatalf("Rebalance: %v", err)
	}
	checkLiveBytes(t, e)
	if err := e.shutdown(); err != nil {
		t.Fatal(err)
	}

	e = reopen()
	e.DropPartition(p)
	work(t, e)
	if _, ok := reopen().Meta(&d); ok {
		t.Error("the dropped record is back after a crash")
	}
}

func TestAPartitionStaysWhenItsNewDeviceStallsAgain(t *testing.T) {
	e, err := newRack(2).open(faulty.New(nil), false)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	stallAndResume(t, e, 1, e.dropAndFree)
	for k := range 600 {
		putting(t, e, k, 1, spreadBody(k))
	}

	calls := 0
	err = e.Rebalance(func() bool {
		if calls++; calls == 3 {
			e.MarkDeviceFailed(1, disk.ErrStuck)
		}
		return true
	})
	if !errors.Is(err, disk.ErrStuck) || homesOf(e, 2)[1] != 0 {
		t.Errorf("Rebalance: %v, with %v partitions per device", err, homesOf(e, 2))
	}
	checkLiveBytes(t, e)
}

// Each device is flushed on its own, at random, and partitions move in between.
func TestARecordSurvivesACrashOnceItsDeviceHasReachedItsPosition(t *testing.T) {
	type write struct {
		key, slot int
		position  uint64
	}
	r, random := newRack(2), rand.New(rand.NewPCG(1, 1))
	e, err := r.open(faulty.New(nil), false)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	stallAndResume(t, e, 1, e.dropAndFree)

	var writes []write
	aheadOfOthers := 0
	step := func() {
		d := numbered(len(writes))
		putting(t, e, len(writes), 1, spreadBody(len(writes)))
		writes = append(writes, write{len(writes), e.DeviceToAwait(d.Partition()), e.LogPosition()})
		if err := e.log.volumes[random.IntN(2)].flush(allAndSync); err != nil {
			t.Fatal(err)
		}

		recovered, err := r.crashed(func() bool { return false }).open(faulty.New(nil), false)
		if err != nil {
			t.Fatal(err)
		}
		defer recovered.Close()
		for _, w := range writes {
			d := numbered(w.key)
			isDurable := w.position <= e.DurablePositionOf(w.slot)
			if _, _, found := recovered.Get(&d, nil); isDurable && !found {
				t.Fatalf("record %d counts as durable, but a crash loses it", w.key)
			}
			if isDurable && w.position > e.DurablePosition() {
				aheadOfOthers++
			}
		}
	}

	const steps = 20
	for range steps {
		step()
	}
	err = e.Rebalance(func() bool {
		if len(writes) < 2*steps {
			step()
		}
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(writes, func(w write) bool { return w.slot == AllDevices }) {
		t.Error("no write during the moves has waited for both devices")
	}
	for range steps {
		step()
	}
	if aheadOfOthers == 0 {
		t.Error("every write has waited for both devices")
	}
}
