package reclaim

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/retention"
	"headroom/node/storage"
)

const (
	// overdueDeadline is the timeout for deleting an expired record. The reaper's next pass retries
	// a failed delete.
	overdueDeadline = 2 * time.Second
)

// seenBy records a partition's newest version at a point in monotonic time.
type seenBy struct {
	at      cluster.Instant
	version record.Version
}

// reapStrong is Reap for a strong namespace. The master deletes expired records with ordinary
// writes, so that all readers agree. The age of a tombstone is not taken from a wall clock. Instead
// it is removed when it is no newer than the version that was newest a while ago.
func (r *Reaper) reapStrong(pid int, wallMS int64, horizon time.Duration) (removed, buried int) {
	now, seen := r.cfg.Host.Now(), &r.seen[pid]
	ripe := seen.at != 0 && now.Sub(seen.at) >= min(horizon, retention.StrongTombstones)
	limit, newest := seen.version, record.Version{}
	serves := r.cfg.Routes.Serves(pid)
	var dead, overdue []record.DigestVersion
	var reaped storage.Watermark // an expired record stays until it is deleted, so Expiry remains zero
	var cursor storage.Cursor
	for done := false; !done; {
		dead, overdue = dead[:0], overdue[:0]
		cursor, done = r.cfg.Store.Each(pid, cursor, visitEntries, func(d *record.Digest, m *record.Meta) {
			if m.Version.Newer(newest) {
				newest = m.Version
			}
			switch {
			case m.Tombstone && ripe && !m.Version.Newer(limit):
				dead = append(dead, record.DigestVersion{Digest: *d, Version: m.Version})
			case serves && m.Expired(uint32(wallMS/1000)):
				overdue = append(overdue, record.DigestVersion{Digest: *d, Version: m.Version})
			}
		})
		for i := range dead {
			reaped.Tombstones = max(reaped.Tombstones, dead[i].Version.Written()+1)
			if r.remove(&dead[i]) {
				removed++
			}
		}
		for i := range overdue {
			r.cfg.Namespace.Delete(overdue[i], 0, nil, now.Add(overdueDeadline))
		}
		buried += len(overdue)
	}
	r.cfg.Store.MarkReaped(pid, reaped)
	if ripe || seen.at == 0 {
		*seen = seenBy{now, newest}
	}
	return removed, buried
}
