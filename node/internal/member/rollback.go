package member

import (
	"time"

	"headroom/node/internal/protocol/viewplan"
	"headroom/node/lineage"
	"headroom/node/storage"
)

// demoteRolledBackLocked demotes the replicas from files that were rolled back, as the plan assumes,
// if another member serves the partition. The caller holds the migration lock.
func (s *Space) demoteRolledBackLocked(c *viewplan.Namespace) {
	counter := c.RolledBackIn[s.n.id]
	if counter == 0 {
		return
	}
	for pid, k := range &s.mig.core.Copies().Copies {
		if k.State == lineage.Full && k.Key.Counter <= counter && c.Plan.Parts[pid].Available {
			s.mig.core.Demote(pid)
		}
	}
}

// StoreUptime records the passing of time on the devices if that is due, so that the next start
// detects a device that was rolled back on its own. Call it every few seconds, from one goroutine.
func (s *Space) StoreUptime() error {
	nowMS := s.n.Now().WallMS
	if s.files.uptimeAtMS == 0 {
		s.files.uptimeAtMS = nowMS
	}
	passed := (time.Duration(nowMS-s.files.uptimeAtMS) * time.Millisecond).Abs()
	if passed < storage.UptimeEvery {
		return nil
	}
	s.files.uptimeAtMS = nowMS
	return s.store.AddUptime(passed)
}
