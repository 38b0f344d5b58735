package health

import (
	"strings"
	"testing"
)

func TestSettingsThatARestartWouldLoseAreReported(t *testing.T) {
	const urgency = "note" // any other makes diagnose exit with 3
	for _, key := range []string{"compression", "orders.memory-limit", "evict-used", "log-level", "migrate-rate", "migrate-fill-delay"} {
		r := filledCluster(2, 10, 0, 0, 0)
		r.Responses[0].Status.Set = map[string]string{key: "1"}
		r.Responses[2].Status.Set = map[string]string{key: "1"}
		f := Diagnose(PollRound{}, r).Findings
		if len(f) != 1 || f[0].Urgency != urgency || !strings.HasSuffix(f[0].Text, key+"=1") || !strings.HasSuffix(f[0].Evidence, "node1, node3") {
			t.Errorf("%s: findings %+v, want one with urgency %s", key, f, urgency)
		}
		if with, without := StopWarnings(r, "node1"), StopWarnings(r, "node2"); len(with) != 1 || len(without) != 0 {
			t.Errorf("%s: warnings %q and %q, want one for node1 only", key, with, without)
		}
	}
}

func TestANodeThatHoldsEvictionBackIsReported(t *testing.T) {
	r := filledCluster(2, 10, 0, 0)
	r.Responses[1].Status.Namespaces[0].EvictionHeldBack = true
	if f := Diagnose(PollRound{}, r).Findings; len(f) != 1 || f[0].Node != "node2" || !strings.Contains(f[0].Remedy, "set --all") {
		t.Errorf("findings %+v, want one that tells how to correct node2", f)
	}
}

func TestPendingRestartsAndDifferentLoginsAreReported(t *testing.T) {
	r := filledCluster(2, 10, 0, 0, 0)
	f := func(want string) {
		t.Helper()
		got := ""
		for _, f := range Diagnose(PollRound{}, r).Findings {
			got += f.Urgency + ": " + f.Evidence + "."
		}
		if got != want {
			t.Errorf("findings %q, want %q", got, want)
		}
	}

	r.Responses[0].Status.LoginsID = "a"
	r.Responses[2].Status.LoginsID = "a"
	f("") // node2 has no listener that needs logins

	r.Responses[1].Status.PendingRestart = "new program"
	f("note: new program.")

	r.Responses[1].Status.LoginsID = "none"
	f("soon: one version on node1, node3; another on node2.note: new program.")
}
