package migrate

import (
	"maps"
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/lineage"
)

// A replica is offline while its device is stalled, has failed or is missing. The node reports that it has no replica,
// so that others take over. It keeps the records, because the same fault may hit the other replicas too, and declines
// a new replica of the partition meanwhile.
//
// The replica is stored with the state that a crash would have left, so the invariant of durable.go also holds for a
// fault that hits all devices at once. While a stalled replica is the newest, no older one serves. Unless the node
// needs the partition on another device, it keeps the records for at least 10 minutes, so that a device that returns
// receives only the changes.
//
// Invariant: an offline replica is dropped only if the partition is empty or revived, or if it is superseded: its master
// has stored a complete replica in the current view.

// OfflineReplica describes a replica whose device cannot be used.
type OfflineReplica struct {
	// Stalled means that the device may resume with all records. Otherwise only a restart can recover them.
	Stalled bool
	// KeepUntil is the time until which the replica is kept although it is superseded, unless the partition is assigned
	// to this node. A device that is back by then receives only the changes that it missed.
	KeepUntil cluster.Instant
	// Replica is the state that the replica had. TakeOffline sets it.
	Replica lineage.Replica
	// Distrusted is set by DistrustReplicas.
	Distrusted bool

	lineage lineage.Views // the lineage that the replica had, which BringOnline restores
	// dropAtChange is the value of Core.changeCount that must be persisted before the replica is dropped, or zero if it
	// is kept. Otherwise a crash could restore the state without the records.
	dropAtChange uint64
}

func (o *OfflineReplica) isBeingDropped() bool { return o.dropAtChange != 0 }

// TakeOffline records that the device of a partition cannot be used. Call it just before Freeze, which reports the loss.
func (c *Core) TakeOffline(pid int, o OfflineReplica) {
	if old := c.offline[pid]; old != nil {
		old.Stalled = old.Stalled && o.Stalled
		return
	}

	c.restoreDemotedReplica(&c.replicaStates, pid)
	o.Replica = c.replicaStates.Replicas[pid]
	o.lineage = c.replicaStates.Lineages[pid]
	c.setReplicaState(pid, lineage.Replica{})
	if o.Replica.State != lineage.None && !planted.Is(planted.OfflineReplicaDropped) {
		c.offline[pid] = &o
	}

	// The next write of the replica states leaves this replica out, so other nodes must not conclude that this node
	// has stored the current view. No change count reaches this value, so hasStoredView is false until the next
	// Commit.
	c.changesAtCommit = ^uint64(0)
}

// BringOnline restores the replica of a partition whose device has resumed, if the replica was kept. Call it just before
// Freeze. inc is the incarnation of this node.
func (c *Core) BringOnline(pid int, inc cluster.Incarnation) {
	o := c.offline[pid]
	if o == nil || o.isBeingDropped() {
		return
	}
	delete(c.offline, pid)

	// The writes that were in flight may have reached only some replicas. A unique key makes the next master compare
	// them. A strong master does so anyway, or repeats the writes; see staysIdentical.
	replica := o.Replica
	if replica.State == lineage.Full && !c.cfg.Strong {
		replica.Key = lineage.RecoveredKey(replica.Key, c.cfg.Self, inc)
	}
	replica.Empty = c.store.Partition(pid).Records == 0

	c.setReplicaState(pid, replica)
	c.replicaStates.Lineages[pid] = o.lineage
}

// SetWithoutDevice records whether all devices have failed. The Core then declines every replica, except for partitions
// of which this node is the master. Such a partition is empty, and this node may have its only Full replica.
func (c *Core) SetWithoutDevice(on bool) { c.withoutDevice = on }

// IsOffline reports whether the partition has an offline replica, whose records must stay in the Store.
func (c *Core) IsOffline(pid int) bool { return c.offline[pid] != nil }

// KeptOffline iterates over the offline replicas that are not about to be dropped, in order of partition.
func (c *Core) KeptOffline(yield func(pid int, o *OfflineReplica) bool) {
	if len(c.offline) == 0 {
		return
	}
	for pid := range cluster.Partitions {
		if o := c.offline[pid]; o != nil && !o.isBeingDropped() && !yield(pid, o) {
			return
		}
	}
}

// DropSuperseded starts to drop the offline replicas that are superseded. hasStoredView says whether a member
// has announced that it has stored the current view. Call DropSuperseded periodically.
func (c *Core) DropSuperseded(now cluster.Instant, hasStoredView map[cluster.NodeID]bool) {
	if !c.isRunning() {
		return
	}

	for pid, o := range c.KeptOffline {
		// A replica that is set aside has records that the master lacks, and is never merged without an operator.
		worthKeeping := now < o.KeepUntil || o.Replica.IsSetAside()
		keep := worthKeeping && !c.blocksFill(pid)
		if keep || !c.isSuperseded(pid, hasStoredView) {
			continue
		}

		// The records stay until the removal is persisted. A fill may be waiting for that, so request the store now.
		c.changeCount++
		o.dropAtChange = c.changeCount
		c.effects.Persist = true
	}
}

// CountIrreplaceable counts the offline replicas that may hold the only copy of a record. hasStoredView is as for DropSuperseded.
func (c *Core) CountIrreplaceable(hasStoredView map[cluster.NodeID]bool) (count int) {
	for pid, o := range c.KeptOffline {
		if !c.isRunning() || o.Replica.IsSetAside() || !c.isSuperseded(pid, hasStoredView) {
			count++
		}
	}
	return count
}

// isSuperseded reports whether the master of a partition has stored a complete replica. Until then, its own device may be
// stalled, with the records only in its write buffers.
func (c *Core) isSuperseded(pid int, hasStoredView map[cluster.NodeID]bool) bool {
	part := &c.plan.Partitions[pid]
	if !part.Available || planted.Is(planted.SupersededBeforeStored) {
		return part.Available
	}
	stored := !c.announcesStored(part.Master) || hasStoredView[c.view.Members[part.Master].Node]
	return stored && c.replicaStates.EstablishedViews[pid] == c.view.Key
}

// blocksFill reports whether only an offline replica keeps this node from receiving a partition that is assigned to it.
func (c *Core) blocksFill(pid int) bool {
	return c.IsOffline(pid) && !c.withoutDevice && slices.Contains(c.plan.Partitions[pid].WriteSet, c.selfIndex)
}

// finishOfflineDrops drops the offline replicas whose removal is persisted.
func (c *Core) finishOfflineDrops() {
	for _, pid := range slices.Sorted(maps.Keys(c.offline)) {
		if o := c.offline[pid]; o.isBeingDropped() && o.dropAtChange <= c.persistedChanges {
			c.effects.WantView = c.effects.WantView || c.blocksFill(pid) // a declined fill resumes only in a new view
			c.dropOffline(pid)
		}
	}
}

// commitOffline handles an offline replica after commitReplica.
func (c *Core) commitOffline(pid int) {
	switch {
	case !c.IsOffline(pid):
	case c.replicaStates.Replicas[pid].State == lineage.Full: // the partition is empty, or was revived
		c.dropOffline(pid)
	case c.blocksFill(pid): // the fill is declined, but follows shortly
		c.progress.PartitionsLeft++
	}
}

func (c *Core) dropOffline(pid int) {
	delete(c.offline, pid)
	c.store.DropPartition(pid)
}
