package storage

import (
	"maps"
	"math"
	"slices"

	"headroom/node/internal/planted"
)

// classifyCorruptRegions counts the torn and corrupt regions of a device, given its scanned blocks. It counts as
// corruption:
//   - a gap in a block that was completely durable, according to a later header or the device's crashList;
//   - the disappearance of such a block, which the next block's header refers to.
func (e *Engine) classifyCorruptRegions(v *volume, blocks map[uint32]scannedBlock) {
	recovery := &e.log.recovery
	vouchedBelow, newestSeq := findHeaderSeqs(blocks, v.previousEpoch)
	if !recovery.Clean && v.previousEpoch > 0 {
		v.crashes.add(vouchedBelow[v.previousEpoch])
	}
	durableBelow := func(epoch uint64) uint64 { return max(vouchedBelow[epoch], v.crashes.durableBelow(epoch)) }
	isDurable := func(seq uint64) bool { return seq < durableBelow(seq>>epochShift) }

	unsynced := v.findUnsyncedSeqs(newestSeq, durableBelow)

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
		if looksCorrupt && (hasUnsyncedTrailer || v.wasBeingOverwritten(n, b.head, unsynced)) {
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
			crashedLater := slices.ContainsFunc(v.crashes.crashes(), func(seq uint64) bool { return seq > b.head.seq })
			if crashedLater && v.blocks[n].liveBytes == 0 { // a reuse may have left no whole record to prove it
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

// seqRange is the block seqs from first to last.
type seqRange struct{ first, last uint64 }

// findHeaderSeqs returns, for each epoch, the seq below which a header says that all blocks of the device were completely
// durable, and the highest known seq. lastEpoch counts even if no header names it, because it may have written other parts
// of blocks.
func findHeaderSeqs(blocks map[uint32]scannedBlock, lastEpoch uint64) (vouchedBelow, newestSeq map[uint64]uint64) {
	vouchedBelow = map[uint64]uint64{lastEpoch: lastEpoch << epochShift}
	newestSeq = maps.Clone(vouchedBelow)

	for _, b := range blocks {
		epoch := b.head.seq >> epochShift
		vouchedBelow[epoch] = max(vouchedBelow[epoch], b.head.syncedBelowSeq)
		newestSeq[epoch] = max(newestSeq[epoch], b.head.seq)
	}
	return vouchedBelow, newestSeq
}

// findUnsyncedSeqs returns the seqs of the last blocks of the latest epochs that may have ended in a crash. A torn block
// stays torn through later restarts, until it is reused.
func (v *volume) findUnsyncedSeqs(newestSeq map[uint64]uint64, durableBelow func(epoch uint64) uint64) []seqRange {
	var withHeader, withoutHeader []seqRange
	for _, epoch := range slices.Sorted(maps.Keys(newestSeq)) {
		if first := durableBelow(epoch); first != math.MaxUint64 {
			withHeader = append(withHeader, seqRange{first, max(first, newestSeq[epoch])})
		}
	}
	for _, first := range v.crashes.crashes() {
		if _, ok := newestSeq[first>>epochShift]; !ok {
			withoutHeader = append(withoutHeader, seqRange{first, first})
		}
	}

	// Each kind has its own limit, so that a crash loop, which writes nothing, displaces no epoch with headers. An earlier
	// reuse counts as corruption, which is the safe mistake.
	const maxEpochs = 4
	latest := func(list []seqRange) []seqRange { return list[max(len(list)-maxEpochs, 0):] }
	return slices.Concat(latest(withHeader), latest(withoutHeader))
}

// wasBeingOverwritten reports whether a crash interrupted a reuse of block n before the new header reached
// the device. A record verifies only with the seq from that header, so each seq that the reuse could have had is tried.
// The candidates continue past the end of each range, because the latest blocks may all lack their headers.
func (v *volume) wasBeingOverwritten(n uint32, oldHeader blockHeader, unsynced []seqRange) bool {
	data, err := v.readBlock(n)
	if err != nil {
		return false
	}
	defer v.putBlock(data)

	// A reuse beyond this limit is missed, and then counts as corruption, which is the safe mistake.
	const maxPending = 256 // more than the blocks of the default size that fit in maxQueuedBytes

	return slices.ContainsFunc(unsynced, func(r seqRange) bool {
		return r.first > oldHeader.seq && oldHeader.hasRecordOf(data, r.first, min(r.last-r.first, maxPending)+maxPending)
	})
}
