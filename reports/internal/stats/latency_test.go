package stats

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
	"headroom/reports/internal/reporttest"
	"headroom/reports/sample"
	"headroom/workloads/expect"
)

var inf, nan = math.Inf(1), math.NaN()

// same is short for reporttest.Equal.
func same[T any](t *testing.T, name string, got, want T) {
	t.Helper()
	reporttest.Equal(t, name, got, want)
}

// writeExactRun writes a run of the given duration and returns its folder.
func writeExactRun(t *testing.T, durationSec float64, seconds ...sample.Second) string {
	t.Helper()
	dir := t.TempDir()
	if err := sample.WriteExact(dir, result.Summary{DurationSec: durationSec}, seconds); err != nil {
		t.Fatal(err)
	}
	return dir
}

func load(t *testing.T, dir string) *RunStats {
	t.Helper()
	f, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// percentileList returns p50, p90, p99, p99.9 and the maximum, with NaN for a missing one.
func percentileList(p result.Percentiles) (out []float64) {
	for _, v := range []*float64{p.P50, p.P90, p.P99, p.P999, p.Max} {
		if v == nil {
			v = &nan
		}
		out = append(out, *v)
	}
	return out
}

func TestPercentilesOfASecondCoverAllOperations(t *testing.T) {
	f := load(t, writeExactRun(t, 4,
		sample.Second{T: 0, Op: "get", OK: sample.DistinctPercentiles(1), Backlog: 7},
		// Of 200 operations, the 100th is a get and the 198th a put.
		sample.Second{T: 1, Op: "get", OK: sample.Latencies{500: 100, 800: 50}},
		sample.Second{T: 1, Op: "put", OK: sample.Latencies{2000: 48, 9000: 2}},
		// Of 200 operations, three did not succeed. It takes all three to reach the 198th.
		sample.Second{T: 2, Op: "get", OK: sample.Latencies{500: 99}, Failed: 1},
		sample.Second{T: 2, Op: "put", OK: sample.Latencies{2000: 98}, Failed: 1, InDoubt: 1},
		sample.Second{T: 3, Op: "get", Backlog: 5}))
	same(t, "seconds", f.Seconds, []Second{
		{T: 0, Offered: 1007, OK: 1000, P50: 400, P99: 1500, Max: 20000},
		{T: 1, Offered: 200, OK: 200, P50: 500, P99: 2000, Max: 9000},
		{T: 2, Offered: 200, OK: 197, Failed: 3, P50: 2000, P99: inf, Max: inf},
		{T: 3, Offered: 5, P50: nan, P99: nan, Max: nan}})
	same(t, "first bin", f.Bins[0], Bin{Seconds: 1, OK: 1000, OKLow: 1000, OKHigh: 1000, Offered: 1007,
		P50: 400, P99: 1500, P999: 6000, Max: 20000, P99Low: 1500, P99High: 1500})
	same(t, "last bin", f.Bins[3], Bin{T: 3, Seconds: 1, Offered: 5, P50: nan, P99: nan, P999: nan, Max: nan, P99Low: nan, P99High: nan})
	same(t, "operation of the seconds", f.LatencyOp, "")

}

// longRun has 401 seconds: bins of 2 s, heat map columns of 5 s, and windows of 2 s per operation.
func longRun(t *testing.T) *RunStats {
	return load(t, writeExactRun(t, 401,
		sample.Second{T: 2, Op: "get", OK: sample.DistinctPercentiles(1), Backlog: 30},
		sample.Second{T: 3, Op: "get", OK: sample.Latencies{300: 1497, 400: 3, 600: 1470, 1200: 3, 3000: 24, 6000: 3}, Backlog: 10},
		sample.Second{T: 4, Op: "put", OK: sample.Latencies{500: 298}, Failed: 2},
		sample.Second{T: 5, Op: "put", OK: sample.Latencies{800: 699}, InDoubt: 1}))
}

func TestABinMergesTheHistogramsOfItsSeconds(t *testing.T) {
	f := longRun(t)
	same(t, "step", f.BinSeconds, 2)
	same(t, "bins", f.Bins, []Bin{
		// Cumulative counts of the 4,000 operations: 2,000 at 400 µs, 3,959 at 1,000 µs, 3,962 at
		// 1,200 µs, 3,995 at 3,000 µs and 3,999 at 6,000 µs. The p99 of second 3 is its 2,970th value.
		{T: 2, Seconds: 2, OK: 2000, OKLow: 1000, OKHigh: 3000, Offered: (1030 + 3010) / 2,
			P50: 400, P99: 1200, P999: 6000, Max: 20000, P99Low: 600, P99High: 1500},
		// Three of 1,000 operations did not succeed, which reaches p99.9 but not p99.
		{T: 4, Seconds: 2, OK: 498.5, OKLow: 298, OKHigh: 699, Offered: 500, Failed: 3,
			P50: 800, P99: 800, P999: inf, Max: inf, P99Low: 500, P99High: 800}})
}

func TestHeatMapHasSixRowsPerDecade(t *testing.T) {
	f := load(t, writeExactRun(t, 151,
		sample.Second{T: 2, Op: "get", OK: sample.Latencies{120: 5, 140: 6, 160: 7}, Failed: 2},
		sample.Second{T: 3, Op: "get", OK: sample.Latencies{110: 8, 500: 3}, InDoubt: 1},
		sample.Second{T: 5, Op: "get", OK: sample.Latencies{250: 1}}))
	// The edges of the rows are 10^(12/6) = 100, 147, 215, 316, 464 and 681 µs.
	same(t, "heat map", f.HeatMap, &HeatMap{Step: 2, FirstRow: 12, Rows: 5, MaxCount: 19, Columns: []HeatColumn{
		{T: 2, Counts: []int64{5 + 6 + 8, 7, 0, 0, 3}, Failed: 3},
		{T: 4, Counts: []int64{0, 0, 1, 0, 0}}}})
	same(t, "edges", []float64{f.HeatMap.RowLowerEdge(0), f.HeatMap.RowLowerEdge(3), f.HeatMap.RowLowerEdge(6)}, []float64{100, 316.2, 1000})

	// The shortest bucket ends at 127 ns, in the row from 0.1 µs. Ten minutes are 10^8.78 µs.
	h := load(t, writeExactRun(t, 1, sample.Second{Op: "get", OK: sample.Latencies{0: 1, 599e6: 1}})).HeatMap
	same(t, "extreme rows", []int{h.FirstRow, h.Rows}, []int{-6, 6 + 52 + 1})
	h = load(t, writeExactRun(t, 1, sample.Second{Op: "get", OK: sample.Latencies{120: 1}})).HeatMap
	same(t, "one row", []int{h.FirstRow, h.Rows}, []int{12, 1})
	same(t, "no completed operation", load(t, writeExactRun(t, 1, sample.Second{Op: "get", Failed: 3})).HeatMap, nil)
}

func TestStepIsTheSmallestRoundWidthThatFits(t *testing.T) {
	widths := []int{1, 2, 5, 10, 15, 30, 60, 2 * 60, 5 * 60, 10 * 60, 15 * 60, 30 * 60, 3600, 2 * 3600, 4 * 3600, 12 * 3600,
		86400, 2 * 86400, 3 * 86400}
	for i, w := range widths[:len(widths)-1] {
		full := float64(400 * w)
		same(t, "steps at and beyond a full chart", []int{roundBinWidth(full, 400), roundBinWidth(full+1, 400)}, widths[i:i+2])
	}
	same(t, "step of 400 s", Derive(&result.Run{Summary: result.Summary{DurationSec: 400}}).BinSeconds, 1)
}

// window is one decoded record of WindowGroup.Data. Counts maps microseconds, rounded to 10, to operations.
type window struct {
	FromSec, Failed int
	Counts          map[int]int
}

// decode reads the format of WindowGroup.Data.
func decode(t *testing.T, g WindowGroup) (out []window) {
	t.Helper()
	z, err := gzip.NewReader(bytes.NewReader(g.Data))
	if err != nil {
		t.Fatal(err)
	}
	raw, err := io.ReadAll(z)
	if err != nil {
		t.Fatal(err)
	}
	in := bytes.NewReader(raw)
	next := func() int {
		v, err := binary.ReadUvarint(in)
		if err != nil {
			t.Fatal(err)
		}
		return int(v)
	}
	for in.Len() > 0 {
		w, index := window{FromSec: next() * g.Step, Failed: next(), Counts: map[int]int{}}, -1
		for range next() {
			index += next()
			low, high := hlog.BucketRange(int32(index))
			us := int(high / 10_000 * 10)
			if int64(us)*1000 < low {
				t.Fatalf("bucket %d holds none of the recorded values", index)
			}
			w.Counts[us] = next()
		}
		out = append(out, w)
	}
	return out
}

func TestWindowsHoldTheHistogramsOfEachOperation(t *testing.T) {
	f := load(t, writeExactRun(t, 361,
		sample.Second{T: 0, Op: "get", OK: sample.Latencies{300: 4, 900: 2}, Failed: 1},
		sample.Second{T: 0, Op: "put", OK: sample.Latencies{900: 5}, Failed: 2},
		sample.Second{T: 1, Op: "get", OK: sample.Latencies{300: 3}, InDoubt: 4},
		sample.Second{T: 2, Op: "get"},
		sample.Second{T: 7, Op: "put", Failed: 1}))
	got, steps := map[string][]window{}, []any{}
	for _, g := range f.Windows.Groups {
		got[g.Name], steps = decode(t, g), append(steps, g.Name, g.Step)
	}
	same(t, "groups", steps, []any{AllOperations, 1, "get", 2, "put", 2})
	same(t, "windows", got, map[string][]window{
		AllOperations: {{0, 3, map[int]int{300: 4, 900: 7}}, {1, 4, map[int]int{300: 3}}, {7, 1, nil}},
		"get":         {{0, 5, map[int]int{300: 7, 900: 2}}},
		"put":         {{0, 2, map[int]int{900: 5}}, {6, 1, nil}}})

	f = load(t, writeExactRun(t, 1801, sample.Second{Op: "get", OK: sample.Latencies{300: 1}}))
	same(t, "groups and step of one operation", []int{len(f.Windows.Groups), f.Windows.Groups[0].Step}, []int{1, 2})
}

func TestWindowsAreMergedUntilTheyFitTheirBudget(t *testing.T) {
	filled := func() *windowGroup {
		g := newWindowGroup("get", 5)
		for i, at := range []int{0, 5, 20} {
			g.moveTo(at)
			g.currentCounts.Add([]hlog.Bin{{Index: hlog.BucketIndex(300_000), Count: int64(2 + i)},
				{Index: hlog.BucketIndex(900_000), Count: 7}})
			g.currentCounts.Infinite = int64(1 + i)
		}
		return g
	}
	g := filled()
	g.flush()
	g.doubleWindowLength()
	same(t, "twice the step", decode(t, g.encodeWithin(1000)),
		[]window{{0, 3, map[int]int{300: 5, 900: 14}}, {20, 3, map[int]int{300: 4, 900: 7}}})
	same(t, "step at the budget", filled().encodeWithin(len(filled().encodeWithin(1000).Data)).Step, 5)
	last := filled().encodeWithin(1)
	same(t, "step without any budget", last.Step, 5<<12)
	same(t, "windows without any budget", decode(t, last), []window{{0, 6, map[int]int{300: 9, 900: 21}}})
}

func TestCurvesCountFailedOperationsExceptInTheSchedulingLag(t *testing.T) {
	f := load(t, writeExactRun(t, 1,
		sample.Second{Op: "get", OK: sample.Latencies{4000: 5000, 8000: 4000}, Failed: 5},
		sample.Second{Op: "put", OK: sample.Latencies{16000: 900, 40000: 80}, Failed: 6, InDoubt: 9}))
	all := &f.Run.Summary.All
	same(t, "response", percentileList(all.Response), []float64{4000, 8000, 16000, nan, nan})
	same(t, "service", percentileList(all.Service), []float64{3000, 6000, 12000, nan, nan})
	same(t, "scheduling lag", percentileList(all.SchedulingLag), []float64{1000, 2000, 4000, 10000, 10000})
	for i, samples := range []int64{10_000, 10_000, 9980} {
		if c := f.Curves[i]; c.Kind != result.Kinds[i] || c.CompletedShare != 9980/float64(samples) {
			t.Errorf("%s curve is finite to %v, want 9,980 of %d", c.Kind, c.CompletedShare, samples)
		}
	}
	// A curve has 50 points per nine, up to half a sample: log10(20,000) = 4.301 nines.
	c := f.Curves[0]
	same(t, "points", len(c.Points), 216)
	same(t, "points at 0, 0.5, 1.5, 2.5 and 3 nines", []Quantile{c.Points[0], c.Points[25], c.Points[75], c.Points[125], c.Points[150]},
		[]Quantile{{0, 4000}, {0.6838, 8000}, {0.9684, 16000}, {0.9968, 40000}, {0.999, inf}})
	same(t, "nines of the last two of these", []float64{-math.Log10(1 - c.Points[125].P), -math.Log10(1 - c.Points[150].P)}, []float64{2.5, 3})
	// n >= 6.6349 p/(1-p) holds up to 1-p = 1/1508.2, which is 3.178 nines.
	same(t, "supported nines", -math.Log10(1-c.MaxSupportedQuantile), 3.17)
	empty := CurveOf(result.Response, hlog.NewCounts())
	same(t, "empty curve", []float64{empty.CompletedShare, empty.MaxSupportedQuantile, float64(len(empty.Points))}, []float64{1, 0, 0})
}

// edit replaces the lines of a file of a run folder.
func edit(t *testing.T, dir, name string, change func(lines []string) []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	put(t, dir, name, strings.Join(change(strings.Split(strings.TrimSpace(string(text)), "\n")), "\n")+"\n")
}

func put(t *testing.T, dir, name, text string) {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestLatenciesEndBeforeTheFirstCorruptInterval(t *testing.T) {
	var seconds []sample.Second
	for s := range 3 {
		seconds = append(seconds, sample.Second{T: s, Op: "get", OK: sample.Latencies{400: 100}, Failed: 2, InDoubt: 3},
			sample.Second{T: s, Op: "put", OK: sample.Latencies{900: 10}})
	}
	dir := writeExactRun(t, 3, seconds...)
	edit(t, dir, "put-response.hlog", func(lines []string) []string { return append(lines[:len(lines)-1], "garbage") })
	f := load(t, dir)
	same(t, "samples", f.Run.Summary.All.Response.Samples, 3*(100+10+2+3))
	same(t, "curves", len(f.Curves), 0)
	same(t, "p50 by second", []float64{f.Seconds[1].P50, f.Seconds[2].P50}, []float64{400, nan})
	reporttest.Contains(t, f.Run.Summary.Damage().Text, "put-response.hlog is cut short")
}

func TestWithoutLogsTheSecondsShowTheBusiestOperation(t *testing.T) {
	f := Derive(&result.Run{Dir: t.TempDir(),
		Summary: result.Summary{Operations: map[string]result.Operation{"delete": {Count: 3}, "get": {Count: 9}, "put": {Count: 5}}},
		Series: []result.SeriesRow{
			{TSec: -1, Op: "get", OK: 50},
			{Op: "get", OK: 9, ResponseP50US: 400, ResponseP90US: 700, ResponseP99US: 1500, ResponseMaxUS: 6000},
			{Op: "put", OK: 5, ResponseP50US: 900, ResponseP90US: 1100, ResponseP99US: 2500, ResponseMaxUS: 8000}}})
	same(t, "operation", f.LatencyOp, "get")
	same(t, "bins", f.Bins,
		[]Bin{{Seconds: 1, OK: 14, OKLow: 14, OKHigh: 14, P50: 400, P99: 1500, P999: nan, Max: 6000, P99Low: 1500, P99High: 1500}})
	expect.Equal(t, "Windows", f.Windows, nil)
	expect.Equal(t, "HeatMap", f.HeatMap, nil)
	expect.Equal(t, "has curves", f.Curves != nil, false)
}
