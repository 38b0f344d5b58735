package server

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/contention"
	"headroom/node/internal/member"
)

const (
	// requestReaders is the number of concurrent reads for client requests per device. readQueue is
	// the queue length of those readers and of each stream. Further requests are rejected as busy.
	requestReaders = 32
	readQueue      = 1024
	// bulkReaders limits the concurrent reads for migrations per device. A namespace requests
	// bulkReads at a time, a few more, so that the next reads are already queued.
	bulkReaders = 16
	bulkReads   = 20
	// quickRead is the read time up to which readBudget considers a device not congested. On
	// flash, thread scheduling alone often doubles the time of a read.
	quickRead = 500 * time.Microsecond
)

// readers are the goroutines that read one device, so that no other goroutine blocks on it.
type readers struct {
	requests chan func()
	streams  []*stream
	bulk     chan member.Fetch
	budget   *readBudget
	readTime
}

// readTime estimates how long a read for a get takes.
type readTime struct {
	usual atomic.Int64 // moving average in nanoseconds; 0 if unknown
}

func newReaders(streams int) *readers {
	r := &readers{requests: make(chan func(), readQueue), bulk: make(chan member.Fetch, readQueue), budget: newReadBudget()}
	for range streams {
		r.streams = append(r.streams, &stream{gets: make(chan *member.Get, readQueue)})
	}
	return r
}

// took adds the duration of a read to the average. Concurrent calls may lose samples, which is
// acceptable for an estimate.
func (r *readTime) took(d time.Duration) {
	old := r.usual.Load()
	if old == 0 {
		r.usual.Store(int64(d))
		return
	}
	r.usual.Store(old + (int64(d)-old)/16)
}

// inTime reports whether a read that starts now is expected to finish within left. Each false
// result lowers the estimate a little, so that a read is eventually tried again and shows whether
// the device has recovered.
func (r *readTime) inTime(left time.Duration) bool {
	usual := r.usual.Load()
	if usual <= int64(left) {
		return true
	}
	r.usual.Store(usual - usual/64)
	return false
}

func (r *readers) start(ctx context.Context, wg *sync.WaitGroup) {
	for range requestReaders {
		wg.Go(func() { r.serve(ctx) })
	}
	for range bulkReaders {
		wg.Go(func() { r.serveBulk(ctx) })
	}
}

// serve runs reads for requests until ctx ends.
func (r *readers) serve(ctx context.Context) {
	contention.Label()
	for {
		select {
		case <-ctx.Done():
			return
		case f := <-r.requests:
			f()
		}
	}
}

// serveBulk runs reads for migrations until ctx ends, one at a time, within the budget.
func (r *readers) serveBulk(ctx context.Context) {
	contention.Label()
	for ctx.Err() == nil {
		r.budget.take()
		select {
		case <-ctx.Done():
			r.budget.give(0, 0)
		case f := <-r.bulk:
			began := time.Now()
			n := f.Read()
			r.budget.give(n, time.Since(began))
			f.Done()
		}
	}
}

// readBudget limits the concurrent reads for migrations on a device. The limit grows additively
// while reads take about their best time. It is halved when a read takes twice that time and more
// than quickRead, because client reads are then queueing too. A hard disk thus gets one read at a
// time, and a flash device as many as it can sustain.
type readBudget struct {
	mu    sync.Mutex // guards all below
	freed *sync.Cond
	taken int           // the slots in use
	most  float64       // the number of slots, from 1 to bulkReaders
	best  time.Duration // the lowest mean time of a read; it drifts slowly towards the current mean
}

func newReadBudget() *readBudget {
	b := &readBudget{most: 1}
	b.freed = sync.NewCond(&b.mu)
	return b
}

// take waits for a free slot.
func (b *readBudget) take() {
	b.mu.Lock()
	for b.taken >= int(b.most) {
		b.freed.Wait()
	}
	b.taken++
	b.mu.Unlock()
}

// give releases a slot that was used for n device reads with the given total duration.
func (b *readBudget) give(n int, took time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.taken--
	defer b.freed.Broadcast()
	if n == 0 {
		return
	}
	mean := took / time.Duration(n)
	if b.best == 0 || mean < b.best {
		b.best = mean
	}
	if mean > max(2*b.best, quickRead) {
		b.most = max(b.most/2, 1)
	} else {
		b.most = min(b.most+1/b.most, bulkReaders)
	}
	b.best += (mean - b.best) / 64
}
