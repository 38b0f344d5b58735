package storage

import "headroom/node/sizing"

// A device is defragmented on demand: only while it has fewer free blocks than its target. The later a block is
// defragmented, the fewer of its records are still live and must be written again. All space beyond the live records
// and the target therefore holds dead records.
//
// The target is up to 138 blocks, plus a quarter of the space below 70 % fill. Defragmentation copies the live
// records of a block to a write block of its own, and frees the old block once the copies are durable.
//
// These are the levels of free blocks on a device of 100,000 blocks that is half full:
//
//	5,113  freeBlockTargetLocked: defragmentation runs, unless clients keep the write queue half full
//	  104  background work stops yielding to requests
//	   72  clients' writes are rejected as busy, which leaves the device to defragmentation
//	    4  deletes are rejected too

const (
	// Client writes leave deleteReserveBlocks+defragReserveBlocks blocks free, and deletes leave
	// defragReserveBlocks. Defragmentation may use all blocks. Each reserve is enough for two buffers being
	// filled and two being flushed.
	defragReserveBlocks = 4
	deleteReserveBlocks = 4
	reservedBlocks      = defragReserveBlocks + deleteReserveBlocks
	maxSlackBlocks      = 64 // limit on the extra blocks kept free for defragmentation; see slackBlocks

	// Blocks with up to maxSparsePct percent of live bytes are defragmented. That writes up to ten times as much as it
	// frees. If the mean block is fuller than that, the device is full, and the limit is cheapSparsePct.
	maxSparsePct   = 90
	cheapSparsePct = 50

	// maxSparseSearch limits the blocks that chooseDefragBlockLocked examines.
	maxSparseSearch = 1024
)

// slackBlocks returns the number of blocks, beyond the reserves, that client writes leave free while defragmentation can
// free more. It lets defragmentation empty many blocks between two syncs. It is about 3% of a small device.
func (v *volume) slackBlocks() int { return min(len(v.blocks)/32, maxSlackBlocks) }

// freeBlockTargetLocked returns the number of free blocks up to which defragmentation runs.
func (v *volume) freeBlockTargetLocked() int {
	// This is above the level at which admitLocked rejects client writes, so that defragmentation starts first.
	minimum := reservedBlocks + 2 + 2*v.slackBlocks()

	usable := float64(len(v.blocks) - minimum)
	fill := float64(v.liveBytes+v.tailBytes) / (usable * float64(v.blockCapacity()))
	return minimum + v.maxFragments + int(usable*sizing.BurstFreeShare(fill))
}

// canDefragLocked reports whether defragmentation can keep freeing blocks.
func (v *volume) canDefragLocked() bool {
	used := len(v.blocks) - len(v.freeBlocks) - len(v.pendingFree)
	return (v.liveBytes+v.tailBytes)*100 < int64(used)*int64(v.blockCapacity())*maxSparsePct
}

// canFreeForFragmentsLocked reports whether defragmentation can free enough blocks for a record with that many fragments.
// It cannot free the buffers being filled, and the head may need a block too.
func (v *volume) canFreeForFragmentsLocked(fragments int) bool {
	remaining := len(v.blocks) - reservedBlocks - v.slackBlocks() - int(numPurposes) - fragments - 1
	return (v.liveBytes+v.tailBytes)*100 <= int64(remaining)*int64(v.blockCapacity())*maxSparsePct
}

// needsSync reports whether a sync is needed to free blocks: few are free, and some are waiting for a sync. While
// more than the reserves are free, it lets half of the blocks that clients may use accumulate, so that syncs are rare.
func (v *volume) needsSync() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.freeBlocks) <= reservedBlocks+v.maxFragments {
		return len(v.pendingFree) > 0
	}
	target := v.freeBlockTargetLocked()
	forClients := target - reservedBlocks - v.slackBlocks()
	return len(v.freeBlocks) <= target && 2*len(v.pendingFree) >= forClients
}

// takeDefragBlock marks a block as being defragmented, if the device needs free blocks. The block is freed
// when it becomes empty.
func (v *volume) takeDefragBlock() (n uint32, seq uint64, ok bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	needsBlocks := len(v.freeBlocks)+len(v.pendingFree) <= v.freeBlockTargetLocked()
	if v.failure != nil || (!needsBlocks && !v.log.cfg.EagerDefrag) {
		return 0, 0, false
	}

	limitPct := cheapSparsePct
	if needsBlocks && v.canDefragLocked() {
		limitPct = maxSparsePct
	}
	if n, ok = v.chooseDefragBlockLocked(uint32(v.blockCapacity() * limitPct / 100)); !ok {
		return 0, 0, false
	}
	v.blocks[n].state = blockMoving
	return n, v.blocks[n].seq, true
}

// chooseDefragBlockLocked returns the block that is most worth defragmenting, among those with fewer than limit bytes
// in use. On a large device it examines another sample each time. The sample spans the device, because neighboring
// blocks are often alike.
//
// A block's score is the bytes that it frees per byte moved, times its age (after Rosenblum and Ousterhout's
// cost-benefit policy). Under uniform writes, that selects the sparsest block. Under skewed writes, a young block is
// still emptying by itself, whereas an old one would hold its dead records for long. The age is capped at one pass over
// the devices, so that age alone never selects a nearly full block.
func (v *volume) chooseDefragBlockLocked(limit uint32) (best uint32, ok bool) {
	stride := (len(v.blocks) + maxSparseSearch - 1) / maxSparseSearch
	v.sparseSearchStart = (v.sparseSearchStart + 1) % stride
	nextSeq := v.log.seq.Load() + 1
	maxAge := uint64(len(v.blocks) * len(v.log.presentVolumes)) // all devices count in one seq

	bestScore := -1.0
	for n := v.sparseSearchStart; n < len(v.blocks); n += stride {
		b := &v.blocks[n]
		inUse := b.liveBytes + b.tailBytes()
		if b.state != blockUsed || inUse >= limit {
			continue
		}

		freed := float64(v.blockCapacity() - int(inUse))
		age := float64(min(nextSeq-b.seq, maxAge))
		if score := freed / float64(b.liveBytes) * age; score > bestScore {
			best, bestScore = uint32(n), score
		}
	}
	return best, bestScore >= 0
}

// releaseDefragBlock lets a later search find a block that could not be emptied.
func (v *volume) releaseDefragBlock(n uint32, seq uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if b := &v.blocks[n]; b.seq == seq && b.state == blockMoving {
		b.state = blockUsed
	}
}

// reclaimIfEmptyLocked lets a written block without live records become free with the next sync.
func (v *volume) reclaimIfEmptyLocked(n uint32) {
	b := &v.blocks[n]
	isWritten := b.state == blockUsed || b.state == blockMoving
	if !isWritten || b.liveBytes > 0 {
		return
	}
	v.stats.FreedBlocks++
	v.tailBytes -= int64(b.tailBytes())
	b.state = blockPendingFree
	v.pendingFree = append(v.pendingFree, pendingFree{block: n, appendSeq: v.appendSeq})
}
