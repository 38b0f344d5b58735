package main

import (
	"math/rand/v2"
	"strings"
	"testing"
)

// sideWith returns a single-threaded server's side with one sample per rate.
func sideWith(name string, serverCores float64, rates ...float64) *side {
	s := &side{server: server{name: name, cores: 1}}
	for _, r := range rates {
		s.samples = append(s.samples, roundSample{rate: r, serverCores: serverCores, clientCores: 1})
	}
	return s
}

func TestALeadMustExceedTheNoise(t *testing.T) {
	f := func(a, b *side, wantRate, wantCPU string) {
		t.Helper()
		if faster, cheaper := comparisonCells(a, b); !strings.HasSuffix(faster, wantRate) || !strings.HasSuffix(cheaper, wantCPU) {
			t.Errorf("versus = %q, %q; want %q, %q", faster, cheaper, wantRate, wantCPU)
		}
	}
	steady := sideWith("b", 1, 100, 100, 100, 100, 100)
	f(sideWith("a", 1, 120, 110, 130, 120, 120), steady, "1.2 (1.1 to 1.3): a is faster", "a needs less")
	f(sideWith("a", 1, 80, 80, 90, 80, 70), steady, "b is faster", "b needs less")
	f(sideWith("a", 1, 150, 150, 99, 150, 150), steady, "no lead", "no lead")
	f(sideWith("a", 1, 101, 102, 103, 101, 102), steady, "no lead", "no lead")
	f(sideWith("a", 1, 200, 200), sideWith("b", 1, 100, 100), "no lead", "no lead")
	// The client leaves b half idle, so its lower rate proves nothing, and it needs less CPU.
	f(sideWith("a", 1, 120, 120, 120, 120, 120), sideWith("b", 0.5, 100, 100, 100, 100, 100), "no lead", "b needs less")
}

func TestEqualSidesRarelyShowALead(t *testing.T) {
	rng, leads := rand.New(rand.NewPCG(1, 2)), 0
	for range 1000 {
		var s series
		for range minRounds {
			s = append(s, (0.7+0.6*rng.Float64())/(0.7+0.6*rng.Float64()))
		}
		if s.significantSign() != 0 {
			leads++
		}
	}
	if leads > 80 {
		t.Errorf("%d leads in 1000 comparisons of equal sides, want about 1 in 16", leads)
	}
}

func TestTheTableMarksRatesThatTheClientLimits(t *testing.T) {
	var table strings.Builder
	printComparisonTable(&table, []*side{sideWith("a", 0.95, 1e5), sideWith("b", 0.6, 2e5)})
	rows := strings.Split(strings.TrimSpace(table.String()), "\n")
	if strings.Contains(rows[2], "†") || !strings.Contains(rows[3], "200,000 † | 3 ") {
		t.Errorf("want only b marked, with 3 µs per operation:\n%s\n%s", rows[2], rows[3])
	}
}

func TestVerdicts(t *testing.T) {
	f := func(values series, unanimous bool, want string) {
		t.Helper()
		r := result{values: values, relation: atMost, limit: 1.5, checkEveryRound: unanimous}
		if got := r.verdict(); got != want {
			t.Errorf("verdict of %+v = %q, want %q", r, got, want)
		}
	}
	f(series{1, 1.2, 1.5, 1, 1}, true, "met")
	f(series{2, 2, 1.6, 2, 2}, true, "not met")
	f(series{1, 1, 2, 1, 1}, true, "within the noise")
	f(series{1}, true, "too few rounds")
	f(nil, true, "not measured")
	f(series{1, 2, 1}, false, "met")
	f(series{1, 2.2}, false, "not met")
}
