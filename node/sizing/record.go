package sizing

import (
	"math"
	"math/bits"
)

// The space that a record takes on a node. The tests of planner/store/headroom compare it with a running engine.
const (
	// MemoryStopWritesPct is the usage of a namespace's memory limit, in percent, at which writes stop.
	MemoryStopWritesPct = 90

	// IndexEntryBytes is the mean size of a record in the index, which depends on the data: see BenchmarkAgedIndex in
	// node/storage. A record takes 29 bytes after a load, 31 to 33 after months of overwrites, and 35 with mixed TTLs.
	IndexEntryBytes = 32
	// IndexExpiryBytes is the size that a TTL adds to IndexEntryBytes.
	IndexExpiryBytes = 3
	// MinIndexBytes is the size of a partition's index after its first record: one segment, and the metadata shared by
	// the records that one master wrote in one view.
	MinIndexBytes = indexSegmentBytes + 24

	// A partition's index grows in segments. The first two hold about these numbers of records.
	indexSegmentBytes    = 512
	recordsInOneSegment  = 9
	recordsInTwoSegments = 20

	// DeviceHeaderBytes is the size of the header that precedes each body on a device.
	DeviceHeaderBytes = 64
	// DeviceAlignment divides the offset of each record on a device.
	DeviceAlignment = 16
)

// SlotBytes returns the memory that a body of n bytes occupies. The size classes are 4 bytes apart up
// to 128 bytes and 16 bytes apart up to 1 KiB. Above that, there are eight for each doubling.
func SlotBytes(n int) int {
	const fine, fineStep, small, smallStep = 128, 4, 1 << 10, 16
	switch {
	case n <= fine:
		return roundUp(n, fineStep)
	case n <= small:
		return roundUp(n, smallStep)
	}

	// The step is an eighth of the largest power of two below n.
	return roundUp(n, 1<<(bits.Len(uint(n-1))-4))
}

// DeviceBytes returns the space that a body of n bytes takes in a write block.
func DeviceBytes(n int) int { return roundUp(DeviceHeaderBytes+n, DeviceAlignment) }

func roundUp(n, step int) int { return (n + step - 1) / step * step }

// IndexBytes returns the expected size of the primary index for records in the given number of partitions.
// Records fall on partitions at random, so some partitions need a second segment before the average
// partition does.
func IndexBytes(records, partitions float64) float64 {
	if records <= 0 || partitions <= 0 {
		return 0
	}

	// A partition has a first segment unless it is empty, which has the probability e^-mean. The records beyond the
	// first two segments are counted at the mean size of an entry.
	mean := records / partitions
	first := -math.Expm1(-mean) * MinIndexBytes
	second := probabilityAbove(mean, recordsInOneSegment) * indexSegmentBytes
	return partitions * (first + second + max(mean-recordsInTwoSegments, 0)*IndexEntryBytes)
}

// probabilityAbove returns the probability that a partition with the given mean has more than n records. It
// approximates the Poisson distribution by a normal one, and the 0.5 is the continuity correction.
func probabilityAbove(mean, n float64) float64 {
	return math.Erfc((n+0.5-mean)/math.Sqrt(2*mean)) / 2
}
