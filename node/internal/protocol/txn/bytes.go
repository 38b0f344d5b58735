package txn

import "headroom/node/record"

const (
	// requestOverheadBytes is about the size of an operation in flight (op), or of a waiting request, without its
	// body.
	requestOverheadBytes = 512
	// maxReplyBytes bounds the total size of the records that one call of the Core reads. Thousands of reads may
	// wait for the same write; those beyond the limit are rejected as busy.
	maxReplyBytes = record.MaxSize + 4<<20
	// maxScratchBytes is the largest scratch buffer that a Core keeps between calls.
	maxScratchBytes = 256 << 10
)

// MemoryBytes estimates the memory of all requests and messages that the Core holds.
func (c *Core) MemoryBytes() int {
	return c.opBytes + c.queuedBytes + c.parkedBytes + c.heldBytes + c.loadingChangeBytes +
		(c.waitingReadCount+len(c.parkedRequests)+len(c.heldMessages))*requestOverheadBytes
}

// updateOpSize recomputes the op's size, and adjusts c.opBytes.
func (c *Core) updateOpSize(o *op) {
	size := requestOverheadBytes + len(o.buf) + len(o.change)
	if o.loadedRecord != nil {
		size += len(o.loadedRecord.Body)
	}
	for i := range o.group {
		size += requestOverheadBytes + len(o.group[i].reply.Bins)
	}
	c.opBytes += size - o.sizeBytes
	o.sizeBytes = size
}

func requestBytes(list []*Request) (n int) {
	for _, q := range list {
		n += requestOverheadBytes + len(q.Body)
	}
	return n
}
