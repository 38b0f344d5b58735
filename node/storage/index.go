package storage

import (
	"encoding/binary"
	"fmt"

	"headroom/node/contention"
	"headroom/node/internal/slab"
	"headroom/node/record"
	"headroom/node/sizing"
)

// A partition's index is a sorted directory of pages, each with up to 288 entries for a range of digests. An entry
// encodes the full digest and version, in only as many bits as the values in its page need. Fields that many records
// share, such as the writing node, are stored once for each partition. Pages split and merge one at a time, and
// consist of 512-byte segments. Each knows its earliest expiry and its oldest tombstone, so background passes skip
// the pages in which nothing is due.
//
// The index takes these bytes per record (go test -run - -bench AgedIndex -benchtime 1x):
//
//	just loaded, with or without one TTL  29
//	overwritten for six months            31
//	the same with mixed sizes             33
//	after deleting half                   34
//	mixed sizes and TTLs                  35
//
// shard is the index of one partition. A lookup reads only the first of its two cache lines.
type shard struct {
	mu     contention.Mutex // guards all below, the pages and Engine.bucketHashes
	closed bool
	// A write looks its record up several times, so the shard remembers the last result. lastTag, lastPage and
	// lastNumber are the tag and the place of the last entry found. lastRow is the shared row that was used last.
	// They are only hints, which may be outdated or truncated.
	lastTag                       byte
	lastPage, lastNumber, lastRow uint16

	pages      []pageRef // the directory
	sharedRows []sharedRow

	partitionCounters
	uncheckedChanges int64   // see assertPartitionLocked
	mayHaveMarks     bool    // see Engine.MarkUsed
	_                [7]byte // pads the shard to two cache lines
}

// partitionCounters holds the totals of a partition's entries.
type partitionCounters struct {
	numEntries    int64
	numTombstones int64
	numCorrupt    int64
	numObsolete   int64 // the entries with flagRemovePending
	bytes         int64 // the size of the bodies as they are stored
	savedBytes    int64 // the size by which compression has reduced the bodies
}

// These are the signs with which an entry or a partition is counted.
const (
	added      = 1
	subtracted = -1
)

// add adds an entry to all totals but numEntries, or subtracts it.
func (c *partitionCounters) add(en *entry, sign int64) {
	c.bytes += sign * int64(en.size)
	if en.dictionary != noDictionary {
		c.savedBytes += sign * int64(en.originalSize()-int(en.size))
	}
	if en.isTombstone() {
		c.numTombstones += sign
	}
	if en.isObsolete() {
		c.numObsolete += sign
	}
	if en.isUnreadable() {
		c.numCorrupt += sign
	}
}

// lockAndLookup locks a record's partition, and calls lookupLocked. The caller unlocks the partition.
func (e *Engine) lockAndLookup(d *record.Digest, en *entry) (sh *shard, exists bool) {
	sh = &e.shards[d.Partition()]
	sh.mu.Lock()
	return sh, e.lookupLocked(sh, d, en)
}

// lookupLocked copies a record's entry to en, and reports whether there is one. If not, it sets only the digest and the
// place, for addEntryLocked.
func (e *Engine) lookupLocked(sh *shard, d *record.Digest, en *entry) bool {
	en.digest = *d
	if len(sh.pages) == 0 {
		return false
	}

	tag := tagOf(d)
	if sh.lastTag == tag && int(sh.lastPage) < len(sh.pages) {
		en.page, en.number = int(sh.lastPage), int(sh.lastNumber)
		pg := e.pageAt(sh.pages[en.page])
		if en.number < int(pg.count) && pg.tags()[en.number] == tag && e.loadIfDigestLocked(sh, pg, d, en) {
			return true
		}
	}

	en.page = e.findPageLocked(sh, d)
	pg := e.pageAt(sh.pages[en.page])
	prefetchHeader(sh, pg)
	for en.number = pg.nextWithTag(-1, tag); en.number >= 0; en.number = pg.nextWithTag(en.number, tag) {
		if e.loadIfDigestLocked(sh, pg, d, en) {
			return true
		}
	}
	en.number = int(pg.count)
	return false
}

// loadIfDigestLocked reports whether the entry at en's place, which has the tag of d, belongs to d. If so, it unpacks the
// entry into en.
func (e *Engine) loadIfDigestLocked(sh *shard, pg *page, d *record.Digest, en *entry) bool {
	var buf entryBuffer
	encoded := e.encodedEntry(pg, en.number, &buf)
	if [digestTailSize]byte(encoded[len(encoded)-digestTailSize:]) != [digestTailSize]byte(d[8:]) {
		return false
	}

	var pk packedEntry
	pg.decode(encoded, &pk)
	if pk.columns[colPosition] != ScanPosition(d) || pk.columns[colDigestHead] != digestHead(d) {
		return false
	}

	e.unpack(&pk, sh.sharedRows, en)
	sh.lastTag = pg.tags()[en.number]
	sh.lastPage = uint16(en.page)
	sh.lastNumber = uint16(en.number)
	return true
}

var errTooManyRecords = fmt.Errorf("%w: a node holds at most %d of its records and tombstones; add nodes", ErrNoMemory, sizing.MaxRecords)

// These values say whether an allocation may exceed the memory limit.
const (
	obeyLimit   = false
	ignoreLimit = true
)

// admitEntry returns an error if the index cannot take another entry. A tombstone ignores the memory limit.
func (e *Engine) admitEntry(tombstone bool) error {
	if e.entryCount.Load() >= sizing.MaxRecords {
		return errTooManyRecords
	}
	return e.segments.Admit(tombstone)
}

// insertLocked adds a record that a lookup into en has not found.
// Nothing fails after it has stored the body, so a rejected record cannot appear after a crash.
func (e *Engine) insertLocked(p int, en *entry, m *record.Meta, body storedBody) error {
	if err := e.admitEntry(m.Tombstone); err != nil {
		return err
	}
	loc, err := e.storeBody(&en.digest, m, body, m.Tombstone)
	if err != nil {
		return err
	}

	en.setMeta(m)
	en.loc = loc
	en.size = uint32(len(body.data))
	en.encoding = body.encoding
	e.addEntryLocked(p, en)
	e.entryCount.Add(1)
	return nil
}

// addEntryLocked stores a new entry at the place that a lookup has set. The caller updates Engine.entryCount.
func (e *Engine) addEntryLocked(p int, en *entry) {
	sh := &e.shards[p]
	en.row = e.retainRowLocked(sh, en.sharedFields())
	e.packEntryLocked(en)
	sh.numEntries++
	if sh.numEntries == 1 {
		e.usedPartitions.Add(1)
	}
	e.countEntryLocked(p, en, added)
}

// replaceLocked replaces the version and the body of an entry. The new body reuses the slot of the old
// one if it has the same size class. A body that does not grow ignores the memory limit.
func (e *Engine) replaceLocked(p int, en *entry, m *record.Meta, body storedBody) error {
	if !m.Tombstone {
		if err := e.segments.Admit(ignoreLimit); err != nil { // the new version may widen the page
			return err
		}
	}

	loc := en.loc
	size := uint32(len(body.data))
	moves := e.log != nil || slab.SlotSize(size) != slab.SlotSize(en.size)
	if moves {
		var err error
		if loc, err = e.storeBody(&en.digest, m, body, size <= en.size); err != nil {
			return err
		}
	} else {
		copy(e.slab.Bytes(loc, size), body.data)
	}

	// Nothing fails from here on, so a rejected write leaves the old version intact.
	e.countEntryLocked(p, en, subtracted)
	if moves {
		e.freeBody(en.loc, en.size)
	}

	en.setMeta(m)
	if e.log != nil {
		en.flags |= flagHasOlderVersion
	}
	en.loc = loc
	en.size = size
	en.encoding = body.encoding
	e.saveEntryLocked(en)
	e.countEntryLocked(p, en, added)
	return nil
}

func (e *Engine) removeLocked(p int, en *entry) {
	sh := &e.shards[p]
	e.countEntryLocked(p, en, subtracted)
	e.freeBody(en.loc, en.size)
	e.releaseRowLocked(sh, en.row)
	e.deletePackedLocked(p, en)
	sh.numEntries--
	if sh.numEntries == 0 {
		e.usedPartitions.Add(-1)
	}
	e.entryCount.Add(-1)

	e.assertRemovedLocked(&en.digest)
	e.assertPartitionLocked(p)
}

// detachLocked empties partition p, and returns its pages and rows for freeDetached.
func (e *Engine) detachLocked(p int) (pages []pageRef, rows []sharedRow) {
	sh := &e.shards[p]
	if sh.numEntries > 0 {
		e.countPartitionLocked(p, subtracted)
		e.bucketHashes[p] = [SubBuckets]uint64{}
		e.redisKeys.clear(p)
	}

	pages, rows = sh.pages, sh.sharedRows
	sh.pages, sh.sharedRows = nil, nil
	sh.partitionCounters = partitionCounters{}
	return pages, rows
}

// freeDetached frees pages that belong to no partition. It calls freeBody for every entry.
func (e *Engine) freeDetached(pages []pageRef, rows []sharedRow, freeBody func(loc uint64, size uint32)) {
	var pk packedEntry
	for _, ref := range pages {
		pg := e.pageAt(ref)
		e.prefetchSegments(pg)
		for i := range int(pg.count) {
			e.readEntry(pg, i, &pk)
			c := &pk.columns
			freeBody(e.expandLoc(c[colLoc], rows[c[colRow]].device), uint32(c[colSize]))
		}
		e.freeSegments(pg.usedSegments())
	}
}

// countPartitionLocked adds a partition's counters and rows to the engine's counters, or subtracts them.
func (e *Engine) countPartitionLocked(p int, sign int64) {
	sh := &e.shards[p]
	e.usedPartitions.Add(sign * min(sh.numEntries, 1))
	e.entryCount.Add(sign * sh.numEntries)
	e.tombstoneCount.Add(sign * sh.numTombstones)
	e.corruptCount.Add(sign * sh.numCorrupt)
	e.obsoleteCount.Add(sign * sh.numObsolete)
	e.eachRowLocked(p, func(sharedFields, uint32) { e.indexBytes.Add(sign * rowSize) })
}

// countEntryLocked adds an entry to its partition's counters and bucket hashes, or subtracts it.
// Adding is the last step of a change.
func (e *Engine) countEntryLocked(p int, en *entry, sign int64) {
	e.shards[p].add(en, sign)
	e.redisKeys.add(p, en, sign)
	if en.isTombstone() {
		e.tombstoneCount.Add(sign)
	}
	if en.isObsolete() {
		e.obsoleteCount.Add(sign)
	}
	if en.isUnreadable() {
		e.corruptCount.Add(sign)
	}
	e.bucketHashes[p][subBucket(&en.digest)] ^= Fingerprint(&en.digest, en.version())

	if sign == added {
		e.assertPartitionLocked(p)
	}
}

func (e *Engine) countObsoleteLocked(p int, n int64) {
	e.shards[p].numObsolete += n
	e.obsoleteCount.Add(n)
	e.assertPartitionLocked(p)
}

// If a body is both in memory and on a device, its slot starts with the device location, in slotPrefixSize bytes.
const slotPrefixSize = 8

// storeBody stores a body in a memory slot, on the partition's device, or both, and returns its location. An empty body
// needs no slot. If force is set, it ignores the memory limit.
func (e *Engine) storeBody(d *record.Digest, m *record.Meta, body storedBody, force bool) (loc uint64, err error) {
	if e.log == nil {
		return e.newSlot(body.data, 0, force)
	}
	if !e.log.cfg.InMemory {
		return e.log.append(d, m, body)
	}

	// The slot comes first, because an append cannot be undone. The slot's device location is filled in afterwards.
	if loc, err = e.newSlot(body.data, locOnDevice, force); err != nil {
		return 0, err
	}
	at, err := e.log.append(d, m, body)
	if err != nil {
		e.freeSlot(loc, uint32(len(body.data)))
		return 0, err
	}
	binary.LittleEndian.PutUint64(e.slab.Bytes(loc, slotPrefixSize), at)
	return loc, nil
}

// newSlot copies body into a new memory slot. The parameter at is the record's device location, or zero if it has none.
// A device location is stored in front of the body.
func (e *Engine) newSlot(body []byte, at uint64, force bool) (loc uint64, err error) {
	size := uint32(len(body))
	if at != 0 {
		size += slotPrefixSize
	}
	if size == 0 {
		return 0, nil
	}

	loc, err = e.slab.Alloc(size, force)
	if err != nil {
		return loc, err
	}

	slot := e.slab.Bytes(loc, size)
	if at != 0 {
		binary.LittleEndian.PutUint64(slot, at)
		slot = slot[slotPrefixSize:]
	}
	copy(slot, body)
	e.dataBytes.Add(int64(slab.SlotSize(size)))
	return loc, nil
}

func (e *Engine) freeBody(loc uint64, size uint32) {
	if e.log != nil {
		e.log.freeRecord(e.deviceLoc(loc), size)
	}
	e.freeSlot(loc, size)
}

// freeSlot frees a slot that newSlot allocated.
func (e *Engine) freeSlot(loc uint64, size uint32) {
	if e.log != nil {
		if !e.log.cfg.InMemory {
			return
		}
		size += slotPrefixSize
	}
	if size > 0 {
		e.slab.Free(loc, size)
		e.dataBytes.Add(-int64(slab.SlotSize(size)))
	}
}

// deviceLoc returns a record's location on a device, given its entry's loc.
func (e *Engine) deviceLoc(loc uint64) uint64 {
	if e.log.cfg.InMemory {
		return binary.LittleEndian.Uint64(e.slab.Bytes(loc, slotPrefixSize))
	}
	return loc
}

// setDeviceLoc records a record's new device location, and saves the entry.
func (e *Engine) setDeviceLoc(en *entry, at uint64) {
	if e.log.cfg.InMemory {
		binary.LittleEndian.PutUint64(e.slab.Bytes(en.loc, slotPrefixSize), at)
	} else {
		en.loc = at
	}
	e.saveEntryLocked(en)
}

// body returns the stored body of a record that is kept in memory.
func (e *Engine) body(en *entry) []byte {
	if e.log != nil {
		return e.slab.Bytes(en.loc, en.size+slotPrefixSize)[slotPrefixSize:]
	}
	return e.slab.Bytes(en.loc, en.size)
}
