package txn

import (
	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/record"
	"headroom/node/wire"
)

// Most writes are stamped with the present time. A restored record keeps its original write time, and a
// delete that carries out an earlier event, such as a truncation, is stamped with the time of that event.
// Conflicts with other clusters, or with the other side of a network partition, are then resolved by when the
// data changed and not by when the maintenance ran.

// isRestored reports whether the request is a put or delete of a restore.
func (req *Request) isRestored() bool {
	if req.Kind != wire.KindPut && req.Kind != wire.KindDelete {
		return false
	}
	_, _, ok := wire.CutRestored(req.Body)
	return ok
}

// keepsStamp reports whether the request's version was stamped by another cluster or comes from a backup.
// Such a version keeps its stamp across a View change.
func (req *Request) keepsStamp() bool {
	return req.IsShipped() || (req.Kind == wire.KindPut && req.isRestored())
}

// isBackground reports whether the request is maintenance work that no application waits for.
func (req *Request) isBackground() bool {
	return req.isRestored() || req.ExpectedVersion != (record.Version{}) || req.isRenewal()
}

// Evictions gives a Core the eviction state that affects new versions.
type Evictions interface {
	// MinUnevictedStamp returns the lowest stamp that a version with the given expiry can have without being evicted.
	MinUnevictedStamp(expiry uint32) hlc.Stamp
	// EvictsTombstones reports whether new versions should carry record.Meta.AlwaysHadTTL.
	EvictsTombstones() bool

	// MarkUsed reports that a client has used a record, which the LRU policy then renews instead of evicting it.
	MarkUsed(d *record.Digest)
	// RecordRead reports that a request has looked for a record; see lineage.AccessLog.
	RecordRead(d *record.Digest, isHit bool)
	// IsRenewalDue reports whether a live version is close to eviction by the LRU policy, and renewals are not paused.
	IsRenewalDue(now ClockReading, m *record.Meta) bool
	// ExpectsSpace is called for a write that lacks space. It reports whether the LRU policy is about to free some.
	ExpectsSpace(now cluster.Instant) bool
}

func (c *Core) minUnevictedStamp(expiry uint32) hlc.Stamp {
	if c.cfg.Evictions == nil {
		return 0
	}
	return c.cfg.Evictions.MinUnevictedStamp(expiry)
}

func (c *Core) evictsTombstones() bool {
	return c.cfg.Evictions != nil && c.cfg.Evictions.EvictsTombstones()
}

// versionForWrite returns the version of the write q, which has the given expiry and replaces old. old is zero if
// there is no record. The stamp is late enough that no earlier eviction applies to the new version, even if the write
// is a restore or this node's clock is behind that of the node that evicted.
func (c *Core) versionForWrite(now ClockReading, q *Request, old record.Version, expiry uint32) record.Version {
	v := c.nextVersion(now, old)
	if q.BackdatedStamp != 0 && !c.cfg.Strong {
		v.Stamp = min(v.Stamp, max(q.BackdatedStamp, old.Written().Next()))
	}

	// floor is the stamp that the write must exceed to replace the record on every replica.
	floor := old.Written()
	if old == (record.Version{}) && c.cfg.MaxReapedStamp != nil {
		floor = c.cfg.MaxReapedStamp(q.Digest.Partition())
		v.Stamp = max(v.Stamp, floor.Next()) // a replica may still hold a removed version that was stamped ahead
	}

	// An eviction cutoff may come from a clock that was ahead, so new stamps continue from the latest cutoff. That is
	// the cutoff for the earliest expiry. The stamps must still reflect the order of the writes, because eviction then
	// selects records by write time. A record without a TTL is evictable only if a cutoff covers such records too.
	isEvictable := expiry != noExpiry || c.minUnevictedStamp(noExpiry) != 0
	if latest := c.minUnevictedStamp(earliestExpiry); isEvictable && v.Stamp < latest {
		v.Stamp = latest.Next()
		if latest.Millis() > now.WallMS+hlc.MaxAheadMS { // otherwise c.maxStamp could spread one record's wrong stamp to other records
			v.Stamp = max(v.Stamp, c.maxStamp.Next())
		}
	}
	c.maxStamp = max(c.maxStamp, v.Stamp)

	// A restored record keeps its write time. If that is too early to take effect, a later stamp encodes it.
	written, _, restored := wire.CutRestored(q.Body)
	if !restored || q.Kind != wire.KindPut {
		return v
	}
	if written > v.Stamp && written.Millis() > now.WallMS+hlc.MaxAheadMS {
		return v // a write time far in the future would block later writes in XDR clusters
	}

	floor = max(floor, c.minUnevictedStamp(expiry))
	v.Stamp = written
	if written <= floor || written.IsRenewal() {
		v.Stamp = written.Reissue(floor)
	}
	c.maxStamp = max(c.maxStamp, v.Stamp)
	return v
}
