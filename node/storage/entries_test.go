package storage

import (
	"errors"
	"math"
	"math/bits"
	"math/rand/v2"
	"testing"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/slab"
	"headroom/node/record"
)

// entryOf returns a record's entry, or the zero entry.
func entryOf(e *Engine, d *record.Digest) (en entry) {
	sh, _ := e.lockAndLookup(d, &en)
	sh.mu.Unlock()
	return en
}

func TestPackingKeepsEveryBitOfAnEntry(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for _, writeBlock := range []int{0, 1024, 3 << 12, DefaultWriteBlock, maxWriteBlock} { // 0: in memory
		e := open(t, Config{})
		if writeBlock > 0 {
			e.blockPositionBits = uint8(bits.Len(uint(writeBlock/recordAlignment - 1)))
		}
		for n := range uint64(2000) {
			want := entry{digest: digestIn(rng.IntN(cluster.Partitions), n), regime: rng.Uint32(), stamp: rng.Uint64(), node: rng.Uint64(),
				expiry: rng.Uint32(), generation: uint16(rng.Uint32()), size: min(rng.Uint32N(2*record.MaxSize), record.MaxSize),
				flags: uint8(rng.Uint32()) & (flagTombstone | flagHasOlderVersion | flagRemovePending | flagNoOlderFound | flagShortensTTL),
				loc:   rng.Uint64N(slab.MaxChunks*slab.ChunkSize/slab.Alignment) * slab.Alignment}
			if writeBlock > 0 {
				want.loc = makeLoc(uint16(rng.IntN(maxDeviceSlots)), rng.Uint32(), rng.IntN(writeBlock))
			}
			var err error
			if want.handle, err = e.entries.alloc(false); err != nil {
				t.Fatal(err)
			}
			e.packEntryLocked(&want)
			var got entry
			if e.unpackEntryLocked(want.digest.Partition(), want.handle, &got); got != want {
				t.Fatalf("write block %d: %+v is unpacked as %+v", writeBlock, want, got)
			}
		}
	}
}

func TestDigestsThatDifferInOneBitAreDifferentRecords(t *testing.T) {
	e := open(t, Config{})
	flipped := func(bit int) record.Digest {
		d := digestIn(5, 1)
		d[bit/8] ^= 1 << (bit % 8)
		return d
	}
	for bit := range 160 {
		d := flipped(bit)
		if err := e.Put(&d, record.Meta{Version: version(1)}, []byte{byte(bit)}); err != nil {
			t.Fatal(err)
		}
	}
	for bit := range 160 {
		d := flipped(bit)
		if _, body, ok := e.Get(&d, nil); !ok || body[0] != byte(bit) {
			t.Errorf("bit %d: Get = %v, %v", bit, body, ok)
		}
	}
}

func TestAPartitionKeepsMoreWritersThanItHasRows(t *testing.T) {
	const n = 2 * overflowRow
	e := open(t, Config{})
	check := func(versionOf func(i uint64) record.Version, wantRows int64) {
		t.Helper()
		for i := range uint64(n) {
			d := digestIn(3, i)
			if err := e.Put(&d, record.Meta{Version: versionOf(i)}, nil); err != nil {
				t.Fatal(err)
			}
		}
		for i := range uint64(n) {
			d := digestIn(3, i)
			if m, ok := e.Meta(&d); !ok || m.Version != versionOf(i) {
				t.Fatalf("record %d has version %+v, %v, want %+v", i, m.Version, ok, versionOf(i))
			}
		}
		want := n*entrySize + wantRows*rowSize + int64(4*len(e.buckets(&e.shards[3])))
		if got := e.Stats().IndexBytes; got != want {
			t.Errorf("IndexBytes = %d, want %d", got, want)
		}
	}
	distinct := func(i uint64) record.Version {
		return record.Version{Regime: uint32(i), Stamp: hlc.Stamp(i << 50), Node: cluster.NodeID(^i << 8)}
	}
	check(distinct, n)
	check(func(i uint64) record.Version { return distinct(i + 7) }, n)
	check(func(i uint64) record.Version { return record.Version{Regime: 1, Stamp: hlc.Stamp(i), Node: 2} }, 1)
	check(distinct, n)
	if e.DropPartition(3); e.Stats().IndexBytes != 0 {
		t.Errorf("dropped, but still %+v", e.Stats())
	}
}

func TestAClosedEngineHasAnEmptySummary(t *testing.T) {
	e, d := open(t, Config{}), digestIn(3, 1)
	if err := errors.Join(e.Put(&d, record.Meta{Version: version(1)}, nil), e.Close()); err != nil {
		t.Fatal(err)
	}
	e.PrefetchRecords([]record.Digest{d})
	e.DropPartition(3)
	sums := [SubBuckets]uint64{1}
	if e.BucketHashes(3, &sums); sums != [SubBuckets]uint64{} || e.Partition(3) != (PartitionStats{}) {
		t.Errorf("Summary = %v, Partition = %+v", sums, e.Partition(3))
	}
}

func TestHandlesCoverTheArena(t *testing.T) {
	last := uint64(maxEntryChunks*slab.ChunkSize - slab.PageSize + (entriesPerPage-1)*entrySize)
	for _, loc := range []uint64{0, entrySize, (entriesPerPage - 1) * entrySize, slab.PageSize, last} {
		if h := handleAt(loc); h == 0 || entryLoc(h) != loc {
			t.Errorf("location %d has handle %d, which leads to %d", loc, h, entryLoc(h))
		}
	}
	if h := handleAt(last); h < math.MaxUint32-1<<20 {
		t.Errorf("the last handle is %d", h)
	}
}
