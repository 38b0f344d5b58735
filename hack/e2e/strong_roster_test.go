package e2e

import (
	"strings"
	"testing"
	"time"

	"headroom/hack/rig"
	"headroom/hack/testmark"
	"headroom/loadgen/testbed"
)

// All nodes are killed at once under write load, and then restarted. Without any manual revive, every
// acknowledged write must survive, and the history across the restart must be linearizable.
func TestAStrongNamespaceOnDevicesSurvivesTheKillOfAllNodes(t *testing.T) {
	testmark.Exhaustive(t)
	r := strongRig(t, rig.Config{Nodes: 4, Device: new(string), Flags: map[string]string{"device-size": "96MiB", "commit-to-device": "true"}, Rate: 500})
	kill := injectFault(t, r, testbed.Kill, "all")
	wait(t, time.Second)
	start := injectFault(t, r, testbed.Restart, "all")
	awaitRedundancy(t, r)
	wait(t, 3*time.Second)
	checkLinearizable(t, r, []rig.Fault{kill, start})
}

func TestAChangeOfTheRosterUnderLoadFailsNothing(t *testing.T) {
	testmark.Exhaustive(t)
	r := strongRig(t, rig.Config{Nodes: 4, Rate: 1000, Deadline: generousDeadline})
	for _, nodes := range []string{"1,2,3", "2,3,4", "4", "all"} {
		out, code := runCommand(t, time.Minute, program("node"), "roster", "set", "--nodes", nodes, "--addr", r.Cluster.Addrs()[1], "--credentials", r.Cluster.CredentialsDir())
		if code != 0 || !strings.Contains(out, "available since") {
			t.Errorf("roster set --nodes %s: exit code %d:\n%s", nodes, code, out)
		}
		wait(t, 2*time.Second)
	}
	if failed, inDoubt := checkLinearizable(t, r, nil); failed+inDoubt > 0 {
		t.Errorf("%d operations failed and %d are in doubt; want none", failed, inDoubt)
	}
}
