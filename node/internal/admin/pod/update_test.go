package pod

import (
	"encoding/json"
	"testing"
)

func TestAnUpdateGoesOnOnlyWhenAllPodsAreReadyAndReplaced(t *testing.T) {
	f := func(status string, want bool) {
		t.Helper()
		var s statefulSet
		text := `{"metadata": {"generation": 4}, "spec": {"replicas": 3, "updateStrategy": {"rollingUpdate": {"partition": 2}}}, "status": ` + status + `}`
		if err := json.Unmarshal([]byte(text), &s); err != nil {
			t.Fatal(err)
		}
		if got := s.isSettled(); got != want {
			t.Errorf("%s: settled = %v, want %v", status, got, want)
		}
	}
	f(`{"observedGeneration": 4, "readyReplicas": 3, "updatedReplicas": 1}`, true)
	f(`{"observedGeneration": 3, "readyReplicas": 3, "updatedReplicas": 1}`, false)
	f(`{"observedGeneration": 4, "readyReplicas": 2, "updatedReplicas": 1}`, false)
	f(`{"observedGeneration": 4, "readyReplicas": 3}`, false)
}
