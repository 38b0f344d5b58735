package storage

import (
	"errors"
	"fmt"

	"headroom/node/disk"
)

// ErrUnknownContents is wrapped by the error for a device that is not empty, and has no intact superblock.
var ErrUnknownContents = errors.New("not a headroom device")

// Geometry describes how a device was formatted.
type Geometry struct {
	Namespace  string
	Slot       int // the device's index in LogConfig.Devices
	WriteBlock int64
	Size       int64 // bytes up to the end of its last write block
}

// ReadGeometry reads a device's geometry from its superblock, and returns nil if the device is empty. It changes nothing,
// whereas opening a device may extend its file.
func ReadGeometry(path string, read func(b []byte, off int64) error) (*Geometry, error) {
	s, _, err := readSuperblock(path, superblockReadSize, read)
	if s == nil || err != nil {
		return nil, err
	}
	size := volumeHeaderSize + int64(s.Blocks*s.WriteBlock)
	return &Geometry{Namespace: s.name(), Slot: int(s.Slot), WriteBlock: int64(s.WriteBlock), Size: size}, nil
}

// superblockReadSize is the number of bytes to read for a superblock when the device's block size is not known.
const superblockReadSize = 4096

// MinDeviceSize returns the minimum size of a device with write blocks of writeBlock bytes.
func MinDeviceSize(writeBlock int) int64 { return volumeHeaderSize + minBlocks*int64(writeBlock) }

// StateFileName is the name of the state file in a log's directory. The file exists
// once the devices were opened.
func StateFileName(namespace string) string { return namespace + ".volume" }

// readSuperblock returns the newer intact superblock of a device, or nil if both are all zeros. If one is intact and the
// other cannot be read, unread is the read error.
func readSuperblock(path string, blockSize int, read func(b []byte, off int64) error) (newest *superblock, unread, err error) {
	blank := true
	for half := range 2 {
		b := disk.AlignedBuffer(blockSize)
		if err := read(b, int64(half)*volumeHeaderSize/2); err != nil {
			unread = fmt.Errorf("device %s: %w", path, err)
			continue
		}

		var s superblock
		ok, format := s.decode(b)
		blank = blank && isZero(b)
		if ok && format != formatVersion {
			return nil, nil, fmt.Errorf("device %s has format %d, this program reads %d: run the version that wrote it, or %s",
				path, format, formatVersion, SetDeviceAsideAdvice)
		}
		if ok && (newest == nil || newest.Epoch < s.Epoch) {
			newest = &s
		}
	}

	// A device counts as new only if both halves are known to be blank. Any other device may hold data.
	if newest == nil && unread != nil {
		return nil, nil, unread
	}
	if newest == nil && !blank {
		return nil, nil, fmt.Errorf("device %s is %w, or its superblocks are destroyed: choose another path, or %s",
			path, ErrUnknownContents, SetDeviceAsideAdvice)
	}
	return newest, unread, nil
}
