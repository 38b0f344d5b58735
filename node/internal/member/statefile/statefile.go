// Package statefile reads and writes the small files in which a node keeps its state for the next
// process: the states of its replicas, their provenance, and the numbers of the namespaces. Write and
// Read provide the checksummed format of some other state files. The caller decides when a file is
// written.
//
// Invariant: the formats do not change, because other releases read the same files.
package statefile

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"headroom/node/disk"
)

// maxFileSize bounds the size of a file that Read reads.
const maxFileSize = 4 << 20

// Write replaces a small checksummed file. The format is 8 bytes of magic, the CRC-32C of b,
// and b.
func Write(dir disk.Dir, name, magic string, b []byte) error {
	file := binary.LittleEndian.AppendUint32([]byte(magic), crc32.Checksum(b, castagnoli))
	return disk.RewriteFile(dir, name, append(file, b...))
}

// Read verifies a file written by Write and returns its payload.
func Read(dir disk.Dir, name, magic string) ([]byte, error) {
	b, err := disk.ReadFile(dir, name, maxFileSize)
	if err != nil {
		return nil, err
	}
	if len(b) < 12 || string(b[:8]) != magic || crc32.Checksum(b[12:], castagnoli) != binary.LittleEndian.Uint32(b[8:]) {
		return nil, fmt.Errorf("%s is corrupt", name)
	}
	return b[12:], nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)
