package txn

import (
	"headroom/node/internal/protocol/overload"
	"headroom/node/wire"
)

// recordQueue holds the requests that wait behind a record's write in flight. It passes from op to op until it is empty.
type recordQueue struct {
	requests []*Request // in order of arrival; at most MaxQueuedPerRecord
	limit    overload.Limit
	// isStoreRejecting is true if the store has rejected the record's last write. Until it accepts one, each further write
	// would compute a group in vain.
	isStoreRejecting bool
}

// queueBehindWrite makes a request wait for its record's write in flight, or rejects it if the record is overloaded.
func (c *Core) queueBehindWrite(now ClockReading, inFlight *op, q *Request) {
	if inFlight.queue == nil {
		inFlight.queue = new(recordQueue)
		inFlight.queue.limit.Update(now.Mono, overload.One(0, 0)) // normally, a request does not wait
	}
	queue := inFlight.queue
	if waiting := len(queue.requests); waiting >= MaxQueuedPerRecord || !queue.limit.Admits(now.Mono, waiting) {
		c.rejectAsOverloaded(q, wire.QueueRecord)
		return
	}

	if !q.ownedByCore {
		q = q.clone()
	}
	q.queuedAt = now.Mono
	queue.requests = append(queue.requests, q)
	c.queuedBytes += requestOverheadBytes + len(q.Body)
}

// dequeue removes and returns the first request of a queue.
func (c *Core) dequeue(now ClockReading, queue *recordQueue) *Request {
	q := queue.requests[0]
	queue.limit.Update(now.Mono, overload.One(now.Mono.Sub(q.queuedAt), len(queue.requests)))
	c.queuedBytes -= requestOverheadBytes + len(q.Body)

	queue.requests[0] = nil
	queue.requests = queue.requests[1:]
	return q
}

// runQueue executes the requests that were queued behind a write of their record, until one of them starts a write.
func (c *Core) runQueue(now ClockReading, queue *recordQueue) {
	for queue != nil && len(queue.requests) > 0 {
		if next := c.writesInFlight[queue.requests[0].Digest]; next != nil {
			if next.queue != nil {
				queue.requests = append(next.queue.requests, queue.requests...)
			}
			next.queue = queue
			return
		}

		c.runningQueue = queue
		c.runWaitingRequests(now, []*Request{c.dequeue(now, queue)})
		c.runningQueue = nil
	}
}
