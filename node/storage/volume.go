package storage

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"headroom/node/contention"
	"headroom/node/disk"
	"headroom/node/timer"
)

// Limits of a volume.
const (
	// maxQueuedBytes limits the bytes of full buffers that wait for the device. Beyond it, writes are rejected with
	// ErrOverload.
	maxQueuedBytes = 64 << 20
	// The most recently flushed blocks stay in memory for reads. This cache holds up to cacheBytes, but at most
	// 1/cacheDivisor of the device's blocks.
	cacheBytes   = 32 << 20
	cacheDivisor = 128
	// Up to poolBytes of buffers are kept for reuse, because a new buffer has to be zeroed. A flush that has fallen
	// behind returns many at once.
	poolBytes = 16 << 20
	minBlocks = 16 // minimum number of write blocks on a device
	// A device is marked failed when maxReadErrors consecutive reads have failed, and at least half of the probeReads
	// test reads across the device fail too. A single bad sector means a corrupt record, not a dead device.
	maxReadErrors = 3
	probeReads    = 8
)

// appendPurpose is the reason for appending a record. Each purpose fills its own blocks, because records that
// defragmentation moves tend to live longer than new ones.
type appendPurpose uint8

const (
	purposeClientWrite appendPurpose = iota
	purposeDefrag
	numPurposes
)

// Location of a record on a device: 1 | slot 7 bits | block 32 | offset/recordAlignment 24.
const (
	locOnDevice  = 1 << 63
	locSlotShift = 56
	locUnitBits  = 24
)

func makeLoc(slot uint16, block uint32, off int) uint64 {
	return locOnDevice | uint64(slot)<<locSlotShift | uint64(block)<<locUnitBits | uint64(off/recordAlignment)
}

func splitLoc(loc uint64) (slot uint16, block uint32, off int) {
	return uint16(loc >> locSlotShift & 0x7f), uint32(loc >> locUnitBits), int(loc&(1<<locUnitBits-1)) * recordAlignment
}

// blockState is the state of a write block.
type blockState uint8

const (
	blockFree        blockState = iota // in volume.freeBlocks
	blockOpen                          // its buffer is being filled or written
	blockUsed                          // written; may be defragmented
	blockMoving                        // its live records are being moved, or cannot be read
	blockPendingFree                   // empty, but the newer versions of its records are not durable yet
)

type block struct {
	// seq identifies the block's current use; it is 0 if the block was never written or is unreadable.
	// It does not change while the index points into the block, so a reader that holds the record's
	// partition lock needs no other lock.
	seq       uint64
	liveBytes uint32 // bytes of records that the index points to
	state     blockState
	tailKiB   uint16 // size of the block's unused end, if that alone makes the block sparse; zero after a restart
	// liveRecordsBySector counts the live records in each device block. It is nil if they are not counted.
	liveRecordsBySector []uint8
}

func (b *block) tailBytes() uint32 { return uint32(b.tailKiB) << 10 }

// buffer is a block in memory that is being filled, being written, or cached for reads.
type buffer struct {
	data         []byte
	block        uint32
	records      int
	off          int // the offset of the next record
	flushedBytes int // length of the prefix that has been written to the device
	checksumSeed uint32
	head         blockHeader
	closed       bool // the buffer has its trailer, and takes no further records
}

// pendingFree is an empty block that may be overwritten once all records appended up to appendSeq are durable. After a
// crash before that point, the node would need the old records.
type pendingFree struct {
	block     uint32
	appendSeq uint64
}

// volume is one device of a log.
type volume struct {
	log             *log
	slot            uint16
	dev             disk.Device
	writeBlockSize  int // bytes of a write block
	deviceBlockSize int // bytes of a device block

	// Only Open uses these two fields.
	previousEpoch uint64 // the epoch in which the device was last used; zero for a new device
	crashes       crashList

	uptime time.Duration // the uptime that is durable on the device; used only by Engine.AddUptime

	unflushed unflushedAge

	readErrors        atomic.Int32    // consecutive failed reads
	unreadableSectors atomic.Int32    // unreadable sectors that Open skipped
	hasFailed         atomic.Bool     // set if failure is not nil
	reads             atomic.Uint64   // number of record reads that went to the device
	inMemoryBits      []atomic.Uint64 // one bit per block, set if the block is in buffersByBlock
	copiesInFlight    sync.WaitGroup  // counts the copies in progress (see buffers.go); Add and Wait need mu
	badSectors        sync.Map        // offsets of the unreadable sectors, so that a scan's later passes do not count them again

	batchBudget  readBudget // limits the reads of GetBatch
	batchReaders readerPool

	mu contention.Mutex // guards all below; taken after shard.mu, never while reading or writing the device

	// Allocation of blocks.
	blocks            []block
	freeBlocks        []uint32      // free blocks, in the order in which they were freed
	sparseSearchStart int           // first block of the last search for a sparse block
	pendingFree       []pendingFree // empty blocks that become free with a sync
	tailBytes         int64         // total size of the blocks' unused ends; see block.tailKiB

	// Records that are stored in pieces.
	fragmentsByHead map[uint64][]uint32 // the blocks of each live record's fragments, by the location of its head
	maxFragments    int                 // the most fragments that a write has needed; as many more blocks are kept free

	// Buffers.
	openBuffers       [numPurposes]*buffer // buffers being filled
	writeQueue        []*buffer            // closed buffers that wait to be written
	unsyncedBlockSeqs []uint64             // seq of each block that is written but not synced
	buffersByBlock    map[uint32]*buffer   // all buffers, by block number
	cachedBuffers     []*buffer            // written buffers that are kept for reads, oldest first
	spareBuffers      [][]byte             // memory of evicted buffers, kept for reuse

	// Position of the log.
	appendSeq        uint64 // number of appends so far
	durableAppendSeq uint64 // all appends up to this appendSeq survive a crash
	appendedAtSync   uint64 // log.numAppended at the start of the last successful sync
	liveBytes        int64  // bytes of records that the index points to
	lastBlock        uint32 // the block that was started last
	lastSeq          uint64 // seq of that block

	// Flushing and failure.
	flushEachAppend bool          // every append triggers a flush
	writing         bool          // a flush is writing
	syncing         bool          // a flush is syncing
	needsFullSync   bool          // something has been written, or the device has grown, since the last sync began
	syncWaiters     int           // number of syncing flushes that wait for their turn
	fileSystemFull  bool          // the underlying file system has no free space
	growthFailed    bool          // the last attempt to grow the device has failed; see grow.go
	failure         error         // why the device was marked failed; nil if it works
	detached        bool          // see Engine.DetachFailedDevices
	flushCond       *sync.Cond    // broadcast when writing, syncing or failure changes
	writeDue        chan struct{} // capacity 1: there may be something to write
	syncDue         chan struct{} // capacity 1: there may be something to sync
	defragDue       chan struct{} // capacity 1: there may be something to defragment
	growDue         chan struct{} // capacity 1: the device may have to grow

	stats VolumeStats
}

// VolumeStats counts the activity of a device since the engine was opened.
type VolumeStats struct {
	UserBytes    uint64 // bytes appended by writes, including record headers and rounding
	MovedBytes   uint64 // bytes moved by defragmentation
	WrittenBytes uint64 // bytes written to the device
	DeviceReads  uint64
	FreedBlocks  uint64 // blocks defragmented, or found empty
	Overloads    uint64 // writes rejected with ErrOverload
	Corrupt      uint64 // records or regions found corrupt
}

func newVolume(l *log, slot int, dev disk.Device, writeBlock int) *volume {
	v := &volume{
		log:             l,
		slot:            uint16(slot),
		dev:             dev,
		writeBlockSize:  writeBlock,
		deviceBlockSize: dev.BlockSize(),
		buffersByBlock:  map[uint32]*buffer{},
		fragmentsByHead: map[uint64][]uint32{},
		writeDue:        make(chan struct{}, 1),
		syncDue:         make(chan struct{}, 1),
		defragDue:       make(chan struct{}, 1),
		growDue:         make(chan struct{}, 1),
	}
	v.flushCond = sync.NewCond(&v.mu)
	v.unflushed.init()
	v.blocks = make([]block, (dev.Size()-volumeHeaderSize)/int64(writeBlock))
	v.inMemoryBits = make([]atomic.Uint64, len(v.blocks)/64+1)
	return v
}

func (v *volume) blockOffset(block uint32) int64 {
	return volumeHeaderSize + int64(block)*int64(v.writeBlockSize)
}

// alignDown and alignUp round to a multiple of the device's block size.
func (v *volume) alignDown(n int) int { return n / v.deviceBlockSize * v.deviceBlockSize }
func (v *volume) alignUp(n int) int   { return v.alignDown(n + v.deviceBlockSize - 1) }

// blockCapacity returns the bytes of a block that are available for records.
func (v *volume) blockCapacity() int { return v.writeBlockSize - 2*blockHeaderSize }

// checksumSeed returns the seed of the records in the use of block n that has the given seq.
func (v *volume) checksumSeed(n uint32, seq uint64) uint32 {
	head := blockHeader{slot: v.slot, block: n, seq: seq, setID: v.log.setID}
	return head.checksumSeed()
}

// admitLocked returns an error unless a write may take one free block, and one more for each of its fragments.
func (v *volume) admitLocked(why appendPurpose, tombstone bool, fragments int) error {
	// Defragmentation and deletes need free blocks in order to free space, so other writes must leave them some.
	fromClient := why == purposeClientWrite
	addsData := fromClient && !tombstone
	reserve, slack := 0, 0
	if fromClient {
		reserve += defragReserveBlocks
	}
	if addsData {
		reserve += deleteReserveBlocks
		slack = v.slackBlocks()
	}

	isFeasible := fragments == 0 || v.canFreeForFragmentsLocked(fragments)
	if isFeasible || v.canGrowLocked() {
		v.maxFragments = max(v.maxFragments, fragments)
	}

	signal(v.growDue)
	free := len(v.freeBlocks) - fragments
	if free <= reserve+v.slackBlocks()*3/2 { // defragmentation is falling behind
		timer.SuspendYield()
	}

	switch {
	case fromClient && len(v.writeQueue)*v.writeBlockSize >= max(maxQueuedBytes, 2*v.writeBlockSize):
		v.stats.Overloads++
		return ErrOverload
	case addsData && v.fileSystemFull:
		return ErrDeviceFull
	case free <= reserve && free+len(v.pendingFree) > reserve,
		free <= reserve && v.canGrowLocked(),
		free <= reserve+slack && v.canDefragLocked() && isFeasible:
		v.stats.Overloads++ // flushing, growth or defragmentation will free blocks
		v.wakeWorkers()
		return ErrOverload
	case free <= reserve:
		return ErrDeviceFull
	}
	return nil
}

// rotateBufferLocked closes the buffer being filled and begins another.
func (v *volume) rotateBufferLocked(why appendPurpose, tombstone bool) (*buffer, error) {
	if err := v.admitLocked(why, tombstone, 0); err != nil {
		return nil, err
	}

	if b := v.openBuffers[why]; b != nil {
		// No piece spans two blocks, so large records can leave the end of a block unused. Defragmentation cannot
		// free this tail, so count it separately.
		if tail := v.writeBlockSize - b.off; tail*100 > v.writeBlockSize*(100-maxSparsePct) {
			v.blocks[b.block].tailKiB = uint16(tail >> 10)
			v.tailBytes += int64(v.blocks[b.block].tailBytes())
		}
		v.closeBufferLocked(b, why)
	}
	return v.beginBufferLocked(why), nil
}

func (v *volume) beginBufferLocked(why appendPurpose) *buffer {
	n := v.freeBlocks[0]
	v.freeBlocks = v.freeBlocks[1:]
	var data []byte
	if k := len(v.spareBuffers); k > 0 {
		data = v.spareBuffers[k-1] // still has its old contents; append clears the gaps that it leaves
		v.spareBuffers = v.spareBuffers[:k-1]
	} else {
		data = disk.AlignedBuffer(v.writeBlockSize)
	}

	b := &buffer{data: data, block: n, off: blockHeaderSize}
	b.head = blockHeader{slot: v.slot, block: n, seq: v.log.nextSeq(), setID: v.log.setID}
	b.head.syncedBelowSeq = v.oldestUnsyncedLocked(b.head.seq)
	b.head.prevBlock, b.head.prevSeq = v.lastBlock, v.lastSeq
	v.lastBlock, v.lastSeq = n, b.head.seq
	b.head.encode(data, blockMagic)
	b.checksumSeed = b.head.checksumSeed()

	v.blocks[n] = block{seq: b.head.seq, state: blockOpen, liveRecordsBySector: v.newSectorCounts()}
	v.openBuffers[why] = b
	v.setInMemoryLocked(n, b)
	return b
}

// queueBlockLocked queues the first free block for writing, with space for records of the given bytes. The buffers being
// filled stay open.
func (v *volume) queueBlockLocked(bytes int) *buffer {
	open := v.openBuffers[purposeDefrag]
	b := v.beginBufferLocked(purposeDefrag)
	b.off += bytes
	v.closeBufferLocked(b, purposeDefrag)
	v.openBuffers[purposeDefrag] = open
	return b
}

// oldestUnsyncedLocked returns the lowest seq of any block that is not completely durable, or seq if there is none.
func (v *volume) oldestUnsyncedLocked(seq uint64) uint64 {
	for _, b := range v.openBuffers {
		if b != nil {
			seq = min(seq, b.head.seq)
		}
	}
	for _, b := range v.writeQueue {
		seq = min(seq, b.head.seq)
	}
	for _, s := range v.unsyncedBlockSeqs {
		seq = min(seq, s)
	}
	return seq
}

// closeBufferLocked writes a buffer's trailer and queues the buffer for writing.
func (v *volume) closeBufferLocked(b *buffer, why appendPurpose) {
	trailer := b.head
	trailer.syncedBelowSeq = uint64(b.off) // in a trailer, this field holds the end of the records
	clear(b.data[b.off : v.writeBlockSize-blockHeaderSize])
	trailer.encode(b.data[v.writeBlockSize-blockHeaderSize:], trailerMagic)
	v.dropSectorCounts(&v.blocks[b.block], b.records)
	b.closed = true
	v.openBuffers[why] = nil
	v.writeQueue = append(v.writeQueue, b)
	v.wakeWorkers()
}

// freeRecord subtracts a record from its block's live bytes, after the index has stopped pointing to it.
func (v *volume) freeRecord(loc uint64, size uint32) {
	_, n, off := splitLoc(loc)
	v.mu.Lock()
	defer v.mu.Unlock()
	span := v.recordSpan(size)
	v.countSectors(&v.blocks[n], off, span, recordFreed)
	v.freeBytesLocked(n, span)

	if v.isInPieces(size) {
		for _, fragment := range v.fragmentsByHead[loc] {
			v.freeBytesLocked(fragment, v.blockCapacity())
		}
		delete(v.fragmentsByHead, loc)
	}
}

func (v *volume) freeBytesLocked(n uint32, bytes int) {
	v.blocks[n].liveBytes -= uint32(bytes)
	v.liveBytes -= int64(bytes)
	v.reclaimIfEmptyLocked(n)
}

// bufferPiece is a part of a buffer that a flush writes.
type bufferPiece struct {
	buf      *buffer
	from, to int
}

// These are the arguments of flush.
const (
	fullBuffersOnly = false
	allAndSync      = true
)

// flush writes the full buffers to the device. If all is set, it also writes the partly filled buffers and syncs, so
// that all records appended earlier survive a crash. Other flushes may write while it syncs. An error marks the device
// failed, except for ErrDeviceFull, which means that its file system is full.
func (v *volume) flush(all bool) error {
	v.mu.Lock()
	v.awaitFlushTurnLocked(all)
	if err := v.failure; err != nil {
		v.mu.Unlock()
		return err
	}
	v.copiesInFlight.Wait() // records are copied into the buffers without the lock
	pieces, appendSeq := v.preparePiecesLocked(all)
	logPosition := v.log.numAppended.Load()
	syncsWithWrite := all && len(pieces) == 1 && !v.needsFullSync // the usual case if each write waits for a sync
	v.writing = true
	v.mu.Unlock()

	err := v.log.saveState() // must be stored before records with a new storedRecord.dropCount
	if err == nil {
		err = v.write(pieces, syncsWithWrite)
	}

	v.mu.Lock()
	v.writing = false
	v.flushCond.Broadcast()
	hasWork := appendSeq > v.durableAppendSeq || len(v.unsyncedBlockSeqs) > 0 || len(pieces) > 0 || len(v.pendingFree) > 0
	mustSync := all && err == nil && hasWork
	if err == nil {
		v.fileSystemFull = false
		v.markWrittenLocked(pieces)
	} else if errors.Is(err, syscall.ENOSPC) {
		v.fileSystemFull = true
		v.mu.Unlock()
		return ErrDeviceFull
	}
	v.syncing = v.syncing || mustSync
	if !syncsWithWrite {
		v.needsFullSync = !mustSync && (v.needsFullSync || len(pieces) > 0)
	}
	blocksToSync := len(v.unsyncedBlockSeqs)
	v.mu.Unlock()

	if mustSync {
		if !syncsWithWrite {
			err = v.dev.Sync()
		}
		err = v.endSync(err, blocksToSync, appendSeq, logPosition)
	}
	if err != nil {
		return v.fail(err)
	}
	return nil
}

// awaitFlushTurnLocked waits until no other flush is writing. If all is set, the caller intends to sync, so it also waits until
// no flush is syncing. A syncing flush has priority over flushes that only write, which could otherwise starve it.
func (v *volume) awaitFlushTurnLocked(all bool) {
	if all {
		v.syncWaiters++
	}

	for v.failure == nil { // on a failed device, the other flush may hang in the kernel
		awaitsSync := all && v.syncing
		yieldsToSync := !all && v.syncWaiters > 0 && !v.syncing
		if !v.writing && !awaitsSync && !yieldsToSync {
			break
		}
		v.flushCond.Wait()
	}

	if all {
		v.syncWaiters--
	}
}

// endSync records the result of a sync. It covers all records appended up to appendSeq, and the blocks in
// v.unsyncedBlockSeqs[:blocks]. mark is the value of log.numAppended when the flush began.
func (v *volume) endSync(err error, blocks int, appendSeq, mark uint64) error {
	v.mu.Lock()
	v.syncing = false
	v.needsFullSync = v.needsFullSync || err != nil
	v.flushCond.Broadcast()
	if err == nil {
		err = v.failure // another goroutine may have marked the device failed meanwhile
	}
	if err == nil {
		v.markSyncedLocked(blocks, appendSeq)
		v.appendedAtSync = mark
	}
	v.mu.Unlock()
	if err == nil && v.log.cfg.OnSynced != nil {
		v.log.cfg.OnSynced()
	}
	return err
}

// preparePiecesLocked returns the pieces to write, and the current appendSeq. A partly written buffer
// continues at the next device block, because a flushed device block is never written again.
func (v *volume) preparePiecesLocked(all bool) ([]bufferPiece, uint64) {
	if all {
		v.unflushed.beginFlushLocked()
		for why, b := range v.openBuffers {
			if b == nil || b.off <= max(b.flushedBytes, blockHeaderSize) {
				continue
			}

			// Pad the buffer to a whole device block, or close it if no record would fit after that.
			to := v.alignUp(b.off)
			if to > v.writeBlockSize-blockHeaderSize-recordHeaderSize {
				v.closeBufferLocked(b, appendPurpose(why))
			} else {
				clear(b.data[b.off:to])
				b.off = to
			}
		}
	}

	var list []bufferPiece
	for _, b := range v.writeQueue {
		list = append(list, bufferPiece{b, b.flushedBytes, v.writeBlockSize})
	}
	if all {
		for _, b := range v.openBuffers {
			if b != nil && b.off > max(b.flushedBytes, blockHeaderSize) {
				list = append(list, bufferPiece{b, b.flushedBytes, b.off})
			}
		}
	}
	return list, v.appendSeq
}

// MaxConcurrentWrites is the number of concurrent writes in a flush, so that the device always has the next one queued.
const MaxConcurrentWrites = 4

// write writes pieces, in any order, several at a time.
func (v *volume) write(pieces []bufferPiece, durably bool) error {
	return worstError(v.runConcurrently(MaxConcurrentWrites, len(pieces), func(i int) error {
		p := pieces[i]
		data, at := p.buf.data[p.from:p.to], v.blockOffset(p.buf.block)+int64(p.from)
		if durably {
			return disk.WriteDurably(v.dev, data, at)
		}
		return v.dev.WriteAt(data, at)
	}))
}

// worstError returns the most serious of errs: one that marks the device failed, or else ENOSPC, or else nil.
func worstError(errs []error) (err error) {
	for _, e := range errs {
		if e != nil && (err == nil || errors.Is(err, syscall.ENOSPC)) {
			err = e
		}
	}
	return err
}

func (v *volume) markWrittenLocked(pieces []bufferPiece) {
	for _, p := range pieces {
		v.stats.WrittenBytes += uint64(p.to - p.from)
		p.buf.flushedBytes = p.to
		if p.to != v.writeBlockSize {
			continue
		}
		v.writeQueue = v.writeQueue[1:] // pieces of closed buffers come first, in the queue's order
		v.unsyncedBlockSeqs = append(v.unsyncedBlockSeqs, p.buf.head.seq)
		v.blocks[p.buf.block].state = blockUsed
		v.cachedBuffers = append(v.cachedBuffers, p.buf)
		v.reclaimIfEmptyLocked(p.buf.block)
	}

	// Trim the read cache to its limit, but let it keep at least one block.
	cacheLimit := min(cacheBytes, len(v.blocks)*v.writeBlockSize/cacheDivisor)
	for len(v.cachedBuffers)*v.writeBlockSize > max(cacheLimit, v.writeBlockSize) {
		v.evictBufferLocked(v.cachedBuffers[0])
		v.cachedBuffers = v.cachedBuffers[1:]
	}
}

func (v *volume) evictBufferLocked(b *buffer) {
	if v.buffersByBlock[b.block] == b {
		v.setInMemoryLocked(b.block, nil)
	}
	v.copiesInFlight.Wait()
	if len(v.spareBuffers)*v.writeBlockSize < poolBytes {
		v.spareBuffers = append(v.spareBuffers, b.data)
	}
	b.data = nil
}

// markSyncedLocked records that all records up to appendSeq are durable, and frees the
// blocks that waited for that.
func (v *volume) markSyncedLocked(blocks int, appendSeq uint64) {
	v.durableAppendSeq = appendSeq
	v.unflushed.endFlushLocked()
	v.unsyncedBlockSeqs = slices.Delete(v.unsyncedBlockSeqs, 0, blocks)
	n := 0
	for n < len(v.pendingFree) && v.pendingFree[n].appendSeq <= appendSeq {
		b := v.pendingFree[n].block
		v.blocks[b].state = blockFree
		v.freeBlocks = append(v.freeBlocks, b)
		n++
	}
	v.pendingFree = v.pendingFree[n:]
}

// read reads a record from the device and verifies its checksum. The caller checks
// that it is the right record.
func (v *volume) read(l *locatedRecord, dst []byte) (r storedRecord, body []byte, err error) {
	if v.isInPieces(l.size) {
		return v.readPieces(l, dst)
	}

	_, n, off := splitLoc(l.loc)
	from, to := v.alignedRange(off, l.size)
	buf := v.log.takeBuffer(to - from)
	part := (*buf)[:to-from]
	if err := v.dev.ReadAt(part, v.blockOffset(n)+int64(from)); err != nil {
		return r, dst, v.readFailed(err) // buf is not reused, because a hung device may still write into it
	}
	defer v.log.putBuffer(buf)
	v.readSucceeded()

	if !r.parse(part, from, off, v.checksumSeed(n, l.seq)) {
		return r, dst, errCorrupt
	}
	body, err = l.dictionary.appendOriginal(dst, r.body)
	return r, body, err
}

// alignedRange returns the part of a block to read for a record at off, aligned to device blocks.
func (v *volume) alignedRange(off int, size uint32) (from, to int) {
	end := off + v.recordSpan(size)
	return v.alignDown(off), min(v.alignUp(end), v.writeBlockSize)
}

func (v *volume) readSucceeded() {
	if v.readErrors.Load() != 0 {
		v.readErrors.Store(0)
	}
}

// readFailed counts a failed read. After several in a row it marks the device failed, unless other parts of it are
// readable.
func (v *volume) readFailed(err error) error {
	isFatal := errors.Is(err, disk.ErrStuck) || errors.Is(err, disk.ErrGone)
	if isFatal || (v.readErrors.Add(1) >= maxReadErrors && !v.passesProbe()) {
		v.fail(err)
	}
	return &DeviceError{Path: v.dev.Info().Path, Err: err}
}

// passesProbe reports whether the device works apart from some bad sectors: most test reads across it succeed.
func (v *volume) passesProbe() bool {
	buf := disk.AlignedBuffer(v.deviceBlockSize)
	readable := 0
	for i := range int64(probeReads) {
		if v.isFailed() {
			return false
		}
		sector := v.dev.Size() / probeReads * i / int64(v.deviceBlockSize)
		if v.dev.ReadAt(buf, sector*int64(v.deviceBlockSize)) == nil {
			readable++
		}
	}
	if readable <= probeReads/2 {
		return false
	}
	v.readSucceeded()
	return true
}

// DeviceError is the error of operations on records of a device that failed.
type DeviceError struct {
	Path string
	Err  error
}

// Error implements error.
func (e *DeviceError) Error() string { return fmt.Sprintf("storage: device %s: %v", e.Path, e.Err) }

// Retryable signals that another node may be able to serve the request.
func (e *DeviceError) Retryable() bool { return true }

// Unwrap returns the device's own error.
func (e *DeviceError) Unwrap() error { return e.Err }
