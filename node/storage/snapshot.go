package storage

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/bits"
	"runtime"
	"slices"
	"sync"
	"unsafe"

	"headroom/node/cluster"
	"headroom/node/disk"
)

// The index file NAME.index is written when the engine is shut down. It is read at the next opening, if the state file
// says that the devices have not changed since. Each checksum covers the bytes since the previous checksum.
//
//	magic 8 | format u32 | slots u32 | set u64 | epoch u64 |
//	per slot: blocks u32, (seq u64, live bytes u32)... | crc32c u32 |
//	per partition: count u32, entries, crc32c u32
//
//	entry: digest 20 | regime u32 | stamp u64 | node u64 | loc u64 | expiry u32 | size u32 |
//	       dictionary ID u32 | generation u16 | flags u8 | encoding.sizeFraction u8
const (
	indexMagic      = "HDRMIDX\x00"
	indexHeaderSize = 32
)

func (e *Engine) storeIndex() error {
	return disk.ReplaceFile(e.log.cfg.Dir, e.log.indexFileName(), func(w io.Writer) error {
		out := bufio.NewWriterSize(w, 1<<20)
		if _, err := out.Write(appendChecksum(e.indexHeader())); err != nil {
			return err
		}
		var b []byte
		for p := range cluster.Partitions {
			b = append(b[:0], 0, 0, 0, 0)
			n := uint32(0)
			e.visitAll(p, func(en *entry) {
				if dict := e.compressor.dictionaryAt(en.dictionary); dict != nil {
					en.handle = dict.ID()
				} else {
					en.handle = 0
				}
				b = append(b, (*[fileEntrySize]byte)(unsafe.Pointer(en))[:]...)
				n++
			})
			binary.LittleEndian.PutUint32(b, n)
			if _, err := out.Write(appendChecksum(b)); err != nil {
				return err
			}
		}
		return out.Flush()
	})
}

func appendChecksum(b []byte) []byte {
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func (e *Engine) indexHeader() []byte {
	l := e.log
	b := append([]byte(indexMagic), make([]byte, indexHeaderSize-8)...)
	binary.LittleEndian.PutUint32(b[8:], formatVersion)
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

var errBadIndexFile = errors.New("storage: index file does not match the devices")

// loadIndex fills the engine from the index file. After an error the engine
// is empty, and the devices have to be scanned.
func (e *Engine) loadIndex() (err error) {
	f, err := e.log.cfg.Dir.Open(e.log.indexFileName())
	if err != nil {
		return err
	}
	defer f.Close()
	in := bufio.NewReaderSize(io.NewSectionReader(f, 0, f.Size()), 1<<20)
	if err := e.loadBlocks(in); err != nil {
		return err
	}
	if err = e.loadIndexPartitions(in, f.Size()); err != nil {
		e.resetIndex()
	}
	return err
}

// indexPartition is one partition of the index file.
type indexPartition struct {
	pid  int
	data []byte // the number of entries, the encoded entries and their checksum
}

// loadIndexPartitions reads the partitions sequentially, while several goroutines add them to the index. At most two
// partitions per goroutine are in memory.
func (e *Engine) loadIndexPartitions(in io.Reader, maxBytes int64) error {
	workers := runtime.GOMAXPROCS(0)
	parts := make(chan indexPartition, workers)
	spare := make(chan []byte, 2*workers)
	errs := make([]error, workers+1)
	var wg sync.WaitGroup
	for w := range workers {
		spare <- nil
		spare <- nil
		wg.Go(func() {
			l := indexLoader{engine: e}
			defer l.finish()
			for t := range parts {
				if errs[w] == nil {
					errs[w] = l.addPartition(t)
				}
				spare <- t.data
			}
		})
	}
	for p := range cluster.Partitions {
		b, err := readIndexPartition(in, <-spare, maxBytes)
		errs[workers] = err
		if err != nil {
			break
		}
		parts <- indexPartition{p, b}
	}
	close(parts)
	wg.Wait()
	return errors.Join(errs...)
}

func (e *Engine) loadBlocks(in io.Reader) error {
	l := e.log
	want := len(e.indexHeader())
	b := make([]byte, want+4)
	if _, err := io.ReadFull(in, b); err != nil {
		return err
	}
	if crc32.Checksum(b[:want], castagnoli) != binary.LittleEndian.Uint32(b[want:]) ||
		string(b[:8]) != indexMagic ||
		binary.LittleEndian.Uint32(b[8:]) != formatVersion ||
		binary.LittleEndian.Uint64(b[16:]) != l.setID ||
		binary.LittleEndian.Uint64(b[24:]) != l.epoch {
		return errBadIndexFile
	}
	at := indexHeaderSize
	for _, v := range l.volumes {
		n := int(binary.LittleEndian.Uint32(b[at:]))
		at += 4
		if v == nil && n == 0 {
			continue
		}
		if v == nil || n != len(v.blocks) {
			return errBadIndexFile
		}
		for i := range v.blocks {
			v.blocks[i] = block{seq: binary.LittleEndian.Uint64(b[at:]), liveBytes: binary.LittleEndian.Uint32(b[at+8:])}
			v.liveBytes += int64(v.blocks[i].liveBytes)
			at += 12
		}
	}
	return nil
}

// readIndexPartition reads the next partition, with its count and checksum, into b or a larger buffer.
func readIndexPartition(in io.Reader, b []byte, maxBytes int64) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return nil, err
	}
	n := int64(binary.LittleEndian.Uint32(head[:])) * fileEntrySize
	if n > maxBytes {
		return nil, errBadIndexFile
	}
	b = slices.Grow(b[:0], int(4+n+4))[:4+n+4]
	copy(b, head[:])
	_, err := io.ReadFull(in, b[4:])
	return b, err
}

// addPartition verifies a partition of the index file and adds its entries to the index.
func (l *indexLoader) addPartition(t indexPartition) error {
	end := len(t.data) - 4
	if crc32.Checksum(t.data[:end], castagnoli) != binary.LittleEndian.Uint32(t.data[end:]) {
		return errBadIndexFile
	}
	entries := t.data[4:end]
	if len(entries) == 0 {
		return nil
	}
	e := l.engine
	sh := &e.shards[t.pid]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	size := uint8(bits.Len(uint(len(entries)/fileEntrySize-1) / maxLoadFactor))
	if err := e.resizeTableLocked(sh, min(max(size, minBucketBits), maxBucketBits), true); err != nil {
		return err
	}
	for ; len(entries) > 0; entries = entries[fileEntrySize:] {
		var en entry
		copy((*[fileEntrySize]byte)(unsafe.Pointer(&en))[:], entries)
		if en.digest.Partition() != t.pid {
			return fmt.Errorf("partition %d: %w", t.pid, errBadIndexFile)
		}
		if !e.log.everCompressed {
			en.sizeFraction = 0 // an older release may have written the file without setting this field
		}
		if en.sizeFraction != 0 {
			if en.dictionary = e.compressor.slotOf(en.handle); en.dictionary == lostDictionary {
				// Fall back to a scan, which reads each record's dictionary ID from the device. The dictionary may
				// be usable again.
				return errBadIndexFile
			}
		}
		h, err := l.peekEntry(false)
		if err != nil {
			return err
		}
		l.consumeEntry()
		en.handle = h
		en.flags &^= flagNoOlderFound
		e.linkEntryLocked(t.pid, &en)
	}
	return nil
}

// resetIndex empties the index and the devices' block counters, so that a scan can start.
func (e *Engine) resetIndex() {
	for p := range e.shards {
		sh := &e.shards[p]
		sh.mu.Lock()
		e.clearPartitionLocked(p, e.freeSlot)
		sh.mu.Unlock()
	}
	for _, v := range e.log.presentVolumes {
		clear(v.blocks)
		v.liveBytes = 0
	}
}
