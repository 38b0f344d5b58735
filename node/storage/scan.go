package storage

import "headroom/node/record"

// Cursor is the position at which a scan of a partition continues, in the order of ScanPosition. Zero is the start. A cursor
// stays valid however the partition changes.
type Cursor = uint64

// ScanPosition returns the record's position in its partition. A scan that starts at this position visits the record, and a
// scan that starts at any later position does not.
func ScanPosition(d *record.Digest) Cursor { return Cursor(d.Place()) }

const (
	scanEnd Cursor = 1 << 32
	// maxBucketsPerScan limits the buckets that one Scan examines. In a table emptied by a mass delete, that takes about 20
	// µs.
	maxBucketsPerScan = 4096
)

// Scan calls fn for about max records of partition p, starting at c. Tombstones and expired records are included. It
// returns the next cursor, and whether the scan is complete. It may visit a few more than max, because it always
// finishes a hash chain. It may also visit fewer, or none, before the end.
//
// A record that exists during the whole scan is visited at least once, however
// others change. None is visited twice, unless the partition is emptied meanwhile.
// The same calls on an engine always give the same order.
//
// fn runs under the partition's lock: it must not block and must not call the
// engine. Its arguments are valid only until it returns, and body must not be
// written. If the bodies are on devices, Scan reads them first and calls fn without
// the lock. For records that cannot be read, fn gets Meta.Unreadable and no body.
func (e *Engine) Scan(p int, c Cursor, max int, fn func(d *record.Digest, m *record.Meta, body []byte)) (next Cursor, done bool) {
	if e.GetMayBlock() {
		return e.scanFromLog(p, c, max, fn)
	}
	var buf expansionBuffer
	defer buf.release()
	return e.visitEntries(p, c, max, func(en *entry, m *record.Meta) {
		fn(&en.digest, m, e.originalBody(&buf, en, m))
	})
}

// visitEntries calls fn for the index entries of the records that Scan would visit, under the partition's
// lock.
func (e *Engine) visitEntries(p int, c Cursor, max int, fn func(en *entry, m *record.Meta)) (next Cursor, done bool) {
	sh := &e.shards[p]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if c >= scanEnd || sh.bucketBits == 0 {
		return scanEnd, true
	}
	table := e.buckets(sh)
	shift := 32 - sh.bucketBits
	first := int(c >> shift)
	n := 0
	var m record.Meta
	var en entry
	for i := first; i < len(table); i++ {
		if i > first && (n >= max || i-first == maxBucketsPerScan) {
			return Cursor(i) << shift, false
		}
		for h := table[i]; h != 0; n++ {
			e.unpackEntryLocked(p, h, &en)
			h = e.entries.entryAt(h).next
			if ScanPosition(&en.digest) < c {
				continue // the entry precedes the cursor, which points into this chain
			}
			e.readMeta(&en, &m)
			fn(&en, &m)
		}
	}
	return scanEnd, true
}

// DropPartition removes all records and tombstones of partition p. It holds the partition's lock throughout, for about 50 ns
// per record.
func (e *Engine) DropPartition(p int) {
	sh := &e.shards[p]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	e.dropLocked(p)
}

func (e *Engine) dropLocked(p int) {
	e.clearPartitionLocked(p, e.freeBody)
	if e.log != nil {
		e.log.resetPartition(p)
	}
}
