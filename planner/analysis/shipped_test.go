package analysis

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"headroom/hack/testmark"
	"headroom/planner/catalog"
	"headroom/planner/plan"
)

// atLeast reports whether a machine has as much of everything as another, by
// figures that are known equally well.
func atLeast(a, b *catalog.MachineType) bool {
	return a.Confidence == b.Confidence && a.VCPU >= b.VCPU && a.VCPUShare() >= b.VCPUShare() && a.RAMBytes >= b.RAMBytes &&
		a.TotalDeviceBytes() >= b.TotalDeviceBytes() && a.ReadIOPS >= b.ReadIOPS &&
		a.WriteIOPS >= b.WriteIOPS && a.BaselineBandwidth >= b.BaselineBandwidth && a.VCPUSpeed() >= b.VCPUSpeed() &&
		atLeastOrUnknown(a.ReadBytesPerSec, b.ReadBytesPerSec) && atLeastOrUnknown(a.WriteBytesPerSec, b.WriteBytesPerSec)
}

// atLeastOrUnknown reports whether a is at least b, or both are unknown.
func atLeastOrUnknown(a, b float64) bool { return a >= b || math.IsNaN(a) && math.IsNaN(b) }

// TestBiggerCatalogMachinesOrLessDataNeverNeedMoreServers asks at random over the shipped catalogue:
// a bigger machine never needs more servers than a smaller one, and twice the
// data never needs fewer of any.
func TestBiggerCatalogMachinesOrLessDataNeverNeedMoreServers(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	machines, err := catalog.Load(catalog.DefaultNames())
	if err != nil {
		t.Fatal(err)
	}
	pairs, doubled := 0, 0
	for seed := range uint64(numRandomCases) {
		q := newRandomCase(rand.New(rand.NewPCG(seed, 13)))
		q.typeNames = machines
		pl, candidates := q.candidates(t)
		for _, n := range pl.Req.Namespaces {
			q.sets = append(q.sets, fmt.Sprintf("%s.records=%.0f", n.Name, 2*n.Records.P50))
		}
		_, doubleData := q.candidates(t)
		need, twice := evaluatedNodesByType(candidates), evaluatedNodesByType(doubleData)
		for i := range machines {
			a := &machines[i]
			x, ok := need[a.Name]
			if y, known := twice[a.Name]; ok && known {
				doubled++
				if y < x {
					t.Errorf("seed %d: %d x %s, with twice the data %d\n%s", seed, x, a.Name, y, q.text)
				}
			}
			for j := range machines {
				b := &machines[j]
				if y, known := need[b.Name]; ok && known && i != j && atLeast(b, a) {
					pairs++
					if y > x {
						t.Errorf("seed %d: %d x %s, but %d of the bigger %s\n%s", seed, x, a.Name, y, b.Name, q.text)
					}
				}
			}
		}
	}
	if pairs < 1000 || doubled < 100 {
		t.Errorf("%d pairs and %d types compared: too few to say anything", pairs, doubled)
	}
}

// evaluatedNodesByType is the need of each type of which every layout was worked out.
func evaluatedNodesByType(candidates []plan.Candidate) nodesByType {
	n := nodesByTypeOf(candidates)
	for i := range candidates {
		if c := &candidates[i]; c.TooExpensive {
			delete(n, c.MachineType.Name)
		}
	}
	return n
}
