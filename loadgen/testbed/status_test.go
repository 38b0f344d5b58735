package testbed

import (
	"encoding/json"
	"testing"
)

func TestFewerMembersThanReplicasIsUnderReplicated(t *testing.T) {
	f := func(members string, want bool) {
		t.Helper()
		var s Status
		if err := json.Unmarshal([]byte(`{"namespaces":[{"rf":1},{"rf":2}],"members":`+members+`}`), &s); err != nil {
			t.Fatal(err)
		}
		if got := s.isUnderReplicated(); got != want {
			t.Errorf("members %s: %v, want %v", members, got, want)
		}
	}
	f(`[{"node":"node1"}]`, true)
	f(`[{"node":"node1"},{"node":"node2"}]`, false)
}
