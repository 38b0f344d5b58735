package sizing

import "time"

const (
	// BaseMigrationRate is the MinMigrationRate of a small node, in bytes per second. It restores 1 million records of
	// 100 bytes within 10 s after the loss of one of four nodes (three masters send 25 MB each).
	BaseMigrationRate = 5 << 19 // 2.5 MiB/s
	// maxFullCopyTime is the time in which a throttled node can send all its data. After the loss of one of N nodes, each
	// of the others sends about 1/(N-1) of its data.
	maxFullCopyTime = 6 * time.Hour
)

// MinMigrationRate returns the bytes per second below which the adaptive throttle slows the migrations of a node
// that holds the given bytes only if it is overloaded.
func MinMigrationRate(heldBytes float64) float64 {
	return max(BaseMigrationRate, FullCopyRate(heldBytes))
}

// FullCopyRate is the part of MinMigrationRate that a node keeps even if clients have to wait.
func FullCopyRate(heldBytes float64) float64 { return heldBytes / maxFullCopyTime.Seconds() }
