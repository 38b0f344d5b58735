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

// changeBytes implements store.Replication.ChangeBytes.
func changeBytes(recordBytes, writtenBytes float64) (float64, bool) {
	change := writtenBytes + sizing.ChangeOverheadBytes
	return change, recordBytes >= sizing.MinChangedRecordBytes && change <= recordBytes/sizing.MaxChangeDivisor
}

// ExpiryIndexBytes implements store.ExpiryIndexer.
func (*headroomStore) ExpiryIndexBytes() float64 { return sizing.IndexExpiryBytes }

// The layout of the flash engine; see format.go and pieces.go in node/storage.
const (
	blockFramingBytes = 128 // the header and the trailer of a write block
	pieceLinkBytes    = 16  // in each piece of a record that exceeds a write block
	writeBlockBytes   = sizing.DefaultWriteBlock
)

// fitsWriteBlock reports whether a body of n bytes fits a write block of the default size.
func fitsWriteBlock(n int) bool { return sizing.DeviceBytes(n) <= writeBlockBytes-blockFramingBytes }

// pagesPerRead returns the mean number of pages that a read of a body of n bytes touches. For example,
// one in four records of 1,104 bytes spans two pages.
func pagesPerRead(n int) float64 {
	return float64(sizing.DeviceBytes(n)+model.PageBytes-sizing.DeviceAlignment) / model.PageBytes
}

// blockOverheadFactor returns the device bytes for each byte of sizing.DeviceBytes(n). Large records leave part of each
// write block empty. One that exceeds a block fills whole blocks, and its remainder is stored like a record.
func blockOverheadFactor(n int) float64 {
	const capacity = writeBlockBytes - blockFramingBytes
	const fragmentBytes = capacity - sizing.DeviceHeaderBytes - pieceLinkBytes
	wholeBlocks, rest := 0, n
	if !fitsWriteBlock(n) {
		wholeBlocks = (n - 1) / fragmentBytes
		rest = n - wholeBlocks*fragmentBytes + pieceLinkBytes
	}

	recordsPerBlock := capacity / sizing.DeviceBytes(rest)
	return float64((wholeBlocks*recordsPerBlock+1)*writeBlockBytes) / float64(recordsPerBlock*sizing.DeviceBytes(n))
}
