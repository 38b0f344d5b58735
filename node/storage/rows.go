package storage

import (
	"slices"
	"unsafe"
)

// Each partition has a list of rows with the index fields that its records have in common. One master
// writes a partition in each view, so the list has about one row for each view from which
// records remain. An entry refers to a row by number, and a row counts its references.
//
// When all numbers are in use, the fields of further entries go to a map. That is slower and takes
// more memory, but storing an entry never fails.

// sharedFields is the part of an entry that is kept in a row.
type sharedFields struct {
	node    uint64
	regime  uint32
	locHigh uint32
	// packedHighBits holds the high bits of the stamp (16), entry.dictionary (8) and the high bits of a compressed size (8). They
	// share a field because the compiler keeps only structs of up to four fields in registers.
	packedHighBits uint32
}

// sharedRow holds a sharedFields value and the number of entries that refer to it. The fields are repeated because
// embedding would add padding.
type sharedRow struct {
	node           uint64
	regime         uint32
	locHigh        uint32
	packedHighBits uint32
	refs           uint32 // 0: the row is free
}

const (
	rowSize     = int64(unsafe.Sizeof(sharedRow{}))
	overflowRow = rowMask // row number of entries whose fields are in Engine.rowOverflow
)

func (r *sharedRow) sharedFields() sharedFields {
	return sharedFields{r.node, r.regime, r.locHigh, r.packedHighBits}
}

func (e *Engine) sharedFieldsOf(en *entry) sharedFields {
	rest := uint32(en.stamp >> stampBits)
	if en.dictionary != noDictionary {
		rest |= uint32(en.dictionary)<<16 | en.size>>compressedSizeBits<<24
	}
	return sharedFields{en.node, en.regime, uint32(e.compactLoc(en.loc) >> locBits), rest}
}

func (s sharedFields) dictionary() dictionarySlot { return dictionarySlot(s.packedHighBits >> 16) }

// eachRowLocked calls fn for the shared fields of partition p, with the number of entries that have them.
func (e *Engine) eachRowLocked(p int, fn func(s sharedFields, entries uint32)) {
	for _, r := range e.shards[p].sharedRows {
		if r.refs > 0 {
			fn(r.sharedFields(), r.refs)
		}
	}
	for _, s := range e.rowOverflow[p] {
		fn(s, 1)
	}
}

// sharedFieldsLocked returns the shared fields of the entry with handle h, which refers to row.
func (e *Engine) sharedFieldsLocked(p, row int, h uint32) sharedFields {
	if row == overflowRow {
		return e.rowOverflow[p][h]
	}
	return e.shards[p].sharedRows[row].sharedFields()
}

// retainRowLocked adds a reference to the row with the shared fields of en, and returns its number.
func (e *Engine) retainRowLocked(en *entry) (row int) {
	p, s := en.digest.Partition(), e.sharedFieldsOf(en)
	sh := &e.shards[p]
	if row = sh.findRow(s); row == overflowRow {
		if e.rowOverflow[p] == nil {
			e.rowOverflow[p] = map[uint32]sharedFields{}
		}
		e.rowOverflow[p][en.handle] = s
		e.indexBytes.Add(rowSize)
		return row
	}
	if row == len(sh.sharedRows) {
		sh.sharedRows = append(sh.sharedRows, sharedRow{})
	}
	r := &sh.sharedRows[row]
	if r.refs == 0 {
		*r = sharedRow{s.node, s.regime, s.locHigh, s.packedHighBits, 0}
		e.indexBytes.Add(rowSize)
	}
	r.refs++
	sh.lastRow = uint16(row)
	return row
}

// findRow returns the number of the row that holds s. If no row does, it returns the first free row, or
// len(sh.sharedRows) if no row is free.
func (sh *shard) findRow(s sharedFields) int {
	if last := int(sh.lastRow); last < len(sh.sharedRows) && sh.sharedRows[last].sharedFields() == s {
		return last
	}
	free := len(sh.sharedRows)
	for i := range sh.sharedRows {
		if r := &sh.sharedRows[i]; r.sharedFields() == s {
			return i
		} else if r.refs == 0 {
			free = min(free, i)
		}
	}
	return free
}

// releaseRowLocked drops one reference to a row, on behalf of the entry with handle h.
func (e *Engine) releaseRowLocked(p, row int, h uint32) {
	if row == overflowRow {
		delete(e.rowOverflow[p], h)
		if len(e.rowOverflow[p]) == 0 {
			e.rowOverflow[p] = nil
		}
		e.indexBytes.Add(-rowSize)
		return
	}
	sh := &e.shards[p]
	sh.sharedRows[row].refs--
	if sh.sharedRows[row].refs > 0 {
		return
	}
	e.indexBytes.Add(-rowSize)
	for n := len(sh.sharedRows); n > 0 && sh.sharedRows[n-1].refs == 0; n-- {
		sh.sharedRows = sh.sharedRows[:n-1]
	}
}

// Regimes returns the regimes of the records and tombstones of partition p, in ascending order.
func (e *Engine) Regimes(p int) (list []uint32) {
	sh := &e.shards[p]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	e.eachRowLocked(p, func(s sharedFields, _ uint32) { list = append(list, s.regime) })
	slices.Sort(list)
	return slices.Compact(list)
}
