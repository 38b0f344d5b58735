package xdr

import (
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

// BucketHashes returns the bucket hashes of a partition's records. They do not depend on the Views in which
// the records were written. self is the number of this cluster.
func BucketHashes(index Index, self uint8, q *wire.BucketHashes) (sums [wire.LinkBuckets]uint64) {
	var from uint64
	for done := false; !done; {
		from, done = index.ScanMeta(int(q.Partition), from, entriesPerLock, func(d *record.Digest, m *record.Meta) {
			if countsInHashes(m, q.Second, q.OldestMS) {
				sums[bucketOf(d)] ^= storage.Fingerprint(d, m.Version.Global(self))
			}
		})
	}
	return sums
}

// NextPage fills an offer with the next versions of a comparison. It also offers tombstones that are
// too old to count in the bucket hashes, because they still block older versions from the remote
// cluster. self is the number of this cluster.
func (c *Comparison) NextPage(index Index, self uint8, o *wire.VersionOffer) (digests []record.Digest) {
	const enough = wire.MaxOfferVersions / 2 // Each may visit more entries than requested
	for !c.IsLastPage && len(digests) < enough {
		c.Cursor, c.IsLastPage = index.ScanMeta(c.Partition, c.Cursor, entriesPerLock, func(d *record.Digest, m *record.Meta) {
			if c.DifferingBuckets>>bucketOf(d)&1 == 1 && isShippable(m) && len(digests) < wire.MaxOfferVersions {
				digests = append(digests, *d)
				o.Versions = append(o.Versions, record.DigestVersion{Digest: *d, Version: m.Version.Global(self)})
			}
		})
	}
	return digests
}

// bucketOf returns a record's hash bucket. The records of a bucket are adjacent in the index.
func bucketOf(d *record.Digest) int { return int(d[4] >> 2) }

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
