package storage

import (
	"errors"
	"slices"
	"time"

	"headroom/node/record"
)

// maxReadAttempts limits how often a read restarts because defragmentation has moved the record.
const maxReadAttempts = 8

// GetCached is like Get, for a read on behalf of a client. It uses and fills the read cache, and shares one device
// read with concurrent calls for the same record.
func (e *Engine) GetCached(d *record.Digest, dst []byte) (m record.Meta, body []byte, ok bool) {
	if !e.GetMayBlock() {
		return e.Get(d, dst)
	}
	m, body, ok, _ = e.getFromLog(d, dst, readDevice|readCached)
	return m, body, ok
}

// NeedsDeviceRead reports whether GetNonblocking would not be ready. It copies no body.
func (e *Engine) NeedsDeviceRead(d *record.Digest) bool {
	if !e.GetMayBlock() {
		return false
	}
	var en entry
	sh, exists := e.lockAndLookup(d, &en)
	defer sh.mu.Unlock()
	if !exists {
		return false
	}

	var l locatedRecord
	v := e.describeLocked(&en, &l)
	if v == nil {
		return false
	}
	_, block, _ := splitLoc(l.loc)
	isBuffered := v.isInMemory(block) && !v.isInPieces(l.size)
	return !isBuffered && !(e.usesCache(v, readCached) && e.readCache.contains(d, l.logPlace))
}

// GetNonblocking is like GetCached, but never waits for a device. If the record would have to be read from one, ready
// is false, and only m and ok are set.
func (e *Engine) GetNonblocking(d *record.Digest, dst []byte) (m record.Meta, body []byte, ok, ready bool) {
	if !e.GetMayBlock() {
		m, body, ok = e.Get(d, dst)
		return m, body, ok, true
	}
	return e.getFromLog(d, dst, readCached)
}

// OnDevices reports whether the engine has devices.
func (e *Engine) OnDevices() bool { return e.log != nil }

// GetMayBlock reports whether Get may wait for a device.
func (e *Engine) GetMayBlock() bool { return e.log != nil && !e.log.cfg.InMemory }

// readMode is a set of flags that select how a body is read.
type readMode uint8

const (
	readDevice readMode = 1 << iota // read from the device if necessary
	readCached                      // use the read cache, and offer it what the device returns
	readStored                      // do not expand a compressed body; must not be combined with readCached

	readBuffered readMode = 0 // only from the write buffers
)

// usesCache reports whether a read from v goes through the read cache. The cache must not hide that a device has failed.
func (e *Engine) usesCache(v *volume, mode readMode) bool {
	return mode&readCached != 0 && e.readCache != nil && !v.isFailed()
}

// getStored is like Get, but returns the body as it is stored.
func (e *Engine) getStored(d *record.Digest) (m record.Meta, body []byte, ok bool) {
	if e.GetMayBlock() {
		m, body, ok, _ = e.getFromLog(d, nil, readDevice|readStored)
		return m, body, ok
	}
	var en entry
	sh, exists := e.lockAndLookup(d, &en)
	defer sh.mu.Unlock()
	if !exists {
		return m, nil, false
	}
	e.readMeta(&en, &m)
	return m, slices.Clone(e.body(&en)), true
}

// getFromLog finds a record in the buffers or reads it from its device. It holds no lock during the read, and verifies
// afterwards that it read the right record.
func (e *Engine) getFromLog(d *record.Digest, dst []byte, mode readMode) (m record.Meta, body []byte, ok, ready bool) {
	var failedLoc uint64 // location of the last read that failed or did not verify
	for range maxReadAttempts {
		located, found := e.locate(d, dst, mode)
		if !found || located.bodyReady {
			return located.meta, located.body, found, true
		}
		if mode&readDevice == 0 {
			return located.meta, dst, true, false
		}

		v := e.log.volumes[located.slot()]
		body, err := e.readBody(d, &located, dst, mode)
		if _, ok := errors.AsType[*DeviceError](err); ok {
			// A second error at one location may be a bad sector. The probe distinguishes that from a failed device.
			deviceFailed := v.isFailed() || (located.loc == failedLoc && !v.passesProbe())
			if deviceFailed {
				located.meta.Unreadable = true
				return located.meta, dst, true, true
			}
		}
		if err == nil {
			return located.meta, body, true, true
		}

		if located.loc == failedLoc { // the index still has the same location, so the record did not move
			return e.markCorrupt(d, located), dst, true, true
		}
		failedLoc = located.loc
	}

	// The record moved between all attempts. It is unreadable for now, unless it is in a buffer.
	located, found := e.locate(d, dst, readBuffered)
	located.meta.Unreadable = found && !located.bodyReady
	return located.meta, located.body, found, true
}

// readBody appends the body of a located record from its device to dst. It fails if it finds anything but that record.
func (e *Engine) readBody(d *record.Digest, l *locatedRecord, dst []byte, mode readMode) ([]byte, error) {
	v := e.log.volumes[l.slot()]
	read := func() ([]byte, error) {
		v.reads.Add(1)
		r, body, err := v.read(l, dst)
		if err == nil && (r.digest != *d || r.meta.Version != l.meta.Version) {
			err = errCorrupt
		}
		return body, err
	}

	if e.usesCache(v, mode) {
		return e.readCache.load(d, l.logPlace, dst, read)
	}
	return read()
}

// locatedRecord is a copy of a record's index entry, with its body if that is in memory.
type locatedRecord struct {
	logPlace
	meta       record.Meta
	size       uint32      // bytes of the body as it is stored
	dictionary *dictionary // expands the body; nil if the body is returned as it is stored
	body       []byte
	bodyReady  bool // body is set, or there is none to read
}

func (l *locatedRecord) slot() int {
	slot, _, _ := splitLoc(l.loc)
	return int(slot)
}

// locate looks up a record, and appends its body to dst if the body is in memory.
func (e *Engine) locate(d *record.Digest, dst []byte, mode readMode) (l locatedRecord, found bool) {
	var en entry
	sh, exists := e.lockAndLookup(d, &en)
	defer sh.mu.Unlock()
	if !exists {
		return locatedRecord{body: dst}, false
	}

	v := e.describeLocked(&en, &l)
	if v == nil {
		l.body, l.bodyReady = dst, true
		return l, true
	}
	if mode&readStored == 0 {
		l.dictionary = e.compressor.dictionaryAt(en.dictionary)
	}

	// A recent record may still be in a write buffer, and then needs no device read.
	l.body, l.bodyReady = v.copyBufferedBody(&l, dst)
	switch {
	case l.bodyReady:
	case e.usesCache(v, mode):
		l.body, l.bodyReady = e.readCache.get(d, l.logPlace, dst)
	case mode&readDevice != 0 && v.isFailed():
		l.meta.Unreadable = true
		l.bodyReady = true
	}
	return l, true
}

// describeLocked copies the metadata, the size and the place of an entry to l. It returns the device that has the
// body, or nil if there is no body to read.
func (e *Engine) describeLocked(en *entry, l *locatedRecord) *volume {
	e.readMeta(en, &l.meta)
	l.loc = en.loc
	l.size = en.size
	if en.size == 0 || l.meta.Unreadable {
		return nil
	}

	slot, block, _ := splitLoc(en.loc)
	v := e.log.volumes[slot]
	l.seq = v.blocks[block].seq
	return v
}

// markCorrupt marks a record that failed verification twice at the same location. The record stays in the index with
// the version that record.Version.Damaged returns.
func (e *Engine) markCorrupt(d *record.Digest, l locatedRecord) record.Meta {
	var en entry
	sh, exists := e.lockAndLookup(d, &en)
	isUnchanged := exists && en.loc == l.loc // the record may have been replaced or moved since the read
	isFirstReport := isUnchanged && !en.isCorrupt()
	if isFirstReport {
		e.markCorruptLocked(&en, encoding{}) // the entry must not keep a dictionary in use
	}
	if isUnchanged {
		e.readMeta(&en, &l.meta)
	}
	sh.mu.Unlock()

	if isFirstReport {
		v := e.log.volumes[l.slot()]
		v.mu.Lock()
		v.stats.Corrupt++
		v.mu.Unlock()
		if e.log.cfg.OnRecordCorrupt != nil {
			e.log.cfg.OnRecordCorrupt(*d)
		}
	}

	l.meta.Unreadable = true
	return l.meta
}

// markCorruptLocked marks the version of an entry as damaged, and sets its encoding to enc.
func (e *Engine) markCorruptLocked(en *entry, enc encoding) {
	e.countEntryLocked(en.digest.Partition(), en, subtracted)
	en.setVersion(en.version().Damaged())
	en.encoding = enc
	e.saveEntryLocked(en)
	e.countEntryLocked(en.digest.Partition(), en, added)
}

// LogPosition returns the current position in the log: the number of records appended to devices so far. All records
// stored before the call survive a crash once DurablePosition has reached the result.
func (e *Engine) LogPosition() uint64 {
	if e.log == nil {
		return 0
	}
	return e.log.numAppended.Load()
}

// DurablePosition returns the LogPosition up to which all records are durable on all working devices. Without
// devices, it returns the greatest value, so that no caller waits.
func (e *Engine) DurablePosition() uint64 { return e.DurablePositionOf(AllDevices) }

// AllDevices stands for the slots of all devices.
const AllDevices = -1

// DeviceToAwait returns the slot of the device that makes the records of partition p durable, if they were stored before the
// call. While partitions move, a record needs both its old and its new device, and the result is AllDevices.
func (e *Engine) DeviceToAwait(p int) int {
	if e.log == nil || e.log.isMoving.Load() {
		return AllDevices
	}
	if v, _ := e.log.homeVolume(p); v != nil && !e.log.isMoving.Load() {
		return int(v.slot)
	}
	return AllDevices
}

// DurablePositionOf is like DurablePosition, but covers only the records on the device in the given slot.
func (e *Engine) DurablePositionOf(slot int) uint64 {
	if e.log == nil {
		return ^uint64(0)
	}
	volumes := e.log.presentVolumes
	if slot != AllDevices {
		volumes = e.log.volumes[slot : slot+1]
	}

	mark := e.log.numAppended.Load()
	for _, v := range volumes {
		v.mu.Lock()
		if !v.detached && v.durableAppendSeq < v.appendSeq { // a failed device limits the mark until it is detached
			mark = min(mark, v.appendedAtSync)
		}
		v.mu.Unlock()
	}
	return mark
}

// ScanMeta calls fn for about max records of partition p, starting at c. Unlike Scan, it omits the bodies
// and reads no device.
func (e *Engine) ScanMeta(p int, c Cursor, max int, fn func(d *record.Digest, m *record.Meta)) (next Cursor, done bool) {
	return e.visitEntries(p, c, max, func(en *entry, m *record.Meta) { fn(&en.digest, m) })
}

// shouldStopWrites reports whether the device of partition p is too full for client writes. Writes from other nodes succeed
// as long as there is any free space, because their master has already accepted them.
func (l *log) shouldStopWrites(p int) bool {
	v, _ := l.homeVolume(p)
	if v == nil {
		return false // the following call of append reports the missing device
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.writesStoppedLocked()
}

func (v *volume) writesStoppedLocked() bool {
	totalBytes := int64(len(v.blocks)) * int64(v.blockCapacity())
	return v.fileSystemFull || (!v.canGrowLocked() && v.usedLocked()*100 > totalBytes*int64(v.log.cfg.StopWritesPct))
}

// outOfBlocksLocked reports whether only the reserved blocks are free, and defragmentation cannot free more. On a
// small device, that can happen before the usage reaches StopWritesPct.
func (v *volume) outOfBlocksLocked() bool {
	return len(v.freeBlocks)+len(v.pendingFree) <= reservedBlocks && !v.canDefragLocked() && !v.canGrowLocked()
}

// DeviceStats describes one device.
type DeviceStats struct {
	VolumeStats
	Slot         int
	Err          error // why the device was marked failed; nil if it works
	StopWrites   bool
	CannotGrow   bool  // the log has to grow, and its file system has no space
	UsedBytes    int64 // bytes of live records, and of blocks that large records leave partly empty
	SizeBytes    int64
	FreeBlocks   int // blocks that are free, or will be after the next sync
	Blocks       int
	QueuedBlocks int           // blocks waiting to be written
	Unflushed    time.Duration // the age of the oldest write that is not durable, or zero
}

// Devices describes the engine's devices. It returns nil for a memory-only engine.
func (e *Engine) Devices() []DeviceStats {
	if e.log == nil {
		return nil
	}
	var list []DeviceStats
	for i, v := range e.log.volumes {
		if v == nil {
			list = append(list, DeviceStats{Slot: i, Err: errDeviceMissing})
			continue
		}
		v.mu.Lock()
		v.stats.DeviceReads = v.reads.Load()
		list = append(list, DeviceStats{
			VolumeStats:  v.stats,
			Slot:         i,
			Err:          v.failure,
			StopWrites:   v.writesStoppedLocked() || v.outOfBlocksLocked(),
			CannotGrow:   v.growthFailed,
			UsedBytes:    v.usedLocked(),
			SizeBytes:    v.dev.Size(),
			FreeBlocks:   len(v.freeBlocks) + len(v.pendingFree),
			Blocks:       len(v.blocks),
			QueuedBlocks: len(v.writeQueue),
			Unflushed:    max(e.log.cfg.Now().Sub(v.unflushed.since()), 0),
		})
		v.mu.Unlock()
	}
	return list
}

var errDeviceMissing = errors.New("storage: the device was missing at startup")
