package storage

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"headroom/node/contention"
	"headroom/node/disk"
	"headroom/node/record"
	"headroom/node/timer"
)

// Background work consists of steps. Run calls them from each device's goroutines. A simulation calls them one at a
// time.

// flushInterval is how long a record may wait in a buffer before its flush begins.
const flushInterval = time.Second

// Run does the devices' background work until ctx is done, and returns when all of that work has stopped. If commit is
// set, it writes and syncs as soon as a record is stored; records that arrive meanwhile are synced together. If the
// engine has no devices, Run returns at once.
func (e *Engine) Run(ctx context.Context, commit bool) {
	var wg sync.WaitGroup
	for _, v := range e.volumes() {
		wg.Go(func() { e.runVolume(ctx, v, commit) })
	}
	wg.Wait()
}

func (e *Engine) runVolume(ctx context.Context, v *volume, commit bool) {
	contention.Label()
	v.mu.Lock()
	v.flushEachAppend = commit
	v.mu.Unlock()

	var wg sync.WaitGroup
	defer wg.Wait()
	for range numDefragWorkers {
		wg.Go(func() { e.runDefrag(ctx, v) })
	}
	if e.log.cfg.Grows {
		wg.Go(func() { v.runGrowth(ctx) })
	}
	if !commit {
		wg.Go(func() { e.runWrites(ctx, v) })
	}

	t := time.NewTicker(flushInterval)
	defer t.Stop()
	for ctx.Err() == nil {
		aged := false
		select {
		case <-ctx.Done():
			return
		case <-v.syncDue:
		case <-t.C:
			aged = true
		}

		if commit || aged || v.needsSync() {
			_ = v.flush(allAndSync) // on an error, flush marks the device failed and calls LogConfig.OnDeviceFailed
			signal(v.defragDue)     // the sync may have freed blocks
		}
	}
}

// runWrites writes full blocks to the device, even while a sync is in progress.
func (e *Engine) runWrites(ctx context.Context, v *volume) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-v.writeDue:
		}
		_ = v.flush(fullBuffersOnly) // flush handles an error by marking the device failed
		signal(v.defragDue)          // defragmentation may have been waiting for space in the write queue
	}
}

// numDefragWorkers is the number of blocks per device that are defragmented concurrently. While one block
// is read, the records of others are moved.
const numDefragWorkers = 3

// runDefrag defragments blocks, concurrently with the flushes.
func (e *Engine) runDefrag(ctx context.Context, v *volume) {
	contention.Label()
	var s *disk.Stream
	if d, ok := v.dev.(disk.Streamer); ok {
		s = d.Stream()
	}
	if s != nil {
		defer s.Close()
	}

	for {
		select {
		case <-ctx.Done():
			return
		case <-v.defragDue:
		}
		for ctx.Err() == nil && !v.writesBacklogged() && e.defragment(v, s) {
			signal(v.defragDue) // lets another goroutine take the next block
			if v.needsSync() {
				signal(v.syncDue)
			}
		}
	}
}

// writesBacklogged reports whether the write queue is at least half full, in which case defragmentation must wait.
func (v *volume) writesBacklogged() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return len(v.writeQueue)*v.writeBlockSize >= max(maxQueuedBytes/2, 2*v.writeBlockSize)
}

// Flush writes all buffers to their devices and syncs them. Afterwards all records
// that were put before the call survive a crash. The error is that of the first
// device that has failed or whose file system is full (ErrDeviceFull); the others are flushed regardless.
// Detached devices are skipped.
func (e *Engine) Flush() (err error) {
	for _, v := range e.volumes() {
		if !v.isDetached() {
			err = cmp.Or(err, v.flush(allAndSync))
		}
	}
	return err
}

// WriteFullBuffers writes full buffers only and does not sync.
func (e *Engine) WriteFullBuffers() {
	for _, v := range e.volumes() {
		_ = v.flush(fullBuffersOnly) // flush handles an error by marking the device failed
	}
}

// Defragment moves the live records out of at most one block per device. It
// reports whether it found a block to defragment.
func (e *Engine) Defragment() (did bool) {
	for _, v := range e.volumes() {
		did = e.defragment(v, nil) || did
	}
	return did
}

// defragment empties one block of a device. It reads through s, if s is not nil. It
// reports whether to continue with another block.
func (e *Engine) defragment(v *volume, s *disk.Stream) bool {
	n, seq, ok := v.takeDefragBlock()
	if !ok {
		return false
	}
	stuck, err := e.evacuateBlock(v, s, n, seq)
	if err != nil && v.passesProbe() { // there is a bad sector in the block
		stuck = e.evacuateBlockByRecord(v, n)
		err = nil
	}
	if err != nil {
		v.releaseDefragBlock(n, seq)
		var broken *DeviceError
		return !errors.As(err, &broken)
	}
	switch {
	case !v.hasRecordsToMove(n, seq): // the block is empty and has been freed
		return true
	case stuck: // there was no space for its records: try again later
		v.releaseDefragBlock(n, seq)
		return false
	}
	e.markCorruptInBlock(v, n) // the records that are left cannot be read
	return true
}

// evacuateBlock moves the live records out of a block. If possible, it reads only the parts with live records. It
// reports whether any record could not be moved for lack of space.
func (e *Engine) evacuateBlock(v *volume, s *disk.Stream, n uint32, seq uint64) (stuck bool, err error) {
	defer e.awaitDrops() // otherwise the caller would take dropped records for unreadable ones
	move := func(r *storedRecord, at int) {
		timer.Yield()
		if !e.moveRecord(v, r, makeLoc(v.slot, n, at)) {
			stuck = true
		}
	}

	if parts := v.liveRanges(n, seq); parts != nil {
		data, err := v.readRanges(s, n, parts)
		if err != nil {
			return false, err
		}
		for _, t := range parts {
			v.walkRange(data, t, v.checksumSeed(n, seq), move)
		}
		v.putBlock(data)
		if stuck || !v.hasRecordsToMove(n, seq) {
			return stuck, nil
		}
	}

	// There were no such parts, or they have not yielded every live record.
	data, err := v.readBlock(n)
	if err != nil {
		return false, err
	}
	walkBlock(data, e.log.setID, v.slot, n, v.deviceBlockSize, move)
	v.putBlock(data)
	return stuck, nil
}

// hasRecordsToMove reports whether a block that is being defragmented still has live records.
func (v *volume) hasRecordsToMove(n uint32, seq uint64) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	b := &v.blocks[n]
	return b.seq == seq && b.state == blockMoving
}

// evacuateBlockByRecord is like evacuateBlock for a block that cannot be read in full. It reads the records
// one at a time.
func (e *Engine) evacuateBlockByRecord(v *volume, n uint32) (stuck bool) {
	e.forEachRecordInBlock(v, n, func(x *movedRecord) {
		m, body, ok := e.getStored(&x.digest)
		if ok && (!m.Unreadable || x.size == 0) {
			stuck = !e.moveRecord(v, &storedRecord{digest: x.digest, body: body, compressed: x.compressed}, x.from) || stuck
		}
	})
	return stuck
}

// markCorruptInBlock marks as corrupt the records that the index locates in block n, but that cannot be read there.
func (e *Engine) markCorruptInBlock(v *volume, n uint32) {
	e.forEachRecordInBlock(v, n, func(x *movedRecord) { e.Get(&x.digest, nil) }) // Get marks it if the read fails
}

// movedRecord is a record that is being moved to another block.
type movedRecord struct {
	digest     record.Digest
	from       uint64 // its device location
	size       uint32
	compressed bool
}

// forEachRecordInBlock calls f for the records that the index has in block n.
func (e *Engine) forEachRecordInBlock(v *volume, n uint32, f func(x *movedRecord)) {
	for _, p := range e.log.partitionsOnDevice(int(v.slot)) {
		var list []movedRecord
		e.visitAll(p, func(en *entry) {
			if _, at, _ := splitLoc(e.deviceLoc(en.loc)); at == n {
				list = append(list, movedRecord{en.digest, e.deviceLoc(en.loc), en.size, en.dictionary != noDictionary})
			}
		})
		for i := range list {
			f(&list[i])
		}
	}
}

// readBlock returns a copy of a whole block. The caller gives it back with putBlock.
func (v *volume) readBlock(n uint32) ([]byte, error) {
	data := *v.log.takeBuffer(v.writeBlockSize)
	data = data[:v.writeBlockSize]
	return data, v.readPart(data, n, 0)
}

// readPart fills p with the bytes of block n from offset from on, out of its buffer or from the device.
func (v *volume) readPart(p []byte, n uint32, from int) error {
	v.mu.Lock()
	if b := v.buffersByBlock[n]; b != nil {
		v.copiesInFlight.Wait()
		filled := v.writeBlockSize
		if !b.closed {
			filled = b.off
		}
		copied := copy(p, b.data[min(from, filled):filled])
		clear(p[copied:])
		v.mu.Unlock()
		return nil
	}
	v.mu.Unlock()
	if err := v.dev.ReadAt(p, v.blockOffset(n)+int64(from)); err != nil {
		return v.readFailed(err)
	}
	v.readSucceeded()
	return nil
}

func (v *volume) putBlock(b []byte) { v.log.putBuffer(&b) }

// moveRecord copies a record to the end of the log, if the index still points to its old location loc. It reports false
// if there was no space.
func (e *Engine) moveRecord(v *volume, r *storedRecord, loc uint64) bool {
	var en entry
	sh, exists := e.lockAndLookup(&r.digest, &en)
	defer sh.mu.Unlock()

	// The copies of a partition that is moving to this device are live too.
	if m := e.log.moves[r.digest.Partition()]; m != nil && m.copies[r.digest].loc == loc {
		if exists {
			en.flags |= flagHasOlderVersion
			e.saveEntryLocked(&en)
		}
		return m.copyLocked(r, purposeDefrag) == nil
	}

	if !exists || e.deviceLoc(en.loc) != loc {
		return true
	}
	r.meta = en.meta()
	_, r.dropCount = e.log.homeVolume(r.digest.Partition())
	to, err := v.append(r, purposeDefrag)
	if err != nil {
		return false
	}
	if r.piece == storedHead {
		v.moveFragments(loc, to)
	}
	en.flags |= flagHasOlderVersion // the old location still holds the record too
	e.setDeviceLoc(&en, to)
	v.freeRecord(loc, uint32(len(r.body)))
	return true
}
