package daemon

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/record"
	"headroom/node/wire"
)

// callOutcome describes a call of an open loop. Its times count from the start of that loop.
type callOutcome struct {
	submitted, completed time.Duration
	err                  error
}

// loadPhase is a period in which calls arrive at random, at a mean rate per second.
type loadPhase struct {
	rate   float64
	length time.Duration
}

// offerLoad submits calls whether or not the earlier ones have completed, and returns all outcomes.
func (b *bubble) offerLoad(newCall func(*rand.Rand) *client.Call, phases ...loadPhase) (outcomes []callOutcome) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	random, began := rand.New(rand.NewPCG(1, 2)), time.Now()
	for _, p := range phases {
		for end := time.Now().Add(p.length); time.Now().Before(end); {
			submitted := time.Since(began)
			complete := func(err error) {
				mu.Lock()
				defer mu.Unlock()
				outcomes = append(outcomes, callOutcome{submitted, time.Since(began), err})
				wg.Done()
			}

			call := newCall(random)
			call.Done = func(c *client.Call) { complete(c.Err) }
			wg.Add(1)
			if err := b.c.Submit(call); err != nil {
				complete(err)
			}
			time.Sleep(time.Duration(random.ExpFloat64() / p.rate * float64(time.Second)))
		}
	}
	wg.Wait()
	return outcomes
}

// runClosedLoop returns the calls per second of callers that wait for each reply. No call may fail.
func (b *bubble) runClosedLoop(newCall func(*rand.Rand) *client.Call, callers uint64) float64 {
	const warmUp, length = time.Second, 3 * time.Second
	var completed, failed atomic.Int64
	var wg sync.WaitGroup
	began := time.Now()
	for caller := range callers {
		wg.Go(func() {
			random, done := rand.New(rand.NewPCG(caller, 3)), make(chan error, 1)
			for time.Since(began) < warmUp+length {
				call := newCall(random)
				call.Done = func(c *client.Call) { done <- c.Err }
				err := b.c.Submit(call)
				if err == nil {
					err = <-done
				}
				if err != nil {
					if failed.Add(1) == 1 {
						b.t.Errorf("a call of %d callers in a closed loop fails after %v: %v", callers, time.Since(began), err)
					}
					return
				}
				if at := time.Since(began); at >= warmUp && at < warmUp+length {
					completed.Add(1)
				}
			}
		})
	}
	wg.Wait()
	return float64(completed.Load()) / length.Seconds()
}

// randomPuts returns a source of puts of size bytes to many records.
func randomPuts(t *testing.T, size int) func(*rand.Rand) *client.Call {
	body, err := record.AppendBody(nil, "", record.Value{}, padded(size))
	if err != nil {
		t.Fatal(err)
	}
	return func(r *rand.Rand) *client.Call {
		digest, _ := record.NewDigest("", record.Int(r.Int64N(5000))) // an integer is a valid key
		return &client.Call{Kind: wire.KindPut, Digest: digest, Body: body}
	}
}

// failuresFrom counts the errors of the calls that were submitted at or after from.
func failuresFrom(outcomes []callOutcome, from time.Duration) map[error]int {
	failures := map[error]int{}
	for _, o := range outcomes {
		if o.submitted >= from && o.err != nil {
			failures[o.err]++
		}
	}
	return failures
}

// successesBetween returns the sorted latencies of the calls that succeeded in a period.
func successesBetween(outcomes []callOutcome, from, to time.Duration) (latencies []time.Duration) {
	for _, o := range outcomes {
		if o.err == nil && o.completed >= from && o.completed < to {
			latencies = append(latencies, o.completed-o.submitted)
		}
	}
	slices.Sort(latencies)
	return latencies
}

// newSlowNetwork returns a network on which three nodes can replicate about 850 puts of 1 kB a second.
func newSlowNetwork() *network {
	n := newNetwork()
	n.link.Uplink.Bandwidth = 3e6
	return n
}

func TestAClosedLoopThatFillsTheLinksFailsNoCall(t *testing.T) {
	testmark.Slow(t)
	for _, callers := range []uint64{200, 500} {
		inBubbleOn(t, newSlowNetwork(), 3, nil, func(b *bubble) {
			b.await("full redundancy", b.settled)
			b.runClosedLoop(randomPuts(b.t, 1000), callers)
		})
	}
}

func TestABurstBeyondTheLinksCapacityCostsOnlyTheExcess(t *testing.T) {
	testmark.Slow(t)
	const before, burst, settling, recovery = time.Second, 8 * time.Second, 4 * time.Second, 2 * time.Second
	for _, c := range []struct{ load, minGoodput float64 }{{1.2, 0.9}, {2, 0.85}, {10, 0.7}} {
		t.Run(fmt.Sprint(c.load, " times"), func(t *testing.T) {
			inBubbleOn(t, newSlowNetwork(), 3, nil, func(b *bubble) {
				b.await("full redundancy", b.settled)
				puts, view := randomPuts(b.t, 1000), b.nodes[1].View().Key
				capacity := b.runClosedLoop(puts, 100)
				outcomes := b.offerLoad(puts,
					loadPhase{capacity / 2, before}, loadPhase{capacity * c.load, burst}, loadPhase{capacity / 2, 2 * recovery})

				goodput := float64(len(successesBetween(outcomes, before, before+burst))) / burst.Seconds() / capacity
				if goodput < c.minGoodput {
					b.t.Errorf("the goodput is %.2f of the capacity of %.0f/s, want at least %.2f", goodput, capacity, c.minGoodput)
				}
				settled := successesBetween(outcomes, before+settling, before+burst)
				if len(settled) == 0 {
					b.t.Fatalf("no call succeeds after %v of overload", settling)
				}
				p99 := settled[len(settled)*99/100]
				if p99 >= 250*time.Millisecond {
					b.t.Errorf("the p99 of the successes is %v, want less than 250 ms", p99)
				}
				b.t.Logf("capacity %.0f/s, goodput %.2f, p99 %v, failures %v", capacity, goodput, p99, failuresFrom(outcomes, 0))

				if failures := failuresFrom(outcomes, before+burst+recovery); len(failures) > 0 {
					b.t.Errorf("calls fail %v after the burst: %v", recovery, failures)
				}
				for id, n := range b.nodes {
					if got := n.View().Key; got != view {
						b.t.Errorf("node %d has changed from View %v to %v", id, view, got)
					}
				}
			})
		})
	}
}

// Few large records make a long queue.
func TestABurstOfLargeRecordsChangesNoView(t *testing.T) {
	testmark.Slow(t)
	for _, rate := range []float64{55, 65, 80, 110} { // the capacity is about 50
		inBubbleOn(t, newSlowNetwork(), 3, nil, func(b *bubble) {
			b.await("full redundancy", b.settled)
			view := b.nodes[1].View().Key
			b.offerLoad(randomPuts(b.t, 20_000), loadPhase{10, time.Second}, loadPhase{rate, 8 * time.Second})
			if got := b.nodes[1].View().Key; got != view {
				b.t.Errorf("at %.0f puts/s, the View has changed from %v to %v", rate, view, got)
			}
		})
	}
}

// A record takes one increment per round trip to its replica, which is 100 a second here.
func TestAHotKeyDoesNotMultiplyTheRequests(t *testing.T) {
	testmark.Slow(t)
	const hotKey = -1
	const capacity, length = 100, 8 * time.Second
	increment, err := wire.AppendOps(nil, "", record.Value{}, []record.Op{{Kind: record.OpAdd, Bin: "v", Value: record.Int(1)}})
	digest, digestErr := record.NewDigest("", record.Int(hotKey))
	if err := errors.Join(err, digestErr); err != nil {
		t.Fatal(err)
	}
	newCall := func(*rand.Rand) *client.Call {
		return &client.Call{Kind: wire.KindOperate, Digest: digest, Body: increment}
	}

	// Beside calls for other records, the SDK sees no queue, and the node has to reject the excess.
	for _, c := range []struct{ load, otherRate float64 }{{2, 0}, {10, 0}, {2, 400}, {10, 400}} {
		t.Run(fmt.Sprint(c.load, " times, with other calls at ", c.otherRate), func(t *testing.T) {
			distant := newNetwork()
			distant.link.Latency = time.Second / capacity / 2
			inBubbleOn(t, distant, 3, nil, func(b *bubble) {
				b.await("full redundancy", b.settled)
				var others []callOutcome
				var wg sync.WaitGroup
				if c.otherRate > 0 {
					wg.Go(func() { others = b.offerLoad(randomPuts(b.t, 1000), loadPhase{c.otherRate, length}) })
				}
				outcomes := b.offerLoad(newCall, loadPhase{c.load * capacity, length})
				wg.Wait()
				if failures := failuresFrom(others, 0); len(failures) > 0 {
					b.t.Errorf("some of %d calls for other records fail: %v", len(others), failures)
				}

				var requests uint64
				for _, n := range b.c.Stats().Nodes {
					requests += n.Sent
				}
				requests -= uint64(len(others))
				if perCall := float64(requests) / float64(len(outcomes)); perCall > 1.5 {
					b.t.Errorf("%.2f requests for each call, want at most 1.5", perCall)
				}
				succeeded, failures := len(successesBetween(outcomes, 0, time.Hour)), failuresFrom(outcomes, 0)
				b.t.Logf("%d calls, %d requests, %d successes, failures %v", len(outcomes), requests, succeeded, failures)
				if want := 0.7 * capacity * length.Seconds(); float64(succeeded) < want {
					b.t.Errorf("%d increments succeed, want at least %.0f", succeeded, want)
				}

				time.Sleep(3 * time.Second) // the increments that are in doubt end
				if got, err := b.get(hotKey); err != nil || got < succeeded || got > succeeded+failures[client.ErrInDoubt] {
					b.t.Errorf("the counter is %d (%v) after %d successes and the failures %v", got, err, succeeded, failures)
				}
			})
		})
	}
}

func TestALongRoundTripFailsNoCall(t *testing.T) {
	testmark.Slow(t)
	distant := newNetwork()
	distant.link.Latency = 75 * time.Millisecond
	inBubbleOn(t, distant, 3, nil, func(b *bubble) {
		b.await("full redundancy", b.settled)
		outcomes := b.offerLoad(randomPuts(b.t, 1000), loadPhase{50, 3 * time.Second}, loadPhase{300, 8 * time.Second})
		if failures := failuresFrom(outcomes, 0); len(failures) > 0 {
			b.t.Errorf("some of %d calls fail: %v", len(outcomes), failures)
		}
	})
}
