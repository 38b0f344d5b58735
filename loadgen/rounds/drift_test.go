package rounds

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
	"headroom/workloads/expect"
	"headroom/workloads/numeric"
)

// The CPU times of memory, flash, a disk that limits its load to diskRate, and six probes, at a speed of 1.
var trueCosts = []float64{20, 34, 30, 2, 3, 5, 8, 13, 21}

const diskRate = 6000

// runDrifting measures about 27 rounds. speedAt is called once for each slice, and noise is that of a slice's logarithm.
func runDrifting(t *testing.T, rng *rand.Rand, noise float64, speedAt func(round int) float64) []Series {
	t.Helper()
	series := make([]Series, len(trueCosts))
	for i := range series {
		series[i] = Series{Name: fmt.Sprint(i), Cores: 1, Role: map[bool]Role{true: RoleProbe}[i > 2]}
	}
	cfg := Config{Budget: 280 * time.Second, LoadShares: []float64{0.1, 0.3, 0.5, 0.7, 0.9}}
	err := Run(cfg, series, func(i int, step Step) (Sample, error) {
		s := Sample{Dir: "kept", Elapsed: time.Second, CPUUS: trueCosts[i] / speedAt(step.Round) * math.Exp(noise*rng.NormFloat64())}
		s.OpsPerSec = 1e6 / s.CPUUS
		if i == 2 {
			s.OpsPerSec = diskRate
		}
		if step.Load > 0 {
			s.OpsPerSec = step.Load
		}
		s.NodeUtilization = s.OpsPerSec * s.CPUUS / 1e6
		return s, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return series
}

func covers(e result.Estimate, v float64) float64 {
	if e.Low <= v && v <= e.High {
		return 1
	}
	return 0
}

func TestARateFromASlowRoundIsRaisedToTheTypicalSpeed(t *testing.T) {
	c := &Series{Cores: 1, Samples: []Sample{{Step: Step{Round: 1}, OpsPerSec: 500, NodeUtilization: 1}}}
	halfSpeed := drift{1: {{series: &Series{}, value: 2}}}
	expect.Equal(t, "rate", math.Round(halfSpeed.ratePerCore(c, c.Samples).Value), 1000)
}

func TestAllLoadsAreGivenAtOneSpeed(t *testing.T) {
	// Each probe runs in every third round, so it sees only one of these speeds.
	series := runDrifting(t, rand.New(rand.NewPCG(1, 4)), 0, func(round int) float64 { return []float64{1, 0.5, 2}[round%3] })
	near := func(name string, got, want float64) {
		t.Helper()
		if !(math.Abs(got/want-1) < 0.01) {
			t.Fatalf("%s is %.4g, want %.4g", name, got, want)
		}
	}
	typical := TypicalSamples(series)
	for i, c := range series {
		for _, s := range typical[:len(c.loads())] {
			near("the CPU time of series "+c.Name, s.CPUUS, trueCosts[i])
		}
		typical = typical[len(c.loads()):]
	}

	curves := Summarize(series, Limits{}, 0)
	near("the low speed", curves[0].Summary.MachineSpeed.P10, 0.5)
	near("the high speed", curves[0].Summary.MachineSpeed.P90, 2)
	for i, want := range []float64{1e6 / 20, 1e6 / 34.0, diskRate} {
		near("the rate", curves[i].Summary.OpsPerSecPerCore.Value, want)
	}
}

func TestTheCurveFollowsAMachineThatChangesItsSpeed(t *testing.T) {
	for _, later := range []float64{0.5, 2} {
		series := runDrifting(t, rand.New(rand.NewPCG(1, 5)), 0, func(round int) float64 {
			return map[bool]float64{false: 1, true: later}[round > 2]
		})
		for _, s := range series[0].Samples {
			if s.Share > 0 && s.Round > 3 {
				expect.DeepEqual(t, "offered and reported load", []float64{s.OpsPerSec, s.Load}, []float64{s.Share * later * 50e3, s.OpsPerSec})
			}
		}
		for _, c := range Summarize(series, Limits{}, 0) {
			expect.DeepEqual(t, "points and the highest load", []any{len(c.Points), c.Points[4].OpsPerSec / c.Points[5].OpsPerSec}, []any{6, 0.9})
		}
	}
}

func TestTheConcurrencyRisesUntilSaturation(t *testing.T) {
	// A request takes 1 ms. Batching lets the throughput rise further after the CPU is busy.
	f := func(deviceLimit, cpuLimit float64, inFlight int, rate float64, by result.Interference) {
		t.Helper()
		series := []Series{{Cores: 1, InFlight: 4}}
		err := Run(Config{MaxInFlight: 256}, series, func(_ int, step Step) (Sample, error) {
			rate := min(1000*float64(step.InFlight), deviceLimit)
			return Sample{OpsPerSec: rate, NodeUtilization: min(rate/cpuLimit, 1)}, nil
		})
		s := Summarize(series, Limits{}, 0)[0].Summary
		expect.DeepEqual(t, "maximum", []any{err, s.InFlight, s.OpsPerSecPerCore.Value, s.OpsPerSecPerCore.LimitedBy},
			[]any{nil, inFlight, rate, by})
	}
	f(3000, 1e9, 4, 3000, "")
	f(30e3, 1e9, 32, 30e3, "")
	f(1e9, 16e3, 16, 16e3, "")
	f(1e9, 256e3, 256, 256e3, "")
	f(1e9, 1e9, 256, 256e3, result.ByConcurrency)

	series := []Series{{Cores: 1, InFlight: 4}}
	stepsOf(t, Config{}, series, func(s *Sample) { s.NodeUtilization = map[bool]float64{true: 1, false: 0.3}[s.Round == 0] })
	expect.DeepEqual(t, "after a disturbed pilot", series[0].summarizeLoad(0, nil).limitedBy, result.ByConcurrency)
}

func TestAllDeviceTypesGetTheSameClient(t *testing.T) {
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 7))
		series := slices.Repeat([]Series{{Cores: 1, InFlight: 4}}, 3)
		needed := []int{4 << rng.IntN(5), 4 << rng.IntN(5), 4 << rng.IntN(5)}
		used := map[int]bool{}
		err := Run(Config{MaxInFlight: 256, Budget: time.Minute}, series, func(i int, step Step) (Sample, error) {
			if step.Round > 0 {
				used[step.InFlight] = true
			}
			disturbance := 1 - 0.4*rng.Float64()
			return Sample{OpsPerSec: 1000 * float64(step.InFlight) * disturbance, Elapsed: time.Second,
				NodeUtilization: min(float64(step.InFlight)/float64(needed[i]), 1) * disturbance}, nil
		})
		expect.DeepEqual(t, "error", err, nil)
		expect.DeepEqual(t, fmt.Sprint("concurrencies with seed ", seed), used, map[int]bool{max(series[0].InFlight, slices.Max(needed)): true})
	}
}

func TestABusyDeviceNeedsNoMoreConnections(t *testing.T) {
	series := []Series{{Cores: 1, InFlight: 4}}
	stepsOf(t, Config{MaxInFlight: 256}, series, func(s *Sample) {
		s.IsDeviceBusy = true
		if s.InFlight > 4 {
			t.Errorf("a slice had %d requests in flight", s.InFlight)
		}
	})
	expect.DeepEqual(t, "limited by", series[0].summarizeLoad(0, nil).limitedBy, result.Interference(""))
}

func TestTwoBoundsHaveNoRatio(t *testing.T) {
	series := []Series{{Cores: 1}, {Cores: 1}}
	stepsOf(t, Config{}, series, func(s *Sample) { s.LimitedBy = result.ByGenerator })
	if r := Summarize(series, Limits{}, 0)[1].Summary.Relative; r != nil {
		t.Errorf("the ratio is %+v, want none", r.Ratio)
	}
}

func TestARareStallOfTheServerIsInTheP99(t *testing.T) {
	f := func(stalled Sample, want float64, by result.Interference) {
		t.Helper()
		stalled.All.Histogram = Histogram{{100, 70}, {150e3, 30}}
		c := Series{Cores: 1, Samples: []Sample{stalled}}
		for range 9 {
			c.Samples = append(c.Samples, Sample{All: timesOf(100, 400)})
		}
		got := c.summarizeLoad(0, nil).all.P99
		expect.DeepEqual(t, "p99 and its limit", []any{got.Value, got.LimitedBy}, []any{want, by})
		expect.DeepEqual(t, "the interval includes the slices without a stall", got.Low <= 400, true)
		expect.DeepEqual(t, "the interval ends near the slowest slice", want <= got.High && got.High < 1.2*want, true)
	}
	f(Sample{}, 150e3, "")
	f(Sample{LimitedBy: result.ByGenerator}, 400, "")
	f(Sample{LimitedBy: result.ByGenerator, Failures: 1}, 150e3, result.ByGenerator)
}

func TestATailStaysNearTheTimesThatTheServerTook(t *testing.T) {
	c := Series{Cores: 1}
	for _, us := range []float64{400, 2000, 9000} {
		c.Samples = append(c.Samples, Sample{All: timesOf(100, us)}, Sample{All: timesOf(100, 150e3), LimitedBy: result.ByGenerator})
	}
	if got := c.summarizeLoad(0, nil).all.P99; got.Low != 400 || got.Value != 9000 || got.High != 9000 {
		t.Errorf("p99 = %+v, want 9000, from 400 to 9000", got)
	}
}

// The interval of a latency makes no claim about a second run, but about the machine while it was measured.
func TestTheIntervalOfATailContainsThatOfTheTypicalPeriod(t *testing.T) {
	const runs, opsPerSlice = 300, 200
	for _, stallShare := range []float64{0, 0.05, 0.3} {
		rng := rand.New(rand.NewPCG(1, 6))
		var intervals []*result.Estimate
		var ofPeriods []float64
		for range runs {
			list := make([]Histogram, numPeriods)
			for i := range list {
				speed := math.Exp(0.2 * rng.NormFloat64())
				for range opsPerSlice {
					list[i] = append(list[i], Bin{200 * rng.ExpFloat64() / speed, 1})
				}
				for us := 20e3 * rng.ExpFloat64(); stallShare > 0 && us > 0 && rng.Float64() < stallShare; us -= 3000 {
					list[i] = append(list[i], Bin{us, 1})
				}
				list[i] = Pool(list[i])
				ofPeriods = append(ofPeriods, list[i].Quantile(0.99))
			}
			intervals = append(intervals, pooledEstimate(list, 0.99))
		}

		typical, inside := numeric.Median(ofPeriods), 0.0
		for _, e := range intervals {
			inside += covers(*e, typical) / runs
		}
		if inside < 0.91 { // 15 in 16, less two standard errors
			t.Errorf("stalls in %v of the slices: %.3f of the intervals contain the typical p99", stallShare, inside)
		}
	}
}

func TestARatioCoversOtherRunsOnAMachineWithTwoSpeeds(t *testing.T) {
	testmark.Slow(t)
	rng, speed := rand.New(rand.NewPCG(1, 3)), 1.0
	ratio := func() result.Estimate {
		return Summarize(runDrifting(t, rng, 0.1, func(int) float64 {
			if rng.Float64() < 0.02 {
				speed = 2 / speed
			}
			return speed
		}), Limits{}, 0)[1].Summary.Relative.Ratio
	}

	var truth, others, spreads []float64
	for range 75 {
		e := ratio()
		truth = append(truth, covers(e, trueCosts[0]/trueCosts[1]))
		others = append(others, covers(e, ratio().Value))
		spreads = append(spreads, e.Spread())
	}
	t.Logf("%.2f of the intervals cover the truth, and %.2f another run; the median spread is %.2f",
		numeric.Mean(truth), numeric.Mean(others), numeric.Median(spreads))
	if min(numeric.Mean(truth), numeric.Mean(others)) < 0.95 || numeric.Median(spreads) > 1.3 {
		t.Error("want at least 0.95, and a spread of at most 1.3")
	}
}

// A node that waits for its device for a part of each operation follows the machine's speed in part.
func TestTheIntervalOfARatioOmitsOnlyTheDriftThatBothRatesShare(t *testing.T) {
	testmark.Slow(t)
	rng, logSpeed := rand.New(rand.NewPCG(1, 8)), 0.0
	for _, cpuShare := range []float64{0, 0.25, 0.5, 0.7, 0.9} {
		run := func() (ratio, memory result.Estimate) {
			speeds := map[int]float64{}
			series := runDrifting(t, rng, 0.03, func(round int) float64 {
				if speeds[round] == 0 {
					logSpeed = 0.9*logSpeed + 0.07*rng.NormFloat64()
					speeds[round] = math.Exp(logSpeed)
				}
				return speeds[round]
			})
			for i, s := range series[1].Samples {
				if s.Load == closedLoop {
					series[1].Samples[i].OpsPerSec = 1e6 / (cpuShare*s.CPUUS + (1-cpuShare)*trueCosts[1])
					series[1].Samples[i].NodeUtilization = cpuShare
				}
			}
			curves := Summarize(series, Limits{}, 0)
			return curves[1].Summary.Relative.Ratio, curves[0].Summary.OpsPerSecPerCore
		}

		var inside, widths []float64
		for range 100 {
			ratio, memory := run()
			next, _ := run()
			inside = append(inside, covers(ratio, next.Value))
			widths = append(widths, math.Log(ratio.Spread())/math.Log(memory.Spread()))
		}

		// The allowance for a restart keeps the interval wider than the unshared drift alone.
		coverage, width, maxWidth := numeric.Mean(inside), numeric.Median(widths), 1-cpuShare+0.15
		if coverage < 0.95 || width > maxWidth {
			t.Errorf("CPU share %v: %.2f of the intervals cover another run, want 0.95; they are %.2f as wide as that of memory, want at most %.2f",
				cpuShare, coverage, width, maxWidth)
		}
	}
}

func TestARatioIsOfTheRoundsThatMeasuredBothRates(t *testing.T) {
	for slowRounds := range 12 {
		isSlow := func(round int) bool { return round > 2 && round <= 2+slowRounds }
		series := runDrifting(t, rand.New(rand.NewPCG(1, 9)), 0, func(round int) float64 {
			return map[bool]float64{false: 1, true: 0.6}[isSlow(round)]
		})

		// Only the slices of flash notice the neighbor that slows the machine. It has twice the cores.
		flash := &series[1]
		flash.Cores = 2
		for i := range flash.Samples {
			s := &flash.Samples[i]
			s.OpsPerSec, s.NodeUtilization = 2*s.OpsPerSec, 0.7
			if isSlow(s.Round) {
				s.LimitedBy = result.BySteal
			}
		}

		got, want := Summarize(series, Limits{}, 0)[1].Summary.Relative.Ratio, trueCosts[0]/trueCosts[1]
		if math.Abs(got.Value/want-1) > 0.01 {
			t.Errorf("with %d slow rounds, the ratio is %.3f, want %.3f", slowRounds, got.Value, want)
		}
	}
}

func TestAStoredHistogramKeepsItsQuantiles(t *testing.T) {
	times := result.NewHistogram()
	for i := range int64(9950) {
		expect.DeepEqual(t, "error", times.RecordValue((i+1)*10e3), nil)
	}
	var h Histogram
	text, _ := json.Marshal(NewHistogram(hlog.CountsOf(times), 50))
	expect.DeepEqual(t, "error", json.Unmarshal(text, &h), nil)
	for q, want := range map[float64]float64{0.5: 50e3, 0.99: 99e3, 0.996: infiniteUS} {
		if got := h.Quantile(q); math.Abs(got/want-1) > 0.011 {
			t.Errorf("Quantile(%v) = %v, want %v", q, got, want)
		}
	}
	for _, bad := range []string{"5", "5:-1", "NaN:1", "x:1"} {
		expect.DeepEqual(t, bad+" is rejected", h.UnmarshalText([]byte(bad)) != nil, true)
	}
}

func TestTheRatioOfASteadyDeviceIsAsPreciseAsTheRateInMemory(t *testing.T) {
	for seed := range uint64(20) {
		series := runDrifting(t, rand.New(rand.NewPCG(seed, 6)), 0.3, func(int) float64 { return 1 })
		memory := Summarize(series, Limits{}, 0)[0].Summary.OpsPerSecPerCore

		// An emulated device measures its maximum only in every fifth round.
		disk := &series[2]
		disk.Device = &result.Device{Profile: "cloud-network"}
		disk.Samples = slices.DeleteFunc(disk.Samples, func(s Sample) bool { return s.Load == 0 && s.Round%5 != 1 })

		got := Summarize(series, Limits{}, 0)[2].Summary.Relative.Ratio.Spread()
		if math.Abs(got/combineSpreads(memory.Spread(), countingSpread)-1) > 1e-6 {
			t.Errorf("seed %d: the ratio is known within a factor of %.2f, want %.2f", seed, got, memory.Spread())
		}
	}
}
