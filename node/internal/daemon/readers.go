package daemon

import (
	"context"
	"sync"

	"headroom/node/contention"
	"headroom/node/internal/member"
)

const (
	// numRequestReaders is the number of concurrent reads for client requests per device.
	numRequestReaders = 32
	// readQueueLen is the queue length of those readers and of each stream. It holds the reads that a
	// stream serves within overload.Target.
	readQueueLen = 16 << 10
	// numMigrationReaders limits the concurrent batches of reads for migrations per device. A namespace requests
	// maxMigrationReads at a time. That is a few more than numMigrationReaders, so that the next reads are
	// already queued.
	numMigrationReaders = 16
	maxMigrationReads   = 20
	migrationQueueLen   = 1024
)

// deviceReaders are the goroutines that read one device, so that no other goroutine blocks on it.
type deviceReaders struct {
	requests       chan member.Fetch
	streams        []*getStream
	migrationReads chan member.Fetch
}

func newDeviceReaders(streams int) *deviceReaders {
	r := &deviceReaders{
		requests:       make(chan member.Fetch, readQueueLen),
		migrationReads: make(chan member.Fetch, migrationQueueLen),
	}
	for range streams {
		r.streams = append(r.streams, &getStream{gets: make(chan *member.DeviceGet, readQueueLen)})
	}
	return r
}

func (r *deviceReaders) start(ctx context.Context, wg *sync.WaitGroup) {
	for range numRequestReaders {
		wg.Go(func() { serveFetches(ctx, r.requests) })
	}
	for range numMigrationReaders {
		wg.Go(func() { serveFetches(ctx, r.migrationReads) })
	}
}

// serveFetches runs the reads of a queue until ctx ends.
func serveFetches(ctx context.Context, queue <-chan member.Fetch) {
	contention.Label()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case f := <-queue:
			f.Read()
			f.Done()
		}
	}
}
