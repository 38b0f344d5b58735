package storage

import (
	"headroom/node/hlc"
	"headroom/node/record"
	"headroom/node/timer"
)

// The LRU eviction policy marks the records that clients have read since their last write. A mark takes no space,
// because it shares the bit of flagTombstone. A tombstone has no body, so in a packed entry with a body, the bit
// means a mark. Marks are never stored.
const packedUseMark = flagTombstone

func (pk *packedEntry) isUsed() bool {
	return pk.columns[colFlags]&packedUseMark != 0 && pk.columns[colSize] > 0
}

// MarkUsed marks a record until its next write. It ignores a record that is missing or has no body.
func (e *Engine) MarkUsed(d *record.Digest) {
	var en entry
	sh, exists := e.lockAndLookup(d, &en)
	defer sh.mu.Unlock()
	if exists && !en.isUsed {
		en.isUsed = true
		sh.mayHaveMarks = true
		e.saveEntryLocked(&en)
	}
}

// UseFilter selects the records for SearchUsed.
type UseFilter struct {
	WrittenBefore hlc.Stamp
	// MarksLostIn is a regime before which marks may have been lost, or zero. A renewal of an earlier regime counts
	// as marked. A renewal is a rewrite that has saved a record from eviction.
	MarksLostIn uint32
}

// SearchUsed is like Search, for the marked records that f selects. It appends them to dst.
func (e *Engine) SearchUsed(p int, c Cursor, f UseFilter, dst []record.Digest) (_ []record.Digest, next Cursor, done bool) {
	timer.Yield()
	mayHaveSome := func(b *Bounds) bool {
		mayHaveMarks := e.shards[p].mayHaveMarks || f.MarksLostIn != 0
		return mayHaveMarks && b.Oldest < f.WrittenBefore
	}
	next, done = e.searchEntries(p, c, mayHaveSome, func(en *entry) {
		written := en.version().Written()
		countsAsUsed := en.isUsed || (written.IsRenewal() && en.regime < f.MarksLostIn)
		if countsAsUsed && written < f.WrittenBefore {
			dst = append(dst, en.digest)
		}
	})
	return dst, next, done
}

// clearMarksLocked removes the marks of a partition whose pages are about to be stored; see packedUseMark.
func (e *Engine) clearMarksLocked(sh *shard) {
	if !sh.mayHaveMarks {
		return
	}

	var pk packedEntry
	var buf entryBuffer
	for _, ref := range sh.pages {
		pg := e.pageAt(ref)
		for i := range int(pg.count) {
			e.readEntry(pg, i, &pk)
			if pk.isUsed() {
				pk.columns[colFlags] &^= packedUseMark
				e.writeEntry(pg, i, pk.tag, pg.encode(&pk, &buf))
			}
		}
	}
}
