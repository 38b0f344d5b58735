// Package storage stores the records of one namespace on one node. The primary index is in
// memory, and the record bodies are in memory or on devices. The memory is mapped outside the Go
// heap, so the garbage collector never scans it. The caller decides when a record has expired
// and when a tombstone may be removed. An evicted record reads as expired: see cutoffs.go.
//
// Invariant: under a partition's lock, its index entries, counters and bucket hashes are
// consistent. An entry never points to the bytes of another record.
//
// Lock order: compressor.mu, then compactor.mu, then Engine.dropMu, then shard.mu, then the locks of package slab.
//
// An entry is the index's item for one record, and a body is the record's encoded contents. A device is
// a log of write blocks, and its slot is its position in LogConfig.Devices. In memory, a slot is one
// allocation of package slab. The epoch counts how often the devices were opened. A stamp is the hybrid
// logical clock time of a write.
//
// # Devices
//
// A namespace has up to 128 files or block devices, which it accesses with direct I/O and, if the kernel allows it,
// io_uring. Each partition is stored on one device, so a device failure affects only that device's partitions. A new
// device receives its share of the partitions when the node next starts, before it serves requests. A device that
// resumes after a stall gets its share back in the background. With data-in-memory, record bodies are also kept in
// memory, at 8 extra bytes per record, and the devices are read only at startup.
//
// A write reserves its place in a write block's buffer under the device's lock, and copies the record afterwards. A
// full block is written immediately, and a partly filled block is flushed every second. With commit-to-device, a
// write waits for a sync, which concurrent writes share.
//
// A read takes one I/O request, and verifies the record's checksum, digest and version. A record is corrupt if it
// fails verification twice, or cannot be read twice while most of the device is readable. It is then reported as
// unavailable, not as absent, until another replica repairs it. Migrations have their own read queue, so a slow
// device delays them before it delays clients.
//
// # Recovery
//
// After a crash, Open finds every flushed record, or a newer version of it, for these reasons:
//
//   - Writes only append, and a flushed device block is not written again while its write block is in use. A write
//     block is reused only after the records that replace its contents are durable (see pendingFree).
//   - A record's checksum depends on its position and on the use of its block. Neither a torn write nor a leftover
//     from an earlier use passes for a record (see blockHeader.checksumSeed).
//   - Each record carries its version, so a scan can read the blocks in any order and keep the newest. The record also
//     carries its partition's drop count, so a dropped partition does not reappear.
//   - A saved index replaces the scan only while the state file says that the shutdown was clean. Shutdown writes
//     that mark last, and Open clears it before writing to a device (see log.beginEpoch).
//
// That argument assumes that a device keeps its synced data. Open therefore rejects an outdated copy of a device, and
// reports missing devices and corrupt regions in Recovery. The caller repairs their partitions from other replicas.
//
// # Reading order
//
// Start at Engine, then index.go, directory.go and page.go (the index), entries.go and rows.go (its entries), scan.go,
// bounds.go, summary.go and compact.go. For devices, read format.go (the layout), volume.go (the log of one device),
// pieces.go (large records), flash.go and readcache.go (reads), and work.go and cleanup.go (background work).
// For compression, read compress.go, dictionaries.go and recompress.go.
//
// Recovery starts at Engine.openLog in restart.go. Continue with absent.go and uptime.go (identifying the devices),
// snapshot.go and loader.go (after a clean shutdown), and rescan.go, dead.go and torn.go (after a crash).
package storage

import (
	"errors"
	"sync"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/slab"
	"headroom/node/record"
	"headroom/node/sizing"
)

// Errors of Put and PutNewer, in addition to record.ErrTooBig.
var (
	ErrStopWrites = slab.ErrLimit
	ErrNoMemory   = slab.ErrNoMemory
	ErrClosed     = errors.New("storage: engine is closed")
)

// Writes are rejected when stopWritesPct of MemoryLimit is in use. The remainder is reserved for deletes, tombstones
// and fragmentation.
const stopWritesPct = sizing.MemoryStopWritesPct

// Config configures an Engine.
type Config struct {
	// MemoryLimit bounds index and bodies together, in bytes. Zero is no
	// limit.
	MemoryLimit int64
	// Compression makes the engine compress records, once Compress has trained a dictionary.
	Compression bool
	// MinTrainingRecords lowers the number of records at which the first dictionary is trained, for simulations.
	MinTrainingRecords int
	// ReadCacheBytes is the size of the read cache, which is not part of MemoryLimit. Zero turns off the cache and the
	// merging of concurrent reads. It is ignored if the bodies are in memory.
	ReadCacheBytes int64
	// Log puts the records on devices. Nil keeps them in memory only.
	Log *LogConfig
}

// Engine is the storage engine of one namespace. Its methods may be called from any goroutine; each locks a partition
// only while it copies. A digest passed by pointer is neither retained nor modified.
type Engine struct {
	shards [cluster.Partitions]shard // the first field, so that each shard has its own cache lines

	memory slab.Budget // its Limit is Config.MemoryLimit, or the latest value given to SetMemoryLimit

	indexBytes     atomic.Int64 // bytes of index pages and shared rows
	dataBytes      atomic.Int64 // bytes of slots that hold bodies
	entryCount     atomic.Int64 // sum of the shards' entries
	usedPartitions atomic.Int64 // the number of shards with entries
	tombstoneCount atomic.Int64 // sum of the shards' tombstones
	corruptCount   atomic.Int64 // sum of the shards' corrupt records
	obsoleteCount  atomic.Int64 // sum of the shards' obsolete entries
	redisKeys      redisKeyCounts

	newestStampMS atomic.Int64            // the time of the greatest stamp that the index has held
	cutoffs       atomic.Pointer[Cutoffs] // the cutoffs in force; nil if there are none
	evictMu       sync.Mutex              // serializes changes of cutoffs

	// bucketHashes holds the hashes by which replicas are compared; see BucketHashes. It is mapped outside the Go heap, so
	// that it does not raise the garbage collector's heap target. The shard's mu guards a partition's part, which is
	// valid until the shard is closed.
	bucketHashes      *bucketHashTable
	unmapBucketHashes func() error

	// dropMu is held from the drop of a partition until its pages and bodies are freed, or dropsFreed covers them.
	dropMu sync.Mutex
	// dropsFreed is closed when the large partitions that were dropped so far are freed. It is nil before the first.
	dropsFreed chan struct{}

	compressor        compressor
	compactor         compactor
	blockPositionBits uint8      // width in bits of a record's position in a write block; 0 if bodies are in memory
	minLocBits        int        // the least width of colLoc
	segments          slab.Arena // the memory of the index pages
	slab              slab.Slab
	readCache         *readCache // nil if the engine has none
	log               *log       // nil if the engine has no devices
}

// Open returns an engine that holds the records found on the configured devices. Without devices, the engine starts
// empty. Memory for records is not allocated until the first record is stored.
func Open(cfg Config) (*Engine, error) {
	if cfg.MemoryLimit < 0 {
		return nil, errors.New("storage: memory limit is negative")
	}
	e := &Engine{minLocBits: expectedLocBits(cfg)}
	if err := e.mapBucketHashes(); err != nil {
		return nil, err
	}

	e.memory.Limit.Store(cfg.MemoryLimit)
	e.segments.Init(&e.memory, segmentSize)
	e.slab.Init(&e.memory)
	e.compressor.init(cfg)

	if cfg.Log != nil {
		if err := e.openLog(*cfg.Log); err != nil {
			e.Close()
			return nil, err
		}
	}

	if e.GetMayBlock() {
		var err error
		if e.readCache, err = newReadCache(cfg.ReadCacheBytes); err != nil {
			e.Close()
			return nil, err
		}
	}

	// MayExceed is set last, because recovery updates these counters late and relies on the limit being enforced.
	e.memory.MayExceed = func() bool { return e.usedIndexBytes()+e.dataBytes.Load() < e.compactedCapacity() }
	return e, nil
}

// Close frees all memory and closes the devices, without writing to them; see Shutdown. It waits for calls in
// progress. Later calls find an empty engine, and Put returns ErrClosed. Close is idempotent.
func (e *Engine) Close() error {
	e.compressor.stop()
	e.compactor.mu.Lock()
	e.compactor.stopped = true
	e.compactor.mu.Unlock()
	for p := range e.shards {
		sh := &e.shards[p]
		sh.mu.Lock()
		sh.closed = true
		e.detachLocked(p)
		sh.mu.Unlock()
	}

	e.awaitDrops()
	e.indexBytes.Store(0)
	e.dataBytes.Store(0)
	return errors.Join(e.closeDevices(), e.segments.Close(), e.slab.Close(), e.readCache.close(), e.unmapBucketHashes())
}

// SetMemoryLimit changes Config.MemoryLimit.
func (e *Engine) SetMemoryLimit(bytes int64) { e.memory.Limit.Store(bytes) }

func (e *Engine) shouldStopWrites() bool {
	limit := e.memory.Limit.Load()
	return limit > 0 && e.usedIndexBytes()+e.dataBytes.Load() > limit/100*stopWritesPct
}

// Get returns the record's metadata and its body appended to dst, and whether there
// is a record. It also finds tombstones, which have no body, and expired records:
// see the Meta. If the record lies on a device, Get waits for the device; GetNonblocking
// does not. A record that cannot be read has Meta.Unreadable. Get does not allocate if dst has enough capacity.
// It bypasses the read cache, so that background work does not displace hot records, and sees what is on the device.
func (e *Engine) Get(d *record.Digest, dst []byte) (m record.Meta, body []byte, ok bool) {
	if e.GetMayBlock() {
		m, body, ok, _ = e.getFromLog(d, dst, readDevice)
		return m, body, ok
	}
	var en entry
	sh, exists := e.lockAndLookup(d, &en)
	defer sh.mu.Unlock()
	if !exists {
		return m, dst, false
	}
	e.readMeta(&en, &m)
	return m, e.appendOriginal(dst, &en, &m), true
}

// Meta is like Get, but returns only the metadata.
func (e *Engine) Meta(d *record.Digest) (m record.Meta, ok bool) {
	var en entry
	sh, exists := e.lockAndLookup(d, &en)
	defer sh.mu.Unlock()
	if !exists {
		return m, false
	}
	e.readMeta(&en, &m)
	return m, true
}

// Put stores the record in place of any existing one, and copies body. For a tombstone, body is
// ignored. Errors are ErrStopWrites (never for a tombstone), ErrNoMemory, ErrClosed and
// record.ErrTooBig. The renewal of an evicted record fails too. After an error the old record is still there.
func (e *Engine) Put(d *record.Digest, m record.Meta, body []byte) error {
	_, _, _, err := e.store(d, &m, body, false)
	return err
}

// PutNewer is like Put, but stores the record only if none exists or the existing one is older than
// m.Version. It returns whether it stored the record, and the previous record's metadata. An older m.Version is
// not an error, even when there is no memory.
//
// PutNewer is for records that other nodes have already accepted, so it fails only when there is no free space at
// all. Otherwise a write that its master accepted would be in doubt because a replica is slightly fuller.
func (e *Engine) PutNewer(d *record.Digest, m record.Meta, body []byte) (applied bool, old record.Meta, existed bool, err error) {
	return e.store(d, &m, body, true)
}

// store implements Put and, with onlyNewer, PutNewer.
func (e *Engine) store(
	d *record.Digest, m *record.Meta, body []byte, onlyNewer bool,
) (applied bool, old record.Meta, existed bool, err error) {
	if m.Tombstone {
		body = nil
	}

	p := d.Partition()
	stored := storedBody{data: body}
	dict := e.compressor.forWrites.Load()
	if dict != nil {
		buf := takeScratch()
		defer putScratch(buf)
		stored = dict.compress(buf, body)
	}

	e.paceCompaction()
	var en entry
	sh, exists := e.lockAndLookup(d, &en)
	defer sh.mu.Unlock()
	if dict != nil && e.compressor.forWrites.Load() != dict { // the dictionary may be about to be deleted
		stored = storedBody{data: body}
	}

	if exists {
		e.readMeta(&en, &old)
		if onlyNewer && !m.Version.Newer(old.Version) {
			return false, old, true, nil
		}
		// The master that wrote m may never have seen the version that m replaces here.
		m.AlwaysHadTTL = m.AlwaysHadTTL && old.OnlyTTLs()
	}

	// A renewal stores a record again to save it from eviction. Stop-writes does not reject one of unchanged size.
	renewsWithoutGrowth := m.Version.Stamp.IsRenewal() && exists && len(stored.data) == int(en.size)
	obeysStopWrites := !m.Tombstone && !onlyNewer && !renewsWithoutGrowth
	if e.log != nil {
		e.log.noteBodySize(len(body))
	}
	switch {
	case sh.closed:
		err = ErrClosed
	case len(body) > record.MaxSize: // applies to the uncompressed size, because the body may be stored uncompressed later
		err = record.ErrTooBig
	case m.Version.Stamp.IsRenewal() && !onlyNewer && old.Version.Written() < e.Cutoffs().MinUnevictedStamp(AllRecords):
		err = errEvicted // a read may have missed the record since the caller fetched it
	case obeysStopWrites && e.shouldStopWrites():
		err = ErrStopWrites
	case obeysStopWrites && e.log != nil && e.log.shouldStopWrites(p):
		err = ErrDeviceFull
	case exists:
		err = e.replaceLocked(p, &en, m, stored)
	default:
		err = e.insertLocked(p, &en, m, stored)
	}
	return err == nil, old, exists, err
}

// Remove removes the record without leaving a tombstone if its version is still v, and reports
// whether it did. If the entry may hide an older version on a device, CleanIndex removes it later.
func (e *Engine) Remove(d *record.Digest, v record.Version) bool {
	removed, allObsolete := e.removeEntry(d, v)

	// If all entries are obsolete, drop the partition. That invalidates all older versions on the device at once.
	dropped := allObsolete && e.dropIf(d.Partition(), (*shard).isAllObsolete)
	return removed || dropped
}

func (sh *shard) isAllObsolete() bool { return sh.numObsolete > 0 && sh.numObsolete == sh.numEntries }

// removeEntry removes the entry of version v. If the entry still hides an older version on a device, it only marks
// the entry obsolete. allObsolete reports that the partition has only obsolete entries left.
func (e *Engine) removeEntry(d *record.Digest, v record.Version) (removed, allObsolete bool) {
	var en entry
	sh, exists := e.lockAndLookup(d, &en)
	defer sh.mu.Unlock()
	if !exists || en.version() != v {
		return false, false
	}

	p, m := d.Partition(), en.meta()
	stays := e.log != nil && en.flags&flagHasOlderVersion != 0 && !e.Cutoffs().NeedsNoTombstone(&m)
	switch {
	case !stays:
		if e.log != nil {
			e.log.reapState.unsavedBytes.Add(maxEntrySize + e.bodyMemory(en.size))
			e.recordReaped(&en)
		}
		e.removeLocked(p, &en)
	case !en.isObsolete():
		e.redisKeys.add(p, &en, subtracted)
		en.flags |= flagRemovePending
		e.saveEntryLocked(&en)
		e.countObsoleteLocked(p, 1)
	}
	return !stays, sh.isAllObsolete()
}

// RemoveDurably removes a live record if its version is still v, so that no restart finds it or an older version. It returns
// false in the same cases as WriteTombstone. On devices, a tombstone stands in for the record until CleanIndex removes it.
func (e *Engine) RemoveDurably(d *record.Digest, v record.Version) bool {
	if !e.writeTombstone(d, v, func(*entry) {}) {
		return false
	}
	e.Remove(d, v)
	return true
}

// WriteTombstone replaces an expired record with a tombstone of the same version, if its version is still v. It reports whether
// it did, and also returns false if the device has no free space at the moment. Other replicas may still hold the
// expired record, which counts as equal to the tombstone because their versions are the same.
func (e *Engine) WriteTombstone(d *record.Digest, v record.Version) bool {
	return e.writeTombstone(d, v, e.recordReaped)
}

// writeTombstone implements WriteTombstone. It calls found with the record's entry before it replaces the entry.
func (e *Engine) writeTombstone(d *record.Digest, v record.Version, found func(en *entry)) bool {
	p := d.Partition()
	var en entry
	sh, exists := e.lockAndLookup(d, &en)
	defer sh.mu.Unlock()
	if !exists || en.version() != v || en.isTombstone() {
		return false
	}
	m := record.Meta{Version: v, Generation: en.generation, Tombstone: true, AlwaysHadTTL: en.flags&flagHadTTL != 0}
	found(&en)
	return e.replaceLocked(p, &en, &m, storedBody{}) == nil
}

// NextStamp returns a stamp greater than those of all records in the engine.
func (e *Engine) NextStamp() hlc.Stamp { return hlc.FromMillis(e.newestStampMS.Load() + 1) }

// MaxBody returns the size of the largest record body that e stores.
func (e *Engine) MaxBody() int { return record.MaxSize }

// Stats are the sizes of an engine. Each number is exact, but they are not all read at
// the same moment.
type Stats struct {
	Records        int64 // includes expired records
	Tombstones     int64
	Obsolete       int64 // the subset of Records and Tombstones that Remove has left for the index cleanup (CleanIndex)
	Corrupt        int64 // records that are unreadable, on this node or on the node that sent them
	IndexBytes     int64 // index pages and shared rows
	DataBytes      int64 // bodies as they are stored, each rounded up to its size class
	AllocatedBytes int64 // bytes that count against the limit: IndexBytes, DataBytes and free slots
	MappedBytes    int64 // address space; pages never touched cost nothing
	StopWrites     bool  // Put returns ErrStopWrites or ErrDeviceFull
}

// Stats returns the sizes of the whole engine. It takes no lock of a partition, so
// frequent calls do not slow requests down.
func (e *Engine) Stats() Stats {
	s := Stats{
		Obsolete:       e.obsoleteCount.Load(),
		IndexBytes:     e.usedIndexBytes(),
		DataBytes:      e.dataBytes.Load(),
		AllocatedBytes: e.memory.AllocatedBytes.Load(),
		MappedBytes:    e.memory.Mapped.Load(),
		StopWrites:     e.shouldStopWrites(),
	}
	s.Tombstones, s.Corrupt = e.tombstoneCount.Load(), e.corruptCount.Load()
	s.Records = e.entryCount.Load() - s.Tombstones
	for _, d := range e.Devices() {
		s.StopWrites = s.StopWrites || (d.StopWrites && d.Err == nil)
	}
	return s
}

// PartitionStats summarizes the contents of a partition.
type PartitionStats struct {
	Records     int64 // includes expired records
	Tombstones  int64
	Bytes       int64  // total original size of the bodies; see Engine.BodySize
	ContentHash uint64 // XOR of all Fingerprints; equal for equal contents
}

// Empty reports whether the partition holds neither records nor tombstones.
func (s PartitionStats) Empty() bool { return s.Records == 0 && s.Tombstones == 0 }

// Partition returns the statistics of partition p.
func (e *Engine) Partition(p int) PartitionStats {
	sh := &e.shards[p]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	s := PartitionStats{
		Records:    sh.numEntries - sh.numTombstones,
		Tombstones: sh.numTombstones,
		Bytes:      sh.bytes + sh.savedBytes,
	}
	if sh.numEntries > 0 { // skips empty partitions, because a view change queries thousands
		for _, sum := range e.bucketHashes[p] {
			s.ContentHash ^= sum
		}
	}
	return s
}
