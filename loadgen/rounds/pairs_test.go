package rounds

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/workloads/expect"
)

// comparePairs compares synthetic servers, whose slices take 160 ms and vary by 12 % around a speed that drifts by a
// third. change modifies each sample of the candidate.
func comparePairs(t *testing.T, seed uint64, cfg PairConfig, change func(*Sample)) ([]result.Change, int) {
	t.Helper()
	rng, drift := rand.New(rand.NewPCG(seed, 3)), 0.0
	var series [2]Series
	list, err := RunPairs(cfg, &series, func(i int, step Step) (Sample, error) {
		drift = 0.99*drift + 0.04*rng.NormFloat64()
		speed := math.Exp(drift + 0.12*rng.NormFloat64())
		s := Sample{Step: step, Elapsed: 160 * time.Millisecond, OpsPerSec: 50e3 * speed, Operations: 5000,
			All: Percentiles{P50US: new(500 / speed), P99US: new(2000 / speed * math.Exp(0.4*rng.NormFloat64()))}}
		if i == 1 {
			change(&s)
		}
		tail := *cmp.Or(s.All.P99US, new(infiniteUS))
		s.All.Histogram = Pool(s.All.Histogram, Histogram{{US: *s.All.P50US, Count: 4940}, {US: tail, Count: 60}})
		s.ByOp = map[string]Sample{"get": s}
		return s, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return list, len(series[1].Samples)
}

func TestTheGateDecidesNineTimesInTenDespiteDrift(t *testing.T) {
	testmark.Slow(t)
	runs := 100
	if !testmark.IsExhaustive {
		runs = 20
	}
	f := func(name string, metrics []string, want result.Decision, change func(*Sample)) {
		t.Helper()
		cfg, right := PairConfig{Gate: result.Gate{Threshold: 0.05, Metrics: metrics}, Budget: 100 * time.Second}, 0
		for seed := range uint64(runs) {
			if list, _ := comparePairs(t, seed, cfg, change); result.WorstDecision(list) == want {
				right++
			}
		}
		if 10*right < 9*runs {
			t.Errorf("%s: %s in %d of %d comparisons", name, want, right, runs)
		}
	}
	f("unchanged", nil, result.GatePass, func(*Sample) {})
	f("less throughput", nil, result.GateFail, func(s *Sample) { s.OpsPerSec *= 0.85 })
	f("more throughput", nil, result.GatePass, func(s *Sample) { s.OpsPerSec *= 1.15 })
	f("a higher p50", nil, result.GateFail, func(s *Sample) { *s.All.P50US *= 1.15 })
	f("a higher p50 that is not gated", []string{result.GateThroughput}, result.GatePass, func(s *Sample) { *s.All.P50US *= 1.15 })
	f("a p99 within its noise", nil, result.GatePass, func(s *Sample) { *s.All.P99US *= 1.3 })
	f("a p99 beyond its noise", nil, result.GateFail, func(s *Sample) { *s.All.P99US *= 3 })
	stall := func(s *Sample) { // one in twenty slices has 200 ms in which each of 25 clients waits for one response
		if int(s.OpsPerSec)%20 == 0 {
			s.All.Histogram = Histogram{{US: 200e3, Count: 25}}
		}
	}
	f("stalls", nil, result.GateFail, stall)
	stallIn := func(us float64, rounds ...int) func(*Sample) {
		return func(s *Sample) {
			if slices.Contains(rounds, s.Round) {
				s.All.Histogram = Histogram{{US: us, Count: 25}}
			}
		}
	}
	f("one stall", nil, result.GatePass, stallIn(800e3, 30))
	f("a stall that recurs after a minute", nil, result.GateUndecided, stallIn(300e3, 30, 220))
	f("three short stalls", nil, result.GatePass, stallIn(25e3, 10, 50, 70))
	f("a higher p99.9", nil, result.GateFail, func(s *Sample) { s.All.Histogram = Histogram{{US: 20e3, Count: 1}} })
	f("pauses of the generator", nil, result.GatePass, func(s *Sample) {
		stall(s)
		s.GeneratorPaused = s.All.Histogram != nil
	})
	f("a generator that is always paused", nil, result.GateUndecided, func(s *Sample) { s.GeneratorPaused = true })
	f("an infinite p99", nil, result.GateFail, func(s *Sample) { s.All.P99US = nil })
	f("one error in each slice", nil, result.GateFail, func(s *Sample) { s.Failures = 1 })
	f("a change at the threshold", nil, result.GateUndecided, func(s *Sample) { s.OpsPerSec /= 1.05 })
}

func TestPairsEndAtADecisionOrWithTheBudget(t *testing.T) {
	f := func(budget time.Duration, factor float64, want int) {
		t.Helper()
		cfg := PairConfig{Gate: result.Gate{Threshold: 0.05}, Budget: budget}
		_, pairs := comparePairs(t, 1, cfg, func(s *Sample) { s.OpsPerSec *= factor })
		expect.DeepEqual(t, fmt.Sprint("pairs in ", budget), pairs, want)
	}
	f(time.Hour, 0.5, 40)
	f(time.Hour, 2, 109) // a pass takes 35 s
	f(0, 0.5, 5)
	f(32*time.Second, 1/1.05, 99) // the first pair is a warm-up

	var order []int
	broken := errors.New("broken")
	_, err := RunPairs(PairConfig{}, new([2]Series), func(i int, _ Step) (Sample, error) {
		order = append(order, i)
		return Sample{}, map[int]error{6: broken}[len(order)]
	})
	expect.DeepEqual(t, "slices until the error", []any{order, errors.Is(err, broken)}, []any{[]int{0, 1, 1, 0, 0, 1}, true})
}

func TestTheIntervalOfAChangeIsThatOfAWinsorizedMean(t *testing.T) {
	var series [2]Series
	for _, ratio := range []float64{0.001, 1, 2, 4, 1000} { // winsorized, the logarithms to base 2 are 0, 0, 1, 2 and 2
		series[0].Samples = append(series[0].Samples, Sample{OpsPerSec: 1e4})
		series[1].Samples = append(series[1].Samples, Sample{OpsPerSec: 1e4 * ratio})
	}
	got, noise := changeOf(&series, func(s *Sample) float64 { return s.OpsPerSec })
	sd := math.Ln2 / 0.6
	factor := math.Exp(0.99 * math.Sqrt(2/(1-0.99*0.99)) * sd / math.Sqrt(5)) // Student's t with 2 degrees of freedom
	expect.DeepEqual(t, "change", []any{got, noise},
		[]any{result.Change{Baseline: 1e4, Candidate: 2e4, Change: 1, Low: 2/factor - 1, High: 2*factor - 1},
			math.Expm1(sd / math.Sqrt2)})
}

func TestARareOperationThatIsSlowerFailsTheGate(t *testing.T) {
	part := func(p50 float64) Sample {
		return Sample{Operations: 50, All: Percentiles{P50US: &p50, P99US: &p50, Histogram: Histogram{{US: p50, Count: 50}}}}
	}
	var series [2]Series
	for i, writeUS := range []float64{500, 2000} {
		for round := range 20 {
			s := part(500)
			s.Round, s.OpsPerSec = round+1, 1000
			s.ByOp = map[string]Sample{"get": part(500), "put": part(writeUS)}
			series[i].Samples = append(series[i].Samples, s)
		}
	}

	var failed []string
	for _, c := range evaluatePairs(PairConfig{Gate: result.Gate{Threshold: 0.05}}, &series) {
		if c.Decision == result.GateFail && c.Metric == result.GateP50 {
			failed = append(failed, c.Name())
		}
	}
	expect.DeepEqual(t, "failed medians", failed, []string{"put p50"})
}

// slicesWithSlowOps returns 20 slices with n operations in all. They take about 100 ms, every 30th 300 ms, and a random
// share of them slowUS.
func slicesWithSlowOps(rng *rand.Rand, n int, share, slowUS float64) (s Series) {
	for round := range 20 {
		var bins Histogram
		for i := range n / 20 {
			us := 100e3
			if rng.Float64() < share {
				us = slowUS
			} else if i%30 == 0 {
				us = 300e3
			}
			bins = append(bins, Bin{US: us * (1 + 0.01*rng.Float64()), Count: 1})
		}
		x := Sample{Step: Step{Round: round + 1, Load: 200}, Elapsed: time.Second, OpsPerSec: 200, Operations: int64(len(bins)),
			All: Percentiles{P50US: new(100e3), Histogram: Pool(bins)}}
		x.ByOp = map[string]Sample{"get": x}
		s.Samples = append(s.Samples, x)
	}
	return s
}

func TestAMuchHigherP999NeverPasses(t *testing.T) {
	testmark.Slow(t)
	cfg := PairConfig{Gate: result.Gate{Threshold: 0.25}}
	decide := func(seed uint64, n int, share, baselineUS float64) result.Decision {
		rng := rand.New(rand.NewPCG(seed, uint64(n)))
		series := [2]Series{slicesWithSlowOps(rng, n, share, baselineUS), slicesWithSlowOps(rng, n, share, 1500e3)}
		return result.WorstDecision(evaluatePairs(cfg, &series))
	}

	// A p99.9 has an interval from 6,629 operations. Each case has about 16 slow ones.
	for _, n := range []int{2000, 3000, 5000, 7000} {
		share, equalPassed := 16/float64(n), 0
		for seed := range uint64(10) {
			if decide(seed, n, share, 100e3) == result.GatePass {
				t.Errorf("seed %d: a p99.9 of five times the baseline's passed with %d operations", seed, n)
			}
			if decide(seed, n, share, 1500e3) == result.GatePass {
				equalPassed++
			}
		}
		if n > 2000 && equalPassed < 9 { // with fewer operations, chance puts the slow ones into the p99
			t.Errorf("equal targets passed %d of 10 times with %d operations", equalPassed, n)
		}
	}
	expect.Equal(t, "with 20,000 operations", decide(1, 20_000, 0.005, 100e3), result.GateFail)
}
