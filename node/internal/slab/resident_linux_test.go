package slab

import (
	"bytes"
	"os"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// residentBytes returns the memory of a pool that the kernel reports as resident.
func residentBytes(t *testing.T, p *pagePool) (n int64) {
	p.populateWG.Wait()
	pages := make([]byte, ChunkSize/os.Getpagesize())
	for c := 0; p.chunks[c] != nil; c++ {
		if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(p.chunks[c]), ChunkSize, uintptr(unsafe.Pointer(&pages[0]))); errno != 0 {
			t.Fatal(errno)
		}
		for _, page := range pages {
			n += int64(page&1) * int64(os.Getpagesize())
		}
	}
	return n
}

func TestGapsThatNoSpanFitsAreReturnedToTheSystem(t *testing.T) {
	const limit, large = 48 << 20, 1 << 20
	var b Budget
	b.Limit.Store(limit)
	s := newSlab(t, &b)
	s.pool.populateDelay = 0
	pages := fillSlots(t, s, limit/PageSize*9/10, PageSize)
	for i := 0; i < len(pages); i += 2 {
		s.Free(pages[i], PageSize)
	}
	others := fillSlots(t, s, limit/large*4/10, large)
	// The populate goroutine may add a huge page after the last allocation.
	if got := residentBytes(t, &s.pool); got > limit+hugePageSize || got > b.Resident.Load() {
		t.Errorf("%d bytes are resident with a limit of %d; the budget counts %d", got, limit, b.Resident.Load())
	}
	for i := 1; i < len(pages); i += 2 {
		if bytes.Count(s.Bytes(pages[i], PageSize), []byte{byte(i)}) != PageSize {
			t.Fatalf("page %d lost its contents", i)
		}
	}
	if s.pool.infos[0].splitHugePages == 0 {
		t.Error("the kernel may fill the gaps again")
	}
	for _, loc := range others {
		s.Free(loc, large)
	}
	fillSlots(t, s, len(pages)/2, PageSize)
	if n := s.pool.infos[0].splitHugePages; n != 0 {
		t.Errorf("the gaps are in use again, but %d huge pages count as split", n)
	}
}

func TestSparePagesStayWithinTheLimit(t *testing.T) {
	const limit = 40 << 20
	var b Budget
	b.Limit.Store(limit)
	s := newSlab(t, &b)
	s.pool.populateDelay = 0
	fillSlots(t, s, 36, 1<<20)
	if got := residentBytes(t, &s.pool); got > limit+hugePageSize {
		t.Errorf("%d bytes are resident with a limit of %d", got, limit)
	}
}
