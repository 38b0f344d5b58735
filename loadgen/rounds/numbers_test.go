package rounds

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/workloads/expect"
)

func TestAnEstimateIsAWinsorizedMeanWithThePredictionIntervalOfItsPeriods(t *testing.T) {
	f := func(value, margin float64, values ...float64) {
		t.Helper()
		expect.DeepEqual(t, fmt.Sprint(values), []float64{robustMean(values), predictionSpread(values)}, []float64{value, math.Exp(margin)})
	}
	// The margin is t * sd * sqrt(1 + 1/n + 4d), where d is the share of the variance that the differences between
	// neighbors leave unexplained. Student's t has closed forms for 1 and 2 degrees of freedom.
	f(200, 0, 200)
	f(200, math.Tan(0.475*math.Pi)*math.Sqrt2*math.Ln2*math.Sqrt(1.5), 100, 400)
	f(200, 0.95*math.Sqrt(2/(1-0.95*0.95))*math.Ln2*math.Sqrt(4.0/3+4*0.5), 100, 200, 400)
	f(200, 0.95*math.Sqrt(2/(1-0.95*0.95))*math.Log(10)*math.Sqrt(4.0/3), 20, 2000, 200)
	f(1, 0, 1, 1, 900, 900, 1, 1, 1, 1, 1, 900, 1, 1, 0.1, 1, 1) // stalls
	// The same values are noise if they alternate, and drift if they are consecutive.
	f(2, 0, 1, 4, 1, 4, 1, 4, 1, 4, 1, 4)
	f(2, 2.7764451051978*math.Ln2/0.6*math.Sqrt(1.2+4*8.0/9), 1, 1, 1, 1, 1, 4, 4, 4, 4, 4)

	a := &result.Estimate{Value: 20, Low: 10, High: 30, Rounds: 5}
	b := &result.Estimate{Value: 2, Low: 1, High: 4, Rounds: 3, LimitedBy: result.BySteal}
	want := &result.Estimate{Value: 22, Low: 11, High: 34, Rounds: 3, LimitedBy: result.BySteal}
	add := func(a, b float64) float64 { return a + b }
	expect.DeepEqual(t, "sums",
		[]*result.Estimate{combineEstimates(a, b, add), combineEstimates(b, a, add), combineEstimates(a, nil, add)},
		[]*result.Estimate{want, want, nil})
}

func TestInterferenceCountsFromHalfOfTheSlices(t *testing.T) {
	var c Series
	for _, by := range []result.Interference{result.BySteal, "", result.ByGenerator, result.ByGenerator, "", "", ""} {
		c.Samples = append(c.Samples, Sample{LimitedBy: by})
	}
	expect.DeepEqual(t, "three of seven", c.LimitedBy(0), result.Interference(""))
	c.Samples = c.Samples[:6]
	expect.DeepEqual(t, "three of six", c.LimitedBy(0), result.ByGenerator)

	c.Samples = []Sample{{LimitedBy: result.ByOtherProcess}, {LimitedBy: result.ByGenerator}, {}}
	expect.DeepEqual(t, "a passing disturbance", c.LimitedBy(0), result.ByGenerator)
	c.Samples[2].LimitedBy = result.BySteal
	expect.DeepEqual(t, "a lasting disturbance", c.LimitedBy(0), result.ByOtherProcess)
}

func TestEachLoadKeepsTheRunWithTheMedianCPUTime(t *testing.T) {
	var c Series
	for i, cpuUS := range []float64{0, 0, 0, 90, 10, 20} { // zero is unknown
		c.Samples = append(c.Samples, Sample{Step: Step{Round: i}, Dir: fmt.Sprint(i), CPUUS: cpuUS})
	}
	c.Samples = append(c.Samples, Sample{Step: Step{Load: 5}, Dir: "only"}, Sample{Step: Step{Load: 7}}, Sample{Step: Step{Round: 1, Load: 7}})
	expect.DeepEqual(t, "dropped", c.DropAtypicalRuns(), []string{"0", "1", "2", "3", "4"})
	expect.DeepEqual(t, "kept", []string{c.Samples[4].Dir, c.summarizeLoad(0, nil).typical.Dir, c.Samples[6].Dir}, []string{"", "5", "only"})
}

// sampleAt returns a sample with its p50, p99, read p99 and write p99.
func sampleAt(load, opsPerSec, cpuUS float64, us [4]float64) Sample {
	return Sample{Step: Step{Load: load}, OpsPerSec: opsPerSec, CPUUS: cpuUS,
		All: timesOf(us[0], us[1]), Reads: timesOf(us[0], us[2]), Writes: timesOf(us[0], us[3])}
}

// timesOf returns the response times of 100 operations.
func timesOf(p50, p99 float64) Percentiles {
	return Percentiles{P50US: &p50, P99US: &p99, Histogram: Histogram{{min(p50, p99), 90}, {p99, 10}}}
}

// relative returns the exact ratio to memorySeries.
func relative(ratio float64) *result.RelativeThroughput {
	return &result.RelativeThroughput{Ratio: *exactly(ratio)}
}

func memorySeries() Series {
	return Series{InMemory: true, Cores: 2, LightLoad: 1000, Samples: []Sample{
		sampleAt(0, 20_000, 40, [4]float64{500, 900, 800, 1000}),
		sampleAt(3000, 6000, 50, [4]float64{140, 400, 350, 700}),
		sampleAt(1000, 2000, 60, [4]float64{100, 200, 150, 300}),
	}}
}

// checkCurve compares the rate, p50 and p99 of each point, and whether it meets the limits.
func checkCurve(t *testing.T, c result.Curve, want ...[]any) {
	t.Helper()
	var got [][]any
	for _, p := range c.Points {
		got = append(got, []any{p.OpsPerSec, *p.P50US, *p.P99US, p.MeetsLimits})
	}
	expect.DeepEqual(t, "points", got, want)
}

func exactly(v float64) *result.Estimate {
	return &result.Estimate{Value: v, Low: v, High: v, Rounds: 1}
}

func TestADilatedDeviceIsConvertedToRealTime(t *testing.T) {
	dilated := Series{Name: "flash", Device: &result.Device{Dilation: 10}, Nodes: 3, Cores: 2, LightLoad: 1000, Samples: []Sample{
		sampleAt(0, 1000, 9, [4]float64{10_100, 20_100, 100, 100}),
		sampleAt(1000, 200, 9, [4]float64{1100, 3100, 1100, 50}),
		sampleAt(2000, 400, 9, [4]float64{2100, 4100, 600, 50}),
	}}
	dilated.Samples[2].Share = 0.4
	// The device adds 20 us to 40 us of CPU time, so the node is as busy as in memory at 1.5 times the load.
	// The first 100 us of a latency, the median of the lightest load in memory, are not dilated.
	curves := Summarize([]Series{memorySeries(), dilated}, Limits{ReadP99US: 301, WriteP99US: 401}, 20)
	checkCurve(t, curves[0], []any{2000.0, 100.0, 200.0, true}, []any{6000.0, 140.0, 400.0, false}, []any{20e3, 500.0, 900.0, false})
	checkCurve(t, curves[1],
		[]any{2000.0, 100 + 110.0, 300 + 250.0, true}, // memory at 1,500, a quarter of the way from 1,000 to 3,000
		[]any{4000.0, 200 + 140.0, 400 + 400.0, false},
		[]any{10e3, 1000 + 500.0, 2000 + 900.0, false})
	expect.DeepEqual(t, "summary in memory", curves[0].Summary, &result.CurveSummary{OpsPerSecPerCore: *exactly(10e3), CPUUS: exactly(40),
		LoadPerCore: 1000, P50US: exactly(100), P99US: exactly(200), LoadCPUUS: exactly(60)})
	expect.DeepEqual(t, "summary of the device", curves[1].Summary, &result.CurveSummary{OpsPerSecPerCore: *exactly(5000), CPUUS: exactly(60),
		LoadPerCore: 1000, P50US: exactly(210), P99US: exactly(550), Relative: relative(0.5)})
	expect.DeepEqual(t, "configuration", []any{curves[1].Name, curves[1].Nodes, curves[1].Cores}, []any{"flash", 3, 2})

	// With 360 us the node is ten times slower, and limits the rate. The stated load stays, and the share follows.
	slow := Summarize([]Series{memorySeries(), dilated}, Limits{}, 360)[1]
	expect.DeepEqual(t, "a slow node",
		[]any{slow.Summary.OpsPerSecPerCore, slow.Summary.P50US, slow.Points[0].OpsPerSec, slow.Summary.Relative == nil},
		[]any{*exactly(1000), exactly(100 + 140), 0.4 * 2000, true})
}

func TestEveryDeviceTypeShowsItsOwnResultsAndTheMachinesDelay(t *testing.T) {
	device := Series{Cores: 1, LightLoad: 1000, Samples: []Sample{
		sampleAt(0, 11_000, 30, [4]float64{1, 2, 1, 1}),
		sampleAt(1000, 1000, 55, [4]float64{90, 210, 200, 400}),
	}}
	baseline := Series{Role: RoleBaseline, Cores: 1, Samples: []Sample{sampleAt(1000, 0, 0, [4]float64{30, 70})}}
	curves := Summarize([]Series{memorySeries(), device, baseline, {Role: RoleProbe, Cores: 1, Samples: device.Samples}}, Limits{}, 20)
	checkCurve(t, curves[1], []any{1000.0, 90.0, 210.0, true}, []any{11e3, 1.0, 2.0, true})
	expect.DeepEqual(t, "summary", curves[1].Summary, &result.CurveSummary{OpsPerSecPerCore: *exactly(11e3), CPUUS: exactly(30),
		LoadPerCore: 1000, P50US: exactly(90), P99US: exactly(210), LoadCPUUS: exactly(55), EchoServerP99US: exactly(70),
		Relative: relative(1.1)})
	expect.DeepEqual(t, "reads and writes", []*result.Latency{curves[1].Points[0].Reads, curves[1].Points[0].Writes},
		[]*result.Latency{{P50: exactly(90), P99: exactly(200), Operations: 100}, {P50: exactly(90), P99: exactly(400), Operations: 100}})
	expect.DeepEqual(t, "curves, and the delay in memory", []any{len(curves), curves[0].Summary.EchoServerP99US}, []any{2, exactly(70)})
}

func TestALatencyIsInfiniteIfMoreThanAHundredthOfItsOperationsFail(t *testing.T) {
	c := memorySeries()
	c.Samples[0].CPUUS, c.Samples[0].LimitedBy, c.Samples[1].LimitedBy = 0, result.ByGenerator, result.BySteal
	failing := Percentiles{Histogram: Histogram{{100, 97}, {infiniteUS, 3}}}
	c.Samples = append(c.Samples, Sample{Step: Step{Load: 1000}, All: failing, Reads: failing, Writes: failing})
	got := Summarize([]Series{c}, Limits{}, 0)[0]
	p50 := &result.Estimate{Value: 100, Low: 100, High: 100, Rounds: 2}
	expect.DeepEqual(t, "point", got.Points[0],
		result.CurvePoint{OpsPerSec: 2000, P50US: new(100.0), P50: p50, Slices: 2,
			Reads: &result.Latency{P50: p50, Operations: 200}, Writes: &result.Latency{P50: p50, Operations: 200}})
	expect.DeepEqual(t, "unknown CPU time", got.Summary.CPUUS, (*result.Estimate)(nil))
	expect.DeepEqual(t, "limits", []any{got.Points[1].LimitedBy, got.Points[2].LimitedBy, got.Points[2].ClosedLoop},
		[]any{result.BySteal, result.ByGenerator, true})
	c.Samples = append(c.Samples, c.Samples[2], c.Samples[2], c.Samples[2])
	expect.DeepEqual(t, "3 of 500 failed", Summarize([]Series{c}, Limits{}, 0)[0].Summary.P99US.Value, 200.0)
	limits := Limits{ReadP99US: 10, WriteP99US: 20}
	expect.DeepEqual(t, "hold", []bool{limits.metBy(new(10.0), new(20.0)), limits.metBy(new(11.0), new(5.0)),
		limits.metBy(new(5.0), new(21.0))},
		[]bool{true, false, false})
}

func TestLoadsAreARoundLoadAndSharesOfTheThroughput(t *testing.T) {
	for load, want := range map[float64]float64{0.3: 1, 1.9: 1, 2: 2, 49: 20, 50: 50, 999: 500, 1999: 1000} {
		expect.DeepEqual(t, fmt.Sprint("roundLoad ", load), roundLoad(load), want)
	}
	f := func(dilation, opsPerSec float64, want ...[]float64) {
		t.Helper()
		series := []Series{{Cores: 2}, {Cores: 4, Device: &result.Device{Dilation: dilation}}}
		calls := 0
		err := Run(Config{LoadShares: []float64{0.05, 0.4, 0.8}}, series, func(i int, _ Step) (Sample, error) {
			calls++
			s := Sample{OpsPerSec: []float64{20_000, opsPerSec}[i]}
			if calls == 1 || calls == 3 { // the first slice of each series is cold
				s.OpsPerSec /= 2
			}
			return s, nil
		})
		expect.DeepEqual(t, "loads", []any{err, series[0].loads(), series[1].loads()}, []any{nil, want[0], want[1]})
	}
	// The stated load replaces the nearest share.
	f(1, 84_000, []float64{0, 2000, 4000, 8000}, []float64{0, 2000, 8400, 16_800})
	f(0, 12_000, []float64{0, 1000, 4000, 8000}, []float64{0, 150, 1000, 2400})
	f(1, 7600, []float64{0, 2000, 4000, 8000}, []float64{0, 95, 500, 1520}) // too slow to lower the common load
	f(10, 2000, []float64{0, 2000, 4000, 8000}, []float64{0, 250, 2000, 4000})
	f(10, 9000, []float64{0, 2000, 4000, 8000}, []float64{0, 2000, 4000, 8000}) // at most the rate in memory
}

// stepsOf runs rounds whose slices take a second, and returns each slice as "series/round/load".
func stepsOf(t *testing.T, cfg Config, series []Series, change func(s *Sample)) (steps []string) {
	t.Helper()
	err := Run(cfg, series, func(i int, step Step) (Sample, error) {
		steps = append(steps, fmt.Sprint(i, "/", step.Round, "/", step.Load))
		s := sampleAt(step.Load, 10_000, 1, [4]float64{1, 800, 800, 800})
		s.Round, s.Elapsed = step.Round, time.Second
		change(&s)
		return s, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return steps
}

func TestTheOrderOfSlices(t *testing.T) {
	f := func(grouped bool, want string) {
		t.Helper()
		series := []Series{{Cores: 1}, {Cores: 1, Role: RoleBaseline}, {Cores: 1, Role: RoleProbe}}
		var reported []int
		cfg := Config{LoadShares: []float64{0.1, 0.5}, GroupRounds: grouped,
			OnRound: func(round int) { reported = append(reported, round) }}
		steps := stepsOf(t, cfg, series, func(*Sample) {})
		expect.DeepEqual(t, "reported rounds", reported[:2], map[bool][]int{false: {1, 2}, true: {1, 4}}[grouped])
		expect.DeepEqual(t, "slices", strings.Join(steps[:strings.Count(want, " ")+1], " "), want)
		for _, c := range series {
			expect.DeepEqual(t, "a complete series", c.Validate(), nil)
		}
		expect.DeepEqual(t, "slices of each load", []int{len(series[0].samplesAt(0)), len(series[0].samplesAt(series[0].loads()[2])),
			len(series[1].Samples), len(series[2].Samples)}, map[bool][]int{false: {30, 3, 3, 3}, true: {9, 3, 9, 3}}[grouped])
	}
	f(false, "0/0/0 0/0/0 0/1/0 0/1/2000 1/1/2000 0/2/0 0/3/0 0/4/0 0/5/0 0/6/0 0/7/0 0/8/0 0/9/0 2/9/0 "+
		"0/10/0 0/10/5000 0/11/0 1/11/2000 0/11/2000")
	f(true, "0/0/0 0/0/0 0/1/0 0/1/2000 0/2/0 0/2/2000 0/3/0 0/3/2000 1/1/2000 1/2/2000 1/3/2000 1/4/2000 1/5/2000 1/6/2000 2/4/0 2/5/0 2/6/0")

	for _, c := range []Series{{LightLoad: 1000}, {Cores: 1}, {Cores: 1, LightLoad: 5},
		{Cores: 1, Role: RoleProbe, Samples: []Sample{}},
		{Cores: 1, LightLoad: 1000, Samples: memorySeries().Samples[1:]}} {
		if c.Samples == nil {
			c.Samples = memorySeries().Samples
		}
		expect.DeepEqual(t, "an incomplete series is rejected", c.Validate() != nil, true)
	}
}

func TestTheMaximumOfAnEmulatedDeviceTakesFewerSlices(t *testing.T) {
	series := []Series{{Cores: 1}, {Cores: 1, Device: &result.Device{Profile: "nvme"}}}
	stepsOf(t, Config{}, series, func(*Sample) {})
	expect.DeepEqual(t, "slices", []int{len(series[0].samplesAt(0)), len(series[1].samplesAt(0))}, []int{30, 6})
}

func TestRoundsEndWithTheBudget(t *testing.T) {
	f := func(budget time.Duration, change func(s *Sample), rounds int) {
		t.Helper()
		steps := stepsOf(t, Config{Budget: budget}, []Series{{Cores: 1}}, change)
		expect.DeepEqual(t, fmt.Sprint("the last round in ", budget), strings.Split(steps[len(steps)-1], "/")[1], fmt.Sprint(rounds))
	}
	steady := func(*Sample) {}
	f(0, steady, 30)
	f(38*time.Second, steady, 31) // after 37 s, of which the last round took two
	f(39*time.Second, steady, 33)
	f(time.Hour, steady, maxRounds)

	broken := errors.New("broken")
	for failAt := 1; failAt <= 4; failAt++ {
		calls := 0
		err := Run(Config{}, []Series{{Cores: 1}}, func(int, Step) (Sample, error) {
			calls++
			return Sample{OpsPerSec: 100}, map[int]error{failAt: broken}[calls]
		})
		expect.DeepEqual(t, "an error ends the rounds", []any{errors.Is(err, broken), calls}, []any{true, failAt})
	}
}

func TestADilatedDeviceWithoutItsCPUTimeHasTheResultsOfMemory(t *testing.T) {
	device := memorySeries()
	device.InMemory, device.Device = false, &result.Device{Dilation: 10}
	for _, deviceCPUUS := range []float64{0, 20} {
		curves := Summarize([]Series{memorySeries(), device}, Limits{}, deviceCPUUS)
		memory, s := curves[0].Summary, curves[1].Summary
		expect.DeepEqual(t, "from memory", []bool{memory.CPUUS.FromMemory, s.CPUUS.FromMemory, s.OpsPerSecPerCore.FromMemory},
			[]bool{false, deviceCPUUS == 0, deviceCPUUS == 0})
	}
}
