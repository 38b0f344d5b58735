package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"headroom/hack/testmark"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/hlc"
	"headroom/node/record"
)

const (
	crashBlock  = 8 << 10
	crashAlign  = 512
	crashDevice = volumeHeaderSize + 28*crashBlock
	crashKeys   = 150
	// The first crashLargeKeys keys get bodies of up to three blocks, if the rig has large records.
	crashLargeKeys = 3
)

// crashOps is the length of the script: 2,000 for the full sweep (make crash).
var crashOps = flag.Int("crash-ops", 250, "operations of the script of the crash sweep")

// content is what a key may hold: a version, or nothing.
type content struct {
	there     bool
	meta      record.Meta
	body      []byte
	collected bool // removed without a tombstone, or buried: the one before it is as good
}

// ledger is what a disk may hold after a crash: for each key the contents
// since the one that was durable for certain.
type ledger struct {
	keys    [crashKeys]record.Digest
	history [crashKeys][]content
	floor   [crashKeys]int
}

func newLedger() *ledger {
	l := &ledger{}
	for k := range l.keys {
		binary.LittleEndian.PutUint16(l.keys[k][:], uint16(k%5)) // five partitions
		binary.LittleEndian.PutUint64(l.keys[k][4:], uint64(k)*0x9e3779b97f4a7c15)
		l.history[k] = []content{{}}
	}
	return l
}

func (l *ledger) last(k int) content      { return l.history[k][len(l.history[k])-1] }
func (l *ledger) record(k int, c content) { l.history[k] = append(l.history[k], c) }
func (l *ledger) marks() (m [crashKeys]int) {
	for k := range l.history {
		m[k] = len(l.history[k]) - 1
		for l.history[k][m[k]].collected {
			m[k]--
		}
	}
	return m
}

// check compares an engine with what it may hold.
func (l *ledger) check(e *Engine) error {
	for k := range l.keys {
		m, body, ok := e.Get(&l.keys[k], nil)
		if ok && m.Unreadable {
			return fmt.Errorf("key %d is unreadable", k)
		}
		found := false
		for _, c := range l.history[k][l.floor[k]:] {
			found = found || c.there == ok && (!ok || c.meta == m && bytes.Equal(c.body, body))
		}
		if !found {
			return fmt.Errorf("key %d: there %v, %+v, %d bytes; may be any of %d contents from %d on, the last %+v", k, ok, m, len(body),
				len(l.history[k]), l.floor[k], l.last(k).meta)
		}
	}
	return nil
}

// rig is an engine on a disk whose every operation can be hooked.
type rig struct {
	ledger   *ledger
	mem      *disk.Memory
	dir      *faulty.Dir
	schedule *faulty.Schedule
	e        *Engine
	rnd      *rand.Rand
	inMemory bool
	// compresses adds the background work of compression to the script, and gives records the text of orders.
	compresses bool
	// erases adds RemoveDurably to the script, and index cleanups that overwrite blocks.
	erases bool
	// large adds records that are stored in pieces.
	large           bool
	largePuts       int // the successful writes of such records
	hasDefragmented bool
	stamp           uint64
	ops             int
	compressedOps   int // operations after which most records were compressed
	alarms          int // crashes called damage: an old filling of which a new one overwrote a part without a header
}

func crashConfig(dev disk.Device, dir disk.Dir, inMemory bool) Config {
	return Config{Log: &LogConfig{Name: "test", Node: 1, Devices: []disk.Device{dev}, Dir: dir, WriteBlock: crashBlock, SerialIO: true,
		InMemory: inMemory, NewID: func() uint64 { return 0x1234567 }}}
}

func (r *rig) open() error {
	c := crashConfig(r.schedule.WrapDevice(r.mem), r.schedule.WrapDir(r.dir), r.inMemory)
	c.Compression, c.MinTrainingRecords = r.compresses, 8
	c.Log.EagerDefrag = true // a short script does not fill the device
	e, err := Open(c)
	r.e = e
	return err
}

func newRig(seed uint64, inMemory bool, decide func(faulty.Op) faulty.Fault) (*rig, error) {
	r := &rig{ledger: newLedger(), mem: disk.NewMemory("dev", crashDevice, crashAlign), dir: faulty.NewDir(),
		rnd: rand.New(rand.NewPCG(seed, 1)), inMemory: inMemory}
	r.schedule = faulty.New(decide)
	return r, r.open()
}

// step does one operation of the script. It returns an error only for what
// must not happen.
func (r *rig) step() error {
	r.ops++
	k := r.rnd.IntN(crashKeys)
	if r.rnd.IntN(3) > 0 {
		k %= 30 // hot
	}
	switch n := r.rnd.IntN(100); {
	case n < 15 && r.erases:
		r.erase(k)
	case n < 20 && r.erases:
		r.e.SetMemoryLimit(100) // the index cleanup overwrites blocks when space is short
		r.e.CleanIndex(func() bool { return true })
		r.e.SetMemoryLimit(0)
	case n >= 50 && n < 62 && r.large:
		r.put(r.rnd.IntN(crashLargeKeys), crashBlock+r.rnd.IntN(2*crashBlock), false)
	case n < 62:
		r.put(k, r.rnd.IntN(700), false)
	case n < 68:
		r.put(k, 0, true)
	case n < 72:
		if r.rnd.IntN(2) == 0 {
			r.remove(k)
		} else {
			r.bury(k)
		}
	case n < 73:
		r.drop(r.rnd.IntN(5))
	case n < 86:
		return r.flush()
	case n < 90:
		r.e.WriteFullBuffers()
	case n < 96:
		for r.e.Defragment() {
			r.hasDefragmented = true
			r.e.WriteFullBuffers()
		}
	default:
		steps := r.rnd.IntN(400) // half of which are enough
		r.e.CleanIndex(func() bool {
			if steps--; steps%20 == 0 {
				r.put(r.rnd.IntN(crashKeys), r.rnd.IntN(700), false)
			}
			return steps > 0
		})
	}
	if r.compresses {
		r.compress()
	}
	if r.ops%150 == 0 {
		return r.restart()
	}
	return nil
}

// compress does some of the work of compression. Dictionaries are replaced often, and passes are interrupted.
func (r *rig) compress() {
	r.e.SetCompression(r.ops%100 < 80)
	if r.rnd.IntN(30) == 0 {
		_ = r.e.RetireDictionaries() // it fails only with an injected fault
	}
	for more := r.rnd.IntN(3) == 0; more; more = more && r.rnd.IntN(16) > 0 {
		more, _ = r.e.Compress(time.Duration(r.ops) * time.Second)
	}
	if r.e.Compression().Ratio > 1.5 {
		r.compressedOps++
	}
}

func (r *rig) put(k, size int, tombstone bool) {
	r.stamp++
	c := content{there: true, meta: record.Meta{Version: record.Version{Regime: 1, Stamp: hlc.Stamp(r.stamp), Node: 1},
		Generation: uint16(r.stamp),
		Tombstone:  tombstone, Shortens: !tombstone && r.stamp%3 == 0}}
	if !tombstone {
		c.body = bytes.Repeat([]byte{byte(r.stamp), byte(k)}, size/2)
	}
	if !tombstone && r.compresses {
		c.body = orderText(uint64(r.ops/60), r.stamp, size)
	}
	r.ledger.record(k, c) // it may be on the disk before Put returns
	if err := r.e.Put(&r.ledger.keys[k], c.meta, c.body); err != nil {
		h := &r.ledger.history[k]
		*h = (*h)[:len(*h)-1]
	} else if size >= crashBlock {
		r.largePuts++
	}
}

func (r *rig) remove(k int) {
	if c := r.ledger.last(k); c.there && c.meta.Tombstone {
		r.e.Remove(&r.ledger.keys[k], c.meta.Version)
		r.ledger.record(k, content{collected: true})
	}
}

// bury makes a tombstone of a record: that the record itself comes back is as
// good, because it has expired.
func (r *rig) bury(k int) {
	c := r.ledger.last(k)
	if !c.there || c.meta.Tombstone {
		return
	}
	r.ledger.record(k, content{there: true, meta: record.Meta{Version: c.meta.Version, Generation: c.meta.Generation, Tombstone: true},
		collected: true})
	if !r.e.WriteTombstone(&r.ledger.keys[k], c.meta.Version) {
		h := &r.ledger.history[k]
		*h = (*h)[:len(*h)-1]
	}
}

// erase removes a record, which must not come back after the next flush.
func (r *rig) erase(k int) {
	c := r.ledger.last(k)
	if !c.there || c.meta.Tombstone {
		return
	}
	r.ledger.record(k, content{there: true, meta: record.Meta{Version: c.meta.Version, Generation: c.meta.Generation, Tombstone: true}})
	r.ledger.record(k, content{collected: true})
	if !r.e.RemoveDurably(&r.ledger.keys[k], c.meta.Version) {
		h := &r.ledger.history[k]
		*h = (*h)[:len(*h)-2]
	}
}

func (r *rig) drop(p int) {
	r.e.dropAndFree(p)
	for k := range r.ledger.keys {
		if r.ledger.keys[k].Partition() == p {
			r.ledger.record(k, content{})
		}
	}
}

func (r *rig) flush() error {
	before := r.ledger.marks()
	if err := r.e.Flush(); err == nil {
		r.ledger.floor = before
		return nil
	}
	if err := r.e.Flush(); err == nil {
		return errors.New("a flush succeeded after one that failed")
	}
	return nil
}

// restart closes the engine properly and opens it again.
func (r *rig) restart() error {
	before := r.ledger.marks()
	if err := r.e.shutdown(); err != nil && !errors.Is(err, ErrIndexNotSaved) {
		return nil // a fault; the engine goes on
	}
	r.ledger.floor = before
	r.e.Close()
	r.mem = r.mem.CloneAfterCrash(nil)
	err := r.open()
	if errors.Is(err, faulty.ErrInjected) {
		r.mem = r.mem.CloneAfterCrash(nil)
		err = r.open()
	}
	if err != nil {
		return fmt.Errorf("open after a clean end: %w", err)
	}
	if rec := r.e.Recovery(); rec.CorruptRegions+rec.TornRegions > 0 {
		return fmt.Errorf("after a clean end: %+v", rec)
	}
	return r.ledger.check(r.e)
}

// crash opens what a crash at this moment may leave, and checks it.
func (r *rig) crash(keep func() bool) error {
	e, err := Open(crashConfig(r.mem.CloneAfterCrash(keep), r.dir.CloneAfterCrash(keep), r.inMemory))
	if err != nil {
		return err
	}
	defer e.Close()
	// A fragment verifies only as a whole, so its torn write often cannot be told from corruption of a dead block.
	if rec := e.Recovery(); rec.CorruptRegions > 0 && !(r.large && rec.CorruptRegions == rec.MaybeTornRegions) {
		r.alarms++
	}
	return errors.Join(r.ledger.check(e), checkBlocks(e))
}

// TestCrashAtEveryOperationLosesNothingFlushed crashes before every operation
// on device and directory of a script of operations, each time with
// nothing, everything and random parts of what was not synced kept.
func TestCrashAtEveryOperationLosesNothingFlushed(t *testing.T) {
	testmark.Slow(t)
	_ = unix.Prctl(unix.PR_SET_THP_DISABLE, 1, 0, 0, 0) // else 2 MiB are cleared for each of thousands of engines
	defer unix.Prctl(unix.PR_SET_THP_DISABLE, 0, 0, 0, 0)
	points, failed := 0, false
	for _, mode := range []struct{ inMemory, compresses, erases, large bool }{
		{}, {inMemory: true}, {compresses: true}, {inMemory: true, compresses: true}, {erases: true},
		{large: true, erases: true}, {large: true, inMemory: true},
	} {
		inMemory, ops := mode.inMemory, *crashOps
		if mode.compresses || mode.erases || mode.large {
			ops = min(ops/2, 400) // each operation causes more disk operations
		}
		var r *rig
		var last faulty.Op
		hook := func(op faulty.Op) faulty.Fault {
			if failed || r == nil || r.e == nil || op.Kind == faulty.OpRead {
				return faulty.None
			}
			last = op
			some := rand.New(rand.NewPCG(op.Seq, 2))
			modes := []func() bool{
				nil,
				func() bool { return true },
				func() bool { return some.IntN(2) == 0 },
				func() bool { return some.IntN(2) == 0 },
				func() bool { return some.IntN(3) == 0 },
				func() bool { return some.IntN(2) == 0 },
				func() bool { return some.IntN(8) == 0 },
			}
			if testing.Short() {
				modes = modes[:3] // nothing, everything and one random part
			}
			for i, keep := range modes {
				points++
				if err := r.crash(keep); err != nil {
					t.Errorf("%+v, script operation %d, disk operation %+v, mode %d: %v", mode, r.ops, last, i, err)
					failed = true
					break
				}
			}
			return faulty.None
		}
		var err error
		if r, err = newRig(7, inMemory, hook); err != nil {
			t.Fatal(err)
		}
		r.compresses, r.erases, r.large = mode.compresses, mode.erases, mode.large
		for range ops {
			if err := r.step(); err != nil {
				t.Fatalf("script operation %d: %v", r.ops, err)
			}
			if failed {
				break
			}
		}
		if err := r.ledger.check(r.e); err != nil {
			t.Error(err)
		}
		if ops >= 100 && !failed {
			r.checkCoverage(t)
		}
		if r.alarms*50 > points {
			t.Errorf("%d of %d crashes are called damage", r.alarms, points)
		}
		t.Logf("%+v: %d crash points so far, %+v", mode, points, r.e.Devices()[0].VolumeStats)
		r.e.Close()
	}
	if *crashOps >= 2000 && points < 10_000 && !failed {
		t.Errorf("only %d crash points", points)
	}
}

// checkCoverage checks that the script has exercised the background work.
func (r *rig) checkCoverage(t *testing.T) {
	t.Helper()
	if r.compresses && r.compressedOps < r.ops/3 {
		t.Errorf("records were compressed during only %d of %d operations", r.compressedOps, r.ops)
	}
	if r.large && r.largePuts < r.ops/40 {
		t.Errorf("only %d of %d operations stored a large record", r.largePuts, r.ops)
	}
	if !r.hasDefragmented {
		t.Error("no block was defragmented")
	}
}

// TestFaultAtAnyOperationIsNeverAcknowledged lets the n-th operation fail or
// tear, goes on with the script, and then crashes.
func TestFaultAtAnyOperationIsNeverAcknowledged(t *testing.T) { sweepFaults(t, 7, false) }

func TestFaultAtAnyOperationOfCompressionLosesNothing(t *testing.T) {
	sweepFaults(t, 23, true)
}

func sweepFaults(t *testing.T, stride uint64, compresses bool) {
	testmark.Slow(t)
	for n := uint64(20); n < 600; n += stride {
		for _, fault := range []faulty.Fault{faulty.Error, faulty.Torn} {
			r, err := newRig(n, false, func(op faulty.Op) faulty.Fault {
				if op.Seq == n && op.Kind != faulty.OpRead {
					return fault
				}
				return faulty.None
			})
			if err != nil {
				t.Fatal(err)
			}
			r.compresses, r.large = compresses, n%2 == 0
			for range 250 {
				if err := r.step(); err != nil {
					t.Fatalf("fault %d in operation %d: %v", fault, n, err)
				}
			}
			some := rand.New(rand.NewPCG(n, 3))
			if err := r.crash(func() bool { return some.IntN(2) == 0 }); err != nil {
				t.Fatalf("fault %d in operation %d, then a crash: %v", fault, n, err)
			}
			r.e.Close()
		}
	}
}
