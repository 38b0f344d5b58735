package daemon

import (
	"context"
	"sync"
	"time"

	"headroom/node/cluster"
	"headroom/node/timer"
)

// wakeSampler measures how long an arriving request waits for a CPU. Its timer wakes a goroutine
// through the network poller, as a packet does.
type wakeSampler struct {
	timer *timer.Timer
	now   func() cluster.Instant

	mu         sync.Mutex      // guards all below
	period     time.Duration   // the time between samples; zero stops the sampling
	timerDueAt cluster.Instant // when the timer expires; zero while it is not armed
	delays     latencyTotal    // all samples so far
}

// newWakeSampler returns a sampler that takes no samples until SetPeriod is called. Run closes t.
func newWakeSampler(t *timer.Timer, now func() cluster.Instant) *wakeSampler {
	return &wakeSampler{timer: t, now: now}
}

// Run takes samples until ctx ends.
func (w *wakeSampler) Run(ctx context.Context) {
	context.AfterFunc(ctx, func() { w.timer.Close() })
	for w.timer.Wait() == nil && ctx.Err() == nil {
		now := w.now()
		w.mu.Lock()
		w.delays.Count++
		w.delays.SumNS += int64(max(now.Sub(w.timerDueAt), 0))
		w.timerDueAt = 0
		w.armLocked()
		w.mu.Unlock()
	}
}

// SetPeriod sets the time between samples, from the next sample on. Zero stops the sampling, so
// that an idle node does not wake up for it.
func (w *wakeSampler) SetPeriod(period time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.period = period
	w.armLocked()
}

func (w *wakeSampler) armLocked() {
	if w.timerDueAt == 0 && w.period > 0 {
		w.timerDueAt = w.now().Add(w.period)
		_ = w.timer.Arm(w.period) // fails only after shutdown has closed the timer
	}
}

// Total returns the count and the sum of all samples so far.
func (w *wakeSampler) Total() latencyTotal {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.delays
}
