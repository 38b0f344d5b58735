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
	// requestReaders reads for requests are under way at one device. readQueue more
	// may wait for them, and for each stream; further requests are answered as busy.
	requestReaders = 32
	readQueue      = 1024
	// At most bulkReaders reads for migrations are under way at one device. A
	// namespace asks for bulkReads, a few more, so that the next ones wait already.
	bulkReaders = 16
	bulkReads   = 20
	// quickRead is the read time up to which readBudget considers a device not congested. On
	// flash, thread scheduling alone often doubles the time of a read.
	quickRead = 500 * time.Microsecond
)

// readers read one device. They have goroutines of their own, so that nothing else
// waits for the device.
type readers struct {
	requests chan func()
	streams  []*stream
	bulk     chan member.Fetch
	budget   *readBudget
	readTime
}

// readTime estimates how long a read for a get takes.
type readTime struct {
	usual atomic.Int64 // nanoseconds that it took lately; 0: not known
}

func newReaders(streams int) *readers {
	r := &readers{requests: make(chan func(), readQueue), bulk: make(chan member.Fetch, readQueue), budget: newReadBudget()}
	for range streams {
		r.streams = append(r.streams, &stream{gets: make(chan *member.Get, readQueue)})
	}
	return r
}

// took notes how long a read for a get took. When several goroutines do so at once,
// some times may be lost: usual is a rough mean.
func (r *readTime) took(d time.Duration) {
	old := r.usual.Load()
	if old == 0 {
		r.usual.Store(int64(d))
		return
	}
	r.usual.Store(old + (int64(d)-old)/16)
}

// inTime reports whether a read that begins now usually ends within left. Each no
// lowers the usual time a little. So reads are tried again, and show when the
// device has become faster.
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

// readBudget bounds how many reads for migrations are under way at a device. The
// bound grows one by one while a read takes about as long as at best. It is halved
// when a read takes twice as long and more than quickRead, as reads for requests wait then,
// too. So a disk with one head gets one read at a time, and a flash device as many as it can take.
type readBudget struct {
	mu    sync.Mutex // guards all below
	freed *sync.Cond
	taken int
	most  float64       // from 1 to bulkReaders
	best  time.Duration // the least mean time of a read; it rises slowly towards the present mean
}

func newReadBudget() *readBudget {
	b := &readBudget{most: 1}
	b.freed = sync.NewCond(&b.mu)
	return b
}

// take waits for a place.
func (b *readBudget) take() {
	b.mu.Lock()
	for b.taken >= int(b.most) {
		b.freed.Wait()
	}
	b.taken++
	b.mu.Unlock()
}

// give gives a place back, after n reads of the device that together took that long.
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
