package rounds

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/workloads/expect"
)

// roundsPerRun is the usual number of rounds of a quick run.
const roundsPerRun = 40

// wander is a first-order autoregressive process, which keeps its value for about memory rounds.
type wander struct{ sd, memory, value float64 }

func (w *wander) next(rng *rand.Rand) float64 {
	kept := math.Exp(-1 / w.memory)
	w.value = kept*w.value + w.sd*math.Sqrt(1-kept*kept)*rng.NormFloat64()
	return w.value
}

// driftingMachine has a speed that all series share, and a second one that only its device has.
type driftingMachine struct {
	rng           *rand.Rand
	noise         float64 // the standard deviation of the logarithm of one slice
	speed, device wander
}

// run returns the rounds of memory and of flash. The machine drifts on for as long again before the next run, and each
// start of the nodes has a speed of its own.
func (m *driftingMachine) run() []Series {
	const restartSD = 0.025
	series := []Series{{Name: "dram", InMemory: true, Cores: 1, LightLoad: 1000}, {Name: "file", Cores: 1, LightLoad: 1000}}
	starts := []float64{restartSD * m.rng.NormFloat64(), restartSD * m.rng.NormFloat64()}

	for round := range 2 * roundsPerRun {
		shared := m.speed.next(m.rng)
		for i, logSpeed := range []float64{shared, shared + m.device.next(m.rng) - 0.4} {
			add := func(load float64) {
				speed := math.Exp(logSpeed + starts[i] + m.noise*m.rng.NormFloat64())
				p99 := 900 / speed * math.Exp(4*m.noise*m.rng.NormFloat64())
				s := sampleAt(load, 40e3*speed, 25/speed, [4]float64{150 / speed, p99, p99, p99})
				s.Round, s.NodeUtilization = round+1, 1
				series[i].Samples = append(series[i].Samples, s)
			}
			if round < roundsPerRun {
				add(closedLoop)
			}
			if round < roundsPerRun && round%roundsPerRotation == 0 {
				add(1000)
			}
		}
	}
	return series
}

// mainResults returns the results for flash by name.
func mainResults(series []Series) map[string]*result.Estimate {
	s := Summarize(series, Limits{}, 0)[1].Summary
	return map[string]*result.Estimate{"rate": &s.OpsPerSecPerCore, "CPU": s.CPUUS, "p50": s.P50US, "p99": s.P99US, "ratio": &s.Relative.Ratio}
}

func TestAnIntervalCoversASecondRunNineteenTimesInTwenty(t *testing.T) {
	testmark.Slow(t)
	const pairs = 200
	for _, memory := range []float64{0.1, 4, roundsPerRun / 4, roundsPerRun} {
		inside := map[string]float64{}
		for seed := range uint64(pairs) {
			rng := rand.New(rand.NewPCG(seed, 8))
			m := driftingMachine{rng: rng, noise: 0.02 + 0.1*rng.Float64(),
				speed: wander{sd: 0.2 * rng.Float64(), memory: memory}, device: wander{sd: 0.08 * rng.Float64(), memory: memory}}
			m.speed.value = m.speed.sd * rng.NormFloat64()

			first, second := mainResults(m.run()), mainResults(m.run())
			for _, name := range []string{"rate", "CPU", "ratio"} {
				inside[name] += covers(*first[name], second[name].Value)
			}
		}

		t.Logf("correlated for %g rounds: of %d, %v", memory, pairs, inside)
		for name, n := range inside {
			if share := n / pairs; share < 0.92 { // 0.95, less two standard errors of 200 trials
				t.Errorf("correlated for %g rounds: the %s of a second run lies in %.2f of the intervals", memory, name, share)
			}
		}
	}
}

// openLoads are the loads of openLoops, whose maximum throughput is 40,000 operations/s.
var openLoads = []float64{1000, 12e3, 20e3, 28e3, 36e3}

// openLoops returns the points of openLoads, each from the given number of slices.
func openLoops(numSlices int, p99At func(load float64, slice int) float64) []result.CurvePoint {
	series := Series{Name: "dram", InMemory: true, Cores: 1, LightLoad: openLoads[0]}
	for i := range numSlices {
		for _, load := range append([]float64{closedLoop}, openLoads...) {
			p99 := p99At(load, i)
			s := sampleAt(load, 40e3, 25, [4]float64{100, p99, p99, p99})
			s.Round, s.NodeUtilization = i+1, 1
			series.Samples = append(series.Samples, s)
		}
	}
	return slices.DeleteFunc(Summarize([]Series{series}, Limits{}, 0)[0].Points, func(p result.CurvePoint) bool { return p.ClosedLoop })
}

func TestErraticLoadsNearTheMaximumLeaveTheOtherIntervalsNarrow(t *testing.T) {
	const steadyLoads = 3
	rng := rand.New(rand.NewPCG(1, 13))
	for range 20 {
		points := openLoops(minSlices, func(load float64, _ int) float64 {
			if load > openLoads[steadyLoads-1] {
				return 2000 + 50e3*rng.Float64()
			}
			return (400 + load/100) * (1 + 0.02*rng.Float64())
		})

		for i, p := range points {
			switch e := p.P99; {
			case i < steadyLoads && e.High/e.Low > 1.5:
				t.Errorf("the steady load %g has the p99 %+v, want a narrow interval", openLoads[i], *e)
			case i >= steadyLoads && e.Low < 1000:
				t.Errorf("the erratic load %g has the p99 %+v, want it clearly above that of the steady loads", openLoads[i], *e)
			}
		}
	}
}

func TestNoLoadWidensTheIntervalOfAnother(t *testing.T) {
	steady := openLoops(minSlices, func(float64, int) float64 { return 5000 })[0]
	mixed := openLoops(minSlices, func(load float64, slice int) float64 {
		if load > openLoads[0] {
			return []float64{900, 5000, 80_000}[slice]
		}
		return 5000
	})[0]
	expect.DeepEqual(t, "the lightest load", mixed, steady)
}

func TestASteadyMachineGivesAPreciseCPUTime(t *testing.T) {
	m := driftingMachine{rng: rand.New(rand.NewPCG(1, 14)), noise: 0.03, speed: wander{memory: 1}, device: wander{memory: 1}}
	for range 20 {
		if spread := mainResults(m.run())["CPU"].Spread(); spread > 1.25 {
			t.Errorf("the CPU time has a spread of %.2f, want at most 1.25", spread)
		}
	}
}

func TestTheMachinesDriftDoesNotWidenARatio(t *testing.T) {
	m := driftingMachine{rng: rand.New(rand.NewPCG(1, 9)), noise: 0.03, speed: wander{sd: 0.3, memory: 10}, device: wander{memory: 1}}
	for range 20 {
		e := mainResults(m.run())
		if ratio, rate := e["ratio"].Spread(), e["rate"].Spread(); ratio > 1.25 || rate < ratio {
			t.Errorf("the ratio has a spread of %.2f and the rate one of %.2f, want a narrow ratio", ratio, rate)
		}
	}
}

func TestADisturbedSliceLeavesAResultUnchangedOrMakesItABound(t *testing.T) {
	testmark.Slow(t)
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 10))
		m := driftingMachine{rng: rng, speed: wander{memory: 1}, device: wander{memory: 1}}
		series := m.run()
		calm := Summarize(series, Limits{}, 0)[1].Summary

		share := rng.Float64()
		for i, s := range series[1].Samples {
			if rng.Float64() < share {
				slow := sampleAt(s.Load, s.OpsPerSec/3, s.CPUUS, [4]float64{5000, 40e3, 40e3, 40e3})
				slow.Round, slow.NodeUtilization, slow.LimitedBy = s.Round, 1, result.ByOtherProcess
				series[1].Samples[i] = slow
			}
		}

		got := Summarize(series, Limits{}, 0)[1].Summary
		for _, pair := range [][2]*result.Estimate{
			{&got.OpsPerSecPerCore, &calm.OpsPerSecPerCore}, {got.P99US, calm.P99US}, {&got.Relative.Ratio, &calm.Relative.Ratio},
		} {
			if pair[0].LimitedBy == "" && math.Abs(pair[0].Value/pair[1].Value-1) > 1e-6 {
				t.Errorf("seed %d: %+v is no bound, but the undisturbed value is %g", seed, pair[0], pair[1].Value)
			}
		}
	}
}

func TestStealTimeThatOnlyOpenLoopsShowMakesTheRatesBounds(t *testing.T) {
	f := func(disturbed int, want result.Interference) {
		t.Helper()
		m := driftingMachine{rng: rand.New(rand.NewPCG(1, 11)), speed: wander{memory: 1}, device: wander{memory: 1}}
		series := m.run()
		for i, s := range series[disturbed].Samples {
			if s.Load > 0 {
				series[disturbed].Samples[i].LimitedBy = result.BySteal
			}
		}
		s := Summarize(series, Limits{}, 0)[1].Summary
		expect.DeepEqual(t, fmt.Sprint("the limit of the rate, and whether a ratio is missing, in case ", disturbed),
			[]any{s.OpsPerSecPerCore.LimitedBy, s.Relative == nil}, []any{want, want != ""})
	}
	f(0, result.BySteal)
	f(1, "") // a virtual disk causes steal time itself
}
