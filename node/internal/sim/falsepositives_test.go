package sim

import (
	"flag"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

var nodeHours = flag.Int("node-hours", 4, "how many node-hours on a bad network must pass without a node being declared dead")

// badNetwork describes the conditions under which the false positive rate is measured.
var badNetwork = Conditions{Loss: 0.1, Jitter: 20 * time.Millisecond, Pause: 300 * time.Millisecond, PauseInterval: time.Minute}

const (
	badNetworkNodes   = 4
	badNetworkRunTime = time.Hour // the run time of each seed
)

func TestNoHealthyNodeIsDeclaredDeadOnABadNetwork(t *testing.T) {
	legs := int64((*nodeHours + badNetworkNodes - 1) / badNetworkNodes)
	var next, verdicts atomic.Int64
	var wg sync.WaitGroup
	began := time.Now()
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for {
				seed := next.Add(1)
				if seed > legs {
					return
				}
				if v := FalsePositives(badNetworkNodes, uint64(seed), badNetworkRunTime, badNetwork); v > 0 {
					verdicts.Add(int64(v))
					t.Errorf("seed %d: %d healthy nodes were declared dead within %v; replay: FalsePositives(%d, %d, %v, badNetwork)",
						seed, v, badNetworkRunTime, badNetworkNodes, seed, badNetworkRunTime)
				}
			}
		})
	}
	wg.Wait()
	hours := float64(legs) * badNetworkNodes
	t.Logf("%d false positives in %.0f node-hours (%d nodes, %.0f %% loss, up to %v jitter, a pause of %v every %v); %.0f node-hours per minute",
		verdicts.Load(), hours, badNetworkNodes, badNetwork.Loss*100, badNetwork.Jitter, badNetwork.Pause, badNetwork.PauseInterval,
		hours/time.Since(began).Minutes())
}

// Under each of these conditions, a timeout that does not adapt to a peer's heartbeat intervals declares
// a healthy node dead within hours.
func TestTimeoutsAdaptToNetworkConditions(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: run make test FULL=1")
	}
	for _, w := range []Conditions{
		{Loss: 0.1, Jitter: 150 * time.Millisecond, Pause: 450 * time.Millisecond, PauseInterval: time.Minute},
		{Loss: 0.05, Jitter: 20 * time.Millisecond, Pause: 450 * time.Millisecond, PauseInterval: 10 * time.Second},
	} {
		if v := FalsePositives(badNetworkNodes, 1, time.Hour, w); v > 0 {
			t.Errorf("%d healthy nodes were declared dead under %+v", v, w)
		}
	}
}

func TestLongPausesAreCountedAsFalsePositives(t *testing.T) {
	worse := badNetwork
	worse.Pause = 1500 * time.Millisecond
	if v := FalsePositives(badNetworkNodes, 1, 5*time.Minute, worse); v == 0 {
		t.Error("no node was declared dead despite a pause of 1.5 s every minute, so FalsePositives cannot detect false positives")
	}
}
