package capacity

import (
	"strconv"
	"strings"
	"testing"

	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/store/registry"
)

func TestFailoverTimesIncludeDetectingALostMachine(t *testing.T) {
	for _, name := range registry.Names() {
		s, err := registry.Open(model.StoreID{Name: name})
		if err != nil {
			t.Fatal(err)
		}
		p := sixServers().Plan
		p.VerificationBasis = &planfile.VerificationBasis{Model: s.Defaults()}
		// The shortest default timeout of any store is six heartbeats of 100 ms.
		if ms, _ := strconv.ParseFloat(newStoreRow(&planfile.StoreResult{Store: name}, p).failover.Raw, 64); ms < 600 {
			t.Errorf("%s fails over in %v ms", name, ms)
		}
	}
	killed := &planfile.StoreResult{Store: "headroom", KillTest: &planfile.KillTest{FailoverMS: new(100.0)}}
	if c := newStoreRow(killed, &planfile.Plan{}).failover; c.Raw != "100" || !strings.Contains(c.Note, "630") {
		t.Errorf("a kill test gives %+v, want the measured time and the estimate for a lost machine", c)
	}
}
