package member

import (
	"slices"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/repair"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/lineage"
)

// stopGracePeriod is how long a leaving node keeps running after the other nodes can serve without it. In that
// time, clients switch to the new masters, and nodes that are stopped together learn of each other.
const stopGracePeriod = time.Second

// handover decides when the other nodes can do without a node that is leaving or quiesced.
type handover struct {
	*env
	*viewState
	*namespaceTable
	records   *memberRecords
	service   *serviceState
	progress  *progressReporter
	slowness  *slowness
	forwarder *forwarder

	dispensableSince  atomic.Int64 // the cluster.Instant since which the others can serve without this leaving node, or zero
	forwardsWaitStart atomic.Int64 // the cluster.Instant at which a leaving node began to wait for its forwarded requests
}

// MayStop reports whether a leaving node may exit. That is so when its handover is complete. A node whose records
// are on devices exits earlier if the other nodes have complete replicas: copying its data could take hours, and
// it brings the data back when it restarts. Call MayStop every LeavePollInterval.
func (ho *handover) MayStop() bool {
	if ho.IsHandoverComplete() {
		return true
	}
	if !ho.isDispensable() {
		ho.dispensableSince.Store(0)
		return false
	}

	now := ho.host.Now()
	ho.dispensableSince.CompareAndSwap(0, int64(now))
	waited := now.Sub(cluster.Instant(ho.dispensableSince.Load()))
	return waited >= stopGracePeriod && ho.forwardsDrainedOrTimedOut()
}

// AllQuiesced reports whether every member is quiesced, as when the whole cluster is stopped
// at once. Then no node takes partitions over, and a leaving node has nothing to wait for.
func (ho *handover) AllQuiesced() bool {
	v := ho.view.Load()
	return v != nil && len(repair.ActiveMembers(v.Members)) == 0 && !ho.slowness.isAloneButForSlowPeers(v)
}

// IsHandoverComplete reports whether the other nodes no longer need this node. That is true if the node is alone or removed. It is
// also true if the node is quiesced in the View, is the master of no partition, and no migration is running. Fills
// that are delayed or declined do not count.
func (ho *handover) IsHandoverComplete() bool {
	v := ho.view.Load()
	if v == nil || ho.records.IsRemoved() {
		return true
	}
	if len(v.Members) <= 1 {
		return !ho.slowness.isAloneButForSlowPeers(v)
	}
	if !ho.isQuiescedIn(v) {
		return false
	}

	// silent is a member whose progress is unknown, or zero.
	if sum, silent := ho.progress.ClusterProgress(v); silent != 0 || sum.Migrating {
		return false
	}
	return !ho.isMasterOfAnyPartition() && ho.forwardsDrainedOrTimedOut()
}

// isQuiescedIn reports whether this node is quiesced in the current View v, and the rosters have been adapted to that.
func (ho *handover) isQuiescedIn(v *cluster.View) bool {
	i := v.Index(ho.id)
	isChangingRoster := func(ns *Namespace) bool { return ns.IsStrong() && ns.votes.IsRosterChanging(v.Key) }
	return i >= 0 && v.Members[i].Quiesced && !ho.frozen.Load() && !slices.ContainsFunc(ho.namespaces, isChangingRoster)
}

// maxForwardsWait limits how long a leaving node waits for the responses to forwarded requests. A
// limit is needed because some clients may keep sending it requests.
const maxForwardsWait = time.Second

// forwardsDrainedOrTimedOut reports whether no forwarded request is in flight, or maxForwardsWait has passed since this
// method first found a request in flight.
func (ho *handover) forwardsDrainedOrTimedOut() bool {
	if ho.forwarder.ForwardsInFlight() == 0 {
		return true
	}
	now := ho.host.Now()
	ho.forwardsWaitStart.CompareAndSwap(0, int64(now))
	return now.Sub(cluster.Instant(ho.forwardsWaitStart.Load())) >= maxForwardsWait
}

// isDispensable reports whether the other nodes serve all partitions, and this node need not wait for their migrations.
func (ho *handover) isDispensable() bool {
	// An operator who quiesces a node before stopping it wants its data moved.
	if ho.service.quiesced.Load() || !slices.ContainsFunc(ho.namespaces, (*Namespace).mayStopBeforeFills) {
		return false
	}

	v := ho.view.Load()
	if v == nil || !ho.isQuiescedIn(v) {
		return false
	}
	if _, allReported := ho.progress.reportedProgress(v); !allReported || ho.isMasterOfAnyPartition() {
		return false
	}

	return !slices.ContainsFunc(ho.namespaces, func(ns *Namespace) bool { return ns.holdsNeededReplica() || ns.hasWritesInFlight() })
}

// isMasterOfAnyPartition reports whether this node is the acting master of any partition. A namespace that no
// other member has, or has a working device for, does not count, because no node could take it over.
func (ho *handover) isMasterOfAnyPartition() bool {
	for _, s := range ho.namespaces {
		c := s.CommittedPlan()
		if c == nil {
			continue
		}

		someCannotTakeOver := len(c.MembersWithoutNamespace)+len(c.MembersWithoutDevice) > 0
		if someCannotTakeOver && len(c.View.Members)-len(c.MembersWithoutDevice) == 1 {
			continue
		}

		self := c.View.Index(ho.id)
		for pid := range cluster.Partitions {
			if m, ok := s.Routes.Master(pid); ok && int(m) == self {
				return true
			}
		}
	}
	return false
}

// whyQuiesceIncomplete returns the reason why a quiesced node has not handed everything over, or "".
func (ho *handover) whyQuiesceIncomplete(v *cluster.View) string {
	i := v.Index(ho.id)
	if !ho.service.IsQuiesced() || i < 0 {
		return ""
	}
	for _, m := range v.Members {
		if !m.Quiesced {
			switch {
			case !v.Members[i].Quiesced:
				return "the cluster has not yet agreed that this node is quiesced; try again in a second"
			case ho.isMasterOfAnyPartition():
				return "this node is still handing partitions over; try again in a second"
			}
			return ""
		}
	}
	if len(v.Members) == 1 {
		return "this node is quiesced but keeps serving, because it is the only one: start another node to take over, or unquiesce this one"
	}
	return "every node is quiesced, so all keep serving: unquiesce another node"
}

// mayStopBeforeFills reports whether this node may stop while its replicas of the namespace are being replaced.
// Records in memory would lose a replica for good. With strong consistency and buffered writes, a crash of the remaining
// replica could leave a partition unavailable until an operator revives it.
func (ns *Namespace) mayStopBeforeFills() bool {
	committed := ns.CommittedPlan()
	return ns.store.OnDevices() && (!ns.IsStrong() || committed != nil && committed.AllCommitToDevice)
}

// holdsNeededReplica reports whether this node must keep running for any of its replicas.
func (ns *Namespace) holdsNeededReplica() bool {
	ns.migration.mu.Lock()
	defer ns.migration.mu.Unlock()

	// Until the new masters have stored the View, a crash can make them depend on this node again.
	if !ns.IsStrong() && !ns.migration.core.IsEstablished() {
		return true
	}

	committed := ns.CommittedPlan()
	for pid, replica := range &ns.migration.core.ReplicaStates().Replicas {
		if replica.State != lineage.None && ns.isReplicaNeeded(committed, pid) {
			return true
		}
	}
	return false
}

// isReplicaNeeded reports whether this node must keep its replica of a partition until migration drops it.
func (ns *Namespace) isReplicaNeeded(committed *viewplan.Namespace, pid int) bool {
	part := &committed.Plan.Partitions[pid]
	if !part.Available {
		return false // nothing migrates in this View
	}
	if len(part.Duplicates) > 0 || part.Uncompared {
		return true // the replica may have records that the others lack
	}

	// A master that does not announce stored Views may have its records only in memory.
	durable := ns.mayStopBeforeFills() && committed.AnnouncesStored[part.Master]
	if len(part.ReplicasToFill) > 0 && !durable {
		return true
	}

	// Without this node, the partition may be one replica short, but must keep at least one complete replica.
	remaining := 0
	for _, m := range part.WriteSet {
		if !committed.View.Members[m].Quiesced && !slices.Contains(part.ReplicasToFill, m) {
			remaining++
		}
	}
	return remaining < max(len(part.Replicas)-1, 1)
}

// hasWritesInFlight reports whether a write that this node began as a master has yet to reach all replicas.
func (ns *Namespace) hasWritesInFlight() (found bool) {
	ns.eachShard(func(core *txn.Core) {
		core.EachWriteInFlight(func(int, bool) { found = true })
	})
	return found
}
