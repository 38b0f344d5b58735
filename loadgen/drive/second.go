package drive

import (
	"slices"
	"time"

	"headroom/loadgen/result"
)

// An operation belongs to the second in which it ended, however late the collector runs. Each lane therefore starts
// the next second by its own readings of the clock, and queues the past ones. The collector only takes them.

// maxQueuedSeconds limits the past seconds that a lane keeps for a collector that is blocked, for example by its output.
// Each takes up to a few hundred kB for each kind of operation. A pause of the whole process queues only one.
const maxQueuedSeconds = 60

// laneSecond holds a lane's statistics of one second.
type laneSecond struct {
	start    time.Duration // on the driver's clock
	counters LaneCounters
	timeline result.TimelineRow
	byOp     *laneInterval
}

// secondAt returns the second of the measured phase that contains t. The seconds of the warm-up are negative.
func (w *runWindow) secondAt(t time.Duration) int {
	k := int((t - w.measureFrom) / time.Second)
	if t < w.startOf(k) { // the division rounds towards zero
		k--
	}
	return k
}

// startOf returns the time at which second k of the measured phase begins.
func (w *runWindow) startOf(k int) time.Duration {
	return w.measureFrom + time.Duration(k)*time.Second
}

// advanceLocked makes l.second the second that contains now, and returns now. The caller has read now before it got the
// lock, so that second may be over. The result is then a new reading of the clock.
func (l *lane) advanceLocked(now time.Duration) time.Duration {
	if now < l.second.start {
		now = l.driver.clock.Now()
	}
	if now >= l.second.start+time.Second {
		l.beginSecondLocked(l.window.secondAt(now))
	}
	return now
}

// beginSecondLocked queues the current second, and begins the later second k.
func (l *lane) beginSecondLocked(k int) {
	l.pastSeconds = append(l.pastSeconds, l.second)
	l.second = laneSecond{
		start:    l.window.startOf(k),
		counters: LaneCounters{InFlightPeak: l.countInFlightLocked()},
		byOp:     l.spareInterval,
	}

	l.spareInterval = nil
	if l.second.byOp == nil { // the collector is more than a second late
		l.second.byOp = newLaneInterval(l.driver.cfg.Workload)
	}
}

// takeSecond ends second k, and returns the oldest second up to k that has not been taken. It returns false if there is
// none. The caller passes the emptied statistics to recycle.
func (l *lane) takeSecond(k int) (_ laneSecond, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	start := l.window.startOf(k)
	if l.second.start <= start {
		l.beginSecondLocked(k + 1)
	}
	if len(l.pastSeconds) == 0 || l.pastSeconds[0].start > start {
		return laneSecond{}, false
	}
	oldest := l.pastSeconds[0]
	l.pastSeconds = slices.Delete(l.pastSeconds, 0, 1)
	return oldest, true
}

// recycle lets the lane's next second reuse the memory of empty statistics.
func (l *lane) recycle(empty *laneInterval) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.spareInterval = empty
}
