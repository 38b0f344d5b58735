package migrate

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/lineage"
	"headroom/node/partition"
)

// A node with devices serves a view at once and stores its replica states in the background, so a crash can
// take it back to an earlier view. No other node may depend on state that such a crash can lose:
//
//   - A view is established for a partition, which outdates the replicas of earlier views, only
//     when the partition's master has stored that view.
//   - Until then, a Full replica that the view demotes is still stored and reported as Full.
//   - A master stores the records that it has merged before their source may discard them.
//
// For example, view 6 moves a partition's only replica from A to B, and both lose power just after the commit. A
// restarts with a replica of view 5, and B with none. If a third member already counted view 6 as the partition's
// newest, no replica could serve, although no stored record was lost. That member therefore keeps view 5 until A, the
// acting master, announces that it has stored view 6.
//
// Invariant: if any node knows that a view is established for a partition, some node's devices
// hold a Full replica of that view or a later one. The partition is therefore available whenever
// all nodes are members and have their devices.

// demotedReplica remembers a Full replica that the current view has demoted, until the view is
// established.
type demotedReplica struct {
	key     cluster.ViewKey // the replica's key when it was Full; zero if the partition has no demoted replica
	lineage lineage.Views   // the replica's lineage when it was Full
}

// SetAnnouncesStored sets, by member index, which members of the next view will announce that they have stored
// the view. The other members have no devices, and for them HandleViewCommitted counts as the
// announcement. Call SetAnnouncesStored just before Commit.
func (c *Core) SetAnnouncesStored(members []bool) { c.memberAnnouncesStored = members }

// announcesStored reports whether a member announces that it has stored the view.
func (c *Core) announcesStored(member uint16) bool {
	return int(member) < len(c.memberAnnouncesStored) && c.memberAnnouncesStored[member] && !planted.Is(planted.EstablishedBeforeStored)
}

// HandleViewStored records that a member has stored the replica states of a view. It reports whether that was
// not known before.
func (c *Core) HandleViewStored(view cluster.ViewKey, node cluster.NodeID) bool {
	if c.view == nil || c.frozen || c.view.Key != view {
		return false
	}
	i := c.view.Index(node)
	return i >= 0 && c.establishView(uint16(i))
}

// IsEstablished reports whether all members have stored the current view, or have committed it if they have no devices.
func (c *Core) IsEstablished() bool { return !slices.Contains(c.establishedByMaster, false) }

// hasStoredView reports whether this node's devices have the replica states of the current view.
func (c *Core) hasStoredView() bool {
	return c.cfg.Persistent && c.view != nil && c.persistedChanges >= c.changesAtCommit
}

// HasUnstoredDemotions reports whether the commit, or the release of a demoted replica, has yet to be persisted. The devices
// may then have Full replicas that DurableStates lacks.
func (c *Core) HasUnstoredDemotions() bool {
	return c.cfg.Persistent && c.persistedChanges < max(c.changesAtCommit, c.changesAtLastEstablish)
}

// establishView marks the current view as established for the partitions of a master. It returns false if the view was
// established already. That master may have acknowledged writes in the view, so from then on only replicas of this
// view are complete.
func (c *Core) establishView(master uint16) bool {
	if c.establishedByMaster[master] || c.cfg.Strong {
		return false
	}
	c.establishedByMaster[master] = true

	for pid := range c.plan.Partitions {
		part := &c.plan.Partitions[pid]
		if part.Master != master {
			continue
		}

		// Even a node without a replica persists this at once. After a power cut, a majority that starts without
		// the replicas would otherwise take the partition for new, and serve it as empty.
		ignored := planted.Is(planted.EstablishedIgnored) && master != c.selfIndex
		if !ignored && c.replicaStates.EstablishedViews[pid].Less(part.EstablishedView) {
			c.replicaStates.EstablishedViews[pid] = part.EstablishedView
			c.changeCount++
			c.effects.Persist = c.cfg.Persistent
		}

		// The master has a Full replica of this view, so the replicas that were kept as a fallback can be released.
		if !c.demotedReplicas[pid].key.IsZero() {
			c.demotedReplicas[pid] = demotedReplica{}
			c.changeCount++
			c.changesAtLastEstablish = c.changeCount
		}
		if c.selfIndex != partition.NoMember && c.plan.MayDropReplica(pid, c.selfIndex, c.replicaStates.Replicas[pid]) {
			c.dropReplica(pid)
		}
	}
	return true
}

// DemoteOutdated is like Demote, for a replica that is intact, but may lack the writes of absent nodes. The master's replica
// may have become Full only in memory, so this one is still stored as Full until the view is established.
func (c *Core) DemoteOutdated(pid int) {
	c.wasFullUntilCommit[pid] = c.replicaStates.Replicas[pid].State == lineage.Full
	c.Demote(pid)
}

// rememberDemotedReplica saves the state and lineage that a replica had until the current view demoted it from Full.
// It saves them only if the replica may be the only Full one that survives a crash.
func (c *Core) rememberDemotedReplica(pid int, before lineage.Replica, lineageBefore lineage.Views) {
	part := &c.plan.Partitions[pid]
	state := c.replicaStates.Replicas[pid].State
	wasFull := before.State == lineage.Full || c.wasFullUntilCommit[pid]
	isDemoted := wasFull && (state == lineage.Subset || state == lineage.Leftover)
	wasOutdated := before.Key.Less(part.ReportedEstablishedView)
	if !isDemoted || wasOutdated {
		return
	}

	masterMayLoseView := c.cfg.Persistent && c.announcesStored(part.Master) && !c.establishedByMaster[part.Master]
	if masterMayLoseView && !planted.Is(planted.DemotedBeforeStored) {
		c.demotedReplicas[pid] = demotedReplica{key: before.Key, lineage: lineageBefore}
	}
}

// DurableStates returns a copy of the replica states that the next process may rely on. The states are those of
// ReplicaStates, except that demoted replicas are still Full.
func (c *Core) DurableStates() *partition.Report {
	r := c.replicaStates
	c.restoreDemotedReplicas(&r)
	return &r
}

// restoreDemotedReplicas makes the demoted replicas Full again in r. They may have received writes since,
// so each gets a key that equals no other replica's.
func (c *Core) restoreDemotedReplicas(r *partition.Report) {
	for pid := range c.demotedReplicas {
		c.restoreDemotedReplica(r, pid)
	}
}

func (c *Core) restoreDemotedReplica(r *partition.Report, pid int) {
	d := &c.demotedReplicas[pid]
	if d.key.IsZero() {
		return
	}

	replica := &r.Replicas[pid]
	if replica.State == lineage.Leftover { // a Leftover has no lineage, whereas a Subset has kept its own
		r.Lineages[pid] = d.lineage
	}
	replica.State = lineage.Full
	replica.Key = lineage.RecoveredKey(d.key, c.cfg.Self, c.view.Members[c.selfIndex].Inc)
}

// mustSync reports whether the current stage of j may leave merged records that a crash could still lose.
// That holds even if j has merged none itself, because client requests and the jobs of earlier views
// merge records too.
func (c *Core) mustSync(j *job) bool {
	merges := j.stage == stageMerging && len(j.plan.Duplicates) > 0
	return merges && c.cfg.Persistent && !c.cfg.Strong && !planted.Is(planted.MergeAckedBeforeStored)
}

// awaitSync parks j, without occupying a migration slot, until this node has stored its records.
func (c *Core) awaitSync(j *job) {
	c.freeSlot(j)

	// No state has changed, but the new count forces another store of the states, which flushes the records first.
	c.changeCount++
	j.changesToPersist = c.changeCount
	c.jobsAwaitingSync = append(c.jobsAwaitingSync, j)
	c.effects.Persist = true
}

// resumeSyncedJobs continues the jobs whose records are stored.
func (c *Core) resumeSyncedJobs() {
	for len(c.jobsAwaitingSync) > 0 && c.jobsAwaitingSync[0].changesToPersist <= c.persistedChanges {
		c.queueJob(c.jobsAwaitingSync[0])
		c.jobsAwaitingSync = c.jobsAwaitingSync[1:]
	}
}
