package storage

import "headroom/node/internal/planted"

// classifyCorruptRegions counts the torn and corrupt regions of a device, given its scanned blocks. It counts as
// corruption:
//   - a gap in a block that was completely durable, according to a later header;
//   - the disappearance of such a block, which the next block's header refers to.
func (e *Engine) classifyCorruptRegions(v *volume, blocks map[uint32]scannedBlock) {
	recovery := &e.log.recovery
	durableBelow, newestSeq := e.log.findDurableSeqs(blocks)
	firstUnsyncedSeq := durableBelow[newestSeq>>epochShift]

	var corrupt, torn int
	for n, b := range blocks {
		limit := durableBelow[b.head.seq>>epochShift]
		wasDurable := b.head.seq < limit
		badRegions := b.corruptRegions
		if wasDurable && !b.closed { // a completely durable block had a trailer
			badRegions = max(badRegions, 1)
		}

		// An interrupted reuse leaves new data behind the old header. No record is lost, because only a block without
		// live records is reused.
		looksCorrupt := wasDurable && badRegions > 0
		if looksCorrupt && (b.overwritten || v.wasBeingOverwritten(n, b.head, firstUnsyncedSeq, newestSeq)) {
			torn++
			continue
		}

		// Reuse only raises a block's seq, so a lower one means that the device has lost the previous block.
		prevWasDurable := b.head.prevSeq != 0 && b.head.prevSeq < limit
		if prevWasDurable && v.blocks[b.head.prevBlock].seq < b.head.prevSeq {
			corrupt++
		}

		if planted.Is(planted.TornWriteIsCorruption) || wasDurable {
			corrupt += badRegions
			if !recovery.Clean && v.blocks[n].liveBytes == 0 { // a reuse may have left no whole record to prove it
				recovery.MaybeTornRegions += badRegions
			}
		} else {
			torn += badRegions
		}
	}

	recovery.TornRegions += torn
	recovery.CorruptRegions += corrupt
	v.stats.Corrupt += uint64(corrupt)

	// The digests in a corrupt region are unknown, so any partition of the device may have lost a record.
	if corrupt > 0 {
		recovery.SuspectPartitions = append(recovery.SuspectPartitions, e.log.partitionsOnDevice(int(v.slot))...)
	}
}

// findDurableSeqs returns, for each epoch, the seq below which all blocks of a device were completely durable. Each
// epoch has its own limit, because blocks torn by an earlier crash stay torn. It also returns the highest known seq.
func (l *log) findDurableSeqs(blocks map[uint32]scannedBlock) (durableBelow map[uint64]uint64, newestSeq uint64) {
	// The last epoch counts even if no header names it, because it may have written other parts of blocks.
	newestSeq = l.epoch << epochShift
	durableBelow = map[uint64]uint64{l.epoch: newestSeq}

	for _, b := range blocks {
		epoch := b.head.seq >> epochShift
		durableBelow[epoch] = max(durableBelow[epoch], b.head.syncedBelowSeq)
		newestSeq = max(newestSeq, b.head.seq)
	}

	if l.recovery.Clean { // the shutdown closed and synced every block
		durableBelow[l.epoch] = ^uint64(0)
	}
	return durableBelow, newestSeq
}

// wasBeingOverwritten reports whether the last crash interrupted a reuse of block n before the new header reached
// the device. A record verifies only with the seq from that header, so each seq that the reuse could have had is tried.
// The candidates continue past newestSeq, because the latest blocks may all lack their headers.
func (v *volume) wasBeingOverwritten(n uint32, oldHeader blockHeader, firstUnsyncedSeq, newestSeq uint64) bool {
	data, err := v.readBlock(n)
	if err != nil {
		return false
	}
	defer v.putBlock(data)

	// A reuse beyond this limit is missed, and then counts as corruption, which is the safe mistake.
	const maxPending = 256 // more than the blocks of the default size that fit in maxQueuedBytes
	numCandidates := min(newestSeq-firstUnsyncedSeq, maxPending) + maxPending
	return oldHeader.hasRecordOf(data, firstUnsyncedSeq, numCandidates)
}
