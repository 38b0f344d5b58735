package lineage

import "headroom/node/record"

// A failure can leave a renewal (see package txn) on only some replicas. The others then evict the version before it, and
// their clients see a miss. A merge therefore deletes a renewed record that the other replica has evicted.

// IsEvicted reports whether the LRU policy has evicted v. In a namespace with such evictions, that includes the zero
// Version, which stands for a missing record.
func (d *ConflictDetector) IsEvicted(v record.Version) bool {
	return d != nil && v.Written() < d.EvictedBefore
}

// RecordToMerge returns the duplicate's record, or a tombstone if it is the renewal of a record that the master has evicted.
func (d *ConflictDetector) RecordToMerge(ours record.Version, theirs record.Meta, body []byte) (record.Meta, []byte) {
	if theirs.Version.Stamp.IsRenewal() && d.IsEvicted(ours) {
		return d.tombstoneFor(theirs), nil
	}
	return theirs, body
}

// isEvictedByThem reports whether ours is a renewal, and the duplicate can lack that record only because it has evicted it.
// A replica receives the renewals of every View in which it takes part, and a fill passes them on with the lineage.
func (d *ConflictDetector) isEvictedByThem(ours record.Version) bool {
	return d.EvictedBefore != 0 && ours.Stamp.IsRenewal() && tookPartInView(d.theirs, ours)
}
