package storage

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/hlc"
	"headroom/node/record"
)

// filled returns a disk with a ledger of what is on it, its last process
// ended properly or not.
func filled(t *testing.T, seed uint64, clean bool) *rig {
	t.Helper()
	r, err := newRig(seed, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for k := range crashKeys {
		r.put(k, 300, false)
		r.put(k, 300+k, false)
	}
	if err := r.flush(); err != nil {
		t.Fatal(err)
	}
	if clean {
		if err := r.e.shutdown(); err != nil {
			t.Fatal(err)
		}
	}
	r.mem, r.dir = r.mem.CloneAfterCrash(nil), r.dir.CloneAfterCrash(nil)
	r.e.Close()
	return r
}

// alter changes device bytes in place.
func alter(t *testing.T, m *disk.Memory, off int64, n int, change func(b []byte)) {
	t.Helper()
	from, to := off/crashAlign*crashAlign, (off+int64(n)+crashAlign-1)/crashAlign*crashAlign
	b := disk.AlignedBuffer(int(to - from))
	if err := m.ReadAt(b, from); err != nil {
		t.Fatal(err)
	}
	change(b[off-from : off-from+int64(n)])
	if err := m.WriteAt(b, from); err != nil {
		t.Fatal(err)
	}
	if err := m.Sync(); err != nil {
		t.Fatal(err)
	}
}

// verdicts opens a damaged disk and returns how many records are right and
// how many are known to be lost; a wrong value, or an unreported loss,
// is an error.
func verdicts(t *testing.T, r *rig) (right, lost int) {
	t.Helper()
	e, err := Open(crashConfig(r.mem, r.dir, false))
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	doubtful := map[int]bool{}
	for _, p := range e.Recovery().SuspectPartitions {
		doubtful[p] = true
	}
	for k := range r.ledger.keys {
		d := &r.ledger.keys[k]
		want := r.ledger.last(k)
		m, body, ok := e.Get(d, nil)
		switch {
		case ok && !m.Unreadable && m == want.meta && string(body) == string(want.body):
			right++
		case ok && !m.Unreadable &&
			!slices.ContainsFunc(r.ledger.history[k], func(c content) bool { return c.meta == m && string(c.body) == string(body) }):
			t.Errorf("key %d: a value that never was", k)
		case ok && m.Unreadable, doubtful[d.Partition()], !e.Recovery().Clean:
			lost++ // the caller compares its copy with another node's
		default:
			t.Errorf("key %d: there %v %+v, %d bytes, in a partition said to be whole", k, ok, m, len(body))
		}
	}
	if lost > 0 && e.Recovery().Clean && e.Devices()[0].Corrupt == 0 {
		t.Errorf("%d records lost and no damage counted", lost)
	}
	return right, lost
}

func TestCorruptDataIsDetectedAndNeverReturned(t *testing.T) {
	for seed := range uint64(20) {
		for _, clean := range []bool{true, false} {
			rnd := rand.New(rand.NewPCG(seed, 5))
			r := filled(t, seed, clean)
			for range 20 {
				alter(t, r.mem, volumeHeaderSize+rnd.Int64N(crashDevice-volumeHeaderSize), 1, func(b []byte) {
					b[0] ^= byte(1 + rnd.IntN(255))
				})
			}
			right, _ := verdicts(t, r)
			if right == 0 {
				t.Errorf("seed %d: nothing survived 20 flipped bytes", seed)
			}
			r = filled(t, seed, clean)
			page := make([]byte, 4096)
			from, to := volumeHeaderSize+rnd.Int64N(12*crashBlock/4096)*4096, volumeHeaderSize+rnd.Int64N(12*crashBlock/4096)*4096
			alter(t, r.mem, from, len(page), func(b []byte) { copy(page, b) })
			alter(t, r.mem, to, len(page), func(b []byte) { copy(b, page) })
			verdicts(t, r)
		}
	}
}

func TestACorruptRecordIsRepairedByTheSameVersion(t *testing.T) {
	r := filled(t, 1, true)
	e, err := Open(crashConfig(r.mem, r.dir, false))
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	d := &r.ledger.keys[3]
	en := entryOf(e, d)
	_, n, off := splitLoc(en.loc)
	alter(t, r.mem, volumeHeaderSize+int64(n)*crashBlock+int64(off)+recordHeaderSize+5, 1, func(b []byte) { b[0] ^= 1 })
	m, _, ok := e.Get(d, nil)
	if n := e.Stats().Corrupt; !ok || !m.Unreadable || n != 1 {
		t.Fatalf("damaged record: %v %+v, %d counted", ok, m, n)
	}
	want := r.ledger.last(3)
	if applied, _, _, err := e.PutNewer(d, want.meta, want.body); err != nil || !applied {
		t.Fatalf("repair: %v %v", applied, err)
	}
	if m, body, ok := e.Get(d, nil); !ok || m != want.meta || string(body) != string(want.body) || e.Stats().Corrupt != 0 {
		t.Errorf("after repair: %v %+v, %d counted", ok, m, e.Stats().Corrupt)
	}
}

func TestMismatchedDevicesAreRejectedWithAdvice(t *testing.T) {
	good := filled(t, 1, true)
	open := func(dev disk.Device, dir disk.Dir, change func(*LogConfig)) error {
		c := crashConfig(dev, dir, false)
		if change != nil {
			change(c.Log)
		}
		e, err := Open(c)
		if err == nil {
			e.Close()
		}
		return err
	}
	refused := func(name string, err error, words ...string) {
		t.Helper()
		for _, w := range words {
			if err == nil || !strings.Contains(err.Error(), w) {
				t.Errorf("%s: %v, want an error with %q", name, err, w)
			}
		}
	}
	other := filled(t, 2, true)
	foreign := crashConfig(disk.NewMemory("dev", crashDevice, crashAlign), faulty.NewDir(), false)
	foreign.Log.NewID = func() uint64 { return 99 }
	mem := foreign.Log.Devices[0].(*disk.Memory)
	e, err := Open(foreign)
	if err != nil {
		t.Fatal(err)
	}
	mem = mem.CloneAfterCrash(nil)
	e.Close()
	refused("foreign", open(mem, good.dir.CloneAfterCrash(nil), nil), "foreign", "keep this one")
	refused("no state", open(good.mem.CloneAfterCrash(nil), faulty.NewDir(), nil), "test.volume", "keep this one")
	renamed := open(good.mem.CloneAfterCrash(nil), good.dir.CloneAfterCrash(nil), func(c *LogConfig) { c.Name = "renamed" })
	refused("renamed namespace", renamed, "belongs to namespace test", "backup and restore")
	if renamed != nil && strings.Contains(renamed.Error(), SetDeviceAsideAdvice) {
		t.Errorf("renamed namespace: the advice would destroy its records: %v", renamed)
	}

	short := disk.NewMemory("dev", crashDevice-4*crashBlock, crashAlign)
	b := disk.AlignedBuffer(crashDevice - 4*crashBlock)
	if err := good.mem.ReadAt(b, 0); err != nil {
		t.Fatal(err)
	}
	if err := short.WriteAt(b, 0); err != nil {
		t.Fatal(err)
	}
	refused("truncated", open(short, good.dir.CloneAfterCrash(nil), nil), "truncated", "restore it")
	refused("write block", open(good.mem.CloneAfterCrash(nil), good.dir.CloneAfterCrash(nil), func(c *LogConfig) { c.WriteBlock *= 2 }), "write-block-size")

	newer := good.mem.CloneAfterCrash(nil)
	alter(t, newer, 0, superblockSize, func(b []byte) { b[12] = 9 })
	alter(t, newer, volumeHeaderSize/2, superblockSize, func(b []byte) { b[12] = 9 })
	refused("destroyed superblocks", open(newer, good.dir.CloneAfterCrash(nil), nil), "keep this one")

	old := other.mem.CloneAfterCrash(nil) // a copy, then the node runs on
	if err := open(other.mem, other.dir, nil); err != nil {
		t.Fatal(err)
	}
	refused("older copy", open(old, other.dir.CloneAfterCrash(nil), nil), "older copy", "keep this one")
}

func TestALostDeviceAffectsOnlyItsPartitions(t *testing.T) {
	devs := []*disk.Memory{disk.NewMemory("a", crashDevice, crashAlign), disk.NewMemory("b", crashDevice, crashAlign)}
	var failed []int
	dead := false
	s := faulty.New(func(faulty.Op) faulty.Fault {
		if dead {
			return faulty.Error
		}
		return faulty.None
	})
	c := crashConfig(devs[0], faulty.NewDir(), false)
	c.Log.Devices = []disk.Device{devs[0], s.WrapDevice(devs[1])}
	c.Log.OnDeviceFailed = func(slot int, _ error) { failed = append(failed, slot) }
	e, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	put := func(p int) error {
		d := record.Digest{byte(p), byte(p >> 8)}
		return e.Put(&d, record.Meta{Version: record.Version{Stamp: 1}, Generation: 1}, []byte(fmt.Sprint(p)))
	}
	for p := range 100 {
		if err := put(p); err != nil {
			t.Fatal(err)
		}
	}
	dead = true
	for range 2 {
		if err := e.Flush(); err == nil {
			t.Error("a flush of a dead device succeeded while its records are in the index")
		}
	}
	if len(failed) != 1 || failed[0] != 1 {
		t.Fatalf("failed devices told: %v", failed)
	}
	lost := dropFailedDevices(e)
	if len(lost) != cluster.Partitions/2 || lost[0] != 1 {
		t.Errorf("%d partitions lost, the first %d", len(lost), lost[0])
	}
	for p := range 100 {
		d := record.Digest{byte(p)}
		if _, _, ok := e.Get(&d, nil); ok != (p%2 == 0) {
			t.Errorf("partition %d: there %v", p, ok)
		}
	}
	if err := put(1); err != nil {
		t.Errorf("the other device does not take over: %v", err)
	}
	if err := e.Flush(); err != nil || e.NumHealthyDevices() != 1 {
		t.Errorf("with nothing left on it the device counts no more: flush %v, %d healthy", err, e.NumHealthyDevices())
	}
}

func TestAFailedDeviceFailsOnlyItsOwnOperations(t *testing.T) {
	devs := []disk.Device{disk.NewMemory("a", crashDevice, crashAlign), disk.NewMemory("b", crashDevice, crashAlign)}
	var told []error
	c := crashConfig(disk.NewMemory("x", crashDevice, crashAlign), faulty.NewDir(), false)
	c.Log.Devices = devs
	c.Log.OnDeviceFailed = func(slot int, err error) { told = append(told, fmt.Errorf("%d: %w", slot, err)) }
	e, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	a, b := record.Digest{0}, record.Digest{1}
	put := func(d *record.Digest, stamp int) error {
		return e.Put(d, record.Meta{Version: record.Version{Stamp: hlc.Stamp(stamp)}, Generation: 1}, []byte("x"))
	}
	if err := errors.Join(put(&a, 1), put(&b, 1), e.Flush()); err != nil {
		t.Fatal(err)
	}
	e.MarkDeviceFailed(1, disk.ErrStuck)
	e.MarkDeviceFailed(1, fmt.Errorf("again: %w", disk.ErrStuck))
	if len(told) != 1 || !errors.Is(told[0], disk.ErrStuck) {
		t.Errorf("told %v, want once, of the first reason", told)
	}
	if err := put(&b, 2); !errors.Is(err, disk.ErrStuck) || !strings.Contains(err.Error(), "device b") {
		t.Errorf("a write to the device: %v, want its name and the reason", err)
	}
	if err := put(&a, 2); err != nil {
		t.Errorf("a write to the other device: %v", err)
	}

	e.MarkDeviceFailed(0, disk.ErrStuck)
	for _, u := range e.Usages() {
		if u.IsDevice {
			t.Errorf("a failed device counts as %v full", u.Share())
		}
	}
}

// The index that a clean shutdown stored must not describe records of a device that was replaced since.
func TestAReplacedDeviceHasNoRecordsAfterACleanShutdown(t *testing.T) {
	const size, records = volumeHeaderSize + 64*4096, 200
	for replaced := range 2 {
		dir := faulty.NewDir()
		devices := []*disk.Memory{disk.NewMemory("a", size, 512), disk.NewMemory("b", size, 512)}
		open := func() *Engine {
			c := crashConfig(devices[0], dir, false)
			c.Log.Devices, c.Log.WriteBlock = []disk.Device{devices[0], devices[1]}, 4096
			e, err := Open(c)
			if err != nil {
				t.Fatal(err)
			}
			return e
		}
		e := open()
		for k := range records {
			putting(t, e, k, 1, []byte("body"))
		}
		if err := e.Shutdown(); err != nil {
			t.Fatal(err)
		}
		devices[1-replaced] = devices[1-replaced].CloneAfterCrash(nil)
		devices[replaced] = disk.NewMemory("new", size, 512)
		e = open()
		for k := range records {
			d := numbered(k)
			m, _, found := e.Get(&d, nil)
			if want := d.Partition()%2 != replaced; found != want || m.Unreadable {
				t.Fatalf("device %d replaced: record %d: found = %v, unreadable = %v; want %v, false", replaced, k, found, m.Unreadable, want)
			}
		}
		e.Close()
	}
}
