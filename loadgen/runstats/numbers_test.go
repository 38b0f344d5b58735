package runstats

import (
	"fmt"
	"math"
	"testing"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
	"headroom/workloads/expect"
)

func TestTheSequentialTestDecidesAtItsCriticalValue(t *testing.T) {
	f := func(want result.Outcome, allowed float64, n int64, beyond ...int64) {
		t.Helper()
		test := SequentialTest{AllowedShare: allowed}
		test.Add(0, 0) // an empty second is not a look
		for _, k := range beyond {
			test.Add(n, k)
		}
		expect.DeepEqual(t, fmt.Sprint(beyond, " of ", n), test.Decide(), want)
	}
	// Of 2,500 operations 500 may be slow. The standard deviation is 20, and 3.12 * 20 = 62.4.
	f(result.SLOMissed, 0.2, 625, 140, 141, 141, 141)
	f(result.Undecided, 0.2, 625, 140, 140, 141, 141)
	f(result.Undecided, 0.2, 625, 110, 110, 109, 109)
	f(result.SLOMet, 0.2, 625, 110, 109, 109, 109)
	// With 625 slow ones z is 6.25, so a dispersion above (6.25/3.12)² = 4.013 prevents a decision.
	// The dispersion is the sum of squared deviations from 156.25, divided by 3 * 625 * 0.25 * 0.75.
	f(result.SLOMissed, 0.2, 625, 175, 175, 138, 137) // 1406.75 / 351.56 = 4.001
	f(result.Undecided, 0.2, 625, 175, 175, 140, 135) // 1418.75 / 351.56 = 4.036
	f(result.Undecided, 0.2, 100, 0, 50, 100)         // z is 13, but the dispersion is 100
	// A failure takes three seconds, and a pass four.
	f(result.Undecided, 0.2, 625, 625, 625)
	f(result.SLOMissed, 0.2, 625, 625, 625, 625)
	f(result.Undecided, 0.2, 625, 0, 0, 0)
	// Ten slow operations must be expected.
	f(result.SLOMet, 0.25, 10, 0, 0, 0, 0)
	f(result.Undecided, 0.25, 13, 13, 13, 13)
	f(result.SLOMissed, 0.5, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1)
}

func TestDriftIsALeastSquaresLine(t *testing.T) {
	f := func(y []float64, wantOver, wantT float64) {
		t.Helper()
		over, tValue := fitDrift(y)
		expect.DeepEqual(t, fmt.Sprint(y), []float64{over, tValue}, []float64{wantOver, wantT})
	}
	// Sxy = 8, Sxx = 10 and Syy = 10 give a slope of 0.8 and a residual sum of squares of 3.6.
	f([]float64{1, 3, 2, 5, 4}, 4*0.8, 0.8/math.Sqrt(3.6/3/10))
	f([]float64{2, 5, 8, 11, 14}, 12, math.Inf(1))
	f([]float64{7, 7, 7, 7, 7}, 0, 0)
	f([]float64{2, 5, 8, 11}, 0, 0) // too short
}

func TestMSERCutsOnlyIfItGainsATenth(t *testing.T) {
	// The statistic is (4 + 0.8x²)/25 with a first value x, and 4/16 without. The gain is a tenth at x = 1.918.
	expect.DeepEqual(t, "small outlier", mserTruncation([]float64{1.9, 1, -1, 1, -1}), 0)
	expect.DeepEqual(t, "large outlier", mserTruncation([]float64{1.93, 1, -1, 1, -1}), 1)
	expect.DeepEqual(t, "step", mserTruncation([]float64{9, 9, 1, 1, 1, 1}), 2)
	expect.DeepEqual(t, "step at the half", mserTruncation([]float64{9, 9, 9, 1, 1, 1}), 3)
	expect.DeepEqual(t, "step after the half", mserTruncation([]float64{9, 9, 9, 9, 1, 1}), 0)
}

func TestSecondsWithoutAP99GetASubstitute(t *testing.T) {
	got := logP99s([]SecondStats{{P99US: 400}, {P99US: 100}, {P99US: math.Inf(1)}, {P99US: math.NaN()}, {}})
	// An infinite p99 is twice the worst, and a missing one is the geometric mean.
	expect.DeepEqual(t, "logP99s", got, []float64{math.Log(400), math.Log(100), math.Log(800), math.Log(200), math.Log(200)})
	expect.DeepEqual(t, "only failures", logP99s([]SecondStats{{P99US: math.Inf(1)}, {}}), []float64{math.Ln2, 0})
	expect.DeepEqual(t, "one finite second", logP99s([]SecondStats{{P99US: 0.5}, {}}), []float64{-math.Ln2, -math.Ln2})
	expect.DeepEqual(t, "an empty second at a mean of 10/s", countFailingSeconds([]SecondStats{{Rate: 12}, {}, {Rate: 18}}), 1)
	expect.DeepEqual(t, "an empty second below 10/s", countFailingSeconds([]SecondStats{{Rate: 12}, {}, {Rate: 17}}), 0)
}

func TestSteadyStateEndsAtTheDocumentedDrift(t *testing.T) {
	f := func(list []SecondStats, from float64, why string) {
		t.Helper()
		want := result.SteadyState{Rule: SteadyRule, Reached: why == "", FromSec: from, ToSec: float64(len(list)), Reason: why}
		expect.DeepEqual(t, "FindSteadyState", FindSteadyState(list, 99), want)
	}
	flat := func(int) float64 { return 1 }
	f(seconds(9, flat, flat), 0, "9 s without faults are too short to evaluate; at least 10 s are needed")
	f(seconds(10, flat, flat), 0, "")

	// MSER cuts the first half of a straight line. Seconds 5 to 10 remain, with a mean of 1,000.
	line := func(change float64) func(int) float64 {
		return func(i int) float64 { return 1000 + change*(float64(i)-7.5)/5 }
	}
	growth := func(factor float64) func(int) float64 {
		return func(i int) float64 { return math.Pow(factor, float64(i)/5) }
	}
	f(seconds(11, line(49), flat), 5, "")
	f(seconds(11, line(-51), flat), 5, "the rate drifts by -5 % over the last 6 s")
	f(seconds(11, flat, growth(1.245)), 5, "")
	f(seconds(11, flat, growth(1.253)), 5, "p99 drifts by +25 % over the last 6 s")
	f(seconds(11, flat, growth(0.4)), 5, "p99 drifts by -60 % over the last 6 s")
	f(seconds(10, line(49), flat), 5, "the run was still settling after 5 of 10 s")

	// The noise is orthogonal to the line, so t = slope / sqrt(40,000/8/82.5): 2.95 for 23, and 3.08 for 24.
	noisy := func(slope float64) func(int) float64 {
		return func(i int) float64 { return 250 + slope*(float64(i)-4.5) + []float64{6: 100, -100, -100, 100}[i] }
	}
	exp := func(y func(int) float64) func(int) float64 {
		return func(i int) float64 { return math.Exp(y(i) / 216) }
	}
	f(seconds(10, noisy(23), exp(noisy(23))), 0, "")
	f(seconds(10, noisy(24), flat), 0, "the rate drifts by +86 % over the last 10 s")  // 9 * 24 / 250
	f(seconds(10, flat, exp(noisy(24))), 0, "p99 drifts by +172 % over the last 10 s") // e - 1

	list := seconds(12, func(int) float64 { return 20 }, flat)
	list[0].P99US, list[1].P99US, list[11].Rate = 1000, 1000, 0
	f(list, 2, "nothing succeeded, or 1 % of the operations failed, in 1 of the last 10 s")
	expect.DeepEqual(t, "a fault before the start", FindSteadyState(list, -3).ToSec, 0.0)
}

// bucket returns the highest latency of the i-th histogram bucket, which is 128 ns wide.
func bucket(i int) int64 { return int64(128*i + 127) }

func bucketUS(i int) *float64 { return new(math.Round(float64(bucket(i))/10) / 100) }

func TestBlocksCountTheSecondsOfARange(t *testing.T) {
	var b Blocks
	f := func(from, to int, ns float64, samples, beyond int64) {
		t.Helper()
		n, k := b.CountAbove(from, to, ns)
		expect.DeepEqual(t, fmt.Sprint("Blocks.CountAbove ", from, to, ns), []int64{n, k}, []int64{samples, beyond})
	}
	h := result.NewHistogram()
	if err := h.RecordValues(bucket(7), 4); err != nil {
		t.Fatal(err)
	}
	expect.DeepEqual(t, "CountAbove", []int64{hlog.CountsOf(h).CountAbove(1022), hlog.CountsOf(h).CountAbove(1023)}, []int64{4, 0})
	b.Add(-1, withFailures(hlog.CountsOf(h), 5)) // the warm-up is left out
	b.Add(-1, withFailures(countsOf(map[int64]int64{500: 6}), 5))
	for sec, n := range []int64{1, 10, 100} {
		b.Add(sec, withFailures(countsOf(map[int64]int64{1000 * int64(sec+1): n}), 2*n))
	}
	f(-5, 99, 2047, 333, 322)
	f(-5, 99, 2046, 333, 332)
	f(1, 2, 9000, 30, 20)
	f(2, 1, 0, 0, 0)
	f(0, -1, 0, 0, 0)
	b.Add(0, withFailures(hlog.CountsOf(h), 3))
	f(0, 1, 1022, 10, 10)
	f(0, 1, 1023, 10, 5)

	b.Add(239, withFailures(hlog.CountsOf(h), 1000))
	expect.DeepEqual(t, "length with 240 seconds", b.BlockSeconds(), 1)
	b.Add(240, withFailures(hlog.CountsOf(h), 0))
	expect.DeepEqual(t, "length with 241 seconds", b.BlockSeconds(), 2)
	f(1, 2, 9000, 40, 25) // rounded outwards to seconds 0 and 1
	f(2, 3, 9000, 300, 200)
	f(238, 240, 9000, 1004, 1000)
	f(240, 241, 9000, 4, 0)
}

func TestTheBootstrapResamplesWholeSeconds(t *testing.T) {
	var b Blocks
	for sec := range 20 {
		b.Add(sec, withFailures(countsOf(map[int64]int64{bucket(sec + 1): 1}), 0))
	}
	// A resampled median is at most the j-th value with the probability P(Binomial(20, j/20) >= 10).
	// That is 1.4 % for 5, 4.8 % for 6, 94.7 % for 13 and 98.3 % for 14.
	expect.DeepEqual(t, "20 seconds", b.Percentiles(0, 20).BootstrapCI95, map[string][2]*float64{"p50": {bucketUS(6), bucketUS(14)}})
	expect.DeepEqual(t, "intervals of 10 seconds", len(b.Percentiles(0, 10).BootstrapCI95), 1)
	expect.DeepEqual(t, "intervals of 9 seconds", len(b.Percentiles(0, 9).BootstrapCI95), 0)

	// Equal seconds have intervals of no width. Each percentile has a bucket of its own.
	var equal, failing Blocks
	for sec := range 10 {
		for i, n := range []int64{499, 1, 399, 1, 89, 1, 8, 1} {
			equal.Add(sec, withFailures(countsOf(map[int64]int64{bucket(i): n}), 0))
		}
		equal.Add(sec, withFailures(countsOf(map[int64]int64{}), 1))
		failing.Add(sec, withFailures(countsOf(map[int64]int64{bucket(3): 100}), map[int]int64{4: 100}[sec]))
	}
	both := func(i int) [2]*float64 { return [2]*float64{bucketUS(i), bucketUS(i)} }
	expect.DeepEqual(t, "equal seconds", equal.Percentiles(0, 10).BootstrapCI95,
		map[string][2]*float64{"p50": both(1), "p90": both(3), "p99": both(5), "p99_9": both(7)})
	// The p90 is infinite if the second with the failures is drawn twice, as in 26 % of the resamples.
	expect.DeepEqual(t, "one second with failures", failing.Percentiles(0, 10).BootstrapCI95,
		map[string][2]*float64{"p50": both(3), "p90": {bucketUS(3), nil}})
}

func countsOf(byLatency map[int64]int64) *hlog.Counts {
	c := hlog.NewCounts()
	for ns, n := range byLatency {
		c.RecordN(ns, n)
	}
	return c
}

func withFailures(c *hlog.Counts, n int64) *hlog.Counts {
	c.Infinite = n
	return c
}
