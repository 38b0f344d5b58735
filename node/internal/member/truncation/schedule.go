package truncation

import (
	"sync/atomic"

	"headroom/node/cluster"
)

// schedule implements truncate.Schedule. Any goroutine may request a sweep.
type schedule struct {
	// requests counts the requests to sweep each partition, and completed holds that count from the
	// start of the last complete pass.
	requests, completed [cluster.Partitions]atomic.Uint32
}

func (w *schedule) Due(pid int) bool { return w.requests[pid].Load() != w.completed[pid].Load() }

func (w *schedule) Requests(pid int) uint32 { return w.requests[pid].Load() }

func (w *schedule) Complete(pid int, requests uint32) { w.completed[pid].Store(requests) }

func (w *schedule) request(pid int) { w.requests[pid].Add(1) }

func (w *schedule) requestAll() {
	for pid := range w.requests {
		w.request(pid)
	}
}
