package adminclient

import (
	"context"
	"slices"
	"sync"
	"time"

	"headroom/node/server"
)

// Bulk work runs for a share of the time. Like the migration rate in package throttle, the share
// shrinks while foreground requests are slower than their baseline, and grows otherwise.
const (
	probeEvery   = 100 * time.Millisecond
	probeTimeout = time.Second
	// baselineProbes are taken before the work begins, which waits for at most baselineWait.
	baselineProbes = 5
	baselineWait   = 250 * time.Millisecond

	shareDecreaseFactor = 0.7
	shareIncreaseFactor = 1.1
	// minShare lets the work finish on a cluster that is never idle.
	minShare = 0.05
	// A node with fewer foreground requests per second than idleRate counts as idle, so that
	// health checks do not slow the work down.
	idleRate = 10
	// A latency counts as raised if it exceeds its baseline by half, plus latencySlack.
	latencySlack = 300 * time.Microsecond
)

// probeReading is a node's response to one probe.
type probeReading struct {
	server.Foreground
	hasCounts bool // false if the node's release does not count foreground requests
	roundTrip time.Duration
}

// probe takes a reading of one node. Calls do not overlap.
type probe func(context.Context) (probeReading, error)

// backoff computes the share that one node allows.
type backoff struct {
	share float64
	last  probeReading
	rate  float64 // foreground requests per second, averaged over about a second
	// baseline holds the round-trip time, read latency and write latency without the bulk work.
	// An unknown value is zero.
	baseline [3]time.Duration
}

// newBackoff starts from readings taken before the work began.
func newBackoff(before []probeReading) *backoff {
	b := &backoff{share: 1, last: before[len(before)-1]}
	slices.SortFunc(before, func(x, y probeReading) int { return int(x.roundTrip - y.roundTrip) })
	b.baseline = [...]time.Duration{
		before[len(before)/2].roundTrip,
		meanLatency(server.Timed{}, b.last.Reads),
		meanLatency(server.Timed{}, b.last.Writes),
	}
	return b
}

// meanLatency returns the mean latency of the requests between two readings, zero if there were none.
func meanLatency(from, to server.Timed) time.Duration {
	if to.Count <= from.Count {
		return 0
	}
	return time.Duration((to.SumNS - from.SumNS) / int64(to.Count-from.Count))
}

// observe takes the next reading and returns the new share.
func (b *backoff) observe(r probeReading) float64 {
	requests := r.Requests - min(b.last.Requests, r.Requests) // the node may have restarted
	b.rate += (float64(requests)/(probeEvery+r.roundTrip).Seconds() - b.rate) / 10
	raised := false
	for i, now := range [...]time.Duration{r.roundTrip, meanLatency(b.last.Reads, r.Reads), meanLatency(b.last.Writes, r.Writes)} {
		base := &b.baseline[i]
		raised = raised || now > *base+*base/2+latencySlack
		if b.share == minShare && now > 0 { // the work is nearly paused, so this is the node's own latency
			*base += (now - *base) / 16
		}
	}
	b.last = r
	switch {
	case r.hasCounts && b.rate < idleRate:
		b.share = 1
	case raised:
		b.share = max(b.share*shareDecreaseFactor, minShare)
	default:
		b.share = min(b.share*shareIncreaseFactor, 1)
	}
	return b.share
}

// startPolling polls the nodes until stop is called. It returns when it has their baselines.
func (p *Pace) startPolling(probes []probe) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	p.shares = slices.Repeat([]float64{1}, len(probes))
	ready := make(chan struct{}, len(probes))
	var wg sync.WaitGroup
	for i, read := range probes {
		wg.Go(func() { p.poll(ctx, i, read, ready) })
	}
	stop = func() {
		cancel()
		wg.Wait()
	}
	timeout := time.After(baselineWait)
	for range probes {
		select {
		case <-ready:
		case <-timeout:
			return stop
		}
	}
	return stop
}

// poll keeps the share of node i up to date until ctx ends. A node that does not respond imposes
// no limit, so that a lost node does not slow down the work on the others.
func (p *Pace) poll(ctx context.Context, i int, read probe, ready chan<- struct{}) {
	var before []probeReading
	for len(before) < baselineProbes {
		if r, err := read(ctx); err == nil {
			before = append(before, r)
		} else if Sleep(ctx, probeTimeout) != nil {
			return
		}
	}
	ready <- struct{}{}
	for b := newBackoff(before); Sleep(ctx, probeEvery) == nil; {
		share := 1.0
		if r, err := read(ctx); err == nil {
			share = b.observe(r)
		}
		p.mu.Lock()
		p.shares[i] = share
		p.mu.Unlock()
	}
}
