// Package retention holds the periods for which a node keeps deleted and expired records.
// The node and the planner both read them, so that a plan counts what the node stores.
package retention

import "time"

const (
	// DefaultKeepDeletes is the default and the minimum of the keep-deletes setting.
	DefaultKeepDeletes = 24 * time.Hour
	// XDRKeepDeletes is the default of keep-deletes in a cluster with XDR. An XDR link may be down for this long
	// before a deleted record can reappear. A week is longer than repairing a link takes.
	XDRKeepDeletes = 7 * 24 * time.Hour
	// MaxKeepDeletes is the maximum of keep-deletes.
	MaxKeepDeletes = 90 * 24 * time.Hour
	// ClockMargin is how much longer than keep-deletes a tombstone stays, to allow for clock skew.
	ClockMargin = time.Hour
	// MinStrongTombstoneAge is the minimum age at which a strong-consistency namespace removes a
	// tombstone. Replicas that missed a delete are resynchronized, so a tombstone only has to
	// outlast the frames in flight.
	MinStrongTombstoneAge = time.Minute

	// ReapPassDuration is the duration of one pass that removes expired records and old tombstones
	// from all partitions.
	ReapPassDuration = time.Minute

	// IndexCleanupInterval is the pause between two index cleanups ("tomb raids"). A cleanup reads a whole device and frees the
	// index entries that were kept only because an older version might still be on it.
	IndexCleanupInterval = time.Hour
	// IndexCleanupPause is the pause after each write block that an index cleanup reads. With blocks of 1 MiB, a cleanup
	// therefore reads 10 MB/s.
	IndexCleanupPause = 100 * time.Millisecond
)
