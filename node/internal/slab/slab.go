// Package slab allocates the memory of the storage engine, outside the Go heap. It knows nothing about records.
//
// Memory is mapped in chunks, which are divided into pages. A span is a run of pages that is divided
// into slots of one size. Each allocation is one slot, identified by its location (loc).
//
// Invariant: a slot moves only in Move, and Budget.AllocatedBytes counts every page that holds a slot in use.
//
// Lock order: sizeClass.mu, then pagePool.mu. Start reading at Slab and Arena, then pages.go and compact.go.
package slab

import (
	"fmt"
	"math/bits"
	"unsafe"

	"headroom/node/contention"
	"headroom/node/internal/invariants"
	"headroom/node/sizing"
)

// Bodies live in slots of fixed sizes: every 4 bytes up to 128, every 16
// bytes up to 1 KiB, then eight sizes per doubling up to MaxSlotSize. So rounding costs at most an eighth.
// Slots of one size share spans of whole pages. A span whose slots are all free
// goes back to the pool, for any size.
//
// A location is an offset into the pool's pages.
const (
	// Alignment divides every location and slot size.
	Alignment          = 4
	fineClassMaxBytes  = 128
	numFineClasses     = fineClassMaxBytes / Alignment
	slotStep           = 16
	smallClassMaxBytes = 1 << 10
	numSmallClasses    = numFineClasses + (smallClassMaxBytes-fineClassMaxBytes)/slotStep
	numSizeClasses     = numSmallClasses + 8*13 + 1 // 13 doublings from 1 KiB to 8 MiB, and MaxSlotSize
	// MaxSlotSize is the smallest slot size that holds the largest record together with its location on a device.
	MaxSlotSize = 9 << 20

	// MaxChunks bounds the memory of a Slab, and that of an Arena.
	MaxChunks = sizing.MaxValueBytes / ChunkSize

	// maxSpanPages bounds a span of several slots: 2 MiB, a huge page. A larger slot is a whole number of pages.
	maxSpanPages = 32
	// A span should waste at most 1/maxSpanWaste of its bytes on space that is too small for a slot.
	maxSpanWaste = 16
)

// classOf returns the size class for size bytes, 0 < size <= MaxSlotSize.
func classOf(size uint32) int {
	if size <= fineClassMaxBytes {
		return int((size - 1) / Alignment)
	}
	if size <= smallClassMaxBytes {
		return numFineClasses + int((size-1-fineClassMaxBytes)/slotStep)
	}

	// n is 11 for the first doubling above 1 KiB, and at most 24. The top four bits of size-1 are a number from 8 to
	// 15, which selects one of the eight classes of that doubling.
	n := bits.Len32(size - 1)
	eighth := int((size-1)>>(n-4)) - 8
	return numSmallClasses + (n-11)*8 + eighth
}

// classSlotSize returns the bytes of a slot of class c.
func classSlotSize(c int) uint32 {
	if c < numFineClasses {
		return uint32(c+1) * Alignment
	}
	if c < numSmallClasses {
		return fineClassMaxBytes + uint32(c+1-numFineClasses)*slotStep
	}

	// Doubling c/8 starts at 1 KiB << (c/8). Its slots have 9 to 16 eighths of that size, and an eighth of 1 KiB is
	// 1<<7.
	c -= numSmallClasses
	return uint32(c%8+9) << (c/8 + 7)
}

// SlotSize returns the bytes that a body of size bytes occupies.
func SlotSize(size uint32) uint32 {
	if size == 0 {
		return 0
	}
	return classSlotSize(classOf(size))
}

// spanPages returns the number of pages in a span for this slot size: the fewest that waste at most a sixteenth, or
// else the number that wastes least.
func spanPages(slot uint32) int {
	best, bestWaste := int(slot/PageSize), uint32(1<<31)
	for n := 1; n <= maxSpanPages; n++ {
		span := uint32(n) * PageSize
		if span < slot {
			continue
		}
		// The waste is in units of 1/2^16 of the span, so that spans of different sizes can be compared.
		waste := uint32(uint64(span%slot) << 16 / uint64(span))
		if waste <= 1<<16/maxSpanWaste {
			return n
		}
		if waste < bestWaste {
			best, bestWaste = n, waste
		}
	}
	return best
}

// Slab allocates slots of many sizes, for bodies. Its methods may be called from any goroutine.
type Slab struct {
	pool    pagePool
	classes [numSizeClasses]sizeClass
}

// Init prepares an empty Slab whose memory counts against b.
func (s *Slab) Init(b *Budget) {
	s.pool.init(b, MaxChunks, maxSpareForBodies)
	for c := range s.classes {
		s.classes[c].init(&s.pool, c)
	}
}

// Close frees all memory.
func (s *Slab) Close() error { return s.pool.close() }

// Addr returns the address of the slot at loc.
func (s *Slab) Addr(loc uint64) unsafe.Pointer { return s.pool.addr(loc) }

// IdleBytes returns the free memory that is kept resident, at most MaxIdleBytes.
func (s *Slab) IdleBytes() int { return s.pool.idleBytes() }

// Bytes returns size bytes of the slot at loc. The result is empty if size is zero.
func (s *Slab) Bytes(loc uint64, size uint32) []byte {
	if size == 0 {
		return nil
	}
	return unsafe.Slice((*byte)(s.pool.addr(loc)), size)
}

// Alloc returns a slot for size bytes, 0 < size <= MaxSlotSize, with undefined contents. It fails with ErrNoMemory, or
// with ErrLimit at the memory limit. If force is set, it ignores that limit.
func (s *Slab) Alloc(size uint32, force bool) (loc uint64, err error) {
	return s.classes[classOf(size)].alloc(force)
}

// Free frees the slot at loc that was allocated for size bytes.
func (s *Slab) Free(loc uint64, size uint32) { s.classes[classOf(size)].free(loc) }

// sizeClass allocates the slots of one size.
type sizeClass struct {
	pool *pagePool

	mu               contention.Mutex // guards freeSlots, firstPartialSpan and the spans of this class
	freeSlots        int64            // unused slots in all spans
	firstPartialSpan uint32           // first of the spans that have a free slot, or noPage
	slotBytes        uint32           // size of a slot
	slotsPerSpan     uint32           // number of slots in a span
	pagesPerSpan     uint32           // number of pages in a span
	class            uint16           // index of this class, as classOf returns it
	_                [22]byte         // fills a cache line
}

func (c *sizeClass) init(pool *pagePool, class int) {
	slot := classSlotSize(class)
	c.pool = pool
	pool.budget.classes = append(pool.budget.classes, c)
	c.class = uint16(class)
	c.firstPartialSpan = noPage
	c.slotBytes = slot
	c.pagesPerSpan = uint32(spanPages(slot))
	c.slotsPerSpan = c.pagesPerSpan * PageSize / slot
}

// alloc returns a slot with undefined contents, or the pool's error.
func (c *sizeClass) alloc(force bool) (loc uint64, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.allocLocked(force)
}

func (c *sizeClass) allocLocked(force bool) (loc uint64, err error) {
	if c.firstPartialSpan == noPage {
		id, err := c.pool.alloc(int(c.pagesPerSpan), force)
		if err != nil {
			return 0, err
		}
		c.pool.span(id).class = c.class
		c.pushLocked(id)
		c.freeSlots += int64(c.slotsPerSpan)
	}
	id := c.firstPartialSpan
	sp := c.pool.span(id)
	n := sp.firstFreshSlot
	if sp.freeListHead != 0 {
		n = sp.freeListHead - 1
		sp.freeListHead = *c.freeLink(id, n)
	} else {
		sp.firstFreshSlot++
	}

	sp.usedSlots++
	c.freeSlots--
	if sp.usedSlots == c.slotsPerSpan {
		c.unlinkLocked(id)
	}
	return c.slotLocation(id, n), nil
}

// free frees the slot at loc. If its span has no other slot in use, the span returns to the pool.
func (c *sizeClass) free(loc uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	id := c.pool.spanID(loc)
	sp := c.pool.span(id)
	n := uint32(loc-uint64(id)*PageSize) / c.slotBytes
	if invariants.Enabled {
		c.assertInUseLocked(id, n, loc)
	}

	*c.freeLink(id, n) = sp.freeListHead
	sp.freeListHead = n + 1
	if sp.usedSlots == c.slotsPerSpan {
		c.pushLocked(id)
	}
	sp.usedSlots--
	c.freeSlots++
	if sp.usedSlots == 0 {
		c.freeSlots -= int64(c.slotsPerSpan)
		c.unlinkLocked(id)
		c.pool.free(id, int(c.pagesPerSpan))
	}
}

// assertInUseLocked asserts that loc is slot n of a span of this class, and was allocated. Of the slots that were freed
// again, it recognizes only the latest of each span.
func (c *sizeClass) assertInUseLocked(id, n uint32, loc uint64) {
	sp := c.pool.span(id)
	isSlot := sp.class == c.class && c.slotLocation(id, n) == loc
	isInUse := sp.usedSlots > 0 && n < sp.firstFreshSlot && sp.freeListHead != n+1
	if !isSlot || !isInUse {
		panic(fmt.Sprintf("slab: invariant: location %#x is not an allocated slot of %d bytes", loc, c.slotBytes))
	}
}

func (c *sizeClass) slotLocation(id, n uint32) uint64 {
	return uint64(id)*PageSize + uint64(n)*uint64(c.slotBytes)
}

// freeLink returns the first word of a free slot, which holds the index plus one of the next free slot in its span.
func (c *sizeClass) freeLink(id, n uint32) *uint32 {
	return (*uint32)(c.pool.addr(c.slotLocation(id, n)))
}

// pushLocked inserts a span at the head of the list of spans with a free slot.
func (c *sizeClass) pushLocked(id uint32) {
	sp := c.pool.span(id)
	sp.draining.Store(false)
	sp.prev, sp.next = noPage, c.firstPartialSpan
	if c.firstPartialSpan != noPage {
		c.pool.span(c.firstPartialSpan).prev = id
	}
	c.firstPartialSpan = id
}

func (c *sizeClass) unlinkLocked(id uint32) {
	sp := c.pool.span(id)
	if sp.prev == noPage {
		c.firstPartialSpan = sp.next
	} else {
		c.pool.span(sp.prev).next = sp.next
	}
	if sp.next != noPage {
		c.pool.span(sp.next).prev = sp.prev
	}
}
