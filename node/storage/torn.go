package storage

import (
	"maps"
	"slices"

	"headroom/node/internal/planted"
)

// classifyCorruptRegions counts the torn and corrupt regions of a device, given its scanned blocks. It counts as
// corruption:
//   - a gap in a block that was completely durable, according to a later header;
//   - the disappearance of such a block, which the next block's header refers to.
func (e *Engine) classifyCorruptRegions(v *volume, blocks map[uint32]scannedBlock) {
	recovery := &e.log.recovery
	durableBelow, newestSeq := e.log.findDurableSeqs(blocks)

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
		if looksCorrupt && (b.overwritten || v.wasBeingOverwritten(n, b.head, durableBelow, newestSeq)) {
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
// epoch has its own limit, because blocks torn by an earlier crash stay torn. It also returns the highest known seq
// of each epoch.
func (l *log) findDurableSeqs(blocks map[uint32]scannedBlock) (durableBelow, newestSeq map[uint64]uint64) {
	// The last epoch counts even if no header names it, because it may have written other parts of blocks.
	durableBelow = map[uint64]uint64{l.epoch: l.epoch << epochShift}
	newestSeq = maps.Clone(durableBelow)

	for _, b := range blocks {
		epoch := b.head.seq >> epochShift
		durableBelow[epoch] = max(durableBelow[epoch], b.head.syncedBelowSeq)
		newestSeq[epoch] = max(newestSeq[epoch], b.head.seq)
	}

	if l.recovery.Clean { // the shutdown closed and synced every block
		durableBelow[l.epoch] = ^uint64(0)
	}
	return durableBelow, newestSeq
}

// wasBeingOverwritten reports whether a crash interrupted a reuse of block n before the new header reached
// the device. A record verifies only with the seq from that header, so each seq that the reuse could have had is tried.
// The candidates continue past newestSeq, because the latest blocks may all lack their headers.
func (v *volume) wasBeingOverwritten(n uint32, oldHeader blockHeader, durableBelow, newestSeq map[uint64]uint64) bool {
	data, err := v.readBlock(n)
	if err != nil {
		return false
	}
	defer v.putBlock(data)

	// A reuse beyond these limits is missed, and then counts as corruption, which is the safe mistake.
	const maxPending = 256 // more than the blocks of the default size that fit in maxQueuedBytes
	const maxEpochs = 4    // the block stays torn through later restarts, until it is reused

	epochs := slices.Sorted(maps.Keys(newestSeq))
	return slices.ContainsFunc(epochs[max(len(epochs)-maxEpochs, 0):], func(epoch uint64) bool {
		firstUnsyncedSeq := durableBelow[epoch]
		if endedCleanly := firstUnsyncedSeq == ^uint64(0); endedCleanly || firstUnsyncedSeq <= oldHeader.seq {
			return false
		}
		return oldHeader.hasRecordOf(data, firstUnsyncedSeq, min(newestSeq[epoch]-firstUnsyncedSeq, maxPending)+maxPending)
	})
}
