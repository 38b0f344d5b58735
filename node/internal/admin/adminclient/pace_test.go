package adminclient

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"headroom/hack/virtualtime"
)

func TestAFixedRateIsKept(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := func(rate int64, want time.Duration) {
			t.Helper()
			p, began := newThrottle(rate), time.Now()
			for range 3 {
				if err := p.WaitAfterStep(t.Context(), 1<<20, time.Minute); err != nil {
					t.Fatal(err)
				}
			}
			if got := time.Since(began).Round(time.Second); got != want {
				t.Errorf("3 MiB at %d bytes a second take %v, want %v", rate, got, want)
			}
		}
		f(1<<20, 2*time.Second) // the first is due at once
		f(0, 0)
	})
}

// fakeNode serves foreground requests whose latency depends on whether bulk work is running.
type fakeNode struct {
	mu       sync.Mutex
	state    probeReading
	working  bool
	requests uint64        // between two readings
	latency  time.Duration // of a write without bulk work
	penalty  time.Duration // that bulk work adds to a write
	delay    time.Duration // that it adds to the round trip
}

func (n *fakeNode) set(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

func (n *fakeNode) read(context.Context) (probeReading, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	latency := n.latency
	n.state.roundTrip = 200 * time.Microsecond
	if n.working {
		latency += n.penalty
		n.state.roundTrip += n.delay
	}
	n.state.Requests += n.requests
	n.state.Writes.Count += n.requests
	n.state.Writes.SumNS += int64(n.requests) * int64(latency)
	return n.state, nil
}

// work runs bulk work for 20 s, and returns the share of the last 10 s in which it was not paused.
func (n *fakeNode) work(t *testing.T, p *Throttle) float64 {
	const step, half = 7 * time.Millisecond, 10 * time.Second
	var worked time.Duration
	for began := time.Now(); time.Since(began) < 2*half; {
		n.set(func() { n.working = true })
		time.Sleep(step)
		n.set(func() { n.working = false })
		if time.Since(began) > half {
			worked += step
		}
		if err := p.WaitAfterStep(t.Context(), 1, step); err != nil {
			t.Fatal(err)
		}
	}
	return worked.Seconds() / half.Seconds()
}

func TestBulkWorkUsesIdleCapacityAndBacksOff(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		const ms = time.Millisecond
		n, p := &fakeNode{requests: 100, latency: ms}, newThrottle(-1)
		lost := func(context.Context) (probeReading, error) { return probeReading{}, errors.New("no answer") }
		defer p.startPolling([]probeFunc{n.read, lost})()
		f := func(what string, change func(), least, most float64) {
			t.Helper()
			n.set(change)
			if got := n.work(t, p); got < least || got > most {
				t.Errorf("%s: the work ran %.2f of the time, want %.2f to %.2f", what, got, least, most)
			}
		}
		f("a load that it does not disturb", func() {}, 0.99, 1.01)
		f("slower writes", func() { n.penalty = 2 * ms }, minDutyCycle, 0.35)
		f("an idle node that it saturates", func() { n.requests, n.delay = 0, 5*ms }, 0.99, 1.01)
		f("a slower round trip", func() { n.requests, n.penalty = 100, 0 }, minDutyCycle, 0.35)
		f("latency that has another cause", func() { n.delay, n.latency = 0, 10*ms }, 0.9, 1.01)
	})
}
