package result

import "testing"

func TestDilatedResultsAreConvertedAboveTheFloor(t *testing.T) {
	s := Timescale{Dilation: 20, FloorUS: 100}
	if got := s.Rate(500); got != 10_000 {
		t.Errorf("Rate(500) = %v, want 10000", got)
	}
	for us, want := range map[float64]float64{60: 60, 4100: 300} {
		if got := *s.Latency(&us); got != want {
			t.Errorf("Latency(%v) = %v, want %v", us, got, want)
		}
	}
}

func TestDeviceReadsAreCountedInTheMeasuredPhaseOnly(t *testing.T) {
	s := &Summary{DurationSec: 2, Operations: map[string]Operation{"get": {OK: 2200, NotFound: 200}, "update": {OK: 9000}}}
	node := []DeviceSample{{TSec: 0, OverSec: 1, ReadsPerS: 1e6}, {TSec: 1, OverSec: 1, ReadsPerS: 400},
		{TSec: 1.5, OverSec: 0.5, ReadsPerS: 400}}
	if got := DeviceReadsPerGet(map[string][]DeviceSample{"node1": node, "node2": node}, s); got == nil || *got != 0.8 {
		t.Errorf("800 device reads/s for 1,000 gets/s: got %v, want 0.8", got)
	}
	if got := DeviceReadsPerGet(nil, s); got != nil {
		t.Errorf("without devices: got %v, want nil", *got)
	}
}
