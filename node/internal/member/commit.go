package member

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/wire"
)

// freeze stops everything that could change a replica or acknowledge a write. It returns the replica states, which
// stay fixed until the next View is committed. The argument lists the members of the proposed View.
func (ns *Namespace) freeze(members []cluster.Member) *partition.Report {
	ns.migration.mu.Lock()
	defer ns.migration.mu.Unlock()

	// Records that migration is storing without the lock must be in the store before the replicas are reported.
	ns.migration.writesOutsideLock.Wait()
	for pid := range cluster.Partitions {
		ns.Routes.WithdrawReplica(pid)
	}

	// A shard freezes and lists its writes in flight under one lock, so that no write can start in between.
	writing := map[int]lineage.DivergenceReasons{}
	for i := range ns.shards {
		sh := &ns.shards[i]
		sh.mu.Lock()
		sh.core.Freeze()
		sh.core.EachWriteInFlight(func(pid int, isRepeated bool) {
			writing[pid] |= lineage.WritesInFlight
			if !isRepeated {
				writing[pid] |= lineage.Uncompared
			}
		})
		ns.publishShardRoutesLocked(i)
		sh.mu.Unlock()
	}

	ns.applyDeviceChangesLocked()
	r := ns.migration.core.Freeze(members)

	// A write in flight may be on only some replicas, so the next View must not assume that they are equal.
	for pid, reasons := range writing {
		r.MayDiffer[pid] |= reasons
	}
	ns.repairs.divergence.AddToReport(r)
	ns.reportOutdatedAsSubsetLocked(r, members)
	return r
}

// commitView installs a View. The migration core commits first, because it determines which versions of
// a record the shards treat as conflicting.
func (ns *Namespace) commitView(now cluster.Instant, committed *viewplan.Namespace) {
	self := committed.View.Index(ns.n.id)
	if self < 0 {
		return
	}

	ns.migration.mu.Lock()
	ns.migration.writesOutsideLock.Wait()
	ns.plan.Store(committed)
	for pid := range committed.Plan.Partitions {
		m := uint32(wire.NoMaster)
		if committed.Plan.Partitions[pid].Available {
			m = uint32(committed.Plan.Partitions[pid].Master)
		}
		ns.Routes.SetMaster(pid, m)
	}

	ns.repairs.divergence.ForgetReported()
	ns.repairs.hasDeclinedReplicas.Store(false)
	ns.repairs.drainedForNextView.Store(false)

	ns.migration.core.SetStandIn(ns.standInPredicate(committed))
	ns.migration.core.SetAnnouncesStored(committed.AnnouncesStored)
	ns.migration.core.DelayFills(ns.n.absentees.DelayedUntil())
	ns.demoteRolledBackLocked(committed) // first, because such a replica must not be stored as Full again
	ns.demoteOutdatedLocked(committed)
	ns.migration.core.Commit(now, committed.View, committed.Plan)

	if !ns.IsStrong() { // a strong-consistency namespace installs the View later, in strongNamespace.Open
		ns.installViewLocked(committed, uint16(self))
	}
	ns.unlockMigration()
	ns.n.host.WakeMigration(ns)
}

// installViewLocked installs a View in the shards. The caller holds the migration lock.
func (ns *Namespace) installViewLocked(committed *viewplan.Namespace, self uint16) {
	for i := range ns.shards {
		sh := &ns.shards[i]
		list := ns.shardAssignments(committed, i, self)
		sh.mu.Lock()
		sh.core.SetDefaultTTL(ns.defaultTTL())
		sh.core.Commit(ns.n.Now(), committed.View, list)
		ns.publishShardRoutesLocked(i)
		ns.applyShardEffectsLocked(i)
		sh.mu.Unlock()
	}
	for pid := range cluster.Partitions {
		ns.publishReplicaLocked(pid)
	}
	if ns.IsStrong() && ns.n.hasReplicaSubscribers.Load() { // the map of the commit has listed no replicas
		ns.n.host.PushMap(false)
	}
	ns.migration.takeDrained() // discard the partitions drained in the previous View; this View has none yet
	ns.applyMigrationEffectsLocked()
}

// confirmMemberCommitted notifies the migration core that a member has committed the current View.
func (ns *Namespace) confirmMemberCommitted(m cluster.NodeID) {
	ns.withMigrationCore(func(core *migrate.Core) {
		if core.HandleViewCommitted(m) {
			ns.n.host.WakeMigration(ns)
		}
	})
}

// shardAssignments returns this node's roles in the partitions of one shard. The migration core must
// already have committed the plan.
func (ns *Namespace) shardAssignments(committed *viewplan.Namespace, index int, self uint16) []txn.Assignment {
	list := make([]txn.Assignment, 0, cluster.Partitions/len(ns.shards)+1)
	members := committed.View.Members
	for pid := index; pid < cluster.Partitions; pid += len(ns.shards) {
		part := &committed.Plan.Partitions[pid]
		a := txn.Assignment{Partition: pid, ReplicaDropped: ns.migration.core.HasDeclined(pid)}
		if part.Available {
			a.Master = members[part.Master].Node
			a.InWriteSet = slices.Contains(part.WriteSet, self)
		}
		if part.Available && part.Master == self {
			a.WriteSet = writeSetWithout(committed, pid, ns.n.id)
			for i, m := range part.Duplicates {
				a.Duplicates = append(a.Duplicates, txn.Duplicate{Node: members[m].Node, Lineages: ns.migration.core.MergeLineages(pid, i)})
			}
			for _, m := range ns.migration.core.ReplicasToCompare(pid) {
				a.ReplicasToCompare = append(a.ReplicasToCompare, members[m].Node)
			}
		}
		list = append(list, a)
	}
	return list
}

// writeSetWithout returns a partition's write set without self. The set is fixed for the whole
// View, except that a node leaves it by reporting that it has dropped or declined its replica.
func writeSetWithout(committed *viewplan.Namespace, pid int, self cluster.NodeID) []cluster.NodeID {
	var list []cluster.NodeID
	for _, m := range committed.Plan.Partitions[pid].WriteSet {
		if n := committed.View.Members[m].Node; n != self {
			list = append(list, n)
		}
	}
	return list
}

// publishShardRoutesLocked publishes the routes of a shard's partitions to lock-free readers. The caller
// holds the shard's lock.
func (ns *Namespace) publishShardRoutesLocked(index int) {
	for pid := index; pid < cluster.Partitions; pid += len(ns.shards) {
		ns.publishRouteLocked(ns.shards[index].core, pid)
	}
}

func (ns *Namespace) publishRouteLocked(core *txn.Core, pid int) {
	ns.Routes.Publish(pid, core.Serves(pid))
	ns.Routes.PublishForwarding(pid, core.ForwardsTo(pid))
}
