package sim

import (
	"time"

	"headroom/node/internal/member"
)

const (
	// fetchMost bounds the reads that wait for the devices of a space. It is small, so
	// that refusals are tested, too.
	fetchMost = 12
	// lateRead is the share of reads that take up to lateMost. That is longer than the
	// deadline of some requests that wait for them, and than most Views last.
	lateRead = 0.01
	lateMost = 3 * time.Second
)

// fetch reads the record at one moment and hands it over at a later one. So reads
// overtake each other, and the world goes on in between. A process that has ended never
// gets what it waited for.
func (s *space) fetch(f member.Fetch) bool {
	v := s.vol
	if v == nil {
		s.fetchFromMemory(f)
		return true
	}
	if v.fetches >= fetchMost {
		return false
	}
	v.fetches++
	w := s.p.d.W
	late := v.readTime()
	if v.rand.Float64() < lateRead && !s.p.d.prompt {
		w.note(FaultLateRead)
		late += time.Duration(v.rand.Int64N(int64(lateMost)))
	}
	w.After(v.readTime(), func() {
		if !s.p.alive() {
			return
		}
		f.Read()
		w.After(late, func() { s.fetched(f) })
	})
	return true
}

// fetchFromMemory runs a read of a parallel migration. Other events come between its two halves.
func (s *space) fetchFromMemory(f member.Fetch) {
	s.p.d.W.After(s.p.slice(), func() {
		if s.p.alive() {
			f.Read()
			s.p.d.W.After(s.p.slice(), func() { s.fetched(f) })
		}
	})
}

func (v *volume) readTime() time.Duration { return time.Duration(v.rand.Int64N(int64(v.cfg.Latency))) }

// fetched hands over what was read, when the process runs.
func (s *space) fetched(f member.Fetch) {
	if !s.p.alive() {
		return
	}
	s.p.n.deliver(f, func() {
		if s.vol != nil {
			s.vol.fetches--
		}
		f.Done()
		s.p.beat(true)
		s.p.n.plan()
	})
}
