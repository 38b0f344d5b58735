package diff

import (
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
	"headroom/reports/internal/reporttest"
	"headroom/reports/sample"
)

var inf, nan = math.Inf(1), math.NaN()

func readExact(t *testing.T, name string, durationSec float64, seconds ...sample.Second) *Run {
	t.Helper()
	dir := filepath.Join(t.TempDir(), name)
	if err := sample.WriteExact(dir, result.Summary{ID: name, DurationSec: durationSec}, seconds); err != nil {
		t.Fatal(err)
	}
	r, err := Read(dir)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// inMemory returns a run of one second with the given latencies and throughput.
func inMemory(name string, latencies sample.Latencies, rate float64) *Run {
	r := &Run{Name: name, Folder: &result.Run{Summary: result.Summary{ID: name, DurationSec: 1, AchievedOpsPerSec: rate}}, All: hlog.NewCounts(),
		Rates: []float64{rate}}
	for us, n := range latencies {
		r.All.Add([]hlog.Bin{{Index: hlog.BucketIndex(int64(us * 1000)), Count: n}})
	}
	r.Blocks = []*hlog.Counts{r.All}
	return r
}

func compare(t *testing.T, o Options, runs ...*Run) *Result {
	t.Helper()
	r, err := Compare(runs, o)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// ratios returns B/A with the ends of its interval.
func ratios(d Difference) []float64 { return []float64{1 + d.Change, 1 + d.ChangeLo, 1 + d.ChangeHi} }

func TestFailedOperationsCountAsInfinitelySlow(t *testing.T) {
	a := readExact(t, "a", 2, sample.Second{Op: "get", OK: sample.Latencies{400: 1000}})
	// 11 of 1,000 operations did not succeed. It takes all of them to reach the 990th.
	b := readExact(t, "b", 2, sample.Second{Op: "get", OK: sample.Latencies{400: 500}, Failed: 4},
		sample.Second{T: 1, Op: "get", OK: sample.Latencies{400: 489}, Failed: 2, InDoubt: 5})
	reporttest.Equal(t, "failed operations", []int64{b.Blocks[0].Infinite, b.Blocks[1].Infinite, b.All.Infinite}, []int64{4, 7, 11})
	r := compare(t, Options{Threshold: 0.05}, a, b)
	reporttest.Equal(t, "p95 and p99", []float64{differenceAt(r.Shifts[0], 0.95).B, differenceAt(r.Shifts[0], 0.99).B}, []float64{400, inf})
	decision, list := r.Gate()
	reporttest.Equal(t, "gate", decision, Fail)
	reporttest.Contains(t, fmt.Sprint(list), "p99: it is infinite")
	decision, _ = compare(t, Options{Threshold: 0.05}, b, a).Gate()
	reporttest.Equal(t, "gate with a failing baseline", decision, Undecided)
}

func TestReadMakesAtMost60BlocksAndSkipsACutSecond(t *testing.T) {
	var seconds []sample.Second
	for s := -1; s < 61; s++ {
		seconds = append(seconds, sample.Second{T: s, Op: "get", OK: sample.Latencies{400: int64(100 + s)}})
	}
	r := readExact(t, "a", 60.5, seconds...)
	reporttest.Equal(t, "seconds, rates and blocks", []int{r.Seconds, len(r.Rates), len(r.Blocks)}, []int{61, 60, 31})
	reporttest.Equal(t, "operations", []int64{r.Blocks[0].Total, r.Blocks[30].Total, r.All.Total}, []int64{100 + 101, 160, 61 * 130})
	reporttest.Equal(t, "rates of a whole last second", readExact(t, "a", 2, seconds[1:3]...).Rates, []float64{100, 101})

	dir := t.TempDir()
	if err := sample.WriteExact(dir, result.Summary{}, []sample.Second{{Op: "get", Failed: 5}}); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(dir); err == nil {
		t.Error("Read accepts a run without a completed operation")
	}
}

func TestSingleRunsAreComparedAtEachPercentile(t *testing.T) {
	// Of 10,001 samples, the percentile p has the rank 10,000 p + 1. Only that sample takes a whole number
	// of milliseconds, so a rank that is off by one is off by far more than the histogram's rounding.
	percentiles := []float64{0.05, 0.1, 0.25, 0.5, 0.75, 0.9, 0.95, 0.99, 0.995, 0.999, 0.9995, 0.9999}
	ramp, below := sample.Latencies{20_000: 1}, int64(0)
	for i, p := range percentiles {
		rank, us := int64(math.Round(10_000*p))+1, float64(i+1)*1000
		ramp[us-500], ramp[us] = rank-below-1, 1
		below = rank
	}
	a, b := inMemory("a", ramp, 0), inMemory("b", sample.Latencies{2e6: 100_000}, 0)
	a.Folder.Summary.AchievedOpsPerSec, b.Folder.Summary.AchievedOpsPerSec = 400, 425
	s := compare(t, Options{}, a, b).Shifts[0]
	for i, p := range percentiles {
		d, us := s.Points[i], float64(i+1)*1000
		reporttest.Equal(t, fmt.Sprint("share ", p), append(ratios(d), d.A, d.B), []float64{2e6 / us, nan, nan, us, 2e6})
		if d.P != p || d.Supported != (p <= 0.999) { // p99.95 needs 13,264 samples
			t.Errorf("point %d is %+v, want the share %v", i, d, p)
		}
	}
	reporttest.Equal(t, "mean rates", s.Rate, Difference{A: 400, B: 425, Change: 0.0625, ChangeLo: nan, ChangeHi: nan, Supported: true})

	// A low percentile needs as many samples as its mirror image: 60 for p10 and p90, 127 for p5 and p95.
	var supported []float64
	s = compare(t, Options{}, b, inMemory("c", sample.Latencies{400: 100}, 0)).Shifts[0]
	for _, d := range append(s.Points, s.Rate) {
		if d.Supported {
			supported = append(supported, d.P)
		}
	}
	reporttest.Equal(t, "supported by 100 samples and no throughput", supported, []float64{0.1, 0.25, 0.5, 0.75, 0.9})
	for _, v := range [][2]float64{{0, 1}, {1, 0}, {inf, 1}, {1, inf}} {
		reporttest.Equal(t, fmt.Sprint("logRatio of ", v), logRatio(v[0], v[1]), nan)
	}
}

func TestAnIntervalNeedsTenBlocksOfEachRun(t *testing.T) {
	run := func(name string, scale, rate float64, blocks int) *Run {
		r := inMemory(name, sample.Latencies{400 * scale: 1000}, rate)
		r.Blocks, r.Rates = slices.Repeat(r.Blocks, blocks), slices.Repeat(r.Rates, blocks)
		return r
	}
	for blocks, known := range map[[2]int]bool{{9, 10}: false, {10, 9}: false, {10, 10}: true} {
		s := compare(t, Options{}, run("a", 1, 1000, blocks[0]), run("b", 1.5, 800, blocks[1])).Shifts[0]
		if (s.Why == "") != known || s.Rate.HasInterval() != known {
			t.Errorf("%v blocks: %q and %+v, want an interval: %v", blocks, s.Why, s.Rate, known)
		}
		if known { // all blocks are equal, so resampling changes nothing
			reporttest.Equal(t, "p50 and throughput", append(ratios(differenceAt(s, 0.5)), ratios(s.Rate)...),
				[]float64{1.5, 1.5, 1.5, 0.8, 0.8, 0.8})
		}
	}
}

func TestResamplingKeepsTheRatesOfABlockWithItsLatencies(t *testing.T) {
	r := &Run{Folder: &result.Run{Summary: result.Summary{AchievedOpsPerSec: 6}}}
	for i := range 11 { // block i has two seconds with a mean rate of i+1, and latencies of i+1 ms
		r.Blocks = append(r.Blocks, inMemory("", sample.Latencies{float64(i+1) * 1000: 1}, 0).All)
		r.Rates = append(r.Rates, float64(i+1)-0.25, float64(i+1)+0.25)
	}
	rnd, sum, rates := rand.New(rand.NewPCG(1, 1)), hlog.NewCounts(), map[float64]bool{}
	resample := newResampler(rnd, r, sum)
	for range 30 {
		rate, meanMS := resample()[len(comparedQuantiles)], 0.0
		sum.Each(func(i int32, n int64) {
			low, _ := hlog.BucketRange(i)
			meanMS += float64(low*n) / 1e6 / 11
		})
		rates[rate] = true
		if sum.Total != 11 || math.Abs(meanMS-rate) > 0.02 {
			t.Errorf("%d blocks with a mean of %v ms have the rate %v", sum.Total, meanMS, rate)
		}
	}
	if len(rates) < 4 {
		t.Errorf("30 resamples have only the rates %v", rates)
	}
}

func TestResamplingKeepsTheFailedOperationsOfABlock(t *testing.T) {
	failed := hlog.NewCounts()
	failed.Infinite = 5
	r := &Run{Folder: &result.Run{}, Blocks: []*hlog.Counts{inMemory("", sample.Latencies{400: 5}, 0).All, failed}, Rates: []float64{5, 0}}

	sum := hlog.NewCounts()
	resample := newResampler(rand.New(rand.NewPCG(1, 1)), r, sum)
	for range 10 {
		resample()
		reporttest.Equal(t, "operations of two blocks", sum.Total+sum.Infinite, int64(10))
	}
}

func TestBootstrapIntervalsShareOneMultipleOfTheirStandardErrors(t *testing.T) {
	point := func(logRatio float64, supported bool) Difference {
		return Difference{Change: math.Expm1(logRatio), ChangeLo: nan, ChangeHi: nan, Supported: supported}
	}
	s := Comparison{Points: []Difference{point(0.5, true), point(0, true), point(0, false), point(0, true)}, Rate: point(-0.2, true)}
	var draws [][]float64
	for range 20 {
		draws = append(draws, []float64{0.52, 0, 0, 0, -0.21})
	}
	draws[0][0], draws[1][0] = 0.56, 0.46
	draws[2][2], draws[3][2], draws[4][3] = 9, 9, nan // neither point counts
	setBootstrapIntervals(&s, draws)
	// The 95 % point of 20 draws is the second largest deviation: 0.04 at the first point.
	multiple := 0.04 / math.Sqrt((0.06*0.06+0.04*0.04+18*0.02*0.02)/20)
	var got []float64
	for _, d := range append(s.Points, s.Rate) {
		got = append(got, math.Log1p(d.ChangeLo), math.Log1p(d.ChangeHi))
	}
	reporttest.Equal(t, "log ratios", got, []float64{0.46, 0.54, -0.0005 * multiple, 0.0005 * multiple, nan, nan, nan, nan,
		-0.2 - 0.01*multiple, -0.2 + 0.01*multiple})
}

// pairs returns n pairs. In every second pair, B has 1.44 times the latency and 0.64 times the throughput.
func pairs(n int) (runs []*Run) {
	for i := range n {
		slow := float64(i % 2)
		runs = append(runs, inMemory(fmt.Sprint("a", i), sample.DistinctPercentiles(1), 1000),
			inMemory(fmt.Sprint("b", i), sample.DistinctPercentiles(1+0.44*slow), 1000-360*slow))
	}
	return runs
}

// The log ratios of n pairs are m ± m, so their standard error is m/sqrt(n-1). If the flipped signs
// add up to k, the t statistic is k sqrt(n-1)/sqrt(n²-k²), and the interval is m ± m k/sqrt(n²-k²).
// By the binomial distribution, the 95 % point of |k| is 4 for 6 pairs, and 8 for 16 pairs.
func TestPairsGiveTheGeometricMeanWithASignFlipInterval(t *testing.T) {
	for n, half := range map[int]float64{4: nan, 6: 4 / math.Sqrt(36-16), 16: 8 / math.Sqrt(256-64)} {
		s := compare(t, Options{Pairs: true}, pairs(n)...).Shifts[0]
		reporttest.Equal(t, "p99", ratios(differenceAt(s, 0.99)), []float64{1.2, math.Pow(1.2, 1-half), math.Pow(1.2, 1+half)})
		reporttest.Equal(t, "throughput", ratios(s.Rate), []float64{0.8, math.Pow(0.8, 1+half), math.Pow(0.8, 1-half)})
		// Of each 2,000 operations of B, 1,980 take at most 1,500 µs * 1.44.
		reporttest.Equal(t, "pooled", []float64{differenceAt(s, 0.99).A, differenceAt(s, 0.99).B, s.Rate.A, s.Rate.B},
			[]float64{1500, 2160, 1000, 820})
		reporttest.Equal(t, "pairs", s.Pairs, n)
		if d := differenceAt(s, 0.995); d.Supported || d.HasInterval() {
			t.Errorf("p99.5 needs 1,321 samples in each run, but 1,000 give %+v", d)
		}
	}
	reporttest.Equal(t, "five pairs", compare(t, Options{Pairs: true}, pairs(5)...).Shifts[0].Why, "an interval needs six pairs")
}

func TestOneUnusableRunAffectsAllPairs(t *testing.T) {
	for side := range 2 {
		runs := pairs(6)
		runs[4+side] = inMemory("short", sample.Latencies{400: 656}, 1000)
		runs[4+side].Folder.Summary.OfferedOpsPerSec, runs[4+side].Folder.Summary.Schedule = 5, "other"
		s := compare(t, Options{Pairs: true}, runs...).Shifts[0]
		reporttest.Equal(t, "p95 and p99 are known", []bool{differenceAt(s, 0.95).HasInterval(), differenceAt(s, 0.99).HasInterval()}, []bool{true, false})
		reporttest.Contains(t, s.Confounded, "short", "different rates")

		runs = pairs(3)
		runs[4+side] = runs[1]
		r := compare(t, Options{Pairs: true}, runs...)
		reporttest.Equal(t, "pairs and repeated pairs", []int{r.Shifts[0].Pairs, r.Repeated}, []int{2, 1})
	}
}

func TestOfferedRatesMayDifferByOnePercentAndByChance(t *testing.T) {
	f := func(rate float64, schedule string, want bool) {
		t.Helper()
		a := &result.Summary{OfferedOpsPerSec: 1000, DurationSec: 1000.0 / 9, Schedule: "1k/s"}
		if got := sameRate(a, &result.Summary{OfferedOpsPerSec: rate, DurationSec: rate / 16, Schedule: schedule}); got != want {
			t.Errorf("sameRate(1000, %v with the schedule %s) = %v", rate, schedule, got)
		}
	}
	f(1010, "other", true)
	f(1010.1, "other", false)
	f(989.9, "other", false)
	f(1034.9, "1k/s", true) // 10 + 5 * sqrt(9 + 16)
	f(1035.1, "1k/s", false)
}

func TestRunsAreTheSameOnlyIfIdentityAndLatenciesAgree(t *testing.T) {
	run := func(name string, scale float64) *Run { return inMemory(name, sample.DistinctPercentiles(scale), 1) }
	a, later := run("a", 1), run("a", 1)
	later.Folder.Summary.Started = later.Folder.Summary.Started.Add(1)
	got := []bool{sameRun(a, run("a", 1)), sameRun(a, run("b", 1)), sameRun(a, run("a", 2)), sameRun(a, later)}
	reporttest.Equal(t, "a copy, another ID, other latencies, another start", got, []bool{true, false, false, false})

	a.Folder.Summary.Interrupted = true
	_, list := compare(t, Options{}, a, a).Gate()
	reporttest.Equal(t, "a run against itself", list, []Evaluation{
		{"validity", "a", Undecided, "a was interrupted: repeat the run", 0}, {"load", "a", Undecided, "a and a are the same run", 0}})
}

func TestEveryPairHasASignOfItsOwn(t *testing.T) {
	// If pairs i and i+64 shared a sign, they would cancel out.
	d := make([][]float64, 128)
	for i := range 64 {
		d[i] = []float64{float64(i)}
		d[i+64] = []float64{-float64(i)}
	}

	const want = 1.98 // Student's t with 127 degrees of freedom
	if got := signFlipCriticalValue(d, []float64{0}, nil, []bool{true}); math.Abs(got-want) > 0.1 {
		t.Errorf("critical value = %.2f, want about %v", got, want)
	}
}
