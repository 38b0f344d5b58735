package rounds

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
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

// machine measures synthetic devices. Each slice takes a second.
type machine struct {
	devices []device
	// noise is the standard deviation of the logarithm of a slice's speed, and drift that of a random walk's step. A
	// share stalls of the slices is ten times slower.
	noise, drift, stalls float64
	limit                func(name string) result.Interference // may be nil

	rng      *rand.Rand
	logSpeed float64
}

func (m *machine) measure(i int, step Step) (Sample, error) {
	m.logSpeed = 0.99*m.logSpeed + m.drift*m.rng.NormFloat64()
	d, speed := m.devices[i], math.Exp(m.logSpeed+m.noise*m.rng.NormFloat64())
	if m.rng.Float64() < m.stalls {
		speed /= 10
	}
	s := Sample{Elapsed: time.Second, Writes: ZeroPercentiles()}
	if m.limit != nil {
		if s.LimitedBy = m.limit(d.name); s.LimitedBy != "" {
			speed /= 100
		}
	}
	slow := max(d.dilation, 1)
	us := d.idleUS * slow / speed / (1 - min(step.Load/d.top, 0.95))
	if slow > 1 {
		us += memory.idleUS
	}
	s.OpsPerSec = step.Load / slow
	if step.Load == 0 {
		s.OpsPerSec = d.top * speed / slow
	}
	s.All, s.CPUUS = timesOf(us, 4*us), d.cpu/speed
	s.Reads = s.All
	return s, nil
}

func (m *machine) run(t *testing.T, budget time.Duration, limits Limits, seed uint64) []result.Curve {
	t.Helper()
	var series []Series
	for _, d := range m.devices {
		series = append(series, Series{Name: d.name, Device: &result.Device{Dilation: d.dilation},
			InMemory: d == memory, Nodes: 2, Cores: 1})
	}
	m.rng = rand.New(rand.NewPCG(seed, 1))
	if err := Run(Config{Budget: budget, LoadShares: []float64{0.02, 0.1, 0.45, 0.8}}, series, m.measure); err != nil {
		t.Fatal(err)
	}
	return Summarize(series, limits, 22)
}

func TestARepetitionFallsInsideTheIntervalDespiteDriftAndStalls(t *testing.T) {
	testmark.Slow(t)
	f := func(m machine, minInside, maxSpread float64) {
		t.Helper()
		const pairs = 300
		m.devices = []device{memory}
		inside, spreads := 0.0, []float64(nil)
		for seed := range uint64(pairs) { // the drift continues from one run to the next
			a, b := m.run(t, 55*time.Second, Limits{}, 2*seed), m.run(t, 55*time.Second, Limits{}, 2*seed+1)
			e, v := a[0].Summary.OpsPerSecPerCore, b[0].Summary.OpsPerSecPerCore.Value
			spreads = append(spreads, e.Spread())
			if e.Low <= v && v <= e.High {
				inside++
			}
		}
		slices.Sort(spreads)
		if inside/pairs < minInside || spreads[pairs/2] > maxSpread {
			t.Errorf("%+v: %.0f of %d repetitions fell inside intervals with a median factor of %.2f", m, inside, pairs, spreads[pairs/2])
		}
	}
	f(machine{noise: 0.05}, 0.95, 1.15)
	f(machine{noise: 0.05, stalls: 0.05}, 0.95, 1.15)
	f(machine{noise: 0.03, drift: 0.01}, 0.95, 1.25)
}

func TestAPersistentLimitGivesBoundsAndNoVerdict(t *testing.T) {
	m := &machine{devices: []device{memory, emulated}, limit: func(name string) result.Interference {
		return map[string]result.Interference{memory.name: result.ByGenerator}[name]
	}}
	for _, c := range m.run(t, time.Minute, Limits{ReadP99US: 5000}, 1) { // a dilated device includes the results of memory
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
	if best := m.run(t, 0, Limits{ReadP99US: 1700}, 1)[1].Best(); best == nil || math.Round(best.OpsPerSec) != 0.02*file.top {
		t.Errorf("best point of the file: %+v", best)
	}
	curves := m.run(t, 0, Limits{ReadP99US: 1500}, 1)
	if c := curves[1]; c.Best() != nil || c.Inconclusive() || curves[0].Best() == nil {
		t.Errorf("the file is not too slow: %+v", c.Points)
	}
}

func TestADilatedDeviceIncludesTheNodesOwnWork(t *testing.T) {
	f := func(d device, wantOps float64) {
		t.Helper()
		curves := (&machine{devices: []device{memory, d}}).run(t, 0, Limits{}, 1)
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

func TestEveryResultIsANumberWithAnInterval(t *testing.T) {
	testmark.Slow(t)
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 2))
		random := func(dilation float64) device {
			return device{name: "d", top: 100 * math.Pow(5000, rng.Float64()),
				idleUS: 10 * math.Pow(500, rng.Float64()), cpu: 20 + 40*rng.Float64(), dilation: dilation}
		}
		m := &machine{devices: []device{memory, random(1), random(20)}, noise: 0.4 * rng.Float64(), stalls: 0.1}
		for _, c := range m.run(t, time.Minute, Limits{}, seed) {
			s := c.Summary
			for _, e := range []*result.Estimate{&s.OpsPerSecPerCore, s.CPUUS, s.P50US, s.P99US} {
				if !(0 < e.Low && e.Low <= e.Value && e.Value <= e.High) || e.FromMemory || math.IsInf(e.High, 0) {
					t.Fatalf("seed %d: %+v", seed, e)
				}
			}
		}
	}
}
