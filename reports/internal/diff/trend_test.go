package diff

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/reports/internal/chart"
	"headroom/reports/internal/reporttest"
	"headroom/reports/page"
	"headroom/reports/sample"
)

// energy is the statistic Q of Matteson and James (2014) with an exponent of 1.
func energy(x, y []float64) float64 {
	distances := func(a, b []float64) (sum float64) {
		for _, u := range a {
			for _, v := range b {
				sum += math.Abs(u - v)
			}
		}
		return sum
	}
	n, m := float64(len(x)), float64(len(y))
	return n * m / (n + m) * (2*distances(x, y)/(n*m) - distances(x, x)/(n*(n-1)) - distances(y, y)/(m*(m-1)))
}

func TestBestSplitMaximizesTheEnergyStatistic(t *testing.T) {
	rnd := rand.New(rand.NewPCG(6, 6))
	for n := 13; n < 40; n++ {
		v := make([]float64, n)
		for i := range v {
			v[i] = rnd.Float64()
		}
		wantAt, wantQ := -1, 0.0
		for k := 7; k <= n-7; k++ {
			if q := energy(v[:k], v[k:]); wantAt < 0 || q > wantQ {
				wantAt, wantQ = k, q
			}
		}
		if at, q := bestSplit(v); at != wantAt || math.Abs(q-wantQ) > 1e-9 {
			t.Errorf("best split of %d values = %d with %v, want %d with %v", n, at, q, wantAt, wantQ)
		}
	}
}

// levels returns 12 values at each level.
func levels(list ...float64) (values []float64) {
	for _, v := range list {
		values = append(values, slices.Repeat([]float64{v}, 12)...)
	}
	return values
}

func TestChangePointsSeparateLevelsThatDifferByFivePercent(t *testing.T) {
	// Two in 2.7 million orders separate two levels, so p is its minimum, 1 / (1,999 + 1).
	f := func(values []float64, want ...changePoint) {
		t.Helper()
		if got := findChangePoints(values); !slices.Equal(got, want) {
			t.Errorf("findChangePoints(%v) = %+v, want %+v", slices.Compact(values), got, want)
		}
	}
	f(levels(100, 104.9))
	f(levels(100, 105.1), changePoint{0, 12, 24, 100, 105.1, 0.0005})
	f(levels(100, 94.9), changePoint{0, 12, 24, 100, 94.9, 0.0005})
	f(levels(100, 120, 300), changePoint{0, 12, 24, 100, 120, 0.0005}, changePoint{12, 24, 36, 120, 300, 0.0005})
	f(levels(300, 120, 100), changePoint{0, 12, 24, 300, 120, 0.0005}, changePoint{12, 24, 36, 120, 100, 0.0005})
	// The medians differ by 100 %, but 100 of the 3,432 orders put six or more high values on one side.
	f([]float64{1, 1, 1, 2, 1, 1, 1, 2, 2, 2, 1, 2, 2, 2})
	reporttest.Equal(t, "p of equal values", permutationPValue(rand.New(rand.NewPCG(1, 1)), levels(1, 1), 0), 1)
}

func TestTrendShowsEachChangeAtItsRun(t *testing.T) {
	var list []trendRun
	for i, p99 := range append([]float64{nan}, levels(2000, 3000)...) {
		list = append(list, trendRun{dir: fmt.Sprint("dir", i+1),
			run: &result.Run{Summary: result.Summary{ID: fmt.Sprint("id", i+1)}}, values: []float64{0, p99, inf}})
	}
	d := trendDocument(list, nil)
	reporttest.Equal(t, "lead", d.Lead, "Over 25 runs p99 changed once.")
	reporttest.EqualLines(t, "table", reporttest.NamedTableLines(t, d, "changes"), "Metric | from run | folder | before | after | change | p",
		"p99 | 14 | dir14 | 2.00 ms (2.00 ms to 2.00 ms) =2000 | 3.00 ms (3.00 ms to 3.00 ms) =3000 | +50% =0.5 | 0.0005")
	reporttest.Equal(t, "checks", reporttest.Blocks[page.Verdicts](d), []page.Verdicts{
		{{Level: "info", Rule: "CHANGE-POINT", Text: "p99 changed by +50% at run 14 (id14): 2.00 ms to 3.00 ms"}}})
	reporttest.Equal(t, "charts", len(d.Figures()), 1)
	p := reporttest.Figure(t, d, "trend-p99").Wide.Data.(chart.Panel)
	lines := reporttest.SeriesLines(p)
	reporttest.Contains(t, lines[0], "p99: (2, 2000) ", " (13, 2000) (14, 3000) ", " (25, 3000)")
	reporttest.EqualLines(t, "medians", lines[1:], ": (1.6, 2000) (13.4, 2000)", ": (13.6, 3000) (25.4, 3000)")
	reporttest.Equal(t, "marks", p.Bands, []chart.Band{{From: 13.5, To: 13.5, Edge: &chart.Red, Label: "+50%"}})
	reporttest.Equal(t, "axis", []float64{p.From, p.To}, []float64{0.5, 25.5})
	reporttest.Contains(t, p.Alt, "24 of 25 runs", "2.00 to 3.00 ms: 1 change.")

	reporttest.Equal(t, "13 runs", trendTitle(nil, 13), "13 runs are too few to show a change")
	reporttest.Equal(t, "14 runs", trendTitle(nil, 14), "No significant change over 14 runs")
	reporttest.Equal(t, "several changes", trendTitle(map[string]int{"p50": 2, "throughput": 3}, 40),
		"Over 40 runs p50 changed twice, throughput changed 3 times")
}

func TestTrendListsTheMetricsOfEachRunByItsStart(t *testing.T) {
	write := func(day int, loop string, second sample.Second) string {
		dir := t.TempDir()
		s := result.Summary{Started: time.Date(2026, 3, day, 0, 0, 0, 0, time.UTC), Loop: loop, OfferedOpsPerSec: 999,
			AchievedOpsPerSec: float64(100 * day), DurationSec: 1}
		if err := sample.WriteExact(dir, s, []sample.Second{second}); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	// Each latency lies in a bucket that ends just below a power of two.
	second := write(3, "open", sample.Second{Op: "get", OK: sample.Latencies{262.1: 989}, Failed: 11})
	first := write(2, "open", sample.Second{Op: "get", OK: sample.Latencies{524.2: 500, 700: 489, 1048.5: 1, 9000: 10}})
	d, err := Trend([]string{second, write(1, "closed", sample.Second{Op: "get"}), first})
	if err != nil {
		t.Fatal(err)
	}
	reporttest.EqualLines(t, "runs", reporttest.NamedTableLines(t, d, "runs"), "Run | folder | started | commit | p50 | p99 | throughput",
		"1 | "+first+" | 2026-03-02 00:00 | not recorded | 524 µs =524.29 | 1.05 ms =1048.58 | 1.00k ops/s =1000",
		"2 | "+second+" | 2026-03-03 00:00 | not recorded | 262 µs =262.14 | ∞ (failed operations) ! | 989 ops/s =989")
	reporttest.Contains(t, fmt.Sprint(reporttest.Blocks[page.Verdicts](d)), "another workload", "2 runs cannot show a change: at least 7")
}
