package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/bits"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/hlc"
	"headroom/node/record"
	"headroom/node/sizing"
)

// digestShapes are series of digests in partition 0.
var digestShapes = map[string]func(k int) record.Digest{
	"random": func(k int) record.Digest { return randomDigest(k, 1) },
	"shared prefix": func(k int) record.Digest {
		return record.Digest{4: 9, 17: byte(k >> 16), 18: byte(k >> 8), 19: byte(k)}
	},
	"shared suffix": func(k int) record.Digest { return record.Digest{2: byte(k), 3: byte(k >> 8)} },
	"consecutive":   func(k int) record.Digest { return firstDigestAt(scanEnd - 1 - Cursor(k)) },
	"few positions": func(k int) record.Digest {
		d := randomDigest(k, 1)
		binary.BigEndian.PutUint32(d[4:], uint32(k%7)<<29)
		return d
	},
}

// checkPages verifies the structure of partition p, and returns the size of its pages.
func checkPages(t *testing.T, e *Engine, p int) (bytes int64) {
	t.Helper()
	sh := &e.shards[p]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if err := e.checkPartitionLocked(p); err != nil {
		t.Fatal(err)
	}
	for _, ref := range sh.pages {
		bytes += int64(len(e.pageAt(ref).usedSegments())) * segmentSize
	}
	return bytes
}

// checkEntries compares partition 0 with want, through lookups, a scan and a search.
func checkEntries(t *testing.T, e *Engine, want map[record.Digest]record.Meta) {
	t.Helper()
	checkPages(t, e, 0)
	var hash uint64
	var newest hlc.Stamp
	for d, m := range want {
		if got, ok := e.Meta(&d); !ok || got != m {
			t.Fatalf("Meta(%x) = %+v, %v, want %+v", d, got, ok, m)
		}
		hash ^= Fingerprint(&d, m.Version)
		newest = max(newest, m.Version.Written())
	}
	if s := e.Partition(0); s.ContentHash != hash || s.Records+s.Tombstones != int64(len(want)) || e.Bounds().Newest != newest {
		t.Fatalf("%+v and %+v, want %d entries up to %d with the hash %d", s, e.Bounds(), len(want), newest, hash)
	}

	var positions []Cursor
	var scanned, searched uint64
	for c, done := Cursor(0), false; !done; {
		c, done = e.ScanMeta(0, c, 50, func(d *record.Digest, m *record.Meta) {
			positions = append(positions, ScanPosition(d))
			scanned ^= Fingerprint(d, m.Version)
		})
	}
	for c, done := Cursor(0), false; !done; {
		c, done = e.Search(0, c, allPages, func(d *record.Digest, m *record.Meta) { searched ^= Fingerprint(d, m.Version) })
	}
	if !slices.IsSorted(positions) || len(positions) != len(want) || scanned != hash || searched != hash {
		t.Fatalf("%d of %d entries are scanned; the hashes are %x and %x, want %x", len(positions), len(want), scanned, searched, hash)
	}
}

// outlierMeta returns metadata whose fields are mostly close together, and sometimes anywhere in their range.
func outlierMeta(rng *rand.Rand) record.Meta {
	near := func(usual, spread uint64) uint64 {
		if rng.IntN(200) == 0 {
			return rng.Uint64() >> rng.IntN(64)
		}
		return usual + rng.Uint64N(spread)
	}
	return record.Meta{
		Version:    record.Version{Regime: uint32(near(1, 2)), Stamp: hlc.Stamp(near(testEpochMS<<16, 1<<30)), Node: 1},
		Generation: uint16(near(1000, 4)),
		Expiry:     uint32(near(testEpochMS/1000+3600, 10)),
		Tombstone:  rng.IntN(100) == 0,
	}
}

// The partition grows and shrinks twice, while a reader checks the records that never change.
func TestPagesBehaveLikeAMapDuringConcurrentReads(t *testing.T) {
	const keys, stable = 3000, 40
	for name, digest := range digestShapes {
		t.Run(name, func(t *testing.T) {
			e, rng := open(t, Config{}), rand.New(rand.NewPCG(7, 8))
			want := map[record.Digest]record.Meta{}
			put := func(d record.Digest, m record.Meta) {
				if err := e.Put(&d, m, d[:]); err != nil {
					t.Fatal(err)
				}
				want[d] = m
			}
			var digests []record.Digest
			for i := range stable {
				digests = append(digests, digest(i*(keys/stable)))
				put(digests[i], loadMeta(i))
			}

			var reader sync.WaitGroup
			var stop atomic.Bool
			defer reader.Wait()
			defer stop.Store(true)
			reader.Go(func() {
				for !stop.Load() && !t.Failed() {
					e.GetMany(digests, func(i int, m record.Meta, body []byte, _ bool) bool {
						if m != loadMeta(i) || string(body) != string(digests[i][:]) {
							t.Errorf("record %d is read as %+v, %x", i, m, body)
						}
						return true
					})
					e.compact(1)
				}
			})

			for _, putPct := range []int{90, 20, 100, 50, 0} {
				for _, k := range rng.Perm(keys) {
					switch d := digest(k); {
					case k%(keys/stable) == 0:
					case rng.IntN(100) < putPct:
						put(d, outlierMeta(rng))
					default:
						e.Remove(&d, want[d].Version)
						delete(want, d)
					}
				}
				checkEntries(t, e, want)
			}
			if n := len(e.shards[0].pages); n != 1 {
				t.Errorf("%d records are left in %d pages", len(want), n)
			}
		})
	}
}

func TestALookupReadsFewEntriesWhateverTheDigests(t *testing.T) {
	const n = 5000
	for name, digest := range digestShapes {
		e := open(t, Config{})
		for k := range n {
			if err := e.Put(new(digest(k)), loadMeta(k), nil); err != nil {
				t.Fatal(err)
			}
		}

		reads := 0
		for _, ref := range e.shards[0].pages {
			var seen [256]int
			for _, tag := range e.pageAt(ref).tags() {
				seen[tag]++
				reads += seen[tag]
			}
		}
		if bytes := e.Stats().IndexBytes; reads > 2*n || bytes > 32*n {
			t.Errorf("%s: %d lookups read %d entries, in an index of %d bytes", name, n, reads, bytes)
		}
	}
}

func TestARecordWithExtremeValuesDoesNotKeepRebuildingItsPage(t *testing.T) {
	e, rebuilds := open(t, Config{}), 0
	for k := range 1000 {
		m, size := loadMeta(k), 1000
		if k >= 100 {
			m.Expiry, size = uint32(k%2), []int{900, 1100, 1000}[k%3]
		}
		if err := e.Put(new(randomDigest(min(k, 100), 1)), m, make([]byte, size)); err != nil {
			t.Fatal(err)
		}
		if e.pageAt(e.shards[0].pages[0]).writes == 0 {
			rebuilds++
		}
	}
	if rebuilds > 15 {
		t.Errorf("%d rebuilds", rebuilds)
	}
}

func TestAnIndexSearchFindsAllEvictableRecordsAndReadsFewOthers(t *testing.T) {
	const n, now = 10_000, testEpochMS / 1000
	e := open(t, Config{})
	for k := range n {
		m := loadMeta(k)
		m.Expiry = now + 3600
		if k%2500 == 0 {
			m.Expiry = now
		}
		if err := e.Put(new(randomDigest(k, 1)), m, nil); err != nil {
			t.Fatal(err)
		}
	}

	cutoffs := Cutoffs{{Expiry: now, Before: e.NextStamp()}}
	search := func() (read int, due []record.DigestVersion) {
		for c, done := Cursor(0), false; !done; {
			c, done = e.Search(0, c, cutoffs.MayCover, func(d *record.Digest, m *record.Meta) {
				read++
				if cutoffs.Evicts(m) {
					due = append(due, record.DigestVersion{Digest: *d, Version: m.Version})
				}
			})
		}
		return read, due
	}

	search() // the halves of a split page keep its bounds until they are read
	read, due := search()
	if len(due) != 4 || read > 4*maxPageEntries {
		t.Errorf("%d entries were read to find %d, want 4", read, len(due))
	}

	oldest := loadMeta(0).Version.Stamp
	var c Cursor
	for range n / entriesPerSearch {
		c = e.SkipWrittenSince(0, c, oldest+1)
	}
	if want := ScanPosition(new(randomDigest(0, 1))); c != want || e.SkipWrittenSince(0, 0, oldest) != scanEnd {
		t.Errorf("skipping stops at %d, want at the oldest record at %d, and nowhere if none is older", c, want)
	}

	for _, x := range due {
		e.Remove(&x.Digest, x.Version)
	}
	search()
	if read, _ := search(); read != 0 {
		t.Errorf("%d entries were read although none is due", read)
	}
}

func TestANodeAtItsRecordLimitRejectsOnlyNewRecords(t *testing.T) {
	e := open(t, Config{})
	e.entryCount.Add(sizing.MaxRecords - 1)
	defer e.entryCount.Add(1 - sizing.MaxRecords)
	for i, want := range []error{nil, ErrNoMemory, nil} {
		if err := e.Put(new(numbered(i%2)), versioned(i), nil); !errors.Is(err, want) {
			t.Errorf("Put %d = %v, want %v", i, err, want)
		}
	}
}

func TestAnIndexFileIsLoadedWholeOrNotAtAllAndThenDeleted(t *testing.T) {
	testmark.Slow(t)
	dir, rng := t.TempDir(), rand.New(rand.NewPCG(3, 4))
	files := faulty.NewDir()
	var progress atomic.Int64
	reopen := func() *Engine {
		cfg := fileConfig(t, dir, 32<<20)
		cfg.Log.Dir = files
		cfg.Log.OnIndexProgress = func(bytes, _ int64) { progress.Add(bytes) }
		return open(t, cfg)
	}

	e, want := reopen(), map[record.Digest]record.Meta{}
	for k := range 20_000 { // enough for three sections
		d := randomDigest(k, 1)
		want[d] = outlierMeta(rng)
		if err := e.Put(&d, want[d], nil); err != nil {
			t.Fatal(err)
		}
	}

	first := len(e.indexHeader()) + 4
	second := func(b []byte) int { return first + 8 + int(binary.LittleEndian.Uint32(b[first:])) }
	for name, change := range map[string]func(b []byte) []byte{
		"intact":               func(b []byte) []byte { return b },
		"a bit is flipped":     func(b []byte) []byte { b[len(b)-20] ^= 1; return b },
		"cut inside a section": func(b []byte) []byte { return b[:len(b)-1] },
		"cut after a section":  func(b []byte) []byte { return b[:second(b)] },
	} {
		before, next := e.Stats(), e.NextStamp()
		progress.Store(0)
		err := e.Shutdown()
		b, readErr := disk.ReadFile(files, "bench.index", 1<<30)
		writeErr := disk.ReplaceFile(files, "bench.index", func(w io.Writer) error {
			_, err := w.Write(change(b))
			return err
		})
		if err := errors.Join(err, readErr, writeErr); err != nil {
			t.Fatal(err)
		}

		e = reopen()
		checkEntries(t, e, want)
		if e.Recovery().WarmStart != (name == "intact") || e.Stats().Tombstones != before.Tombstones || e.NextStamp() != next {
			t.Errorf("%s: %+v, %+v", name, e.Recovery(), e.Stats())
		}
		if want := checkPages(t, e, 0) + int64(len(e.Regimes(0)))*rowSize; e.Stats().IndexBytes != want {
			t.Errorf("%s: %+v, want an index of %d bytes", name, e.Stats(), want)
		}
		if name == "intact" && progress.Load() < before.IndexBytes*19/10 {
			t.Errorf("%d bytes of progress for saving and loading %d", progress.Load(), before.IndexBytes)
		}
		if _, err := files.Open("bench.index"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: opening the index file returns %v", name, err)
		}
	}
}

// indexHistory describes how the records of a partition on a device were written.
type indexHistory struct {
	records     int
	deviceBytes int64
	days        int  // of random overwrites, three for each record, with a view change each week
	mixedSizes  bool // sizes are up to 2 KiB, instead of all equal
	ttls        []uint32
	halfDeleted bool
}

// bytesPerRecord replays the history on an index without a device, and returns its size.
func (h indexHistory) bytesPerRecord(tb testing.TB) float64 {
	e, rng := open(tb, Config{}), rand.New(rand.NewPCG(5, 6))
	e.blockPositionBits = uint8(bits.Len(DefaultWriteBlock/recordAlignment - 1))
	e.minLocBits = bits.Len64(uint64(h.deviceBytes / recordAlignment))
	sh := &e.shards[0]

	const dayMS = 86_400_000
	write := func(k, ms int) {
		var en entry
		exists := e.lookupLocked(sh, new(randomDigest(k, 1)), &en)
		en.regime, en.stamp = uint32(ms/(7*dayMS)), uint64(testEpochMS+ms)<<16|rng.Uint64N(8)
		en.loc = makeLoc(0, uint32(rng.Int64N(h.deviceBytes/DefaultWriteBlock)), rng.IntN(DefaultWriteBlock))
		en.generation++
		en.size = 100
		if h.mixedSizes {
			en.size = rng.Uint32N(2048)
		}
		if h.ttls != nil {
			en.expiry = uint32((testEpochMS+ms)/1000) + h.ttls[k%len(h.ttls)]
		}
		if exists {
			en.flags = flagHasOlderVersion
			e.saveEntryLocked(&en)
		} else {
			e.addEntryLocked(0, &en)
			e.entryCount.Add(1)
		}
	}
	for k := range h.records {
		write(k, k*3_600_000/h.records)
	}
	for i := 0; h.days > 0 && i < 3*h.records; i++ {
		write(rng.IntN(h.records), i*h.days*dayMS/(3*h.records))
	}

	left := h.records
	for ; h.halfDeleted && left > h.records/2; left-- {
		e.deletePackedLocked(0, new(entryOf(e, new(randomDigest(left-1, 1)))))
	}
	return float64(e.Stats().IndexBytes+int64(8*cap(sh.pages))) / float64(left)
}

var oneTTL, mixedTTLs = []uint32{30 * 86400}, []uint32{3600, 86400, 30 * 86400}

var indexHistories = []struct {
	name string
	indexHistory
	maxBytes float64 // per record, at the density of 40 million records on a node
}{
	{"loaded", indexHistory{}, 32},
	{"loaded,ttl", indexHistory{ttls: oneTTL}, 32},
	{"aged", indexHistory{days: 180}, 32.5},
	{"aged,sizes", indexHistory{days: 180, mixedSizes: true}, 34},
	{"aged,sizes,ttls", indexHistory{days: 30, mixedSizes: true, ttls: mixedTTLs}, 35.5},
	{"aged,sizes,deleted", indexHistory{days: 180, mixedSizes: true, halfDeleted: true}, 34},
}

func TestTheIndexStaysSmallAsItAges(t *testing.T) {
	for _, h := range indexHistories {
		h.records, h.deviceBytes = 10_000, 8e9
		if got := h.bytesPerRecord(t); got > h.maxBytes {
			t.Errorf("%s: %.1f bytes per record, want at most %v", h.name, got, h.maxBytes)
		}
	}
}

// BenchmarkAgedIndex reports the size of the index for the partitions of 40 million records on a small device, and for
// those of 2 billion records on large devices.
func BenchmarkAgedIndex(b *testing.B) {
	for _, size := range []indexHistory{{records: 10_000, deviceBytes: 8e9}, {records: 500_000, deviceBytes: 937e9}} {
		for _, h := range indexHistories {
			h.records, h.deviceBytes = size.records, size.deviceBytes
			b.Run(fmt.Sprintf("%d/%s", h.records, h.name), func(b *testing.B) { b.ReportMetric(h.bytesPerRecord(b), "B/record") })
		}
	}
}
