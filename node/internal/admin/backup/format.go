package backup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"headroom/node/record"
)

// A file of records is magic and blocks; README.md shows the bytes.
const (
	magic      = "HDRBKP\x01\n" // the seventh byte is the version
	headerSize = 16
	// blockSize is where a block ends; its last record may go beyond it.
	blockSize = 1 << 20
	// entrySize is the most that an entry takes beside its body.
	entrySize = 20 + 8 + 4 + 2 + 5
	maxBlock  = blockSize + record.MaxSize + entrySize
)

// ErrDamaged is the error of a file that is not as it was written.
var ErrDamaged = errors.New("backup: corrupt")

// castagnoli is CRC-32C, for which processors have an instruction.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// entry is one record of a backup.
type entry struct {
	Digest     record.Digest
	Stamp      uint64
	Expiry     uint32 // seconds since the Unix epoch; zero never
	Generation uint16
	Earlier    bool // unchanged: an earlier backup has the body
	Body       []byte
}

// header precedes the entries of a block.
type header struct {
	Length    uint32 // of the entries
	Partition uint16
	Last      bool // of its partition
	Count     uint32
}

// appendEntry appends the layout of e to b.
func appendEntry(b []byte, e *entry) []byte {
	b = append(b, e.Digest[:]...)
	b = binary.LittleEndian.AppendUint64(b, e.Stamp)
	b = binary.LittleEndian.AppendUint32(b, e.Expiry)
	b = binary.LittleEndian.AppendUint16(b, e.Generation)
	if e.Earlier {
		return append(b, 0)
	}
	b = binary.AppendUvarint(b, uint64(len(e.Body))+1)
	return append(b, e.Body...)
}

// finishBlock fills in the header of a block: b is headerSize bytes and the entries.
func finishBlock(b []byte, h header) {
	le := binary.LittleEndian
	le.PutUint32(b, uint32(len(b)-headerSize))
	le.PutUint16(b[8:], h.Partition)
	b[10], b[11] = 0, 0
	if h.Last {
		b[10] = 1
	}
	le.PutUint32(b[12:], h.Count)
	le.PutUint32(b[4:], crc32.Checksum(b[8:], castagnoli))
}

// parseHeader reads the header of a block. What it says is not checked yet, but for
// the length.
func parseHeader(b []byte) (header, error) {
	le := binary.LittleEndian
	h := header{Length: le.Uint32(b), Partition: le.Uint16(b[8:]), Last: b[10] == 1, Count: le.Uint32(b[12:])}
	if h.Length > maxBlock {
		return h, fmt.Errorf("%w: invalid block size of %d bytes", ErrDamaged, h.Length)
	}
	return h, nil
}

// parseBlock checks a whole block, header and entries, and calls f for each entry.
// Bodies alias b.
func parseBlock(b []byte, f func(*entry) error) error {
	h, err := parseHeader(b)
	if err != nil {
		return err
	}
	if int(h.Length) != len(b)-headerSize || crc32.Checksum(b[8:], castagnoli) != binary.LittleEndian.Uint32(b[4:]) {
		return fmt.Errorf("%w: block checksum mismatch", ErrDamaged)
	}
	rest, count := b[headerSize:], uint32(0)
	for ; len(rest) > 0; count++ {
		var e entry
		if rest, err = parseEntry(rest, &e); err != nil {
			return err
		}
		if e.Digest.Partition() != int(h.Partition) {
			return fmt.Errorf("%w: a record of partition %d is in a block of partition %d", ErrDamaged, e.Digest.Partition(), h.Partition)
		}
		if err := f(&e); err != nil {
			return err
		}
	}
	if count != h.Count {
		return fmt.Errorf("%w: a block holds %d records, but its header says %d", ErrDamaged, count, h.Count)
	}
	return nil
}

// parseEntry takes one entry off the front of b.
func parseEntry(b []byte, e *entry) (rest []byte, err error) {
	if len(b) < 35 {
		return nil, fmt.Errorf("%w: truncated record", ErrDamaged)
	}
	le := binary.LittleEndian
	e.Digest, e.Stamp, e.Expiry, e.Generation = record.Digest(b[:20]), le.Uint64(b[20:]), le.Uint32(b[28:]), le.Uint16(b[32:])
	n, w := binary.Uvarint(b[34:])
	b = b[34+max(w, 0):]
	switch {
	case w <= 0 || n > uint64(len(b))+1:
		return nil, fmt.Errorf("%w: truncated record", ErrDamaged)
	case n == 0:
		e.Earlier = true
		return b, nil
	}
	e.Body = b[:n-1]
	if err := record.Body(e.Body).Validate(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return b[n-1:], nil
}
