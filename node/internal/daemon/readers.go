package daemon

import (
	"context"
	"sync"

	"headroom/node/contention"
	"headroom/node/internal/member"
)

const (
	// numRequestReaders is the number of concurrent reads for client requests per device. readQueueLen is
	// the queue length of those readers and of each stream. Further requests are rejected as busy.
	numRequestReaders = 32
	readQueueLen      = 1024
	// numMigrationReaders limits the concurrent batches of reads for migrations per device. A namespace requests
	// maxMigrationReads at a time. That is a few more than numMigrationReaders, so that the next reads are
	// already queued.
	numMigrationReaders = 16
	maxMigrationReads   = 20
)

// deviceReaders are the goroutines that read one device, so that no other goroutine blocks on it.
type deviceReaders struct {
	requests       chan func()
	streams        []*getStream
	migrationReads chan member.Fetch
	readTime       readEstimate
}

func newDeviceReaders(streams int) *deviceReaders {
	r := &deviceReaders{
		requests:       make(chan func(), readQueueLen),
		migrationReads: make(chan member.Fetch, readQueueLen),
	}
	for range streams {
		r.streams = append(r.streams, &getStream{gets: make(chan *member.DeviceGet, readQueueLen)})
	}
	return r
}

func (r *deviceReaders) start(ctx context.Context, wg *sync.WaitGroup) {
	for range numRequestReaders {
		wg.Go(func() { r.serve(ctx) })
	}
	for range numMigrationReaders {
		wg.Go(func() { r.serveMigrationReads(ctx) })
	}
}

// serve runs reads for requests until ctx ends.
func (r *deviceReaders) serve(ctx context.Context) {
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

// serveMigrationReads runs batches of reads for migrations until ctx ends. The engine limits their reads in flight.
func (r *deviceReaders) serveMigrationReads(ctx context.Context) {
	contention.Label()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case f := <-r.migrationReads:
			f.Read()
			f.Done()
		}
	}
}
