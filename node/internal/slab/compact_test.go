package slab

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

func newSlab(t *testing.T, b *Budget) *Slab {
	s := new(Slab)
	s.Init(b)
	t.Cleanup(func() { s.Close() })
	return s
}

// fillSlots allocates n slots and fills each with the low byte of its index.
func fillSlots(t *testing.T, s *Slab, n int, size uint32) []uint64 {
	locs := make([]uint64, n)
	for i := range locs {
		var err error
		if locs[i], err = s.Alloc(size, false); err != nil {
			t.Fatal(err)
		}
		copy(s.Bytes(locs[i], size), bytes.Repeat([]byte{byte(i)}, int(size)))
	}
	return locs
}

func TestCompactionLeavesTheFewestSpansAtTheLowestAddresses(t *testing.T) {
	rng := rand.New(rand.NewPCG(6, 6))
	for _, size := range []uint32{44, 2048, 9 << 10, 72 << 10} {
		var b Budget
		s := newSlab(t, &b)
		span := spanPages(size) * PageSize
		perSpan := span / int(size)
		locs := fillSlots(t, s, 20*perSpan, size)
		kept := map[int]uint64{}
		for i, loc := range locs {
			if i%perSpan == 0 || i%perSpan > 1 && rng.IntN(3) == 0 { // no span is empty or full
				kept[i] = loc
			} else {
				s.Free(loc, size)
			}
		}
		want := int64((len(kept) + perSpan - 1) / perSpan * span)
		if got := b.AllocatedBytes.Load() - b.Reclaimable(); got != want {
			t.Errorf("size %d: %d bytes are not reclaimable, want %d", size, got, want)
		}
		b.MarkSpansToDrain()
		for i, loc := range kept {
			loc = s.Move(loc)
			if int64(loc) >= want || bytes.Count(s.Bytes(loc, size), []byte{byte(i)}) != int(size) {
				t.Fatalf("size %d: slot %d has changed or is at %d, want it below %d", size, i, loc, want)
			}
		}
		if b.AllocatedBytes.Load() != want || b.Reclaimable() != 0 {
			t.Errorf("size %d: %d bytes held and %d reclaimable, want %d and 0", size, b.AllocatedBytes.Load(), b.Reclaimable(), want)
		}
	}
}

func TestCompactionAllocatesNoSpanWhenWritesHaveTakenTheFreeSlots(t *testing.T) {
	const size, perSpan = 2048, 32
	var b Budget
	s := newSlab(t, &b)
	locs := fillSlots(t, s, 10*perSpan, size)
	for i := 0; i < len(locs); i += 2 {
		s.Free(locs[i], size)
	}
	b.MarkSpansToDrain()
	fillSlots(t, s, 4*perSpan, size)
	for i := 1; i < len(locs); i += 2 {
		s.Move(locs[i])
		if b.AllocatedBytes.Load() > 10*PageSize {
			t.Fatalf("%d pages are held, want at most 10", b.AllocatedBytes.Load()/PageSize)
		}
	}
}

// node/docs/memory.md states this bound.
func TestPartlyFilledSpansOfAllSizesWasteAtMost14MiB(t *testing.T) {
	waste := 0
	for c := range numSizeClasses {
		waste += spanPages(classSlotSize(c))*PageSize - int(classSlotSize(c))
	}
	if waste > 14<<20 {
		t.Errorf("they waste %d bytes", waste)
	}
}
