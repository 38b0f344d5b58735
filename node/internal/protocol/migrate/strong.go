package migrate

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/wire"
)

// Migration differs in three ways for a strong-consistency namespace.
//
// Nothing migrates at the commit of a View. Migration starts once all members have committed the View (Seal) and have
// persisted that fact (Open).
//
// A failed master may have left a write on only some replicas. The in-sync replicas are therefore compared before any
// client sees the records of just one of them, unless their master knows that they are identical; see staysIdentical.
//
// An incomplete replica is overwritten with the master's records, never merged. If it has a newer
// version or an extra record, that write reached no complete replica. The storage engine cannot go
// back to an older version, because recovery could find the newer one on the device again. The
// master therefore rewrites its own state of such a record to all replicas, with a version of this
// View.

// SetStrong changes Config.Strong. Call it before Commit.
func (c *Core) SetStrong(strong bool) { c.cfg.Strong = strong }

// LoadEstablished restores the values of partition.Report.EstablishedViews that an earlier process persisted. Call it
// before the first Freeze. Where LoadReplicaStates has restored a newer View, that View is kept, because a crash can occur between
// the writes of the replica state file and the votes file.
func (c *Core) LoadEstablished(r *partition.Report) {
	for pid, k := range r.EstablishedViews {
		if c.replicaStates.EstablishedViews[pid].Less(k) {
			c.replicaStates.EstablishedViews[pid] = k
		}
	}
}

// DistrustReplicas marks all replicas as Leftover, so that none counts as complete, and forgets the Views in which they
// accepted writes. It is for a data directory that is outdated or belongs to another cluster. Call it before Commit.
func (c *Core) DistrustReplicas() {
	c.replicaStates.DemoteAllToSpares()
	for _, o := range c.KeptOffline {
		o.Distrusted = true
		o.Replica.State = lineage.Leftover
		o.lineage = ""
	}
	c.changeCount++
}

// commitStrong moves one replica to its state in a View that is not sealed yet.
func (c *Core) commitStrong(pid int) {
	r := &c.replicaStates
	r.Replicas[pid], r.EstablishedViews[pid] = c.plan.StrongStateAfterCommit(pid, c.selfIndex, r.Replicas[pid], r.EstablishedViews[pid])
}

// Seal reports to the Core that all members have committed the View. From then on, this node
// regards replicas of earlier Views as incomplete. Persist the result of ReplicaStates before notifying
// other members, and call Open when they have done the same.
func (c *Core) Seal() {
	for pid := range c.plan.Partitions {
		part := &c.plan.Partitions[pid]
		if !part.Available {
			continue
		}
		c.replicaStates.EstablishedViews[pid] = c.plan.Key
		after := c.plan.StrongStateAfterSeal(pid, c.replicaStates.Replicas[pid])
		c.setReplicaState(pid, after)
	}
	c.changeCount++
}

// Open begins the migrations of the View.
func (c *Core) Open(now cluster.Instant) {
	c.now = max(c.now, now)
	c.frozen = false
	c.openedView = c.view.Key
	c.hasReadyWork = true

	for pid := range c.plan.Partitions {
		if c.plan.Partitions[pid].StartsEmpty && c.replicaStates.Replicas[pid].State == lineage.None {
			c.store.DropPartition(pid)
		}
		if j := c.jobs[pid]; j != nil && j.yieldsMastership {
			c.effects.Drain = append(c.effects.Drain, j.pid)
		}
	}
}

// staysIdentical reports whether this node knows that the in-sync replicas of a partition are identical in the View v, whose
// plan for it is next. That is so if it stays the master, has had no migration left, and has replicated to the same
// processes: they have all its acknowledged writes, and it repeats the others. Call it before the View is replaced.
func (c *Core) staysIdentical(pid int, v *cluster.View, next *partition.PartitionPlan) bool {
	// In a View that this node has missed, a replica may have reported a corrupt record, which it does only once.
	if c.selfIndex == partition.NoMember || c.openedView != c.view.Key || v.Key.Counter != c.view.Key.Counter+1 {
		return false
	}

	last := &c.plan.Partitions[pid]
	wasMaster := last.Available && c.actingMasters[pid] == c.selfIndex && c.jobs[pid] == nil
	staysMaster := next.Available && v.Members[next.Master].Node == c.cfg.Self
	isNew := func(m uint16) bool {
		i := c.view.Index(v.Members[m].Node)
		return i < 0 || c.view.Members[i].Inc != v.Members[m].Inc || !slices.Contains(last.Replicas, uint16(i))
	}
	return wasMaster && staysMaster && !next.HasSuspectReplica && !slices.ContainsFunc(inSyncMembers(next), isNew)
}

// resolvingStage returns the stage after which the master can serve without querying other replicas.
// With strong consistency, the in-sync replicas must first be identical; see requeueIfResolved.
func (c *Core) resolvingStage() stage {
	if c.cfg.Strong {
		return stageFilling
	}
	return stageMerging
}

// requeueIfResolved checks whether j has made all in-sync replicas identical and is about to fill the first incomplete
// one. If so, it adds the partition to Effects.MergedPartitions, queues j behind the other partitions' comparisons, and
// returns true.
func (c *Core) requeueIfResolved(j *job) bool {
	if j.stage != stageFilling || !c.hasComparisonPriority(j) || fillPriority(j.plan, j.targetMembers[j.targetIndex]) == priorityInSync {
		return false
	}
	c.effects.MergedPartitions = append(c.effects.MergedPartitions, j.pid)
	c.requeueAfterComparison(j)
	return true
}

// queueStrongFill queues the records that the receiver lacks or has in an older version. Records that
// only the receiver has, or has in a newer version, are rewritten first, unless that version
// belongs to this View and so arrived by replication.
func (c *Core) queueStrongFill(j *job, mine, theirs []wire.DigestVersion) {
	ours := versionsByDigest(mine)
	for i := range theirs {
		t := &theirs[i]
		v, ok := ours[t.Digest]
		receiverIsAhead := !ok || t.Version.Newer(v)
		if receiverIsAhead && c.isOfEarlierView(t.Version) && !planted.Is(planted.StrongReplicaMerged) {
			j.transfer.pendingRewrites = append(j.transfer.pendingRewrites, t.Digest)
		}
	}
	j.transfer.pendingDigests = appendNewerDigests(j.transfer.pendingDigests, mine, theirs)
}

// rewriteRemovedRecords schedules a rewrite of the queued records whose tombstones this node has since
// removed. The receiver may still have the version from before the delete.
func (c *Core) rewriteRemovedRecords(j *job, queued []record.Digest) {
	if !c.cfg.Strong {
		return
	}
	for i := range queued {
		if _, ok := c.store.Meta(&queued[i]); !ok {
			j.transfer.pendingRewrites = append(j.transfer.pendingRewrites, queued[i])
		}
	}
}

// isOfEarlierView reports whether v was written in a View before the current one.
func (c *Core) isOfEarlierView(v record.Version) bool { return uint64(v.Regime) < c.view.Key.Counter }

const (
	maxConcurrentRewrites = 16                    // the records rewritten at once; each is a write on this node
	rewritePollInterval   = 10 * time.Millisecond // the interval at which their completion is checked
)

// advanceRewrites queues the records that have been rewritten, and requests the rewrite of the
// others.
func (c *Core) advanceRewrites(j *job) {
	tr := &j.transfer

	// The list can have thousands of records, but only the first ones are being rewritten.
	checked := min(len(tr.pendingRewrites), maxRecordsPerCall)
	waiting := slices.DeleteFunc(tr.pendingRewrites[:checked], func(d record.Digest) bool {
		m, ok := c.store.Meta(&d)
		done := ok && !c.isOfEarlierView(m.Version)
		if done {
			tr.pendingDigests = append(tr.pendingDigests, d)
		}
		return done
	})
	tr.pendingRewrites = append(waiting, tr.pendingRewrites[checked:]...)
	if len(tr.pendingRewrites) == 0 {
		return
	}

	// Package txn does not report the end of a rewrite, so the timer polls for a version of this View.
	c.effects.Rewrite = append(c.effects.Rewrite, tr.pendingRewrites[:min(len(tr.pendingRewrites), maxConcurrentRewrites)]...)
	tr.blocked = true
	c.resetTimer(j)
}
