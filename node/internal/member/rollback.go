package member

import (
	"time"

	"headroom/node/internal/protocol/viewplan"
	"headroom/node/lineage"
	"headroom/node/storage"
)

// demoteRolledBackLocked demotes the Full replicas whose files were rolled back to an older state, if another
// member serves the partition. The plan already treats these replicas as incomplete. The caller holds the
// migration lock.
func (s *Namespace) demoteRolledBackLocked(c *viewplan.Namespace) {
	counter := c.RollbackViewByNode[s.n.id]
	if counter == 0 {
		return
	}
	for pid, k := range &s.migration.core.ReplicaStates().Replicas {
		if k.State == lineage.Full && k.Key.Counter <= counter && c.Plan.Partitions[pid].Available {
			s.migration.core.Demote(pid)
		}
	}
}

// StoreUptime periodically adds the elapsed time to the uptime stored on the devices. The next start uses the
// uptime to detect a device that was rolled back while the others were not. Call it every few seconds, from
// one goroutine.
func (s *Namespace) StoreUptime() error {
	nowMS := s.n.Now().WallMS
	if s.files.uptimeStoredAtMS == 0 {
		s.files.uptimeStoredAtMS = nowMS
	}
	passed := (time.Duration(nowMS-s.files.uptimeStoredAtMS) * time.Millisecond).Abs()
	if released := s.n.absences.TombstoneReleases().ViewCounter; released > max(s.files.uptimeRelease, 1) {
		// After a release of tombstones, nothing could delete the old records of a device that is rolled back to
		// before the release. Advance the uptime by enough that even a small rollback is detected.
		s.files.uptimeRelease = released
		passed += 2 * storage.UptimeInterval
	}
	if passed < storage.UptimeInterval {
		return nil
	}
	s.files.uptimeStoredAtMS = nowMS
	return s.store.AddUptime(passed)
}
