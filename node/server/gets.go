package server

import (
	"context"
	"slices"
	"sync/atomic"

	"headroom/node/contention"
	"headroom/node/internal/member"
	"headroom/node/internal/readlimit"
	"headroom/node/storage"
)

// maxBuffered is the number of responses after which a stream flushes even though more reads have
// completed. The client can then process those responses while the stream handles the rest.
const maxBuffered = 16

// fetch queues f for the readers of its partition's device. It reports false if their queue is full.
func (ns *namespace) fetch(f member.Fetch) (ok bool) {
	if ns.copies != nil {
		return offer(ns.copies, f) // if the queue is full, the migration retries
	}
	r := ns.readers[ns.store.Home(f.Partition())]
	g, isGet := f.(*member.Get)
	switch {
	case f.Bulk():
		return offer(r.bulk, f) // if the queue is full, the migration retries
	case isGet:
		ok = r.queueGet(ns.store, g)
	default:
		ok = offer(r.requests, func() {
			f.Read()
			f.Done()
		})
	}
	if !ok {
		ns.overloads.Add(1)
	}
	return ok
}

// queueGet hands a get to a stream if the device has one and is fast, and else to the request
// readers. It reports false if their queue is full.
func (r *readers) queueGet(e *storage.Engine, g *member.Get) bool {
	n := uint32(g.Partition())
	if c, ok := g.Conn().(*conn); ok {
		n = c.session.Number // one stream serves a connection, so that its responses share writes
	}
	s := r.streams[n%uint32(len(r.streams))]
	rd := s.running.Load()
	if rd == nil || !rd.Quick() {
		return offer(r.requests, func() { r.serveGet(e, g) })
	}
	if !offer(s.gets, g) {
		return false
	}
	rd.Ring()
	return true
}

// serveGet reads the record of one get and sends the response.
func (r *readers) serveGet(e *storage.Engine, g *member.Get) {
	if g.Begin(r.readTime.InTime) {
		g.Found(e.Get(g.Digest(), nil))
		r.readTime.Record(g.Elapsed())
	}
	g.Done()
}

// stream serves gets from one device through a storage.Reader, in one goroutine. It submits all
// queued gets with one system call, and sends the responses to a batch of completed reads with
// one write for each connection.
type stream struct {
	readTime readlimit.Estimate // separate for each stream, so that streams share no cache line
	gets     chan *member.Get
	running  atomic.Pointer[storage.Reader] // publishes reader to other goroutines; nil unless run is running

	reader   *storage.Reader
	buffered int     // responses since the last flush
	conns    []*conn // the connections with buffered responses
}

// run serves gets until ctx ends. It returns at once if the device has no storage.Reader.
func (s *stream) run(ctx context.Context, e *storage.Engine, slot int) {
	contention.Label()
	if s.reader = e.Reader(slot); s.reader == nil {
		return
	}
	defer s.reader.Close()
	s.running.Store(s.reader)
	defer s.running.Store(nil)
	for s.fill(ctx) {
		s.reader.Wait(s.idle, s.done)
		if s.buffered >= maxBuffered || !s.reader.Ready() {
			s.flush()
		}
	}
}

// fill begins the queued gets. If none is in flight, it waits for one. It reports
// false when ctx has ended.
func (s *stream) fill(ctx context.Context) bool {
	for !s.reader.Busy() {
		s.flush()
		select {
		case <-ctx.Done():
			return false
		case g := <-s.gets:
			s.begin(g)
		}
	}
	for s.reader.Room() > 0 && ctx.Err() == nil {
		select {
		case g := <-s.gets:
			s.begin(g)
		default:
			return true
		}
	}
	return true
}

func (s *stream) begin(g *member.Get) {
	if g.Begin(s.readTime.InTime) {
		s.reader.Get(g.Digest(), g, s.done)
	}
}

// idle reports whether the stream has nothing to send and nothing to begin.
func (s *stream) idle() bool {
	return s.buffered == 0 && (len(s.gets) == 0 || s.reader.Room() == 0)
}

func (s *stream) done(a *storage.Answer) {
	g := a.Tag.(*member.Get)
	s.readTime.Record(g.Elapsed())
	g.Found(a.Meta, a.Body, a.Found)
	if c, ok := g.DoneBuffered().(*conn); ok {
		s.buffered++
		if !slices.Contains(s.conns, c) {
			s.conns = append(s.conns, c)
		}
	}
}

// flush sends the buffered responses. It does not wait for a peer.
func (s *stream) flush() {
	for _, c := range s.conns {
		c.Flush()
	}
	clear(s.conns)
	s.conns, s.buffered = s.conns[:0], 0
}
