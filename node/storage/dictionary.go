package storage

import (
	"slices"
	"unsafe"
)

// Each partition has a dictionary of the index fields that its records have in common. One master
// writes a partition in each view, so the dictionary has about one row for each view from which
// records remain. An entry refers to a row by number, and a row counts its references.
//
// When all numbers are in use, the fields of further entries go to a map. That is slower and takes
// more memory, but storing an entry never fails.

// sharedFields is the part of an entry that is kept in the dictionary.
type sharedFields struct {
	node      uint64
	regime    uint32
	locHigh   uint32
	stampHigh uint16
}

// dictRow holds a sharedFields value and the number of entries that refer to it. The fields are repeated because
// embedding would add padding.
type dictRow struct {
	node      uint64
	regime    uint32
	locHigh   uint32
	stampHigh uint16
	refs      uint32 // 0: the row is free
}

const (
	rowSize     = int64(unsafe.Sizeof(dictRow{}))
	overflowRow = rowMask // row number of entries whose fields are in Engine.overflow
)

func (r *dictRow) shared() sharedFields {
	return sharedFields{r.node, r.regime, r.locHigh, r.stampHigh}
}

func (e *Engine) sharedOf(en *entry) sharedFields {
	return sharedFields{en.node, en.regime, uint32(e.compactLoc(en.loc) >> locBits), uint16(en.stamp >> stampBits)}
}

// sharedLocked returns the shared fields of the entry with handle h, which refers to row.
func (e *Engine) sharedLocked(p, row int, h uint32) sharedFields {
	if row == overflowRow {
		return e.overflow[p][h]
	}
	return e.shards[p].rows[row].shared()
}

// retainLocked adds a reference to the row with the shared fields of en, and returns its number.
func (e *Engine) retainLocked(en *entry) (row int) {
	p, s := en.digest.Partition(), e.sharedOf(en)
	sh := &e.shards[p]
	if row = sh.findRow(s); row == overflowRow {
		if e.overflow[p] == nil {
			e.overflow[p] = map[uint32]sharedFields{}
		}
		e.overflow[p][en.handle] = s
		e.indexBytes.Add(rowSize)
		return row
	}
	if row == len(sh.rows) {
		sh.rows = append(sh.rows, dictRow{})
	}
	r := &sh.rows[row]
	if r.refs == 0 {
		*r = dictRow{s.node, s.regime, s.locHigh, s.stampHigh, 0}
		e.indexBytes.Add(rowSize)
	}
	r.refs++
	sh.lastRow = uint16(row)
	return row
}

// findRow returns the row that holds s, or else the first free one, or else len(sh.rows).
func (sh *shard) findRow(s sharedFields) int {
	if last := int(sh.lastRow); last < len(sh.rows) && sh.rows[last].shared() == s {
		return last
	}
	free := len(sh.rows)
	for i := range sh.rows {
		if r := &sh.rows[i]; r.shared() == s {
			return i
		} else if r.refs == 0 {
			free = min(free, i)
		}
	}
	return free
}

// releaseLocked removes the reference of the entry with handle h to its row.
func (e *Engine) releaseLocked(p, row int, h uint32) {
	if row == overflowRow {
		delete(e.overflow[p], h)
		if len(e.overflow[p]) == 0 {
			e.overflow[p] = nil
		}
		e.indexBytes.Add(-rowSize)
		return
	}
	sh := &e.shards[p]
	sh.rows[row].refs--
	if sh.rows[row].refs > 0 {
		return
	}
	e.indexBytes.Add(-rowSize)
	for n := len(sh.rows); n > 0 && sh.rows[n-1].refs == 0; n-- {
		sh.rows = sh.rows[:n-1]
	}
}

// Regimes returns the regimes of the records and tombstones of partition p, in ascending order.
func (e *Engine) Regimes(p int) (list []uint32) {
	sh := &e.shards[p]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for i := range sh.rows {
		if r := &sh.rows[i]; r.refs > 0 {
			list = append(list, r.regime)
		}
	}
	for _, s := range e.overflow[p] {
		list = append(list, s.regime)
	}
	slices.Sort(list)
	return slices.Compact(list)
}
