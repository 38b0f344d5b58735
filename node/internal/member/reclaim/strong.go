package reclaim

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/retention"
	"headroom/node/storage"
)

const (
	// expiryDeleteTimeout is the timeout for deleting an expired record. The reaper's next pass retries
	// a failed delete.
	expiryDeleteTimeout = 2 * time.Second
)

// versionCheckpoint records the version of a partition's newest tombstone at a point in monotonic time.
type versionCheckpoint struct {
	at            cluster.Instant // zero before the first checkpoint
	newestVersion record.Version
}

// reapStrong implements Reap for a strong-consistency namespace. The master deletes expired records with ordinary writes,
// so that all readers agree. Tombstones are aged without the wall clock: once the partition's checkpoint is
// old enough, the tombstones that are no newer than the checkpoint's version are removed.
func (r *Reaper) reapStrong(pid int, wallMS int64, horizon time.Duration) (removed, tombstoned int) {
	now := r.cfg.Host.Now()
	checkpoint := &r.checkpoints[pid]
	checkpointIsOld := checkpoint.at != 0 && now.Sub(checkpoint.at) >= min(horizon, retention.MinStrongTombstoneAge)
	checkpointIsOld = checkpointIsOld && !r.cfg.Namespace.KeepsTombstones(pid)
	limit := checkpoint.newestVersion

	sec := uint32(wallMS / 1000)
	removed, tombstoned = r.reapEvicted(pid, sec, nil) // the records that had expired or were evicted while the namespace was AP
	serves := r.cfg.Routes.Serves(pid)
	mayBeDue := func(b *storage.Bounds) bool {
		hasRecordToDelete := serves && b.Expiry <= sec
		return b.OldestTombstone != storage.NoStamp || hasRecordToDelete
	}

	var dead, expired []record.DigestVersion
	var newest record.Version        // the newest tombstone, for the next checkpoint
	var reaped storage.ReapWatermark // an expired record stays until it is deleted, so Expiry remains zero
	var cursor storage.Cursor
	for done := false; !done; {
		dead, expired = dead[:0], expired[:0]
		cursor, done = r.cfg.Store.Search(pid, cursor, mayBeDue, func(d *record.Digest, m *record.Meta) {
			if m.Tombstone && m.Version.Newer(newest) {
				newest = m.Version
			}
			switch {
			case m.Tombstone && checkpointIsOld && !m.Version.Newer(limit):
				dead = append(dead, record.DigestVersion{Digest: *d, Version: m.Version})
			case serves && m.Expired(sec):
				expired = append(expired, record.DigestVersion{Digest: *d, Version: m.Version})
			}
		})

		for i := range dead {
			reaped.Tombstones = max(reaped.Tombstones, dead[i].Version.Written()+1)
			if r.remove(&dead[i]) {
				removed++
			}
		}

		for i := range expired {
			r.cfg.Namespace.Delete(expired[i], now.Add(expiryDeleteTimeout))
		}
		tombstoned += len(expired)
	}

	r.cfg.Store.MarkReaped(pid, reaped)
	if checkpointIsOld || checkpoint.at == 0 {
		*checkpoint = versionCheckpoint{now, newest}
	}
	return removed, tombstoned
}
