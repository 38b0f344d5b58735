package profile

import (
	"math/rand/v2"
	"testing"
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
