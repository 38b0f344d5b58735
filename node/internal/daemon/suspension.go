package daemon

import (
	"time"

	"headroom/node/linux"
)

// suspendDetector detects that the machine was suspended. The monotonic clock stops during a suspension,
// so an expired lease would appear valid. It is not safe for concurrent use.
type suspendDetector struct {
	// Limit is the longest suspension that is ignored.
	Limit time.Duration

	bootClockOffset time.Duration // upper bound of the boot clock's lead over the monotonic clock; zero if unknown
}

// Check reports whether the machine was suspended since the last call.
func (s *suspendDetector) Check() bool {
	// The clocks cannot be read at the same instant, so two readings of one enclose the other.
	before := linux.Monotonic()
	boot := linux.Boottime()
	after := linux.Monotonic()
	return boot != 0 && s.detectSuspension(boot-after, boot-before)
}

// detectSuspension reports whether the boot clock has gained on the monotonic clock, given the lower and
// upper bounds of their offset. The bounds differ if the process was preempted between the readings.
func (s *suspendDetector) detectSuspension(lower, upper time.Duration) bool {
	wasSuspended := s.bootClockOffset != 0 && lower-s.bootClockOffset > s.Limit

	// Keep the tightest upper bound since the last suspension. It is at least 1 ns, because zero means unknown.
	if wasSuspended || s.bootClockOffset == 0 || upper < s.bootClockOffset {
		s.bootClockOffset = max(upper, 1)
	}
	return wasSuspended
}
