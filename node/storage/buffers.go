package storage

// Records are copied into and out of a volume's buffers without the volume's lock, so that many
// cores can use one device. A copy is counted in volume.copiesInFlight while the lock is still held. Code
// that reads a whole buffer, or reuses one, takes the lock and then waits for the copies.

// append puts a record at the end of the log. Errors are ErrDeviceFull, ErrOverload and a DeviceError.
func (v *volume) append(r *storedRecord, why appendPurpose) (loc uint64, err error) {
	if v.isInPieces(uint32(len(r.body))) {
		return v.appendPieces(r, why)
	}

	v.mu.Lock()
	b, at, err := v.reserveLocked(storedRecordSize(len(r.body)), why, r.meta.Tombstone)
	v.mu.Unlock()
	if err != nil {
		return 0, err
	}
	defer v.copiesInFlight.Done()
	r.encode(b.data, at, b.checksumSeed)
	return makeLoc(v.slot, b.block, at), nil
}

// reserveLocked reserves need bytes for a record in a write buffer, and returns the buffer and the offset. The caller copies
// the record there and calls v.copiesInFlight.Done.
func (v *volume) reserveLocked(need int, why appendPurpose, tombstone bool) (b *buffer, at int, err error) {
	if v.failure != nil {
		return nil, 0, v.failure
	}

	b = v.openBuffers[why]
	if b == nil || v.recordOffset(b.off, need)+need > v.writeBlockSize-blockHeaderSize {
		if b, err = v.rotateBufferLocked(why, tombstone); err != nil {
			return nil, 0, err
		}
	}
	at = v.recordOffset(b.off, need)
	clear(b.data[b.off:at])
	b.off = at + need

	v.countAppendedLocked(b.block, need, why)
	v.countSectors(&v.blocks[b.block], at, need, recordAdded)
	b.records++
	v.appendSeq++
	v.log.numAppended.Add(1)
	if v.flushEachAppend {
		signal(v.syncDue)
	}

	v.copiesInFlight.Add(1)
	return b, at, nil
}

// countAppendedLocked counts bytes that were appended to block n.
func (v *volume) countAppendedLocked(n uint32, bytes int, why appendPurpose) {
	v.blocks[n].liveBytes += uint32(bytes)
	v.liveBytes += int64(bytes)
	if why == purposeDefrag {
		v.stats.MovedBytes += uint64(bytes)
	} else {
		v.stats.UserBytes += uint64(bytes)
		v.unflushed.addWriteLocked(v.log.cfg.Now)
	}
}

// Padding that aligns a record with a device block is at most 1/maxPaddingDivisor of the record's length.
const maxPaddingDivisor = 16

// recordOffset returns the offset for a record of need bytes in a block that is filled up to off. That is off, or the start
// of the next device block if the record then spans one device block fewer. A record of just under 4 KiB is thus read
// from one device block instead of two.
func (v *volume) recordOffset(off, need int) int {
	aligned := v.alignUp(off)
	fits := aligned+need <= v.writeBlockSize-blockHeaderSize
	if !fits || (aligned-off)*maxPaddingDivisor > need {
		return off
	}

	unalignedSpan := v.alignUp(off+need) - v.alignDown(off)
	if unalignedSpan > v.alignUp(need) {
		return aligned
	}
	return off
}

// copyBufferedBody appends a record's body to dst if its block is in memory, and it has one piece. The caller holds the
// lock of the record's partition, so the block stays in use.
func (v *volume) copyBufferedBody(l *locatedRecord, dst []byte) (body []byte, ok bool) {
	_, n, off := splitLoc(l.loc)
	if !v.isInMemory(n) || v.isInPieces(l.size) { // most reads of a large device end here, without the lock
		return dst, false
	}
	v.mu.Lock()
	b := v.buffersByBlock[n]
	if b == nil {
		v.mu.Unlock()
		return dst, false
	}
	stored := b.data[off+recordHeaderSize:][:l.size]
	v.copiesInFlight.Add(1)
	v.mu.Unlock()
	defer v.copiesInFlight.Done()
	body, err := l.dictionary.appendOriginal(dst, stored)
	return body, err == nil
}

// isInMemory reports whether block n has a buffer.
func (v *volume) isInMemory(n uint32) bool { return v.inMemoryBits[n/64].Load()&(1<<(n%64)) != 0 }

// setInMemoryLocked records b as the buffer of block n. A nil b means that the block has no buffer.
func (v *volume) setInMemoryLocked(n uint32, b *buffer) {
	if b == nil {
		delete(v.buffersByBlock, n)
		v.inMemoryBits[n/64].And(^(1 << (n % 64)))
	} else {
		v.buffersByBlock[n] = b
		v.inMemoryBits[n/64].Or(1 << (n % 64))
	}
}
