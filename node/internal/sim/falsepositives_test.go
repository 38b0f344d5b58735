package sim

import (
	"flag"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/internal/protocol/heartbeat"
)

var nodeHours = flag.Int("node-hours", 4, "how many node-hours on a bad network must pass without a node being excluded")

// conditions describes a bad network and stalling hosts, under which no healthy node may be excluded.
type conditions struct {
	Loss          float64       // the fraction of heartbeats that are lost
	Jitter        time.Duration // the longest extra delay of a heartbeat
	Pause         time.Duration // the length of each pause of a node
	PauseInterval time.Duration // the mean time between two pauses of a node
}

// falsePositives runs a healthy cluster without data for the duration d. It returns how often a node declared a peer dead
// or committed a view, which includes the exclusions for slowness.
func falsePositives(seed uint64, d time.Duration, c conditions) (count int, err error) {
	w := NewWorld(Config{Nodes: badNetworkNodes, Seed: seed, SkipInvariants: true})
	for _, n := range w.Nodes {
		n.Start()
	}
	if err := w.agree(); err != nil {
		return 0, err
	}

	w.Net.cfg.Loss = c.Loss
	w.Net.cfg.Spike, w.Net.cfg.SpikeMax = 1, c.Jitter
	for _, n := range w.Nodes {
		w.After(w.randomUpTo(c.PauseInterval), func() { pauseRepeatedly(n, c) })
	}
	w.OnEvent = func(_ *Node, e heartbeat.Event) {
		switch e.Kind {
		case heartbeat.PeerSilent, heartbeat.LinkBroken, heartbeat.PeerPortClosed:
			count++
		}
	}

	before := w.commits()
	err = w.Run(d)
	return count + w.commits() - before, err
}

func pauseRepeatedly(n *Node, c conditions) {
	n.Pause()
	n.w.After(c.Pause, n.Resume)
	n.w.After(c.Pause+c.PauseInterval/2+n.w.randomUpTo(c.PauseInterval), func() { pauseRepeatedly(n, c) })
}

// badNetwork describes the conditions under which the false positive rate is measured.
var badNetwork = conditions{Loss: 0.1, Jitter: 20 * time.Millisecond, Pause: 300 * time.Millisecond, PauseInterval: time.Minute}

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
				if v, err := falsePositives(uint64(seed), badNetworkRunTime, badNetwork); v > 0 || err != nil {
					verdicts.Add(int64(v))
					t.Errorf("seed %d: %d verdicts and commits within %v, want none; error: %v", seed, v, badNetworkRunTime, err)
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
	testmark.Slow(t)
	for _, w := range []conditions{
		{Loss: 0.1, Jitter: 150 * time.Millisecond, Pause: 450 * time.Millisecond, PauseInterval: time.Minute},
		{Loss: 0.05, Jitter: 20 * time.Millisecond, Pause: 450 * time.Millisecond, PauseInterval: 10 * time.Second},
	} {
		if v, err := falsePositives(1, time.Hour, w); v > 0 || err != nil {
			t.Errorf("%d verdicts and commits under %+v, want none; error: %v", v, w, err)
		}
	}
}

func TestLongPausesAreCountedAsFalsePositives(t *testing.T) {
	worse := badNetwork
	worse.Pause = 1500 * time.Millisecond
	if v, _ := falsePositives(1, 5*time.Minute, worse); v == 0 {
		t.Error("no node was declared dead despite a pause of 1.5 s every minute, so falsePositives cannot detect false positives")
	}
}
