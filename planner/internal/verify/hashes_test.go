package verify

import (
	"testing"

	"headroom/planner/planfile"
	"headroom/planner/topology"
	"headroom/workloads"
)

// valkeyPlan plans records of 500 bytes for Valkey.
func (r *replay) valkeyPlan(sets ...string) *planfile.Plan {
	r.Helper()
	r.model.Store, r.model.StoreVersion = "valkey", "9.1.0"
	return r.plan(append([]string{"a.value-size=500B"}, sets...)...)
}

func TestTheTestsUseThePlannedFieldsAndOperations(t *testing.T) {
	r := newReplay(t, "")
	f := func(p *planfile.Plan, fields int, mix string, untested bool) {
		t.Helper()
		v := newTestVerifier(t, Config{Plan: p, NodeBinary: fakeNode})
		spec, err := v.newSpec(testSetup{
			TestCluster: topology.TestCluster{Nodes: 1, Copies: 1}, readShare: 0.5,
			data: v.splitIntoFields(newDataset(v.evaluator.Demand.OpBytes, 1000, 1<<20), v.loadTestShape(), 1),
		})
		if err != nil {
			t.Fatal(err)
		}
		if w := spec.Workload; w.Validate() != nil || w.Fields != fields || w.MixText() != mix ||
			v.hasUntestedCollections(resourceCPU) != untested || v.hasUntestedCollections(resourceMemory) != untested {
			t.Errorf("want %d fields, %s and untested %v:\n%s", fields, mix, untested, w.YAML())
		}
		d := newDataset(v.evaluator.Demand.RecordBytes, 1000, 1<<20)
		d = v.splitIntoFields(d, v.failureTestShape(d), minValueBytes)
		if (d.numFields > 0) != (fields > 0) || d.valueBytes < d.numFields*minValueBytes ||
			fields > 0 && d.operationMix(0.9)[workloads.Update] < 4.9 {
			t.Errorf("the failure test cannot audit writes to single fields: %+v", d)
		}
	}
	f(r.plan(), 0, "get:50,put:50", false)
	f(r.plan("a.bins=5", "a.updates=100/s"), 5, "get:50,put:50", false)
	f(r.valkeyPlan("a.bins=100", "a.updates=100/s", "a.writes=100/s"), 100, "get:50,put:25,update:25", false)
	f(r.valkeyPlan("a.bins=10", "a.collection-share=100%", "a.hash-share=100%", "a.observed-read-size=20B"), 10, "put:50,get-field:50", false)
	f(r.valkeyPlan("a.bins=10", "a.collection-share=100%", "a.hash-share=95%"), 0, "get:50,put:50", false)
	f(r.valkeyPlan("a.bins=10", "a.collection-share=50%", "a.hash-share=50%"), 0, "get:50,put:50", false)
}
