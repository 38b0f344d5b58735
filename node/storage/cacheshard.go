package storage

import (
	"math"
	"unsafe"

	"headroom/node/contention"
)

const (
	// The counters take 1/counterShareDivisor of a shard, which gives eight counters for each cached record of 1 KiB.
	counterShareDivisor = 16
	// countersPerSet is the number of counters that a record may use. They fill one line of the processor's cache.
	countersPerSet = cacheLineSize / int(unsafe.Sizeof(readCounter{}))
	// minReadsToAdmit keeps out the records that are read only once, and saves their copy.
	minReadsToAdmit = 2
	// maxAdmitAttempts limits the positions that a record tries before it is rejected.
	maxAdmitAttempts = 4
	// All counts are halved after readsPerAging reads for each cached record, so that new hot keys replace old ones.
	readsPerAging = 32
	// itemHeaderSize is also the alignment of items, so that every gap has space for a header.
	itemHeaderSize = int(unsafe.Sizeof(cacheItem{}))
)

// cacheShard is an independent part of a readCache. Its arena is a gapless sequence of items, each a cached record or free
// space. A hand moves around the arena. A new record replaces the items at the hand if all of them have fewer reads.
// Otherwise the hand skips the item with more reads, which stays where it is.
type cacheShard struct {
	mu       contention.Mutex // guards all below; taken after shard.mu
	counters []readCounter    // a set-associative table; nil once the cache is closed
	arena    []byte
	hand     int // the offset of an item in arena, or its end

	numRecords      int // items that hold a record
	usedBytes       int // total size of those items
	readsSinceAging int
	hits, misses    uint64

	sharedReads map[logPlace]*sharedRead // the blocking reads in flight
	_           [cacheLineSize]byte      // keeps the next shard off this shard's cache lines
}

// readCounter counts the recent reads of a record. Records with the same tag and set share a counter, which affects
// only the hit ratio.
type readCounter struct {
	item  uint32 // 1 + the offset of the record's item, or 0 if the record is not cached
	tag   uint16
	reads uint16
}

// cacheItem is the header of an item. The body follows it. The zero value is free space up to the end of the arena.
type cacheItem struct {
	place    logPlace
	size     uint32 // bytes up to the next item
	bodySize uint32
	counter  uint32 // 1 + the index of the record's counter, or 0 for free space
	_        uint32
}

func (it *cacheItem) body() []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(it)), it.size)[itemHeaderSize:][:it.bodySize]
}

// init divides zeroed memory, whose size is a multiple of cacheLineSize, between the counters and the arena.
func (s *cacheShard) init(memory []byte) {
	sets := len(memory) / counterShareDivisor / cacheLineSize
	s.counters = unsafe.Slice((*readCounter)(unsafe.Pointer(&memory[0])), sets*countersPerSet)
	s.arena = memory[sets*cacheLineSize:]
	s.sharedReads = map[logPlace]*sharedRead{}
}

func (s *cacheShard) itemAt(offset int) *cacheItem {
	return (*cacheItem)(unsafe.Pointer(&s.arena[offset]))
}

func (s *cacheShard) itemOf(c *readCounter) *cacheItem { return s.itemAt(int(c.item) - 1) }

// nextItem returns the offset at which the item at the given offset ends.
func (s *cacheShard) nextItem(offset int) int {
	if size := s.itemAt(offset).size; size != 0 {
		return offset + int(size)
	}
	return len(s.arena)
}

// setOf returns the counters that a hash may use, and the index of the first. The hash's low 16 bits are its tag.
func (s *cacheShard) setOf(hash uint32) (set []readCounter, first int) {
	first = int(hash>>16) * (len(s.counters) / countersPerSet) >> 16 * countersPerSet
	return s.counters[first:min(first+countersPerSet, len(s.counters))], first
}

// findCachedLocked returns the counter of a record if its body is cached for the given place, and otherwise nil.
func (s *cacheShard) findCachedLocked(hash uint32, at logPlace) *readCounter {
	set, _ := s.setOf(hash)
	for i := range set {
		if c := &set[i]; c.tag == uint16(hash) && c.item != 0 && s.itemOf(c).place == at {
			return c
		}
	}
	return nil
}

// takeCounterLocked returns the index of a record's counter. A record without one takes over the least valuable counter of
// its set.
func (s *cacheShard) takeCounterLocked(hash uint32) int {
	set, first := s.setOf(hash)
	least := 0
	for i := range set {
		if set[i].tag == uint16(hash) {
			return first + i
		}
		if set[i].value() < set[least].value() {
			least = i
		}
	}

	s.evictLocked(&set[least])
	set[least] = readCounter{tag: uint16(hash)}
	return first + least
}

// value orders counters by their reads, but puts those of cached records above all others.
func (c *readCounter) value() int {
	if c.item != 0 {
		return math.MaxUint16 + 1 + int(c.reads)
	}
	return int(c.reads)
}

func (s *cacheShard) countReadLocked(c *readCounter) {
	if c.reads < math.MaxUint16 {
		c.reads++
	}

	// Aging visits every counter, so it waits for at least one read per counter.
	s.readsSinceAging++
	if s.readsSinceAging >= max(readsPerAging*s.numRecords, len(s.counters)) {
		s.readsSinceAging = 0
		for i := range s.counters {
			s.counters[i].reads /= 2
		}
	}
}

// offerLocked implements readCache.offer.
func (s *cacheShard) offerLocked(hash uint32, at logPlace, body []byte) {
	size := (2*itemHeaderSize + len(body) - 1) / itemHeaderSize * itemHeaderSize
	if size > len(s.arena) { // also true once the cache is closed
		return
	}
	index := s.takeCounterLocked(hash)
	c := &s.counters[index]
	s.countReadLocked(c)

	// A new version of a cached record reuses the item if it has the same size.
	if c.item == 0 || int(s.itemOf(c).size) != size {
		s.evictLocked(c)
		if c.reads < minReadsToAdmit {
			return
		}
		offset, ok := s.allocateLocked(size, c.reads)
		if !ok {
			return
		}
		c.item = uint32(offset) + 1
		s.numRecords++
		s.usedBytes += size
	}

	it := s.itemOf(c)
	*it = cacheItem{place: at, size: uint32(size), bodySize: uint32(len(body)), counter: uint32(index) + 1}
	copy(it.body(), body)
}

// allocateLocked makes space for an item of size bytes, by evicting records with fewer than the given reads. The caller
// must write the item's header at the returned offset.
func (s *cacheShard) allocateLocked(size int, reads uint16) (offset int, ok bool) {
	for range maxAdmitAttempts {
		if s.hand+size > len(s.arena) {
			s.hand = 0
		}
		end, ok := s.findVictimsLocked(size, reads)
		if !ok {
			s.hand = end
			continue
		}

		offset = s.hand
		for at := offset; at < end; at = s.nextItem(at) {
			if counter := s.itemAt(at).counter; counter != 0 {
				s.evictLocked(&s.counters[counter-1])
			}
		}
		s.hand += size
		if s.hand < end {
			*s.itemAt(s.hand) = cacheItem{size: uint32(end - s.hand)}
		}
		return offset, true
	}
	return 0, false
}

// findVictimsLocked returns the end of the items that cover size bytes from the hand. If one of them has at least the
// given reads, it returns the end of that item and false.
func (s *cacheShard) findVictimsLocked(size int, reads uint16) (end int, ok bool) {
	for end = s.hand; end < s.hand+size; {
		counter := s.itemAt(end).counter
		end = s.nextItem(end)
		if counter != 0 && s.counters[counter-1].reads >= reads {
			return end, false
		}
	}
	return end, true
}

// evictLocked frees the item of a counter, if it has one. The count is kept.
func (s *cacheShard) evictLocked(c *readCounter) {
	if c.item == 0 {
		return
	}
	it := s.itemOf(c)
	s.numRecords--
	s.usedBytes -= int(it.size)
	it.counter = 0
	c.item = 0
}
