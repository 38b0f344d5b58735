package slab

import (
	"testing"
	"unsafe"

	"headroom/node/internal/invariants"
)

func TestASizeClassFillsACacheLine(t *testing.T) {
	if n := unsafe.Sizeof(sizeClass{}); n != 64 {
		t.Errorf("a size class is %d bytes, want a cache line", n)
	}
}

func TestSlotSizesRoundUpByAnEighthAtMost(t *testing.T) {
	for c, last := 0, uint32(0); c < numSizeClasses; c++ {
		slot := classSlotSize(c)
		if slot <= last || slot%Alignment != 0 || classOf(slot) != c || classOf(last+1) != c {
			t.Fatalf("class %d: slot %d after %d, found as %d and %d", c, slot, last, classOf(slot), classOf(last+1))
		}
		if slot > smallClassMaxBytes && float64(slot) > float64(last+1)*1.126 {
			t.Errorf("class %d: %d bytes take a slot of %d", c, last+1, slot)
		}
		span := uint32(spanPages(slot)) * PageSize
		if waste := float64(span%slot) / float64(span); waste > 1.0/maxSpanWaste+0.001 {
			t.Errorf("class %d: a span of %d for slots of %d wastes %.3f", c, span, slot, waste)
		}
		last = slot
	}
	if classSlotSize(numSizeClasses-1) != MaxSlotSize {
		t.Errorf("largest slot is %d, want %d", classSlotSize(numSizeClasses-1), MaxSlotSize)
	}
}

func TestFreeingWhatIsNotAllocatedBreaksAnInvariant(t *testing.T) {
	if !invariants.Enabled {
		t.Skip("needs the build tag invariants")
	}

	var s Slab
	s.Init(new(Budget))
	defer s.Close()
	var locs [3]uint64
	for i := range locs {
		locs[i], _ = s.Alloc(64, true)
	}
	s.Free(locs[1], 64)

	f := func(what string, loc uint64, size uint32) {
		t.Helper()
		defer func() {
			if recover() == nil {
				t.Errorf("%s can be freed", what)
			}
		}()
		s.Free(loc, size)
	}
	f("a free slot", locs[1], 64)
	f("a slot of another size", locs[0], 32)
	f("the middle of a slot", locs[0]+4, 64)
	f("a slot that was never allocated", locs[2]+64, 64)
}
