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
// record, in the order of digests. body is valid only during the call, and f must neither block nor
// call the Engine.
//
// A lookup follows a chain of pointers, with a cache miss at each step. GetMany takes each step for several records
// at once, so that the misses overlap: 180 ns per record instead of 680 with a million records (BenchmarkGetMany).
func (e *Engine) GetMany(digests []record.Digest, f func(i int, m record.Meta, body []byte, ok bool)) {
	var found [lookupBatchSize]entry
	var buf expansionBuffer
	defer buf.release()
	for at := 0; at < len(digests); {
		some := e.lockPartitions(digests[at:])
		e.findLocked(some, &found)
		for i := range some {
			if en := &found[i]; en.handle == 0 {
				f(at+i, record.Meta{}, nil, false)
			} else {
				var m record.Meta
				e.readMeta(en, &m)
				body := e.originalBody(&buf, en, &m)
				f(at+i, m, body, true)
			}
		}
		e.unlockPartitions(some)
		at += len(some)
	}
}

// Prefetch starts loading the cache line at p, without waiting. It requires no lock.
func Prefetch(p unsafe.Pointer) { prefetch(p) }

// PrefetchRecords loads the index entries of some records, and their bodies if those are in memory, into the
// processor's caches.
func (e *Engine) PrefetchRecords(digests []record.Digest) {
	var found [lookupBatchSize]entry
	for len(digests) > 0 {
		some := e.lockPartitions(digests)
		e.findLocked(some, &found)
		e.unlockPartitions(some)
		digests = digests[len(some):]
	}
}

// PrefetchBucketHash prefetches the bucket hash that a write of the record updates.
func (e *Engine) PrefetchBucketHash(d *record.Digest) {
	// Pointer arithmetic is used because indexing would read the table, which Close unmaps. A prefetch never faults.
	prefetch(unsafe.Add(unsafe.Pointer(e.bucketHashes), (d.Partition()*SubBuckets+subBucket(d))*8))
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

// findLocked copies the entries of at most lookupBatchSize records to found, and prefetches their
// bodies. The handle is zero for a record that does not exist.
func (e *Engine) findLocked(digests []record.Digest, found *[lookupBatchSize]entry) {
	var links [lookupBatchSize]*uint32 // the next link of each chain; nil once the search has ended
	for i := range digests {
		found[i].handle = 0
		if sh := &e.shards[digests[i].Partition()]; sh.numEntries != 0 {
			links[i] = e.bucket(sh, &digests[i])
			prefetch(unsafe.Pointer(links[i]))
			prefetch(unsafe.Pointer(unsafe.SliceData(sh.sharedRows)))
		}
	}
	for _, link := range links[:len(digests)] {
		if link != nil {
			e.prefetchEntry(*link)
		}
	}
	for more := true; more; { // each round takes one step along every chain
		more = false
		for i, link := range links[:len(digests)] {
			if link == nil || *link == 0 {
				continue
			}
			if pk := e.entries.entryAt(*link); !pk.hasDigest(&digests[i]) {
				e.prefetchEntry(pk.next)
				links[i] = &pk.next
				more = true
				continue
			}
			links[i] = nil
			e.unpackEntryLocked(digests[i].Partition(), *link, &found[i])
			if !e.GetMayBlock() {
				prefetchBody(e.body(&found[i]))
			}
		}
	}
}

// prefetchEntry prefetches the one or two cache lines of an entry, unless h is zero.
func (e *Engine) prefetchEntry(h uint32) {
	if h != 0 {
		pk := unsafe.Pointer(e.entries.entryAt(h))
		prefetch(pk)
		prefetch(unsafe.Add(pk, entrySize-1))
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
