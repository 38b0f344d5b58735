package health

import (
	"strings"
	"testing"

	"headroom/node/status"
)

func TestTheCauseOfAStalledEvictionDependsOnThePolicy(t *testing.T) {
	for policy, want := range map[string]string{"": "without a TTL", "expiry": "without a TTL", "lru": "overloaded"} {
		ns := &status.Namespace{Limits: status.Limits{EvictPolicy: policy}}
		if got := asStalledEviction(Finding{}, ns, false).Text; !strings.Contains(got, want) {
			t.Errorf("policy %q: %q, want %q in it", policy, got, want)
		}
	}
}

func TestAnEvictionThatIsHeldBackBlamesTheLimit(t *testing.T) {
	for _, policy := range []string{"expiry", "lru"} {
		ns := &status.Namespace{EvictionHeldBack: true, Limits: status.Limits{EvictPolicy: policy}}
		if got := WhyEvictionIsStalled(ns); !strings.Contains(got, "limit of this node") {
			t.Errorf("policy %q: the cause is %q, want the node's limit", policy, got)
		}
	}
}

func TestANodeThatIsTooOldIsNotReportedAsSilent(t *testing.T) {
	r := filledCluster(2, 10, 0, 0, 0)
	r.Responses[2] = Response{Node: "node3", TooOld: status.CheckRelease("node3", "0.9.0")}

	findings := Diagnose(PollRound{}, r).Findings
	if len(findings) == 0 || findings[0].Cause != "old-release" || findings[0].Urgency != "now" {
		t.Errorf("findings %+v, want an urgent one about the release of node3", findings)
	}
	if why := WhyUnconfirmed(r, "node1"); !strings.Contains(why, "node3: release 0.9") {
		t.Errorf("a stop of node1 is unconfirmed because %q, want the release of node3", why)
	}
}
