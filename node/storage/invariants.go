package storage

import (
	"errors"
	"fmt"

	"headroom/node/cluster"
	"headroom/node/internal/invariants"
	"headroom/node/record"
)

// This file defines what a valid index is. The loader checks the references of a saved index in all builds, so those checks
// assume nothing about the memory that they read. With package invariants enabled, it checks everything, as does each change.

// maxWidths holds the bits that the values of each column can need. The width of colRow includes up to 7 spare bits.
// Entries of these widths fit into maxEntrySize, so no page can outgrow an entryBuffer when its frame is widened.
var maxWidths = [numColumns]uint8{
	colPosition: 32, colMillis: 48, colTTL: 33, colSize: 32, colGeneration: 16, colDigestHead: 24, colCounter: 16,
	colLoc: 56, colSizeFraction: 8, colFlags: 8, colRow: 32 + 7,
}

// checkHeader returns an error unless the page's entries can be decoded within its segments.
func (pg *page) checkHeader() error {
	totalBits := 0
	for c, width := range pg.widths {
		if width > maxWidths[c] {
			return fmt.Errorf("column %d has %d bits", c, width)
		}
		if c < numBases && pg.bases[c]>>maxWidths[c] != 0 {
			return fmt.Errorf("column %d has the base %d", c, pg.bases[c])
		}
		totalBits += int(width)
	}

	switch {
	case totalBits != 8*(int(pg.entrySize)-digestTailSize):
		return fmt.Errorf("entries of %d bytes have columns of %d bits", pg.entrySize, totalBits)
	case pg.count == 0 || pg.count > pg.capacity || int(pg.capacity) > maxPageEntries:
		return fmt.Errorf("%d entries with a capacity of %d", pg.count, pg.capacity)
	case pg.segmentsFor(int(pg.count)) > maxSegments:
		return fmt.Errorf("the entries need %d segments", pg.segmentsFor(int(pg.count)))
	case pg.bases[colPosition] != ScanPosition(&pg.low):
		return errors.New("the positions do not count from the start of the range")
	case bytesOf(&pg.bounds.HasObsolete)[0] > 1:
		return errors.New("a boolean is neither true nor false")
	}
	return nil
}

// checkReferencesLocked returns an error if using partition p could lead outside a page, the directory, the rows or the
// blocks of a device. It runs at every warm start, so it decodes only the columns that refer to something.
func (e *Engine) checkReferencesLocked(p int) error {
	const usualRows = 32 // up to this many need no allocation
	sh := &e.shards[p]
	rowRefs := make([]uint32, usualRows)
	if len(sh.sharedRows) > usualRows {
		rowRefs = make([]uint32, len(sh.sharedRows))
	}

	var entries int64
	for n, ref := range sh.pages {
		err := e.checkPlaceLocked(sh, n)
		if err == nil {
			err = e.countRowReferences(e.pageAt(ref), sh.sharedRows, rowRefs)
		}
		if err != nil {
			return fmt.Errorf("partition %d, page %d: %w", p, n, err)
		}
		entries += int64(e.pageAt(ref).count)
	}

	if entries != sh.numEntries {
		return fmt.Errorf("partition %d: the counters have %d entries, but the pages have %d", p, sh.numEntries, entries)
	}
	for i, row := range sh.sharedRows {
		if row.refs != rowRefs[i] {
			return fmt.Errorf("partition %d: row %d counts %d references, but has %d", p, i, row.refs, rowRefs[i])
		}
	}
	return nil
}

// checkPlaceLocked checks the header of page n, and its place in the directory.
func (e *Engine) checkPlaceLocked(sh *shard, n int) error {
	pg := e.pageAt(sh.pages[n])
	switch {
	case sh.pages[n] != pageRef{position: pg.low.Place(), handle: pg.segments[0]}:
		return errors.New("the directory disagrees with the header")
	case n == 0 && pg.low != record.Digest{}:
		return errors.New("the range does not begin with the lowest digest")
	case n > 0 && !pg.beginsAfter(&e.pageAt(sh.pages[n-1]).low):
		return errors.New("the page is out of order")
	}
	return pg.checkHeader()
}

// countRowReferences counts the entries of a page by row. It returns an error if a row or a location does not exist.
func (e *Engine) countRowReferences(pg *page, rows []sharedRow, rowRefs []uint32) error {
	var starts [numColumns]uint // the first bit of each column
	for c := 1; c < numColumns; c++ {
		starts[c] = starts[c-1] + uint(pg.widths[c-1])
	}
	read := func(encoded *byte, c int) uint64 {
		return *wordAt(encoded, starts[c]) >> (starts[c] % 8) & masks[pg.widths[c]]
	}

	e.prefetchSegments(pg)
	var buf entryBuffer
	for i := range int(pg.count) {
		encoded := &e.encodedEntry(pg, i, &buf)[0]
		row := read(encoded, colRow)
		if row >= uint64(len(rows)) || rows[row].refs == 0 {
			return fmt.Errorf("entry %d: row %d is not in use", i, row)
		}
		rowRefs[row]++

		loc, size := e.expandLoc(read(encoded, colLoc), rows[row].device), pg.bases[colSize]+read(encoded, colSize)
		if err := e.checkLocation(loc, uint32(size)); err != nil {
			return fmt.Errorf("entry %d: %w", i, err)
		}
	}
	return nil
}

// entryTotals is the state of a partition that follows from its entries.
type entryTotals struct {
	counters partitionCounters
	hashes   [SubBuckets]uint64
}

// checkEntriesLocked checks the entries of page n in partition p, whose references are valid, and adds them to totals.
func (e *Engine) checkEntriesLocked(p, n int, totals *entryTotals) error {
	sh := &e.shards[p]
	pg := e.pageAt(sh.pages[n])

	var next *page // nil for the last page
	if n+1 < len(sh.pages) {
		next = e.pageAt(sh.pages[n+1])
	}

	bounds := pg.bounds
	var seen digestSet
	var en entry
	for i := range int(pg.count) {
		if err := e.loadCheckedEntryLocked(p, pg, i, &en); err != nil {
			return fmt.Errorf("entry %d: %w", i, err)
		}

		belongsToLaterPage := next != nil && !next.beginsAfter(&en.digest)
		if pg.beginsAfter(&en.digest) || belongsToLaterPage {
			return fmt.Errorf("entry %d is outside the range", i)
		}
		if !seen.add(&en.digest, pg.tags()[i]) {
			return fmt.Errorf("entry %d is a duplicate", i)
		}

		bounds.includeEntry(&en)
		totals.counters.numEntries++
		totals.counters.add(&en, added)
		totals.hashes[subBucket(&en.digest)] ^= Fingerprint(&en.digest, en.version())
	}

	if bounds != pg.bounds {
		return errors.New("an entry is outside the bounds")
	}
	return nil
}

// beginsAfter reports whether d precedes the page's range. The positions nearly always decide that.
func (pg *page) beginsAfter(d *record.Digest) bool {
	return d.Place() <= pg.low.Place() && compareDigests(*d, pg.low) < 0
}

// digestSet holds the digests of one page. Digests with the same tag form a linked list. A link is an index into
// digests plus one, so that zero can end the list.
type digestSet struct {
	digests [maxPageEntries]record.Digest
	older   [maxPageEntries]uint16 // for each digest, the link to the previous one with its tag
	newest  [256]uint16            // for each tag, the link to its latest digest
	count   uint16
}

// add adds a digest, and reports whether it is new.
func (s *digestSet) add(d *record.Digest, tag byte) bool {
	for link := s.newest[tag]; link != 0; link = s.older[link-1] {
		if s.digests[link-1] == *d {
			return false
		}
	}

	s.digests[s.count] = *d
	s.older[s.count] = s.newest[tag]
	s.count++
	s.newest[tag] = s.count
	return true
}

// loadCheckedEntryLocked is like loadEntryLocked, but returns an error if a column has an impossible value.
func (e *Engine) loadCheckedEntryLocked(p int, pg *page, i int, en *entry) error {
	var pk packedEntry
	e.readEntry(pg, i, &pk)
	for c := range numBases {
		if pk.columns[c]>>maxWidths[c] != 0 {
			return fmt.Errorf("column %d has the value %d", c, pk.columns[c])
		}
	}
	if pk.columns[colDigestHead] >= 1<<24/cluster.Partitions {
		return errors.New("the digest is too long")
	}

	e.unpack(&pk, e.shards[p].sharedRows, en)
	en.digest = pk.digest(p)
	return nil
}

// checkLocation returns an error unless a body that is not in memory, or its head, lies within a write block.
func (e *Engine) checkLocation(loc uint64, size uint32) error {
	if !e.GetMayBlock() {
		return nil
	}

	slot, block, offset := splitLoc(loc)
	if loc&locOnDevice == 0 || int(slot) >= len(e.log.volumes) || e.log.volumes[slot] == nil {
		return fmt.Errorf("location %#x is on no device", loc)
	}
	v := e.log.volumes[slot]
	if int(block) >= len(v.blocks) || size > record.MaxSize || offset+v.recordSpan(size) > v.writeBlockSize {
		return fmt.Errorf("%d bytes at location %#x are in no block", size, loc)
	}
	return nil
}

// checkPartitionLocked checks all pages of partition p, and that its counters, rows and hashes describe their entries.
func (e *Engine) checkPartitionLocked(p int) error {
	if err := e.checkReferencesLocked(p); err != nil {
		return err
	}

	sh := &e.shards[p]
	var totals entryTotals
	for n := range sh.pages {
		if err := e.checkEntriesLocked(p, n, &totals); err != nil {
			return fmt.Errorf("partition %d, page %d: %w", p, n, err)
		}
	}

	if totals.counters != sh.partitionCounters {
		return fmt.Errorf("partition %d: the counters are %+v, but the entries add up to %+v", p, sh.partitionCounters, totals.counters)
	}
	if len(sh.pages) > 0 && totals.hashes != e.bucketHashes[p] { // reading the hashes of an empty partition would map them
		return fmt.Errorf("partition %d: the bucket hashes differ from those of the entries", p)
	}
	return nil
}

// assertStoredLocked asserts that a lookup finds en as it was just stored, in a page whose header is valid and covers it.
func (e *Engine) assertStoredLocked(en *entry) {
	if !invariants.Enabled {
		return
	}

	sh := &e.shards[en.digest.Partition()]
	pg := e.pageAt(sh.pages[e.findPageLocked(sh, &en.digest)])
	if err := pg.checkHeader(); err != nil {
		panic("storage: invariant: " + err.Error())
	}

	bounds := pg.bounds
	bounds.includeEntry(en)
	if bounds != pg.bounds {
		panic(fmt.Sprintf("storage: invariant: %+v is outside the bounds of its page", *en))
	}

	var found entry
	exists := e.lookupLocked(sh, &en.digest, &found)
	found.page, found.number = en.page, en.number
	if !exists || found != *en {
		panic(fmt.Sprintf("storage: invariant: %+v was stored, but a lookup finds %+v", *en, found))
	}
}

// assertRemovedLocked asserts that a lookup does not find a digest that was just removed.
func (e *Engine) assertRemovedLocked(d *record.Digest) {
	if invariants.Enabled && e.lookupLocked(&e.shards[d.Partition()], d, new(entry)) {
		panic(fmt.Sprintf("storage: invariant: %x was removed, but a lookup finds it", *d))
	}
}

// maxEntriesAlwaysChecked is the size up to which a whole partition is checked after every change. A larger one of n
// entries is checked after every n/2 changes, so that the cost of a change does not grow with it.
const maxEntriesAlwaysChecked = 16

// assertPartitionLocked asserts that partition p is valid after a complete change.
func (e *Engine) assertPartitionLocked(p int) {
	if !invariants.Enabled {
		return
	}

	sh := &e.shards[p]
	sh.uncheckedChanges++
	if sh.numEntries > maxEntriesAlwaysChecked && sh.uncheckedChanges < sh.numEntries/2 {
		return
	}

	sh.uncheckedChanges = 0
	if err := e.checkPartitionLocked(p); err != nil {
		panic("storage: invariant: " + err.Error())
	}
}
