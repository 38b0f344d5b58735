package txn

import (
	"headroom/node/internal/protocol/overload"
	"headroom/node/record"
	"headroom/node/wire"
)

// A record has one write in flight, which would limit a hot key to one write per round trip.
// So consecutive unconditional puts in its queue are coalesced: only the last one is stored and
// replicated. The others take effect just before it, each with a generation of its own, and share
// its outcome. All of them are outstanding at once, so no client can observe a difference.

// minRecordLimitBytes is a record size that every store accepts, whatever its configuration.
const minRecordLimitBytes = 512

// coalescedPut is a put that was coalesced into a later put, and waits for the outcome of the later put.
type coalescedPut struct {
	from       RequestSource
	generation uint16
	expiry     uint32
}

// queueBehindWrite makes a request wait for its record's write in flight, or rejects it if the record is overloaded.
func (c *Core) queueBehindWrite(now ClockReading, inFlight *op, q *Request) {
	if inFlight.queueLimit == nil {
		inFlight.queueLimit = new(overload.Limit)
		inFlight.queueLimit.Update(now.Mono, overload.One(0, 0)) // normally, a request does not wait
	}
	if waiting := len(inFlight.queuedRequests); waiting >= MaxQueuedPerRecord || !inFlight.queueLimit.Admits(now.Mono, waiting) {
		c.rejectAsOverloaded(q, wire.QueueRecord)
		return
	}

	if !q.ownedByCore {
		q = q.clone()
	}
	q.queuedAt = now.Mono
	inFlight.queuedRequests = append(inFlight.queuedRequests, q)
	c.queuedBytes += requestOverheadBytes + len(q.Body)
}

// runQueue executes the requests that were queued behind a write of their record, until one of them starts a write.
func (c *Core) runQueue(now ClockReading, queue []*Request, limit *overload.Limit) {
	for len(queue) > 0 {
		if next := c.writesInFlight[queue[0].Digest]; next != nil {
			if len(next.queuedRequests) > 0 {
				queue = append(next.queuedRequests, queue...)
			}
			next.queuedRequests, next.queueLimit = queue, limit
			return
		}

		last := c.lastCoalesciblePut(now, queue)
		c.queuedBytes -= requestBytes(queue[:last+1])
		for _, q := range queue[:last+1] {
			limit.Update(now.Mono, overload.One(now.Mono.Sub(q.queuedAt), len(queue)))
		}

		// If executeWrite stores the last put, it calls coalesce, which takes the earlier puts and clears the field.
		if last > 0 {
			c.putsToCoalesce = queue[:last]
		}
		c.runWaitingRequests(now, queue[last:last+1])
		rejected := c.putsToCoalesce // the last put has failed, so the others run on their own
		c.putsToCoalesce = nil
		c.runWaitingRequests(now, rejected)

		clear(queue[:last+1])
		queue = queue[last+1:]
	}
}

// lastCoalesciblePut returns the index of the last put in queue that can replace all the puts before it. That put is
// executed at once: it is neither parked, queued nor forwarded. A result of zero means that no puts can be coalesced.
func (c *Core) lastCoalesciblePut(now ClockReading, queue []*Request) (last int) {
	if len(queue) < 2 || c.cfg.Strong || !now.HasLease() {
		return 0
	}
	d := &queue[0].Digest
	if !c.Serves(d.Partition()) || len(c.stateOfPartition(d.Partition()).WriteSet) == 0 || c.writesInFlight[*d] != nil {
		return 0
	}

	largest := 0 // the size of the largest earlier put
	for i, q := range queue {
		if !c.isPlainPut(now, q) || !c.isBlindWrite(now, q) {
			break
		}
		if i > 0 && q.keepsSetOrKeyOf(queue[i-1].Body) {
			break // q builds on the previous put, so that put must be stored
		}

		// The store checks the size of the last put only. Its success must imply that the earlier puts fit.
		if largest <= max(len(q.Body), minRecordLimitBytes) {
			last = i
		}
		largest = max(largest, len(q.Body))
	}
	return last
}

// isPlainPut reports whether q is a valid put whose result does not depend on the stored record.
func (c *Core) isPlainPut(now ClockReading, q *Request) bool {
	return q.Kind == wire.KindPut && !q.CheckGen && q.TTL != wire.TTLKeep && q.BackdatedStamp == 0 && !q.IsShipped() && !q.isBackground() &&
		!c.isRoutedByOtherView(q) && now.Mono < q.Deadline && record.Body(q.Body).Validate() == nil
}

// generationAfter returns the generation that a record with generation g has after n more writes. Generations skip
// zero when they wrap around.
func generationAfter(g uint16, n int) uint16 { return uint16((int(g)-1+n)%0xFFFF + 1) }

// coalesce attaches the puts in c.putsToCoalesce to o, whose write has been stored. first is the
// generation of the first of those puts.
func (c *Core) coalesce(now ClockReading, o *op, first uint16) {
	for i, q := range c.putsToCoalesce {
		c.countWrite(q)
		c.markExecuted(now, q)
		o.coalescedPuts = append(o.coalescedPuts, coalescedPut{q.From, generationAfter(first, i), c.computeExpiry(now, q, noExpiry)})
	}
	c.putsToCoalesce = nil
}

// respondCoalesced sends the outcome of o to the clients of the puts that were coalesced into o.
func (c *Core) respondCoalesced(o *op) {
	for _, w := range o.coalescedPuts {
		r := wire.Reply{Status: o.reply.Status, Generation: o.reply.Generation} // see wire.Superseded
		if r.Status == wire.StatusOK {
			r.Generation, r.Expiry = w.generation, w.expiry
		}
		c.effects.Replies = append(c.effects.Replies, Reply{To: w.from, Reply: r})
	}
	o.coalescedPuts = nil
}

// markFinished sets StageTimes.Finished for the op's request and for the puts coalesced into it.
func (o *op) markFinished(now ClockReading) {
	o.req.markFinished(now)
	for _, w := range o.coalescedPuts {
		if m := w.from.StageTimes; m != nil {
			m.Finished = now.Mono
		}
	}
}
