package txn

import (
	"cmp"
	"slices"

	"headroom/node/internal/planted"
	"headroom/node/wire"
)

// A record has one write in flight, which would limit a hot key to one write per round trip and sync. So a write that is
// about to be stored takes the writes that are queued behind it along, as a group. Each is computed on the result of the one
// before, with its own conditions, generation, expiry and reply. Only the last result is stored and replicated:
//
//	request                  record after it  reply, once all replicas have the 8
//	add 1 (the op's own)     6                6
//	create only if missing   6                exists
//	add 2                    8                8
//
// A group is a single write to the rest of the protocol, including View changes, the replicas and XDR. It starts after all
// its requests have arrived, and ends before any of them gets a reply. They can therefore all take effect at the instant
// at which that write does.
//
// The writes stay in their queue until the store has accepted the result. If it does not, they run one at a time.

// These limit the time for which a group holds the Core's lock, and the memory of its replies.
const (
	defaultMaxGroupWrites = 256
	maxGroupBytes         = 4 << 20 // the total size of the records and replies that a group computes
)

// groupedWrite is a write that shares the op of an earlier write.
type groupedWrite struct {
	from          RequestSource
	reply         wire.Reply // the response if the op succeeds
	hasEffect     bool       // false if the write has only read the record, as when its condition has failed
	isSafeToRetry bool
}

// storeGroup stores own, which is the result of the op's request, or the result of a group that begins with that request. It
// returns the stored record. An error applies to own.
func (c *Core) storeGroup(now ClockReading, p *partitionState, o *op, own Record) (Record, error) {
	queue := cmp.Or(o.queue, c.runningQueue)
	if queue == nil {
		return own, c.cfg.Store.Put(&o.req.Digest, own.Meta, own.Body)
	}

	// If a replica has stopped writes, admitWrite has accepted own as a delete. It would reject the writes that follow.
	isFull := queue.isStoreRejecting || c.writeSetHasStopWrites(now, p)
	canLead := o.req.isGroupable() && o.reply.Status == wire.StatusOK && len(own.Body) <= c.cfg.Store.MaxBody()
	if canLead && !isFull && len(queue.requests) > 0 {
		c.leaderBody = c.copyToBuffer(c.leaderBody, own.Body, 0) // the next write reuses the buffer of own.Body
		own.Body = c.leaderBody
		group, last := c.computeGroup(now, queue.requests, own)
		if len(group) > 0 && c.cfg.Store.Put(&o.req.Digest, last.Meta, last.Body) == nil {
			c.attachGroup(now, o, queue, group)
			return last, nil
		}
	}

	err := c.cfg.Store.Put(&o.req.Digest, own.Meta, own.Body)
	queue.isStoreRejecting = err != nil
	return own, err
}

// isGroupable reports whether req is an application's write. Other writes have rules of their own for their versions.
func (req *Request) isGroupable() bool {
	return !req.isRead() && !req.IsShipped() && !req.isBackground() && req.BackdatedStamp == 0
}

// computeGroup applies the first of the queued requests to r, and returns the resulting record. It stops at a request that
// HandleRequest or the store would reject.
func (c *Core) computeGroup(now ClockReading, queued []*Request, r Record) (group []groupedWrite, last Record) {
	size := 0
	for _, q := range queued[:min(len(queued), c.maxGroupWrites-1)] {
		isValid := now.Mono < q.Deadline && c.ttlFits(now, q) && !c.isRoutedByOtherView(q)
		if !q.isGroupable() || !isValid || size > maxGroupBytes {
			break
		}

		c.recordRead(now, q, &r)
		m, body, bins, changed, status := c.computeWrite(now, q, r)
		if changed && len(body) > c.cfg.Store.MaxBody() {
			break
		}
		group = append(group, groupedWrite{
			from:          q.From,
			reply:         q.replyFor(status, &m, slices.Clone(bins)),
			hasEffect:     changed && status == wire.StatusOK,
			isSafeToRetry: q.isSafeToRetry(),
		})

		if changed {
			c.resultBody = c.copyToBuffer(c.resultBody, body, 0)
			r.Meta, r.Body = m, c.resultBody
		}
		size += len(r.Body) + len(bins)
	}
	return group, r
}

// attachGroup moves the writes of a stored group from their queue to o.
func (c *Core) attachGroup(now ClockReading, o *op, queue *recordQueue, group []groupedWrite) {
	o.group = group
	c.stats.GroupedWrites += uint64(len(group))
	for range group {
		q := c.dequeue(now, queue)
		c.countWrite(q)
		c.markExecuted(now, q)
		o.req.Deadline = max(o.req.Deadline, q.Deadline) // one impatient client must not leave the others in doubt
	}
}

// respondToGroup sends the outcome of o to the clients of its group.
func (c *Core) respondToGroup(o *op) {
	for _, w := range o.group {
		r := Reply{To: w.from, Awaits: o.written}
		switch {
		case o.reply.Status == wire.StatusOK, planted.Is(planted.FailedGroupAcknowledged):
			r.Reply, r.RevealsState = w.reply, !w.hasEffect
		case !w.hasEffect:
			r.Reply.Status = wire.StatusUnavailable // the record that it has read may never take effect, so the client retries
		case o.reply.IsSuperseded() && w.isSafeToRetry:
			r.Reply = o.reply
		default:
			r.Reply.Status = wire.StatusInDoubt
			c.stats.InDoubt++
		}
		c.effects.Replies = append(c.effects.Replies, r)
	}
	o.group = nil
}

// markFinished sets StageTimes.Finished for the op's request and for its group.
func (o *op) markFinished(now ClockReading) {
	o.req.markFinished(now)
	for _, w := range o.group {
		if m := w.from.StageTimes; m != nil {
			m.Finished = now.Mono
		}
	}
}
