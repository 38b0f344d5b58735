package hashed

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"headroom/planner/planfile"
	"headroom/planner/topology"
)

// randomRingShare builds a hash ring and returns the largest share that one of its nodes owns.
func randomRingShare(rng *rand.Rand, nodes int) float64 {
	type point struct {
		at   float64
		node int
	}
	points := make([]point, nodes*160)
	for i := range points {
		points[i] = point{rng.Float64(), i % nodes}
	}
	slices.SortFunc(points, func(a, b point) int { return cmp.Compare(a.at, b.at) })
	shares, previous := make([]float64, nodes), points[len(points)-1].at-1
	for _, p := range points {
		shares[p.node] += p.at - previous
		previous = p.at
	}
	return slices.Max(shares)
}

func TestLargestShareIsThatOfRandomRings(t *testing.T) {
	const rings = 60
	rng := rand.New(rand.NewPCG(1, 2))
	for _, nodes := range []int{1, 2, 3, 8, 40} {
		want := 0.0
		for range rings {
			want += randomRingShare(rng, nodes) / rings
		}
		if got := largestShare(nodes); math.Abs(got/want-1) > 0.02 {
			t.Errorf("largestShare(%d) = %.4f, random rings have %.4f", nodes, got, want)
		}
	}
}

func TestTheRemainingNodesTakeAllKeysWithoutARebuild(t *testing.T) {
	s := computeShape(topology.Layout{Nodes: 3, Copies: 1, Racks: 3, FailNodes: 2, FailRacks: 1})
	if got, want := s.States[planfile.NodesLost], (topology.Spread{Used: true, Alive: 1, Masters: 1, Writes: 1, Stored: 1}); got != want {
		t.Errorf("the last node: %+v, want %+v", got, want)
	}
	alive := map[planfile.State]int{planfile.Healthy: 3, planfile.NodesLost: 1, planfile.RackLost: 2}
	for state := range planfile.NumStates {
		if sp := s.States[state]; sp.Alive != alive[state] || sp.Used != (sp.Alive > 0) || sp.Send+sp.Fill > 0 {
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
		if got := (Topology{}).Reject(l); got != want {
			t.Errorf("Reject(%+v) = %q, want %q", l, got, want)
		}
	}
	if n, rule := (Topology{}).MinNodes(topology.Layout{Copies: 1, FailNodes: 2}, nil); n != 3 || rule != planfile.RuleSurvivor {
		t.Errorf("MinNodes with two failures = %d, %q; want 3 because of the survivor", n, rule)
	}
}
