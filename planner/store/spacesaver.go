package store

import (
	"fmt"

	"headroom/planner/requirements"
)

// SpaceSaver is a Store that supports requirements.StorageOptions.
type SpaceSaver interface {
	Store
	// FlashIndex returns the bytes that one replica of an index on flash needs in memory and on devices.
	FlashIndex(records float64) (memory, device float64)
	// Compress returns the size of a record that is stored at the given share of its uncompressed size.
	Compress(s Size, ratio float64) Size
	// CompressionCPU returns the CPU seconds per uncompressed byte, on a core of the catalog's reference processor.
	CompressionCPU(algorithm string) (compress, decompress float64)
}

// adaptStorageOptions clears the storage options that the store lacks. It returns a warning if n sets an option
// that has no effect.
func adaptStorageOptions(s Store, n *requirements.Namespace) []string {
	if _, ok := s.(SpaceSaver); ok {
		if n.Compression == "" && n.CompressionRatio.P90 > 0 {
			return []string{n.Name + ": compression-ratio has no effect without compression: lz4, snappy or zstd"}
		}
		return nil
	}
	var settings []string
	if n.FlashIndex {
		settings = append(settings, "index=flash")
	}
	if n.Compression != "" {
		settings = append(settings, "compression="+n.Compression)
	}
	if n.CompressionRatio.P90 > 0 {
		settings = append(settings, "compression-ratio="+n.CompressionRatio.String())
	}
	if len(settings) == 0 {
		return nil
	}
	n.StorageOptions = requirements.StorageOptions{}
	return []string{fmt.Sprintf("%s: setting %s has no effect on %s", n.Name, requirements.Join(settings), s.ID().Title())}
}
