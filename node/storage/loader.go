package storage

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"headroom/node/cluster"
	"headroom/node/internal/invariants"
)

var errBadIndexFile = errors.New("storage: index file is corrupt or does not match the devices")

// loadIndex fills the engine from the index file. After an error the engine
// is empty, and the devices have to be scanned.
func (e *Engine) loadIndex() (err error) {
	f, err := e.log.cfg.Dir.Open(e.log.indexFileName())
	if err != nil {
		return err
	}
	defer f.Close()

	// The header's length depends on the devices, and 4 bytes of checksum follow it. snapshot.go describes the
	// layout.
	header := make([]byte, len(e.indexHeader())+4)
	if _, err := f.ReadAt(header, 0); err != nil {
		return err
	}
	format := binary.LittleEndian.Uint32(header[len(indexMagic):])
	l := indexLoader{engine: e, file: f, size: f.Size(), offset: int64(len(header)), format: format}
	if l.format != indexFormat && l.format != entryIndexFormat {
		return errBadIndexFile
	}

	if err = e.loadBlocks(header); err == nil {
		err = e.log.onAllCores(l.loadSections)
	}
	if err == nil {
		err = e.log.onAllCores(l.checkPartitions)
	}
	if err != nil {
		l.discardPages()
		e.resetIndex()
		return err
	}

	e.newestStampMS.Store(e.Bounds().Newest.Millis())
	return nil
}

// loadBlocks verifies the header of the index file, and restores the state of the blocks from it.
func (e *Engine) loadBlocks(b []byte) error {
	l := e.log
	end := len(b) - 4
	isIntact := crc32.Checksum(b[:end], castagnoli) == binary.LittleEndian.Uint32(b[end:]) && string(b[:8]) == indexMagic

	// A shutdown is clean even if it could not save its index, so the file may be left from an earlier run.
	isOfLastRun := binary.LittleEndian.Uint64(b[16:]) == l.setID && binary.LittleEndian.Uint64(b[24:]) == l.epoch
	if !isIntact || !isOfLastRun {
		return errBadIndexFile
	}

	at := indexHeaderSize
	for _, v := range l.volumes {
		n := int(binary.LittleEndian.Uint32(b[at:]))
		at += 4
		if v == nil && n == 0 { // the device was missing in the last run too
			continue
		}
		if v == nil || n != len(v.blocks) {
			return errBadIndexFile
		}

		for i := range v.blocks {
			v.blocks[i] = block{seq: binary.LittleEndian.Uint64(b[at:]), liveBytes: binary.LittleEndian.Uint32(b[at+8:])}
			if int(v.blocks[i].liveBytes) > v.writeBlockSize {
				return errBadIndexFile
			}
			v.liveBytes += int64(v.blocks[i].liveBytes)
			at += 12
		}
	}
	return nil
}

// indexLoader is the state that the goroutines of loadIndex share.
type indexLoader struct {
	engine *Engine
	file   io.ReaderAt
	size   int64
	format uint32

	hasSummary     [cluster.Partitions]bool // the partition's lock guards each element
	announcedPages atomic.Int64             // the pages that the items so far claim for their partitions
	entrySections  atomic.Int64             // the sections of entryIndexFormat that have been seen
	nextToCheck    atomic.Int64             // the first partition that no goroutine has begun to check

	mu     sync.Mutex // guards offset, and the fragmentsByHead of the volumes
	offset int64      // the start of the next section
}

// missingPage stands in a directory for a page that has not been loaded.
var missingPage = pageRef{handle: ^uint32(0)}

// claimSection returns the extent of the next section. Its size is zero at the end of the file.
func (l *indexLoader) claimSection() (offset, size int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.offset == l.size {
		return 0, 0, nil
	}

	var length uint32
	if _, err := l.file.ReadAt(bytesOf(&length), l.offset); err != nil {
		return 0, 0, err
	}
	size = int64(length)
	if l.format == entryIndexFormat {
		size *= int64(unsafe.Sizeof(savedEntry{}))
	}
	size += 4 + 4 // the length and the checksum
	if size > l.size-l.offset {
		return 0, 0, errBadIndexFile
	}

	l.offset += size
	return l.offset - size, size, nil
}

// loadSections loads sections until none is left.
func (l *indexLoader) loadSections() error {
	load := l.loadItems
	if l.format == entryIndexFormat {
		load = l.loadEntries
	}

	var b []byte
	for {
		offset, size, err := l.claimSection()
		if size == 0 {
			return err
		}
		b = slices.Grow(b[:0], int(size))[:size]
		if n, err := l.file.ReadAt(b, offset); n < len(b) {
			return err
		}

		end := len(b) - 4
		if crc32.Checksum(b[:end], castagnoli) != binary.LittleEndian.Uint32(b[end:]) {
			return errBadIndexFile
		}
		if err := load(b[4:end]); err != nil {
			return err
		}
		l.engine.log.reportIndexProgress(len(b), l.size)
	}
}

func (l *indexLoader) loadItems(b []byte) error {
	for len(b) > 0 {
		item := take[savedItem](&b)
		if item.partition > fragmentsPartition || item.page > item.numPages || int(item.size) > len(b) {
			return errBadIndexFile
		}

		load := l.loadPage
		if item.partition == fragmentsPartition {
			load = l.loadFragments
		} else if item.page == item.numPages {
			load = l.loadSummary
		}
		if err := load(item, b[:item.size]); err != nil {
			return err
		}
		b = b[item.size:]
	}
	return nil
}

func (l *indexLoader) loadFragments(_ savedItem, b []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(b) > 0 {
		f := take[savedFragment](&b)
		if l.engine.checkLocation(f.head, 0) != nil {
			return errBadIndexFile
		}

		slot, _, _ := splitLoc(f.head)
		v := l.engine.log.volumes[slot]
		if f.block >= uint64(len(v.blocks)) || int(v.blocks[f.block].liveBytes) != v.blockCapacity() {
			return errBadIndexFile
		}
		v.fragmentsByHead[f.head] = append(v.fragmentsByHead[f.head], uint32(f.block))
	}
	return nil
}

func (l *indexLoader) loadPage(item savedItem, b []byte) error {
	e := l.engine
	header := take[page](&b)
	if err := header.checkHeader(); err != nil {
		return fmt.Errorf("%w: partition %d, page %d: %w", errBadIndexFile, item.partition, item.page, err)
	}
	if int(item.size) != len(header.usedSegments())*segmentSize {
		return errBadIndexFile
	}
	if err := e.segments.Admit(obeyLimit); err != nil {
		return err
	}

	sh := &e.shards[item.partition]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if !l.prepareDirectoryLocked(sh, item) || sh.pages[item.page] != missingPage {
		return errBadIndexFile
	}

	ref, pg := e.newPage(header)
	for offset := uint(pageHeaderSize); len(b) > 0; {
		n := copy(e.bytesFrom(pg, offset), b)
		b = b[n:]
		offset += uint(n)
	}
	sh.pages[item.page] = ref
	return nil
}

// prepareDirectoryLocked creates a partition's directory for its first item, and reports whether the item agrees with it.
func (l *indexLoader) prepareDirectoryLocked(sh *shard, item savedItem) bool {
	if sh.pages == nil && item.numPages > 0 {
		if l.announcedPages.Add(int64(item.numPages)) > l.size/segmentSize {
			return false // the file cannot hold that many
		}
		sh.pages = slices.Repeat([]pageRef{missingPage}, int(item.numPages))
	}
	return len(sh.pages) == int(item.numPages)
}

func (l *indexLoader) loadSummary(item savedItem, b []byte) error {
	e := l.engine
	sh := &e.shards[item.partition]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if l.hasSummary[item.partition] || !l.prepareDirectoryLocked(sh, item) {
		return errBadIndexFile
	}
	l.hasSummary[item.partition] = true
	if item.numPages == 0 {
		return nil
	}

	summary := take[savedSummary](&b)
	if summary.numEntries <= 0 { // resetIndex would skip the partition
		return errBadIndexFile
	}
	var rows []sharedRow
	for len(b) > 0 {
		r := take[savedRow](&b)
		dictionary, err := l.dictionarySlot(r.compressed != 0, r.dictionaryID)
		if err != nil {
			return err
		}
		rows = append(rows, sharedRow{sharedFields{r.node, r.regime, uint8(r.device), dictionary}, r.refs})
	}

	sh.sharedRows = rows
	sh.partitionCounters = summary.partitionCounters
	e.bucketHashes[item.partition] = summary.bucketHashes
	e.countPartitionLocked(int(item.partition), added)
	return nil
}

// checkPartitions checks loaded partitions until none is left. A checksum shows only that a section is as it was
// written, and the engine reads pages without any bounds check.
func (l *indexLoader) checkPartitions() error {
	// Each section has its own checksum, so only missing parts reveal a file that was cut between two sections.
	if l.format == entryIndexFormat {
		if l.entrySections.Load() != cluster.Partitions {
			return errBadIndexFile
		}
		return nil // the engine has built the pages itself
	}

	check := l.engine.checkReferencesLocked
	if invariants.Enabled {
		check = l.engine.checkPartitionLocked
	}
	for p := l.nextToCheck.Add(1) - 1; p < cluster.Partitions; p = l.nextToCheck.Add(1) - 1 {
		if !l.hasSummary[p] || slices.Contains(l.engine.shards[p].pages, missingPage) {
			return errBadIndexFile
		}
		if err := check(int(p)); err != nil { // no other goroutine uses the partition yet
			return fmt.Errorf("%w: %w", errBadIndexFile, err)
		}
		l.engine.countRedisKeysLocked(int(p))
	}
	return nil
}

// loadEntries loads a section of entryIndexFormat.
func (l *indexLoader) loadEntries(b []byte) error {
	e := l.engine
	l.entrySections.Add(1)
	for len(b) > 0 {
		s := take[savedEntry](&b)
		if !e.log.everCompressed {
			s.sizeFraction = 0 // an older release may have written the file without setting this field
		}
		dictionary, err := l.dictionarySlot(s.sizeFraction != 0, s.dictionaryID)
		if err = cmp.Or(err, e.admitEntry(false)); err != nil {
			return err
		}

		const ignoredFlags = flagNoOlderFound | 16 // older releases set the flag with the value 16
		en := entry{
			digest: s.digest, regime: s.regime, stamp: s.stamp, node: s.node, loc: s.loc, expiry: s.expiry, size: s.size,
			generation: s.generation, flags: s.flags &^ ignoredFlags, encoding: encoding{s.sizeFraction, dictionary},
		}
		if err := e.checkLocation(en.loc, en.size); err != nil {
			return fmt.Errorf("%w: %w", errBadIndexFile, err)
		}

		sh, exists := e.lockAndLookup(&en.digest, &en)
		if !exists {
			e.addEntryLocked(en.digest.Partition(), &en)
			e.entryCount.Add(1)
		}
		sh.mu.Unlock()
	}
	return nil
}

// dictionarySlot returns the slot for a saved dictionary ID. A lost dictionary is an error, so that a scan reads each
// record's dictionary ID from the device. That dictionary may be usable again.
func (l *indexLoader) dictionarySlot(compressed bool, id uint32) (dictionarySlot, error) {
	if !compressed {
		return noDictionary, nil
	}
	if slot := l.engine.compressor.slotOf(id); slot != lostDictionary {
		return slot, nil
	}
	return 0, errBadIndexFile
}

// discardPages frees the pages after an error. It does not read their entries, whose rows may be missing.
func (l *indexLoader) discardPages() {
	e := l.engine
	for p := range e.shards {
		for _, ref := range e.shards[p].pages {
			if ref != missingPage {
				e.freeSegments(e.pageAt(ref).usedSegments())
			}
		}
		e.shards[p].pages = nil
	}
}

// resetIndex empties the index and the devices' block counters, so that a scan can start.
func (e *Engine) resetIndex() {
	for p := range e.shards {
		sh := &e.shards[p]
		sh.mu.Lock()
		pages, rows := e.detachLocked(p)
		e.freeDetached(pages, rows, e.freeSlot)
		sh.mu.Unlock()
	}
	for _, v := range e.log.presentVolumes {
		clear(v.blocks)
		clear(v.fragmentsByHead)
		v.liveBytes = 0
	}
}
