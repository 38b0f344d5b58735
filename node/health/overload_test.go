package health

import (
	"slices"
	"strings"
	"testing"

	"headroom/node/status"
)

func overloadedBy(resource string, agoS float64) *status.Load {
	return &status.Load{Overload: &status.Bottleneck{Resource: resource, Evidence: "evidence", AgoS: agoS}}
}

func saturatedBy(resource string, agoS float64) *status.Load {
	return &status.Load{Saturation: overloadedBy(resource, agoS).Overload}
}

func loadedRounds(loads ...*status.Load) (before, now PollRound) {
	before, now = rounds()
	for i, l := range loads {
		now.Responses[i].Status.Load = l
	}
	return before, now
}

func TestOneFindingNamesTheBottleneckOfTheCluster(t *testing.T) {
	f := func(wantText, wantEvidence string, loads ...*status.Load) {
		t.Helper()
		findings := slices.DeleteFunc(Diagnose(loadedRounds(loads...)).Findings, func(f Finding) bool { return f.Cause == "versions" })
		if len(findings) != 1 {
			t.Fatalf("the findings are %+v, want one", findings)
		}
		if !strings.HasSuffix(findings[0].Text, wantText) {
			t.Errorf("the text is %q, want it to end in %q", findings[0].Text, wantText)
		}
		if findings[0].Evidence != wantEvidence {
			t.Errorf("the evidence is %q, want %q", findings[0].Evidence, wantEvidence)
		}
	}
	peer, idle := overloadedBy("peer", 0), &status.Load{}
	f("is the CPU", "on node2, evidence", peer, overloadedBy("cpu", 1), peer)
	f("is the CPU", "on node3, evidence", peer, idle, saturatedBy("cpu", 0))
	f("is device writes", "on node2, evidence", peer, saturatedBy("device_writes", 0), peer)
	f("is a hot key", "on node1, evidence", overloadedBy("hot_key", 0), saturatedBy("cpu", 0), idle)
	f("is the network", "on node1, evidence; on node2, evidence", peer, overloadedBy("network", 0), idle)
	f("is the network", "on node1, evidence", peer, idle, overloadedBy("cpu", 100))
	f("is not known", "on node2, evidence", peer, overloadedBy("unknown", 0), idle)
	f("is not known", "node3 does not report its load", peer, peer, nil)
	f("was overloaded 30 s ago: the bottleneck was the CPU", "on node2, evidence", overloadedBy("peer", 30), saturatedBy("cpu", 32), idle)
}

func TestSaturationAloneIsNoFinding(t *testing.T) {
	if got := Diagnose(loadedRounds(saturatedBy("cpu", 0), &status.Load{}, &status.Load{})).Findings; len(got) > 0 {
		t.Errorf("the findings are %+v", got)
	}
}

func TestAMixedClusterNamesTheNodesThatCannotReportOverload(t *testing.T) {
	got := Diagnose(loadedRounds(&status.Load{}, nil, &status.Load{})).Findings
	if len(got) != 1 || !strings.Contains(got[0].Evidence, "node2: , which does not report overload") {
		t.Errorf("the findings are %+v", got)
	}
}

func TestTheSymptomsOfAnOverloadAreNotBlamedOnTheNetwork(t *testing.T) {
	f := func(agoS float64, state string, want ...string) []Finding {
		t.Helper()
		before, now := loadedRounds(overloadedBy("cpu", agoS), &status.Load{}, &status.Load{})
		reportSlow(&now, status.SlowNetwork, state)
		now.Responses[0].Status.Members[1].Up = state != status.SlowExcluded
		now.Responses[2].Vitals.Links[0].Heard -= 20
		now.Responses[0].Vitals.CPUWaitedS = 20

		findings := Diagnose(before, now).Findings
		var got []string
		for _, f := range findings {
			got = append(got, f.Urgency+" "+f.Cause)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%v s after an overload, with a member that is %s, the findings are %q, want %q", agoS, state, got, want)
		}
		return findings
	}
	f(0, status.SlowKept, "now overloaded")
	f(0, status.SlowAll, "now overloaded")
	f(30, status.SlowKept, "now slow-member", "now lossy-link", "now cpu", "note overloaded")

	exclusion := f(0, status.SlowExcluded, "now slow-member", "now overloaded")[0]
	if !strings.HasPrefix(exclusion.Remedy, "resolve this first: the cluster is overloaded") {
		t.Errorf("the remedy for an excluded member is %q", exclusion.Remedy)
	}
}
