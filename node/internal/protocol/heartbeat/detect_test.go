package heartbeat

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
)

// startMesh returns a bus on which the nodes from 1 to count hear each other.
func startMesh(t *testing.T, count cluster.NodeID) *bus {
	b := newBus(t)
	for i := range count {
		b.add(i+1, 1, fmt.Sprintf("a%d", i+1), "a1")
	}
	b.run(time.Second)
	return b
}

// While only some nodes hear the one that has returned, its other links seem broken, and a View could drop their healthy ends.
func TestAllNodesHearAReturningNodeAtAboutTheSameTime(t *testing.T) {
	for seed := range uint64(10) {
		r := rand.New(rand.NewPCG(seed, 0))
		b := startMesh(t, 4)
		others := b.cores[:3]
		hearsNode4 := func(c *Core) bool { return slices.Contains(ids(c), 4) }

		b.drops = func(from, to string) bool { return from == "a4" || to == "a4" }
		b.run(2*time.Second + time.Duration(r.IntN(8000))*time.Millisecond)
		if slices.ContainsFunc(others, hearsNode4) {
			t.Fatalf("seed %d: node4 is still heard after its isolation", seed)
		}

		b.drops = nil
		for deadline := b.now.Add(5 * time.Second); b.now < deadline && !slices.ContainsFunc(others, hearsNode4); {
			b.run(time.Millisecond)
		}
		b.run(50 * time.Millisecond)
		for _, c := range others {
			if !hearsNode4(c) {
				t.Errorf("seed %d: node%d does not hear node4 50 ms after the first node does", seed, c.self.Node)
			}
		}
	}
}

func TestANodeWithALossyLinkWaitsLongerBeforeItCallsAnotherOneBroken(t *testing.T) {
	timeToVerdict := func(isLossy bool) time.Duration {
		b := startMesh(t, 3)
		isCut, sent := false, 0
		b.drops = func(from, to string) bool {
			if isLossy && from == "a2" && to == "a1" {
				sent++
				return sent%2 == 0
			}
			return isCut && from == "a3" && to == "a1"
		}
		b.run(5 * time.Second)

		isCut = true
		cutAt := b.now
		for slices.Contains(ids(b.cores[0]), 3) && b.now.Sub(cutAt) < time.Minute {
			b.run(time.Millisecond)
		}
		return b.now.Sub(cutAt)
	}

	clean, lossy := timeToVerdict(false), timeToVerdict(true)
	if lossy < clean*3/2 || lossy > 3*clean {
		t.Errorf("a broken link is reported after %v, and beside a lossy one after %v; want about twice as long", clean, lossy)
	}
}
