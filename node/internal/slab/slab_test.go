package slab

import (
	"testing"
	"unsafe"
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
