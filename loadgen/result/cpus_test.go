package result

import "testing"

func TestInterferenceNamesThePartOfTheRigThatLimitedARun(t *testing.T) {
	f := func(loop string, lagUS float64, use *CPUUse, want Interference) {
		t.Helper()
		s := &Summary{Loop: loop, All: Operation{Response: Percentiles{P99: new(200 + lagUS)}, Service: Percentiles{P99: new(200.0)}},
			Generator: Generator{CPUPct: 390, GOMAXPROCS: 4}}
		if got := InterferenceOf(s, use); got != want {
			t.Errorf("%s loop, lag %g us, %+v: got %q, want %q", loop, lagUS, use, got, want)
		}
	}
	busy, half := CPUShares{Own: 0.97}, CPUShares{Own: 0.5, Others: 0.04, Steal: 0.05}
	f("closed", 0, &CPUUse{Nodes: busy, Generator: half}, "")
	f("closed", 0, &CPUUse{Nodes: busy, Generator: busy}, "")
	f("closed", 0, &CPUUse{Nodes: half, Generator: half}, "") // the device is the limit
	f("closed", 0, &CPUUse{Nodes: half, Generator: busy}, ByGenerator)
	f("closed", 0, &CPUUse{Nodes: CPUShares{Own: 0.5, Others: 0.5}, Generator: half}, ByOtherProcess)
	f("closed", 0, &CPUUse{Nodes: busy, Generator: CPUShares{Own: 0.5, Steal: 0.2}}, BySteal)
	f("closed", 0, &CPUUse{Shared: true, Nodes: half, Generator: half}, BySharedCPU)
	f("closed", 0, nil, ByGenerator)
	f("open", 150, &CPUUse{Nodes: half, Generator: half}, "")
	f("open", 1800, &CPUUse{Nodes: half, Generator: half}, ByGenerator)
}
