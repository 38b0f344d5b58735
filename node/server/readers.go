package server

import (
	"context"
	"sync"
	"time"

	"headroom/node/contention"
	"headroom/node/internal/member"
	"headroom/node/internal/readlimit"
)

const (
	// requestReaders is the number of concurrent reads for client requests per device. readQueue is
	// the queue length of those readers and of each stream. Further requests are rejected as busy.
	requestReaders = 32
	readQueue      = 1024
	// bulkReaders limits the concurrent reads for migrations per device. A namespace requests
	// bulkReads at a time, a few more, so that the next reads are already queued.
	bulkReaders = readlimit.MaxReads
	bulkReads   = 20
)

// readers are the goroutines that read one device, so that no other goroutine blocks on it.
type readers struct {
	requests chan func()
	streams  []*stream
	bulk     chan member.Fetch
	budget   *readlimit.Budget
	readTime readlimit.Estimate
}

func newReaders(streams int) *readers {
	r := &readers{requests: make(chan func(), readQueue), bulk: make(chan member.Fetch, readQueue), budget: readlimit.NewBudget()}
	for range streams {
		r.streams = append(r.streams, &stream{gets: make(chan *member.Get, readQueue)})
	}
	return r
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
		r.budget.Acquire()
		select {
		case <-ctx.Done():
			r.budget.Release(0, 0)
		case f := <-r.bulk:
			began := time.Now()
			n := f.Read()
			r.budget.Release(n, time.Since(began))
			f.Done()
		}
	}
}
