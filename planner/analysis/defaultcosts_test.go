package analysis

import (
	"testing"

	"headroom/planner/plan"
)

// The ratios were measured on AMD EPYC, with the methods of hack/docs/benchmarks.md. Aerospike was compared with
// release 0.5. The factors 0.92, 0.94 and 0.97 are this release's CPU time relative to that one, from
// `hack/figures.sh waiting --base c39d2d5a`.
func TestDefaultCostsHaveTheRatiosThatWereMeasuredSideBySide(t *testing.T) {
	t.Parallel()
	// maximum returns the predicted maximum, and the load that a plan allows.
	maximum := func(store string, nodes int, writes float64, settings string) (top, allowed float64) {
		b := benchmark{store: store, nodes: nodes, machine: "r8g.medium", ops: 1e5, writes: writes, settings: "records=1M value-size=100B " + settings}
		top, _ = b.replay(t, noMargins)
		allowed, _ = b.replay(t, defaultLimits)
		return top, allowed
	}
	f := func(what, other string, measured float64, nodes int, writes float64, settings string) {
		t.Helper()
		ours, oursAllowed := maximum("headroom", nodes, writes, settings)
		theirs, theirsAllowed := maximum(other, nodes, writes, settings)
		within(t, what+": Headroom's CPU time over that of "+other, theirs/ours, measured, 0.06)
		within(t, what+": the same with the margins of a plan", theirsAllowed/oursAllowed, measured, 0.12)
	}
	f("get", "valkey", 1.1, 1, 0, "")
	f("get", "aerospike", 0.92*12.8/11.9, 1, 0, "")
	f("put", "aerospike", 0.94*20.3/21.1, 1, 1, "")
	f("put", "valkey", (1.1+1.1*16.1/12.2)/2, 1, 1, "") // the mean of the Redis protocol and the node's own

	cores := func(store string) float64 {
		e, err := plan.NewEvaluator(oneNamespace(t, openStore(t, store).Defaults()), nil)
		if err != nil {
			t.Fatal(err)
		}
		return e.PredictedCores(plan.TestLoad{Nodes: 2, Copies: 2, Writes: 100e3, RecordBytes: 100})
	}
	within(t, "put with two replicas: Headroom's CPU time over Aerospike's", cores("headroom")/cores("aerospike"), 0.97*48/59, 0.06)
	within(t, "put with two replicas: Headroom's CPU time over Valkey's", cores("headroom")/cores("valkey"), 2, 0.1)
}
