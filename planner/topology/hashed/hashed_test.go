package hashed

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"headroom/hack/testmark"
	"headroom/planner/planfile"
	"headroom/planner/topology"
)

// point is a position of a node on a hash ring.
type point struct {
	at   float64
	node int
}

func randomRing(rng *rand.Rand, nodes int) []point {
	points := make([]point, nodes*160)
	at := 0.0
	for i := range points { // sorted uniform positions have exponentially distributed gaps
		at += rng.ExpFloat64()
		points[i] = point{at, i % nodes}
	}
	for i := range points {
		points[i].at /= at
	}
	rng.Shuffle(len(points), func(i, j int) { points[i].node, points[j].node = points[j].node, points[i].node })
	return points
}

// worstShare returns the largest share that a node owns after the loss of any of the sets of nodes, which are bit masks.
func worstShare(ring []point, nodes int, losses []uint) (worst float64) {
	for _, lost := range losses {
		shares := make([]float64, nodes)
		first, previous := -1, 0.0
		for _, p := range ring {
			if lost>>p.node&1 == 1 {
				continue
			}
			if first < 0 {
				first = p.node
			}
			shares[p.node] += p.at - previous
			previous = p.at
		}
		shares[first] += 1 - previous
		worst = max(worst, slices.Max(shares))
	}
	return worst
}

func TestTheFullestNodesShareHoldsForNearlyAllRings(t *testing.T) {
	testmark.Slow(t)
	const rings = 1000
	rng := rand.New(rand.NewPCG(1, 2))
	f := func(l topology.Layout, state planfile.State, losses ...uint) {
		t.Helper()
		share, exceeded := computeShape(l).States[state].StoredShare, 0
		worst := make([]float64, rings)
		for i := range worst {
			worst[i] = worstShare(randomRing(rng, l.Nodes), l.Nodes, losses)
			if worst[i] > share {
				exceeded++
			}
		}
		slices.Sort(worst)
		// 10 rings may exceed the share, and 20 are three standard deviations more.
		p99 := worst[rings*99/100]
		t.Logf("%d nodes, %s: %.4f is exceeded by %d rings, whose p99 is %.4f", l.Nodes, state.Key(), share, exceeded, p99)
		if exceeded > 20 || share > 1.06*p99 {
			t.Error("want at most 20 rings, and a share within 6% of their p99")
		}
	}
	anyOne := func(nodes int) (losses []uint) {
		for node := range nodes {
			losses = append(losses, 1<<node)
		}
		return losses
	}
	for _, nodes := range []int{2, 3, 8} {
		f(topology.Layout{Nodes: nodes, Racks: 1}, planfile.Healthy, 0)
		f(topology.Layout{Nodes: nodes + 1, Racks: 1, FailNodes: 1}, planfile.NodesLost, anyOne(nodes+1)...)
	}
	f(topology.Layout{Nodes: 4, Racks: 1, FailNodes: 2}, planfile.NodesLost, 0b0011, 0b0101, 0b1001, 0b0110, 0b1010, 0b1100)
	f(topology.Layout{Nodes: 6, Racks: 3, FailRacks: 1}, planfile.RackLost, 0b000011, 0b001100, 0b110000)
	f(topology.Layout{Nodes: 41, Racks: 1, FailNodes: 1}, planfile.NodesLost, anyOne(41)...)
}

// The search for the fewest nodes depends on this.
func TestMoreNodesNeverHaveALargerShare(t *testing.T) {
	for failures := range 9 {
		previous := math.Inf(1)
		for nodes := failures + 1; nodes <= 1000; nodes++ {
			states := computeShape(topology.Layout{Nodes: nodes, Racks: 1, FailNodes: failures}).States
			share := max(states[planfile.Healthy].StoredShare, states[planfile.NodesLost].StoredShare)
			if !(share < previous && share <= 1) {
				t.Fatalf("%d nodes with %d failures: share %g after %g", nodes, failures, share, previous)
			}
			previous = share
		}
	}
}

func TestTheRemainingNodesTakeAllKeysWithoutARebuild(t *testing.T) {
	s := computeShape(topology.Layout{Nodes: 3, Copies: 1, Racks: 3, FailNodes: 2, FailRacks: 1})
	if got, want := s.States[planfile.NodesLost], (topology.Spread{IsRequiredState: true, LiveNodes: 1,
		MasterShare: 1, WriteShare: 1, StoredShare: 1}); got != want {
		t.Errorf("the last node: %+v, want %+v", got, want)
	}
	alive := map[planfile.State]int{planfile.Healthy: 3, planfile.NodesLost: 1, planfile.RackLost: 2}
	for state := range planfile.NumStates {
		if sp := s.States[state]; sp.LiveNodes != alive[state] || sp.IsRequiredState != (sp.LiveNodes > 0) ||
			sp.RebuildSendShare+sp.RebuildReceiveShare > 0 {
			t.Errorf("%s: %+v, want %d live nodes that copy nothing", state.Key(), sp, alive[state])
		}
	}
}

func TestLayoutsNeedOneReplicaAndASurvivor(t *testing.T) {
	for l, want := range map[topology.Layout]planfile.Rule{
		{Copies: 1, Racks: 2, FailNodes: 3, FailRacks: 1}: "",
		{Copies: 2, Racks: 1}:                             planfile.RuleNoReplicas,
		{Copies: 1, Racks: 2, FailRacks: 2}:               planfile.RuleRacks,
	} {
		if got := (Topology{}).RejectingRule(l); got != want {
			t.Errorf("Reject(%+v) = %q, want %q", l, got, want)
		}
	}
	if n, rule := (Topology{}).MinNodes(topology.Layout{Copies: 1, FailNodes: 2}, nil); n != 3 || rule != planfile.RuleSurvivor {
		t.Errorf("MinNodes with two failures = %d, %q; want 3 because of the survivor", n, rule)
	}
}
