package storage

import (
	"unsafe"

	"headroom/node/record"
)

const (
	// together is how many records are looked up side by side. With some ten, the
	// processor has as many requests to memory under way as it can.
	together = 16
	// cacheLine is the unit in which a processor reads memory. It is asked for at most
	// fetchedLines of a body, and then fetches the rest by itself.
	cacheLine    = 64
	fetchedLines = 4
)

// GetMany is Get for many records, unless the engine Waits. It calls f with each, in the
// order of digests. body is valid during the call only, which must neither wait nor call
// the Engine.
//
// A lookup goes from one place in memory to the next, and waits for each. GetMany takes
// every step for several records at once, so that they wait together: 180 ns a record
// instead of 680 with a million of them (BenchmarkGetMany).
func (e *Engine) GetMany(digests []record.Digest, f func(i int, m record.Meta, body []byte, ok bool)) {
	var found [together]entry
	for at := 0; at < len(digests); {
		some := e.lockSome(digests[at:])
		e.findLocked(some, &found)
		for i := range some {
			if en := &found[i]; en.handle == 0 {
				f(at+i, record.Meta{}, nil, false)
			} else {
				var m record.Meta
				e.readMeta(en, &m)
				f(at+i, m, e.body(en), true)
			}
		}
		e.unlock(some)
		at += len(some)
	}
}

// Prefetch asks for the cache line at p and does not wait for it. Nobody has to hold a lock.
func Prefetch(p unsafe.Pointer) { prefetch(p) }

// Fetch loads the index entries of some records, and their bodies if those are in memory, into the
// processor's caches.
func (e *Engine) Fetch(digests []record.Digest) {
	var found [together]entry
	for len(digests) > 0 {
		some := e.lockSome(digests)
		e.findLocked(some, &found)
		e.unlock(some)
		digests = digests[len(some):]
	}
}

// PrefetchSummary prefetches the bucket hash that a write of the record updates.
func (e *Engine) PrefetchSummary(d *record.Digest) {
	// Indexing would read the table, which Close unmaps. A prefetch never faults.
	prefetch(unsafe.Add(unsafe.Pointer(e.sums), (d.Partition()*SubBuckets+subBucket(d))*8))
}

// lockSome locks the partitions of the first records, and returns these. It waits for
// the first lock alone, so that two callers never wait for each other.
func (e *Engine) lockSome(digests []record.Digest) []record.Digest {
	digests = digests[:min(together, len(digests))]
	for i := range digests { // a lock instruction would wait for one cache miss at a time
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

func (e *Engine) unlock(digests []record.Digest) {
	for i := range digests {
		e.shards[digests[i].Partition()].mu.Unlock()
	}
}

// findLocked copies the entries of at most together records to found, and prefetches their
// bodies. The handle is zero for a record that does not exist.
func (e *Engine) findLocked(digests []record.Digest, found *[together]entry) {
	var links [together]*uint32 // the next link of each chain; nil once the search has ended
	for i := range digests {
		found[i].handle = 0
		if sh := &e.shards[digests[i].Partition()]; sh.entries != 0 {
			links[i] = e.bucket(sh, &digests[i])
			prefetch(unsafe.Pointer(links[i]))
			prefetch(unsafe.Pointer(unsafe.SliceData(sh.rows)))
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
			if pk := e.entries.at(*link); !pk.is(&digests[i]) {
				e.prefetchEntry(pk.next)
				links[i], more = &pk.next, true
				continue
			}
			links[i] = nil
			if e.unpackLocked(digests[i].Partition(), *link, &found[i]); !e.Waits() {
				fetch(e.body(&found[i]))
			}
		}
	}
}

// prefetchEntry prefetches the one or two cache lines of an entry, unless h is zero.
func (e *Engine) prefetchEntry(h uint32) {
	if h != 0 {
		pk := unsafe.Pointer(e.entries.at(h))
		prefetch(pk)
		prefetch(unsafe.Add(pk, entrySize-1))
	}
}

// fetch has the first lines of a body fetched.
func fetch(body []byte) {
	for at := 0; at < min(len(body), fetchedLines*cacheLine); at += cacheLine {
		prefetch(unsafe.Pointer(&body[at]))
	}
	if len(body) > 0 {
		prefetch(unsafe.Pointer(&body[len(body)-1]))
	}
}
