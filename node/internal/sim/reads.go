package sim

import (
	"time"

	"headroom/node/internal/member"
)

const (
	// maxPendingReads bounds the reads that wait for a namespace's devices. It is small, so that
	// rejections are tested too.
	maxPendingReads = 12
	// lateReadFraction is the fraction of reads that take up to maxReadDelay. That delay exceeds the
	// deadline of some requests, and the lifetime of most Views.
	lateReadFraction = 0.01
	maxReadDelay     = 3 * time.Second
)

// startFetch reads a record in one event and delivers it in a later one, so that reads overtake each
// other and other events occur in between. The read is dropped if the process ends.
func (s *namespace) startFetch(f member.Fetch) bool {
	v := s.volume
	if v == nil {
		s.fetchFromMemory(f)
		return true
	}
	if v.pendingReads >= maxPendingReads {
		return false
	}
	v.pendingReads++
	w := s.p.d.World
	late := v.randomReadTime()
	if v.rand.Float64() < lateReadFraction && !s.p.d.lateReadsDisabled {
		w.countFault(FaultLateRead)
		late += time.Duration(v.rand.Int64N(int64(maxReadDelay)))
	}
	w.After(v.randomReadTime(), func() {
		if !s.p.alive() {
			return
		}
		f.Read()
		w.After(late, func() { s.finishFetch(f) })
	})
	return true
}

// fetchFromMemory reads in-memory records for a migration with DataConfig.ParallelMigration. Other events may run
// between the read and the delivery of its result.
func (s *namespace) fetchFromMemory(f member.Fetch) {
	s.p.d.World.After(s.p.randomYieldTime(), func() {
		if s.p.alive() {
			f.Read()
			s.p.d.World.After(s.p.randomYieldTime(), func() { s.finishFetch(f) })
		}
	})
}

func (v *volume) randomReadTime() time.Duration {
	return time.Duration(v.rand.Int64N(int64(v.cfg.Latency)))
}

// finishFetch delivers the result of a read as soon as the process is not paused.
func (s *namespace) finishFetch(f member.Fetch) {
	if !s.p.alive() {
		return
	}
	s.p.n.deliver(f, func() {
		if s.volume != nil {
			s.volume.pendingReads--
		}
		f.Done()
		s.p.scheduleSweep(true)
		s.p.n.scheduleTick()
	})
}
