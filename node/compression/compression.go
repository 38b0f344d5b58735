// Package compression compresses small records with a dictionary of the strings that they have in common. It trains
// dictionaries, encodes the file that holds them, and decides when to train. It does no I/O and is deterministic.
//
// A compressed record is the ID of its dictionary (u32, little-endian) and a block in the S2 format. With the same
// dictionary, zstd takes three to six times as long to expand JSON records, for a ratio at most a fifth higher.
//
// Invariant: Compress returns only data that Decompress has turned back into the original.
//
// Start reading at Dictionary, then Train and TrainingSchedule.
package compression

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"

	"github.com/klauspost/compress/s2"

	"headroom/node/record"
)

const (
	// MinSize is the length of the shortest record that Compress tries to compress.
	MinSize = 32
	// MaxSize is the length of the longest record, which is the largest body that a node stores.
	MaxSize = record.MaxSize
	// MaxRatio bounds the original length of a record in relation to its compressed length. The encoder spends at
	// least 3 bytes on every 64.
	MaxRatio = 22

	// A record is compressed only if it shrinks by at least 1/minSavingDivisor, because every read must decompress it.
	minSavingDivisor = 16
	// maxDictionarySize keeps the whole dictionary within a two-byte offset from the first 4 KiB of a record.
	maxDictionarySize = 60 << 10
	idSize            = 4
)

// ErrCorrupt is the error of Decompress for data that was not compressed with the dictionary.
var ErrCorrupt = errors.New("compression: the data is corrupt or needs another dictionary")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Dictionary holds strings that many records contain. It is immutable, and takes up to 130 KiB of memory. Its methods
// may be called from any goroutine.
type Dictionary struct {
	id      uint32
	content []byte
	decoder *s2.Dict
	// positions holds the last position in content of each string of hashedBytes bytes, by hash.
	positions [1 << dictionaryHashBits]uint16
}

// newDictionary returns the dictionary with the given content, of s2.MinDictSize to maxDictionarySize bytes.
func newDictionary(content []byte) *Dictionary {
	const decoderSlack = 16 // s2 copies the content unless it has this much spare capacity
	content = append(make([]byte, 0, len(content)+decoderSlack), content...)
	d := &Dictionary{
		id:      max(crc32.Checksum(content, castagnoli), 1),
		content: content,
		decoder: s2.MakeDictManual(content, 0),
	}
	for i := 0; i+wordSize <= len(content); i++ {
		d.positions[hash(loadWord(content, i), dictionaryHashBits)] = uint16(i)
	}
	return d
}

// ID returns the checksum of the dictionary's content. It is never zero.
func (d *Dictionary) ID() uint32 { return d.id }

// Equal reports whether two dictionaries have the same content.
func (d *Dictionary) Equal(other *Dictionary) bool { return bytes.Equal(d.content, other.content) }

// Compress appends the compressed form of src to dst. If src does not shrink enough, it returns dst unchanged and
// false. It does not allocate if dst has space for twice the length of src.
func (d *Dictionary) Compress(dst, src []byte) (out []byte, ok bool) {
	if len(src) < MinSize || len(src) > MaxSize {
		return dst, false
	}
	start := len(dst)
	dst = slices.Grow(dst, 2*len(src))
	out = d.appendBlock(binary.LittleEndian.AppendUint32(dst, d.id), src)
	if len(out)-start > len(src)-len(src)/minSavingDivisor {
		return dst, false
	}
	// Verify the round trip, because a bug in the encoder would destroy the record on every replica.
	if expanded, err := d.Decompress(out[len(out):], out[start:]); err != nil || !bytes.Equal(expanded, src) {
		return dst, false
	}
	return out, true
}

// Decompress appends the original form of src to dst. After an error it returns dst unchanged. It appends at most MaxSize
// bytes, and at most MaxRatio times the length of src.
func (d *Dictionary) Decompress(dst, src []byte) ([]byte, error) {
	id, size, ok := ParseHeader(src)
	if !ok || id != d.id {
		return dst, ErrCorrupt
	}
	out := slices.Grow(dst, size)[:len(dst)+size]
	if _, err := d.decoder.Decode(out[len(dst):len(out):len(out)], src[idSize:]); err != nil {
		return dst, ErrCorrupt
	}
	return out, nil
}

// ParseHeader returns the dictionary ID and the original length of a compressed record. It reports false
// if the header is incomplete or the length is impossible. Compress stores only records that shrink, so
// the original must be longer than src.
func ParseHeader(src []byte) (id uint32, size int, ok bool) {
	if len(src) <= idSize {
		return 0, 0, false
	}
	n, width := binary.Uvarint(src[idSize:])
	if width <= 0 || n <= uint64(len(src)) || n > uint64(min(MaxSize, MaxRatio*len(src))) {
		return 0, 0, false
	}
	return binary.LittleEndian.Uint32(src), int(n), true
}

// Ratio returns the original bytes of some records divided by the bytes that a node would store with d. A nil
// dictionary has the ratio 1.
func (d *Dictionary) Ratio(records [][]byte) float64 {
	var original, stored int
	var buf []byte
	for _, r := range records {
		original += len(r)
		ok := false
		if d != nil {
			buf, ok = d.Compress(buf[:0], r)
		}
		if ok {
			stored += len(buf)
		} else {
			stored += len(r)
		}
	}
	if stored == 0 {
		return 1
	}
	return float64(original) / float64(stored)
}
