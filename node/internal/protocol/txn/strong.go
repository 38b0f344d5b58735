package txn

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/planted"
	"headroom/node/record"
	"headroom/node/wire"
)

// A strong-consistency namespace differs from an AP namespace in four ways.
//
// After a View change, the in-sync replicas may differ by unacknowledged writes. Before the master
// executes the first request for a record, it reconciles the record: it compares all in-sync
// replicas, and writes the newest version to all of them if they differ. Otherwise a read could
// return a write that the next crash rolls back.
//
// A stored write is never handed to another master, and its client never resends it. It either
// succeeds or ends in doubt.
//
// No clock decides what a read returns. An expired record stays visible until its master deletes it
// with an ordinary write.
//
// Stamps only order the versions within one View, so they increase regardless of the clocks.

// SetStrong changes Config.Strong. Call it between Freeze and Commit.
func (c *Core) SetStrong(strong bool) { c.cfg.Strong = strong }

// StrongExpiryTime is the Unix time against which a strong-consistency namespace checks expiry. Only the records that
// an eviction cutoff covers have expired by then. Those had expired or were evicted while the namespace was AP.
const StrongExpiryTime = 1

// maxReconciledRecords limits the records that a partition remembers as reconciled. At the limit, the set is
// cleared, and its records are compared again.
const maxReconciledRecords = 4096

// queueUntilReconciled queues a request until its record is equal on all in-sync replicas.
func (c *Core) queueUntilReconciled(now ClockReading, p *partitionState, q *Request) {
	if len(c.ops) >= maxOps {
		c.reply(q.From, wire.StatusBusy)
		return
	}
	if !c.admit(p, q) {
		return
	}
	if inFlight := c.writesInFlight[q.Digest]; inFlight != nil {
		c.queueBehindWrite(now, inFlight, q)
		return
	}

	// The reconciling op counts as the record's write in flight, so later requests queue behind it too.
	o := c.newReconcilingOp(now, q.Namespace, &q.Digest)
	c.queueBehindWrite(now, o, q)
	o.await(now, p.ReplicasToCompare...)
	c.sendToAwaitedNodes(o)
}

// newReconcilingOp creates an op that has no client and no deadline, and makes it the record's write
// in flight.
func (c *Core) newReconcilingOp(now ClockReading, namespace uint8, d *record.Digest) *op {
	o := c.newOp(&Request{Request: wire.Request{Namespace: namespace, Digest: *d}, Kind: wire.KindTouch, Deadline: cluster.Never})
	o.reconciling = true
	o.replied = true
	o.phase = phaseResolving
	o.startedAt = now.Mono
	c.writesInFlight[*d] = o
	return o
}

// Rewrite writes a record again with a version of this View, or writes a tombstone if there is no
// record. That overwrites the replicas that hold a newer version from an earlier View. Rewrite does
// nothing if a write of the record is in flight, because that write has the same effect.
func (c *Core) Rewrite(now ClockReading, d *record.Digest) {
	p := c.stateOfPartition(d.Partition())
	if c.frozen || p == nil || p.Master != c.cfg.Self || c.writesInFlight[*d] != nil {
		return
	}
	o := c.newReconcilingOp(now, c.cfg.Namespace, d)
	o.forceRewrite = true
	c.rewriteReplicas(now, p, o)
}

// compareReplica handles an in-sync replica's version of a record that is being reconciled.
func (c *Core) compareReplica(now ClockReading, p *partitionState, o *op, from cluster.NodeID, m *wire.ResolveReply) {
	local, foundHere := c.cfg.Store.Meta(&o.req.Digest)
	foundThere := m.Status == wire.StatusOK
	versionsDiffer := foundHere && local.Version != m.Meta.Version
	if foundHere != foundThere || versionsDiffer {
		o.replicasDiffer = true
	}

	// Keep the newest version. Even if its write was never acknowledged, the write is in doubt and may take
	// effect. No read may return it before all replicas have it.
	if foundThere && (!foundHere || m.Meta.Version.Newer(local.Version)) {
		c.blockReads(o)
		if _, _, _, err := c.cfg.Store.PutNewer(&o.req.Digest, m.Meta, m.Body); err != nil {
			o.messageInTransit = false
			return // Tick repeats the query
		}
	}

	i := slices.Index(o.awaitedNodes, from)
	o.awaitedNodes = slices.Delete(o.awaitedNodes, i, i+1)
	if len(o.awaitedNodes) > 0 {
		return
	}

	if o.replicasDiffer && !planted.Is(planted.ReadBeforeRewrite) {
		c.rewriteReplicas(now, p, o)
	} else {
		c.finishOp(now, o)
	}
}

// rewriteReplicas writes this node's version of a record, which is the newest, to all replicas.
func (c *Core) rewriteReplicas(now ClockReading, p *partitionState, o *op) {
	r, ready := c.getOrLoad(now, o)
	if !ready {
		return
	}
	if r.Found && c.hideTruncated(&r.Meta, r.Body) {
		r.Body = nil
	}

	switch {
	case r.Found && r.Meta.Unreadable: // another in-sync replica may have an intact copy
		c.retryRewrite(now, p, o)
		return
	case !r.Found && !o.forceRewrite: // all replicas had a tombstone, which has since been removed
		c.finishOp(now, o)
		return
	case !r.Found:
		r.Meta = record.Meta{Generation: 1, Tombstone: true}
	case r.Meta.Expired(StrongExpiryTime): // no cutoff would cover the new version, so no reaper would remove it
		r.Meta.Tombstone, r.Meta.Expiry, r.Body = true, noExpiry, nil
	}

	// With a version of this View, the record also wins against an unacknowledged write on an absent node.
	r.Meta.Version = c.nextVersion(now, r.Meta.Version)
	c.blockReads(o)
	if err := c.cfg.Store.Put(&o.req.Digest, r.Meta, r.Body); err != nil {
		c.retryRewrite(now, p, o) // the store may have space later
		return
	}

	c.keepRecord(o, r.Meta, r.Body)
	c.replicate(now, p, o)
}

// retryRewrite makes Tick query the in-sync replicas again, unless migration has made them equal. An op that Core.Rewrite
// started instead queries the write set for an intact copy. It does so only once, because migration calls Rewrite again.
func (c *Core) retryRewrite(now ClockReading, p *partitionState, o *op) {
	replicas := p.ReplicasToCompare
	if o.forceRewrite {
		replicas = p.WriteSet
	}

	alreadyQueried := o.forceRewrite && o.replicasDiffer
	if len(replicas) == 0 || alreadyQueried {
		c.finishOp(now, o)
		return
	}

	// compareReplica repeats the rewrite only if replicasDiffer is set.
	o.replicasDiffer = o.replicasDiffer || o.forceRewrite
	o.await(now, replicas...)
}

// endReconciling marks the op's record as reconciled, and starts the requests that waited for it.
func (c *Core) endReconciling(now ClockReading, o *op) {
	if p := c.stateOfPartition(o.req.Digest.Partition()); p != nil && p.needsResolving() && !o.forceRewrite {
		if p.reconciled == nil || len(p.reconciled) >= maxReconciledRecords {
			p.reconciled = map[record.Digest]bool{}
		}
		p.reconciled[o.req.Digest] = true
	}
	c.endOp(now, o)
}

// rerunStrongOp is the part of rerunOp that is specific to strong-consistency namespaces. It returns false,
// and leaves the op to rerunOp, if the op is a client's request that has stored nothing yet.
func (c *Core) rerunStrongOp(now ClockReading, o *op) bool {
	p := c.stateOfPartition(o.req.Digest.Partition())
	switch {
	case o.reconciling:
		c.endOp(now, o) // the waiting requests start over
	case !o.applied:
		return false
	case p == nil || p.Master != c.cfg.Self:
		// The next master keeps or overwrites the write when it reconciles the record. A handover or a retry could
		// make the write take effect a second time, after other clients have read and replaced it.
		o.reply = wire.Reply{Status: wire.StatusInDoubt}
		if planted.Is(planted.InDoubtReportedAsRejected) {
			o.reply.Status = wire.StatusNotMaster
		}
		c.finishOp(now, o)
	default:
		c.reassignID(o)
		c.replicateAgain(now, p, o)
	}
	return true
}

// isLive reports whether a record is visible to reads.
func (c *Core) isLive(now ClockReading, m *record.Meta) bool {
	if c.cfg.Strong && !planted.Is(planted.ExpiredByOwnClock) {
		return m.Live(StrongExpiryTime)
	}
	return m.Live(now.UnixSeconds())
}

// nextStamp returns a stamp that is later than old's, and than all stamps that this Core has seen.
func (c *Core) nextStamp(now ClockReading, old record.Version) hlc.Stamp {
	c.maxStamp = max(c.maxStamp.Next(), old.Stamp.Next(), c.clock.Now(now.WallMS))
	return c.maxStamp
}
