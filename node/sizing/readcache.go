package sizing

const (
	// maxDefaultReadCacheBytes is enough for the hottest keys of any data set, and small beside a server's index.
	maxDefaultReadCacheBytes = 64 << 20
	// By default, a read cache takes at most 1/readCacheMemoryDivisor of the memory, so that it fits a small container.
	readCacheMemoryDivisor = 64
)

// ReadCacheBytes returns the default size of the read cache of one namespace on devices, on a node that may use the
// given bytes of memory. Zero bytes mean that the memory is unknown.
func ReadCacheBytes(memory int64) int64 {
	if memory <= 0 {
		return maxDefaultReadCacheBytes
	}
	return min(memory/readCacheMemoryDivisor, maxDefaultReadCacheBytes)
}
