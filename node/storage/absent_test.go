package storage

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
)

// dropFailedDevices drops the partitions of the failed devices, as a node does once they are superseded.
func dropFailedDevices(e *Engine) (dropped []int) {
	e.DetachFailedDevices()
	for p := range cluster.Partitions {
		if e.Access(p) != Online {
			e.DropPartition(p)
			dropped = append(dropped, p)
		}
	}
	return dropped
}

// swapRig has one directory, and several devices that take turns in its only slot.
type swapRig struct {
	dir     *faulty.Dir
	devices []*disk.Memory
}

func newSwapRig(devices int) *swapRig {
	r := &swapRig{dir: faulty.NewDir()}
	for range devices {
		r.devices = append(r.devices, disk.NewMemory("dev", crashDevice, crashAlign))
	}
	return r
}

type staysOpen struct{ disk.Device }

func (staysOpen) Close() error { return nil }

func (r *swapRig) config(device int, faults func(faulty.Op) faulty.Fault) Config {
	s := faulty.New(faults)
	c := crashConfig(r.devices[device], r.dir, false)
	c.Log.Dir = s.WrapDir(r.dir)
	c.Log.Devices = []disk.Device{s.WrapDevice(staysOpen{r.devices[device]})}
	return c
}

// Whichever devices are present at each start, and wherever a start is interrupted, a partition is Online with its
// record if its device is present, and Absent otherwise.
func TestAPartitionIsOnlineExactlyWhenItsDeviceIsPresent(t *testing.T) {
	testmark.Slow(t)
	const partitions = 6
	seeds := uint64(100)
	if testing.Short() {
		seeds = 10
	}
	for seed := range seeds {
		rnd := rand.New(rand.NewPCG(seed, 1))
		r := newSwapRig(3)
		holder := map[int]int{}
		for step := range 30 {
			device := rnd.IntN(len(r.devices))
			writesLeft := rnd.IntN(40)
			e, err := Open(r.config(device, func(op faulty.Op) faulty.Fault {
				if op.Kind == faulty.OpRead {
					return faulty.None
				}
				if writesLeft--; writesLeft < 0 {
					return faulty.Error
				}
				return faulty.None
			}))
			if errors.Is(err, faulty.ErrInjected) {
				keep := func() bool { return rnd.IntN(2) == 0 }
				r.dir, r.devices[device] = r.dir.CloneAfterCrash(keep), r.devices[device].CloneAfterCrash(keep)
				continue
			}
			if err != nil {
				t.Fatalf("seed %d, step %d: %v", seed, step, err)
			}
			writesLeft = 1 << 30

			for p, at := range holder {
				d := digestIn(p, 1)
				if _, found := e.Meta(&d); found != (at == device) || found != (e.Access(p) == Online) {
					t.Fatalf("seed %d, step %d: with device %d, partition %d of device %d has access %d, found = %v",
						seed, step, device, p, at, e.Access(p), found)
				}
			}

			d := digestIn(rnd.IntN(partitions), 1)
			e.DropPartition(d.Partition())
			holder[d.Partition()] = device
			stop := []func() error{e.Close, e.Shutdown}[rnd.IntN(2)]
			if err := errors.Join(e.Put(&d, versioned(1+step), []byte("x")), e.Flush(), stop()); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestASnapshotOfAnAbsentDeviceIsRejected(t *testing.T) {
	for _, sameRun := range []bool{false, true} {
		r := newSwapRig(3)
		e := open(t, r.config(0, nil))
		r.devices[2] = r.devices[0].CloneAfterCrash(nil)
		if !sameRun {
			e = open(t, r.config(0, nil))
		} else if err := e.AddUptime(2 * UptimeInterval); err != nil {
			t.Fatal(err)
		}
		putting(t, e, 0, 1, nil)
		work(t, e)
		if err := open(t, r.config(1, nil)).AddUptime(UptimeInterval); err != nil {
			t.Fatal(err)
		}

		if _, err := Open(r.config(2, nil)); err == nil || !strings.Contains(err.Error(), "older copy") {
			t.Errorf("same run = %v: Open with the snapshot: %v, want it rejected", sameRun, err)
		}
		if got := open(t, r.config(0, nil)).Stats().Records; got != 1 {
			t.Errorf("same run = %v: the real device has %d records, want 1", sameRun, got)
		}
	}
}

func TestAStallThatEndsInAnErrorNeedsARestart(t *testing.T) {
	r := newSwapRig(1)
	e := open(t, r.config(0, nil))
	putting(t, e, 0, 1, nil)
	work(t, e)
	e.MarkDeviceFailed(0, disk.ErrStuck)
	e.MarkDeviceFailed(0, disk.ErrGone)
	e.DetachFailedDevices()
	if err := e.ResumeDevice(0); !errors.Is(err, disk.ErrGone) || e.Access(0) != Absent {
		t.Errorf("ResumeDevice = %v with access %d, want ErrGone and Absent", err, e.Access(0))
	}

	if err := e.Shutdown(); err != nil {
		t.Fatal(err)
	}
	if got := open(t, r.config(0, nil)).Stats().Records; got != 1 {
		t.Errorf("%d records after the restart, want 1", got)
	}
}

func TestTheDictionariesOfAFailedDeviceAreKept(t *testing.T) {
	onDevices(t, func(t *testing.T, s *compressedStore) {
		s.fill(0, 1)
		s.settle(time.Second)
		work(t, s.Engine)
		for slot := range s.Devices() {
			s.MarkDeviceFailed(slot, disk.ErrGone)
		}
		s.DetachFailedDevices()
		s.settle(3 * checkInterval)

		s.restart(true, nil)
		s.check(2.5)
	})
}
