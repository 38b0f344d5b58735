package storage

import (
	"math"
	"slices"
)

// crashList records which of a device's epochs ended in a crash, and which blocks were durable then. Only the other
// blocks can be torn. The headers alone cannot tell that for long: the last block of an epoch has no later header, and
// the later headers of any block disappear when their blocks are reused.
//
// The list follows the superblock in the same sector, and is stored little-endian, with the fields in this order.
// It has its own checksum, so releases without it ignore it and erase it.
type crashList struct {
	Magic [8]byte // crashListMagic
	Sum   uint32  // CRC-32C of the following bytes
	Count uint32  // the number of elements of DurableBelow that are used
	// FirstEpoch is the first epoch that the list covers. From then on, an epoch without a crash was shut down cleanly.
	FirstEpoch uint64
	// DurableBelow has for each crash, oldest first, the seq below which all blocks of its epoch were completely durable.
	DurableBelow [maxCrashes]uint64
}

const (
	crashListMagic = "HDRMCRS\x00"
	maxCrashes     = 48 // so that the list fits into the 512 bytes of the smallest sector
	crashListSize  = 24 + 8*maxCrashes
)

// newCrashList returns a list that covers the epochs from firstEpoch on.
func newCrashList(firstEpoch uint64) crashList {
	return crashList{Magic: [8]byte([]byte(crashListMagic)), FirstEpoch: firstEpoch}
}

// crashes returns the used elements of DurableBelow.
func (c *crashList) crashes() []uint64 { return c.DurableBelow[:c.Count] }

// add records a crash in the epoch of durableBelow. A full list stops covering its oldest crash.
func (c *crashList) add(durableBelow uint64) {
	if c.Count == maxCrashes {
		c.FirstEpoch = c.DurableBelow[0]>>epochShift + 1
		c.Count = uint32(copy(c.DurableBelow[:], c.DurableBelow[1:]))
	}
	c.DurableBelow[c.Count] = durableBelow
	c.Count++
}

// durableBelow returns the seq below which all blocks of an epoch were completely durable, or zero if that is unknown.
func (c *crashList) durableBelow(epoch uint64) uint64 {
	if epoch < c.FirstEpoch {
		return 0
	}
	if i := slices.IndexFunc(c.crashes(), func(seq uint64) bool { return seq>>epochShift == epoch }); i >= 0 {
		return c.DurableBelow[i]
	}
	return math.MaxUint64 // the shutdown closed and synced every block
}
