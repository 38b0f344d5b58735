package migrate

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/wire"
)

// Two Full replicas can differ if the master failed with a write in flight, or if a replica had no space for a write.
// Each node lists such partitions in its report, and the next acting master compares their replicas first. Until that
// comparison ends, a read can return a write that only some replicas have, and a second crash can roll that write
// back.
//
// A corrupt record gets a version that sorts just before that of the intact record, and after all earlier versions. A
// comparison with an intact replica therefore repairs the record, and never restores an older version. A write from
// the other side of a network partition replaces a corrupt record, even if that write is older.

// markMayDiffer marks the partitions whose replicas may differ although their states are equal.
// That is the case if a member reports it, or if the last master is not in v: a write that it had
// in flight may have reached only some replicas. A master that remains a member repeats its writes
// itself.
func (c *Core) markMayDiffer(v *cluster.View, plan *partition.Plan) {
	if planted.Is(planted.SurvivorsNotCompared) {
		return
	}
	lost := c.masterLostFunc(v.Members)
	for pid := range plan.Partitions {
		next := &plan.Partitions[pid]
		reported := next.MayDiffer && next.InSync(c.replicaStates.Replicas[pid])
		c.replicaMayDiffer[pid] = c.replicaMayDiffer[pid] || reported || lost(pid)
		c.knownIdentical[pid] = c.staysIdentical(pid, v, next)
	}
}

// reportMayDiffer marks in r the Full replicas that, as far as this node knows, may differ from
// others with the same state.
func (c *Core) reportMayDiffer(r *partition.Report, members []cluster.Member) {
	lost := c.masterLostFunc(members)
	for pid := range r.Replicas {
		if r.Replicas[pid].State == lineage.Full && (c.replicaMayDiffer[pid] || lost(pid)) {
			r.MayDiffer[pid] = lineage.Uncompared
		}
	}
}

// masterLostFunc returns a function that reports whether the master of an available partition is
// missing from members.
func (c *Core) masterLostFunc(members []cluster.Member) func(pid int) bool {
	if c.selfIndex == partition.NoMember {
		return func(int) bool { return false }
	}
	gone := make([]bool, len(c.view.Members))
	for i, m := range c.view.Members {
		gone[i] = !slices.ContainsFunc(members, func(n cluster.Member) bool {
			return n.Node == m.Node && n.Inc == m.Inc
		})
	}
	return func(pid int) bool {
		part := &c.plan.Partitions[pid]
		// The final master may have taken over without this node's knowledge, so its loss counts too.
		return part.Available && (gone[part.Master] || gone[part.FinalMaster])
	}
}

// markMayDifferIfMerging marks the local replica as possibly different if the partition has diverged replicas
// (duplicates). Once the acting master starts to merge them, the in-sync replicas are behind until it has filled them.
// An incomplete replica need not be marked, because it is filled anyway.
func (c *Core) markMayDifferIfMerging(pid int) {
	part := &c.plan.Partitions[pid]
	full := c.replicaStates.Replicas[pid].State == lineage.Full && !part.StartsEmpty // a fresh partition is empty on all members
	c.replicaMayDiffer[pid] = full && (c.replicaMayDiffer[pid] || len(part.Duplicates) > 0)
}

// ReplicasToCompare returns the in-sync members whose replicas may have records that this node, the acting master,
// lacks. They are merged before the duplicates, so that conflicts are resolved against all records of the
// in-sync replicas. The newer version wins, because the lineages are equal. Call it after Commit.
// Transactions also query these members first.
func (c *Core) ReplicasToCompare(pid int) []uint16 {
	if j := c.jobs[pid]; j != nil {
		return j.membersToCompare
	}
	return nil
}

// membersToCompare returns the in-sync members whose replicas may differ from this node's; see ReplicasToCompare.
func (c *Core) membersToCompare(pid int) []uint16 {
	isUnproven := c.cfg.Strong && !c.knownIdentical[pid]
	if !c.replicaMayDiffer[pid] && !isUnproven {
		return nil
	}
	return inSyncMembers(&c.plan.Partitions[pid])
}

// inSyncMembers returns the members, other than the master, whose replicas are in sync with the master's.
func inSyncMembers(part *partition.PartitionPlan) []uint16 {
	return slices.DeleteFunc(slices.Clone(part.WriteSet), func(m uint16) bool {
		return m == part.Master || slices.Contains(part.ReplicasToFill, m)
	})
}

// comparesOnly reports whether j compares in-sync replicas and has no duplicates to merge. Its merging stage
// transfers very little data.
func (j *job) comparesOnly() bool { return len(j.membersToCompare) > 0 && len(j.plan.Duplicates) == 0 }

// mergesReplicas reports whether j merges any replica, so that the in-sync replicas must be filled too.
func (j *job) mergesReplicas() bool { return len(j.membersToCompare)+len(j.plan.Duplicates) > 0 }

// handleMerged handles StepMerged, the notice that a merge has finished. For a diverged replica, the message means
// that the acting master has all its records. For an in-sync member, it means that all in-sync replicas are identical.
func (c *Core) handleMerged(from uint16, m *wire.Migrate) bool {
	pid := int(m.Partition)
	part := &c.plan.Partitions[pid]

	switch {
	case part.IsOutdated(c.selfIndex): // its deleted records must not become the base of a fill
		c.dropAndAcknowledge(from, m)
		return true
	case hasDiverged(part, c.selfIndex):
		before := c.replicaStates.Replicas[pid]
		lineageBefore := c.replicaStates.Lineages[pid]
		c.setReplicaState(pid, c.plan.ReplicaAfterMerge(pid, c.selfIndex, before))
		c.rememberDemotedReplica(pid, before, lineageBefore)
		c.markMerged(pid)
	case slices.Contains(part.WriteSet, c.selfIndex):
		c.replicaMayDiffer[pid] = false
	default:
		return false
	}
	c.acknowledge(from, m)
	return true
}
