package profile

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"headroom/workloads/expect"
)

// The drive's rate is 1 throughout, and the test machine loses a random part of each round.
func TestASlowMachineRarelyGivesAnUpperBound(t *testing.T) {
	const trials = 1000

	// Five random rounds of writes are in descending order once in 120 times.
	for op, maxFalse := range map[Op]int{Read: 0, Write: trials / 50} {
		rng, falseBounds := rand.New(rand.NewPCG(1, 123)), 0
		for range trials {
			e := Evidence{Sweep: []Step{{8, 1}, {16, 1}}}
			for range SteadyRounds {
				e.Rounds = append(e.Rounds, 1-0.7*rng.Float64())
			}
			if lower, upper := e.Reasons(op); lower == "" && upper != "" {
				falseBounds++
			}
		}
		if falseBounds > maxFalse {
			t.Errorf("%v: %d of %d rates are upper bounds below the truth, want at most %d", op, falseBounds, trials, maxFalse)
		}
	}
}

func TestOnlyWritesThatKeepFallingAreAnUpperBound(t *testing.T) {
	for _, op := range []Op{Read, Write} {
		e := Evidence{Sweep: []Step{{8, 1}, {16, 1}}, Rounds: []float64{5, 5, 3, 2, 2}}
		if lower, upper := e.Reasons(op); upper == "" || (lower == "") != (op == Write) {
			t.Errorf("%v: the reasons are %q for a lower bound, and %q for an upper bound", op, lower, upper)
		}
	}
}

func TestASteadyStateHasFiveRoundsWithLittleSpreadAndTrend(t *testing.T) {
	f := func(want bool, rounds ...float64) {
		t.Helper()
		e := Evidence{Rounds: rounds}
		expect.Equal(t, fmt.Sprint("steadiness of ", rounds), e.IsSteady(), want)
	}
	f(true, 500, 100, 100, 100, 100, 100)
	f(false, 100, 100, 100, 100)
	f(true, 100, 100, 81, 100, 100)  // a spread of 19.8 % of the mean
	f(false, 100, 100, 80, 100, 100) // 20.8 %
	f(true, 96, 98, 100, 102, 104)   // a trend of 8 %
	f(false, 94, 97, 100, 103, 106)  // 12 %
	f(false, 106, 103, 100, 97, 94)
}

func TestARateIsFlatIfEachDoublingOfTheDepthGainsATenthAtMost(t *testing.T) {
	f := func(want string, sweep ...Step) {
		t.Helper()
		e := Evidence{Sweep: sweep}
		expect.Equal(t, fmt.Sprint(sweep), e.WhyUnsaturated(), want)
	}
	f("only queue depth 8 was tried", Step{8, 100})
	f("", Step{8, 100}, Step{16, 109})
	f("the rate still rose from queue depth 8 to 16", Step{8, 100}, Step{16, 111})
	f("", Step{8, 100}, Step{32, 120})
	f("", Step{4, 100}, Step{8, 50}, Step{16, 100}) // a stall is no gain
}

func TestASavedProfileKeepsItsBoundsAndSaysHowToSettleThem(t *testing.T) {
	p, err := Load("nvme")
	if err != nil {
		t.Fatal(err)
	}
	p.SetBounds(ReadIOPS, &Evidence{Restraint: "busy", Inflation: "cached"})

	text := p.YAML()
	saved, err := Parse("saved.yaml", text)
	if err != nil {
		t.Fatal(err)
	}
	expect.DeepEqual(t, "bounds", []Bounds{saved.LowerBounds, saved.UpperBounds}, []Bounds{{ReadIOPS: "busy"}, {ReadIOPS: "cached"}})
	expect.Equal(t, "the file has the advice", strings.Contains(string(text), SettleAdvice), true)
}
