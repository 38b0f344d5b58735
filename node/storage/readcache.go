package storage

import (
	"errors"
	"sync"

	"golang.org/x/sys/unix"

	"headroom/node/record"
)

// The read cache keeps the expanded bodies of the records that clients read most often from devices.
//
// A cached body is valid for one logPlace, whose contents never change. A read finds the record's current place in the
// index, so a write, a delete or defragmentation does not have to invalidate anything:
//
//	get K: the index has (block 7, seq 40), and so has the cache: a hit.
//	put K: the index has (block 9, seq 52). The cache is not touched.
//	get K: the places differ, so the device is read, and the new body replaces the old one.
//
// The cache counts the recent reads of many more records than it holds, and admits a record only in place of records with
// fewer reads (Einziger et al., "TinyLFU", 2017). The counts belong to digests, so they survive a write. The cache uses
// no clock and no random numbers, so it is deterministic in the simulator.

const (
	// cacheShardBytes is the smallest size of a shard, unless the whole cache is smaller. A larger record is not cached.
	cacheShardBytes = 2 << 20
	// minReadCacheBytes is the size below which an engine has no read cache.
	minReadCacheBytes = 4 << 10
)

// logPlace identifies the bytes of one stored record. No other record has the same place while the engine is open.
type logPlace struct {
	loc uint64 // the location on the device; see makeLoc
	seq uint64 // block.seq of the record's block, which seeds the record's checksum
}

// readCache is a cache of fixed size outside the Go heap. Its methods may be called from any goroutine.
type readCache struct {
	shards []cacheShard
	size   int64
	unmap  func() error
}

// newReadCache returns a cache that takes size bytes once it is full, or nil if size is too small for one.
func newReadCache(size int64) (*readCache, error) {
	if size < minReadCacheBytes {
		return nil, nil
	}
	memory, err := unix.Mmap(-1, 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return nil, errors.Join(ErrNoMemory, err)
	}

	c := &readCache{
		shards: make([]cacheShard, max(size/cacheShardBytes, 1)),
		size:   size,
		unmap:  sync.OnceValue(func() error { return unix.Munmap(memory) }),
	}
	shardBytes := len(memory) / len(c.shards) / cacheLineSize * cacheLineSize
	for i := range c.shards {
		c.shards[i].init(memory[i*shardBytes:][:shardBytes])
	}
	return c, nil
}

// close frees the memory. Later calls find an empty cache that admits nothing.
func (c *readCache) close() error {
	if c == nil {
		return nil
	}
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		s.counters, s.arena = nil, nil
		s.mu.Unlock()
	}
	return c.unmap()
}

// lockShard locks the shard of a record, and returns it with the hash that selects the record's counter.
func (c *readCache) lockShard(d *record.Digest) (s *cacheShard, hash uint32) {
	h := Fingerprint(d, record.Version{})
	s = &c.shards[h>>32*uint64(len(c.shards))>>32]
	s.mu.Lock()
	return s, uint32(h)
}

// contains reports whether get would succeed. It does not count as a read.
func (c *readCache) contains(d *record.Digest, at logPlace) bool {
	s, hash := c.lockShard(d)
	defer s.mu.Unlock()
	return s.findCachedLocked(hash, at) != nil
}

// get appends the body of the record d to dst, if the cache has it for the given place.
func (c *readCache) get(d *record.Digest, at logPlace, dst []byte) (body []byte, ok bool) {
	s, hash := c.lockShard(d)
	defer s.mu.Unlock()
	counter := s.findCachedLocked(hash, at)
	if counter == nil {
		return dst, false
	}

	s.hits++
	s.countReadLocked(counter)
	return append(dst, s.itemOf(counter).body()...), true
}

// offer counts a read from a device, and copies the verified body if the record is read often enough.
func (c *readCache) offer(d *record.Digest, at logPlace, body []byte) {
	s, hash := c.lockShard(d)
	defer s.mu.Unlock()
	s.misses++
	s.offerLocked(hash, at, body)
}

// sharedRead is a blocking read whose result other goroutines may wait for.
type sharedRead struct {
	hasWaiters bool           // the shard's lock guards it
	ended      sync.WaitGroup // the fields below are set before it is done
	body       []byte
	err        error
}

// load appends the body of the record d to dst, and offers it to the cache. read must append the verified body from the
// device. If another goroutine is already reading the same place, load waits for its result instead.
func (c *readCache) load(d *record.Digest, at logPlace, dst []byte, read func() ([]byte, error)) ([]byte, error) {
	s, _ := c.lockShard(d)
	if shared := s.sharedReads[at]; shared != nil {
		shared.hasWaiters = true
		s.mu.Unlock()
		shared.ended.Wait()
		return append(dst, shared.body...), shared.err
	}
	shared := new(sharedRead)
	shared.ended.Add(1)
	defer shared.ended.Done()
	s.sharedReads[at] = shared
	s.mu.Unlock()

	body, err := read()
	if err == nil {
		c.offer(d, at, body[len(dst):])
	}

	s.mu.Lock()
	delete(s.sharedReads, at)
	s.mu.Unlock()
	shared.err = err
	if shared.hasWaiters && err == nil { // the caller may change body before the waiters have copied it
		shared.body = append(shared.body, body[len(dst):]...)
	}
	return body, err
}

// ReadCacheStats describes the read cache. All fields are zero if the engine has none.
type ReadCacheStats struct {
	SizeBytes int64
	UsedBytes int64  // bytes of the cached records, outdated ones included
	Hits      uint64 // client reads that the cache has served
	Misses    uint64 // client reads that a device has served; merged reads count once
}

// ReadCache describes the read cache.
func (e *Engine) ReadCache() (stats ReadCacheStats) {
	if e.readCache == nil {
		return stats
	}
	stats.SizeBytes = e.readCache.size
	for i := range e.readCache.shards {
		s := &e.readCache.shards[i]
		s.mu.Lock()
		stats.UsedBytes += int64(s.usedBytes)
		stats.Hits += s.hits
		stats.Misses += s.misses
		s.mu.Unlock()
	}
	return stats
}
