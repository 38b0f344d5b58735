package adminclient

import (
	"context"
	"slices"
	"sync"
	"time"

	"headroom/node/internal/daemon"
)

// Bulk work, such as a backup, runs for a fraction of the time: its duty cycle. Like the migration rate of
// a node, the duty cycle shrinks while foreground requests are slower than their baseline, and
// grows otherwise.
const (
	probeInterval   = 100 * time.Millisecond
	probeRetryDelay = time.Second
	// baselineProbes is the number of probes that measure a node's latency before the work begins. The work
	// waits at most maxBaselineWait for them.
	baselineProbes  = 5
	maxBaselineWait = 250 * time.Millisecond

	dutyCycleDecreaseFactor = 0.7
	dutyCycleIncreaseFactor = 1.1
	// minDutyCycle lets the work finish on a cluster that is never idle.
	minDutyCycle = 0.05
	// A node with fewer foreground requests per second than idleRequestsPerSec counts as idle, so that
	// health checks do not slow the work down.
	idleRequestsPerSec = 10
	// A latency counts as raised if it exceeds its baseline by half, plus latencySlack.
	latencySlack = 300 * time.Microsecond
)

// probeReading is a node's response to one probe.
type probeReading struct {
	daemon.Foreground
	roundTrip time.Duration
}

// probeFunc takes a reading of one node. Calls do not overlap.
type probeFunc func(context.Context) (probeReading, error)

// dutyCycleController adapts the duty cycle of bulk work to the foreground latency of one node.
type dutyCycleController struct {
	dutyCycle      float64
	lastReading    probeReading
	requestsPerSec float64 // foreground requests per second, averaged over about a second
	// baselineLatencies holds the round-trip time, read latency and write latency without the bulk work.
	// An unknown value is zero.
	baselineLatencies [3]time.Duration
}

// newDutyCycleController returns a controller whose baseline comes from readings taken before the work began.
func newDutyCycleController(before []probeReading) *dutyCycleController {
	c := &dutyCycleController{dutyCycle: 1, lastReading: before[len(before)-1]}
	slices.SortFunc(before, func(x, y probeReading) int { return int(x.roundTrip - y.roundTrip) })
	c.baselineLatencies = [...]time.Duration{
		before[len(before)/2].roundTrip,
		meanLatency(daemon.Timed{}, c.lastReading.Reads),
		meanLatency(daemon.Timed{}, c.lastReading.Writes),
	}
	return c
}

// meanLatency returns the mean latency of the requests between two readings, zero if there were none.
func meanLatency(from, to daemon.Timed) time.Duration {
	if to.Count <= from.Count {
		return 0
	}
	return time.Duration((to.SumNS - from.SumNS) / int64(to.Count-from.Count))
}

// observe processes the next reading and returns the new duty cycle.
func (c *dutyCycleController) observe(r probeReading) float64 {
	requests := r.Requests - min(c.lastReading.Requests, r.Requests) // the counter is lower than before if the node has restarted

	// This is a moving average over about 10 probes, which take about a second.
	c.requestsPerSec += (float64(requests)/(probeInterval+r.roundTrip).Seconds() - c.requestsPerSec) / 10

	raised := false
	latencies := [...]time.Duration{
		r.roundTrip, meanLatency(c.lastReading.Reads, r.Reads), meanLatency(c.lastReading.Writes, r.Writes),
	}
	for i, latency := range latencies {
		base := &c.baselineLatencies[i]
		raised = raised || latency > *base+*base/2+latencySlack
		if c.dutyCycle == minDutyCycle && latency > 0 { // the bulk work is nearly paused, so this latency is part of the baseline
			*base += (latency - *base) / 16 // a moving average over about 16 probes
		}
	}
	c.lastReading = r

	switch {
	case c.requestsPerSec < idleRequestsPerSec:
		c.dutyCycle = 1
	case raised:
		c.dutyCycle = max(c.dutyCycle*dutyCycleDecreaseFactor, minDutyCycle)
	default:
		c.dutyCycle = min(c.dutyCycle*dutyCycleIncreaseFactor, 1)
	}
	return c.dutyCycle
}

// startPolling polls the nodes until stop is called. It returns when it has their baselines.
func (t *Throttle) startPolling(probes []probeFunc) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	t.dutyCycles = slices.Repeat([]float64{1}, len(probes))
	ready := make(chan struct{}, len(probes))
	var wg sync.WaitGroup
	for i, read := range probes {
		wg.Go(func() { t.pollNode(ctx, i, read, ready) })
	}
	stop = func() {
		cancel()
		wg.Wait()
	}
	timeout := time.After(maxBaselineWait)
	for range probes {
		select {
		case <-ready:
		case <-timeout:
			return stop
		}
	}
	return stop
}

// pollNode keeps the duty cycle of node i up to date until ctx ends. A node that does not respond imposes no
// limit, so that a lost node does not slow down the work on the others.
func (t *Throttle) pollNode(ctx context.Context, i int, read probeFunc, ready chan<- struct{}) {
	var before []probeReading
	for len(before) < baselineProbes {
		if r, err := read(ctx); err == nil {
			before = append(before, r)
		} else if Sleep(ctx, probeRetryDelay) != nil {
			return
		}
	}
	ready <- struct{}{}

	controller := newDutyCycleController(before)
	for Sleep(ctx, probeInterval) == nil {
		dutyCycle := 1.0
		if r, err := read(ctx); err == nil {
			dutyCycle = controller.observe(r)
		}
		t.mu.Lock()
		t.dutyCycles[i] = dutyCycle
		t.mu.Unlock()
	}
}
