package txn

import (
	"errors"

	"headroom/node/internal/planted"
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/wire"
)

// execute runs an op once all necessary replicas have been queried for its record: it serves a read, or applies a
// write and starts its replication. If the record must be read from a device, HandleLoadResult calls execute again.
func (c *Core) execute(now ClockReading, p *partitionState, o *op) {
	switch {
	case o.reconciling:
		c.rewriteReplicas(now, p, o)

	case o.fromPreviousMaster:
		c.executeAdoptedWrite(now, p, o)

	case o.applied:
		// A View change has interrupted the write. Computing it again would apply an increment twice.
		c.replicateAgain(now, p, o)

	case !now.HasLease():
		// The lease has expired while the op waited for a peer or a device, so another master may have written the
		// record. Nothing is applied yet, and the request can start over.
		q := o.req.clone()
		c.endOp(now, o)
		c.parkRequest(q)

	case o.req.isRead():
		c.executeRead(now, o)

	case o.req.IsShipped():
		c.executeShipped(now, p, o)

	case o.req.isRenewal():
		c.executeRenewal(now, p, o)

	default:
		c.executeWrite(now, p, o)
	}
}

// executeRead serves a read that needs other replicas or a device.
func (c *Core) executeRead(now ClockReading, o *op) {
	// A read does not hold up writes, so a write of the record may have started while the op waited.
	q := o.req
	q.ownedByCore = false // q.Body belongs to the op, so a waiting read needs a copy
	if c.deferRead(&q) {
		c.endOp(now, o)
		return
	}

	if r, ready := c.getOrLoad(now, o); ready {
		c.replyToRead(now, &o.req, r)
		c.endOp(now, o)
	}
}

// executeWrite computes a client's write, stores it on this node, and starts its replication. Until the store accepts
// the record, the write can fail without any effect.
func (c *Core) executeWrite(now ClockReading, p *partitionState, o *op) {
	before, ready := c.currentRecord(now, o)
	if !ready {
		return
	}
	c.countWrite(&o.req)
	c.markExecuted(now, &o.req)
	c.recordRead(now, &o.req, &before)

	m, body, bins, changed, status := c.computeWrite(now, &o.req, before)
	if o.req.Kind == wire.KindRedis {
		bins = append(o.shortReplyBins[:0], bins...) // the op outlives the executor's buffer
	}
	o.reply = o.req.replyFor(status, &m, bins)
	if !changed {
		c.markUsed(&o.req, &before)
		c.finishOp(now, o)
		return
	}

	if !c.admitWrite(now, p, o, m.Tombstone) {
		return
	}

	// Lock-free readers see the record as soon as it is stored, so reads must be blocked first.
	c.blockReads(o)
	stored, err := c.storeGroup(now, p, o, Record{m, body, true})
	if err != nil {
		o.reply = wire.Reply{Status: writeErrorStatus(err)}
		if c.parkIfStoreIsBehind(now, &o.req, err) {
			c.endOp(now, o)
		} else {
			c.finishOp(now, o)
		}
		return
	}

	if len(p.WriteSet) == 0 {
		stored.Body = nil // the op ends at once, so it needs no copy
	}
	c.keepRecord(o, stored.Meta, stored.Body)
	o.computeChange(&before)
	c.replicate(now, p, o)
}

// countWrite adds a write request to the statistics.
func (c *Core) countWrite(q *Request) {
	if q.awaitsStorage { // it was counted before it was parked
		return
	}
	c.stats.Writes++
	if q.isBackground() {
		c.stats.BackgroundWrites++
	}
	switch q.Kind {
	case wire.KindOperate, wire.KindTouch:
		c.stats.Updates++
	case wire.KindDelete:
		c.stats.Deletes++
	case wire.KindRedis:
		switch redis.RequestDependency(q.Body) {
		case redis.OnValue:
			c.stats.Updates++
		case redis.OnExistence:
			c.stats.Deletes++
		}
	}
}

// executeUnreplicated executes a blind write of a record that has no other replica. The write waits
// for no other node, so it needs no op. Its effect is the same as that of execute.
func (c *Core) executeUnreplicated(now ClockReading, q *Request) {
	c.countWrite(q)
	c.markExecuted(now, q)

	var old Record
	old.Meta, old.Found = c.cfg.Store.Meta(&q.Digest)
	c.recordRead(now, q, &old)
	m, body, bins, changed, status := c.computeWrite(now, q, old)
	if changed {
		if err := c.cfg.Store.Put(&q.Digest, m, body); err != nil {
			if c.parkIfStoreIsBehind(now, q, err) {
				return
			}
			m, changed, status = record.Meta{}, false, writeErrorStatus(err)
		}
		c.notifyWriteInFlight(&q.Digest, WriteWithoutReplicas, localOrigin)
	}

	if !q.isBackground() {
		c.stats.FinishedWrites++
	}
	q.markFinished(now)
	reply := Reply{To: q.From, Reply: q.replyFor(status, &m, c.retainUntilReset(bins)), Awaits: c.writesCovering(&q.Digest)}
	reply.RevealsState = c.cfg.Strong && !changed // see respond
	c.effects.Replies = append(c.effects.Replies, reply)
}

// executeAdoptedWrite applies a write that the previous master had applied but not acknowledged. The write gets a
// version of this View, so that no earlier version can win against the acknowledged write.
//
// This node may hold a newer version, because the client may have repeated the write here and
// others may have followed. The newer version is then replicated instead, which replaces the write
// wherever it was applied, and the client is told to retry.
func (c *Core) executeAdoptedWrite(now ClockReading, p *partitionState, o *op) {
	stored, found := c.cfg.Store.Meta(&o.req.Digest)
	if found && o.isSupersededBy(&stored) && !planted.Is(planted.AdoptedReplacesNewer) {
		newer, ready := c.getOrLoad(now, o)
		if !ready {
			return
		}

		// The previous master turns StatusNotMaster into its client's response; see supersededReply.
		o.reply = wire.Reply{Status: wire.StatusNotMaster}
		if newer.Meta.Unreadable { // another replica has the newer version, and the next View repairs this replica
			o.reply.Status = wire.StatusInDoubt
			c.finishOp(now, o)
			return
		}
		c.keepRecord(o, newer.Meta, newer.Body)
		c.replicate(now, p, o)
		return
	}

	// The previous master has sent the resulting record, not the request. Storing it is therefore harmless even if
	// this node has already received the write as a replica.
	o.reply = wire.Reply{Status: wire.StatusOK}
	o.req.Body = c.truncateInFlight(o, o.req.Body)
	o.meta.Version = c.nextVersion(now, o.meta.Version)
	if found {
		inheritMeta(&o.meta, stored)
	}

	c.blockReads(o)
	if err := c.cfg.Store.Put(&o.req.Digest, o.meta, o.req.Body); err != nil {
		o.reply.Status = storeErrorStatus(err)
		c.finishOp(now, o)
		return
	}

	c.keepRecord(o, o.meta, o.req.Body)
	c.replicate(now, p, o)
}

// storeErrorStatus returns the status for a write that the store has rejected with err.
func storeErrorStatus(err error) wire.Status {
	var r interface{ Retryable() bool }
	if errors.As(err, &r) && r.Retryable() {
		return wire.StatusBusy
	}
	return wire.StatusStopWrites
}

// writeErrorStatus is like storeErrorStatus, for a client's write. It returns StatusTooBig for a record that
// a member cannot store. An XDR link gets StatusStopWrites for such a record instead, so that the link
// keeps the record queued.
func writeErrorStatus(err error) wire.Status {
	if errors.Is(err, record.ErrTooBig) {
		return wire.StatusTooBig
	}
	return storeErrorStatus(err)
}
