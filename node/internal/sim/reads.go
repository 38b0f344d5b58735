package sim

import (
	"time"

	"headroom/node/internal/member"
)

const (
	// maxPendingReads bounds the reads that wait for a namespace's devices. It is small, so that
	// rejections are tested too. Like a late read, such a rejection is a fault that may fail a call.
	maxPendingReads = 12
	// lateReadFraction is the fraction of reads that take up to maxReadDelay. That delay exceeds the
	// deadline of some requests, and the lifetime of most Views.
	lateReadFraction = 0.01
	maxReadDelay     = 3 * time.Second
	// maxDelayAfterRead is the part of that delay that follows the read, in which its result can become stale. The rest is
	// spent in the queue. A longer read would get the node excluded as slow, in scenarios that allow one fault at a time.
	maxDelayAfterRead = 250 * time.Millisecond
)

// startFetch reads a record in one event and delivers it in a later one, so that reads overtake each
// other and other events occur in between. The read is dropped if the process ends.
func (ns *namespace) startFetch(f member.Fetch) bool {
	v := ns.volume
	if v == nil {
		ns.fetchFromMemory(f)
		return true
	}
	if v.pendingReads >= maxPendingReads && !ns.p.d.lateReadsDisabled {
		return false
	}
	v.pendingReads++
	w := ns.p.d.World
	queued := v.randomReadTime()
	if ns.p.d.queueRead != nil {
		queued += ns.p.d.queueRead(ns.p.n)
	}
	late := v.randomReadTime() + w.randomNear(ns.p.n.slowness.DeviceLatency)
	if v.rand.Float64() < lateReadFraction && !ns.p.d.lateReadsDisabled {
		w.countFault(FaultLateRead)
		delay := time.Duration(v.rand.Int64N(int64(maxReadDelay)))
		late += min(delay, maxDelayAfterRead)
		queued += max(delay-maxDelayAfterRead, 0)
	}
	w.After(queued, func() {
		if !ns.p.alive() {
			return
		}
		f.Read()
		w.After(late, func() { ns.finishFetch(f) })
	})
	return true
}

// fetchFromMemory reads in-memory records for a migration with DataConfig.ParallelMigration. Other events may run
// between the read and the delivery of its result.
func (ns *namespace) fetchFromMemory(f member.Fetch) {
	ns.p.d.World.After(ns.p.randomYieldTime(), func() {
		if ns.p.alive() {
			f.Read()
			ns.p.d.World.After(ns.p.randomYieldTime(), func() { ns.finishFetch(f) })
		}
	})
}

func (v *volume) randomReadTime() time.Duration {
	return time.Duration(v.rand.Int64N(int64(v.cfg.Latency)))
}

// finishFetch delivers the result of a read as soon as the process is not paused.
func (ns *namespace) finishFetch(f member.Fetch) {
	if !ns.p.alive() {
		return
	}
	ns.p.n.deliver(f, func() {
		if ns.volume != nil {
			ns.volume.pendingReads--
		}
		f.Done()
		ns.p.scheduleSweep(true)
		ns.p.n.scheduleTick()
	})
}
