package storage

import (
	"unsafe"

	"headroom/node/record"
)

const (
	// lookupBatchSize is the number of interleaved lookups. About ten are enough to reach the processor's limit of
	// outstanding cache misses.
	lookupBatchSize = 16
	// cacheLineSize is the unit in which a processor reads memory. At most prefetchLines of a body are prefetched; the
	// hardware prefetcher loads the rest.
	cacheLineSize = 64
	prefetchLines = 4
)

// GetMany is like Get, but for many records. It must not be used if GetMayBlock is true. It calls f for each
// record, in the order of digests, until f returns false. body is valid only during the call, and f must neither
// block nor call the Engine.
//
// A lookup goes from the directory to a page, an entry and a body, with a cache miss at each step. GetMany takes each step
// for several records at once, so that the misses overlap (BenchmarkGetMany).
func (e *Engine) GetMany(digests []record.Digest, f func(i int, m record.Meta, body []byte, ok bool) (more bool)) {
	var found [lookupBatchSize]entry
	var buf expansionBuffer
	defer buf.free()
	for done, more := 0, true; more && done < len(digests); {
		locked := e.lockPartitions(digests[done:])
		exists := e.findLocked(locked, &found)
		for i := 0; more && i < len(locked); i++ {
			if en := &found[i]; !exists[i] {
				more = f(done+i, record.Meta{}, nil, false)
			} else {
				var m record.Meta
				e.readMeta(en, &m)
				body := e.originalBody(&buf, en, &m)
				more = f(done+i, m, body, true)
			}
		}
		e.unlockPartitions(locked)
		done += len(locked)
	}
}

// Prefetch starts loading the cache line at p, without waiting. It requires no lock.
func Prefetch(p unsafe.Pointer) { prefetch(p) }

// PrefetchRecords loads the index entries of some records, and their bodies if those are in memory, into the
// processor's caches.
func (e *Engine) PrefetchRecords(digests []record.Digest) {
	var found [lookupBatchSize]entry
	for len(digests) > 0 {
		locked := e.lockPartitions(digests)
		e.findLocked(locked, &found)
		e.unlockPartitions(locked)
		digests = digests[len(locked):]
	}
}

// PrefetchBucketHash prefetches the bucket hash and the counters that a write of the record updates.
func (e *Engine) PrefetchBucketHash(d *record.Digest) {
	// Pointer arithmetic is used because indexing would read the table, which Close unmaps. A prefetch never faults.
	const hashSize = 8
	bucket := d.Partition()*SubBuckets + subBucket(d)
	prefetch(unsafe.Add(unsafe.Pointer(e.bucketHashes), bucket*hashSize))
	prefetch(unsafe.Pointer(&e.shards[d.Partition()].partitionCounters))
	if database, isKey := d.RedisDatabase(); isKey && e.MayHaveRedisKeys(database) {
		prefetch(unsafe.Pointer(&e.redisKeys[database].Load()[d.Partition()]))
	}
}

// lockPartitions locks the partitions of a prefix of digests, and returns that prefix. It blocks only for the first lock,
// so two callers cannot deadlock.
func (e *Engine) lockPartitions(digests []record.Digest) []record.Digest {
	digests = digests[:min(lookupBatchSize, len(digests))]
	for i := range digests { // prefetch the locks first, because locking would incur their cache misses one at a time
		prefetch(unsafe.Pointer(&e.shards[digests[i].Partition()]))
	}
	e.shards[digests[0].Partition()].mu.Lock()
	for i := range digests[1:] {
		if !e.shards[digests[i+1].Partition()].mu.TryLock() {
			return digests[:i+1]
		}
	}
	return digests
}

func (e *Engine) unlockPartitions(digests []record.Digest) {
	for i := range digests {
		e.shards[digests[i].Partition()].mu.Unlock()
	}
}

// findLocked copies the entries of at most lookupBatchSize records to found, without their digests, and prefetches their
// bodies. For a record that does not exist, it sets only the place, as lookupLocked does.
func (e *Engine) findLocked(digests []record.Digest, found *[lookupBatchSize]entry) (exists [lookupBatchSize]bool) {
	for i := range digests {
		if sh := &e.shards[digests[i].Partition()]; len(sh.pages) > 0 {
			prefetch(unsafe.Pointer(&sh.pages[sh.guessPage(digests[i].Place())]))
		}
	}

	var pages [lookupBatchSize]*page // an element is nil once its search has ended
	for i := range digests {
		found[i].number = -1 // no candidate yet, so nextWithTag starts at entry 0
		if sh := &e.shards[digests[i].Partition()]; len(sh.pages) > 0 {
			found[i].page = e.findPageLocked(sh, &digests[i])
			pages[i] = e.pageAt(sh.pages[found[i].page])
			prefetchHeader(sh, pages[i])
		}
	}

	// Each round examines the entries that the previous round has prefetched, and prefetches the next candidates.
	for more := true; more; {
		more = false
		for i, pg := range pages[:len(digests)] {
			if pg == nil {
				continue
			}
			d, en := &digests[i], &found[i]
			if en.number >= 0 && e.loadIfDigestLocked(&e.shards[d.Partition()], pg, d, en) {
				if !e.GetMayBlock() {
					prefetchBody(e.body(en))
				}
				exists[i] = true
				pages[i] = nil
				continue
			}

			en.number = pg.nextWithTag(en.number, tagOf(d))
			if en.number < 0 {
				en.number = int(pg.count)
				e.prefetchOffset(pg, pg.offset(en.number)-1) // an insert would write here
				pages[i] = nil
				continue
			}
			e.prefetchOffset(pg, pg.offset(en.number))
			e.prefetchOffset(pg, pg.offset(en.number+1)-1)
			more = true
		}
	}
	return exists
}

func (e *Engine) prefetchOffset(pg *page, offset uint) {
	prefetch(unsafe.Pointer(&e.bytesFrom(pg, offset)[0]))
}

// prefetchHeader prefetches the header and the tags of a page, and the first rows of its partition.
func prefetchHeader(sh *shard, pg *page) {
	prefetchSegment(unsafe.Pointer(pg))
	prefetch(unsafe.Pointer(unsafe.SliceData(sh.sharedRows)))
}

// prefetchSegments prefetches a whole page. Its segments are too short for the hardware prefetcher.
func (e *Engine) prefetchSegments(pg *page) {
	for _, h := range pg.usedSegments() {
		prefetchSegment(unsafe.Pointer(e.segment(h)))
	}
}

// prefetchBody prefetches the first cache lines of a body, and its last one.
func prefetchBody(body []byte) {
	for at := 0; at < min(len(body), prefetchLines*cacheLineSize); at += cacheLineSize {
		prefetch(unsafe.Pointer(&body[at]))
	}
	if len(body) > 0 {
		prefetch(unsafe.Pointer(&body[len(body)-1]))
	}
}
