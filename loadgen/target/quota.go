package target

import (
	"math"
	"sync/atomic"
)

// Quota limits the total Op.MemoryGrowth of the operations that are sent between two readings of a target's free memory.
// The zero value allows no growth, and a nil Quota allows any. Its methods may be called concurrently.
type Quota struct {
	taken, completed, limit atomic.Int64 // totals since the start, in bytes
	denied                  atomic.Int64 // the growth of an operation that was denied since the last call of TakeDeniedGrowth
}

// Take reports whether an operation may be sent. If it may, the caller must later call Complete or Cancel.
func (q *Quota) Take(growth int64) bool {
	if q == nil || growth == 0 || q.taken.Add(growth) <= q.limit.Load() {
		return true
	}
	q.taken.Add(-growth)
	q.denied.Store(growth)
	return false
}

// Cancel undoes Take for an operation that was not sent.
func (q *Quota) Cancel(growth int64) {
	if q != nil {
		q.taken.Add(-growth)
	}
}

// Complete records that an operation has ended, so that later readings of the free memory include its growth.
func (q *Quota) Complete(growth int64) {
	if q != nil {
		q.completed.Add(growth)
	}
}

// Renew calls readFree, and sets the quota to the free bytes that it returns, unless ok is false. Operations that were in
// flight during the reading count against the new quota.
func (q *Quota) Renew(readFree func() (free int64, ok bool)) {
	completed := q.completed.Load()
	if free, ok := readFree(); ok {
		q.limit.Store(completed + min(free, math.MaxInt64-completed))
	}
}

// TakeDeniedGrowth returns the growth of an operation that Take has denied since the last call, or zero.
func (q *Quota) TakeDeniedGrowth() int64 { return q.denied.Swap(0) }
