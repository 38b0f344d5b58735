package drive

import (
	"runtime"

	"headroom/loadgen/target"
)

// A burst is a group of responses that arrive together, as in one network read. A closed loop issues its next
// operations after the whole burst, on the goroutine that handled the responses. This avoids waking the lane's
// goroutine, and lets the new requests be sent together.
//
// With Redis and memcached, up to 16 responses that one read has returned share one reading of the clock. With 16 or
// more Headroom clients on one core, a closed loop reads all connections in one event loop.

// refillBatch is the number of free slots that are worth refilling at once, even if further responses are waiting.
const refillBatch = 16

// enableBursts lets afterBurst issue operations if the load is a closed loop without think time and the target's lane
// is a target.BurstLane.
func (l *lane) enableBursts() {
	if b, ok := l.targetLane.(target.BurstLane); ok && l.schedule == nil && l.driver.cfg.ThinkTime == 0 {
		l.usesBursts = true
		l.joinsBursts = runtime.GOMAXPROCS(0) == 1 // with more threads, each Gosched would wake an idle one
		b.AfterBurst(l.afterBurst)
	}
}

// deferWakeLocked reports whether the caller can skip waking the lane for the result r, because afterBurst will refill
// the freed slot. In a long burst the lane is woken anyway, so that the target does not run out of requests.
func (l *lane) deferWakeLocked(r *target.Result) bool {
	if !l.usesBursts || !r.InBurst || l.wakeOn != wakeOnCompletion || l.deferredCompletions == maxIssueBatch {
		return false
	}
	l.deferredCompletions++
	return true
}

// afterBurst refills the slots that a burst has freed. It wakes the lane instead if the lane is issuing, or if
// slots remain free.
func (l *lane) afterBurst() {
	if !l.claimRefill() {
		return
	}

	if l.issueMu.TryLock() {
		l.resumeSlots()
		full := !l.issueDueOps(l.driver.clock.Now())
		l.targetLane.Flush()
		l.issueMu.Unlock()
		if full {
			return
		}
	}
	l.wakeUp()
}

// claimRefill reports whether the caller must refill the free slots.
//
// After a short burst, it lets the readers of other connections go first, if they have input. Handling several responses
// and then sending several requests keeps each code path in the CPU's caches, and wakes the server less often.
func (l *lane) claimRefill() bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	isShort := l.deferredCompletions > 0 && l.deferredCompletions < refillBatch
	if isShort && l.joinsBursts && l.countInFlightLocked() > 0 {
		if l.isRefillPending {
			return false
		}
		l.isRefillPending = true
		l.mu.Unlock()
		runtime.Gosched()
		l.mu.Lock()
		l.isRefillPending = false
	}

	hasFreeSlots := l.deferredCompletions > 0
	l.deferredCompletions = 0
	return hasFreeSlots
}
