package e2e

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"headroom/hack/rig"
	"headroom/hack/testmark"
	"headroom/loadgen/testbed"
	"headroom/node/client"
)

// killsSlack is the extra failover time allowed for a busy machine.
const killsSlack = 250 * time.Millisecond

// After a node is killed, a strong-consistency namespace resumes serving reads nearly as fast as an AP
// namespace.
func TestAccuracyOfStrongFailoverTime(t *testing.T) {
	testmark.Exhaustive(t)
	longest := map[string]time.Duration{} // by consistency: the median over the kills of the longest read
	for _, consistency := range []string{"available", "strong"} {
		t.Run(consistency, func(t *testing.T) {
			r := strongRig(t, rig.Config{Nodes: 3, Rate: 200, Flags: map[string]string{"consistency": consistency}})
			most, stop := longestRead(t, dial(t.Context(), t, r.Cluster))
			defer stop()
			var gaps []time.Duration
			for _, n := range r.Cluster.Names() {
				most.Store(0)
				injectFault(t, r, testbed.Kill, n)
				wait(t, 3*time.Second)
				gaps = append(gaps, time.Duration(most.Load()))
				injectFault(t, r, testbed.Restart, n)
				awaitRedundancy(t, r)
			}
			slices.Sort(gaps)
			t.Logf("longest reads: %v", gaps)
			longest[consistency] = gaps[len(gaps)/2]
		})
	}
	if longest["strong"] > 2*longest["available"]+killsSlack {
		t.Errorf("a kill stops reads of a strong namespace for %v, and of an available one for %v: want twice as long at most", longest["strong"], longest["available"])
	}
}

// longestRead reads continuously until stop is called, and keeps the longest read latency in most, in
// nanoseconds.
func longestRead(t *testing.T, c *client.Client) (most *atomic.Int64, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	most = &atomic.Int64{}
	for i := range strongKeys {
		wg.Go(func() {
			for ctx.Err() == nil {
				began := time.Now()
				_, _ = c.Get(ctx, registerKey(i)) // "not found" also counts as a response
				for took := int64(time.Since(began)); ctx.Err() == nil; {
					if old := most.Load(); took <= old || most.CompareAndSwap(old, took) {
						break
					}
				}
				_ = sleep(ctx, 10*time.Millisecond)
			}
		})
	}
	return most, func() {
		cancel()
		wg.Wait()
	}
}
