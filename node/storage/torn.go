package storage

import (
	"slices"

	"headroom/node/internal/planted"
)

// classifyCorruptRegions counts the torn and corrupt regions of a device, given its scanned blocks. It counts as
// corruption:
//   - a gap in a block that was completely durable, according to a later header or the device's crashList;
//   - the disappearance of such a block, which the next block's header refers to.
func (e *Engine) classifyCorruptRegions(v *volume, blocks map[uint32]scannedBlock) {
	recovery := &e.log.recovery
	vouchedBelow, newestSeq := findHeaderSeqs(blocks)
	if !recovery.Clean && v.previousEpoch > 0 {
		v.crashes.add(max(vouchedBelow[v.previousEpoch], v.previousEpoch<<epochShift))
	}
	isDurable := func(seq uint64) bool {
		epoch := seq >> epochShift
		return seq < max(vouchedBelow[epoch], v.crashes.durableBelow(epoch))
	}

	var corrupt, torn int
	for n, b := range blocks {
		wasDurable := isDurable(b.head.seq)
		badRegions := b.corruptRegions
		if wasDurable && !b.closed { // a completely durable block had a trailer
			badRegions = max(badRegions, 1)
		}

		// An interrupted reuse leaves new data behind the old header. No record is lost, because only a block without
		// live records is reused.
		looksCorrupt := wasDurable && badRegions > 0
		hasUnsyncedTrailer := b.laterSeq != 0 && !isDurable(b.laterSeq)
		if looksCorrupt && (hasUnsyncedTrailer || v.wasBeingOverwritten(n, b.head, newestSeq)) {
			torn++
			continue
		}

		// Reuse only raises a block's seq, so a lower one means that the device has lost the previous block.
		prevWasDurable := b.head.prevSeq != 0 && isDurable(b.head.prevSeq)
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

// findHeaderSeqs returns, for each epoch, the seq below which a header says that all blocks of the device were completely
// durable, and the highest seq of a header.
func findHeaderSeqs(blocks map[uint32]scannedBlock) (vouchedBelow, newestSeq map[uint64]uint64) {
	vouchedBelow, newestSeq = map[uint64]uint64{}, map[uint64]uint64{}
	for _, b := range blocks {
		epoch := b.head.seq >> epochShift
		vouchedBelow[epoch] = max(vouchedBelow[epoch], b.head.syncedBelowSeq)
		newestSeq[epoch] = max(newestSeq[epoch], b.head.seq)
	}
	return vouchedBelow, newestSeq
}

// wasBeingOverwritten reports whether a crash interrupted a reuse of block n before the new header reached
// the device. A record verifies only with the seq from that header, so each seq that the reuse could have had is tried.
// The candidates continue past newestSeq, because the latest blocks may all lack their headers.
func (v *volume) wasBeingOverwritten(n uint32, oldHeader blockHeader, newestSeq map[uint64]uint64) bool {
	data, err := v.readBlock(n)
	if err != nil {
		return false
	}
	defer v.putBlock(data)

	// A reuse beyond these limits is missed, and then counts as corruption, which is the safe mistake.
	const maxPending = 256 // more than the blocks of the default size that fit in maxQueuedBytes
	const maxTried = 4     // crashes; the block stays torn through later restarts, until it is reused

	crashes := v.crashes.crashes()
	return slices.ContainsFunc(crashes[max(len(crashes)-maxTried, 0):], func(firstUnsyncedSeq uint64) bool {
		numKnown := max(newestSeq[firstUnsyncedSeq>>epochShift], firstUnsyncedSeq) - firstUnsyncedSeq
		return firstUnsyncedSeq > oldHeader.seq && oldHeader.hasRecordOf(data, firstUnsyncedSeq, min(numKnown, maxPending)+maxPending)
	})
}
