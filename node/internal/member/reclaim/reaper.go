package reclaim

import (
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/xdr"
	"headroom/node/record"
	"headroom/node/storage"
)

// Reaper removes the dead entries of a namespace. Its methods may be called from any goroutine.
type Reaper struct {
	cfg                 Config
	hasTTLsOrTombstones atomic.Bool                           // a record with a TTL or a tombstone may have been stored
	isLRU               atomic.Bool                           // the LRU policy is in force
	lastEstimate        atomic.Pointer[deadRecordEstimate]    // the latest result of estimateDeadFraction, or nil
	lastReapedStamps    [cluster.Partitions]atomic.Uint64     // by partition, the greatest stamp that was removed
	reapLocks           [cluster.Partitions]sync.Mutex        // by partition, held during Reap
	checkpoints         [cluster.Partitions]versionCheckpoint // by partition, for reapStrong

	evictedRecords   atomic.Uint64 // records evicted while this node was their master
	reclaimedEntries atomic.Uint64 // index entries that eviction has removed or reduced to a tombstone
}

// NewReaper returns the Reaper of a namespace.
func NewReaper(cfg Config) *Reaper { return &Reaper{cfg: cfg} }

// HasTTLsOrTombstones reports whether a record with a TTL or a tombstone was ever stored. Only then
// is there anything to Reap.
func (r *Reaper) HasTTLsOrTombstones() bool { return r.hasTTLsOrTombstones.Load() }

// RecordTTLOrTombstone records that a record with a TTL or a tombstone may have been stored.
func (r *Reaper) RecordTTLOrTombstone() {
	if !r.hasTTLsOrTombstones.Load() {
		r.hasTTLsOrTombstones.Store(true)
	}
}

// Reap removes the expired and evicted records of a partition, and the tombstones that are older than horizon or
// purged, that is, needed by no replica (see Namespace.IsTombstonePurged). It returns the number of entries that it
// removed, and the number of records that it replaced with a tombstone. reapRules.fateOf decides for each entry.
func (r *Reaper) Reap(pid int, wallMS int64, horizon time.Duration) (removed, tombstoned int) {
	return r.reap(pid, wallMS, horizon, 0)
}

// reap is Reap with a value for reapRules.evictsExpiredAt.
func (r *Reaper) reap(pid int, wallMS int64, horizon time.Duration, evictsExpiredAt uint32) (removed, tombstoned int) {
	r.reapLocks[pid].Lock()
	defer r.reapLocks[pid].Unlock()

	if r.cfg.Namespace.MayBeConverting() {
		return 0, 0
	}
	if r.cfg.Namespace.IsStrong() {
		return r.reapStrong(pid, wallMS, horizon)
	}
	if planted.Is(planted.TombstoneReapedEarly) {
		horizon /= 8
	}

	rules := r.rulesFor(pid, wallMS, horizon)
	rules.evictsExpiredAt = evictsExpiredAt
	removed, tombstoned = r.reapEvicted(pid, rules.nowSec, rules.links)

	reaped := rules.watermark()
	cutoffs := r.cfg.Store.Cutoffs()
	mayBeDue := duePages(max(rules.nowSec, evictsExpiredAt), cutoffs, rules.needsNoTombstone)

	var toRemove, toReplace []record.DigestVersion
	var afterPurged hlc.Stamp // just above the stamps of the purged entries
	var cursor storage.Cursor
	for done := false; !done; {
		// Search holds the partition's lock, so the entries are changed after it returns.
		toRemove, toReplace = toRemove[:0], toReplace[:0]
		cursor, done = r.cfg.Store.Search(pid, cursor, mayBeDue, func(d *record.Digest, m *record.Meta) {
			cutoffs.Apply(m)
			switch rules.fateOf(m) {
			case fateKeep:
			case fateReplace:
				toReplace = append(toReplace, record.DigestVersion{Digest: *d, Version: m.Version})
			case fatePurge:
				afterPurged = max(afterPurged, m.Version.Written()+1)
				fallthrough
			case fateRemove:
				toRemove = append(toRemove, record.DigestVersion{Digest: *d, Version: m.Version})
			}
		})

		for i := range toReplace {
			if r.cfg.Store.WriteTombstone(&toReplace[i].Digest, toReplace[i].Version) {
				tombstoned++
			} else {
				reaped.Expiry = 0 // the expired record may remain, so the watermark must not pass it
			}
		}

		for i := range toRemove {
			// An entry that hides an older version on a device stays in the index. The LRU policy would evict older live
			// records before it, so it must give up its body.
			v := &toRemove[i]
			if r.remove(v) {
				removed++
			} else if r.isLRU.Load() && r.cfg.Store.WriteTombstone(&v.Digest, v.Version) {
				r.remove(v)
				tombstoned++
			}
		}
	}

	// The scan after a crash skips the entries below the watermark. The watermark therefore covers the purged
	// tombstones too, but only up to the first one that is still needed.
	reaped.Tombstones = max(reaped.Tombstones, r.firstNeededTombstone(pid, afterPurged, rules.needsNoTombstone))
	r.cfg.Store.MarkReaped(pid, reaped)
	return removed, tombstoned
}

// duePages returns a filter for the index pages that may have an entry to reap at the Unix time sec.
func duePages(sec uint32, cutoffs storage.Cutoffs, needsNoTombstone func(record.Version) bool) func(*storage.Bounds) bool {
	return func(b *storage.Bounds) bool {
		hasOldTombstone := b.OldestTombstone != storage.NoStamp &&
			needsNoTombstone(record.Version{Regime: b.TombstoneRegime, Stamp: b.OldestTombstone})
		return b.Expiry <= sec || hasOldTombstone || cutoffs.MayCover(b)
	}
}

// firstNeededTombstone returns the lowest stamp of a tombstone that a partition must keep, or of a record that must leave
// one. It returns limit if that is lower.
func (r *Reaper) firstNeededTombstone(pid int, limit hlc.Stamp, needsNoTombstone func(record.Version) bool) hlc.Stamp {
	mayBeLower := func(b *storage.Bounds) bool { return min(b.OldestTombstone, b.OldestExpiring) < limit }
	var cursor storage.Cursor
	for done := limit == 0; !done; {
		cursor, done = r.cfg.Store.Search(pid, cursor, mayBeLower, func(_ *record.Digest, m *record.Meta) {
			if (m.Tombstone || m.Shortens) && !needsNoTombstone(m.Version) {
				limit = min(limit, m.Version.Written())
			}
		})
	}
	return limit
}

// reapEvicted reaps the records and tombstones that the eviction cutoffs cover. The Unix time sec only
// decides which records count as evicted rather than expired.
func (r *Reaper) reapEvicted(pid int, sec uint32, links *xdr.Deliveries) (removed, tombstoned int) {
	type victim struct {
		record.DigestVersion
		erase, live bool
	}

	cutoffs := r.cfg.Store.Cutoffs()
	var victims []victim
	var cursor storage.Cursor
	for done := len(cutoffs) == 0; !done; {
		victims = victims[:0]
		cursor, done = r.cfg.Store.Search(pid, cursor, cutoffs.MayCover, func(d *record.Digest, m *record.Meta) {
			erase := cutoffs.NeedsNoTombstone(m) && !links.NeedsTombstone(m) && !planted.Is(planted.EvictionLeavesTombstones)
			if erase || cutoffs.Evicts(m) {
				victims = append(victims, victim{record.DigestVersion{Digest: *d, Version: m.Version}, erase, m.Live(sec)})
			}
		})

		for i := range victims {
			v := &victims[i]
			switch {
			case v.erase && r.remove(&v.DigestVersion):
				removed++
			case !v.erase && r.cfg.Store.WriteTombstone(&v.Digest, v.Version):
				tombstoned++
			default:
				continue
			}

			// Every replica reclaims the entry, but only the master counts the record as evicted.
			r.reclaimedEntries.Add(1)
			if v.live && r.cfg.Routes.Serves(pid) {
				r.evictedRecords.Add(1)
			}
		}
	}
	return removed, tombstoned
}

// remove removes a dead record or a tombstone from the store, and reports whether it did.
func (r *Reaper) remove(v *record.DigestVersion) bool {
	// Only the stamps of the current View are recorded for MaxReapedStamp. A version of an earlier View loses against
	// any new write, whatever their stamps.
	if view := r.cfg.Node.View(); view != nil && v.Version.Regime >= uint32(view.Key.Counter) {
		last := &r.lastReapedStamps[v.Digest.Partition()]
		for old := last.Load(); !last.CompareAndSwap(old, max(old, uint64(v.Version.Written()))); {
			old = last.Load()
		}
	}
	r.cfg.Provenance.RecordDelete(v.Version.Regime) // the write recorded this too, but a crash may have lost that
	return r.cfg.Store.Remove(&v.Digest, v.Version)
}

// MaxReapedStamp returns the greatest stamp that was removed from a partition: see txn.Config.MaxReapedStamp.
func (r *Reaper) MaxReapedStamp(pid int) hlc.Stamp { return hlc.Stamp(r.lastReapedStamps[pid].Load()) }
