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
)

// Limits of a volume.
const (
	// maxQueue bounds the bytes of full buffers that wait for the device. Beyond it a
	// write is refused with ErrOverload.
	maxQueue = 64 << 20
	// The blocks flushed last stay in memory for reads: cacheBytes of them, but at most
	// one in cacheShare of the device's blocks.
	cacheBytes = 32 << 20
	cacheShare = 128
	// poolBytes of buffers are kept for the next blocks, as a new buffer costs the
	// time to clear it. A flush that had fallen behind gives many back at once.
	poolBytes = 16 << 20
	// Clients' writes leave deleteReserve+defragReserve free blocks alone, deletes
	// leave defragReserve. Defragmentation may take all. Each reserve is enough for
	// two buffers being filled and two being flushed.
	defragReserve = 4
	deleteReserve = 4
	minBlocks     = 16 // of a device
	slackMost     = 64 // see slack
	// A device is given up when errorsMost reads in a row have failed, and most of
	// probes places on it cannot be read either. One bad sector is a damaged record, not
	// a dead device.
	errorsMost = 3
	probes     = 8
)

// purpose tells why a record is appended. Each purpose fills blocks of its own, as
// records that defragmentation moves tend to live longer than new ones.
type purpose uint8

const (
	fromClients purpose = iota
	fromDefrag
	purposes
)

// Location of a record on a device: 1 | slot 7 bits | block 32 | unit 24.
const (
	locOnDevice  = 1 << 63
	locSlotShift = 56
	locUnitBits  = 24
)

func makeLoc(slot uint16, block uint32, off int) uint64 {
	return locOnDevice | uint64(slot)<<locSlotShift | uint64(block)<<locUnitBits | uint64(off/unit)
}

func splitLoc(loc uint64) (slot uint16, block uint32, off int) {
	return uint16(loc >> locSlotShift & 0x7f), uint32(loc >> locUnitBits), int(loc&(1<<locUnitBits-1)) * unit
}

// blockState is the state of a write block.
type blockState uint8

const (
	blockFree   blockState = iota // in volume.free
	blockOpen                     // its buffer is being filled or written
	blockUsed                     // written; may be defragmented
	blockVictim                   // waits for defragmentation
	blockMoving                   // its live records are being moved, or cannot be read
	blockLimbo                    // empty, but the newer versions of its records are not durable yet
)

type block struct {
	// seq is that of its filling; 0: never, or unreadable. It does not change while the index points
	// into the block, so a reader that holds the record's partition needs no other lock.
	seq   uint64
	live  uint32 // bytes of records that the index points to
	state blockState
	// sectors counts those records in each device block; nil: not counted.
	sectors []uint8
}

// buffer is a block in memory, that is being filled, written, or kept for reads.
type buffer struct {
	data    []byte
	block   uint32
	records int
	off     int // where the next record goes
	flushed int // bytes from the start that were written
	seed    uint32
	head    blockHead
	closed  bool
}

// limbo is an empty block that may be overwritten once all records appended up to
// ticket are durable. If the node crashed before that, it would need the old
// records.
type limbo struct {
	block  uint32
	ticket uint64
}

// volume is one device of a log.
type volume struct {
	log   *log
	slot  uint16
	dev   disk.Device
	size  int // bytes of a write block
	align int // bytes of a device block

	uptime time.Duration // the value that is durable on the device; belongs to Engine.AddUptime

	errors     atomic.Int32    // failed reads in a row
	unreadable atomic.Int32    // sectors that Open passed over
	hasFailed  atomic.Bool     // failed is not nil
	reads      atomic.Uint64   // VolumeStats.DeviceReads
	resident   []atomic.Uint64 // one bit for each block of inMemory
	copying    sync.WaitGroup  // see buffers.go; Add and Wait need mu
	badSectors sync.Map        // their offsets, so that each pass of a scan does not count them again

	mu       contention.Mutex // guards all below; taken after shard.mu, never while reading or writing the device
	blocks   []block
	free     []uint32 // first freed first
	hand     uint32   // where the search for a sparse block goes on
	waiting  []limbo
	victims  []uint32
	open     [purposes]*buffer
	queue    []*buffer
	unsynced []uint64 // seq of blocks that are written and not synced
	inMemory map[uint32]*buffer
	cached   []*buffer // first flushed first
	pool     [][]byte
	ticket   uint64 // counts appends
	durable  uint64 // all appends up to here survive a crash
	mark     uint64 // log.appended at the beginning of the last successful sync
	live     int64  // bytes of records that the index points to
	last     uint32 // block begun last
	lastSeq  uint64 // seq of that block
	eager    bool   // every append wants a flush
	writing  bool   // a flush is writing
	syncing  bool   // a flush is syncing
	wanted   int    // flushes of everything that wait for their turn
	full     bool   // the file system below has no room
	failed   error  // why the device was given up; nil: it works
	lost     bool   // the device failed, and its records are out of the index
	flushedC *sync.Cond
	wake     chan struct{} // capacity 1: there may be something to write
	due      chan struct{} // capacity 1: there may be something to sync
	sparse   chan struct{} // capacity 1: there may be something to defragment
	stats    VolumeStats
}

// VolumeStats counts what a device did since the engine was opened.
type VolumeStats struct {
	UserBytes   uint64 // of records appended by writes, as they lie in blocks
	MovedBytes  uint64 // of records moved by defragmentation
	Written     uint64 // bytes written to the device
	DeviceReads uint64
	Freed       uint64 // blocks defragmented, or found empty
	Overloads   uint64 // writes refused
	Corrupt     uint64 // records or places found damaged
}

func newVolume(l *log, slot int, dev disk.Device, writeBlock int) *volume {
	v := &volume{log: l, slot: uint16(slot), dev: dev, size: writeBlock, align: dev.BlockSize(), inMemory: map[uint32]*buffer{}, wake: make(chan struct{}, 1), due: make(chan struct{}, 1), sparse: make(chan struct{}, 1)}
	v.flushedC = sync.NewCond(&v.mu)
	v.blocks = make([]block, (dev.Size()-volumeHeader)/int64(writeBlock))
	v.resident = make([]atomic.Uint64, len(v.blocks)/64+1)
	return v
}

func (v *volume) base(block uint32) int64 { return volumeHeader + int64(block)*int64(v.size) }

// room is how many bytes of a block records may take.
func (v *volume) room() int { return v.size - 2*headerSize }

// nextBufferLocked closes the buffer being filled and begins another.
func (v *volume) nextBufferLocked(why purpose, tombstone bool) (*buffer, error) {
	reserve := 0
	if why == fromClients {
		reserve = defragReserve
		if !tombstone {
			reserve += deleteReserve
		}
	}
	switch {
	case why == fromClients && len(v.queue)*v.size >= max(maxQueue, 2*v.size):
		v.stats.Overloads++
		return nil, ErrOverload
	case v.full && why == fromClients && !tombstone:
		return nil, ErrDeviceFull
	case len(v.free) <= reserve && len(v.free)+len(v.waiting)+len(v.victims) > reserve,
		why == fromClients && !tombstone && len(v.free) <= reserve+v.slack() && v.sparseLocked():
		v.stats.Overloads++ // flushing and defragmenting will make room
		v.kick()
		return nil, ErrOverload
	case len(v.free) <= reserve:
		return nil, ErrDeviceFull
	}
	if b := v.open[why]; b != nil {
		v.closeLocked(b, why)
	}
	return v.beginLocked(why), nil
}

// When there is no room, blocks with up to sparseMost percent of live bytes are
// defragmented, too. That writes up to ten times as much as it frees.
const sparseMost = 90

// sparseLocked reports whether defragmentation can make room.
func (v *volume) sparseLocked() bool {
	used := len(v.blocks) - len(v.free) - len(v.waiting)
	return v.live*100 < int64(used)*int64(v.room())*sparseMost
}

// slack is how many free blocks, beside the reserves, clients leave alone while
// defragmentation can make room. So defragmentation can empty many blocks between two
// syncs. It is about a thirtieth of a small device.
func (v *volume) slack() int { return min(len(v.blocks)/32, slackMost) }

func (v *volume) beginLocked(why purpose) *buffer {
	n := v.free[0]
	v.free = v.free[1:]
	var data []byte
	if k := len(v.pool); k > 0 {
		data, v.pool = v.pool[k-1], v.pool[:k-1] // still has its old contents; append clears the gaps that it leaves
	} else {
		data = disk.Aligned(v.size)
	}
	b := &buffer{data: data, block: n, off: headerSize}
	b.head = blockHead{slot: v.slot, block: n, seq: v.log.nextSeq(), set: v.log.set}
	b.head.synced = v.oldestLocked(b.head.seq)
	b.head.prev, b.head.prevSeq = v.last, v.lastSeq
	v.last, v.lastSeq = n, b.head.seq
	b.head.put(data, blockMagic)
	b.seed = b.head.seed()
	v.blocks[n] = block{seq: b.head.seq, state: blockOpen, sectors: v.newSectors()}
	v.open[why] = b
	v.setInMemoryLocked(n, b)
	return b
}

// oldestLocked returns the seq of the oldest block that is not whole on the medium. If
// there is none, it returns the argument.
func (v *volume) oldestLocked(none uint64) uint64 {
	for _, b := range v.open {
		if b != nil {
			none = min(none, b.head.seq)
		}
	}
	for _, b := range v.queue {
		none = min(none, b.head.seq)
	}
	for _, s := range v.unsynced {
		none = min(none, s)
	}
	return none
}

// closeLocked ends a buffer and queues it for writing.
func (v *volume) closeLocked(b *buffer, why purpose) {
	end := b.head
	end.synced = uint64(b.off)
	clear(b.data[b.off : v.size-headerSize])
	end.put(b.data[v.size-headerSize:], endMagic)
	v.dropSectors(&v.blocks[b.block], b.records)
	b.closed, v.open[why] = true, nil
	v.queue = append(v.queue, b)
	v.kick()
}

// release takes a record out of the live ones, as the index does not point to it
// any more.
func (v *volume) release(loc uint64, size uint32) {
	_, n, off := splitLoc(loc)
	v.mu.Lock()
	defer v.mu.Unlock()
	span := uint32(recordSpan(int(size)))
	b := &v.blocks[n]
	v.countSectors(b, off, int(span), ^uint8(0))
	b.live -= span
	v.live -= int64(span)
	v.judgeLocked(n)
}

// judgeLocked frees a written block that is empty. It queues a block with fewer
// live bytes than the low-water mark for defragmentation.
func (v *volume) judgeLocked(n uint32) {
	b := &v.blocks[n]
	switch {
	case b.state != blockUsed && b.state != blockVictim && b.state != blockMoving:
	case b.live == 0:
		v.stats.Freed++
		b.state = blockLimbo // volume.victim passes over it if it is in victims
		v.waiting = append(v.waiting, limbo{block: n, ticket: v.ticket})
	case b.state == blockUsed && int(b.live)*100 < v.log.cfg.LowWater*v.room():
		b.state = blockVictim
		v.victims = append(v.victims, n)
		v.kick()
	}
}

// piece is a part of a buffer that a flush writes.
type piece struct {
	b        *buffer
	from, to int
}

// flush writes the full buffers to the device. With all, it also writes the buffers
// that are being filled, and syncs. Then all records appended before survive a
// crash. Other flushes may write while it syncs. After an error the device is given up;
// a full file system is no error.
func (v *volume) flush(all bool) error {
	v.mu.Lock()
	v.turnLocked(all)
	if v.failed != nil {
		v.mu.Unlock()
		return v.failed
	}
	v.copying.Wait()
	pieces, ticket := v.piecesLocked(all)
	mark := v.log.appended.Load()
	v.writing = true
	v.mu.Unlock()

	err := v.log.saveState() // must be stored before records with a new stored.drops
	if err == nil {
		err = v.write(pieces)
	}
	v.mu.Lock()
	v.writing = false
	v.flushedC.Broadcast()
	sync := all && err == nil && (ticket > v.durable || len(v.unsynced) > 0 || len(pieces) > 0)
	if err == nil {
		v.full = false
		v.writtenLocked(pieces)
	} else if errors.Is(err, syscall.ENOSPC) {
		v.full, err = true, nil
	}
	v.syncing = v.syncing || sync
	before := len(v.unsynced)
	v.mu.Unlock()
	if sync {
		err = v.sync(before, ticket, mark)
	}
	if err != nil {
		v.fail(err)
	}
	return err
}

// turnLocked waits until no other flush writes. A flush of everything also waits until
// none syncs. It goes before flushes that only write, or it might wait for ever.
func (v *volume) turnLocked(all bool) {
	if all {
		v.wanted++
	}
	for v.writing || all && v.syncing || !all && v.wanted > 0 && !v.syncing {
		v.flushedC.Wait()
	}
	if all {
		v.wanted--
	}
}

// sync makes the written records durable: the first blocks of unsynced, and all records
// appended up to ticket.
func (v *volume) sync(blocks int, ticket, mark uint64) error {
	err := v.dev.Sync()
	v.mu.Lock()
	v.syncing = false
	v.flushedC.Broadcast()
	if err == nil {
		err = v.failed // another goroutine has given the device up meanwhile
	}
	if err == nil {
		v.syncedLocked(blocks, ticket)
		v.mark = mark
	}
	v.mu.Unlock()
	if err == nil && v.log.cfg.MadeDurable != nil {
		v.log.cfg.MadeDurable()
	}
	return err
}

// piecesLocked lists the pieces to write. Afterwards a buffer is filled further
// from the next device block on, as a flushed device block is never written again.
func (v *volume) piecesLocked(all bool) ([]piece, uint64) {
	if all {
		for why, b := range v.open {
			if b == nil || b.off <= max(b.flushed, headerSize) {
				continue
			}
			to := (b.off + v.align - 1) / v.align * v.align
			if to > v.size-headerSize-recordHeader {
				v.closeLocked(b, purpose(why))
			} else {
				clear(b.data[b.off:to])
				b.off = to
			}
		}
	}
	var list []piece
	for _, b := range v.queue {
		list = append(list, piece{b, b.flushed, v.size})
	}
	if all {
		for _, b := range v.open {
			if b != nil && b.off > max(b.flushed, headerSize) {
				list = append(list, piece{b, b.flushed, b.off})
			}
		}
	}
	return list, v.ticket
}

// WritesAtOnce is how many pieces of a flush are under way to the device, so that
// the next is there when it has written one.
const WritesAtOnce = 4

// write writes pieces, in any order, several at a time.
func (v *volume) write(pieces []piece) error {
	return worst(v.atOnce(WritesAtOnce, len(pieces), func(i int) error {
		p := pieces[i]
		return v.dev.WriteAt(p.b.data[p.from:p.to], v.base(p.b.block)+int64(p.from))
	}))
}

// worst returns the worst of errs: one that gives the device up, else that of a
// full file system, else nil.
func worst(errs []error) (err error) {
	for _, e := range errs {
		if e != nil && (err == nil || errors.Is(err, syscall.ENOSPC)) {
			err = e
		}
	}
	return err
}

func (v *volume) writtenLocked(pieces []piece) {
	for _, p := range pieces {
		v.stats.Written += uint64(p.to - p.from)
		p.b.flushed = p.to
		if p.to != v.size {
			continue
		}
		v.queue = v.queue[1:] // pieces of closed buffers come first, in the queue's order
		v.unsynced = append(v.unsynced, p.b.head.seq)
		v.blocks[p.b.block].state = blockUsed
		v.cached = append(v.cached, p.b)
		v.judgeLocked(p.b.block)
	}
	for len(v.cached)*v.size > max(min(cacheBytes, len(v.blocks)*v.size/cacheShare), v.size) {
		v.evictLocked(v.cached[0])
		v.cached = v.cached[1:]
	}
}

func (v *volume) evictLocked(b *buffer) {
	if v.inMemory[b.block] == b {
		v.setInMemoryLocked(b.block, nil)
	}
	v.copying.Wait()
	if len(v.pool)*v.size < poolBytes {
		v.pool = append(v.pool, b.data)
	}
	b.data = nil
}

// syncedLocked notes that all records up to ticket are durable, and frees the
// blocks that waited for that.
func (v *volume) syncedLocked(blocks int, ticket uint64) {
	v.durable = ticket
	v.unsynced = slices.Delete(v.unsynced, 0, blocks)
	n := 0
	for n < len(v.waiting) && v.waiting[n].ticket <= ticket {
		b := v.waiting[n].block
		v.blocks[b].state = blockFree
		v.free = append(v.free, b)
		n++
	}
	v.waiting = v.waiting[n:]
}

// fail gives the device up. Nothing is written to it or acknowledged on it any
// more, even if it works again.
func (v *volume) fail(err error) {
	v.mu.Lock()
	first := v.failed == nil
	if first {
		v.failed = &DeviceError{Path: v.dev.Info().Path, Err: err}
		v.hasFailed.Store(true)
	}
	v.flushedC.Broadcast()
	v.mu.Unlock()
	if first && v.log.cfg.Failed != nil {
		v.log.cfg.Failed(int(v.slot), err)
	}
}

// left reports whether the device failed and its records are out of the index. Then
// there is nothing to flush.
func (v *volume) left() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.failed != nil && v.lost
}

// read reads a record from the device and verifies its checksum. The caller checks
// that it is the right record.
func (v *volume) read(loc uint64, size uint32, seq uint64, dst []byte) (r stored, body []byte, err error) {
	_, n, off := splitLoc(loc)
	from, to := v.aligned(off, int(size))
	buf := v.log.takeBuffer(to - from)
	part := (*buf)[:to-from]
	if err := v.dev.ReadAt(part, v.base(n)+int64(from)); err != nil {
		return r, dst, v.readFailed(err) // buf is not given back, as a device that hangs may still write into it
	}
	defer v.log.giveBuffer(buf)
	v.readWell()
	head := blockHead{slot: v.slot, block: n, seq: seq, set: v.log.set}
	if !r.parse(part, from, off, head.seed()) {
		return r, dst, errDamaged
	}
	return r, append(dst, r.body...), nil
}

// aligned is the part of a block to read for a record at off.
func (v *volume) aligned(off, size int) (from, to int) {
	from = off / v.align * v.align
	return from, min((off+recordSpan(size)+v.align-1)/v.align*v.align, v.size)
}

func (v *volume) readWell() {
	if v.errors.Load() != 0 {
		v.errors.Store(0)
	}
}

// readFailed counts a failed read and gives the device up after several in a
// row, unless it can be read elsewhere.
func (v *volume) readFailed(err error) error {
	if errors.Is(err, disk.ErrStuck) || errors.Is(err, disk.ErrGone) || v.errors.Add(1) >= errorsMost && !v.answers() {
		v.fail(err)
	}
	return &DeviceError{Path: v.dev.Info().Path, Err: err}
}

// answers reports whether the device works but for some places: most others that it is
// asked for can be read.
func (v *volume) answers() bool {
	buf, well := disk.Aligned(v.align), 0
	for i := range int64(probes) {
		if v.broken() {
			return false
		}
		if v.dev.ReadAt(buf, v.dev.Size()/probes*i/int64(v.align)*int64(v.align)) == nil {
			well++
		}
	}
	if well <= probes/2 {
		return false
	}
	v.readWell()
	return true
}

// DeviceError is the error of operations on records of a device that failed.
type DeviceError struct {
	Path string
	Err  error
}

// Error implements error.
func (e *DeviceError) Error() string { return fmt.Sprintf("storage: device %s: %v", e.Path, e.Err) }

// Retryable tells that another node may answer.
func (e *DeviceError) Retryable() bool { return true }

// Unwrap returns the device's own error.
func (e *DeviceError) Unwrap() error { return e.Err }
