package member

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/txn"
	"headroom/node/lineage"
	"headroom/node/wire"
)

// TickMigration does one bounded step of migration work (under 1 ms). It reports whether more work
// is ready, and otherwise when to call it again.
func (ns *Namespace) TickMigration(now cluster.Instant) (busy bool, deadline cluster.Instant) {
	ns.migration.mu.Lock()
	defer ns.unlockMigration()
	for _, pid := range ns.migration.takeDrained() {
		ns.migration.core.HandleDrained(now, pid)
	}
	ns.migration.core.Tick(now)
	ns.applyMigrationEffectsLocked()
	return ns.migration.core.Busy(), ns.migration.core.Deadline()
}

// SetMigrationPace sets the migration rate and limits the bytes that one step of a fill sends. Zero means no
// limit. For isYielding, see migrate.Core.SetYielding.
func (ns *Namespace) SetMigrationPace(rate float64, sliceBytes int, isYielding bool) {
	ns.migration.mu.Lock()
	defer ns.migration.mu.Unlock()
	ns.migration.core.SetRate(rate)
	ns.migration.core.SetMaxStepBytes(sliceBytes)
	ns.migration.core.SetYielding(isYielding)
}

// takeDrained returns and clears the list of partitions that the shards have finished draining.
func (m *migrator) takeDrained() []int {
	m.drainMu.Lock()
	defer m.drainMu.Unlock()
	list := m.drainedPartitions
	m.drainedPartitions = nil
	return list
}

// withMigrationCore calls f on the migration core under its lock, and carries out the effects.
func (ns *Namespace) withMigrationCore(f func(core *migrate.Core)) {
	ns.migration.mu.Lock()
	defer ns.unlockMigration()
	f(ns.migration.core)
	ns.applyMigrationEffectsLocked()
}

func (ns *Namespace) receiveMigrate(from cluster.NodeID, m *wire.Migrate) {
	ns.storeRecordsOutsideLock(from, m)
	ns.migration.mu.Lock()
	ns.migration.core.Receive(ns.n.host.Now(), from, m)
	ns.applyMigrationEffectsLocked()
	ns.removeFromWriteSetLocked(from, m)
	ns.unlockMigration()
	ns.n.host.WakeMigration(ns) // the migration core's deadline may have changed
}

// removeFromWriteSetLocked removes a member from a partition's write set if m reports that the member has
// dropped or declined its replica. Writes then do not wait for that member if it stops. The caller holds the
// migration lock, because the next View may put the member back in the write set.
func (ns *Namespace) removeFromWriteSetLocked(from cluster.NodeID, m *wire.Migrate) {
	committed := ns.plan.Load()
	pid := int(m.Partition)
	dropped := m.Step == wire.StepAck && m.AckedStep == wire.StepDropReplica
	lacksReplica := dropped || m.DeclinesReplica()
	if lacksReplica && committed != nil && m.View == committed.View.Key && pid < cluster.Partitions {
		ns.withPartitionCore(pid, func(core *txn.Core) { core.RemoveFromWriteSet(pid, from) })
	}
}

// applyMigrationEffectsLocked applies the migration core's effects in the order that migrate.Effects
// requires. The caller holds the migration lock.
func (ns *Namespace) applyMigrationEffectsLocked() {
	out := ns.migration.core.TakeEffects()

	for _, pid := range out.MergedPartitions {
		ns.changeRoute(int(pid), func(core *txn.Core) { core.MarkDuplicatesMerged(int(pid)) })
	}
	for _, m := range out.MasterChanges {
		ns.handleMasterChange(m)
		ns.announceReplicaLocked(int(m.Partition))
	}
	for _, pid := range out.FilledPartitions {
		ns.announceReplicaLocked(int(pid))
	}
	for _, pid := range out.DroppedPartitions {
		ns.handleReplicaDropped(int(pid))
	}

	for i := range out.Rewrite {
		ns.withPartitionCore(out.Rewrite[i].Partition(), func(core *txn.Core) { core.Rewrite(ns.n.Now(), &out.Rewrite[i]) })
	}

	for i := range out.Sends { // the core retransmits lost messages
		send := &out.Sends[i]
		lacksDevice := ns.IsWithoutDevice() || ns.migration.core.IsOffline(int(send.Msg.Partition))
		if send.Msg.DeclinesReplica() && !lacksDevice && !ns.repairs.hasDeclinedReplicas.Swap(true) {
			ns.n.log.Warn("no space for more replicas: their partitions stay under-replicated so that writes can continue; "+
				"add a node or capacity, unless this is a cache, which evicts for them after five minutes", "namespace", ns.cfg.Name)
		}
		if id, ok := ns.idOnPeer(send.To); ok {
			send.Msg.Namespace = id
			ns.sendMigrateLocked(send.To, send.Msg)
		}
	}

	if out.WantView && !ns.repairs.drainedForNextView.Swap(true) {
		ns.n.wakeControlPlane() // see requestViewForRepairs
	}
	if out.Persist {
		ns.n.host.StoreReplicaStatesSoon(ns)
	}

	for _, pid := range out.Drain {
		ns.changeRoute(int(pid), func(core *txn.Core) { core.Drain(int(pid)) })
	}
	ns.submitMigrationReadsLocked(out.Reads)
}

// handleReplicaDropped notifies a partition's transaction core that the replica was dropped, and removes the
// records that were stored after the drop. It does nothing if a later View has given this node the replica again.
func (ns *Namespace) handleReplicaDropped(pid int) {
	ns.changeRoute(pid, func(core *txn.Core) {
		if ns.migration.core.ReplicaStates().Replicas[pid].State == lineage.None {
			core.ReplicaDropped(pid)
			ns.dropPartitionRecords(pid)
		}
	})
}

// handleMasterChange moves a partition's requests to the node that serves it now.
func (ns *Namespace) handleMasterChange(m migrate.MasterChange) {
	c, pid := ns.plan.Load(), int(m.Partition)
	i := c.View.Index(m.Node)
	if i < 0 {
		return
	}
	ns.Routes.SetMaster(pid, uint32(i))
	ns.changeRoute(pid, func(core *txn.Core) {
		if m.Node == ns.n.id {
			core.BecomeMaster(ns.n.Now(), pid, writeSetWithout(c, pid, ns.n.id))
		} else {
			core.SetMaster(ns.n.Now(), pid, m.Node)
		}
	})
	ns.n.host.PushMap(false)
}

// withPartitionCore calls f on a partition's transaction core under its lock, and carries out the
// effects.
func (ns *Namespace) withPartitionCore(pid int, f func(core *txn.Core)) {
	ns.withShardCore(pid%len(ns.shards), f)
}

func (ns *Namespace) withShardCore(index int, f func(core *txn.Core)) {
	sh := &ns.shards[index]
	sh.mu.Lock()
	f(sh.core)
	ns.applyShardEffectsLocked(index)
	sh.mu.Unlock()
}

// changeRoute is like withPartitionCore, for calls that change which node serves a partition. It publishes
// the new route to lock-free readers.
func (ns *Namespace) changeRoute(pid int, f func(core *txn.Core)) {
	ns.withPartitionCore(pid, func(core *txn.Core) {
		f(core)
		ns.publishRouteLocked(core, pid)
	})
}

// applyShardEffectsLocked applies the effects of a shard's core. The caller holds the shard's lock, because the
// effects alias buffers that the next call of the core reuses.
func (ns *Namespace) applyShardEffectsLocked(index int) {
	for ns.applyShardEffectsOnceLocked(index) {
	}
	sh := &ns.shards[index]
	sh.budgetShare.Set(ns.n.cfg.InFlightBudget, sh.core.MemoryBytes())
}

// applyShardEffectsOnceLocked applies one batch of effects and reports whether doing so produced new effects. That
// happens when an overloaded device fails an operation and the next one starts.
func (ns *Namespace) applyShardEffectsOnceLocked(index int) (again bool) {
	core := ns.shards[index].core
	out := core.PendingEffects()
	if len(out.ExecutedSamples) > 0 {
		ns.markStoredStage(out.ExecutedSamples)
	}

	// The core checked the lease before it read the records, and the process may have been paused since. The reply
	// to a replicated write needs no second check, because the whole write set has stored it in this View.
	leaseLost := slices.ContainsFunc(out.Replies, func(r txn.Reply) bool { return r.RevealsState }) && ns.leaseExpired()
	for i := range out.Replies {
		r := &out.Replies[i]
		switch {
		case r.Reply.Queue() != wire.QueueNone:
			ns.n.reply(r.To, ns.n.overloaded(r.Reply.Queue()))
		case r.RevealsState && leaseLost:
			ns.n.reply(r.To, &wire.Reply{Status: wire.StatusUnavailable}) // the client retries
		case r.RevealsState && ns.IsStrong():
			// A lease relies on clocks, whereas a majority's confirmation does not.
			ns.replyWhenViewConfirmed(ns.votes.Barrier.Term(), r)
		default:
			ns.replyWhenDurable(r)
		}
	}

	for i := range out.Sends {
		ns.sendTxnMessage(index, &out.Sends[i])
	}
	for i := range out.PeerResponses {
		ns.respondToPeer(&out.PeerResponses[i])
	}
	for i := range out.Forwards {
		ns.forward(ns.n.host.Now(), out.Forwards[i].To, out.Forwards[i].Req)
	}
	if len(out.MissedWrites) > 0 {
		ns.repairs.divergence.AddMissedWrites(out.MissedWrites)
		ns.Eviction.Accesses.Abandon()
	}

	if out.HasParkedToRun {
		ns.n.host.RunSoon(func() {
			ns.withShardCore(index, func(core *txn.Core) { core.RunParkedRequests(ns.n.Now()) })
		})
	}

	// The lock order forbids taking the migration lock here, so TickMigration passes these partitions on.
	if len(out.DrainedPartitions) > 0 {
		ns.migration.drainMu.Lock()
		ns.migration.drainedPartitions = append(ns.migration.drainedPartitions, out.DrainedPartitions...)
		ns.migration.drainMu.Unlock()
		ns.n.host.WakeMigration(ns)
	}

	// Loads come after Reset, because a rejected load calls the core, and Reset would discard the effects of that
	// call.
	if len(out.Loads) == 0 {
		core.Reset()
		return false
	}
	loads := slices.Clone(out.Loads)
	core.Reset()
	return ns.submitLoadsLocked(index, loads)
}

// markStoredStage sets StageTimes.StorageDone for the sampled requests whose record was just read or written.
// Requests that ran in the same call of the core are each charged the duration of the whole call.
func (ns *Namespace) markStoredStage(list []*txn.StageTimes) {
	now := ns.n.host.Now()
	for _, m := range list {
		m.StorageDone = now
	}
}

// leaseExpired reports whether the lease has expired. Call it after reading records, because a node that was paused
// after the read must not return stale data.
func (ns *Namespace) leaseExpired() bool { return !ns.n.Now().HasLease() }

// txnFrameID returns the frame ID for an op's message. The response repeats the ID, and so reaches the same core.
func txnFrameID(opID uint64, namespace uint8, shard int) uint64 {
	return opID<<16 | uint64(namespace)<<8 | uint64(shard)
}

// splitTxnFrameID is the inverse of txnFrameID.
func splitTxnFrameID(id uint64) (opID uint64, namespace, shard int) {
	return id >> 16, int(uint8(id >> 8)), int(uint8(id))
}

// sendTxnMessage sends a message of a transaction core, which retransmits it if it is lost.
func (ns *Namespace) sendTxnMessage(index int, m *txn.Send) {
	msg := framing.Message(&m.Replicate)
	switch {
	case m.Kind == wire.KindResolve:
		msg = &m.Resolve
	case m.Kind == wire.KindChange:
		msg = (*wire.Change)(&m.Replicate)
	case m.Kind == wire.KindReplicate && !m.IsFallback && ns.sendsCompressedTo(m.To):
		buf := ns.transit.takeBuffer()
		defer ns.transit.buffers.Put(buf)
		ns.compressRecord(m, buf)
	}
	h := wire.Header{Kind: m.Kind, ID: txnFrameID(m.ID, ns.id, index)}

	// Each node numbers its own namespaces, and the message carries the receiver's number.
	id, ok := ns.idOnPeer(m.To)
	m.Replicate.Namespace, m.Resolve.Namespace = id, id
	if !ok || !ns.readsBody(m.To, m.Replicate.Body) || !ns.n.host.SendStriped(m.To, framing.Replication, index, h, msg) {
		ns.shards[index].core.SendFailed(m.ID)
	}
}

// tickShards resends lost or rejected messages, times out overdue operations, and runs the parked requests. It reports whether
// a transaction core has anything in flight or parked. measure, if not nil, is called for each such core.
func (ns *Namespace) tickShards(measure func(core *txn.Core, now cluster.Instant)) (busy bool) {
	for i := range ns.shards {
		sh := &ns.shards[i]
		sh.mu.Lock()
		if now := ns.n.Now(); sh.core.Deadline(now.Mono) != cluster.Never {
			sh.core.Tick(now)
			ns.applyShardEffectsLocked(i)
			if measure != nil {
				measure(sh.core, now.Mono)
			}
			busy = true
		}
		sh.mu.Unlock()
	}
	return busy
}

// handleConnectionLost notifies the transaction cores that a connection with a node has ended.
func (ns *Namespace) handleConnectionLost(peer cluster.NodeID) {
	now := ns.n.host.Now()
	ns.eachShard(func(core *txn.Core) { core.ConnectionLost(now, peer) })
}

// Busy reports whether a transaction core has anything in flight or parked.
func (ns *Namespace) Busy() (busy bool) {
	ns.eachShard(func(core *txn.Core) { busy = busy || core.Deadline(0) != cluster.Never })
	return busy
}

// eachShard calls f on each transaction core under its lock. It does not apply effects, so f must not produce
// any.
func (ns *Namespace) eachShard(f func(core *txn.Core)) {
	for i := range ns.shards {
		sh := &ns.shards[i]
		sh.mu.Lock()
		f(sh.core)
		sh.mu.Unlock()
	}
}
