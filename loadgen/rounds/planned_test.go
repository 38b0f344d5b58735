package rounds

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/workloads/expect"
)

// runWithPlans measures memory and a file. The nth call for a plan gets plans[n], or the last one.
func runWithPlans(t *testing.T, budget time.Duration, plans ...[][]float64) (series []Series, calls int) {
	t.Helper()
	m := &machine{devices: []device{memory, file}, rng: rand.New(rand.NewPCG(1, 1))}
	series = []Series{{Name: "dram", InMemory: true, Cores: 1}, {Name: "file", Cores: 1}}
	cfg := Config{Budget: budget, LoadShares: []float64{0.1, 0.6, 0.9}, PlannedLoads: func([]Series) ([][]float64, error) {
		calls++
		return plans[min(calls, len(plans))-1], nil
	}}
	if err := Run(cfg, series, m.measure); err != nil {
		t.Fatal(err)
	}
	return series, calls
}

func TestEveryPlannedLoadIsMeasuredInEveryPeriod(t *testing.T) {
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 3))
		healthy := []float64{0.5 * memory.top * rng.Float64(), 0.5 * file.top * rng.Float64()}
		plan := [][]float64{{healthy[0], healthy[0] * (1 + rng.Float64()/2)}, {healthy[1], healthy[1] * (1 + rng.Float64()/2)}}
		series, _ := runWithPlans(t, 0, plan)

		for i, c := range Summarize(series, Limits{}, 0) {
			for _, load := range plan[i] {
				if p := c.PointAt(max(load, series[i].LightLoad)); p == nil || p.Slices < numPeriods {
					t.Errorf("seed %d: %s has the point %+v for the planned load %.0f", seed, c.Name, p, load)
				}
			}
			if want := max(healthy[i], series[i].LightLoad); !result.IsSameLoad(c.Summary.LoadPerCore, want) {
				t.Errorf("seed %d: %s quotes its latency at %.0f, want %.0f", seed, c.Name, c.Summary.LoadPerCore, want)
			}
		}
	}
}

func TestAPlanThatMovesIsMeasuredAgain(t *testing.T) {
	at := func(load float64) [][]float64 { return [][]float64{nil, {load}} }
	f := func(wantPlans int, wantLoad float64, plans ...[][]float64) {
		t.Helper()
		series, calls := runWithPlans(t, 0, plans...)
		expect.Equal(t, "plans", calls, wantPlans)
		expect.Equal(t, "quoted load", series[1].PlannedLoad, wantLoad)
		expect.Equal(t, "quoted load without a plan", series[0].PlannedLoad, 0)
		expect.Equal(t, "slices at that load", len(series[1].samplesAt(wantLoad)), numPeriods)
	}
	f(2, 3000, at(3000))
	f(2, 3000, at(3000), at(3100))
	f(3, 5000, at(3000), at(5000))
	f(maxPlans, 7000, at(3000), at(5000), at(7000), at(4000))
}

func TestThePlannedLoadsGetTheRestOfTheBudget(t *testing.T) {
	const budget = 300 * time.Second // of slices that take a second
	series, _ := runWithPlans(t, budget, [][]float64{{5000}, {5000}})
	spent := time.Duration(len(series[0].Samples)+len(series[1].Samples)) * time.Second
	if spent > budget || spent < budget-10*time.Second {
		t.Errorf("the slices took %v, want about %v", spent, budget)
	}
	if planned, light := len(series[0].samplesAt(5000)), len(series[0].samplesAt(series[0].LightLoad)); planned < 2*light {
		t.Errorf("%d slices at the planned load, and %d at the light one", planned, light)
	}
}

func TestCPUCostsInUnitsOfTheReferenceDoNotDependOnTheMachinesSpeed(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 4))
		level := math.Exp(rng.NormFloat64())
		speeds := map[int]float64{}
		series := runDrifting(t, rng, 0, func(round int) float64 {
			if speeds[round] == 0 {
				speeds[round] = level * math.Exp(0.3*rng.NormFloat64())
			}
			return speeds[round]
		})
		for i := range series[0].Samples {
			if s := &series[0].Samples[i]; s.Load == closedLoop {
				s.Reference = result.ReferenceTime{ComputeUS: 5 / speeds[s.Round], KernelUS: 10 / speeds[s.Round]}
			}
		}

		reference, samples := TypicalReference(series), TypicalSamples(series)
		cost := samples[slices.IndexFunc(samples, func(s TypicalSample) bool { return s.Load == closedLoop })].CPUUS
		if got := cost / reference.KernelUS; math.Abs(got/(trueCosts[0]/10)-1) > 0.02 || math.Abs(reference.KernelUS/reference.ComputeUS-2) > 1e-9 {
			t.Errorf("seed %d: a cost of %.3g with the reference %+v, want %g times its kernel time", seed, cost, reference, trueCosts[0]/10)
		}
	}
}

func TestSlowRoundsThatTheReferenceMissesDoNotRaiseTheCosts(t *testing.T) {
	speed := func(round int) float64 { return []float64{1, 0.5, 0.5}[round%3] }
	series := runDrifting(t, rand.New(rand.NewPCG(1, 4)), 0, speed)
	for i := range series[0].Samples {
		if s := &series[0].Samples[i]; s.Load == closedLoop {
			s.Reference = result.ReferenceTime{ComputeUS: 5, KernelUS: 10}
		}
	}

	samples := TypicalSamples(series)
	cost := samples[slices.IndexFunc(samples, func(s TypicalSample) bool { return s.Load == closedLoop })].CPUUS
	if got, want := cost/TypicalReference(series).KernelUS, trueCosts[0]/10; math.Abs(got/want-1) > 0.02 {
		t.Errorf("the cost is %.3g times the reference, want %.3g", got, want)
	}
}

func TestAStallInOnePeriodIsAnExcess(t *testing.T) {
	calm, stalled := Histogram{{US: 500, Count: 100}}, Histogram{{US: 500, Count: 90}, {US: 16_000, Count: 10}}
	once, twice := pooledEstimate([]Histogram{calm, stalled, calm}, 0.99), pooledEstimate([]Histogram{stalled, calm, stalled}, 0.99)
	expect.Equal(t, "one stall", [2]float64{once.Value, once.Excess}, [2]float64{16_000, 15_500})
	expect.Equal(t, "two stalls", [2]float64{twice.Value, twice.Excess}, [2]float64{16_000, 0})
	expect.Equal(t, "half of one stall", mapEstimate(once, func(v float64) float64 { return v / 2 }).Excess, 7750)
}

func TestAPlannedLoadIsRepeatedOnceIfItsInterferenceMayPass(t *testing.T) {
	f := func(limitedSlices, want int) {
		t.Helper()
		series := []Series{{InMemory: true, Cores: 1}}
		cfg := Config{PlannedLoads: func([]Series) ([][]float64, error) { return [][]float64{{5000}}, nil }}
		err := Run(cfg, series, func(_ int, step Step) (Sample, error) {
			s := Sample{OpsPerSec: 30_000, Elapsed: time.Second}
			if step.IsPlanned && len(series[0].samplesAt(5000)) < limitedSlices {
				s.LimitedBy = result.BySteal
			}
			return s, nil
		})
		if got := len(series[0].samplesAt(5000)); err != nil || got != want {
			t.Errorf("with %d limited slices, the load has %d, want %d; error %v", limitedSlices, got, want, err)
		}
	}
	f(2, numPeriods)
	f(3, 2*numPeriods)
	f(numPeriods, numPeriods)
}
