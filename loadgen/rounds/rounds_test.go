package rounds

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/loadgen/result"
)

// device is a synthetic configuration: a queue with a maximum rate and a latency when idle.
type device struct {
	name             string
	top, idleUS, cpu float64
	dilation         float64
}

var (
	memory   = device{name: "dram", top: 30_000, idleUS: 200, cpu: 33}
	file     = device{name: "file", top: 15_000, idleUS: 400, cpu: 60}
	emulated = device{name: "ssd", top: 180_000, idleUS: 160, dilation: 50}
)

// machine measures synthetic devices. Each step takes a second.
type machine struct {
	devices []device
	noise   float64 // standard deviation of the logarithm of a step's speed
	rng     *rand.Rand
	limit   func(name string, step Step) result.Interference // may be nil
	steps   []string
}

func (m *machine) measure(i int, step Step) (Sample, error) {
	d, speed := m.devices[i], math.Exp(m.noise*m.rng.NormFloat64())
	m.steps = append(m.steps, fmt.Sprint(step.Round, d.name))
	s := Sample{Took: time.Second, Dir: fmt.Sprint(d.name, step)}
	if m.limit != nil {
		if s.LimitedBy = m.limit(d.name, step); s.LimitedBy != "" {
			speed /= 100
		}
	}
	slow := max(d.dilation, 1)
	us := d.idleUS * slow / speed / (1 - min(step.Load/d.top, 0.95))
	if slow > 1 {
		us += memory.idleUS
	}
	if s.OpsPerSec = step.Load / slow; step.Load == 0 {
		s.OpsPerSec = d.top * speed / slow
	}
	s.P50US, s.P99US, s.ReadP99US, s.WriteP99US, s.CPUUS = &us, new(4*us), new(4*us), new(0.0), d.cpu/speed
	return s, nil
}

func (m *machine) run(t *testing.T, cfg Config, seed uint64) ([]Series, []result.Curve) {
	t.Helper()
	var series []Series
	for _, d := range m.devices {
		series = append(series, Series{Name: d.name, Device: &result.Device{Dilation: d.dilation}, Memory: d == memory, Nodes: 2, Cores: 1})
	}
	m.rng, m.steps, cfg.Shares = rand.New(rand.NewPCG(seed, 1)), nil, []float64{0.45, 0.8}
	if err := Run(cfg, series, m.measure); err != nil {
		t.Fatal(err)
	}
	return series, Summarize(series, cfg.Limits, 22)
}

func TestDeviceTypesTakeTurnsUntilTheIntervalsAreNarrowOrTheTimeEnds(t *testing.T) {
	f := func(noise float64, budget time.Duration, want int) {
		t.Helper()
		m := &machine{devices: []device{memory, file}, noise: noise}
		_, curves := m.run(t, Config{Budget: budget, Precision: 0.05}, 1)
		if got := curves[1].Summary.OpsPerSecPerCore.Rounds; got != want {
			t.Errorf("noise %g, budget %v: %d rounds, want %d", noise, budget, got, want)
		}
		turns := []string{"1dram", "1file", "1dram", "1file", "2file", "2dram", "3dram", "3file"}
		if got := slices.Compact(m.steps)[:len(turns)]; !slices.Equal(got, turns) {
			t.Errorf("turns %v, want %v", got, turns)
		}
	}
	f(0.001, time.Hour, MinRounds)
	f(0.3, 50*time.Second, 6) // a round has eight steps
	f(0.3, 0, MinRounds)
	f(0.3, time.Hour, maxRounds)
}

func TestARepetitionFallsInsideTheInterval(t *testing.T) {
	const pairs = 1000
	m, inside := &machine{devices: []device{memory}, noise: 0.15}, 0
	for seed := range uint64(pairs) {
		_, a := m.run(t, Config{Budget: 16 * time.Second}, 2*seed)
		_, b := m.run(t, Config{Budget: 16 * time.Second}, 2*seed+1)
		if e, v := a[0].Summary.OpsPerSecPerCore, b[0].Summary.OpsPerSecPerCore.Value; e.Low <= v && v <= e.High {
			inside++
		}
	}
	if inside < 925 || inside > 975 {
		t.Errorf("%d of %d repetitions fell inside the interval, want about 950", inside, pairs)
	}
}

func TestADisturbedStepIsRepeatedOrLeftOut(t *testing.T) {
	for _, disturbedRuns := range []int{1, 2} {
		left := disturbedRuns
		m := &machine{devices: []device{memory}, limit: func(_ string, step Step) result.Interference {
			if step != (Step{Round: 2}) || left == 0 {
				return ""
			}
			left--
			return result.ByOtherProcess
		}}
		series, curves := m.run(t, Config{Budget: time.Hour, Repeats: 1, Precision: 0.05}, 1)
		e := curves[0].Summary.OpsPerSecPerCore
		if math.Abs(e.Value-memory.top) > 1 || e.LimitedBy != "" || e.Rounds != MinRounds || series[0].samplesAt(0)[1].Repeats != 1 {
			t.Errorf("after %d disturbed runs: %+v", disturbedRuns, e)
		}
		if used := slices.Contains(series[0].UsableRuns(), fmt.Sprint("dram", Step{Round: 2})); used != (disturbedRuns == 1) {
			t.Errorf("after %d disturbed runs, round 2 is used: %v", disturbedRuns, used)
		}
	}
}

func TestAPersistentLimitGivesBoundsAndNoVerdict(t *testing.T) {
	m := &machine{devices: []device{memory, file, emulated}, limit: func(name string, _ Step) result.Interference {
		if name == memory.name {
			return result.ByGenerator
		}
		return ""
	}}
	series, curves := m.run(t, Config{Budget: time.Minute, Repeats: 2, Limits: Limits{ReadP99US: 5000}}, 1)
	if samples := series[0].samplesAt(0); samples[0].Repeats != 2 || samples[1].Repeats != 0 {
		t.Errorf("repeats in the first two rounds: %d and %d, want 2 and 0", samples[0].Repeats, samples[1].Repeats)
	}
	for _, c := range curves { // no device type can show more than memory, so all are bounds
		if s := c.Summary; s.OpsPerSecPerCore.LimitedBy != result.ByGenerator || s.P99US.LimitedBy != result.ByGenerator {
			t.Errorf("%s: throughput %+v and p99 %+v are not bounds", c.Name, s.OpsPerSecPerCore, s.P99US)
		}
		if c.Best() != nil || !c.Inconclusive() {
			t.Errorf("%s: best point %v, inconclusive %v", c.Name, c.Best(), c.Inconclusive())
		}
	}
}

func TestADeviceIsTooSlowOnlyIfALighterLoadMissesToo(t *testing.T) {
	m := &machine{devices: []device{memory, file}}
	_, curves := m.run(t, Config{Limits: Limits{ReadP99US: 1700}}, 1)
	if best := curves[1].Best(); best == nil || best.OpsPerSec != StatedLoad/lightLoadDivisor {
		t.Errorf("best point of the file: %+v", best)
	}
	_, curves = m.run(t, Config{Limits: Limits{ReadP99US: 1500}}, 1)
	if c := curves[1]; c.Best() != nil || c.Inconclusive() || curves[0].Best() == nil {
		t.Errorf("the file is not too slow: %+v", c.Points)
	}
}

func TestADilatedDeviceIncludesTheNodesOwnWork(t *testing.T) {
	f := func(d device, wantOps float64) {
		t.Helper()
		_, curves := (&machine{devices: []device{memory, d}}).run(t, Config{}, 1)
		mem, s := curves[0].Summary, curves[1].Summary
		if math.Abs(s.OpsPerSecPerCore.Value-wantOps) > 1 || math.Abs(s.CPUUS.Value-55) > 0.01 || s.LoadPerCore != mem.LoadPerCore {
			t.Errorf("%.0f ops/s at %.1f us, want %.0f at 55", s.OpsPerSecPerCore.Value, s.CPUUS.Value, wantOps)
		}
		if least := mem.P50US.Value + d.idleUS; s.P50US.Value < least || s.P50US.Value > 1.4*least {
			t.Errorf("p50 %.0f us, want a little more than %.0f", s.P50US.Value, least)
		}
	}
	f(emulated, 30_000*33/55)
	f(device{name: "slow", top: 6000, idleUS: 500, dilation: 10}, 6000)
}

func TestNoDeviceIsFasterThanMemory(t *testing.T) {
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 2))
		random := func(dilation float64) device {
			return device{name: "d", top: 100 * math.Pow(5000, rng.Float64()),
				idleUS: 10 * math.Pow(500, rng.Float64()), cpu: 20 + 40*rng.Float64(), dilation: dilation}
		}
		m := &machine{devices: []device{memory, random(1), random(20)}, noise: 0.4 * rng.Float64(),
			limit: func(string, Step) result.Interference {
				return []result.Interference{"", result.BySteal}[rng.IntN(12)/11]
			}}
		_, curves := m.run(t, Config{Budget: time.Minute}, seed)
		mem := curves[0].Summary
		for _, c := range curves[1:] {
			s := c.Summary
			if s.OpsPerSecPerCore.Value > mem.OpsPerSecPerCore.Value || s.CPUUS.Value < mem.CPUUS.Value ||
				s.LoadPerCore == mem.LoadPerCore && (s.P50US.Value < mem.P50US.Value || s.P99US.Value < mem.P99US.Value) {
				t.Fatalf("seed %d: a device beats memory: %+v against %+v", seed, s, mem)
			}
			for _, e := range []*result.Estimate{&s.OpsPerSecPerCore, s.CPUUS, s.P50US, s.P99US} {
				if !(e.Low <= e.Value && e.Value <= e.High) || math.IsInf(e.High, 0) {
					t.Fatalf("seed %d: %+v", seed, e)
				}
			}
		}
	}
}
