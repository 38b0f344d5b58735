package headroom

import (
	"headroom/node/sizing"
	"headroom/planner/model"
	"headroom/planner/store"
)

// migrationOverheadBytes is the bytes that migration sends with each body, and counts against its rate
// limit: 20 for the digest, 27 for the metadata and 4 for the length.
const migrationOverheadBytes = 51

func (*headroomStore) Footprint(body int) store.Footprint { return Footprint(body) }

// Footprint returns the space that a record with a body of the given size takes on a node.
func Footprint(body int) store.Footprint {
	return store.Footprint{
		Memory:            sizing.SlotBytes(body),
		Device:            sizing.DeviceBytes(body),
		BlockFactor:       blockOverheadFactor(body),
		ReadPages:         pagesPerRead(body),
		MigrationOverhead: migrationOverheadBytes,
	}
}

// ExpiryIndexBytes implements store.ExpiryIndexer.
func (*headroomStore) ExpiryIndexBytes() float64 { return sizing.IndexExpiryBytes }

// The layout of the flash engine; see format.go in node/storage.
const (
	blockFramingBytes = 128 // the header and the trailer of a write block

	// writeBlockBytes is the default write-block-size. Plans configure largeWriteBlockBytes if a record does not
	// fit in a default block.
	writeBlockBytes      = sizing.DefaultWriteBlock
	largeWriteBlockBytes = 8 << 20
)

// fitsWriteBlock reports whether a body of n bytes fits a write block of the default size.
func fitsWriteBlock(n int) bool { return sizing.DeviceBytes(n) <= writeBlockBytes-blockFramingBytes }

// pagesPerRead returns the mean number of pages that a read of a body of n bytes touches. For example,
// one in four records of 1,104 bytes spans two pages.
func pagesPerRead(n int) float64 {
	return float64(sizing.DeviceBytes(n)+model.PageBytes-sizing.DeviceAlignment) / model.PageBytes
}

// blockOverheadFactor returns the device bytes for each byte of sizing.DeviceBytes(n). No record spans two write blocks,
// so large records leave part of each block empty.
func blockOverheadFactor(n int) float64 {
	span := sizing.DeviceBytes(n)
	block := writeBlockBytes
	if !fitsWriteBlock(n) {
		block = largeWriteBlockBytes
	}
	recordsPerBlock := max((block-blockFramingBytes)/span, 1)
	return float64(block) / float64(recordsPerBlock*span)
}
