package health

import (
	"testing"

	"headroom/node/status"
)

func TestABlockedLinkIsNotBlamedOnHeartbeats(t *testing.T) {
	before, now := rounds()
	for _, s := range []*status.Status{before.Responses[1].Status, now.Responses[1].Status} {
		s.State, s.LinkFaults = "waiting", []status.LinkFault{{From: "node2", To: "node1"}, {From: "node1", To: "node2"}}
		s.BlockedPeers = []string{"node1", "node9"} // node9 has stopped since
	}
	if list := Diagnose(before, now).Findings; len(list) != 1 || list[0].Cause != "blocked-link" {
		t.Errorf("findings %+v, want only blocked-link", list)
	}
}

func TestAHungConnectionIsNamed(t *testing.T) {
	before, now := rounds()
	now.Responses[1].Status.Hangs = []status.Hang{{Peer: "node1", Class: "bulk", Count: 2, AgoS: 7}}
	list := Diagnose(before, now).Findings
	if want := "2 with node1 (bulk), last 7 s ago"; len(list) != 1 || list[0].Cause != "hung-connection" || list[0].Evidence != want {
		t.Errorf("findings %+v, want hung-connection with the evidence %q", list, want)
	}
}

func TestAFallbackToQUICIsNamed(t *testing.T) {
	before, now := rounds()
	now.Responses[1].Status.Members[0].TCPError = "i/o timeout"
	list := Diagnose(before, now).Findings
	if want := "node1: i/o timeout"; len(list) != 1 || list[0].Cause != "transport-fallback" || list[0].Evidence != want {
		t.Errorf("findings %+v, want transport-fallback with the evidence %q", list, want)
	}
}
