package viewplan

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/evict"
	"headroom/node/internal/protocol/registry"
	"headroom/node/partition"
)

// IsCache reports whether all intended members, present or absent, agree that any record may be lost.
func (ns *Namespace) IsCache() bool { return ns.Eviction.LRU && ns.Agreed.EvictsLRU }

// decideRestart decides whether the partitions of a cache that have no complete replica restart empty, which discards the
// records of absent nodes too. It therefore waits for those nodes, and a minority never restarts a partition.
func (cl *Cluster) decideRestart(c *Namespace, members []*partition.MemberReport, name string) {
	if !c.IsCache() || c.Table.RF() == 0 {
		return
	}

	absent := cl.Records.Select(func(r registry.Record) bool {
		return r.IsIntended() && (r.Presence == registry.Absent || r.Presence == registry.Stopped)
	})
	hasStalledDevice := slices.ContainsFunc(members, func(m *partition.MemberReport) bool {
		ns := m.Namespace(name)
		return ns != nil && len(ns.Stalled) > 0
	})

	switch {
	case c.Policy.ReviveRequested:
		c.restartsLost = true
	case len(absent) < len(members) && !hasStalledDevice && len(c.MembersWithoutNamespace) == 0:
		for _, m := range absent {
			c.RestartWait = max(c.RestartWait, cl.waitFor(m.Node))
		}
		c.restartsLost = c.RestartWait == 0
	}
}

// waitFor returns how much longer a restart waits for an absent node. The grace period counts only while the cluster runs, so
// neither a wrong clock nor a shutdown of all nodes shortens the wait.
func (cl *Cluster) waitFor(id cluster.NodeID) time.Duration {
	for _, d := range cl.sharedAbsences().Departed {
		if d.Node == id {
			return max(time.Duration(d.GraceSeconds)*time.Second, evict.AbsenceWait-time.Duration(d.AgeSeconds)*time.Second)
		}
	}
	return evict.AbsenceWait
}
