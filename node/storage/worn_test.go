package storage

import (
	"fmt"
	"syscall"
	"testing"

	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/record"
)

// worn is a device with a bad sector.
type worn struct {
	disk.Device
	bad int64 // where it is; 0: there is none
}

func (w *worn) ReadAt(p []byte, off int64) error {
	if w.bad != 0 && off <= w.bad && w.bad < off+int64(len(p)) {
		return fmt.Errorf("at %d: %w", off, syscall.EIO)
	}
	return w.Device.ReadAt(p, off)
}

// newWorn opens an engine on such a device and writes keys 0 to n-1. The device's caches
// are empty then. lost are the keys whose records touch the bad sector.
func newWorn(t *testing.T, n int) (e *Engine, w *worn, c Config, lost map[int]bool) {
	t.Helper()
	mem, dir := disk.NewMemory("dev", crashDevice, crashAlign), faulty.NewDir()
	e = open(t, crashConfig(mem, dir, false))
	for k := range n {
		putting(t, e, k, 1, fmt.Appendf(make([]byte, 300), "%d", k))
	}
	if err := e.Shutdown(); err != nil {
		t.Fatal(err)
	}
	w = &worn{Device: mem.CloneAfterCrash(nil)}
	c = crashConfig(w, dir.CloneAfterCrash(nil), false)
	c.Log.EagerDefrag = true
	e = open(t, c)
	place := func(k int) (from, to int64) {
		d := numbered(k)
		en := entryOf(e, &d)
		_, b, off := splitLoc(en.loc)
		v := e.log.presentVolumes[0]
		first, last := v.alignedRange(off, en.size)
		return v.blockOffset(b) + int64(first), v.blockOffset(b) + int64(last)
	}
	w.bad, _ = place(n / 2)
	lost = map[int]bool{}
	for k := range n {
		from, to := place(k)
		lost[k] = from <= w.bad && w.bad < to
	}
	return e, w, c, lost
}

func TestABadSectorCorruptsRecordsButDoesNotFailTheDevice(t *testing.T) {
	e, w, _, lost := newWorn(t, 200)
	check := func(when string) {
		t.Helper()
		for k := range 200 {
			d := numbered(k)
			for range 4 {
				m, body, ok := e.Get(&d, nil)
				if !ok || m.Unreadable != lost[k] || m.Version.IsDamaged() != lost[k] || !lost[k] && string(body[300:]) != fmt.Sprint(k) {
					t.Fatalf("%s: key %d: there %v, %+v; damaged %v", when, k, ok, m, lost[k])
				}
			}
		}
		if e.NumHealthyDevices() != 1 {
			t.Fatalf("%s: the device was given up", when)
		}
	}
	check("read")
	if n := e.Stats().Corrupt; n == 0 || n > 20 {
		t.Errorf("%d records are damaged", n)
	}
	for k := range 200 { // most of each block is replaced, so that it is defragmented
		if !lost[k] && k%10 != 0 {
			putting(t, e, k, 2, fmt.Appendf(make([]byte, 300), "%d", k))
		}
	}
	work(t, e)
	check("defragmented")
	b := (w.bad - volumeHeaderSize) / crashBlock
	if got, want := int(e.log.presentVolumes[0].blocks[b].liveBytes), int(e.Stats().Corrupt)*storedRecordSize(302); got > want {
		t.Errorf("%d bytes are left in the block with the bad sector, want %d, of damaged records", got, want)
	}
	for k := range lost {
		if d := numbered(k); lost[k] {
			if err := e.Put(&d, record.Meta{Version: versioned(3).Version, Generation: 1},
				fmt.Appendf(make([]byte, 300), "%d", k)); err != nil {
				t.Fatal(err)
			}
			lost[k] = false
		}
	}
	check("written again")
}
