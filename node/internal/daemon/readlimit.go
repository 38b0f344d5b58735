package daemon

import (
	"sync/atomic"
	"time"
)

// readEstimate predicts how long the device read for a client's get request takes.
type readEstimate struct {
	averageNanos atomic.Int64 // moving average in nanoseconds; 0 if unknown
}

// Record adds the duration of a read to the average, with a weight of 1/16. Concurrent calls may lose samples, which
// is acceptable for an estimate.
func (e *readEstimate) Record(d time.Duration) {
	old := e.averageNanos.Load()
	if old == 0 {
		e.averageNanos.Store(int64(d))
		return
	}
	e.averageNanos.Store(old + (int64(d)-old)/16)
}

// FinishesWithin reports whether a read that starts now is expected to finish within left. Each false
// result lowers the estimate a little, so that a read is eventually tried again and shows whether
// the device has recovered.
func (e *readEstimate) FinishesWithin(left time.Duration) bool {
	usual := e.averageNanos.Load()
	if usual <= int64(left) {
		return true
	}
	e.averageNanos.Store(usual - usual/64)
	return false
}
