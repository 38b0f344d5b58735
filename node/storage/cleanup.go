package storage

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/record"
)

// cleanupBatchPartitions is the number of partitions that CleanIndex visits between two calls of its callback rest.
const cleanupBatchPartitions = 64

// CleanIndex is the index cleanup. It removes the entries that Remove had to keep because
// a device might hold an older version of the record. Without the entry, a restart after a crash would bring that
// version back. CleanIndex marks these entries, reads every block, and removes the entries for which it found no older
// version. While NeedsCleanup is true, it also overwrites the blocks that hold older versions, and so removes all such
// entries.
//
// CleanIndex calls rest between its steps, so that the caller can pause it, and stops if rest returns false. It reports
// whether it has finished.
func (e *Engine) CleanIndex(rest func() bool) bool {
	if e.obsoleteCount.Load() == 0 { // there is no reason to read the devices
		return e.Flush() == nil
	}

	_ = e.Flush() // puts all older versions into blocks, which are read below
	if !e.forEachObsolete(e.markIfObsolete, rest) {
		return false
	}
	for _, v := range e.volumes() {
		v.mu.Lock()
		blocks := len(v.blocks) // blocks that are added later get no older versions
		v.mu.Unlock()
		for n := range blocks {
			if !e.unmarkEntriesWithOlderVersion(v, uint32(n)) || !rest() {
				return false
			}
		}
	}
	// Flush first: the overwritten blocks must be durable before the blocks that hold the removed tombstones are
	// reused.
	return e.Flush() == nil && e.forEachObsolete(e.removeIfMarked, rest)
}

// NeedsCleanup reports whether the obsolete entries that wait for CleanIndex take more space than is free. Rewriting a
// device is expensive, but at that point the rewrite at least doubles the free space.
func (e *Engine) NeedsCleanup() bool { return e.TombstonePressure(e.obsoleteCount.Load()) > 1 }

// forEachObsolete calls fn, without a lock, for the entries that await removal. It returns false if rest has stopped it.
func (e *Engine) forEachObsolete(fn func(*record.Digest), rest func() bool) bool {
	for p := range cluster.Partitions {
		e.forEachObsoleteIn(p, fn)
		if (p+1)%cleanupBatchPartitions == 0 && !rest() {
			return false
		}
	}
	return true
}

func (e *Engine) forEachObsoleteIn(p int, fn func(*record.Digest)) {
	hasObsolete := func(b *Bounds) bool { return b.HasObsolete }
	var obsolete []record.Digest
	for c, done := Cursor(0), false; !done; obsolete = obsolete[:0] {
		c, done = e.searchEntries(p, c, hasObsolete, func(en *entry) {
			if en.isObsolete() {
				obsolete = append(obsolete, en.digest)
			}
		})
		for i := range obsolete {
			fn(&obsolete[i])
		}
	}
}

func (e *Engine) markIfObsolete(d *record.Digest) {
	var en entry
	sh, _ := e.lockAndLookup(d, &en) // en has no flags if the entry is gone
	defer sh.mu.Unlock()
	if en.isObsolete() {
		en.flags |= flagNoOlderFound
		e.saveEntryLocked(&en)
	}
}

func (e *Engine) removeIfMarked(d *record.Digest) {
	var en entry
	sh, _ := e.lockAndLookup(d, &en) // en has no flags if the entry is gone

	// The new device of a partition that is moving may have older versions, which CleanIndex has ignored.
	removable := en.flags&flagNoOlderFound != 0 && e.log.moves[d.Partition()] == nil
	if removable {
		en.flags &^= flagNoOlderFound | flagHasOlderVersion
		e.saveEntryLocked(&en)
	}
	sh.mu.Unlock()

	if removable {
		e.Remove(d, en.version())
	}
}

// unmarkEntriesWithOlderVersion keeps CleanIndex from removing the entries whose records have an older version in block
// n, by unmarking them. It may overwrite the block instead. It reports false if the block cannot be read, and so
// might hold such a version.
func (e *Engine) unmarkEntriesWithOlderVersion(v *volume, n uint32) bool {
	v.mu.Lock()
	seq := v.blocks[n].seq
	none := seq == 0 || (v.detached && v.liveBytes == 0) // the block is unused, or no entry refers to the device
	v.mu.Unlock()
	if none {
		return true
	}

	data, err := v.readBlock(n)
	if err != nil {
		return false
	}
	defer v.putBlock(data)

	// visitHiding visits the marked entries that hide an older version in the block. Without the entry, that version could
	// return after a crash.
	visitHiding := func(fn func(en *entry)) {
		walkBlock(data, e.log.setID, v.slot, n, v.deviceBlockSize, func(r *storedRecord, _ int) {
			var en entry
			sh, exists := e.lockAndLookup(&r.digest, &en)
			defer sh.mu.Unlock()
			if exists && en.flags&flagNoOlderFound != 0 && e.log.isCurrent(v, r) && en.supersedes(r) {
				fn(&en)
			}
		})
	}

	found := false
	visitHiding(func(*entry) { found = true })
	if !found {
		return true
	}

	// Overwriting the block costs device writes, so it is done only if the entries must go.
	if e.NeedsCleanup() && e.overwriteBlock(v, n, seq) {
		return true
	}
	visitHiding(func(en *entry) {
		en.flags &^= flagNoOlderFound
		e.saveEntryLocked(en)
	})
	return true
}

// supersedes reports whether r is an older version of the entry's record, or the record that WriteTombstone or RemoveDurably has replaced.
func (en *entry) supersedes(r *storedRecord) bool {
	deletesRecord := en.isTombstone() && !r.meta.Tombstone
	return en.version().Newer(r.meta.Version) || deletesRecord
}

// overwriteBlock moves the live records out of block n, and queues an empty block in its place. It reports whether the
// contents with the given seq will be gone after the next flush.
func (e *Engine) overwriteBlock(v *volume, n uint32, seq uint64) bool {
	v.mu.Lock()
	for why, b := range v.openBuffers {
		if b != nil && b.block == n {
			v.closeBufferLocked(b, appendPurpose(why))
		}
	}
	v.mu.Unlock()
	_ = v.flush(fullBuffersOnly) // after any error, the block does not become free

	v.mu.Lock()
	b := &v.blocks[n]
	used := b.seq == seq && (b.state == blockUsed || b.state == blockMoving)
	if used {
		b.state = blockMoving
	}
	v.appendSeq++ // makes the next flush sync, which frees the block
	v.mu.Unlock()
	if used {
		_, _ = e.evacuateBlock(v, nil, n, seq)
		v.releaseDefragBlock(n, seq) // in case it still has live records
	}
	_ = v.flush(allAndSync)

	v.mu.Lock()
	defer v.mu.Unlock()

	// queueBlockLocked takes the first free block, so move block n to the front.
	if i := slices.Index(v.freeBlocks, n); i >= 0 {
		v.freeBlocks[0], v.freeBlocks[i] = n, v.freeBlocks[0]
		v.queueBlockLocked(0)
	}
	return v.blocks[n].seq != seq
}
