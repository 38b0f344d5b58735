package server

import (
	"sync"
	"sync/atomic"
	"time"
)

// maxUncongestedRead is the read time up to which readBudget considers a device not congested. On
// flash, thread scheduling alone often doubles the time of a read.
const maxUncongestedRead = 500 * time.Microsecond

// readBudget limits the concurrent reads for migrations on a device. The limit grows additively
// while reads take about their best time. It is halved when a read takes twice that time and more
// than maxUncongestedRead, because client reads are then queueing too. A hard disk thus gets one read at a
// time, and a flash device as many as it can sustain.
type readBudget struct {
	mu           sync.Mutex // guards all below
	slotFreed    *sync.Cond
	slotsInUse   int           // the number of reads in progress
	slotLimit    float64       // the number of concurrent reads allowed, from 1 to numMigrationReaders
	bestReadTime time.Duration // the lowest mean time of a read; it drifts slowly towards the current mean
}

// newReadBudget returns a readBudget that starts with one slot.
func newReadBudget() *readBudget {
	b := &readBudget{slotLimit: 1}
	b.slotFreed = sync.NewCond(&b.mu)
	return b
}

// Acquire waits for a free slot.
func (b *readBudget) Acquire() {
	b.mu.Lock()
	for b.slotsInUse >= int(b.slotLimit) {
		b.slotFreed.Wait()
	}
	b.slotsInUse++
	b.mu.Unlock()
}

// Release releases a slot that was used for n device reads with the given total duration.
func (b *readBudget) Release(n int, took time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.slotsInUse--
	defer b.slotFreed.Broadcast()
	if n == 0 {
		return
	}
	mean := took / time.Duration(n)
	if b.bestReadTime == 0 || mean < b.bestReadTime {
		b.bestReadTime = mean
	}
	if mean > max(2*b.bestReadTime, maxUncongestedRead) {
		b.slotLimit = max(b.slotLimit/2, 1)
	} else {
		b.slotLimit = min(b.slotLimit+1/b.slotLimit, numMigrationReaders)
	}
	b.bestReadTime += (mean - b.bestReadTime) / 64
}

// readEstimate predicts how long the device read for a client's get request takes.
type readEstimate struct {
	averageNanos atomic.Int64 // moving average in nanoseconds; 0 if unknown
}

// Record adds the duration of a read to the average. Concurrent calls may lose samples, which is
// acceptable for an estimate.
func (e *readEstimate) Record(d time.Duration) {
	old := e.averageNanos.Load()
	if old == 0 {
		e.averageNanos.Store(int64(d))
		return
	}
	e.averageNanos.Store(old + (int64(d)-old)/16)
}

// FinishesWithin reports whether a read that starts now is expected to finish within left. Each false
// result lowers the estimate a little, so that a read is eventually tried again and shows whether
// the device has recovered.
func (e *readEstimate) FinishesWithin(left time.Duration) bool {
	usual := e.averageNanos.Load()
	if usual <= int64(left) {
		return true
	}
	e.averageNanos.Store(usual - usual/64)
	return false
}
