package truncation

import (
	"sync/atomic"

	"headroom/node/cluster"
)

// sweepSchedule tracks the partitions that must be swept for truncated records. It implements truncate.Schedule.
// Any goroutine may request a sweep.
type sweepSchedule struct {
	// requestCounts counts the requests to sweep each partition. completedCounts holds the value that
	// requestCounts had when the partition's last complete sweep began.
	requestCounts, completedCounts [cluster.Partitions]atomic.Uint32
	// retirementDue is set when a sweep is requested. It is cleared when the store has retired its compression
	// dictionaries after that sweep.
	retirementDue atomic.Bool
}

func (s *sweepSchedule) Due(pid int) bool {
	return s.requestCounts[pid].Load() != s.completedCounts[pid].Load()
}

func (s *sweepSchedule) RequestCount(pid int) uint32 { return s.requestCounts[pid].Load() }

func (s *sweepSchedule) MarkSwept(pid int, requests uint32) { s.completedCounts[pid].Store(requests) }

func (s *sweepSchedule) request(pid int) {
	s.requestCounts[pid].Add(1)
	s.retirementDue.Store(true)
}

func (s *sweepSchedule) requestAll() {
	for pid := range s.requestCounts {
		s.request(pid)
	}
}
