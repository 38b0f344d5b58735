package txn

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/record"
	"headroom/node/wire"
)

// Receive handles a KindReplicate, KindChange, KindAdopt or KindResolve message from another node. A message
// takes effect only in the View in which it was sent: one from a later View is held, and one from
// an earlier View is rejected. Receive copies the byte slices that it keeps.
func (c *Core) Receive(now ClockReading, from RequestSource, kind wire.Kind, rep *wire.Replicate, res *wire.ResolveRequest) {
	senderView := res.View
	if kind != wire.KindResolve {
		senderView = rep.View
	}
	var ownView cluster.ViewKey
	if c.view != nil {
		ownView = c.view.Key
	}

	switch {
	case ownView.Less(senderView):
		// Members commit a View at different times. Holding the message saves the sender a resend delay.
		c.holdMessage(from, kind, rep, res)
	case c.frozen && senderView == ownView:
		// This node has reported its replicas for the next View, so they must not change.
		c.holdMessage(from, kind, rep, res)
	case senderView != ownView && !(kind == wire.KindReplicate && planted.Is(planted.StaleWriteApplied)):
		// The sender may have been replaced as master. Without this acknowledgement, its write cannot succeed.
		c.rejectStaleMessage(from, kind)
	case kind == wire.KindReplicate:
		if c.admitReplicaWrite(from, rep) {
			c.storeReplicaWrite(now, from, rep, rep.Body)
		}
	case kind == wire.KindChange:
		c.handleChange(now, from, rep, nil)
	case kind == wire.KindAdopt:
		c.handleAdopt(now, from, rep)
	default:
		c.handleResolve(from, res)
	}
}

// rejectStaleMessage rejects a message that does not belong to this View. The sender repeats it, or runs
// its op again in its next View.
func (c *Core) rejectStaleMessage(from RequestSource, kind wire.Kind) {
	response := PeerResponse{To: from, Kind: wire.KindReplicated, Status: wire.StatusStaleView}
	if kind == wire.KindResolve {
		response.Kind, response.Resolved.Status = wire.KindResolved, wire.StatusStaleView
	}
	c.effects.PeerResponses = append(c.effects.PeerResponses, response)
}

// holdMessage keeps a message until the next Commit, or rejects it if too many are held already.
func (c *Core) holdMessage(from RequestSource, kind wire.Kind, rep *wire.Replicate, res *wire.ResolveRequest) {
	if len(c.heldMessages) >= MaxHeldMessages || c.heldBytes+len(rep.Body) > MaxWaitingBytes {
		c.rejectStaleMessage(from, kind)
		return
	}
	h := heldMessage{from: from, kind: kind, resolve: *res, replicate: *rep}
	h.replicate.Body = slices.Clone(rep.Body)
	c.heldBytes += len(rep.Body)
	c.heldMessages = append(c.heldMessages, h)
}

// admitReplicaWrite reports whether this node stores the writes of m's partition. If not, it responds to m.
func (c *Core) admitReplicaWrite(from RequestSource, m *wire.Replicate) bool {
	switch p := c.stateOfPartition(m.Digest.Partition()); {
	case p != nil && p.ReplicaDropped:
		c.respondToWrite(from, wire.StatusNotFound) // the master then removes this node from the write set
	case p == nil || !p.InWriteSet:
		c.respondToWrite(from, wire.StatusStaleView)
	case m.Meta.Tombstone && planted.Is(planted.TombstoneForgotten):
		c.respondToWrite(from, wire.StatusOK)
	default:
		return true
	}
	return false
}

// storeReplicaWrite stores a master's write with the given body on this replica, unless the replica has a newer version,
// and acknowledges it in both cases.
func (c *Core) storeReplicaWrite(now ClockReading, from RequestSource, m *wire.Replicate, body []byte) {
	// The message may be a repeat that arrives after a later write, which PutNewer leaves in place.
	if _, _, _, err := c.cfg.Store.PutNewer(&m.Digest, m.Meta, body); err != nil {
		c.respondToWrite(from, storeErrorStatus(err))
		return
	}
	c.acknowledgeWrite(now, from, m)
}

// acknowledgeWrite responds that this replica has the write m, or a newer one. The response awaits that version's durability.
func (c *Core) acknowledgeWrite(now ClockReading, to RequestSource, m *wire.Replicate) {
	c.stats.ReplicaWrites++
	response := PeerResponse{To: to, Kind: wire.KindReplicated, Awaits: c.writesCovering(&m.Digest)}
	c.effects.PeerResponses = append(c.effects.PeerResponses, response)

	// This node may become the master, and its stamps should then continue from those of the current master.
	// The clock rejects a stamp that is too far ahead; nextVersion still returns a later one for that record.
	c.maxStamp = max(c.maxStamp, m.Meta.Version.Stamp)
	_ = c.clock.Receive(m.Meta.Version.Stamp, now.WallMS)
}

func (c *Core) respondToWrite(to RequestSource, s wire.Status) {
	c.effects.PeerResponses = append(c.effects.PeerResponses, PeerResponse{To: to, Kind: wire.KindReplicated, Status: s})
}

// handleAdopt takes over a write from the previous master of its partition.
func (c *Core) handleAdopt(now ClockReading, from RequestSource, m *wire.Replicate) {
	pid := m.Digest.Partition()
	p := c.stateOfPartition(pid)
	if p == nil || p.Master != c.cfg.Self || p.draining {
		c.rejectStaleMessage(from, wire.KindAdopt)
		return
	}
	if o := c.adoptingOp(from, m); o != nil {
		o.req.From = from // the first message's connection may have ended
		return
	}

	o := c.newOp(&Request{Request: wire.Request{Namespace: m.Namespace, Digest: m.Digest, Body: m.Body},
		Kind: wire.KindPut, From: from, Deadline: now.Mono.Add(c.cfg.DefaultTimeout)})
	o.fromPreviousMaster = true
	o.meta = m.Meta
	c.startAdoptedWrite(now, o)
}

// adoptingOp returns the op of an earlier copy of the KindAdopt message m, if this node has yet to respond to it.
func (c *Core) adoptingOp(from RequestSource, m *wire.Replicate) *op {
	inFlight := c.writesInFlight[m.Digest]
	if inFlight == nil {
		return nil
	}
	for _, o := range append([]*op{inFlight}, inFlight.waitingAdoptedWrites...) {
		if o.fromPreviousMaster && !o.replied && o.req.From.ID == from.ID {
			return o
		}
	}
	return nil
}

// startAdoptedWrite runs a write that the previous master has handed over, or queues it behind the record's write in
// flight.
func (c *Core) startAdoptedWrite(now ClockReading, o *op) {
	p := c.stateOfPartition(o.req.Digest.Partition())
	if inFlight := c.writesInFlight[o.req.Digest]; inFlight != nil {
		inFlight.waitingAdoptedWrites = append(inFlight.waitingAdoptedWrites, o)
		return
	}
	c.writesInFlight[o.req.Digest] = o
	c.runOrRejectAdoptedWrite(now, p, o)
}

// handleResolve responds to the acting master's query with this replica's version of a record.
func (c *Core) handleResolve(from RequestSource, m *wire.ResolveRequest) {
	meta, body, ok, ready := c.readStore(&m.Digest, 0)
	if !ready {
		c.loadForPeer(from, m)
		return
	}
	c.replyResolved(from, Record{meta, body, ok})
}

// replyResolved sends r as the response to a KindResolve message.
func (c *Core) replyResolved(to RequestSource, r Record) {
	response := PeerResponse{To: to, Kind: wire.KindResolved}
	response.Resolved = wire.ResolveReply{Status: wire.StatusNotFound}
	if r.Found && r.Meta.Failed() {
		response.Resolved.Status = wire.StatusStaleView // the master repeats the query until the record is readable or the View changes
	} else if r.Found {
		response.Resolved = wire.ResolveReply{Meta: r.Meta, Body: c.retainUntilReset(r.Body)}
	}
	c.effects.PeerResponses = append(c.effects.PeerResponses, response)
}

// ReceiveReplicated handles a member's response to the KindReplicate, KindChange or KindAdopt message with the
// given id. The op finishes when the last pending member has acknowledged the write.
func (c *Core) ReceiveReplicated(now ClockReading, from cluster.NodeID, id uint64, s wire.Status) {
	o := c.ops[id]
	if o == nil {
		return // the op has ended, or was rerun with a new id
	}

	if (s == wire.StatusNoBase || s == wire.StatusNoDictionary) && !c.frozen {
		c.sendWholeRecord(o, from)
		return
	}
	if s != wire.StatusOK {
		o.messageInTransit = false
		o.unansweredSince = now.Mono
	}

	if c.frozen || o.phase == phaseResolving {
		return // a View change has interrupted the write, which needs the acknowledgements of the new write set
	}
	if c.cfg.Admission != nil {
		c.cfg.Admission.RecordAck(from, s, now.Mono.Sub(o.awaitedSince))
	}
	if s == wire.StatusStaleView || s == wire.StatusBusy {
		return // Tick resends the write, or Commit reruns it
	}
	i := slices.Index(o.awaitedNodes, from)
	if i < 0 {
		return // the member has responded before, or has left the write set
	}

	handingOver := o.phase == phaseHandingOver
	switch {
	case s == wire.StatusOK:
		if len(c.noSpaceUntil) > 0 {
			delete(c.noSpaceUntil, from)
		}

	case handingOver && s == wire.StatusNotMaster:
		// The new master has a newer version, and has replicated that instead; see executeAdoptedWrite.
		o.reply = o.supersededReply()

	case handingOver && (s == wire.StatusTimeout || s == wire.StatusInDoubt):
		// The new master is slow, not full. Tick resends the write and enforces its deadline.
		return

	case o.phase == phaseReplicating && s == wire.StatusNotFound:
		// The member has dropped its replica, so no later View can expect it to have the write.
		c.RemoveFromWriteSet(o.req.Digest.Partition(), from)

	default:
		// The member ran out of space before its stop-writes notice arrived here. The client
		// learns that the write is in doubt, and the op keeps resending it.
		c.noSpaceUntil[from] = now.Mono.Add(noSpaceBackoff)
		c.respondInDoubt(o)
		return
	}

	o.awaitedNodes = slices.Delete(o.awaitedNodes, i, i+1)
	if len(o.awaitedNodes) == 0 {
		c.finishOp(now, o)
	}
}

// ReceiveResolved handles a member's response to the KindResolve message with the given id. The op is
// executed when all versions have been merged.
func (c *Core) ReceiveResolved(now ClockReading, from cluster.NodeID, id uint64, m *wire.ResolveReply) {
	o := c.ops[id]
	if o == nil || o.phase != phaseResolving {
		return
	}

	if m.Status == wire.StatusStaleView {
		o.messageInTransit = false
		return // the member's version is still unknown, so Tick repeats the query
	}
	i := slices.Index(o.awaitedNodes, from)
	p := c.stateOfPartition(o.req.Digest.Partition())
	if i < 0 || p == nil || c.frozen {
		return
	}

	if c.cfg.Admission != nil {
		c.cfg.Admission.RecordAck(from, wire.StatusOK, now.Mono.Sub(o.awaitedSince))
	}

	if o.reconciling {
		c.compareReplica(now, p, o, from, m)
		return
	}
	switch {
	case !p.needsResolving() && !c.cfg.Strong: // the migration has merged the replica meanwhile
	case m.Status == wire.StatusOK && !c.mergeVersion(now, p, from, o, m):
		o.messageInTransit = false
		return // HandleLoadResult or Tick repeats the query
	case o.queriedDuplicates && m.Status == wire.StatusNotFound:
		o.duplicateVersions = append(o.duplicateVersions, duplicateVersion{node: from})
	case o.queriedDuplicates:
		o.duplicateVersions = append(o.duplicateVersions, duplicateVersion{from, m.Meta.Version})
	}

	// One duplicate may have deleted the record that another one supplies, so the deletes are applied last.
	if len(o.awaitedNodes) == 1 && !c.restoreTombstone(p, o) {
		o.messageInTransit = false
		return
	}

	// Any replica may have the newest version, so the op needs the responses of all of them.
	o.awaitedNodes = slices.Delete(o.awaitedNodes, i, i+1)
	if len(o.awaitedNodes) > 0 {
		return
	}
	if !o.queriedDuplicates && len(p.Duplicates) > 0 {
		c.queryDuplicates(now, p, o)
	} else {
		c.execute(now, p, o)
	}
}

// duplicateVersion is the version that a duplicate has reported for a record. It is zero if there is none.
type duplicateVersion struct {
	node    cluster.NodeID
	version record.Version
}

// restoreTombstone writes a tombstone over the local record if a duplicate's side has deleted the record without
// keeping a tombstone. It does the same for a cache record whose value may be outdated (a doubtful record; see
// lineage/renewal.go). It returns false if the store has rejected the tombstone.
func (c *Core) restoreTombstone(p *partitionState, o *op) bool {
	for _, theirs := range o.duplicateVersions {
		local, exists := c.cfg.Store.Meta(&o.req.Digest)
		if tombstone, deleted := p.lineagesOf(theirs.node).DeletedByThem(&o.req.Digest, local, theirs.version); exists && deleted {
			_, _, _, err := c.cfg.Store.PutNewer(&o.req.Digest, tombstone, nil)
			return err == nil
		}
	}
	return true
}

// mergeVersion stores another replica's version if it is newer. If the two versions conflict, the one with the later
// stamp wins, whatever their regimes (View counters). The winner gets a regime with which it wins on every replica
// (record.Meta.LiftFor), and the loser counts as discarded.
//
// mergeVersion returns false if the query must be repeated: the local record must be loaded first, or the store has
// rejected the other version. Continuing with the outdated record could overwrite an acknowledged write.
func (c *Core) mergeVersion(now ClockReading, p *partitionState, from cluster.NodeID, o *op, m *wire.ResolveReply) bool {
	d := &o.req.Digest
	local, existed := c.cfg.Store.Meta(d)

	// Only a duplicate can conflict. An in-sync replica shares this node's history, so the newer version wins.
	lineages := p.lineagesOf(from)
	if !existed && lineages.DeletedByUs(m.Meta.Version) {
		return true
	}

	// A doubtful renewal must not win below. With a raised regime, it could pass for a write of this View.
	if tombstone, deleted := lineages.DeletedByThem(d, local, m.Meta.Version); existed && deleted {
		if _, _, _, err := c.cfg.Store.PutNewer(d, tombstone, nil); err != nil {
			return false
		}
		local = tombstone
	}

	m.Meta, m.Body = lineages.RecordToMerge(d, local.Version, m.Meta, m.Body)
	if !existed || !lineages.Conflict(d, local.Version, m.Meta.Version) {
		_, _, _, err := c.cfg.Store.PutNewer(d, m.Meta, m.Body)
		return err == nil
	}

	winner, body := m.Meta, m.Body
	loser := local.Version
	localWins := local.Version.Beats(m.Meta.Version)
	if localWins {
		winner, loser = local, m.Meta.Version
	}

	// Replicas order versions by regime first, so a winner with the lower regime would be overwritten by the loser.
	// Raising the regime of the local version means storing it again, which needs its body.
	regime := winner.LiftFor(loser, c.view.Key.Counter)
	if winner.Version == local.Version && regime > local.Version.Regime {
		r, ready := c.getOrLoad(now, o)
		if !ready || r.Meta.Version != local.Version {
			return false
		}
		winner, body = r.Meta, r.Body
		if winner.Failed() && local.Version.Newer(loser) {
			regime = local.Version.Regime // the local version already wins, and is unreadable, so it cannot be rewritten
		}
	}
	winner.Raise(regime)

	// The loser counts as discarded only if the store holds the winner.
	if winner.Version != local.Version {
		if winner.Failed() {
			return true
		}
		applied, _, _, err := c.cfg.Store.PutNewer(d, winner, body)
		if err != nil {
			return localWins // the store then has the right value, and migration raises its regime
		}
		if !applied {
			return true
		}
	}
	if c.cfg.OnDiscard != nil {
		c.cfg.OnDiscard(*d, loser)
	}
	return true
}
