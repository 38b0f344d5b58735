package analysis_test

import (
	"encoding/json"
	"testing"

	"headroom/planner/analysis"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// A plan lists no source for a mode that was the default, and planning again must not replace it by today's default.
func TestAStoredPlanKeepsItsMode(t *testing.T) {
	f := func(redundancy string, want planfile.Guarantee) {
		t.Helper()
		stored := &planfile.Plan{Model: planfile.ModelRef{IsDefaultEstimate: true}, Requirements: new(requirements.Requirements)}
		text := `{"version": 1, "draws": 100, "catalog": {"types": "r7g.large"}, "namespaces": [{"name": "a", "records": "1000"}], "redundancy": `
		if err := json.Unmarshal([]byte(text+redundancy+"}"), stored.Requirements); err != nil {
			t.Fatal(err)
		}
		in, err := analysis.InputFromPlan(stored, t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		if got := planOf(t, in).Options[0].Guarantee; got != want {
			t.Errorf("%s is planned again as %q, want %q", redundancy, got, want)
		}
	}
	f(`{"mode": "ap"}`, planfile.Synchronous)
	f(`{"mode": "sc"}`, planfile.StronglyConsistent)
	f(`{"fail-nodes": "1"}`, planfile.Synchronous)
}

// The clients of an older plan name no zone, so planning again must not credit them with reads in their zone.
func TestAStoredPlanKeepsItsReadsFromMasters(t *testing.T) {
	var stored planfile.Plan
	text := `{"format": "headroom-plan/1", "model": {"prior": true}, "sources": {"redundancy.mode": "stated", "redundancy.zones": "stated"},
		"requirements": {"version": 1, "redundancy": {"mode": "sc", "racks": "3"}, "traffic": {"read-from": "master"},
		"namespaces": [{"name": "a", "records": "1000"}]}}`
	if err := json.Unmarshal([]byte(text), &stored); err != nil {
		t.Fatal(err)
	}
	in, err := analysis.InputFromPlan(&stored, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	in.Requirements.ApplyDefaultModes(true)
	if in.Requirements.Traffic.ZoneLocalReads {
		t.Error("a plan with reads from masters is planned again with reads in the zone")
	}
}
