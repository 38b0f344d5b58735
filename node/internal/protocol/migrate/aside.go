package migrate

import (
	"headroom/node/lineage"
	"headroom/node/partition"
)

// Dispose carries out a decision on a replica that takes no part in the current view: one in
// partition.Part.Aside, or one that is set aside. Call it after Commit or just before Freeze. The
// result takes effect in the next view.
func (c *Core) Dispose(pid int, d partition.Disposal) {
	switch d {
	case partition.Keep:
		c.setReplicaState(pid, c.report.Copies[pid].SetAside())
	case partition.Merge:
		c.setReplicaState(pid, lineage.Copy{State: lineage.Subset, Key: c.view.Key})
	case partition.Drop:
		c.dropReplica(pid)
		c.progress.Forgotten++
	}
	c.out.Persist = c.cfg.Persistent
}
