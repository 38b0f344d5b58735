package route

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/wire"
)

const (
	// MaxBatchItems is the maximum number of records in one frame. With a few hundred, the fixed cost of a frame is
	// negligible, and the reply must still fit into a frame.
	MaxBatchItems = 512
	// maxBatchBytes bounds a frame of puts, unless it holds a single record. It is half of
	// wire.MaxSharedPayload.
	maxBatchBytes = 512 << 10
)

// Batch is a batch of gets or puts in progress. Items without an outcome are sent in rounds, grouped by their current
// master.
type Batch struct {
	kind             wire.Kind
	unsent           []int // items without an outcome that are not in flight
	items            []batchItem
	maxItemsPerFrame int // maximum number of items in a frame
}

type batchItem struct {
	inDoubt    bool        // an earlier attempt may have taken effect
	lastStatus wire.Status // the last retryable status
}

// Chunk is the part of a batch that one frame carries to one node.
type Chunk struct {
	To    cluster.NodeID
	Items []int
	Bytes int // total size of the items' records
}

// NewBatch begins a batch of kind KindBatchGet or KindBatchPut, of n items at most.
func NewBatch(kind wire.Kind, n int) Batch {
	return Batch{kind: kind, unsent: make([]int, 0, n), items: make([]batchItem, n), maxItemsPerFrame: MaxBatchItems}
}

// Add makes item i part of the batch.
func (b *Batch) Add(i int) { b.unsent = append(b.unsent, i) }

// Remaining returns the remaining items: those that have no outcome and are not in flight.
func (b *Batch) Remaining() []int { return b.unsent }

// Split moves the items of Remaining into chunks, grouped by master and in their order. Items for which master returns zero
// stay in Remaining.
func (b *Batch) Split(master func(i int) cluster.NodeID, size func(i int) int) []*Chunk {
	var all []*Chunk
	var c *Chunk // the last chunk for master m
	stay := b.unsent[:0]
	for at, i := range b.unsent {
		m := master(i)
		if m == 0 {
			b.items[i].lastStatus = wire.StatusUnavailable
			stay = append(stay, i)
			continue
		}

		if c == nil || c.To != m {
			c = lastChunkTo(all, m)
		}

		// An item above maxBatchBytes must still be sent, so a chunk without bytes accepts an item of any
		// size.
		n := size(i)
		fits := c != nil && len(c.Items) < b.maxItemsPerFrame && (c.Bytes == 0 || c.Bytes+n <= maxBatchBytes)
		if !fits {
			c = &Chunk{To: m, Items: make([]int, 0, min(b.maxItemsPerFrame, len(b.unsent)-at))}
			all = append(all, c)
		}
		c.Items = append(c.Items, i)
		c.Bytes += n
	}

	b.unsent = stay
	return all
}

// lastChunkTo returns the last chunk to a node, nil if there is none.
func lastChunkTo(all []*Chunk, to cluster.NodeID) *Chunk {
	for _, c := range slices.Backward(all) {
		if c.To == to {
			return c
		}
	}
	return nil
}

// HandleResponse processes the payload of a node's response to a chunk. It calls done for each item with a final outcome,
// and leaves the others for the next round.
// retry stands for Window.Retry. It is called for the first item that was rejected as overloaded, and decides for all of them.
func (b *Batch) HandleResponse(c *Chunk, payload []byte, retry func(*wire.Reply) Step, done func(i int, s wire.Status, r *wire.Reply)) {
	var isDecided, failsIfOverloaded bool
	rd := wire.NewReader(payload)
	var r wire.Reply // shared by all items, because it escapes to the heap
	for _, i := range c.Items {
		if err := r.Parse(rd.Bytes(record.MaxSize + wire.HeaderSize)); err != nil || rd.Err() != nil {
			r = wire.Reply{Status: wire.StatusBadRequest}
			b.items[i].inDoubt = b.kind == wire.KindBatchPut
		}
		b.items[i].inDoubt = b.items[i].inDoubt || r.IsSuperseded()
		isOverloaded := r.Queue() != wire.QueueNone
		if isOverloaded && !isDecided {
			isDecided, failsIfOverloaded = true, retry(&r) == End
		}
		if r.Status.Retryable() && !(isOverloaded && failsIfOverloaded) {
			b.items[i].lastStatus = r.Status
			b.unsent = append(b.unsent, i)
			continue
		}
		done(i, FinalStatus(b.kind, b.items[i].inDoubt, r.Status), &r)
	}
}

// FinishChunk completes all items of a chunk with status s.
func (b *Batch) FinishChunk(c *Chunk, s wire.Status, done func(i int, s wire.Status, r *wire.Reply)) {
	for _, i := range c.Items {
		done(i, FinalStatus(b.kind, b.items[i].inDoubt, s), &wire.Reply{Status: s})
	}
}

// RequeueChunk leaves the items of a chunk for the next round, with s as the reason. inDoubt means that a node may have
// applied them anyway.
func (b *Batch) RequeueChunk(c *Chunk, s wire.Status, inDoubt bool) {
	for _, i := range c.Items {
		b.items[i].lastStatus = s
		b.items[i].inDoubt = b.items[i].inDoubt || inDoubt && b.kind == wire.KindBatchPut
	}
	b.unsent = append(b.unsent, c.Items...)
}

// ReduceFrameSize reduces the frame size for later rounds. Call it when a connection was lost, because the reply may have
// exceeded the frame limit.
func (b *Batch) ReduceFrameSize() { b.maxItemsPerFrame = max(1, b.maxItemsPerFrame/4) }

// UnfinishedOutcome returns the outcome and the last retryable status of item i. Call it for an item that was still
// unfinished when the batch ended.
func (b *Batch) UnfinishedOutcome(i int) (outcome, last wire.Status) {
	if b.items[i].inDoubt {
		return wire.StatusInDoubt, b.items[i].lastStatus
	}
	return wire.StatusTimeout, b.items[i].lastStatus
}

// PartitionScan tracks the scan of one partition, which reads page after page from one master. If the master changes, the
// scan restarts.
type PartitionScan struct {
	StartCursor uint64 // where the scan begins
	master      cluster.NodeID
	cursor      uint64
}

// Cursor returns the start of the next page on master. That is StartCursor if another node served the previous page.
func (p *PartitionScan) Cursor(master cluster.NodeID) uint64 {
	if master != p.master {
		p.master, p.cursor = master, p.StartCursor
	}
	return p.cursor
}

// HandleResponse processes the status of a page and the cursor of the next one. It reports whether the page is valid and,
// if not, whether to request it again.
func (p *PartitionScan) HandleResponse(s wire.Status, next uint64) (counts, again bool) {
	if s == wire.StatusOK {
		p.cursor = next
		return true, false
	}
	return false, s.Retryable() || s == wire.StatusTimeout || s == wire.StatusStaleView
}
