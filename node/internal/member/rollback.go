package member

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/storage"
)

// demoteRolledBackLocked demotes the replicas from files that were rolled back, as the plan assumes,
// if another member serves the partition. The caller holds the migration lock.
func (s *Space) demoteRolledBackLocked(c *Committed) {
	counter := c.rollbacks.counters[s.n.id]
	if counter == 0 {
		return
	}
	for pid, k := range &s.mig.core.Copies().Copies {
		if k.State == lineage.Full && k.Key.Counter <= counter && c.Plan.Parts[pid].Available {
			s.mig.core.Demote(pid)
		}
	}
}

// RolledBack lists the members that have replicas of unavailable partitions, but in files that
// were rolled back.
func (c *Committed) RolledBack() []cluster.NodeID { return c.rollbacks.blocking }

// rollbacks describes the members of a view whose files were rolled back.
type rollbacks struct {
	counters map[cluster.NodeID]uint64 // see partition.Ages.RolledBack
	blocking []cluster.NodeID          // see Committed.RolledBack
}

// planAP computes the plan of an AP namespace. members and reports are by member index.
func (n *Node) planAP(c *Committed, members []*partition.MemberReport, reports []*partition.Report, name string) {
	margin := partition.RollbackMargin + 2*n.cfg.ClockTolerance
	ages := partition.AgesOf(c.View, members, partition.AgeLimits{Absence: n.cfg.MaxAbsence, Rollback: margin})
	ages.DemoteRolledBack(reports)
	c.Plan = partition.NewPlan(partition.AbsenceIn(c.View, members, n.cfg.MaxAbsence).With(ages), c.View, c.Table, reports)
	c.Plan.Revive = c.Policy.Revive
	c.provenance = partition.ProvenanceAfter(c.Plan, members, name)
	c.rollbacks.counters = map[cluster.NodeID]uint64{}
	for m, r := range reports {
		id, counter := c.View.Members[m].Node, ages.RolledBack(m)
		if counter == 0 || r == nil {
			continue
		}
		c.rollbacks.counters[id] = counter
		for pid, k := range &r.Copies {
			if k.State == lineage.Subset && k.Key.Counter <= counter && !c.Plan.Parts[pid].Available {
				c.rollbacks.blocking = append(c.rollbacks.blocking, id)
				break
			}
		}
	}
	slices.Sort(c.rollbacks.blocking)
}

// StoreUptime records the passing of time on the devices if that is due, so that the next start
// detects a device that was rolled back on its own. Call it every few seconds, from one goroutine.
func (s *Space) StoreUptime() error {
	nowMS := s.n.Now().WallMS
	if s.uptimeAtMS == 0 {
		s.uptimeAtMS = nowMS
	}
	passed := (time.Duration(nowMS-s.uptimeAtMS) * time.Millisecond).Abs()
	if passed < storage.UptimeEvery {
		return nil
	}
	s.uptimeAtMS = nowMS
	return s.store.AddUptime(passed)
}
