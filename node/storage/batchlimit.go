package storage

import (
	"sync"
	"time"
)

const (
	// maxBatchDepth is the number of reads that one batch may have in flight.
	maxBatchDepth = 32
	// maxDeviceDepth is the same for all batches of a device. At 130 µs a read, it allows 490,000 reads per second.
	maxDeviceDepth = 64
	// maxUncongestedRead is the read time up to which a device is never considered congested. On flash, thread
	// scheduling alone often doubles the time of a read.
	maxUncongestedRead = 500 * time.Microsecond
	// schedulingDelay is the typical time that a thread waits for a CPU. Such a wait makes reads look slow, so a device
	// counts as congested only after a series of slow batches that would outlast the wait even at their best read
	// time, or after maxSlowBatches.
	schedulingDelay = 4 * time.Millisecond
	maxSlowBatches  = 8
	// bestTimeDriftDivisor sets how fast readBudget.bestReadTime follows the mean: by this fraction of their difference.
	bestTimeDriftDivisor = 64
	// maxBatchReaders limits a device's Readers for batches. Each has a file descriptor and 2 MiB of buffers.
	maxBatchReaders = 4
)

// readBudget limits the reads that batches (calls of GetBatch) have in flight on a device. The depth of a batch is the
// number of reads that it may have in flight.
//
// The limit starts at one, and grows while reads take about their best time. It falls to a third when they keep taking
// twice that time and more than maxUncongestedRead, because client reads are then queueing too. A hard disk thus gets
// one to three reads at a time, and a flash device as many as it can sustain. The zero value is ready for use.
type readBudget struct {
	setup sync.Once

	mu                      sync.Mutex    // guards all below
	changed                 sync.Cond     // broadcast when a waiting background batch may be able to start
	limit                   float64       // the reads allowed in flight
	inFlight                int           // the sum of the depths of the batches in progress
	slowBatches             int           // the number of consecutive batches with slow reads
	numBackground           int           // the number of background batches in progress
	numArrived, numAdmitted uint64        // background batches start in order, so that small ones cannot starve a large one
	bestReadTime            time.Duration // the lowest mean time of a read; it drifts slowly towards the current mean
}

// acquire returns how many of its reads a batch may have in flight, which is at least one.
func (b *readBudget) acquire(reads int, background bool) (depth int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.setup.Do(func() {
		b.limit = 1
		b.changed.L = &b.mu
	})

	if background {
		b.awaitTurnLocked(reads)
	}

	// A batch beyond the limit still gets a quarter of its share, because single reads cost more CPU time.
	share := b.shareLocked(reads)
	available := int(b.limit) - b.inFlight
	depth = max(min(share, available), share/4, 1)
	b.inFlight += depth
	return depth
}

// shareLocked returns the depth for a batch on an idle device. It is at most half of the limit, so that another batch
// keeps the device busy while the first one ends.
func (b *readBudget) shareLocked(reads int) int {
	halfLimit := int(b.limit+1) / 2
	return min(reads, halfLimit, maxBatchDepth)
}

// awaitTurnLocked admits a background batch once all earlier ones have started, and its share is available. One
// background batch may always run, so that other batches cannot starve them all.
func (b *readBudget) awaitTurnLocked(reads int) {
	turn := b.numArrived
	b.numArrived++
	for {
		fits := b.numBackground == 0 || b.inFlight+b.shareLocked(reads) <= int(b.limit)
		if turn == b.numAdmitted && fits {
			break
		}
		b.changed.Wait()
	}

	b.numAdmitted++
	b.numBackground++
	b.changed.Broadcast()
}

// free ends a batch, and adapts the limit to the mean time of its reads.
func (b *readBudget) free(depth int, background bool, mean time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.bestReadTime == 0 || mean < b.bestReadTime {
		b.bestReadTime = mean
	}

	isSlow := mean > max(2*b.bestReadTime, maxUncongestedRead)
	if isSlow {
		b.slowBatches++
	} else {
		b.slowBatches = 0
	}

	// Changes are weighted by the batch's share of the reads, so that many small batches count like one large batch.
	weight := float64(depth) / float64(b.inFlight)
	isCongested := b.slowBatches == maxSlowBatches || time.Duration(b.slowBatches)*b.bestReadTime >= schedulingDelay
	usesLimit := 2*b.inFlight >= int(b.limit)
	switch {
	case isCongested:
		// Halving would not drain the device's queue. No read would then be fast enough to undo the drift below.
		b.limit = max(b.limit/3, 1)
		b.slowBatches = 0
	case !isSlow && usesLimit: // fast reads say nothing about a mostly unused limit
		step := max(b.limit/8, 1)
		b.limit = min(b.limit+weight*step, maxDeviceDepth)
	}

	// Move the best time slowly towards the mean, so that it adapts to a device that has become slower for good.
	b.bestReadTime += time.Duration(weight*float64(mean-b.bestReadTime)) / bestTimeDriftDivisor

	b.inFlight -= depth
	if background {
		b.numBackground--
	}
	b.changed.Broadcast()
}

// readerPool keeps a device's Readers between batches.
type readerPool struct {
	mu      sync.Mutex // guards all below
	idle    []*Reader
	numOpen int
	closed  bool
}

// take returns a Reader. It returns nil if all are in use, or if the device has none.
func (p *readerPool) take(e *Engine, slot int) (r *Reader) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if last := len(p.idle) - 1; last >= 0 {
		r, p.idle = p.idle[last], p.idle[:last]
		return r
	}
	if p.numOpen < maxBatchReaders {
		if r = e.newReader(slot, readDevice); r != nil {
			p.numOpen++
		}
	}
	return r
}

// put returns a Reader that has no read in flight.
func (p *readerPool) put(r *Reader) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.closed {
		_ = r.Close() // closing the device reports its failure
		return
	}
	p.idle = append(p.idle, r)
}

// close closes the idle Readers now, and the others when they are returned.
func (p *readerPool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, r := range p.idle {
		_ = r.Close() // closing the device reports its failure
	}
	p.idle = nil
	p.closed = true
}
