package txn

const (
	// requestOverhead is about the size of an op, or of a waiting request, without its body.
	requestOverhead = 512
	// maxReplyBytes bounds the records that one call reads. Thousands of reads may wait for the
	// same write; those beyond the limit are answered as busy.
	maxReplyBytes = 8 << 20
	// maxScratch is the largest scratch buffer that a Core keeps between calls.
	maxScratch = 256 << 10
)

// Bytes estimates the memory of all requests and messages that the Core holds.
func (c *Core) Bytes() int {
	return c.opBytes + c.queuedBytes + c.parkedBytes + c.heldBytes + (c.readers+len(c.parked)+len(c.held))*requestOverhead
}

// updateSize recomputes the op's size, and adjusts c.opBytes.
func (c *Core) updateSize(o *op) {
	size := requestOverhead + len(o.req.Body) + len(o.body)
	if o.loaded != nil {
		size += len(o.loaded.Body)
	}
	c.opBytes += size - o.size
	o.size = size
}

func bytesOf(list []*Request) (n int) {
	for _, q := range list {
		n += requestOverhead + len(q.Body)
	}
	return n
}
