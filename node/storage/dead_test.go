package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/hlc"
	"headroom/node/record"
)

const (
	deadParts   = 4
	deadLimit   = 1 << 20
	deadHorizon = 300 // seconds for which tombstones are kept
)

// aging is an engine on one device, with a virtual clock and a model of its contents.
type aging struct {
	t        *testing.T
	e        *Engine
	dev      *disk.Memory
	dir      *faulty.Dir
	inMemory bool
	sec      uint32
	stamp    hlc.Stamp
	last     map[int]record.Meta // the last version of each key
}

func newAging(t *testing.T, inMemory bool) *aging {
	a := &aging{t: t, dev: disk.NewMemory("dev", volumeHeaderSize+256*(64<<10), 512), dir: faulty.NewDir(),
		inMemory: inMemory, sec: 1000, last: map[int]record.Meta{}}
	a.open()
	t.Cleanup(func() { a.e.Close() })
	return a
}

func secondStamp(sec uint32) hlc.Stamp { return hlc.Stamp(sec) * 1000 << 16 }

func (a *aging) open() {
	a.t.Helper()
	c := crashConfig(a.dev, a.dir, a.inMemory)
	c.MemoryLimit, c.Log.WriteBlock, c.Log.StopWritesPct = deadLimit, 64<<10, 100
	c.Log.WatermarkAt = func(newest hlc.Stamp) ReapWatermark { return ReapWatermark{Expiry: uint32(newest.Millis() / 1000)} }
	var err error
	if a.e, err = Open(c); err != nil {
		a.t.Fatal(err)
	}
}

func (a *aging) crash() {
	a.t.Helper()
	work(a.t, a.e)
	a.dev, a.dir = a.dev.CloneAfterCrash(nil), a.dir.CloneAfterCrash(nil)
	a.e.Close()
	a.open()
}

func (a *aging) digest(key int) record.Digest { return digestIn(key%deadParts, uint64(key)) }

// write stores the next version of a key as a master would. Its body begins with its stamp.
func (a *aging) write(key int, m record.Meta, size int) {
	a.t.Helper()
	d := a.digest(key)
	a.stamp = max(a.stamp+1, secondStamp(a.sec))
	m.Version, m.Generation = record.Version{Regime: 1, Stamp: a.stamp, Node: 1}, 1
	if old, ok := a.e.Meta(&d); ok {
		m.AlwaysHadTTL = true
		m.Follow(&old)
	}
	body := binary.LittleEndian.AppendUint64(make([]byte, 0, size), uint64(a.stamp))[:size]
	err := a.e.Put(&d, m, body)
	if errors.Is(err, ErrOverload) {
		work(a.t, a.e)
		err = a.e.Put(&d, m, body)
	}
	if err != nil {
		a.t.Fatalf("key %d: %v", key, err)
	}
	a.last[key] = m
}

// reap removes dead records as package member does.
func (a *aging) reap() {
	w := ReapWatermark{Expiry: a.sec, Tombstones: secondStamp(a.sec - deadHorizon)}
	for p := range deadParts {
		var all []entry
		a.e.visitAll(p, func(en *entry) { all = append(all, *en) })
		for _, en := range all {
			m := en.meta()
			dead := !m.Live(a.sec) || a.e.Cutoffs().Evicts(&m)
			if needed := (m.Tombstone || m.Shortens) && m.Version.Stamp >= w.Tombstones &&
				!a.e.Cutoffs().NeedsNoTombstone(&m); dead && needed {
				a.e.WriteTombstone(&en.digest, m.Version)
			} else if dead {
				a.e.Remove(&en.digest, m.Version)
			}
		}
		a.e.MarkReaped(p, w)
	}
}

// check fails unless exactly the last versions that are neither expired, evicted nor deleted are alive.
func (a *aging) check(evicted Cutoffs) {
	a.t.Helper()
	for key, want := range a.last {
		d := a.digest(key)
		got, body, ok := a.e.Get(&d, nil)
		alive := ok && got.Live(a.sec)
		if alive != (want.Live(a.sec) && !evicted.Evicts(&want)) ||
			alive && (got != want || binary.LittleEndian.Uint64(body) != uint64(want.Version.Stamp)) {
			a.t.Fatalf("at second %d, key %d is %+v (found: %v), and its last version is %+v", a.sec, key, got, ok, want)
		}
	}
}

func (a *aging) memory() int64 { st := a.e.Stats(); return st.IndexBytes + st.DataBytes }

func TestACrashRevivesNothingAndNeedsNoMoreMemory(t *testing.T) {
	testmark.Slow(t)
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			a, rnd := newAging(t, seed%2 == 1), rand.New(rand.NewPCG(seed, 1))
			var evicted Cutoffs
			for round := range 60 {
				for range 400 {
					key, m := round*150+rnd.IntN(600), record.Meta{Expiry: a.sec + []uint32{30, 100, 5000}[rnd.IntN(3)]}
					if n := rnd.IntN(40); n < 8 {
						m = record.Meta{Tombstone: true}
					} else if n == 8 {
						m.Expiry = 0
					}
					a.write(key, m, 8+8*rnd.IntN(3))
				}
				a.sec += 20
				if n := rnd.IntN(8); n < 2 {
					evicted = evicted.Union(Cutoff{[]uint32{a.sec + 4900, AnyExpiry}[n], secondStamp(a.sec - 40)})
					a.e.Evict(evicted)
				}
				a.reap()
				if rnd.IntN(4) == 0 {
					a.e.CleanIndex(func() bool { return true })
					a.reap()
				}
				if rnd.IntN(6) == 0 {
					before := a.memory()
					a.crash()
					if after := a.memory(); after > before+deadLimit/unsavedDivisor+4096 { // pages may differ in size
						t.Fatalf("round %d: %d bytes of memory after the crash, and %d before", round, after, before)
					}
					a.check(evicted)
				}
			}
			a.crash()
			a.check(evicted)
		})
	}
}

func TestDevicesWithMoreDeadRecordsThanMemoryOpen(t *testing.T) {
	testmark.Slow(t)
	f := func(name string, inMemory bool, round func(a *aging, key int), beforeCrash func(a *aging)) {
		t.Run(name, func(t *testing.T) {
			a := newAging(t, inMemory)
			for key := range 40000 {
				round(a, key)
				if key%2000 == 1999 {
					a.sec += 20
					a.reap()
					a.e.CleanIndex(func() bool { return true })
				}
			}
			a.write(40000, record.Meta{}, 8)
			beforeCrash(a)
			before := a.memory()
			a.crash()
			if after := a.memory(); after > before+deadLimit/unsavedDivisor {
				t.Errorf("%d bytes of memory after the crash, and %d before", after, before)
			}
			a.check(nil)
			a.write(40001, record.Meta{}, 8)
		})
	}
	session := func(a *aging, key int) { a.write(key, record.Meta{Expiry: a.sec + 10}, 8) }
	f("expired", false, session, func(*aging) {})
	f("expired under an older release", false, session, func(a *aging) {
		work(t, a.e)
		if err := a.dir.Remove(a.e.log.deadFileName()); err != nil || a.dir.Sync() != nil {
			t.Fatal(err)
		}
	})
	f("old tombstones", false, func(a *aging, key int) {
		a.write(key, record.Meta{Tombstone: true}, 8)
		if key%2000 == 1999 {
			a.sec += deadHorizon
		}
	}, func(*aging) {})
	// The scan meets all large versions before the small ones that replaced them.
	f("superseded bodies in memory", true, func(a *aging, key int) {
		if key >= 3200 {
			return
		}
		a.e.SetMemoryLimit(0)
		a.write(key, record.Meta{}, 1000)
	}, func(a *aging) {
		for key := range 3200 {
			a.write(key, record.Meta{Tombstone: key%2 == 0}, 8)
		}
	})
}

// The records that were removed since NAME.dead was written must not push the node into stop-writes.
func TestANearlyFullEngineTakesWritesAfterACrash(t *testing.T) {
	testmark.Slow(t)
	a := newAging(t, false)
	for key := range 300 {
		a.write(key, record.Meta{Expiry: a.sec + 10}, 8)
	}
	a.e.log.reapState.changeCount.Add(1)
	work(t, a.e)
	a.sec += 20
	a.reap()
	for key := 300; a.memory() < deadLimit*stopWritesPct/100-2000; key++ {
		a.write(key, record.Meta{}, 8)
	}
	a.crash()
	a.check(nil)
	a.write(0, record.Meta{}, 8)
}

func TestAWatermarkFromAWrongClockHidesNoLaterWrite(t *testing.T) {
	a := newAging(t, false)
	a.write(1, record.Meta{Expiry: a.sec + 10}, 8)
	a.sec += 100000
	a.e.log.reapState.unsavedBytes.Store(maxUnsavedBytes)
	a.reap()
	a.crash()
	a.sec -= 100000
	a.write(1, record.Meta{Expiry: a.sec + 50}, 8)
	a.crash()
	a.check(nil)
}

func TestEvictionCutoffsSupportUnionAndIntersection(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	draw := func() (c Cutoffs) {
		for range rnd.IntN(5) {
			c = c.Union(Cutoff{rnd.Uint32N(9), hlc.Stamp(rnd.IntN(8))})
		}
		return c
	}
	for range 500 {
		a, b := draw(), draw()
		includes := true
		for i := range 100 {
			m := &record.Meta{Expiry: uint32(i / 10), Version: record.Version{Stamp: hlc.Stamp(i % 10)}}
			x := slices.ContainsFunc(a, func(c Cutoff) bool {
				return (c.Expiry == AllRecords || m.Expiry != 0 && m.Expiry <= c.Expiry) && m.Version.Stamp < c.Before
			})
			y := b.Evicts(m)
			includes = includes && (x || !y)
			if a.Evicts(m) != x || a.Union(b...).Evicts(m) != (x || y) || a.Intersect(b).Evicts(m) != (x && y) {
				t.Fatalf("%v and %v disagree with their union or intersection on %+v", a, b, m)
			}
		}
		if got, err := ParseCutoffs(a.Append(nil)); a.Includes(b) != includes || err != nil || !slices.Equal(got, a) {
			t.Fatalf("%v includes %v: %v, want %v; it is decoded as %v, %v", a, b, a.Includes(b), includes, got, err)
		}
	}
	many := Cutoffs{{AllRecords, 1}}
	for i := range uint32(3 * maxCutoffs) {
		next := many.Union(Cutoff{1000 - i, hlc.Stamp(2 + i*i)})
		if len(next) > maxCutoffs || !next.Includes(many) || next.MinUnevictedStamp(1000-i) == 0 || next.MinUnevictedStamp(0) != 1 {
			t.Fatalf("%v grew to %v", many, next)
		}
		many = next
	}
}
