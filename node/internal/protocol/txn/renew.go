package txn

import (
	"headroom/node/wire"
)

// Under the LRU eviction policy, a renewal stores a record again with a new version, which moves it away from eviction. It
// keeps the value, the expiry and the generation. Its version must never win against a write that this node has not seen:
//
//   - Like any write, it first queries the replicas that may be newer.
//   - It ends with its View, and does not get a version of the next one (rerunOp).
//   - Its stamp has a mark, so that a merge can drop the record if the other side may have changed or evicted it
//     (lineage/renewal.go).
//
// Reads do not wait for a renewal, because they return the same whether or not it is rolled back.

func (req *Request) isRenewal() bool { return req.IsRenewal(req.Kind) }

// executeRenewal stores and replicates a renewal. The response is StatusOK only if it has renewed the record.
func (c *Core) executeRenewal(now ClockReading, p *partitionState, o *op) {
	o.reply = wire.Reply{Status: wire.StatusNotFound}
	m, found := c.cfg.Store.Meta(&o.req.Digest)
	isDue := found && c.cfg.Evictions != nil && c.cfg.Evictions.IsRenewalDue(now, &m)
	if !isDue || c.isFlushOverdue(now, p) {
		c.finishOp(now, o)
		return
	}

	r, ready := c.getOrLoad(now, o)
	if !ready {
		return
	}
	m = r.Meta
	c.hideTruncated(&m, r.Body)
	if !r.Found || m.Unreadable || !c.isLive(now, &m) {
		c.finishOp(now, o)
		return
	}

	m.Version = c.versionForWrite(now, &o.req, m.Version, m.Expiry)
	m.Version.Stamp = m.Version.Stamp.AsRenewal()
	c.maxStamp = max(c.maxStamp, m.Version.Stamp)
	if err := c.cfg.Store.Put(&o.req.Digest, m, r.Body); err != nil {
		if storeErrorStatus(err) == wire.StatusBusy {
			o.reply.Status = wire.StatusBusy
		}
		c.finishOp(now, o)
		return
	}
	c.stats.Writes++
	c.stats.BackgroundWrites++

	o.reply.Status = wire.StatusOK
	c.keepRecord(o, m, r.Body)
	o.computeChange(&r)
	c.replicate(now, p, o)
}

// markUsed reports that a client has used the record r without changing it.
func (c *Core) markUsed(q *Request, r *Record) {
	if c.cfg.Evictions != nil && r.Found && q.IsUse(q.Kind) {
		c.cfg.Evictions.MarkUsed(&q.Digest)
	}
}

// recordRead reports that a client's request has found r, which may be missing.
func (c *Core) recordRead(now ClockReading, q *Request, r *Record) {
	if c.cfg.Evictions != nil {
		c.cfg.Evictions.RecordRead(&q.Digest, r.Found && c.isLive(now, &r.Meta))
	}
}

// parkForEviction parks a write that has failed with the status s for lack of space, if eviction is about to free some. A
// burst of writes into a full cache is thus slowed down instead of rejected. It reports whether it has parked the write.
func (c *Core) parkForEviction(now ClockReading, q *Request, s wire.Status) bool {
	if s != wire.StatusStopWrites || c.cfg.Evictions == nil || !c.cfg.Evictions.ExpectsSpace(now.Mono) {
		return false
	}
	if !q.awaitsStorage {
		c.stats.Parked++
	}

	q = q.clone()
	q.awaitsStorage = true
	c.parkRequest(q)
	return true
}
