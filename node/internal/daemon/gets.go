package daemon

import (
	"context"
	"slices"
	"sync/atomic"

	"headroom/node/contention"
	"headroom/node/internal/member"
	"headroom/node/storage"
)

// maxBufferedResponses is the number of responses after which a stream flushes even though more reads have
// completed. The client can then process those responses while the stream handles the rest.
const maxBufferedResponses = 16

// queueDeviceRead queues f for the readers of its partition's device. It reports false if their queue is full.
func (ns *namespace) queueDeviceRead(f member.Fetch) (ok bool) {
	if ns.migrationReads != nil {
		return trySend(ns.migrationReads, f) // if the queue is full, the migration retries
	}
	r := ns.readers[ns.store.DeviceSlotOf(f.Partition())]
	if g, isGet := f.(*member.DeviceGet); isGet && !ns.store.IsInPieces(g.Digest()) {
		return r.queueGet(g)
	}
	if f.IsBulk() {
		return trySend(r.migrationReads, f)
	}
	return trySend(r.requests, f)
}

// queueGet queues a get for a getStream if the device supports streams and is fast, and otherwise for the goroutines
// that do blocking reads. It reports false if the chosen queue is full.
func (r *deviceReaders) queueGet(g *member.DeviceGet) bool {
	streamKey := uint32(g.Partition())
	if c, ok := g.Conn().(*conn); ok {
		streamKey = c.session.CounterStripe // keep a connection's gets on one stream, so that their responses are sent together
	}
	stream := r.streams[streamKey%uint32(len(r.streams))]
	reader := stream.activeReader.Load()
	if reader == nil || !reader.IsDeviceFast() {
		return trySend[member.Fetch](r.requests, g)
	}
	if !trySend(stream.gets, g) {
		return false
	}
	reader.Wake()
	return true
}

// getStream serves gets from one device through a storage.Reader, in one goroutine. It submits all
// queued gets with one system call, and sends the responses to a batch of completed reads with
// one write for each connection.
type getStream struct {
	gets         chan *member.DeviceGet
	activeReader atomic.Pointer[storage.Reader] // publishes reader to other goroutines; nil unless run is running

	reader            *storage.Reader
	bufferedResponses int     // responses since the last flush
	connsToFlush      []*conn // the connections with buffered responses
}

// run serves gets until ctx ends. It returns at once if the device has no storage.Reader.
func (s *getStream) run(ctx context.Context, e *storage.Engine, slot int) {
	contention.Label()
	if s.reader = e.Reader(slot); s.reader == nil {
		return
	}
	defer s.reader.Close()
	s.activeReader.Store(s.reader)
	defer s.activeReader.Store(nil)
	for s.beginQueuedGets(ctx) {
		s.reader.Wait(s.isIdle, s.finishGet)
		if s.bufferedResponses >= maxBufferedResponses || !s.reader.HasCompletion() {
			s.flush()
		}
	}
}

// beginQueuedGets begins the queued gets. If none is in flight, it waits for one. It reports
// false when ctx has ended.
func (s *getStream) beginQueuedGets(ctx context.Context) bool {
	for !s.reader.Busy() {
		s.flush()
		select {
		case <-ctx.Done():
			return false
		case g := <-s.gets:
			s.begin(g)
		}
	}
	for s.reader.FreeSlots() > 0 && ctx.Err() == nil {
		select {
		case g := <-s.gets:
			s.begin(g)
		default:
			return true
		}
	}
	return true
}

func (s *getStream) begin(g *member.DeviceGet) {
	if g.Begin() {
		s.reader.Get(g.Digest(), g, s.finishGet)
	}
}

// isIdle reports whether the stream has no buffered responses, and no queued get that it can start now.
func (s *getStream) isIdle() bool {
	return s.bufferedResponses == 0 && (len(s.gets) == 0 || s.reader.FreeSlots() == 0)
}

func (s *getStream) finishGet(result *storage.GetResult) {
	g := result.Tag.(*member.DeviceGet)
	g.SetRecord(result.Meta, result.Body, result.Found)
	if c, ok := g.DoneBuffered().(*conn); ok {
		s.bufferedResponses++
		if !slices.Contains(s.connsToFlush, c) {
			s.connsToFlush = append(s.connsToFlush, c)
		}
	}
}

// flush sends the buffered responses. It does not wait for a peer.
func (s *getStream) flush() {
	for _, c := range s.connsToFlush {
		c.Flush()
	}
	clear(s.connsToFlush)
	s.connsToFlush, s.bufferedResponses = s.connsToFlush[:0], 0
}
