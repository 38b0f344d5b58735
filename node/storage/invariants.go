package storage

import (
	"errors"
	"fmt"

	"headroom/node/cluster"
	"headroom/node/internal/invariants"
	"headroom/node/record"
)

// This file defines what a valid index is. The loader applies the checks to a saved index in all builds, so they assume
// nothing about the memory that they read. With package invariants enabled, they also follow each change.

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

// entryTotals is the state of a partition that follows from its entries.
type entryTotals struct {
	counters partitionCounters
	hashes   [SubBuckets]uint64
	rowRefs  []uint32
}

// checkPageLocked checks page n of partition p and its entries, and adds these to totals.
func (e *Engine) checkPageLocked(p, n int, totals *entryTotals) error {
	sh := &e.shards[p]
	pg := e.pageAt(sh.pages[n])
	if err := pg.checkHeader(); err != nil {
		return err
	}
	if sh.pages[n] != (pageRef{position: pg.low.Place(), handle: pg.segments[0]}) {
		return errors.New("the directory disagrees with the header")
	}
	if n == 0 && pg.low != (record.Digest{}) {
		return errors.New("the range does not begin with the lowest digest")
	}

	var next *page // nil for the last page
	if n+1 < len(sh.pages) {
		next = e.pageAt(sh.pages[n+1])
	}

	e.prefetchSegments(pg)
	bounds := pg.bounds
	var seen digestSet
	var en entry
	for i := range int(pg.count) {
		if err := e.loadCheckedEntryLocked(p, pg, i, &en); err != nil {
			return fmt.Errorf("entry %d: %w", i, err)
		}

		// No page is empty, so this also shows that the directory is in order.
		if pg.beginsAfter(&en.digest) || next != nil && !next.beginsAfter(&en.digest) {
			return fmt.Errorf("entry %d is outside the range", i)
		}
		if !seen.add(&en.digest, pg.tags()[i]) {
			return fmt.Errorf("entry %d is a duplicate", i)
		}

		bounds.includeEntry(&en)
		totals.counters.numEntries++
		totals.counters.add(&en, 1)
		totals.hashes[subBucket(&en.digest)] ^= Fingerprint(&en.digest, en.version())
		totals.rowRefs[en.row]++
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

// digestSet holds the digests of one page. Those with the same tag form a list, whose links are indexes plus one.
type digestSet struct {
	digests [maxPageEntries]record.Digest
	older   [maxPageEntries]uint16
	newest  [256]uint16 // by tag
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

// loadCheckedEntryLocked is like loadEntryLocked, but returns an error if the entry refers to something that does not exist.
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

	rows, row := e.shards[p].sharedRows, pk.columns[colRow]
	if row >= uint64(len(rows)) || rows[row].refs == 0 {
		return fmt.Errorf("row %d is not in use", row)
	}
	e.unpack(&pk, rows, en)
	en.digest = pk.digest(p)
	return e.checkLocation(en)
}

// checkLocation returns an error unless an entry without a body in memory points into a write block.
func (e *Engine) checkLocation(en *entry) error {
	if !e.GetMayBlock() {
		return nil
	}

	slot, block, offset := splitLoc(en.loc)
	if en.loc&locOnDevice == 0 || int(slot) >= len(e.log.volumes) || e.log.volumes[slot] == nil {
		return fmt.Errorf("location %#x is on no device", en.loc)
	}
	v := e.log.volumes[slot]
	if int(block) >= len(v.blocks) || offset+storedRecordSize(int(en.size)) > v.writeBlockSize {
		return fmt.Errorf("%d bytes at location %#x are in no block", en.size, en.loc)
	}
	return nil
}

// checkPartitionLocked checks all pages of partition p, and that its counters, rows and hashes describe their entries.
func (e *Engine) checkPartitionLocked(p int) error {
	const usualRows = 32 // up to this many need no allocation
	sh := &e.shards[p]
	totals := entryTotals{rowRefs: make([]uint32, usualRows)}
	if len(sh.sharedRows) > usualRows {
		totals.rowRefs = make([]uint32, len(sh.sharedRows))
	}

	for n := range sh.pages {
		if err := e.checkPageLocked(p, n, &totals); err != nil {
			return fmt.Errorf("partition %d, page %d: %w", p, n, err)
		}
	}

	if totals.counters != sh.partitionCounters {
		return fmt.Errorf("partition %d: the counters are %+v, but the entries add up to %+v", p, sh.partitionCounters, totals.counters)
	}
	if len(sh.pages) > 0 && totals.hashes != e.bucketHashes[p] { // reading the hashes of an empty partition would map them
		return fmt.Errorf("partition %d: the bucket hashes differ from those of the entries", p)
	}
	for i, row := range sh.sharedRows {
		if row.refs != totals.rowRefs[i] {
			return fmt.Errorf("partition %d: row %d counts %d references, but has %d", p, i, row.refs, totals.rowRefs[i])
		}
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
