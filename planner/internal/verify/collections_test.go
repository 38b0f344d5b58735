package verify

import (
	"strings"
	"testing"

	"headroom/planner/topology"
)

func TestCollectionsAreTestedWithTemplates(t *testing.T) {
	r := newReplay(t, "")
	f := func(untested bool, sets string, want ...string) {
		t.Helper()
		v := newTestVerifier(t, Config{Plan: r.valkeyPlan(strings.Fields(sets)...), NodeBinary: fakeNode})
		spec, err := v.newSpec(testSetup{TestCluster: topology.TestCluster{Nodes: 1, Copies: 1}, readShare: 0.8, data: v.loadTestData()})
		if err != nil {
			t.Fatal(err)
		}
		w := spec.Workload
		if err := w.Validate(); err != nil || w.UsesRecords() || w.LoadTotal() > 2*maxTestElements {
			t.Errorf("%s: %v, with %d operations to load", sets, err, w.LoadTotal())
		}
		if (v.untestedPart(resourceCPU) != "") != untested {
			t.Errorf("%s: want untested %v", sets, untested)
		}
		for _, text := range want {
			wantText(t, string(w.YAML()), text)
		}
	}
	f(false, "application.features=sorted-sets a.value-size=3200B",
		"sorted-sets-read: 80\n", "ZREVRANGE a{key} 0 9 WITHSCORES", "{filler:27B}{element}", "count: 100\n")
	f(false, "application.features=lists a.collection-share=50% a.observed-read-size=328B",
		"lists-read: 40\n  lists-write: 5\n  lists-remove: 5\n  strings-read: 40\n  strings-write: 10\n", "LRANGE a{key} 0 3")
	f(false, "a.collection-share=100% a.bins=2", "HMGET a{key} {element#2} {element#3}\"", "SREM c{key}", "MAXLEN ~ 2 ")
	f(true, "application.features=sets,scripts")
	v := newTestVerifier(t, Config{Plan: r.valkeyPlan("application.features=scripts"), NodeBinary: fakeNode})
	wantText(t, v.coverageCaveat(resourceCPU), "left out the application's scripts")
}
