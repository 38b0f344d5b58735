package member

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"headroom/node/disk"
)

// TimesFile names the file in Config.Dir that is written in the background. No request or view
// change waits for it.
const TimesFile = timesFile

// maxChecked bounds the size of a file that readChecked reads.
const maxChecked = 4 << 20

// writeChecked replaces a small checksummed file. The format is 8 bytes of magic, the CRC-32C of b,
// and b.
func writeChecked(dir disk.Dir, name, magic string, b []byte) error {
	file := binary.LittleEndian.AppendUint32([]byte(magic), crc32.Checksum(b, castagnoli))
	return disk.Rewrite(dir, name, append(file, b...))
}

// readChecked verifies a file written by writeChecked and returns its payload.
func readChecked(dir disk.Dir, name, magic string) ([]byte, error) {
	b, err := disk.ReadFile(dir, name, maxChecked)
	if err != nil {
		return nil, err
	}
	if len(b) < 12 || string(b[:8]) != magic || crc32.Checksum(b[12:], castagnoli) != binary.LittleEndian.Uint32(b[8:]) {
		return nil, fmt.Errorf("%s is corrupt", name)
	}
	return b[12:], nil
}
