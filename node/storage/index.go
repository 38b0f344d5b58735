package storage

import (
	"encoding/binary"
	"unsafe"

	"headroom/node/contention"
	"headroom/node/internal/slab"
	"headroom/node/record"
)

const (
	// minBucketBits gives the smallest table 64 buckets (256 bytes), one for each
	// of a partition's bucket hashes (see SubBuckets), so that each hash covers consecutive buckets.
	minBucketBits = 6
	// maxBucketBits keeps a table within the largest slot, 1 MiB. With more than 2^19 records
	// in a partition (two billion in all) the chains get longer instead.
	maxBucketBits = 18
	// maxLoadFactor is the mean length of the chains above which a table doubles.
	maxLoadFactor = 2
)

// shard is the index of one partition: a hash table of chains. The leading bits of a
// digest's ScanPosition select the bucket, so a table of any size is ordered by ScanPosition. A scan's cursor therefore stays valid
// when the table grows.
type shard struct {
	mu            contention.Mutex // guards all below, the entries in the table and Engine.bucketHashes
	closed        bool
	bucketBits    uint8  // log2 of the number of buckets; 0: no table
	lastRow       uint16 // the shared row that was used last
	numEntries    uint32
	tableLoc      uint64 // location of the buckets, each the u32 handle of a chain
	sharedRows    []sharedRow
	numTombstones uint32
	numCorrupt    uint32
	bytes         int64 // total size of the bodies as they are stored
}

func (e *Engine) buckets(sh *shard) []uint32 { return e.tableAt(sh.tableLoc, sh.bucketBits) }

func (e *Engine) tableAt(loc uint64, bits uint8) []uint32 {
	if bits == 0 {
		return nil
	}
	return unsafe.Slice((*uint32)(e.slab.Addr(loc)), 1<<bits)
}

// bucket returns the head of the record's hash chain. The shard must have a table.
func (e *Engine) bucket(sh *shard, d *record.Digest) *uint32 {
	at := d.Place() >> (32 - sh.bucketBits)
	return (*uint32)(unsafe.Add(e.slab.Addr(sh.tableLoc), uintptr(at)*4))
}

// lockAndLookup locks a record's partition, and copies the record's entry to en. It returns the link
// that leads to the entry, or nil if there is no record. The caller unlocks the partition.
func (e *Engine) lockAndLookup(d *record.Digest, en *entry) (sh *shard, link *uint32) {
	p := d.Partition()
	sh = &e.shards[p]
	sh.mu.Lock()
	if sh.bucketBits == 0 {
		return sh, nil
	}
	for link = e.bucket(sh, d); *link != 0; {
		pk := e.entries.entryAt(*link)
		if pk.hasDigest(d) {
			e.unpackEntryLocked(p, *link, en)
			return sh, link
		}
		link = &pk.next
	}
	return sh, nil
}

// insertLocked adds a record whose digest is not in the table.
// It allocates before it writes, so that a rejected record cannot appear after a crash.
func (e *Engine) insertLocked(p int, d *record.Digest, m *record.Meta, body storedBody) (err error) {
	sh := &e.shards[p]
	if err := e.ensureTableLocked(sh, m.Tombstone); err != nil {
		return err
	}
	en := entry{digest: *d, size: uint32(len(body.data)), encoding: body.encoding}
	if en.handle, err = e.entries.alloc(m.Tombstone); err == nil {
		if en.loc, err = e.storeBody(d, m, body, m.Tombstone); err != nil {
			e.entries.free(en.handle)
		}
	}
	if err != nil {
		if sh.numEntries == 0 {
			e.freeTableLocked(sh)
		}
		return err
	}
	en.setMeta(m)
	e.linkEntryLocked(p, &en)
	e.indexBytes.Add(entrySize)
	e.entryCount.Add(1)
	return nil
}

func (e *Engine) ensureTableLocked(sh *shard, force bool) error {
	if sh.bucketBits != 0 {
		return nil
	}
	return e.resizeTableLocked(sh, minBucketBits, force)
}

// linkEntryLocked packs a new entry, puts it into its partition's table and counts it there.
// The caller updates the engine's counters.
func (e *Engine) linkEntryLocked(p int, en *entry) {
	sh := &e.shards[p]
	e.packEntryLocked(en)
	head := e.bucket(sh, &en.digest)
	e.entries.entryAt(en.handle).next, *head = *head, en.handle
	sh.numEntries++
	e.countEntryLocked(p, en, 1)
	if sh.numEntries > maxLoadFactor<<sh.bucketBits && sh.bucketBits < maxBucketBits {
		// Without memory for a larger table, chains get longer and searches slower.
		_ = e.resizeTableLocked(sh, sh.bucketBits+1, en.flags&flagTombstone != 0)
	}
}

// replaceLocked replaces the version and the body of an entry. The new body reuses the slot of the old
// one if it has the same size class. A body that does not grow ignores the memory limit.
func (e *Engine) replaceLocked(p int, en *entry, m *record.Meta, body storedBody) error {
	loc, size := en.loc, uint32(len(body.data))
	moves := e.log != nil || slab.SlotSize(size) != slab.SlotSize(en.size)
	if moves {
		var err error
		if loc, err = e.storeBody(&en.digest, m, body, size <= en.size); err != nil {
			return err
		}
	} else {
		copy(e.slab.Bytes(loc, size), body.data)
	}
	e.countEntryLocked(p, en, -1)
	if moves {
		e.freeBody(en.loc, en.size)
	}
	en.setMeta(m)
	if e.log != nil {
		en.flags |= flagHasOlderVersion
	}
	en.loc, en.size, en.encoding = loc, size, body.encoding
	e.saveEntryLocked(en)
	e.countEntryLocked(p, en, 1)
	return nil
}

func (e *Engine) removeLocked(p int, link *uint32, en *entry) {
	sh := &e.shards[p]
	e.countEntryLocked(p, en, -1)
	*link = e.entries.entryAt(en.handle).next
	e.freeBody(en.loc, en.size)
	e.freeEntryLocked(p, en.handle)
	sh.numEntries--
	e.entryCount.Add(-1)
	if sh.numEntries == 0 {
		e.freeTableLocked(sh)
	}
}

// freeEntryLocked frees a packed entry, but not the record's body.
func (e *Engine) freeEntryLocked(p int, h uint32) {
	e.releaseRowLocked(p, e.entries.entryAt(h).row(), h)
	e.entries.free(h)
	e.indexBytes.Add(-entrySize)
}

// clearPartitionLocked frees the entries and the table of a partition. It calls freeBody for every entry.
func (e *Engine) clearPartitionLocked(p int, freeBody func(loc uint64, size uint32)) {
	sh := &e.shards[p]
	var en entry
	for _, h := range e.buckets(sh) {
		for h != 0 {
			next := e.entries.entryAt(h).next
			e.unpackEntryLocked(p, h, &en)
			freeBody(en.loc, en.size)
			e.freeEntryLocked(p, h)
			h = next
		}
	}
	if sh.numEntries > 0 {
		e.resetCountersLocked(p)
	}
	e.freeTableLocked(sh)
}

// countEntryLocked adds an entry to its partition's counters and bucket hashes if sign is 1, and subtracts it if sign is -1.
func (e *Engine) countEntryLocked(p int, en *entry, sign int64) {
	sh := &e.shards[p]
	sh.bytes += sign * int64(en.size)
	if en.dictionary != noDictionary {
		e.savedBytes[p] += sign * int64(en.originalSize()-int(en.size))
	}
	if en.flags&flagTombstone != 0 {
		sh.numTombstones += uint32(sign)
		e.tombstoneCount.Add(sign)
	}
	if en.flags&flagRemovePending != 0 {
		e.countObsoleteLocked(p, sign)
	}
	if en.isUnreadable() {
		sh.numCorrupt += uint32(sign)
		e.corruptCount.Add(sign)
	}
	e.bucketHashes[p][subBucket(&en.digest)] ^= Fingerprint(&en.digest, en.version())
}

func (e *Engine) countObsoleteLocked(p int, n int64) {
	e.obsoleteEntries[p] += n
	e.obsoleteCount.Add(n)
}

// resizeTableLocked moves the partition to a table of 2^bits buckets. That takes about 30 ns per entry, or tens of
// microseconds for a typical partition of 1,000 records.
func (e *Engine) resizeTableLocked(sh *shard, bits uint8, force bool) error {
	loc, err := e.slab.Alloc(4<<bits, force)
	if err != nil {
		return err
	}
	e.indexBytes.Add(int64(slab.SlotSize(4 << bits)))
	to := e.tableAt(loc, bits)
	clear(to)
	for _, h := range e.buckets(sh) {
		for h != 0 {
			pk := e.entries.entryAt(h)
			head := &to[pk.key.Place()>>(32-bits)]
			h, pk.next, *head = pk.next, *head, h
		}
	}
	e.freeTableLocked(sh)
	sh.tableLoc, sh.bucketBits = loc, bits
	return nil
}

func (e *Engine) freeTableLocked(sh *shard) {
	if sh.bucketBits != 0 {
		e.slab.Free(sh.tableLoc, 4<<sh.bucketBits)
		e.indexBytes.Add(-int64(slab.SlotSize(4 << sh.bucketBits)))
		sh.bucketBits, sh.tableLoc = 0, 0
	}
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
	if at == 0 {
		if size == 0 {
			return 0, nil
		}
		if loc, err = e.slab.Alloc(size, force); err == nil {
			copy(e.slab.Bytes(loc, size), body)
			e.dataBytes.Add(int64(slab.SlotSize(size)))
		}
		return loc, err
	}
	if loc, err = e.slab.Alloc(size+slotPrefixSize, force); err == nil {
		b := e.slab.Bytes(loc, size+slotPrefixSize)
		binary.LittleEndian.PutUint64(b, at)
		copy(b[slotPrefixSize:], body)
		e.dataBytes.Add(int64(slab.SlotSize(size + slotPrefixSize)))
	}
	return loc, err
}

func (e *Engine) freeBody(loc uint64, size uint32) {
	if e.log != nil {
		e.log.release(e.deviceLoc(loc), size)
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
