package analysis

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"headroom/planner/explain"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/workloads/display"
)

// In random plans, the printed calculation of every utilization must give the value that the search used.
func TestThePrintedCalculationMatchesEachUtilization(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for seed := range uint64(2 * numRandomCases) {
		rng := rand.New(rand.NewPCG(seed, 11))
		q := newRandomCase(rng)
		r := parse(t, q.text)
		if err := r.Set("limits.drive-writes-per-day=3", "budget-usd-per-hour=90", fmt.Sprintf("xdr.targets=%d", seed%3)); err != nil {
			t.Fatal(err)
		}
		pl, err := plan.New(plan.Input{Requirements: r, Types: testCatalog(t)[:3], Shapes: sharedShapes})
		if err != nil {
			t.Fatal(err)
		}
		candidates, err := pl.Search(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		c := &candidates[0]
		if !c.Feasible {
			continue
		}
		k := pl.MedianMachine(c.MachineType)
		for state := range planfile.NumStates {
			for resource := range planfile.NumResources {
				want := c.Loads.Utilization[state][resource]
				w := explain.Calculate(pl.Shapes.Of(c.Layout), state, resource, &pl.MedianDemand, &k, &c.Loads)
				if want == 0 || !w.Known {
					continue
				}
				seen[resource.Key()] = true
				if math.Abs(w.Value-want) > 1e-9*want || !strings.HasSuffix(w.Lines[len(w.Lines)-1], "= "+display.Percent(want)) {
					t.Errorf("seed %d: %s in %s is %g, written out %g:\n%s", seed, resource.Key(), state.Key(), want, w.Value, strings.Join(w.Lines, "\n"))
				}
			}
		}
	}
	if len(seen) < 8 {
		t.Errorf("seen %v: too few resources to say anything", seen)
	}
}
