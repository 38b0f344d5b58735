package drive

import (
	"bytes"
	"crypto/subtle"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"

	"headroom/workloads"
	"headroom/workloads/numeric"
)

// The value of every record, little-endian:
//
//	 0  4  magic "HRv1"
//	 4  4  length of the whole value
//	 8  4  writer: the run that wrote it
//	12  4  sequence of the write among those of its key, from 1
//	16  8  key
//	24  8  intended start of the write, ns since 1970
//	32  4  zero
//	36  4  CRC-32C of all other bytes of the value
//	40     filler: per block of 4 KiB first random bytes, then one word repeated
//
// The size and the filler are functions of the key and the sequence. The share of random bytes
// yields the workload's compression ratio. The repeated word is also XORed into the random bytes,
// and differs between values, so that no value helps to compress another. A workload with a dictionary
// ratio has the filler of phraseFiller instead.
//
// The workload's compression-ratio refers to zstd, which reaches it within 6 %.
const (
	headerSize    = 40
	crcOffset     = 36
	valueMagic    = 0x31765248
	fillBlockSize = 4 << 10
	// Filler bytes are copied from a pool, because generating them would cost 1 ns per 2 bytes. The pool is
	// poolSpareBytes larger than the largest value, so that no value contains the same random bytes twice. It is no
	// larger than that, so that it stays in the processor's cache.
	poolSpareBytes, maxPoolBytes = 16 << 10, 2 * workloads.MaxValueSize
	// compressedHeaderSize is the measured size of a value's header after zstd has compressed many headers together.
	// Only the checksum and the low bytes of the time, key and sequence are incompressible. compressedBoundarySize is
	// the compressed size of the switch from a filler block's random bytes to its repeated word.
	compressedHeaderSize   = 14
	compressedBoundarySize = 3
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// valueHeader identifies the write that produced a value.
type valueHeader struct {
	writerID      uint32
	seq           uint32
	key           uint64
	intendedStart int64
}

// valueGenerator generates values. It does not change after newValueGenerator.
type valueGenerator struct {
	fillerPool       []byte
	size             workloads.Size
	compressionRatio float64
	file             *workloads.ValueFile // nil unless the values come from a file
	phrases          *phraseFiller        // nil unless the workload has a dictionary ratio
}

func newValueGenerator(w *workloads.Workload, seed uint64) *valueGenerator {
	f := &valueGenerator{
		fillerPool:       make([]byte, min(maxPoolBytes, w.ValueSize.Max&^7+poolSpareBytes)),
		size:             w.ValueSize,
		file:             w.ValueFile,
		compressionRatio: w.CompressionRatio,
	}
	if w.DictionaryRatio > 0 {
		f.phrases, _ = calibratePhrases(w)
	}
	rng := rand.NewPCG(seed, 0x6a09e667f3bcc908)
	for i := 0; i+8 <= len(f.fillerPool); i += 8 {
		binary.LittleEndian.PutUint64(f.fillerPool[i:], rng.Uint64())
	}
	return f
}

// writeValue writes the value for h into buf, which must fit the largest value, and returns it. A value
// shorter than the header cannot be audited. It begins with a tag derived from its key, so that
// IsGeneratedValue recognises it.
func (g *valueGenerator) writeValue(buf []byte, h valueHeader) []byte {
	return g.writeSizedValue(buf[:g.sizeOf(h)], h)
}

// seed returns the number from which the size and the filler of a value are derived.
func (h valueHeader) seed() uint64 { return numeric.Mix64(h.key ^ uint64(h.seq)<<40) }

// sizeOf returns the size that the workload gives the value for h.
func (g *valueGenerator) sizeOf(h valueHeader) int {
	if g.file != nil {
		return len(g.fileValue(h))
	}
	return g.size.Sample(numeric.Mix64(h.seed()))
}

// fileValue returns the value from the user's file for h. Consecutive keys get consecutive values, so that a load uses
// all of them equally often.
func (g *valueGenerator) fileValue(h valueHeader) []byte { return g.file.At(h.key + uint64(h.seq)) }

// writeSizedValue is like writeValue, for a value that fills buf.
func (g *valueGenerator) writeSizedValue(buf []byte, h valueHeader) []byte {
	if g.file != nil {
		return buf[:copy(buf, g.fileValue(h))]
	}

	word := h.seed()
	if len(buf) < headerSize {
		g.fill(buf, word, float64(len(buf))/g.compressionRatio)
		tag := shortValueTag(h.key)
		copy(buf, tag[:])
		return buf
	}
	g.fill(buf[headerSize:], word, float64(len(buf))/g.compressionRatio-compressedHeaderSize)
	writeHeader(buf, h)
	return buf
}

// shortValueTag returns the first bytes of a value that has no header. The top bit of the first
// byte is set, so that no ASCII text matches it.
func shortValueTag(key uint64) (tag [4]byte) {
	binary.LittleEndian.PutUint32(tag[:], uint32(numeric.Mix64(key^valueMagic))|0x80)
	return tag
}

// IsGeneratedValue reports whether a load generator wrote value to key.
func IsGeneratedValue(key uint64, value []byte) bool {
	if len(value) >= headerSize {
		h, ok := parseValue(value)
		return ok && h.key == key
	}
	tag := shortValueTag(key)
	return len(value) > 0 && bytes.HasPrefix(value, tag[:min(len(tag), len(value))])
}

// writeHeader writes the header at the start of buf. The filler must be in place, because the checksum covers it.
func writeHeader(buf []byte, h valueHeader) {
	le := binary.LittleEndian
	le.PutUint32(buf, valueMagic)
	le.PutUint32(buf[4:], uint32(len(buf)))
	le.PutUint32(buf[8:], h.writerID)
	le.PutUint32(buf[12:], h.seq)
	le.PutUint64(buf[16:], h.key)
	le.PutUint64(buf[24:], uint64(h.intendedStart))
	le.PutUint32(buf[32:], 0)
	le.PutUint32(buf[crcOffset:], checksum(buf))
}

// fill fills buf with partly compressible data that compresses to about compressedBytes.
func (g *valueGenerator) fill(buf []byte, word uint64, compressedBytes float64) {
	if g.phrases != nil {
		g.phrases.fill(buf, word)
		return
	}

	// randomShare is the fraction of each block that is random, and therefore incompressible.
	randomShare := 1.0
	if g.compressionRatio > 1 {
		randomShare = max(0, compressedBytes/float64(max(len(buf), 1)))
	}

	// from is an offset in the pool. It is a multiple of 8, and at least a whole block follows it.
	from := word % uint64(len(g.fillerPool)-fillBlockSize) &^ 7
	for len(buf) > 0 {
		block := buf[:min(fillBlockSize, len(buf))]
		buf = buf[len(block):]
		randomBytes := len(block)
		if randomShare < 1 {
			randomBytes = max(0, int(randomShare*float64(len(block)))-compressedBoundarySize)
		}
		fillWithWord(block, word)
		subtle.XORBytes(block, block[:randomBytes], g.fillerPool[from:])
		from = (from + fillBlockSize) % uint64(len(g.fillerPool)-fillBlockSize) &^ 7
	}
}

// fillWithWord fills dst with copies of word.
func fillWithWord(dst []byte, word uint64) {
	var first [32]byte
	for i := 0; i < len(first); i += 8 {
		binary.LittleEndian.PutUint64(first[i:], word)
	}
	for n := copy(dst, first[:]); n < len(dst); {
		n += copy(dst[n:], dst[:n])
	}
}

// parseValue returns the header of a value. ok is false if the value is corrupt.
func parseValue(buf []byte) (h valueHeader, ok bool) {
	if len(buf) < headerSize {
		return h, false
	}
	le := binary.LittleEndian
	if le.Uint32(buf) != valueMagic || int(le.Uint32(buf[4:])) != len(buf) || le.Uint32(buf[crcOffset:]) != checksum(buf) {
		return h, false
	}
	return valueHeader{
		writerID:      le.Uint32(buf[8:]),
		seq:           le.Uint32(buf[12:]),
		key:           le.Uint64(buf[16:]),
		intendedStart: int64(le.Uint64(buf[24:])),
	}, true
}

func checksum(buf []byte) uint32 {
	sum := crc32.Update(0, castagnoli, buf[:crcOffset])
	return crc32.Update(sum, castagnoli, buf[crcOffset+4:])
}
