package verify

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"headroom/loadgen/experiment"
	"headroom/loadgen/host"
	"headroom/planner/internal/rig"
	"headroom/workloads/expect"
)

func TestWhichMachinesAreOfThePlannedType(t *testing.T) {
	f := func(stated string, m rig.Machine, same bool) {
		t.Helper()
		v := roundVerifier(t)
		v.Type = stated
		expect.Equal(t, fmt.Sprintf("%+v, stated as %q, is the planned type", m, stated), v.machineDifference(m) == "", same)
	}
	f("", rig.Machine{CPU: recordedCPU, Cores: 4}, true)
	f("", rig.Machine{CPU: recordedCPU, Cores: 8}, false)
	f("", rig.Machine{CPU: recordedCPU, Cores: 4, Type: "big"}, false)
	f("", rig.Machine{CPU: "x", Cores: 4}, false)
	f("small", rig.Machine{CPU: "x", Cores: 4, Type: "big"}, true)
	f("small", rig.Machine{CPU: "x", Cores: 4, Heterogeneous: true}, false)
	v := roundVerifier(t)
	v.evaluator.Model.Host.CPU = ""
	expect.Equal(t, "difference", v.machineDifference(rig.Machine{Cores: 4}), "the tests ran on 4 cores of an unknown processor, not on small")
}

func withHosts(v *verifier, nodes int) *verifier {
	v.Hosts = &experiment.Hosts{Inventory: &host.Inventory{Path: "hosts.yaml"}}
	v.Hosts.Inventory.Nodes = slices.Grow(v.Hosts.Inventory.Nodes, nodes)[:nodes]
	return v
}

func TestHostsGetThePlannedLoadPerNode(t *testing.T) {
	v := withHosts(roundVerifier(t), 4)
	if err := v.useHosts(true); err != nil {
		t.Fatal(err)
	}
	wantNear(t, "rate", v.failureTestRate, 120e3*4/6)
	wantNear(t, "cores", v.failureTestCores(2), 4*2)
	v.result.TestCluster.Nodes, v.result.TestCluster.Records, v.result.TestCluster.OpsPerSec = 4, 500, 60e3
	v.recordHosts()
	wantText(t, v.result.Text, "only 4 of the 6 planned servers", "and 500 records", "15000 operations/s per node; the plan has 20000")
	v.result.TestCluster.Nodes = 6
	v.recordHosts()
	wantText(t, v.result.Text, "all 6 planned servers")

	v.evaluator.Demand.Reads, v.evaluator.Demand.Writes = 1, 1
	if err := v.useHosts(true); err != nil || v.failureTestRate != 200 {
		t.Errorf("an idle plan is tested at %g/s, want 200; %v", v.failureTestRate, err)
	}
	v.Plan.Requirements.Redundancy.FailNodes = 0
	if err := withHosts(v, 2).useHosts(true); err == nil || !strings.HasSuffix(err.Error(), "need 3") {
		t.Errorf("two hosts for two replicas and a rebuild: %v", err)
	}
	if err := withHosts(v, 3).useHosts(true); err != nil {
		t.Errorf("three hosts: %v", err)
	}
}
