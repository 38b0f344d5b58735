package testbed

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
)

const (
	// numBytesToCorrupt is the number of bytes that CorruptDevice changes. A node must detect and repair
	// that many.
	numBytesToCorrupt = 20
	// Corruption goes into pages of devicePageSize bytes after the first deviceHeaderSize bytes. The skipped bytes hold
	// the superblocks, which a node checks only when it starts.
	devicePageSize   = 4096
	deviceHeaderSize = 128 << 10
	// maxCorruptAttempts limits the search for each non-zero byte. A device that is 1 % full needs
	// 100 tries on average.
	maxCorruptAttempts = 1000
)

// errNoDevice is the error of a device fault on a node that has none.
var errNoDevice = errors.New("its records are in memory: give --device file or emulated:PROFILE")

// failDevice simulates the loss of a drive by truncating the node's first device file.
func (n *node) failDevice() error {
	if len(n.devicePaths) == 0 {
		return errNoDevice
	}
	return os.Truncate(n.devicePaths[0], 0)
}

// corruptDevice flips a bit in numBytesToCorrupt random non-zero bytes of the node's first device file.
func (n *node) corruptDevice(r *rand.Rand) error {
	if len(n.devicePaths) == 0 {
		return errNoDevice
	}

	f, err := os.OpenFile(n.devicePaths[0], os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return err
	}
	pages := (st.Size() - deviceHeaderSize) / devicePageSize
	if pages < 1 {
		return fmt.Errorf("%s is %d bytes: nothing to damage", n.devicePaths[0], st.Size())
	}

	// A zero byte is probably in unused space, where no node would notice the change.
	page := make([]byte, devicePageSize)
	done := 0
	for try := 0; try < numBytesToCorrupt*maxCorruptAttempts && done < numBytesToCorrupt; try++ {
		at := deviceHeaderSize + r.Int64N(pages)*devicePageSize
		if _, err := f.ReadAt(page, at); err != nil {
			return err
		}
		i := r.IntN(devicePageSize)
		if page[i] == 0 {
			continue
		}
		if _, err := f.WriteAt([]byte{page[i] ^ 0x10}, at+int64(i)); err != nil {
			return err
		}
		done++
	}

	if done == 0 {
		return fmt.Errorf("%s holds nothing yet", n.devicePaths[0])
	}
	return f.Sync()
}

// setStorageState adds the state of the node's devices and namespaces to the sample.
func (s *Sample) setStorageState(now *Status) {
	for _, d := range now.Devices {
		s.UsedBytes += d.UsedBytes
		s.DeviceQueued += int64(d.Queued)
		if d.State == "failed" {
			s.DevicesFailed++
		}
	}
	for _, ns := range now.Namespaces {
		s.StopWrites = s.StopWrites || ns.StopWrites
		s.Evicted += int64(ns.Evicted)
	}
}
