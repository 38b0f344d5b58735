package e2e

import (
	"testing"
	"time"

	"headroom/hack/rig"
	"headroom/hack/testmark"
	"headroom/loadgen/testbed"
)

// A low migrate-rate stands in for a large node: copying its data would take an hour.
func TestANodeOnDevicesRestartsWithoutCopyingItsData(t *testing.T) {
	testmark.Exhaustive(t)
	r := startUnderLoad(t, rig.Config{
		Binary: program("node"), Nodes: 3, Device: new(string), Rate: 2000, Seed: 1, Deadline: generousDeadline,
		Flags:             map[string]string{"device-size": "256MiB", "heartbeat-interval": slowHeartbeats, "drain-timeout": "1h"},
		WorkloadOverrides: []string{"records", "10k", "value-size", "1KiB"},
	})
	setRate := func(rate string) {
		wantSuccessWith(t, "", program("node"), "set", "migrate-rate="+rate, "--all", "--timeout", "30s",
			"--addr", r.Cluster.Addrs()[0], "--credentials", r.Cluster.CredentialsDir())
	}

	var faults []rig.Fault
	for _, node := range []string{"node2", "node3"} {
		setRate("1KiB")
		faults = append(faults, injectFault(t, r, testbed.Term, node))
		pollUntil(t, r, node+" has exited", func() bool {
			_, err := r.PID(node)
			s, statusErr := testbed.FetchStatus(t.Context(), r.Cluster.HTTPAddr("node1"))
			return err != nil && statusErr == nil && len(s.Members) == 2
		})

		setRate("1GiB")
		faults = append(faults, injectFault(t, r, testbed.Restart, node))
		awaitRedundancy(t, r)
	}

	wait(t, time.Second)
	if failed, doubt := finishLoad(t, r, faults); failed+doubt != 0 {
		t.Errorf("%d operations failed and %d are in doubt, want none", failed, doubt)
	}
}
