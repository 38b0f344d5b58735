package studies

import (
	"encoding/json"
	"math"
	"slices"
	"testing"

	"headroom/loadgen/devicefile"
	"headroom/loadgen/result"
	"headroom/reports/internal/chart"
	"headroom/reports/internal/reporttest"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
)

// ascending returns the percentiles base+1 for p50 to base+5 for the maximum, in microseconds.
func ascending(base float64) result.Percentiles {
	return result.Percentiles{P50: new(base + 1), P90: new(base + 2), P99: new(base + 3), P999: new(base + 4), Max: new(base + 5)}
}

var (
	readLimit  = result.Limit{Op: "get", Percentile: "p99", P: 0.99, LatencyUS: 250}
	writeLimit = result.Limit{Op: "put", Percentile: "p99", P: 0.99, LatencyUS: 750}
)

// search has an answer of 2,000 operations per second, and fails from 3,000 on.
func search() *result.Knee {
	probe := func(n int, outcome result.Outcome) result.Probe {
		rate := 1000 * float64(n)
		return result.Probe{N: n, Phase: result.PhaseProbe, RateOpsPerSec: rate, OfferedOpsPerSec: rate + 10,
			AchievedOpsPerSec: rate - 100,
			Response:          ascending(rate / 10), Outcome: outcome,
			ResourceUse: []result.ResourceUse{{Resource: "cpu", Node: "a", Utilisation: rate / 8000}}}
	}
	k := &result.Knee{SLO: []result.Limit{readLimit, writeLimit}, KneeOpsPerSec: new(2000.0), LowOpsPerSec: new(2000.0),
		HighOpsPerSec: new(3000.0),
		Confirmed:     true, ConfirmSec: 30, MaxSendRateRatio: new(1.2), Bottleneck: result.Bottleneck{Resource: "cpu", Node: "a"},
		Probes: []result.Probe{probe(1, result.SLOMet), probe(4, result.SLOMissed), probe(3, result.SLOMissed), probe(2, result.SLOMet)},
		Audit:  result.Audit{Enabled: true, AcknowledgedWrites: 90, ReadBack: 60, Lost: 1, StaleReads: 2, Corrupt: 3, FalseNotFound: 4}}
	k.Probes[2].Tests = []result.LimitTest{{Limit: readLimit, OverLimit: 12, Samples: 9000},
		{Limit: writeLimit, OverLimit: 40, Samples: 500}}
	last := &k.Probes[3]
	last.Phase, last.Tests = result.PhaseConfirm, []result.LimitTest{{Samples: 800}}
	last.Response.BootstrapCI95 = map[string][2]*float64{"p99": {new(190.0), new(220.0)}}
	last.Response.CI99 = map[string][2]*float64{"p50": {new(200.0), new(202.0)}, "p99": {new(202.0), new(204.0)}}
	k.Response = last.Response
	return k
}

func TestRateSearchShowsEachProbeAndTheConfirmedResult(t *testing.T) {
	d := kneeDocument("", search())
	reporttest.Equal(t, "lead", d.Lead, "2.00k ops/s meets the SLO of p99 of get within 250 µs, p99 of put within 750 µs.")
	reporttest.EqualLines(t, "key numbers", reporttest.KeyNumbers(d),
		"Highest rate within the SLO: 2.00k ops/s (confirmed by a run of 30.0 s)",
		"The knee lies between: 2.00k and 3.00k ops/s (the resulting rate and the lowest failing rate)",
		"p99 at that rate: 203 µs (95% interval 190 to 220 µs)", "Bottleneck: cpu (a)",
		"Generator capacity: 1.2 times (its rate against a null target, relative to this load)")
	table := reporttest.NamedTableLines(t, d, "probes")
	reporttest.EqualLines(t, "probes", append(table[:1], table[3:]...),
		"Probe | phase | offered | achieved | p50 | p99 | beyond the SLO | verdict | why | folder",
		"3 | probe | 3.01k ops/s =3010 | 2.90k ops/s =2900 | 301 µs =301 | 303 µs =303 | 40 (of 500) | fails ! |  | ",
		"2 | confirm | 2.01k ops/s =2010 | 1.90k ops/s =1900 | 201 µs (200 to 202 µs) =201 | "+
			"203 µs (190 to 220 µs) =203 | 0 (of 800) | holds |  | ")
	curve := reporttest.Figure(t, d, "knee")
	reporttest.EqualLines(t, "curve", reporttest.ChartLines(curve), ": (1010, 103) (2010, 203) (3010, 303) (4010, 403)",
		"holds: (1010, 103) (2010, 203), bar 190 to 220 at 2010", "fails: (3010, 303) (4010, 403)")
	b := curve.Wide.Data.(chart.Panel).Bands
	reporttest.Equal(t, "bands", []float64{b[0].From, b[0].To, b[1].From, b[1].To}, []float64{2000, 3000, 2000, 2000})
	reporttest.EqualLines(t, "utilization at the lowest failing rate", reporttest.ChartLines(reporttest.Figure(t, d, "resources")),
		"cpu a: 37.5%, bar 0 to 0.375")
	reporttest.EqualLines(t, "audit", reporttest.NamedTableLines(t, d, "audit")[1:],
		"Acknowledged writes | 90", "Lost | 1 (of 60 checked) !", "Stale reads | 2 !", "Corrupt values | 3 !",
		"False not-found responses | 4 !")
}

func TestRateSearchWithoutAnAuditSaysSo(t *testing.T) {
	k := search()
	k.Audit = result.Audit{Why: "switched off"}
	texts := reporttest.Blocks[page.Text](kneeDocument("", k))
	if want := page.Text("Lost writes were not looked for (no audit: switched off)."); !slices.Contains(texts, want) {
		t.Errorf("the report has the texts %q, want %q among them", texts, want)
	}
}

func TestRateSearchDrawsThePercentileOfItsTarget(t *testing.T) {
	for name, want := range map[string]string{"p50": "101", "p90": "102", "p99": "103", "p99_9": "104"} {
		k := search()
		k.SLO, k.Probes = append(k.SLO, result.Limit{Percentile: name, P: 0.9, LatencyUS: 600}), k.Probes[:1]
		k.Probes[0].OfferedOpsPerSec = 1000
		reporttest.EqualLines(t, name, reporttest.ChartLines(kneeChart(k))[1:], "holds: (1000, "+want+")", "SLO 600 µs: (0, 600) (1050, 600)")
	}
}

func TestRateSearchReportsDoubtsBeyondFivePercent(t *testing.T) {
	check := func(outcome result.Outcome, rate float64, want string) {
		t.Helper()
		reporttest.Equal(t, "doubts", probeCaveats(&result.Knee{KneeOpsPerSec: new(200.0),
			Probes: []result.Probe{{Outcome: outcome, OfferedOpsPerSec: rate}}}), want)
	}
	check(result.SLOMet, 209, "")
	check(result.SLOMet, 211, "; a probe at 211 ops/s also passed")
	check(result.Undecided, 191, "; its probe was inconclusive")
	check(result.Undecided, 189, "")
	k := search()
	k.MaxSendRateRatio, k.Probes = new(1.19), []result.Probe{k.Probes[0], k.Probes[3]}
	reporttest.Equal(t, "too little generator capacity", kneeValues(k)[4].Bad, true)
	reporttest.Contains(t, utilizationChart(k).Caption, "At 2.01k ops/s")
	h := &result.Hysteresis{OverloadOpsPerSec: 300, RecoveryOpsPerSec: 100}
	reporttest.Contains(t, hysteresisText(h), "overload of 300 ops/s the SLO was still missed at 100 ops/s")
	h.Recovered = true
	reporttest.Contains(t, hysteresisText(h), "overload of 300 ops/s the SLO was met again at 100 ops/s: the cluster recovers")
}

const deviceJSON = `{"path": "dev", "class": "ssd", "size_bytes": 1073741824, "rate_ops_per_s": 3000,
	"act_x": 1.5, "passed": true, "emulation": {"profile": "nvme", "dilation": 20},
	"load": {"reads_per_s": 2000, "blocks_per_s": 24, "block_bytes": 131072, "record_bytes": 1536},
	"worst_slice": 1, "searched": [{"rate_ops_per_s": 3000, "passed": true}, {"rate_ops_per_s": 6000, "why": "slow"}], "slices": [
	{"t_s": 0, "seconds": 10, "passed": true, "over": [0], "kinds": [
		{"kind": "read", "response_us": {"p50": 110, "p99": 120}}, {"kind": "write", "response_us": {"p50": 510, "p99": 520}}]},
	{"t_s": 10, "seconds": 5, "over": [0.01, 0.0625, 0.02], "kinds": [
		{"kind": "read", "response_us": {"p50": 130, "p99": 140}}, {"kind": "write", "response_us": {"p50": 530, "infinite": ["p99"]}}]}]}`

func TestDeviceSlicesKeepReadsAndWritesApart(t *testing.T) {
	var v deviceResult
	if err := json.Unmarshal([]byte(deviceJSON), (*devicefile.Document)(&v)); err != nil {
		t.Fatal(err)
	}
	reporttest.EqualLines(t, "table", reporttest.TableLines(sliceTable(&v)), "Slice | verdict | largest share over a limit | read p99 | write p99",
		"0 to 10 s | passed | 0% | 120 µs =120 | 520 µs =520",
		"10 to 15 s (the worst) | failed ! | 6.25% | 140 µs =140 | ∞ (failed operations) !")
	reporttest.EqualLines(t, "chart", reporttest.ChartLines(timeSliceChart(&v)), "read: (5, 120) (12.5, 140)", "write: (5, 520) (12.5, +Inf)")
	reporttest.EqualLines(t, "search", reporttest.TableLines(searchTable(&v))[1:], "3.00k ops/s =3000 | passed | ",
		"6.00k ops/s =6000 | failed ! | slow")
	reporttest.EqualLines(t, "key numbers", reporttest.ValueLines(deviceValues(&v)...)[1:],
		"Load: 3.00k ops/s (2.00k reads and 24 blocks of 128 KiB a second)",
		"Size: 1.00 GiB", "Dilation: 20 (driven at 150 ops/s: latencies and limits here are 20 times those of the device itself) bad")
	reporttest.Contains(t, deviceTitle(&v), "passes at 3.00k ops/s (1.5x of ACT), time-dilated 20 times")
}

func TestOverloadShowsEachPhase(t *testing.T) {
	o := &result.Overload{RateOpsPerSec: 1000, OverloadShare: 1.2, NormalShare: 0.8, BeforeSec: 2, OverloadSec: 3, AfterSec: 40,
		BaselineP99US: new(300.0),
		OverloadP99US: new(9000.0), ThresholdUS: 600, StableSec: 5, RecoverSec: new(0.5), OverloadReached: true, InFlightPeak: 77}
	reporttest.Equal(t, "title", overloadTitle(o), "After 3.00 s at 120% of 1.00k ops/s the latency recovered within 500 ms")
	reporttest.EqualLines(t, "key numbers", reporttest.ValueLines(overloadValues(o)...),
		"Recovered after: 500 ms (until p99 stayed at or below 600 µs for 5.00 s)",
		"p99 before: 300 µs (median of the seconds at 80% of the rate)",
		"p99 during the overload: 9.00 ms (median of its seconds)", "Peak operations in flight: 77")
	f := &stats.RunStats{Bins: []stats.Bin{{T: 0, Offered: 5, P99: math.NaN()}, {T: 1, Offered: 800, P99: 310},
		{T: 2, Offered: 1200, P99: 8000},
		{T: 4, Offered: 1190, P99: 9500}, {T: 5, Offered: 810, P99: 700}}}
	// Each phase begins at the end of the previous one. The axis has a margin of 5 % of its range.
	reporttest.EqualLines(t, "chart", reporttest.ChartLines(hysteresisLoopChart(f, o)), "before: (800, 310)",
		"overload: (800, 310) (1200, 8000) (1190, 9500)",
		"after: (1190, 9500) (810, 700)", "threshold: (780, 600) (1220, 600)")

	o.RecoverSec, o.OverloadP99US = nil, new(600.0)
	reporttest.Contains(t, overloadTitle(o), "did not recover within 40.0 s at 80%")
	values := reporttest.ValueLines(overloadValues(o)...)
	reporttest.Contains(t, values[0]+values[2], "never (within the 40.0 s watched) bad", "a mild overload")
}

func TestCalibrationHasEachValueInItsColumn(t *testing.T) {
	d := calibrationDocument(&result.Calibration{ClockNS: 25, NSPerOp: 400, AllocsPerOp: 0.5, NullOpsPerSec: 2e6, Lanes: 3,
		Rows: []result.CalibrationRow{{WaitMethod: "timer", RateOpsPerSec: 1000, AchievedOpsPerSec: 990,
			SchedulingLag: ascending(100), CPUPct: 7}}})
	reporttest.EqualLines(t, "key numbers", reporttest.KeyNumbers(d), "Highest rate into a null target: 2.00M ops/s (3 workers)",
		"Cost of an operation: 400 ns (0.50 allocations)", "One reading of the clock: 25 ns")
	reporttest.EqualLines(t, "table", reporttest.NamedTableLines(t, d, "lateness"), "Waiting | rate | achieved | p50 | p99 | max | CPU",
		"timer | 1.00k ops/s =1000 | 990 ops/s =990 | 101 µs =101 | 103 µs =103 | 105 µs =105 | 7% =7")
	reporttest.EqualLines(t, "chart", reporttest.ChartLines(reporttest.Figure(t, d, "lateness")),
		"timer at 1.00k/s: 103 µs, bar 101 to 103, dot 103")
}

// threeDevices has a knee, a rate within 1 % of it, and a device that ran ten times slower than real time.
func threeDevices() *result.Matrix {
	cell := func(device string, rate, p50, p99 float64) result.Cell {
		return result.Cell{Values: map[string]string{"device": device}, State: result.CellDone, Loop: "open",
			KneeOpsPerSec: &rate, AchievedOpsPerSec: rate, P50US: &p50, P99US: &p99}
	}
	m := &result.Matrix{Axes: []result.Axis{{Name: "device", Values: []string{"hdd", "dram", "nvme", "tape"}}},
		SLO: []result.Limit{{Percentile: "p99", P: 0.99, LatencyUS: 950}, {Percentile: "p50", P: 0.5, LatencyUS: 650}},
		Cells: []result.Cell{cell("hdd", 20, 5000, 8000), cell("dram", 700, 110, 330), cell("nvme", 990, 120, 320),
			{Values: map[string]string{"device": "tape"}, State: result.CellFailed}}}
	m.Cells[0].Device, m.Cells[0].Failed, m.Cells[0].LostWrites = &result.Device{Class: "hdd", Dilation: 10}, 6, 7
	m.Cells[1].KneeOpsPerSec, m.Cells[1].NodeCPUPct, m.Cells[1].NodeRSSBytes = new(1000.0), new(85.0), 3<<20
	return m
}

func TestMatrixRanksByRateAndTiesByP99(t *testing.T) {
	m := threeDevices()
	d := matrixDocument(m)
	reporttest.EqualLines(t, "key numbers", reporttest.KeyNumbers(d), "Highest throughput: 1.00k ops/s (reached by 2 combinations)",
		"Lowest p99: 320 µs (nvme, at 990 ops/s)",
		"Latency target: 950 µs (p99 of all operations within 950 µs, p50 of all operations within 650 µs)",
		"Combinations completed: 3 of 4 caution")
	reporttest.EqualLines(t, "ranking", reporttest.NamedTableLines(t, d, "cells"),
		"Rank | Device type | Throughput | Latency p50 | Latency p99 | Failed operations | Lost writes | Busiest resource",
		"1 | nvme | 990 ops/s =990 | 120 µs | 320 µs | 0 | 0 | ", "2 | dram | 1.00k ops/s =1000 | 110 µs | 330 µs | 0 | 0 | ",
		"3 | hdd | 200 ops/s (converted to real time from an emulation 10 times slower) =200 ! | 500 µs | 800 µs | 6 ! | 7 ! | ",
		"– | tape | failed ! |  |  |  |  | ")
	reporttest.EqualLines(t, "by device", reporttest.NamedTableLines(t, d, "by-device")[1:4], "hdd | 200 ops/s (7 acknowledged writes lost) =200 !",
		"dram | 1.00k ops/s (p99 330 µs) =1000", "nvme | 990 ops/s (p99 320 µs) =990")
	reporttest.Contains(t, reporttest.TableLines(runTable(m).(page.Details).Blocks[0].(*page.Table))[2], "dram | 85% =85 | 3.00 MiB")
	reporttest.EqualLines(t, "curves", reporttest.ChartLines(reporttest.Figure(t, d, "curves")), "nvme: (990, 320)", "dram: (1000, 330)",
		"hdd: (200, 800)",
		"target 950 µs: (0, 950) (1000, 950)")
	reporttest.EqualLines(t, "rates", reporttest.ChartLines(reporttest.Figure(t, d, "rates")), "nvme: 990 ops/s, bar 0 to 990",
		"dram: 1.00k ops/s, bar 0 to 1000",
		"hdd: 200 ops/s, bar 0 to 200")

	m.Cells = m.Cells[1:3]
	reporttest.EqualLines(t, "equal rates", reporttest.ChartLines(cellChart(m)), "nvme: 320 µs, bar 120 to 320, dot 320",
		"dram: 330 µs, bar 110 to 330, dot 330")
	m.Cells[1].KneeOpsPerSec = new(989.0)
	reporttest.Equal(t, "no tie", matrixTitle(m), "2 of 2 combinations completed; the highest throughput is 1.00k ops/s, with dram")
}

func TestMatrixRanksOnlyAMeasuredMaximum(t *testing.T) {
	m := threeDevices()
	m.SLO, m.Cells = nil, m.Cells[:2]
	m.Cells[0].Device.Dilation, m.Cells[0].LostWrites = 200, 0
	for i := range m.Cells {
		m.Cells[i].KneeOpsPerSec, m.Cells[i].AchievedOpsPerSec = nil, 1000
	}
	reporttest.Equal(t, "at a rate", matrixTitle(m), "2 of 2 combinations completed; no maximum throughput was measured, so none is ranked")
	for _, row := range reporttest.NamedTableLines(t, matrixDocument(m), "cells")[1:] {
		reporttest.Contains(t, row, "– | ", "1.00k ops/s (not a maximum)")
	}

	m.Cells[0].KneeOpsPerSec, m.Cells[0].IsBound = new(1000.0), true
	m.Cells[1].Loop = "closed"
	reporttest.Equal(t, "a search that ended at --max", matrixTitle(m), "2 of 2 combinations completed; the highest throughput is 1.00k ops/s, with dram")
}
