package target

import (
	"math/rand/v2"
	"testing"
)

func TestSplitKeepsTotalsAndFitsPipelines(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		whole := Pool{Connections: 1 + rng.IntN(200), Pipeline: 1 + rng.IntN(20)}
		inFlight, n := rng.IntN(whole.MaxInFlight()+1), 1+rng.IntN(whole.Connections)
		connections, operations := 0, 0
		for i := range n {
			part, ops := whole.Split(inFlight, i, n)
			if part.Connections < 1 || ops > part.MaxInFlight() {
				t.Fatalf("part %d/%d of %+v with %d in flight: %+v with %d", i, n, whole, inFlight, part, ops)
			}
			connections, operations = connections+part.Connections, operations+ops
		}
		if connections != whole.Connections || operations != inFlight {
			t.Fatalf("%d parts of %+v with %d in flight have %d connections and %d in flight", n, whole, inFlight, connections, operations)
		}
	}
}
