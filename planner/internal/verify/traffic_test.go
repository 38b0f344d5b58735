package verify

import (
	"fmt"
	"testing"

	"headroom/planner/internal/rig"
	"headroom/planner/planfile"
	"headroom/workloads/expect"
)

// zoneVerifier returns the verifier of a plan in three zones with two replicas, whose load is reads of 4,006 encoded bytes.
func zoneVerifier(t *testing.T, sets ...string) *verifier {
	t.Helper()
	sets = append(sets, "a.value-size=3999B", "redundancy.zones=3", "redundancy.replication-factor=2")
	v := newTestVerifier(t, Config{Plan: newReplay(t, "").plan(sets...), NodeBinary: fakeNode})
	v.evaluator.Costs.MessageOverheadBytes = 100
	return v
}

// zoneRun returns a run of 3,000 reads a second. Each node serves its number of them, and exchanges peerBytes with the others. The
// third node is in the zone of the clients.
func zoneRun(peerBytes float64, reads ...float64) *rig.Run {
	var nodes []nodeUse
	for _, n := range reads {
		nodes = append(nodes, nodeUse{sent: n*4106 + peerBytes/2, received: n*100 + peerBytes/2, withPeers: peerBytes})
	}
	return steadyRun(3000, 0, nodes...)
}

func TestTheBytesBetweenZonesCanRefuteAPlan(t *testing.T) {
	f := func(v *verifier, m *rig.Run, want ...planfile.Verdict) []finding {
		t.Helper()
		supplyRuns(t, v, map[string]*rig.Run{"zones": m})
		list := runFindings(t, v.zoneTests()[0])
		expect.DeepEqual(t, fmt.Sprint(list[0].text, "; ", list[1].text), []planfile.Verdict{list[0].verdict, list[1].verdict}, want)
		return list
	}

	// A third of the reads have their version checked, with 77 bytes and the overhead. Another third leave their zone.
	list := f(zoneVerifier(t), zoneRun(100e3, 500, 500, 2000), planfile.Consistent, planfile.Consistent)
	wantRow(t, list[0], "B", 177/3.0, 50)
	wantRow(t, list[1], "B", (177+4206)/3.0, 50+4206/3.0)

	fromMasters := zoneRun(1e3, 1000, 1000, 1000)
	f(zoneVerifier(t), fromMasters, planfile.Consistent, planfile.Refuted)
	f(zoneVerifier(t, "traffic.read-from=master"), fromMasters, planfile.Consistent, planfile.Consistent)
	f(zoneVerifier(t, "traffic.cross-zone-usd-per-gb=0"), fromMasters, planfile.Consistent, planfile.NotChecked)

	withValuesInChecks := zoneRun(2800e3, 500, 500, 2000)
	f(zoneVerifier(t), withValuesInChecks, planfile.Refuted, planfile.Refuted)

	withoutCounter := zoneRun(0, 500, 500, 2000)
	f(zoneVerifier(t), withoutCounter, planfile.NotChecked, planfile.NotChecked)
	f(zoneVerifier(t), zoneRun(100e3, 500, 500), planfile.Consistent, planfile.NotChecked) // the third node has no samples
}

func TestTheTrafficOfRedisClientsIsNotChecked(t *testing.T) {
	v := zoneVerifier(t, "application.protocol=redis-standalone")
	passed := []finding{{resource: resourceTraffic, verdict: planfile.Consistent}}
	v.result = &planfile.Verification{}
	v.setVerdicts(passed)
	expect.Equal(t, v.result.Checks[3].Text, v.result.Checks[3].Reason, "the test passed, but left out the Redis clients")
}
