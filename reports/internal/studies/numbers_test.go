package studies

import (
	"encoding/json"
	"slices"
	"testing"

	"headroom/loadgen/devicefile"
	"headroom/loadgen/result"
	"headroom/reports/internal/chart"
	"headroom/reports/internal/reporttest"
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
	last.Response.CI99 = map[string][2]*float64{"p50": {new(200.0), new(202.0)}, "p99": {new(190.0), new(220.0)}}
	k.Response = last.Response
	return k
}

func TestRateSearchShowsEachProbeAndTheConfirmedResult(t *testing.T) {
	d := pageOf(t, search())
	reporttest.Equal(t, "lead", d.Lead, "2.00k ops/s meets the SLO of p99 of get within 250 µs, p99 of put within 750 µs.")
	reporttest.EqualLines(t, "key numbers", reporttest.KeyNumbers(d),
		"Highest rate within the SLO: 2.00k ops/s (confirmed by a run of 30.0 s)",
		"Lowest failing rate: 3.00k ops/s (the knee lies below it)",
		"p99 at the highest rate: 203 µs (190 to 220 µs)", "Bottleneck: cpu (a)",
		"Generator capacity: 1.2 times (its rate against a null target, relative to this load)")
	table := reporttest.NamedTableLines(t, d, "probes")
	reporttest.EqualLines(t, "probes", append(table[:1], table[3:]...),
		"Probe | phase | offered [ops/s] | achieved [ops/s] | p50 [us] | p99 [us] | beyond the SLO | verdict",
		"3 | probe | 3.01k ops/s =3010 | 2.90k ops/s =2900 | 301 µs =301 | 303 µs =303 | 40 (of 500) | fails !",
		"2 | confirm | 2.01k ops/s =2010 | 1.90k ops/s =1900 | 201 µs (200 to 202 µs) =201 | "+
			"203 µs (190 to 220 µs) =203 | 0 (of 800) | holds")
	curve := reporttest.Figure(t, d, "knee")
	reporttest.EqualLines(t, "curve", reporttest.ChartLines(curve), ": (1010, 103) (2010, 203) (3010, 303) (4010, 403)",
		"holds: (1010, 103) (2010, 203), bar 190 to 220 at 2010", "fails: (3010, 303) (4010, 403)")
	b := curve.Wide.Data.(chart.Panel).Bands
	reporttest.Equal(t, "bands", []float64{b[0].From, b[0].To, b[1].From, b[1].To}, []float64{2000, 3000, 2000, 2000})
	reporttest.EqualLines(t, "utilization at the lowest failing rate", reporttest.ChartLines(reporttest.Figure(t, d, "resources")),
		"cpu a: 37.5%, bar 0 to 0.375")
	reporttest.EqualLines(t, "audit", reporttest.NamedTableLines(t, d, "audit")[1:3],
		"Acknowledged writes | 90", "Lost (missing at the final read-back) | 1 !")
}

func TestRateSearchWithoutAnAuditSaysSo(t *testing.T) {
	k := search()
	k.Audit = result.Audit{Why: "switched off"}
	texts := reporttest.Blocks[page.Placeholder](pageOf(t, k))
	if want := page.Placeholder("Lost writes were not looked for (no audit: switched off)."); !slices.Contains(texts, want) {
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

func TestRateSearchReportsItsDoubts(t *testing.T) {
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
	var v devicefile.Document
	if err := json.Unmarshal([]byte(deviceJSON), &v); err != nil {
		t.Fatal(err)
	}
	reporttest.EqualLines(t, "table", reporttest.TableLines(sliceTable(&v)), "Slice | verdict | largest share over a limit | read p99 | write p99",
		"0 to 10 s | passed | 0% | 120 µs =120 | 520 µs =520",
		"10 to 15 s (the worst) | failed ! | 6.25% | 140 µs =140 | ∞ (failed operations) =inf !")
	reporttest.EqualLines(t, "search", reporttest.NamedTableLines(t, pageOf(t, &v), "searched")[1:], "1 | 3.00k ops/s =3000 | passed | ",
		"2 | 6.00k ops/s =6000 | failed ! | slow")
	reporttest.EqualLines(t, "key numbers", reporttest.ValueLines(deviceValues(&v)...)[1:],
		"Load: 3.00k ops/s (2.00k reads and 24 blocks of 128 KiB a second)",
		"Size: 1.00 GiB", "Dilation: 20 (driven at 150 ops/s: latencies and limits here are 20 times those of the device itself) bad")
	reporttest.Contains(t, deviceTitle(&v), "passes at 3.00k ops/s (1.5x of ACT), time-dilated 20 times")
}

func TestOverloadShowsEachPhase(t *testing.T) {
	o := &result.Overload{RateOpsPerSec: 1000, OverloadShare: 1.2, NormalShare: 0.8, BeforeSec: 2, OverloadSec: 3, AfterSec: 40,
		BaselineP99US: new(300.0),
		OverloadP99US: new(9000.0), ThresholdUS: 600, StableSec: 5, RecoverSec: new(0.5), OverloadReached: true, InFlightPeak: 77}
	d := pageOf(t, o)
	reporttest.Equal(t, "lead", d.Lead, "After 3.00 s at 120% of 1.00k ops/s the latency recovered within 500 ms.")
	reporttest.EqualLines(t, "key numbers", reporttest.KeyNumbers(d),
		"Recovered after: 500 ms (until p99 stayed at or below 600 µs for 5.00 s)",
		"p99 before: 300 µs (median of the seconds at 80% of the rate)",
		"p99 during the overload: 9.00 ms (median of the seconds at 120% of the rate)", "Peak operations in flight: 77")
	reporttest.EqualLines(t, "phases", reporttest.NamedTableLines(t, d, "phases")[1:],
		"before | 800 ops/s =800 | 300 µs =300", "overload | 1.20k ops/s =1200 | 9.00 ms =9000")

	o.RecoverSec = nil
	d = pageOf(t, o)
	reporttest.Contains(t, d.Lead, "did not recover within 40.0 s at 80%")
	reporttest.Contains(t, reporttest.KeyNumbers(d)[0], "never (within the 40.0 s watched) bad")
}

func TestCalibrationHasEachValueInItsColumn(t *testing.T) {
	d := pageOf(t, &result.Calibration{ClockNS: 25, NSPerOp: 400, AllocsPerOp: 0.5, NullOpsPerSec: 2e6, Lanes: 3,
		Rows: []result.CalibrationRow{{WaitMethod: "timer", RateOpsPerSec: 1000, AchievedOpsPerSec: 990,
			SchedulingLag: ascending(100), CPUPct: 7}}})
	reporttest.EqualLines(t, "key numbers", reporttest.KeyNumbers(d), "Highest rate into a null target: 2.00M ops/s (3 workers)",
		"Cost of an operation: 400 ns (0.50 allocations)", "One reading of the clock: 25 ns")
	reporttest.EqualLines(t, "table", reporttest.NamedTableLines(t, d, "lateness"),
		"Waiting | offered [ops/s] | achieved [ops/s] | p50 [us] | p99 [us] | max [us] | CPU",
		"timer | 1.00k ops/s =1000 | 990 ops/s =990 | 101 µs =101 | 103 µs =103 | 105 µs =105 | 7% =7")
	reporttest.EqualLines(t, "chart", reporttest.ChartLines(reporttest.Figure(t, d, "latency")),
		"timer at 990 ops/s: 103 µs, bar 101 to 103, dot 103")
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
	d := pageOf(t, m)
	reporttest.EqualLines(t, "key numbers", reporttest.KeyNumbers(d), "Highest throughput: 1.00k ops/s (reached by 2 combinations)",
		"Lowest p99: 320 µs (nvme, at 990 ops/s)",
		"Combinations completed: 3 of 4 caution")
	reporttest.Contains(t, d.Digest.Facts[0], "p99 of all operations within 950 µs, p50 of all operations within 650 µs")
	reporttest.EqualLines(t, "ranking", reporttest.NamedTableLines(t, d, "cells"),
		"Combination | achieved [ops/s] | p50 [us] | p99 [us] | rank | errors | lost writes | node CPU | node memory",
		"nvme | 990 ops/s =990 | 120 µs =120 | 320 µs =320 | 1 | 0 | 0 | not recorded | 0 B =0",
		"dram | 1.00k ops/s =1000 | 110 µs =110 | 330 µs =330 | 2 | 0 | 0 | 85% =85 | 3.00 MiB =3145728",
		"hdd | 200 ops/s (in real time, from x10) =200 | 500 µs =500 | 800 µs =800 | 3 | 6 ! | 7 ! | "+
			"not recorded | 0 B =0",
		"tape | failed ! |  |  |  |  |  |  | ")
	reporttest.EqualLines(t, "curves", reporttest.ChartLines(reporttest.Figure(t, d, "curves")), "nvme: (990, 320)", "dram: (1000, 330)",
		"hdd: (200, 800)",
		"target 950 µs: (0, 950) (1000, 950)")
	reporttest.EqualLines(t, "rates", reporttest.ChartLines(reporttest.Figure(t, d, "rates")), "nvme: 990 ops/s, bar 0 to 990",
		"dram: 1.00k ops/s, bar 0 to 1000",
		"hdd: 200 ops/s, bar 0 to 200")

	m.Cells = m.Cells[1:3]
	reporttest.EqualLines(t, "equal rates", reporttest.ChartLines(reporttest.Figure(t, pageOf(t, m), "latency")),
		"nvme at 990 ops/s: 320 µs, bar 120 to 320, dot 320",
		"dram at 1.00k ops/s: 330 µs, bar 110 to 330, dot 330")
	m.Cells[1].KneeOpsPerSec = new(989.0)
	reporttest.Equal(t, "no tie", pageOf(t, m).Lead, "2 of 2 combinations completed; the highest throughput is 1.00k ops/s, with dram.")
}

func TestMatrixRanksOnlyAMeasuredMaximum(t *testing.T) {
	m := threeDevices()
	m.SLO, m.Cells = nil, m.Cells[:2]
	m.Cells[0].Device.Dilation, m.Cells[0].LostWrites = 200, 0
	for i := range m.Cells {
		m.Cells[i].KneeOpsPerSec, m.Cells[i].AchievedOpsPerSec = nil, 1000
	}
	reporttest.Equal(t, "at a rate", pageOf(t, m).Lead, "2 of 2 combinations completed; no maximum throughput was measured, so none is ranked.")
	for _, row := range reporttest.NamedTableLines(t, pageOf(t, m), "cells")[1:] {
		reporttest.Contains(t, row, "1.00k ops/s (not a maximum)")
	}

	m.Cells[0].KneeOpsPerSec, m.Cells[0].IsBound = new(1000.0), true
	m.Cells[1].Loop = "closed"
	reporttest.Equal(t, "a search that ended at --max", pageOf(t, m).Lead, "2 of 2 combinations completed; the highest throughput is 1.00k ops/s, with dram.")
}
