package watchdog

import (
	"slices"
	"testing"
	"time"
)

// stall ticks a silent connection until it is closed. Each probe ends with result after probeTicks.
// It returns the ticks at which probes began, the last tick, and the last action.
func stall(b *Backoff, start time.Duration, probeTicks int, result ProbeState) (probes []int, end int, last Action) {
	m := Monitor{IntervalsBeforeProbe: NodeSilentIntervals}
	for tick := 1; ; tick++ {
		s := Sample{Now: start + time.Duration(tick)*TickInterval, Silent: true}
		if len(probes) > 0 && tick >= probes[len(probes)-1]+probeTicks {
			s.Probe = result
		}
		switch a := m.Tick(s, b); a {
		case Probe:
			probes = append(probes, tick)
		case Replace, Abandon:
			return probes, tick, a
		}
	}
}

func TestASlowProbeGivesTheConnectionMoreTime(t *testing.T) {
	for probeTicks, want := range map[int]int{1: 6, 5: 14} {
		probes, end, last := stall(new(Backoff), 0, probeTicks, Succeeded)
		if !slices.Equal(probes, []int{3}) || end != want || last != Replace {
			t.Errorf("probes of %d ticks: began at %v, action %d at %d; want [3], Replace at %d", probeTicks, probes, last, end, want)
		}
	}
}

func TestAConnectionLastsUntilTheLimitIfProbesFail(t *testing.T) {
	probes, end, last := stall(new(Backoff), 0, 10, Failed)
	if want := []int{3, 16, 29, 42, 55, 68, 81, 94}; !slices.Equal(probes, want) || end != 100 || last != Abandon {
		t.Errorf("probes began at %v, action %d at %d; want %v, Abandon at 100", probes, last, end, want)
	}
}

func TestPatienceDoublesUpToALimitAndRecovers(t *testing.T) {
	var b Backoff
	var got []int
	for _, start := range []time.Duration{0, 10, 20, 30, 40, 110} {
		probes, _, _ := stall(&b, start*time.Second, 1, Succeeded)
		got = append(got, probes...)
	}
	if want := []int{3, 6, 12, 24, 24, 3}; !slices.Equal(got, want) {
		t.Errorf("probes began at %v, want %v", got, want)
	}
}

func TestInputEndsAStallEvenAfterAProbeHasSucceeded(t *testing.T) {
	m, b := Monitor{IntervalsBeforeProbe: NodeSilentIntervals}, new(Backoff)
	for tick := 1; tick <= 50; tick++ {
		action := m.Tick(Sample{Silent: tick%6 != 0, Probe: Succeeded}, b)
		if action != Wait && tick != 3 {
			t.Fatalf("action %d at tick %d, want Wait", action, tick)
		}
		if m.Unreachable() != (tick == 3) {
			t.Errorf("Unreachable() = %v at tick %d", m.Unreachable(), tick)
		}
	}
}
