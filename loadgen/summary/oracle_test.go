package summary_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
	"headroom/loadgen/summary"
	"headroom/reports/sample"
	"headroom/workloads/expect"
)

// An operation is what a test knows about one request. The oracle works on lists of them, and uses no histogram.
type operation struct {
	second  int
	kind    string
	latency float64 // in nanoseconds; +Inf for a failure
}

// randomOperations returns a load whose rate, latency and share of failures differ from second to second.
func randomOperations(r *rand.Rand, seconds int) (list []operation) {
	for second := range seconds {
		median, failing := 1e5*math.Exp(3*r.Float64()), max(0, r.Float64()-0.9)
		for range r.IntN(300) {
			op := operation{second, []string{"get", "put"}[r.IntN(2)], math.Round(median * math.Exp(r.NormFloat64()))}
			if r.Float64() < failing {
				op.latency = math.Inf(1)
			}
			list = append(list, op)
		}
	}
	return list
}

// writeSeconds starts a run folder, as a generator does that has not ended yet.
func writeSeconds(t *testing.T, s result.Summary, list []operation, seconds int) *result.Writer {
	t.Helper()
	w, err := result.Create(t.TempDir())
	must(t, err)
	w.Checkpoint(s)
	for second := range seconds {
		for _, kind := range []string{"get", "put"} {
			row, latencies := result.SeriesRow{TSec: second, Op: kind}, result.NewLatencies()
			for _, op := range list {
				switch {
				case op.second != second || op.kind != kind:
					continue
				case math.IsInf(op.latency, 1):
					row.Failed++
				default:
					row.OK++
					latencies[0].Record(time.Duration(op.latency))
					latencies[1].Record(time.Duration(op.latency))
				}
				row.Offered++
			}
			w.WriteSecond(row, latencies, time.Unix(int64(1e9-second), 0)) // the clock runs backwards, which must not matter
		}
	}
	w.Flush()
	return w
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// differs allows for the three digits and the resolution of a histogram.
func differs(gotUS, wantUS float64) bool {
	return gotUS != wantUS && (math.IsInf(wantUS, 1) || math.Abs(gotUS-wantUS) > 0.001*wantUS+0.13)
}

// checkAgainstOracle compares a summary with the sorted latencies of the operations that it must cover.
func checkAgainstOracle(t *testing.T, s *result.Summary, list []operation, seconds int) {
	t.Helper()
	byKind := map[string][]float64{}
	for _, op := range list {
		if op.second < seconds {
			byKind[op.kind], byKind["all"] = append(byKind[op.kind], op.latency), append(byKind["all"], op.latency)
		}
	}

	operations := maps.Clone(s.Operations)
	operations["all"] = s.All
	for kind, latencies := range byKind {
		slices.Sort(latencies)
		got, n := operations[kind], float64(len(latencies))
		ok, _ := slices.BinarySearch(latencies, math.Inf(1))
		expect.DeepEqual(t, kind+" counts", []int64{got.Count, got.OK}, []int64{int64(n), int64(ok)})

		for name, p := range map[string]float64{"p50": 0.5, "p90": 0.9, "p99": 0.99, "max": 1} {
			want, us := latencies[int(math.Ceil(p*n))-1]/1e3, got.Response.Value(name)
			if hasTooFew := p < 1 && n < 6.6349*p/(1-p); hasTooFew != math.IsNaN(us) || (!hasTooFew && differs(us, want)) {
				t.Errorf("%s of %s = %v µs, want %v of %v samples", name, kind, us, want, n)
			}
		}
		if kind == "all" {
			expect.DeepEqual(t, "duration and rates", []float64{s.DurationSec, s.OfferedOpsPerSec, s.AchievedOpsPerSec},
				[]float64{float64(seconds), n / float64(seconds), float64(ok) / float64(seconds)})
		}
	}
}

func TestASummaryAgreesWithTheOracleWhileARunLastsAndAtItsEnd(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 1))
			seconds := 2 + r.IntN(14)
			list := randomOperations(r, seconds)

			// The limit is the upper end of a bucket, so the histogram can tell which operations exceed it.
			const limitNS = 1<<20 - 1
			s := result.Summary{Format: result.Format, Loop: "open"}
			w := writeSeconds(t, s, list, seconds)
			running, err := summary.Open(w.Dir())
			must(t, err)
			checkAgainstOracle(t, &running.Summary, list, seconds)
			expect.Equal(t, "verdict", running.Summary.InvalidatingVerdict().Rule, result.RuleIncomplete)

			s.DurationSec, s.SLO = float64(seconds), []result.LimitTest{{Limit: result.Limit{LatencyUS: (limitNS + 0.5) / 1e3}}}
			_, err = summary.Finish(w, &s)
			w.WriteSummary(&s)
			must(t, err, w.Close())
			checkAgainstOracle(t, &s, list, seconds)

			inTime := len(slices.DeleteFunc(slices.Clone(list), func(op operation) bool { return op.latency > limitNS }))
			expect.Equal(t, "operations over the limit", s.SLO[0].OverLimit, int64(len(list)-inTime))
			expect.Equal(t, "goodput", s.GoodputOpsPerSec, float64(inTime)/float64(seconds))

			ended, err := summary.Open(w.Dir())
			must(t, err)
			expect.DeepEqual(t, "the reopened summary", ended.Summary, s)
		})
	}
}

// A power failure can cut any file of a running test, at any byte.
func TestAKilledRunHasTheSecondsThatAllItsFilesCover(t *testing.T) {
	for seed := range uint64(40) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 2))
			list := randomOperations(r, 8)
			w := writeSeconds(t, result.Summary{Format: result.Format}, list, 8)
			must(t, w.Close())

			name := []string{"series.csv", "get-response.hlog", "put-response.hlog", "put-lateness.hlog"}[r.IntN(4)]
			text, err := os.ReadFile(filepath.Join(w.Dir(), name))
			must(t, err)
			lines := bytes.SplitAfter(text, []byte("\n"))
			seconds := 1 + r.IntN(7)
			whole := len(lines) - 1 - (8 - seconds)
			if name == "series.csv" {
				whole = 1 + 2*seconds + r.IntN(2) // the next second may have one of its two rows
			}
			cut := append(bytes.Join(lines[:whole], nil), lines[whole][:r.IntN(12)]...)
			must(t, os.WriteFile(filepath.Join(w.Dir(), name), cut, 0o600))

			run, err := summary.Open(w.Dir())
			must(t, err)
			checkAgainstOracle(t, &run.Summary, list, seconds)
		})
	}
}

// The expected values are worked out from the raw files that sample.WriteComplete writes.
func TestEachRawFileGivesItsFigures(t *testing.T) {
	dir := t.TempDir()
	must(t, sample.WriteComplete(dir))
	run, err := summary.Open(dir)
	must(t, err)

	s := &run.Summary
	g, a, f := &s.Generator, &s.Audit, &s.Faults[0]
	check := func(name string, got []float64, want ...float64) {
		t.Helper()
		if !slices.EqualFunc(got, want, func(x, y float64) bool { return math.Abs(x-y) <= 1e-3*math.Abs(y) }) {
			t.Errorf("%s = %v, want %v", name, got, want)
		}
	}
	check("meters", []float64{g.CPUPct, g.GCCPUPct, g.StealPct, g.LoadSec, g.CalibratedOpsPerSec, g.MaxSendOpsPerSec, g.GoSchedDelayP99US},
		100*9.0/24, 100*0.6/24, 0.4, 4, 9000, 450_000, 40.96)
	check("more meters", []float64{*g.MaxSendRateRatio, *s.Shard.ClockOffsetMS, s.SLO[0].StalledShare, s.Operations["get"].OpsPerSec},
		450_000.0/90, -1.25, 0.001, (24*60-2)/24.0)
	check("samples", []float64{float64(g.InFlightPeak), float64(g.TimesHeldBack), g.GCPauseMaxUS, g.InFlightMean, *g.LittlesLawResidual},
		7, 24, 16, 2.15, (2.15-1.72)/2.15)
	check("slowest worker", []float64{float64(g.Lanes), *g.WorstLaneLagP99US}, 2, 5000)
	check("audit", []float64{float64(a.AcknowledgedWrites), float64(a.Corrupt), float64(a.Lost), a.StaleAgeMaxMS, a.CostCPUPct},
		4800, 3, 2, 23, 100*(60*200+30*300)/1e9)
	check("fault", []float64{*f.MaxResponseMS, float64(f.Failed), float64(f.InDoubt), *f.ViewAgreedMS, *f.RedundancyRestoredSec},
		41.5, 3, 1, 130.25, 1.75)
	check("device reads", []float64{*s.DeviceReadsPerGet}, 700*24/1438.0)
	expect.DeepEqual(t, "histories", *a.Linear,
		result.LinearizabilityCheck{Promised: true, Keys: 2, Windows: 4, Operations: 406, Violations: 1, Undecided: 1})
	expect.DeepEqual(t, "conflicts", s.Conflicts, []result.Conflict{{Namespace: "default", Cause: "merge", Discarded: 7}})
}

func TestALogOfThirtyHoursIsReadToItsEnd(t *testing.T) {
	const seconds = 30 * 3600
	w := writeSeconds(t, result.Summary{Format: result.Format}, []operation{{0, "get", 1e6}}, 1)
	defer w.Close()
	path := filepath.Join(w.Dir(), "get-response.hlog")
	text, err := os.ReadFile(path)
	lines := slices.Collect(bytes.Lines(text))
	must(t, err, os.WriteFile(path, append(text, bytes.Repeat(lines[len(lines)-1], seconds-1)...), 0o600))

	run := &result.Run{Dir: w.Dir(), Series: slices.Repeat([]result.SeriesRow{{Op: "get", OK: 1}}, seconds)}
	n := 0
	must(t, run.EachResponse(func(_ *result.SeriesRow, bins []hlog.Bin, _ bool) { n += len(bins) }))
	expect.Equal(t, "samples", n, seconds)
}
