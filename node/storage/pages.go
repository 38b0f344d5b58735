package storage

import (
	"errors"
	"math/bits"
	"sync"
	"time"
	"unsafe"

	"headroom/node/contention"
)

const (
	// chunkSize bytes of address space are mapped at a time. A page costs memory only
	// when it is touched.
	chunkSize = 32 << 20
	// pageSize is the unit in which spans take memory. It is small, so that the
	// many slot sizes of a small namespace share a few huge pages.
	pageSize      = 64 << 10
	pagesPerChunk = chunkSize / pageSize
	pagesPerHuge  = hugePage / pageSize // 32, a word of chunkInfo.taken
	// maxIdle is how many free huge pages a pool keeps, 32 MiB.
	maxIdle = 16
	// The first touch of a huge page takes 0.3 ms, or 5 to 15 ms in a virtual machine whose host has to find the
	// memory. A node with one processor is stalled for that time. A growing pool therefore keeps spare huge pages
	// resident: one for every usedPerSpare in use, up to a limit. The ratio covers the failure of one node in four,
	// which gives the others about a third more data.
	//
	// With fewer than minAhead spare pages, more are populated at once. Otherwise they are populated once the pool
	// has not grown for populateDelay.
	usedPerSpare  = 3
	bodiesAhead   = 9 // limit for bodies and tables, 18 MiB
	entriesAhead  = 3 // limit for index entries, 6 MiB
	minAhead      = 2
	populateDelay = time.Second

	noPage = ^uint32(0)
)

// span describes a run of pages that one size class uses. Every page has a span, but only that of the run's first
// page is filled in; the others have only back. The size class's mu guards all fields except back.
type span struct {
	prev, next uint32 // neighbours in the list of spans with a free slot, or noPage
	used       uint32 // slots in use
	fresh      uint32 // slots from here on were never used
	unused     uint32 // index plus one of the first slot in the free list; 0 if it is empty
	back       uint16 // distance in pages to the first page of the span
	class      uint16 // size class of its slots
}

// chunkInfo is kept beside the chunk, on the heap, without pointers.
type chunkInfo struct {
	spans   [pagesPerChunk]span
	taken   [pagesPerChunk / 64]uint64 // bit set: the page is in a span
	free    int                        // pages not taken
	touched uint16                     // bit set: the huge page may be resident
}

// pagePool allocates runs of pages. A page's number is its chunk's index times pagesPerChunk, plus its index in the
// chunk. A location is a byte offset into the concatenated chunks.
type pagePool struct {
	engine   *Engine
	maxAhead int64 // maximum number of spare huge pages to populate
	// An element of chunks and infos is written under mu before any of its pages is allocated. A caller that obtained
	// a location under a lock may therefore read it without mu.
	chunks []unsafe.Pointer
	infos  []*chunkInfo

	mu            contention.Mutex // guards all below, and all in chunkInfo but spans
	lowest        int              // no chunk below it has a free page
	idle          int              // huge pages that are touched and all free
	pagesIn       int64            // pages in spans
	populating    bool             // the populate goroutine is running
	closed        bool
	helpers       sync.WaitGroup
	hurry         chan struct{} // capacity 1; interrupts the populate goroutine's delay
	populateDelay time.Duration // how long the pool must not have grown before spare pages are populated
	pages         populator     // used only by the populate goroutine
}

func (p *pagePool) init(e *Engine, chunks int, maxAhead int64) {
	p.engine = e
	p.maxAhead = maxAhead
	p.hurry = make(chan struct{}, 1)
	p.populateDelay = populateDelay
	p.chunks = make([]unsafe.Pointer, chunks)
	p.infos = make([]*chunkInfo, chunks)
}

// addr returns the address of an allocated location.
func (p *pagePool) addr(loc uint64) unsafe.Pointer {
	return unsafe.Add(p.chunks[loc/chunkSize], loc%chunkSize)
}

func (p *pagePool) span(id uint32) *span {
	return &p.infos[id/pagesPerChunk].spans[id%pagesPerChunk]
}

// alloc returns the first page of a new span of n pages, the lowest that are free.
// Errors are ErrStopWrites, unless forced, and ErrNoMemory.
func (p *pagePool) alloc(n int, force bool) (uint32, error) {
	if !p.engine.reserve(int64(n)*pageSize, force) {
		return 0, ErrStopWrites
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	c, at, err := p.findLocked(n)
	if err != nil {
		p.engine.held.Add(-int64(n) * pageSize)
		return 0, err
	}
	info := p.infos[c]
	for r := at / pagesPerHuge; r <= (at+n-1)/pagesPerHuge; r++ {
		if info.touched>>r&1 == 1 && info.hugeFree(r) {
			p.idle--
		}
		info.touched |= 1 << r
	}
	info.free -= n
	for i := range n {
		info.taken[(at+i)/64] |= 1 << ((at + i) % 64)
		info.spans[at+i] = span{back: uint16(i)}
	}
	p.pagesIn += int64(n)
	if !p.populating && p.needsSpareLocked(p.maxAhead) {
		p.populating = true
		p.helpers.Go(p.populate)
	}
	if p.needsSpareLocked(minAhead) {
		signal(p.hurry)
	}
	return uint32(c*pagesPerChunk + at), nil
}

// needsSpareLocked reports whether the pool has fewer spare huge pages than its size calls for, up to limit.
func (p *pagePool) needsSpareLocked(limit int64) bool {
	return !p.closed && int64(p.idle) < min(p.pagesIn/pagesPerHuge/usedPerSpare, limit)
}

// awaitPopulateLocked waits until the next huge page should be populated, and reports whether one is needed. It
// releases mu while it waits.
func (p *pagePool) awaitPopulateLocked() bool {
	for before := int64(-1); before != p.pagesIn && !p.needsSpareLocked(minAhead) && p.needsSpareLocked(p.maxAhead); {
		before = p.pagesIn
		select {
		case <-p.hurry: // discard a stale signal
		default:
		}
		p.mu.Unlock()
		t := time.NewTimer(p.populateDelay)
		select {
		case <-t.C:
		case <-p.hurry:
		}
		t.Stop()
		p.mu.Lock()
	}
	return p.needsSpareLocked(p.maxAhead)
}

// populate makes the next huge pages resident until enough are ready.
func (p *pagePool) populate() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for ok := true; ok && p.awaitPopulateLocked(); {
		c, r := p.untouchedLocked()
		if c < 0 {
			break
		}
		at := unsafe.Add(p.chunks[c], r*hugePage)
		p.mu.Unlock()
		ok = p.pages.populate(at)
		p.mu.Lock()
		switch info := p.infos[c]; {
		case !ok || info.touched>>r&1 == 1: // populating failed, or the page was allocated meanwhile
		case p.idle < maxIdle || !discard(at):
			info.touched |= 1 << r
			p.idle++
		}
	}
	p.populating = false
}

// untouchedLocked returns the next huge page that is free and not resident, and maps a chunk if there is none. chunk
// is -1 if that fails.
func (p *pagePool) untouchedLocked() (chunk, r int) {
	for c := p.lowest; c < len(p.infos); c++ {
		if p.infos[c] == nil && p.mapLocked(c) != nil {
			break
		}
		if r := bits.TrailingZeros16(^p.infos[c].touched); r < chunkSize/hugePage {
			return c, r
		}
	}
	return -1, 0
}

// findLocked returns the first run of n free pages, mapping a chunk if there
// is none.
func (p *pagePool) findLocked(n int) (chunk, at int, err error) {
	for p.lowest < len(p.infos) && p.infos[p.lowest] != nil && p.infos[p.lowest].free == 0 {
		p.lowest++
	}
	for c := p.lowest; c < len(p.infos); c++ {
		if p.infos[c] == nil {
			return c, 0, p.mapLocked(c)
		}
		if p.infos[c].free < n {
			continue
		}
		if at := findFreeRun(&p.infos[c].taken, n); at >= 0 {
			return c, at, nil
		}
	}
	return 0, 0, ErrNoMemory
}

func (p *pagePool) mapLocked(c int) error {
	chunk, err := mapChunk()
	if err != nil {
		return errors.Join(ErrNoMemory, err)
	}
	p.chunks[c] = chunk
	p.infos[c] = &chunkInfo{free: pagesPerChunk}
	p.engine.mapped.Add(chunkSize)
	return nil
}

// findFreeRun returns the start of the first n clear bits in a row, or -1.
func findFreeRun(taken *[pagesPerChunk / 64]uint64, n int) int {
	start := 0
	for start+n <= pagesPerChunk {
		i := start
		for i < start+n && taken[i/64]>>(i%64)&1 == 0 {
			i++
		}
		if i == start+n {
			return start
		}
		// Skip the taken pages that start at i.
		i++
		for i < pagesPerChunk && taken[i/64]>>(i%64)&1 == 1 {
			i += max(1, bits.TrailingZeros64(^(taken[i/64] >> (i % 64))))
		}
		start = i
	}
	return -1
}

// hugeFree reports whether no page of the r-th huge page is taken.
func (i *chunkInfo) hugeFree(r int) bool {
	at := r * pagesPerHuge
	return uint32(i.taken[at/64]>>(at%64)) == 0 // pagesPerHuge bits
}

// free releases a span of n pages. Huge pages that become unused are returned to the system, except for maxIdle of
// them.
func (p *pagePool) free(id uint32, n int) {
	p.engine.held.Add(-int64(n) * pageSize)
	p.mu.Lock()
	defer p.mu.Unlock()
	c, at := int(id/pagesPerChunk), int(id%pagesPerChunk)
	info := p.infos[c]
	for i := at; i < at+n; i++ {
		info.taken[i/64] &^= 1 << (i % 64)
	}
	info.free += n
	p.pagesIn -= int64(n)
	p.lowest = min(p.lowest, c)
	for r := at / pagesPerHuge; r <= (at+n-1)/pagesPerHuge; r++ {
		if !info.hugeFree(r) {
			continue
		}
		if p.idle < maxIdle || !discard(unsafe.Add(p.chunks[c], r*hugePage)) {
			p.idle++
			continue
		}
		info.touched &^= 1 << r
	}
}

func (p *pagePool) close() error {
	p.mu.Lock()
	p.closed = true
	signal(p.hurry)
	p.mu.Unlock()
	p.helpers.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	err := errors.Join(p.pages.close(), unmapAll(p.chunks, &p.engine.mapped))
	p.pages = populator{}
	clear(p.infos)
	p.engine.held.Add(-p.pagesIn * pageSize)
	p.pagesIn, p.lowest, p.idle = 0, 0, 0
	return err
}
