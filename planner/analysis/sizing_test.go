package analysis

import (
	"fmt"
	"testing"

	"headroom/loadgen/result"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

func TestCoverageIsTheLoadAtWhichAClusterStopsBeingEnough(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: run make test FULL=1")
	}
	planFor := func(reads float64) (plan.Input, *planfile.Plan) {
		t.Helper()
		r, err := requirements.Parse("needs.yaml", fmt.Appendf(nil, `version: 1
namespaces: [{name: a, records: 20M, value-size: 1KiB, reads: %.0f/s}]
redundancy: {replication-factor: 2, fail-nodes: 1}
catalog: {types: [r6g.large]}
draws: 200
`, reads))
		if err != nil {
			t.Fatal(err)
		}
		in := plan.Input{Requirements: r}
		p, err := Make(t.Context(), in)
		if err != nil || p.Best() == nil {
			t.Fatalf("no plan for %.0f reads/s: %v", reads, err)
		}
		return in, p
	}
	for _, reads := range []float64{1000, 150_000} { // memory is the bottleneck, then CPU
		in, p := planFor(reads)
		o := NewOption(p, &result.Curve{})
		if err := SetCapacity(t.Context(), &o, in, p); err != nil {
			t.Fatal(err)
		}
		total := float64(o.Coverage.Servers) * o.Coverage.OpsPerSecPerServer
		_, within := planFor(0.99 * total)
		_, beyond := planFor(1.15 * total) // rounding to two digits takes up to a tenth
		if o.Coverage.Servers != o.Nodes-1 || within.Best().Nodes > o.Nodes || beyond.Best().Nodes <= o.Nodes {
			t.Errorf("%d nodes cover %+v, but that load needs %d and a higher one %d", o.Nodes, o.Coverage, within.Best().Nodes, beyond.Best().Nodes)
		}
	}
}
