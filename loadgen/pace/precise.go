package pace

import (
	"runtime"
	"time"

	"headroom/node/linux"
)

const (
	// spinDuration is how long before the deadline SpinWaiter starts to spin. On a locked thread, nanosleep returns
	// up to 60 us late.
	spinDuration = 60 * time.Microsecond
	// maxSleep limits the length of one sleep, because another goroutine cannot interrupt it.
	maxSleep = 200 * time.Microsecond
)

// SpinWaiter waits with nanosleep followed by a spin loop. It is 0.1 us late at the median, but costs one core
// per lane. It locks its goroutine to an OS thread.
type SpinWaiter struct{ clock Clock }

// NewSpinWaiter locks the calling goroutine to its thread until Close.
func NewSpinWaiter(c Clock) *SpinWaiter {
	runtime.LockOSThread()
	// Set this thread's timer slack to 1 ns. A failure is not fatal: the default of 50 us then applies.
	_ = linux.MinimizeTimerSlack()
	return &SpinWaiter{clock: c}
}

// WaitUntil waits until the clock reaches at, but returns early after about 200 us so that the caller can do
// other work.
func (w *SpinWaiter) WaitUntil(at time.Duration) {
	left := at - w.clock.Now()
	if left > spinDuration {
		linux.Nanosleep(min(left-spinDuration, maxSleep)) // if a signal ends it early, the caller calls again
	}
	if left > spinDuration+maxSleep {
		return
	}
	for w.clock.Now() < at {
	}
}

// Close unlocks the goroutine from its thread.
func (w *SpinWaiter) Close() { runtime.UnlockOSThread() }
