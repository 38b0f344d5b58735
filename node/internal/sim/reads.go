package sim

import (
	"time"

	"headroom/node/internal/member"
)

const (
	// maxFetches bounds the reads that wait for a namespace's devices. It is small, so that
	// rejections are tested too.
	maxFetches = 12
	// lateRead is the fraction of reads that take up to maxReadDelay. That exceeds the deadline of
	// some requests, and the lifetime of most Views.
	lateRead     = 0.01
	maxReadDelay = 3 * time.Second
)

// fetch reads a record in one event and delivers it in a later one, so that reads overtake each
// other and other events occur in between. The read is dropped if the process ends.
func (s *space) fetch(f member.Fetch) bool {
	v := s.vol
	if v == nil {
		s.fetchFromMemory(f)
		return true
	}
	if v.fetches >= maxFetches {
		return false
	}
	v.fetches++
	w := s.p.d.W
	late := v.readTime()
	if v.rand.Float64() < lateRead && !s.p.d.noLateReads {
		w.note(FaultLateRead)
		late += time.Duration(v.rand.Int64N(int64(maxReadDelay)))
	}
	w.After(v.readTime(), func() {
		if !s.p.alive() {
			return
		}
		f.Read()
		w.After(late, func() { s.finishFetch(f) })
	})
	return true
}

// fetchFromMemory runs a read of a parallel migration. Other events come between its two halves.
func (s *space) fetchFromMemory(f member.Fetch) {
	s.p.d.W.After(s.p.yieldTime(), func() {
		if s.p.alive() {
			f.Read()
			s.p.d.W.After(s.p.yieldTime(), func() { s.finishFetch(f) })
		}
	})
}

func (v *volume) readTime() time.Duration { return time.Duration(v.rand.Int64N(int64(v.cfg.Latency))) }

// finishFetch delivers the result of a read as soon as the process is not paused.
func (s *space) finishFetch(f member.Fetch) {
	if !s.p.alive() {
		return
	}
	s.p.n.deliver(f, func() {
		if s.vol != nil {
			s.vol.fetches--
		}
		f.Done()
		s.p.scheduleSweep(true)
		s.p.n.scheduleTick()
	})
}
