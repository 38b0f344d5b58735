package storage

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/record"
)

// fill writes new keys from the given one on until writes stop, and returns the next key.
func (a *aging) fill(key int) int {
	for ; !a.e.Stats().StopWrites; key++ {
		a.write(key, record.Meta{}, 8)
	}
	return key
}

// free erases a key, or deletes it and removes the tombstone.
func (a *aging) free(key int, erase bool) {
	d := a.digest(key)
	if !erase {
		a.write(key, record.Meta{Tombstone: true}, 8)
		a.e.Remove(&d, a.last[key].Version)
	} else if !a.e.RemoveDurably(&d, a.last[key].Version) {
		a.t.Fatalf("key %d cannot be erased", key)
	}
	a.last[key] = record.Meta{Tombstone: true}
}

func TestAnyShareOfAFullIndexCanBeFreedPermanently(t *testing.T) {
	testmark.Slow(t)
	for seed, pct := range []int{2, 50, 97} {
		t.Run(fmt.Sprint(pct), func(t *testing.T) {
			a, rnd := newAging(t, seed == 1), rand.New(rand.NewPCG(uint64(seed), 1))
			keys, freed := a.fill(0), 0
			for key := range keys {
				if rnd.IntN(100) < pct {
					a.free(key, seed == 0 || seed == 1 && key%2 == 0)
					freed++
				}
			}
			if st := a.e.Stats(); st.Obsolete != int64(freed) || !a.e.NeedsCleanup() {
				t.Fatalf("%d entries are obsolete, want %d and an index cleanup", st.Obsolete, freed)
			}
			if !a.e.CleanIndex(func() bool { return true }) {
				t.Fatal("the index cleanup did not finish")
			}
			if st := a.e.Stats(); st.Tombstones+st.Obsolete != 0 {
				t.Fatalf("the index cleanup left %d tombstones and %d obsolete entries", st.Tombstones, st.Obsolete)
			}
			if a.e.NeedsCleanup() {
				t.Fatal("the index still needs a cleanup")
			}
			a.expectOnlyLiveVersionsOnDevice()
			a.crash()
			a.check(nil)
			if rec := a.e.Recovery(); rec.CorruptRegions+rec.TornRegions > 0 {
				t.Errorf("after the crash: %+v", rec)
			}
		})
	}
}

func TestIndexCleanupOverwritesNothingWhileSpaceIsFree(t *testing.T) {
	a := newAging(t, false)
	for key := range 1000 {
		a.write(key, record.Meta{}, 8)
	}
	for key := range 500 {
		a.free(key, true)
	}
	a.e.CleanIndex(func() bool { return true })
	if moved := a.e.Devices()[0].MovedBytes; moved > 0 || a.e.Stats().Obsolete != 500 {
		t.Errorf("the index cleanup moved %d bytes and left %d entries, want 0 and 500", moved, a.e.Stats().Obsolete)
	}
}

func TestAnEmptiedPartitionNeedsNoIndexCleanup(t *testing.T) {
	a := newAging(t, false)
	for key := range a.fill(0) {
		a.free(key, key%3 == 0)
	}
	a.e.awaitDrops()
	for _, when := range []string{"before", "after"} {
		if st := a.e.Stats(); st.IndexBytes != 0 || st.Obsolete != 0 {
			t.Errorf("%s a crash: %+v, want an empty index", when, st)
		}
		a.crash()
	}
}

// expectOnlyLiveVersionsOnDevice fails if a block holds a deleted record, which a scan would find once the block of
// its tombstone is reused.
func (a *aging) expectOnlyLiveVersionsOnDevice() {
	v, data := a.e.log.volumes[0], disk.AlignedBuffer(a.e.log.cfg.WriteBlock)
	durable := a.dev.CloneAfterCrash(nil)
	for n := range uint32(len(v.blocks)) {
		if err := durable.ReadAt(data, v.blockOffset(n)); err != nil {
			a.t.Fatal(err)
		}
		walkBlock(data, a.e.log.setID, v.slot, n, v.deviceBlockSize, func(r *storedRecord, _ int) {
			if _, ok := a.e.Meta(&r.digest); !ok && !r.meta.Tombstone {
				a.t.Fatalf("block %d holds the deleted record %x", n, r.digest)
			}
		})
	}
}

// fillableDevice is a device whose file system can become full.
type fillableDevice struct {
	disk.Device
	full *bool
}

func (d fillableDevice) WriteAt(p []byte, off int64) error {
	if *d.full {
		return syscall.ENOSPC
	}
	return d.Device.WriteAt(p, off)
}

func TestNothingCountsAsDurableOnAFullFileSystem(t *testing.T) {
	full := false
	e := open(t, crashConfig(fillableDevice{disk.NewMemory("dev", crashDevice, crashAlign), &full}, faulty.NewDir(), false))
	putting(t, e, 0, 1, []byte("body"))
	full = true
	if err := e.Flush(); !errors.Is(err, ErrDeviceFull) || e.NumHealthyDevices() != 1 || e.CleanIndex(func() bool { return true }) {
		t.Errorf("Flush() = %v with %d healthy devices, or a raid has finished; want ErrDeviceFull and one device", err, e.NumHealthyDevices())
	}
	full = false
	if err := e.Flush(); err != nil || e.DurablePosition() < e.LogPosition() || !e.CleanIndex(func() bool { return true }) {
		t.Errorf("with free space: Flush() = %v, %d of %d records are durable, or a raid has not finished", err, e.DurablePosition(), e.LogPosition())
	}
}
