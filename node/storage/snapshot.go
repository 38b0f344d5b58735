package storage

import (
	"cmp"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"headroom/node/cluster"
	"headroom/node/disk"
)

// The index file NAME.index is written when the engine is shut down. It is read at the next opening, if the state file
// says that the devices have not changed since, and then deleted. Each checksum covers the bytes since the previous one.
//
//	magic 8 | format u32 | slots u32 | set u64 | epoch u64 |
//	per slot: blocks u32, (seq u64, live bytes u32)... | crc32c u32 |
//	per section: length u32, items, crc32c u32
//
// An item is a savedItem, followed by the segments of a page, or by a savedSummary and its savedRows. These have the layout
// that they have in memory. Items are in no particular order, so all cores can write and read sections. An
// item of fragmentsPartition is followed by savedFragment values. Those items come first, so that a truncated file lacks
// a partition too.
//
// In entryIndexFormat, each partition is a section of savedEntry values, and the length counts those.
const (
	indexMagic      = "HDRMIDX\x00"
	indexHeaderSize = 32

	entryIndexFormat = 1 // written by releases up to 0.6
	indexFormat      = 2

	// A section ends with the item that makes it longer than sectionSize, so that it stays in a core's cache.
	sectionSize = 256 << 10

	fragmentsPartition = cluster.Partitions
)

// ErrIndexNotSaved is the error of a Shutdown that has made all records durable, but could not write the index file.
var ErrIndexNotSaved = errors.New("storage: the index was not saved, so the next start scans the devices")

// savedItem is the header of an item.
type savedItem struct {
	partition uint32
	numPages  uint32 // the length of the partition's directory
	page      uint32 // the page's number, or numPages if the item is the summary
	size      uint32 // the bytes that follow; zero for the summary of an empty partition
}

// savedFragment is an element of volume.fragmentsByHead in the index file.
type savedFragment struct{ head, block uint64 }

// savedSummary holds a partition's totals in the index file.
type savedSummary struct {
	partitionCounters
	bucketHashes [SubBuckets]uint64
}

// savedRow is a sharedRow in the index file. It names the dictionary by ID, because a dictionarySlot is valid only
// while the engine is open. compressed is 1 or 0.
type savedRow struct {
	node                       uint64
	regime, refs, dictionaryID uint32
	device, compressed         uint16
}

// savedEntry is an entry in a file of entryIndexFormat.
type savedEntry struct {
	digest                     [20]byte
	regime                     uint32
	stamp, node, loc           uint64
	expiry, size, dictionaryID uint32
	generation                 uint16
	flags, sizeFraction        uint8
}

// bytesOf returns the memory of a value without pointers.
func bytesOf[T any](v *T) []byte { return unsafe.Slice((*byte)(unsafe.Pointer(v)), unsafe.Sizeof(*v)) }

// take removes a value without pointers from the start of b. Missing bytes are zero.
func take[T any](b *[]byte) (v T) {
	*b = (*b)[copy(bytesOf(&v), *b):]
	return v
}

// onAllCores runs work once for each core, and returns one of the errors.
func (l *log) onAllCores(work func() error) error {
	if l.cfg.SerialIO {
		return work()
	}

	errs := make([]error, runtime.GOMAXPROCS(0))
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() { errs[i] = work() })
	}
	wg.Wait()
	return cmp.Or(errs...)
}

func (l *log) reportIndexProgress(bytes int, total int64) {
	if report := l.cfg.OnIndexProgress; report != nil {
		report(int64(bytes), total)
	}
}

func (e *Engine) storeIndex() error {
	e.awaitDrops()
	return disk.ReplaceFile(e.log.cfg.Dir, e.log.indexFileName(), func(out io.Writer) error {
		if _, err := out.Write(appendChecksum(e.indexHeader())); err != nil {
			return err
		}

		var outMu sync.Mutex
		if err := e.log.saveFragments(&sectionWriter{out: out, outMu: &outMu, section: make([]byte, 4)}); err != nil {
			return err
		}

		var nextPartition atomic.Int64
		return e.log.onAllCores(func() error {
			w := sectionWriter{out: out, outMu: &outMu, section: make([]byte, 4)}
			for p := nextPartition.Add(1) - 1; p < cluster.Partitions && w.err == nil; p = nextPartition.Add(1) - 1 {
				e.log.reportIndexProgress(e.savePartition(int(p), &w), e.indexBytes.Load())
			}
			w.flush()
			return w.err
		})
	})
}

// saveFragments writes an item for each record that is stored in pieces.
func (l *log) saveFragments(w *sectionWriter) error {
	for _, v := range l.presentVolumes {
		for _, head := range slices.Sorted(maps.Keys(v.fragmentsByHead)) { // writes and defragmentation have stopped
			blocks := v.fragmentsByHead[head]
			w.beginItem(savedItem{partition: fragmentsPartition, size: uint32(len(blocks) * int(unsafe.Sizeof(savedFragment{})))})
			for _, n := range blocks {
				w.add(bytesOf(&savedFragment{head, uint64(n)}))
			}
		}
	}
	if len(w.section) > 4 {
		w.flush()
	}
	return w.err
}

// sectionWriter writes the sections of one goroutine.
type sectionWriter struct {
	out     io.Writer
	outMu   *sync.Mutex
	section []byte // begins with space for the length
	err     error  // the first error of out
}

func (w *sectionWriter) add(b []byte) { w.section = append(w.section, b...) }

func (w *sectionWriter) beginItem(item savedItem) {
	if len(w.section) > sectionSize {
		w.flush()
	}
	w.add(bytesOf(&item))
}

func (w *sectionWriter) flush() {
	binary.LittleEndian.PutUint32(w.section, uint32(len(w.section)-4))
	w.section = appendChecksum(w.section)

	w.outMu.Lock()
	defer w.outMu.Unlock()
	if w.err == nil {
		_, w.err = w.out.Write(w.section)
	}
	w.section = w.section[:4]
}

// savePartition writes the items of partition p, and returns the size of its pages.
func (e *Engine) savePartition(p int, w *sectionWriter) (bytes int) {
	sh := &e.shards[p]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	e.clearMarksLocked(sh)

	item := savedItem{partition: uint32(p), numPages: uint32(len(sh.pages))}
	if len(sh.pages) == 0 {
		w.beginItem(item)
		return 0
	}

	for _, ref := range sh.pages {
		pg := e.pageAt(ref)
		e.prefetchSegments(pg)
		item.size = uint32(len(pg.usedSegments()) * segmentSize)
		w.beginItem(item)
		for _, h := range pg.usedSegments() {
			w.add(e.segment(h)[:])
		}
		item.page++
		bytes += int(item.size)
	}

	item.size = uint32(unsafe.Sizeof(savedSummary{}) + uintptr(len(sh.sharedRows))*unsafe.Sizeof(savedRow{}))
	w.beginItem(item)
	w.add(bytesOf(&savedSummary{sh.partitionCounters, e.bucketHashes[p]}))
	for _, r := range sh.sharedRows {
		row := savedRow{node: r.node, regime: r.regime, refs: r.refs, device: uint16(r.device)}
		if r.refs > 0 && r.dictionary != noDictionary {
			row.compressed = 1
		}
		if dict := e.compressor.dictionaryAt(r.dictionary); dict != nil {
			row.dictionaryID = dict.ID()
		}
		w.add(bytesOf(&row))
	}
	return bytes
}

// removeIndexFile deletes the index file, and the part of one that an interrupted shutdown has left. A file that stays only
// takes space, because it is of an earlier epoch.
func (l *log) removeIndexFile() {
	_ = l.cfg.Dir.Remove(l.indexFileName())
	_ = l.cfg.Dir.Remove(l.indexFileName() + ".new")
}

func appendChecksum(b []byte) []byte {
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func (e *Engine) indexHeader() []byte {
	l := e.log
	b := append([]byte(indexMagic), make([]byte, indexHeaderSize-8)...)
	binary.LittleEndian.PutUint32(b[8:], indexFormat)
	binary.LittleEndian.PutUint32(b[12:], uint32(len(l.volumes)))
	binary.LittleEndian.PutUint64(b[16:], l.setID)
	binary.LittleEndian.PutUint64(b[24:], l.epoch)
	for _, v := range l.volumes {
		if v == nil {
			b = binary.LittleEndian.AppendUint32(b, 0)
			continue
		}
		b = binary.LittleEndian.AppendUint32(b, uint32(len(v.blocks)))
		for i := range v.blocks {
			b = binary.LittleEndian.AppendUint64(b, v.blocks[i].seq)
			b = binary.LittleEndian.AppendUint32(b, v.blocks[i].liveBytes)
		}
	}
	return b
}
