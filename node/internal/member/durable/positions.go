package durable

import (
	"sync/atomic"

	"headroom/node/cluster"
)

// PartitionPositions tracks the last write of each partition, so that a read does not wait for the sync of other partitions'
// writes. The zero value is ready to use. It is safe for concurrent use.
type PartitionPositions [cluster.Partitions]struct {
	last    atomic.Uint64 // a log position that covers the writes that have ended
	writers atomic.Int32  // the writes that have begun but not ended, which a reader may already see
}

// BeginWrite must be called before a record of the partition is stored.
func (p *PartitionPositions) BeginWrite(pid int) { p[pid].writers.Add(1) }

// EndWrite must be called after the store has accepted or rejected the record.
func (p *PartitionPositions) EndWrite(pid int, store LogPositions) {
	raise(&p[pid].last, store.LogPosition())
	p[pid].writers.Add(-1)
}

// Of returns a log position that covers every record of the partition that was read before the call.
func (p *PartitionPositions) Of(pid int, store LogPositions) uint64 {
	if p[pid].writers.Load() > 0 {
		return store.LogPosition()
	}
	return p[pid].last.Load()
}

// raise sets x to position, unless x is greater.
func raise(x *atomic.Uint64, position uint64) {
	for old := x.Load(); old < position && !x.CompareAndSwap(old, position); {
		old = x.Load()
	}
}
