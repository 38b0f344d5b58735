package result

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

// The texts are those of stored run folders, so they must not be changed with the code.
func TestMissingStatisticsAreRecognizedByTheirStoredTexts(t *testing.T) {
	f := func(what string, got, want any) {
		t.Helper()
		if !cmp.Equal(got, want) {
			t.Errorf("%s = %v, want %v", what, got, want)
		}
	}
	silent := Server{NotMeasured: []string{"all statistics: timeout"}}
	noSpeed := Server{NotMeasured: []string{"CPU: unknown", "network utilization: the link speed is unknown"}}
	f("Silent", []bool{silent.HasNoStatistics(), noSpeed.HasNoStatistics()}, []bool{true, false})
	f("LinkSpeedUnknown", []bool{silent.LinkSpeedUnknown(), noSpeed.LinkSpeedUnknown()}, []bool{false, true})
}
