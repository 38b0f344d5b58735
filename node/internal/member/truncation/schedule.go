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

func (w *sweepSchedule) Due(pid int) bool {
	return w.requestCounts[pid].Load() != w.completedCounts[pid].Load()
}

func (w *sweepSchedule) RequestCount(pid int) uint32 { return w.requestCounts[pid].Load() }

func (w *sweepSchedule) MarkSwept(pid int, requests uint32) { w.completedCounts[pid].Store(requests) }

func (w *sweepSchedule) request(pid int) {
	w.requestCounts[pid].Add(1)
	w.retirementDue.Store(true)
}

func (w *sweepSchedule) requestAll() {
	for pid := range w.requestCounts {
		w.request(pid)
	}
}
