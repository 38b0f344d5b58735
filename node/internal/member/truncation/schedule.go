package truncation

import (
	"sync/atomic"

	"headroom/node/cluster"
)

// sweepSchedule implements truncate.Schedule. Any goroutine may request a sweep.
type sweepSchedule struct {
	// requests counts the requests to sweep each partition. completed holds the value that requests had when
	// the partition's last complete sweep began.
	requests, completed [cluster.Partitions]atomic.Uint32
}

func (w *sweepSchedule) Due(pid int) bool { return w.requests[pid].Load() != w.completed[pid].Load() }

func (w *sweepSchedule) Requests(pid int) uint32 { return w.requests[pid].Load() }

func (w *sweepSchedule) Complete(pid int, requests uint32) { w.completed[pid].Store(requests) }

func (w *sweepSchedule) request(pid int) { w.requests[pid].Add(1) }

func (w *sweepSchedule) requestAll() {
	for pid := range w.requests {
		w.request(pid)
	}
}
