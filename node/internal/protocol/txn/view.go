package txn

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/internal/scratch"
	"headroom/node/wire"
)

// Freeze stops the shard: it acknowledges no write and serves no read until the next Commit. Call it
// before the node sends Accepted.
func (c *Core) Freeze() { c.frozen = true }

// EachWriteInFlight calls f with the partition of each write that this node has stored, but that may not be on
// all replicas yet. A partition may be passed more than once. isRepeated is false if a View change ends the write.
func (c *Core) EachWriteInFlight(f func(pid int, isRepeated bool)) {
	for _, o := range c.opsByAge {
		if o.applied && o.phase != phaseEnded && !planted.Is(planted.InFlightWritesUnreported) {
			f(o.req.Digest.Partition(), !o.req.isRenewal() && !o.reconciling)
		}
	}
}

// transferTime is the part of a large write's wait that says nothing about its replica. A link of 100 Mbit/s carries
// three of the largest records in that time. Small writes overtake large ones, so they still show a slow replica at once.
const transferTime = 2 * time.Second

// EachAwaitedAck calls f for each replica that has not responded to a write, or to a request for its version. A node may be passed
// more than once. A frozen Core ignores responses, and reports none. A new master is not reported either, because it waits for its
// own replicas.
func (c *Core) EachAwaitedAck(now cluster.Instant, f func(replica cluster.NodeID, waited time.Duration)) {
	for _, o := range c.opsByAge {
		if o.phase != phaseHandingOver && o.phase != phaseEnded && !c.frozen {
			waited := now.Sub(o.unansweredSince)
			if len(o.body) > wire.MaxPart {
				waited = max(waited-transferTime, 0)
			}
			for _, n := range o.awaitedNodes {
				f(n, waited)
			}
		}
	}
}

// Commit installs a View and this node's assignments in it. It reruns the writes in flight with their
// new write sets, and then runs the parked requests and the held messages. A partition without an
// assignment has no known master.
func (c *Core) Commit(now ClockReading, v *cluster.View, list []Assignment) {
	c.view, c.viewTag = v, v.Key.Tag()
	c.frozen = false

	clear(c.peerQueries)
	clear(c.peerQueryOrigins)
	c.loadingChangeBytes = 0
	clear(c.partitions)
	for i := range list {
		c.partitions[list[i].Partition/c.cfg.Shards] = partitionState{assigned: true, Assignment: list[i]}
	}

	// Rebuild the counts before any op is rerun, because an op that ends decrements them. The list is a copy,
	// because a rerun can start further ops, which already belong to this View.
	running := slices.Clone(c.opsByAge)
	for _, o := range running {
		for _, q := range o.waitingReads { // the record may have another master in this View
			c.parkedRequests = append(c.parkedRequests, q)
			c.parkedBytes += len(q.Body)
		}
		o.waitingReads = nil
		if o.phase != phaseEnded {
			if p := c.stateOfPartition(o.req.Digest.Partition()); p != nil {
				p.opsInFlight++
			}
		}
	}
	c.waitingReadCount = 0

	// The responses that an op has collected belong to the previous View, so they do not count.
	for _, o := range running {
		if o.phase != phaseEnded && c.hasStarted(o) {
			c.rerunOp(now, o)
		}
	}

	c.RunParkedRequests(now)
	c.replayHeldMessages(now)
}

// rerunOp continues an op in a new View, or with a new master.
func (c *Core) rerunOp(now ClockReading, o *op) {
	o.change = nil // some replicas may have replaced the base, and a truncation may alter the record
	if c.cfg.Strong && c.rerunStrongOp(now, o) {
		return
	}
	if o.applied && planted.Is(planted.WritesNotRunAgain) {
		c.finishOp(now, o)
		return
	}

	c.reassignID(o)

	p := c.stateOfPartition(o.req.Digest.Partition())
	switch {
	case o.req.isRenewal() && !planted.Is(planted.RenewalOutlivesView):
		// With a version of this View, the renewal could override a write of a node that has left. It may end here,
		// because the replicas are compared after a View change that interrupts a write.
		o.reply = wire.Reply{Status: wire.StatusNotMaster}
		c.finishOp(now, o)

	case o.phase == phaseResolving && o.fromPreviousMaster:
		o.awaitedNodes = o.awaitedNodes[:0] // the replicas that the op was querying may have left
		c.runOrRejectAdoptedWrite(now, p, o)

	case o.phase == phaseResolving && !o.applied:
		// Nothing is stored yet, so the request starts over. In all cases below, this node has stored the write.
		q := o.req.clone()
		c.endOp(now, o)
		c.HandleRequest(now, q) // may reject the write as routed by an older View

	case p == nil || p.Master == 0:
		// No master can take the write. The op stays, so that the next View can rerun it.
		o.awaitedNodes = o.awaitedNodes[:0]
		c.respondInDoubt(o)

	case p.Master != c.cfg.Self && o.req.keepsStamp():
		// Adoption would give the write a new stamp. Its sender retries at the new master instead.
		o.reply = wire.Reply{Status: wire.StatusNotMaster}
		c.finishOp(now, o)

	case p.Master != c.cfg.Self:
		// Some replicas may have the write, so it cannot be reported as failed. The new master completes it.
		o.phase = phaseHandingOver
		o.await(now, p.Master)
		c.sendToAwaitedNodes(o)

	case p.needsResolving() && !o.fromPreviousMaster:
		// An unmerged replica may hold a newer, acknowledged write, which must win.
		c.runOp(now, p, o)

	default:
		c.replicateAgain(now, p, o)
	}
}

// reassignID gives an op a new id, so that late responses to its earlier attempt are ignored.
func (c *Core) reassignID(o *op) {
	delete(c.ops, o.id)
	c.lastOpID++
	o.id = c.lastOpID
	c.ops[o.id] = o

	// The result of an outstanding load carries the old id too, so the op must be free to request another.
	if o.loading {
		o.loading = false
		o.loadCount--
	}
}

// respondInDoubt responds to the client that the outcome of an applied write is unknown. The op continues,
// so that the in-sync replicas converge.
func (c *Core) respondInDoubt(o *op) {
	if !o.replied {
		o.reply = wire.Reply{Status: wire.StatusInDoubt}
		c.stats.InDoubt++
		c.respond(o)
	}
}

// runOrRejectAdoptedWrite runs a write that the previous master has handed over. It rejects the write if this node is
// not the master.
func (c *Core) runOrRejectAdoptedWrite(now ClockReading, p *partitionState, o *op) {
	if p == nil || p.Master != c.cfg.Self {
		o.reply = wire.Reply{Status: wire.StatusStaleView}
		c.finishOp(now, o)
		return
	}
	c.runOp(now, p, o)
}

// replicateAgain sends an applied write to the write set of the new View, with a version of that View.
// With its old version, the write could be acknowledged and then lose against an unmerged replica.
func (c *Core) replicateAgain(now ClockReading, p *partitionState, o *op) {
	// A merge may have brought a newer write. With a version of this View, the older write would overwrite it.
	stored, found := c.cfg.Store.Meta(&o.req.Digest)
	if found && o.isSupersededBy(&stored) {
		o.reply = o.supersededReply()
		if c.cfg.Strong {
			o.reply.Status = wire.StatusInDoubt // other clients may have read the write
		}
		c.finishOp(now, o)
		return
	}

	o.body = c.truncateInFlight(o, o.body)
	c.assignVersionOfView(now, o)
	if found {
		inheritMeta(&o.meta, stored)
	}
	if err := c.cfg.Store.Put(&o.req.Digest, o.meta, o.body); err != nil {
		// The write stays here with its old version. The replicas must still get it, because reads would return it otherwise,
		// and the loss of this replica would then undo it.
		o.awaitedNodes = append(o.awaitedNodes[:0], c.cfg.Self)
		c.reportMissedWrite(o)
		c.respondInDoubt(o)
	}

	c.replicate(now, p, o)
}

// replayHeldMessages handles the messages that were held for this View.
func (c *Core) replayHeldMessages(now ClockReading) {
	todo := c.heldMessages
	c.heldMessages, c.heldBytes = nil, 0
	for i := range todo {
		h := &todo[i]
		c.Receive(now, h.from, h.kind, &h.replicate, &h.resolve)
	}
}

// Drain prepares the handover of a partition. New requests are parked, and Effects.DrainedPartitions reports when
// the last write in flight has ended, which may be at once.
func (c *Core) Drain(pid int) {
	p := c.stateOfPartition(pid)
	if p == nil || p.Master != c.cfg.Self {
		return
	}
	p.draining = true
	if p.opsInFlight == 0 {
		c.effects.DrainedPartitions = append(c.effects.DrainedPartitions, pid)
	}
}

// BecomeMaster makes this node the acting master of a partition, or notifies the acting master that all its replicas are
// Full. writeSet lists the other members that get every later write. A member that will drop its replica stays in
// writeSet until it has done so, because a replica that is Full at the next View change must have every write.
// Writes in flight stop waiting for members that are not in writeSet.
func (c *Core) BecomeMaster(now ClockReading, pid int, writeSet []cluster.NodeID) {
	p := c.stateOfPartition(pid)
	if p == nil {
		return
	}

	p.Master = c.cfg.Self
	p.WriteSet = writeSet
	p.InWriteSet = true
	p.ReplicasToCompare, p.Duplicates = nil, nil
	p.draining = false

	for _, o := range slices.Clone(c.opsByAge) {
		if o.req.Digest.Partition() != pid {
			continue
		}
		if o.phase == phaseHandingOver && !c.frozen { // the previous master would reject the write
			c.rerunOp(now, o)
		}
		if o.phase != phaseReplicating {
			continue
		}
		o.awaitedNodes = slices.DeleteFunc(o.awaitedNodes, func(n cluster.NodeID) bool { return !slices.Contains(writeSet, n) })
		if len(o.awaitedNodes) == 0 && !c.frozen {
			c.finishOp(now, o)
		}
	}

	c.RunParkedRequests(now)
}

// ReplicaDropped records that this node has dropped its replica. The node stores no more writes of the
// partition in this View, and notifies a master that sends one.
func (c *Core) ReplicaDropped(pid int) {
	if p := c.stateOfPartition(pid); p != nil && p.InWriteSet {
		p.InWriteSet, p.ReplicaDropped = false, true
	}
}

// RemoveFromWriteSet removes member n from the write set, because n has dropped its replica.
func (c *Core) RemoveFromWriteSet(pid int, n cluster.NodeID) {
	if p := c.stateOfPartition(pid); p != nil && slices.Contains(p.WriteSet, n) {
		p.WriteSet = slices.DeleteFunc(slices.Clone(p.WriteSet), func(m cluster.NodeID) bool { return m == n })
	}
}

// SetMaster records that another node has become the acting master. The partition's parked requests go to that node,
// as do the writes that this node was still handing over to the previous master.
func (c *Core) SetMaster(now ClockReading, pid int, n cluster.NodeID) {
	p := c.stateOfPartition(pid)
	if p == nil || n == c.cfg.Self {
		return
	}
	p.Master = n
	p.ReplicasToCompare, p.Duplicates = nil, nil
	p.draining = false
	for _, o := range slices.Clone(c.opsByAge) {
		if o.phase == phaseHandingOver && o.req.Digest.Partition() == pid && !c.frozen {
			c.rerunOp(now, o)
		}
	}
	c.RunParkedRequests(now)
}

// MarkDuplicatesMerged records that all the partition's duplicates have been merged into the store. Reads are then
// served directly from the store again.
func (c *Core) MarkDuplicatesMerged(pid int) {
	if p := c.stateOfPartition(pid); p != nil {
		p.ReplicasToCompare, p.Duplicates = nil, nil
	}
}

// Deadline returns the time at which Tick must next be called. The Core polls at a fixed interval while
// any request is in flight or parked.
func (c *Core) Deadline(now cluster.Instant) cluster.Instant {
	if len(c.opsByAge) == 0 && len(c.parkedRequests) == 0 {
		return cluster.Never
	}
	return now.Add(resendDelay / 5)
}

// Tick resends the lost or rejected messages, enforces the deadlines, and retries the parked requests in
// case the lease has been renewed.
func (c *Core) Tick(now ClockReading) {
	c.recycleEndedOps()
	for _, o := range slices.Clone(c.opsByAge) {
		c.tickOp(now, o)
	}
	if len(c.parkedRequests) > 0 {
		c.RunParkedRequests(now)
	}
}

// tickOp enforces the deadlines of an op and of the requests that wait for it. It resends the op's
// message to the nodes that have not responded, unless it is on its way.
func (c *Core) tickOp(now ClockReading, o *op) {
	if o.phase == phaseEnded || c.view == nil {
		return
	}

	// Deadlines apply even while the Core is frozen, because a View change may take longer than a client waits.
	c.expireWaitingRequests(now, o)
	if now.Mono >= o.req.Deadline && c.hasStarted(o) && c.expireOp(now, o) {
		return
	}

	// A frozen Core would ignore the responses, so it resends nothing.
	if c.frozen || len(o.awaitedNodes) == 0 {
		return
	}
	wait := resendDelay
	if o.messageInTransit && !planted.Is(planted.RepeatedInTransit) {
		wait = lostResponseDelay
	}
	if now.Mono.Sub(o.sentAt) >= wait {
		o.sentAt = now.Mono
		c.sendToAwaitedNodes(o)
	}
}

// SendFailed records that a message of an op could not be sent.
func (c *Core) SendFailed(id uint64) {
	if o := c.ops[id]; o != nil {
		o.messageInTransit = false
	}
}

// ConnectionLost records that a connection to a node has ended, possibly losing messages. The next Tick resends
// the messages that the node has not acknowledged.
func (c *Core) ConnectionLost(now cluster.Instant, n cluster.NodeID) {
	for _, o := range c.opsByAge {
		if slices.Contains(o.awaitedNodes, n) {
			o.sentAt = now.Add(-resendDelay) // makes the resend due at once
			o.messageInTransit = false
		}
	}
}

// expireOp responds to an op whose deadline has passed, and reports whether the op has ended. An applied
// write continues, because the other replicas count as in sync with this one.
func (c *Core) expireOp(now ClockReading, o *op) (ends bool) {
	switch {
	case o.req.isRead():
		c.rejectIfOverdue(now, &o.req)
		c.endOp(now, o)
		return true
	case !o.applied:
		o.reply = wire.Reply{Status: wire.StatusTimeout}
		c.finishOp(now, o)
		return true
	}

	// A timeout would tell the client that nothing was applied, but this node has stored the write.
	c.respondInDoubt(o)
	if c.cfg.Strong {
		// Ending the op would let reads see a version that a replica may lack. The write is resent until it is
		// acknowledged, or until a View change hands the record to rerunStrongOp.
		return false
	}

	// An AP namespace eventually abandons the write, so that the record becomes available again. The replicas are
	// compared later.
	dropped := planted.Is(planted.InDoubtWriteDropped)
	keepsRetrying := now.Mono.Sub(o.req.Deadline) < inDoubtRetryPeriod && len(c.ops) <= maxOps
	if keepsRetrying && !dropped {
		return false
	}
	if !dropped {
		c.reportMissedWrite(o)
	}
	c.finishOp(now, o)
	return true
}

// reportMissedWrite reports the members that have not acknowledged an abandoned write, typically because they
// had no space for it. Their replicas count as in sync, but may differ.
func (c *Core) reportMissedWrite(o *op) {
	if planted.Is(planted.RefusedWriteForgotten) {
		return
	}

	// This node's own ID stands for an unknown replica; see MissedWrite.
	if len(o.awaitedNodes) == 0 {
		o.awaitedNodes = append(o.awaitedNodes, c.cfg.Self)
	}
	c.stats.AbandonedWrites++
	for _, n := range o.awaitedNodes {
		c.effects.MissedWrites = append(c.effects.MissedWrites, MissedWrite{o.req.Digest.Partition(), n})
	}
}

// recycleEndedOps removes the ended ops from c.opsByAge, and recycles them.
func (c *Core) recycleEndedOps() {
	kept := c.opsByAge[:0]
	for _, o := range c.opsByAge {
		if o.phase == phaseEnded {
			c.recycleOp(o)
			continue
		}
		kept = append(kept, o)
	}
	clear(c.opsByAge[len(kept):])
	c.opsByAge = kept
}

// recycleOp keeps an ended op for reuse, unless the free list would hold too much memory. A large buffer goes to
// Config.Buffers.
func (c *Core) recycleOp(o *op) {
	o.buf = scratch.Free(c.cfg.Buffers, o.buf)
	o.req.Body, o.body = nil, nil
	if len(c.freeOps) < maxFreeOps && (len(c.freeOps)+1)*cap(o.buf) <= maxScratchBytes {
		c.freeOps = append(c.freeOps, o)
	}
}
