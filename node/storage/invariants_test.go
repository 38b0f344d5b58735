package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/internal/invariants"
	"headroom/node/record"
)

// smallIndex is an engine on a device in memory, whose partition 0 has two pages and two rows.
type smallIndex struct {
	*Engine
	device *disk.Memory
	dir    *faulty.Dir
	want   map[record.Digest]record.Meta
}

// keptOpen is a device that outlasts its engine.
type keptOpen struct{ disk.Device }

func (keptOpen) Close() error { return nil }

func newSmallIndex(t *testing.T) *smallIndex {
	x := &smallIndex{
		device: disk.NewMemory("dev", volumeHeaderSize+40*smallIndexBlock, 4096),
		dir:    faulty.NewDir(),
		want:   map[record.Digest]record.Meta{},
	}
	x.open(t)

	for k := range maxPageEntries + 20 {
		d, m := randomDigest(k, 1), loadMeta(k)
		m.Version.Regime += uint32(k % 2)
		m.Tombstone = k%10 == 0
		m.Expiry = uint32(k%3) * (testEpochMS / 1000)
		if err := x.Put(&d, m, d[:k%20]); err != nil {
			t.Fatal(err)
		}
		x.want[d] = m
	}
	return x
}

const smallIndexBlock = 16 << 10

func (si *smallIndex) open(t *testing.T) {
	si.Engine = open(t, Config{Log: &LogConfig{
		Name: "small", Devices: []disk.Device{keptOpen{si.device}}, Dir: si.dir, WriteBlock: smallIndexBlock, SerialIO: true,
		NewID: func() uint64 { return 1 },
	}})
}

// restart shuts the engine down and opens it again. In between, edit replaces the items of the saved index, which gets
// valid checksums.
func (si *smallIndex) restart(t *testing.T, edit func(items []byte) []byte) {
	headerSize := len(si.indexHeader()) + 4
	err := si.Shutdown()
	file, readErr := disk.ReadFile(si.dir, "small.index", sectionSize) // there is only one section
	if err := errors.Join(err, readErr); err != nil {
		t.Fatal(err)
	}

	items := edit(file[headerSize+4 : len(file)-4])
	section := appendChecksum(append(binary.LittleEndian.AppendUint32(nil, uint32(len(items))), items...))
	err = disk.ReplaceFile(si.dir, "small.index", func(w io.Writer) error {
		_, err := w.Write(slices.Concat(file[:headerSize], section))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	si.open(t)
}

// checkScanned checks that the engine has rejected its saved index for the given reason, and has lost nothing by that.
func (si *smallIndex) checkScanned(t *testing.T, reason string) {
	t.Helper()
	if r := si.Recovery(); r.WarmStart || !errors.Is(r.IndexErr, errBadIndexFile) || !strings.Contains(r.IndexErr.Error(), reason) {
		t.Fatalf("the saved index has the error %v, want one with %q", r.IndexErr, reason)
	}

	checkEntries(t, si.Engine, si.want)
	s := si.Stats()
	if s.Records+s.Tombstones != int64(len(si.want)) || s.IndexBytes != checkPages(t, si.Engine, 0)+2*rowSize {
		t.Errorf("the rejected index has left traces in %+v", s)
	}
}

func (si *smallIndex) page(n int) *page { return si.pageAt(si.shards[0].pages[n]) }

// editEntry rewrites the first page with a change to one entry, in a frame that is wide enough for it.
func (si *smallIndex) editEntry(edit func(pk *packedEntry)) {
	si.rebuildPagesLocked(0, 0, 1, func(entries []packedEntry) []packedEntry {
		edit(&entries[1])
		return entries
	})
}

// indexBugs are the states that a bug could leave in a smallIndex, each with a part of the error that reports it.
var indexBugs = map[string]struct {
	inject func(x *smallIndex)
	reason string
}{
	"a wide column":  {func(x *smallIndex) { x.page(0).widths[colGeneration] = 19 }, "has 19 bits"},
	"an entry size":  {func(x *smallIndex) { x.page(0).entrySize-- }, "have columns of"},
	"an empty page":  {func(x *smallIndex) { x.page(1).count = 0 }, "0 entries with a capacity"},
	"too few tags":   {func(x *smallIndex) { x.page(0).capacity = x.page(0).count - 1 }, "entries with a capacity"},
	"too many tags":  {func(x *smallIndex) { x.page(0).capacity = uint16(maxPageEntries + 1) }, "entries with a capacity"},
	"a moved base":   {func(x *smallIndex) { x.page(1).bases[colPosition]++ }, "positions do not count"},
	"a huge base":    {func(x *smallIndex) { x.page(0).bases[colMillis] = 1 << 60 }, "has the base"},
	"a boolean":      {func(x *smallIndex) { bytesOf(&x.page(0).bounds.HasObsolete)[0] = 2 }, "boolean"},
	"a gap":          {func(x *smallIndex) { x.page(0).low[19] = 1 }, "lowest digest"},
	"narrow bounds":  {func(x *smallIndex) { x.page(0).bounds.OldestTombstone = NoStamp }, "outside the bounds"},
	"a counter":      {func(x *smallIndex) { x.shards[0].bytes-- }, "the counters"},
	"a lost entry":   {func(x *smallIndex) { x.page(0).count-- }, "the counters have"},
	"a hash":         {func(x *smallIndex) { x.bucketHashes[0][5] ^= 1 }, "bucket hashes"},
	"a wrong tag":    {func(x *smallIndex) { x.page(0).tags()[3]++ }, "bucket hashes"},
	"a reference":    {func(x *smallIndex) { x.shards[0].sharedRows[1].refs++ }, "references"},
	"a freed row":    {func(x *smallIndex) { x.shards[0].sharedRows[0].refs = 0 }, "is not in use"},
	"another device": {func(x *smallIndex) { x.shards[0].sharedRows[0].device++ }, "on no device"},

	"a missing row": {func(x *smallIndex) { x.editEntry(func(pk *packedEntry) { pk.columns[colRow] = 2 }) }, "is not in use"},
	"a far block":   {func(x *smallIndex) { x.editEntry(func(pk *packedEntry) { pk.columns[colLoc] = 1 << 30 }) }, "in no block"},
	"a huge body":   {func(x *smallIndex) { x.editEntry(func(pk *packedEntry) { pk.columns[colSize] = 1 << 31 }) }, "in no block"},
	"a long digest": {func(x *smallIndex) { x.editEntry(func(pk *packedEntry) { pk.columns[colDigestHead] = 1 << 20 }) }, "too long"},
	"a duplicate": {func(x *smallIndex) {
		var first packedEntry
		x.readEntry(x.page(0), 0, &first)
		x.editEntry(func(pk *packedEntry) {
			first.columns[colRow] = pk.columns[colRow]
			*pk = first
		})
	}, "is a duplicate"},
	"a shifted range": {func(x *smallIndex) {
		x.page(1).low = firstDigestAt(1)
		x.page(1).bases[colPosition] = 1
		x.shards[0].pages[1].position = 1
	}, "outside the range"},
	"two pages with one range": {func(x *smallIndex) {
		x.page(1).low = record.Digest{}
		x.page(1).bases[colPosition] = 0
		x.shards[0].pages[1].position = 0
	}, "out of order"},
	"a huge value": {func(x *smallIndex) { x.page(0).bases[colMillis] = 1<<48 - 1 }, "has the value"},
}

// contentBugs are the indexBugs that lead to no access out of bounds, so that only builds with invariants look for them.
var contentBugs = []string{
	"narrow bounds", "a counter", "a hash", "a wrong tag", "a long digest", "a duplicate", "a shifted range", "a huge value",
}

func TestAnImpossibleSavedIndexIsRejected(t *testing.T) {
	for name, bug := range indexBugs {
		t.Run(name, func(t *testing.T) {
			x := newSmallIndex(t)
			bug.inject(x)
			isContentBug := slices.Contains(contentBugs, name)
			if err := x.checkReferencesLocked(0); (err == nil) != isContentBug {
				t.Errorf("the check of all builds returns %v", err)
			}

			x.restart(t, slices.Clone)
			if invariants.Enabled || !isContentBug {
				x.checkScanned(t, bug.reason)
			} else {
				x.useAllPages(t)
			}
		})
	}
}

func TestASavedIndexWithImpossibleItemsIsRejected(t *testing.T) {
	const itemSize = 16
	firstPage := func(b []byte) []byte { return b[:itemSize+binary.LittleEndian.Uint32(b[12:])] }
	add := func(item savedItem) func([]byte) []byte {
		return func(b []byte) []byte { return slices.Concat(b[:len(b)-itemSize], bytesOf(&item)) } // replaces the last summary
	}

	for name, edit := range map[string]func(b []byte) []byte{
		"a page twice":      func(b []byte) []byte { return slices.Concat(firstPage(b), b) },
		"a missing page":    func(b []byte) []byte { return b[len(firstPage(b)):] },
		"a missing summary": func(b []byte) []byte { return b[:len(b)-itemSize] },
		"a summary twice":   add(savedItem{partition: 1}),
		"a huge directory":  add(savedItem{partition: cluster.Partitions - 1, numPages: 1 << 31, page: 1 << 31}),
		"a longer directory": func(b []byte) []byte {
			b[4]++
			return b
		},
		"a long page": func(b []byte) []byte {
			long := slices.Concat(firstPage(b), make([]byte, segmentSize))
			binary.LittleEndian.PutUint32(long[12:], uint32(len(long)-itemSize))
			return slices.Concat(long, b[len(firstPage(b)):])
		},
		"too many segments": func(b []byte) []byte {
			rest := b[itemSize:]
			pg := take[page](&rest)
			pg.widths = [numColumns]uint8{32, 48, 32, 32, 16, 24, 16, 56, 8, 8, 32}
			pg.entrySize, pg.count = 38+digestTailSize, pg.capacity
			copy(b[itemSize:], bytesOf(&pg))
			return b
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := newSmallIndex(t)
			x.restart(t, edit)
			x.checkScanned(t, "")
		})
	}
}

// panicOf returns the value with which f panics, as text.
func panicOf(f func()) (text string) {
	defer func() { text = fmt.Sprint(recover()) }()
	f()
	return ""
}

func TestChangesRevealABrokenInvariant(t *testing.T) {
	if !invariants.Enabled {
		t.Skip("does not apply: needs the build tag invariants")
	}

	for name, bug := range indexBugs {
		t.Run(name, func(t *testing.T) {
			x := newSmallIndex(t)
			bug.inject(x)
			got := panicOf(func() {
				for range len(x.want) / 2 {
					x.countObsoleteLocked(0, 0) // a change that repairs nothing by accident
				}
			})
			if !strings.Contains(got, "invariant") || !strings.Contains(got, bug.reason) {
				t.Errorf("the panic is %q, want one with %q", got, bug.reason)
			}
		})
	}
}

func TestTheFirstChangeOfASmallPartitionRevealsABrokenInvariant(t *testing.T) {
	if !invariants.Enabled {
		t.Skip("does not apply: needs the build tag invariants")
	}

	first, second := randomDigest(1, 1), randomDigest(2, 1)
	for name, change := range map[string]func(e *Engine){
		"insert":  func(e *Engine) { _ = e.Put(new(randomDigest(3, 1)), loadMeta(3), nil) },
		"replace": func(e *Engine) { _ = e.Put(&first, loadMeta(3), nil) },
		"remove":  func(e *Engine) { e.Remove(&first, loadMeta(1).Version) },
		"compact": func(e *Engine) { e.movePage(0, 0) },
	} {
		e := open(t, Config{})
		if err := errors.Join(e.Put(&first, loadMeta(1), nil), e.Put(&second, loadMeta(2), nil)); err != nil {
			t.Fatal(err)
		}

		e.shards[0].bytes++
		if got := panicOf(func() { change(e) }); !strings.Contains(got, "the counters") {
			t.Errorf("%s: the panic is %q", name, got)
		}
		e.entryCount.Store(e.shards[0].numEntries) // the panic has interrupted the change
	}
}

// useAllPages reads, overwrites, splits, merges and drops the pages of partition 0. An access out of bounds panics.
func (si *smallIndex) useAllPages(t *testing.T) {
	for c, done := Cursor(0), false; !done; {
		c, done = si.ScanMeta(0, c, 64, func(*record.Digest, *record.Meta) {})
	}
	for k := range 2 * maxPageEntries {
		d := randomDigest(k, 1)
		si.Get(&d, nil)
		if err := si.Put(&d, loadMeta(1000+k), nil); err != nil {
			t.Fatal(err)
		}
	}
	for k := range 3 * maxPageEntries / 2 {
		si.Remove(new(randomDigest(k, 1)), loadMeta(1000+k).Version)
	}

	if err := si.checkReferencesLocked(0); err != nil {
		t.Error(err)
	}
	si.DropPartition(0)
	si.awaitDrops()
}

// FuzzSavedIndex changes bytes of a saved index, and gives it valid checksums. Each three bytes of the input are an
// offset and a mask. Whether the engine accepts the file or scans its device, it must keep working. Run it without
// invariants too, because the loader then accepts more files.
func FuzzSavedIndex(f *testing.F) {
	f.Add([]byte{})
	for offset := 0; offset < 1000; offset += 29 {
		f.Add([]byte{byte(offset), byte(offset >> 8), 1 << (offset % 8)})
	}

	f.Fuzz(func(t *testing.T, edits []byte) {
		x := newSmallIndex(t)
		x.restart(t, func(items []byte) []byte {
			for b := edits; len(b) >= 3; b = b[3:] {
				items[int(binary.LittleEndian.Uint16(b))%len(items)] ^= b[2]
			}
			return items
		})
		if len(edits) == 0 && !x.Recovery().WarmStart {
			t.Fatalf("the intact file is rejected: %v", x.Recovery().IndexErr)
		}

		// Nothing in the file confirms a generation, an expiry or a location, so an accepted file may have others.
		if invariants.Enabled || !x.Recovery().WarmStart {
			for d, want := range x.want {
				if m, ok := x.Meta(&d); !ok || m.Version != want.Version {
					t.Fatalf("Meta(%x) = %+v, %v, want %+v", d, m, ok, want)
				}
			}
			checkPages(t, x.Engine, 0)
		}
		x.useAllPages(t)
	})
}
