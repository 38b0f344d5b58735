package experiment

import (
	"slices"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
)

func TestCPUSamplesThatBeginBeforeTheMeasuredPhaseAreIgnored(t *testing.T) {
	zero := time.Unix(1e9, 0)
	f := func(d time.Duration, want ...float64) {
		t.Helper()
		r := &recorder{}
		for _, s := range []struct{ at, since, pct float64 }{{3, -17, 180}, {12, -1, 90}, {22, 9, 2}, {25.5, 9, 4}} {
			sample := testbed.Sample{At: zero.Add(time.Duration(s.at * 1e9)), CPUSince: zero.Add(time.Duration(s.since * 1e9)),
				Node: "a", NodeSample: result.UnknownSample()}
			sample.CPUPct, sample.CPUBusyPct = s.pct, new(s.pct/2)
			r.OnSample(sample)
		}
		var got []float64
		dropOutOfPhaseCPU(r.samples, zero, d)
		for _, s := range r.samples {
			if s.CPUBusyPct != nil {
				got = append(got, *s.CPUBusyPct)
			}
		}
		if !slices.Equal(got, want) || r.samples[0].CPUPct >= 0 {
			t.Errorf("after %v: CPU utilization %v, want %v; the first sample has %g %%", d, got, want, r.samples[0].CPUPct)
		}
	}
	f(5 * time.Second)
	f(25*time.Second, 1)
	f(30*time.Second, 1, 2)
}
