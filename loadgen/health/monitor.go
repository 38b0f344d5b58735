// Package health measures whether the load generator itself was running, so that its own pauses are
// not reported as latency or failures of the target. Open loops, closed loops, rate searches and
// device tests all use this one measure.
//
// A Monitor wakes up every few milliseconds. A late wake-up is a pause, whatever its cause: a CPU
// limit, a stop signal, a suspended virtual machine or other work on the same cores. The kernel's
// throttling counter and SIGCONT identify the cause.
//
// Start reading at Monitor, then Assess.
package health

import (
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"headroom/loadgen/result"
	"headroom/node/cgroup"
)

const (
	// wakeInterval is how often a Monitor wakes up. The length of a pause is underestimated by at most this much.
	wakeInterval = 5 * time.Millisecond
	// minPause is the shortest delay of a wake-up that counts as a pause. Go's timers are up to 1 ms late.
	minPause = 2 * time.Millisecond
	// maxRecentPauses bounds the pauses that a Monitor keeps. They cover at least 28 s.
	maxRecentPauses = 4096
)

// Monitor records the pauses of this process. It is safe for concurrent use.
type Monitor struct {
	now               func() time.Duration
	readThrottledTime func() time.Duration
	sigcont           chan os.Signal // receives SIGCONT
	stop              chan struct{}
	wg                sync.WaitGroup

	mu            sync.Mutex    // guards all below
	lastAwake     time.Duration // when the process was last seen running
	lastThrottled time.Duration // the throttling counter at the last TakeReading
	reading       result.Health // the pauses since the last TakeReading
	recentPauses  []result.Span // the latest pauses, in order of time
}

// Start starts a Monitor whose times are readings of the monotonic clock now. The caller must Close it.
func Start(now func() time.Duration) *Monitor {
	m := newMonitor(now, cgroup.ThrottledTime())
	signal.Notify(m.sigcont, syscall.SIGCONT)
	m.wg.Go(m.run)
	return m
}

func newMonitor(now, throttled func() time.Duration) *Monitor {
	return &Monitor{now: now, readThrottledTime: throttled, sigcont: make(chan os.Signal, 1), stop: make(chan struct{}),
		lastThrottled: throttled(), lastAwake: now()}
}

// Close stops the Monitor. Call it once.
func (m *Monitor) Close() {
	signal.Stop(m.sigcont)
	close(m.stop)
	m.wg.Wait()
}

func (m *Monitor) run() {
	tick := time.NewTicker(wakeInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			m.mu.Lock()
			m.markAwakeLocked()
			m.mu.Unlock()
		case <-m.stop:
			return
		}
	}
}

// markAwakeLocked records that the process is running, and the pause that has just ended, if any. Every method calls
// it, because after a pause the caller may run before the Monitor's goroutine.
func (m *Monitor) markAwakeLocked() {
	now := m.now()

	// The Monitor may have slept for wakeInterval, so only the time beyond that is a pause.
	pause := result.Span{At: m.lastAwake + wakeInterval, Length: now - m.lastAwake - wakeInterval}
	m.lastAwake = now
	if pause.Length < minPause {
		return
	}

	m.reading.Add(result.Health{Pauses: 1, Paused: pause.Length, LongestPause: pause.Length})

	// Dropping the older half at once avoids a copy for each pause.
	if len(m.recentPauses) == 2*maxRecentPauses {
		m.recentPauses = append(m.recentPauses[:0], m.recentPauses[maxRecentPauses:]...)
	}
	m.recentPauses = append(m.recentPauses, pause)
}

// TakeReading returns the pauses since the previous call, or since Start. It reads a file, so call it about once a second.
func (m *Monitor) TakeReading() result.Health {
	throttled := m.readThrottledTime()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.markAwakeLocked()
	r := m.reading
	r.Throttled = max(0, throttled-m.lastThrottled)
	select {
	case <-m.sigcont:
		r.Stopped = true
	default:
	}
	m.reading, m.lastThrottled = result.Health{}, throttled
	return r
}

// PausesBetween returns the recent pauses that began in [from, to) on the Monitor's clock, the latest first.
func (m *Monitor) PausesBetween(from, to time.Duration) (list []result.Span) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.markAwakeLocked()

	for i := len(m.recentPauses) - 1; i >= 0 && m.recentPauses[i].At >= from; i-- {
		if m.recentPauses[i].At < to {
			list = append(list, m.recentPauses[i])
		}
	}
	return list
}

// PausedDuring returns how long the process was paused during a recent interval of the Monitor's clock.
func (m *Monitor) PausedDuring(s result.Span) (sum time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.markAwakeLocked()
	for i := len(m.recentPauses) - 1; i >= 0 && m.recentPauses[i].End() > s.At; i-- {
		sum += m.recentPauses[i].Overlap(s)
	}
	return sum
}
