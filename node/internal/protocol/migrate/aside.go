package migrate

import (
	"headroom/node/lineage"
	"headroom/node/partition"
)

// ApplyDisposal merges, drops or sets aside a replica that takes no part in the current view. The replica is
// listed in partition.PartitionPlan.SetAside, or is already set aside. Call it after Commit or just before Freeze. The
// result takes effect in the next view.
func (c *Core) ApplyDisposal(pid int, d partition.Disposal) {
	switch d {
	case partition.Keep:
		c.setReplicaState(pid, c.replicaStates.Replicas[pid].AsSetAside())
	case partition.Merge:
		c.setReplicaState(pid, lineage.Replica{State: lineage.Subset, Key: c.view.Key})
	case partition.Drop:
		c.dropReplica(pid)
		c.progress.DroppedAsTooOld++
	}
	c.effects.Persist = c.cfg.Persistent
}
