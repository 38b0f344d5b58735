package xdr

import (
	"math"

	"headroom/node/internal/planted"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

// entriesPerLock is the number of index entries that are visited under one lock of the engine.
const entriesPerLock = 256

// Index iterates over the metadata of a partition. *storage.Engine implements it.
type Index interface {
	ScanMeta(pid int, from uint64, max int, fn func(d *record.Digest, m *record.Meta)) (next uint64, done bool)
}

// BucketHashes returns the bucket hashes of the records that q selects. They do not depend on the Views in which
// the records were written. self is the number of this cluster.
func BucketHashes(index Index, self uint8, q *wire.BucketHashes) [wire.LinkBuckets]uint64 {
	return hashFirstEntries(index, self, q, math.MaxInt)
}

// DifferingBuckets compares the hashes of a shipping cluster with those of this one, and returns a bit for each bucket
// that differs.
func DifferingBuckets(index Index, self uint8, q *wire.BucketHashes) (buckets uint64) {
	// This cluster may have far more records in the range than the sender. Omitting some is safe, because the sender
	// then only offers more versions.
	for i, sum := range hashFirstEntries(index, self, q, 4*DefaultRecordsPerRange) {
		if sum != q.Sums[i] {
			buckets |= 1 << i
		}
	}
	return buckets
}

// hashFirstEntries is like BucketHashes, but stops after about limit index entries.
func hashFirstEntries(index Index, self uint8, q *wire.BucketHashes, limit int) (sums [wire.LinkBuckets]uint64) {
	r := q.Range
	for from, done := r.First, false; !done && from < r.End && limit > 0; {
		from, done = index.ScanMeta(int(q.Partition), from, entriesPerLock, func(d *record.Digest, m *record.Meta) {
			limit--
			if b := bucketOf(d, r); b < wire.LinkBuckets && countsInHashes(m, q.Second, q.OldestMS) {
				sums[b] ^= storage.Fingerprint(d, m.Version.Global(self))
			}
		})
	}
	return sums
}

// NextPage fills an offer with the next versions of a comparison. It also offers tombstones that are
// too old to count in the bucket hashes, because they still block older versions from the remote
// cluster. self is the number of this cluster.
func (c *Comparison) NextPage(index Index, self uint8, o *wire.VersionOffer) (digests []record.Digest) {
	const enough = wire.MaxOfferVersions / 2 // ScanMeta may visit more entries than requested
	for !c.IsLastPage && len(digests) < enough {
		c.Cursor, c.IsLastPage = index.ScanMeta(c.Partition, c.Cursor, entriesPerLock, func(d *record.Digest, m *record.Meta) {
			if c.DifferingBuckets>>bucketOf(d, c.Range)&1 == 1 && isShippable(m) && len(digests) < wire.MaxOfferVersions {
				digests = append(digests, *d)
				o.Versions = append(o.Versions, record.DigestVersion{Digest: *d, Version: m.Version.Global(self)})
			}
		})
		c.IsLastPage = c.IsLastPage || c.Cursor >= c.Range.End
	}
	return digests
}

// bucketOf returns a record's hash bucket in r. For a record after r, the result is at least wire.LinkBuckets.
func bucketOf(d *record.Digest, r wire.Range) uint64 {
	return (uint64(d.Place()) - r.First) * wire.LinkBuckets / (r.End - r.First)
}

// isShippable reports whether a version can be sent to another cluster.
func isShippable(m *record.Meta) bool {
	return !m.Unreadable && !(m.Tombstone && planted.Is(planted.LinkDeletesNotCompared))
}

// countsInHashes reports whether a version counts in the bucket hashes. A record that is live at the Unix time sec
// counts. A tombstone or an expired record counts only if it was stamped at oldestMS or later, because one of the
// clusters may already have removed an older one.
func countsInHashes(m *record.Meta, sec uint32, oldestMS int64) bool {
	return isShippable(m) && (m.Live(sec) || m.Version.Stamp.Millis() >= oldestMS)
}
