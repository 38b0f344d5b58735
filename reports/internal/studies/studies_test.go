package studies

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/devicefile"
	"headroom/loadgen/result"
	"headroom/reports/page"
	"headroom/reports/sample"
)

func ptr(v float64) *float64 { return &v }

func study() result.Study {
	return result.Study{ID: "k-1", Command: []string{"headroom-loadgen", "knee", "ycsb-a"}, Started: time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC),
		Target: "4 local nodes", Workload: result.Workload{Name: "ycsb-a"}, SpentSec: 300}
}

// seenFigures are the figures that the tests of this package have seen.
var seenFigures = map[string]bool{}

// document writes v as a study and returns its report as Markdown.
func document(t *testing.T, dir, name string, v any) string {
	t.Helper()
	if err := result.WriteStudy(dir, name, v); err != nil {
		t.Fatal(err)
	}
	d, err := Document(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range d.Figures() {
		seenFigures[f.Name] = true
		for _, x := range append(f.Wide.LayoutProblems(), f.Narrow.LayoutProblems()...) {
			t.Errorf("figure %s: %s", f.Name, x)
		}
	}
	var html, md bytes.Buffer
	if err := errors.Join(page.WriteHTML(&html, d), page.WriteMarkdown(&md, d)); err != nil {
		t.Fatal(err)
	}
	broken := regexp.MustCompile(`NaN|[+-]?\bInf\b|%!|<nil>|<script>alert`)
	if m := broken.FindString(html.String() + md.String()); m != "" {
		t.Errorf("the report holds %q", m)
	}
	return md.String()
}

// pageOf returns the report of a study without runs.
func pageOf(t *testing.T, document any) *page.Document {
	t.Helper()
	d, err := Build(t.TempDir(), document)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// A killed study has no verdict on its end. The releases up to 0.10 did not mark it as incomplete either.
func TestAStoredStudyWithoutAResultDoesNotPass(t *testing.T) {
	f := func(name, format string, fields map[string]any, want result.Decision) {
		t.Helper()
		dir := t.TempDir()
		fields["format"] = format
		if err := result.WriteStudy(dir, name, fields); err != nil {
			t.Fatal(err)
		}
		_, document, err := Read(dir)
		if err != nil {
			t.Fatal(err)
		}
		s, err := New(dir, document)
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := s.Conclude(); got != want {
			t.Errorf("%s with %v: %s, want %s", name, fields, got, want)
		}
	}
	type fields = map[string]any
	cells := func(state string) fields { return fields{"cells": []fields{{"state": "done"}, {"state": state}}} }

	f(result.KneeFile, result.KneeFormat, fields{"answer_ops_per_s": 100}, result.GatePass)
	f(result.KneeFile, result.KneeFormat, fields{"answer_ops_per_s": 100, "incomplete": true}, result.GateUndecided)
	f(result.KneeFile, result.KneeFormat, fields{}, result.GateUndecided)
	f(result.OverloadFile, result.OverloadFormat, fields{"overloaded": true, "recover_s": 1}, result.GatePass)
	f(result.OverloadFile, result.OverloadFormat, fields{}, result.GateUndecided)
	f(result.MatrixFile, result.MatrixFormat, cells("skipped"), result.GatePass)
	f(result.MatrixFile, result.MatrixFormat, cells("pending"), result.GateUndecided)
	f(result.MatrixFile, result.MatrixFormat, cells("failed"), result.GateFail)
	for _, gate := range []result.Decision{result.GatePass, result.GateUndecided, result.GateFail} {
		f(result.ComparisonFile, result.ComparisonFormat, fields{"candidate": "b", "gate": gate}, gate)
	}
	busy := []result.Verdict{result.RuleGeneratorLimited.Verdictf(result.Fail, "busy")}
	f(devicefile.FileName, devicefile.Format, fields{"outcome": "passed"}, result.GatePass)
	f(devicefile.FileName, devicefile.Format, fields{"outcome": "inconclusive", "verdicts": busy}, result.GateUndecided)
	f(devicefile.FileName, devicefile.Format, fields{"outcome": "failed", "incomplete": true}, result.GateFail)
}

// TestEveryFigureOfAStudyHasLabelsApart draws each kind once more; document
// looks at the labels.
func TestEveryFigureOfAStudyHasLabelsApart(t *testing.T) {
	clear(seenFigures)
	long := strings.Repeat("very-long-", 6)
	k := knee()
	for i := range 30 {
		p := k.Probes[i%4]
		p.OfferedOpsPerSec, p.RateOpsPerSec = 20_000+float64(i), 20_000+float64(i)
		for n := range 30 {
			p.ResourceUse = append(p.ResourceUse,
				result.ResourceUse{Resource: long, Node: fmt.Sprint(long, n), Utilisation: float64(n) / 20})
		}
		k.Probes = append(k.Probes, p)
	}
	document(t, t.TempDir(), result.KneeFile, k)
	dir := t.TempDir()
	if err := sample.WriteLarge(filepath.Join(dir, "run"),
		sample.LargeRunConfig{Seconds: 300, Operations: 2, Nodes: 1, Samples: 300}); err != nil {
		t.Fatal(err)
	}
	o := &result.Overload{
		Study:           study(),
		RateOpsPerSec:   900,
		OverloadShare:   1.2,
		NormalShare:     0.8,
		BeforeSec:       100,
		OverloadSec:     100,
		AfterSec:        100,
		ThresholdUS:     3000,
		RecoverSec:      ptr(4),
		OverloadReached: true,
		Dir:             "run",
	}
	o.Format = result.OverloadFormat
	document(t, dir, result.OverloadFile, o)
	m := &result.Matrix{Study: study(), Axes: []result.Axis{{Name: "workload", Values: []string{long}}, {Name: "nodes"}}}
	m.Format = result.MatrixFormat
	for n := range 40 {
		m.Cells = append(m.Cells, result.Cell{
			N:             n,
			Values:        map[string]string{"workload": long, "nodes": fmt.Sprint(n)},
			State:         result.CellDone,
			KneeOpsPerSec: ptr(float64(n) * 1e4),
		})
		m.Axes[1].Values = append(m.Axes[1].Values, fmt.Sprint(n))
	}
	document(t, t.TempDir(), result.MatrixFile, m)
	c := &result.Calibration{Study: study(), NullOpsPerSec: 1.2e6, NSPerOp: 410, Lanes: 2}
	c.Format = result.CalibrateFormat
	for n := range 30 {
		c.Rows = append(c.Rows, result.CalibrationRow{
			WaitMethod:    long,
			RateOpsPerSec: 1e5 * float64(n),
			SchedulingLag: result.Percentiles{P50: ptr(0), P99: ptr(80e6)},
		})
	}
	document(t, t.TempDir(), result.CalibrateFile, c)
	for _, want := range []string{"knee", "resources", "throughput", "latency", "heat", "rates"} {
		if !seenFigures[want] {
			t.Errorf("no figure %s: nothing is tested of it", want)
		}
	}
}

func wantText(t *testing.T, text string, list ...string) {
	t.Helper()
	for _, want := range list {
		if !strings.Contains(text, want) {
			t.Errorf("the report does not say %q:\n%.1200s", want, text)
		}
	}
}

func knee() *result.Knee {
	probe := func(n int, rate, p99 float64, o result.Outcome) result.Probe {
		return result.Probe{
			N:                 n,
			Phase:             result.PhaseBisect,
			RateOpsPerSec:     rate,
			OfferedOpsPerSec:  rate,
			AchievedOpsPerSec: rate * 0.99,
			Outcome:           o,
			Reason:            "decided",
			Response: result.Percentiles{
				P50:     ptr(p99 / 3),
				P99:     ptr(p99),
				Samples: 9000,
				CI99:    map[string][2]*float64{"p99": {ptr(p99 * 0.9), ptr(p99 * 1.2)}},
			},
			Tests:       []result.LimitTest{{Samples: 9000, OverLimit: 12}},
			ResourceUse: []result.ResourceUse{{Resource: "node-cpu", Node: "node2", Utilisation: 0.96}},
		}
	}
	return &result.Knee{
		Study:         func() result.Study { s := study(); s.Format = result.KneeFormat; return s }(),
		SLO:           []result.Limit{{Percentile: "p99", P: 0.99, LatencyUS: 2000}},
		KneeOpsPerSec: ptr(20_000),
		LowOpsPerSec:  ptr(20_000),
		HighOpsPerSec: ptr(22_000),
		Confirmed:     true,
		ConfirmSec:    60,
		Response:      result.Percentiles{P99: ptr(1700)},
		Bottleneck:    result.Bottleneck{Resource: "node-cpu", Node: "node2", Text: "The CPU of node2 is at 96%."},
		Hysteresis:    &result.Hysteresis{OverloadOpsPerSec: 24_000, RecoveryOpsPerSec: 16_000, Recovered: true},
		Probes: []result.Probe{probe(1, 10_000, 900, result.SLOMet), probe(2, 20_000, 1700, result.SLOMet),
			probe(3, 22_000, 4800, result.SLOMissed), probe(4, 60_000, 9e5, result.GeneratorLimited)},
	}
}

func TestAKneeIsSaidWithItsIntervalAndItsLimit(t *testing.T) {
	wantText(t, document(t, t.TempDir(), result.KneeFile, knee()),
		"20.0k ops/s meets the SLO of p99 of all operations within 2.00 ms", "Lowest failing rate: **22.0k ops/s**", "confirmed by a run of 60.0 s", "The CPU of node2 is at 96%.",
		"the cluster recovers by itself", "generator-limited", "| 3 | bisect | 22.0k ops/s")
	k := knee()
	k.KneeOpsPerSec, k.LowOpsPerSec, k.Probes, k.Hysteresis, k.DuringFault = nil, nil, nil, nil, "kill"
	wantText(t, document(t, t.TempDir(), result.KneeFile, k), "No rate was shown to meet the SLO of p99 of all operations within 2.00 ms while a node is killed and restarted", "Nothing to draw: no probe measured a latency", "22.0k ops/s")
	k = knee()
	k.Confirmed, k.Probes[1].Outcome, k.Probes[3].Outcome = false, result.Undecided, result.SLOMet
	wantText(t, document(t, t.TempDir(), result.KneeFile, k), "within 2.00 ms, not confirmed by a longer run.", "the probes contradict each other", "with the 99% interval of its p99")
	k = knee() // a probe held, and not when its rate was confirmed
	k.KneeOpsPerSec, k.LowOpsPerSec, k.Confirmed = nil, nil, false
	text := document(t, t.TempDir(), result.KneeFile, k)
	wantText(t, text, "**Undecided**", "No rate was shown to meet the SLO of p99 of all operations within 2.00 ms")
	if strings.Contains(text, "at the answer") || strings.Contains(text, "every rate tried failed") {
		t.Errorf("a search without an answer speaks of one:\n%.1500s", text)
	}
	k = knee()
	k.HighOpsPerSec = nil
	wantText(t, document(t, t.TempDir(), result.KneeFile, k), "At least 20.0k ops/s meets")
	wantText(t, document(t, t.TempDir(), result.KneeFile, &result.Knee{Study: result.Study{Format: result.KneeFormat}}), "No rate was shown")
}

func TestAnOverloadSaysWhetherTheTargetRecovers(t *testing.T) {
	dir := t.TempDir()
	if err := sample.WriteLarge(filepath.Join(dir, "run"),
		sample.LargeRunConfig{Seconds: 30, Operations: 1, Nodes: 1, Samples: 900}); err != nil {
		t.Fatal(err)
	}
	o := &result.Overload{
		Study:           study(),
		RateOpsPerSec:   900,
		OverloadShare:   1.2,
		NormalShare:     0.8,
		BeforeSec:       10,
		OverloadSec:     10,
		AfterSec:        10,
		ThresholdUS:     3000,
		StableSec:       3,
		RecoverSec:      ptr(4),
		OverloadReached: true,
		Dir:             "run",
	}
	o.Format = result.OverloadFormat
	wantText(t, document(t, dir, result.OverloadFile, o), "After 10.0 s at 120% of 900 ops/s the latency recovered within 4.00 s", "Throughput")
	o.RecoverSec, o.OverloadP99US = ptr(0), ptr(2900)
	wantText(t, document(t, dir, result.OverloadFile, o), "the latency recovered in the first second.", "at once", "at or below 3.00 ms", "2.90 ms")
	o.RecoverSec = nil
	wantText(t, document(t, dir, result.OverloadFile, o), "did not recover within 10.0 s at 80%", "**never**")
	o.OverloadReached = false
	wantText(t, document(t, dir, result.OverloadFile, o), "did not overload the target")
	o.Dir = "../../etc"
	wantText(t, document(t, dir, result.OverloadFile, o), "the run cannot be read")
}

func TestAMatrixComparesDeviceTypes(t *testing.T) {
	m := &result.Matrix{
		Study: study(),
		Axes: []result.Axis{
			{Name: "workload", Values: []string{"ycsb-a"}},
			{
				Name:   "device",
				Values: []string{"dram", "file", "<script>alert(1)"},
			},
			{Name: "nodes", Values: []string{"2", "3"}},
		},
		SLO: []result.Limit{{Percentile: "p99", P: 0.99, LatencyUS: 2000}},
	}
	m.Format = result.MatrixFormat
	for i, d := range m.Axes[1].Values {
		for _, n := range m.Axes[2].Values {
			c := result.Cell{
				N:             len(m.Cells) + 1,
				Values:        map[string]string{"workload": "ycsb-a", "device": d, "nodes": n},
				State:         result.CellDone,
				KneeOpsPerSec: ptr(float64(10_000 * (i + 1))),
				P99US:         ptr(800),
			}
			if i == 2 {
				c.State, c.Error = result.CellFailed, "no such device"
			}
			m.Cells = append(m.Cells, c)
		}
	}
	wantText(t, document(t, t.TempDir(), result.MatrixFile, m), "4 of 6 combinations completed; the highest throughput is 20.0k ops/s, reached by 2 combinations", "| file, 3-node | 20.0k ops/s |", "**Failed**", "cell 5 failed: no such device")
	wantText(t, document(t, t.TempDir(), result.MatrixFile, &result.Matrix{Study: result.Study{Format: result.MatrixFormat}}), "0 of 0 combinations completed", "The matrix has no combinations")
}

func TestDilatedCellsAreRankedInRealTime(t *testing.T) {
	m := &result.Matrix{Study: study(), Axes: []result.Axis{{Name: "workload", Values: []string{"ycsb-a"}}, {Name: "device", Values: []string{"emulated:nvme", "emulated:hdd", "dram"}}}}
	m.Format = result.MatrixFormat
	for i, d := range []result.Device{{Class: "nvme", Dilation: 20}, {Class: "hdd", Dilation: 1}, {Class: "dram", Dilation: 1}} {
		m.Cells = append(m.Cells, result.Cell{N: i + 1, Values: map[string]string{"workload": "ycsb-a", "device": m.Axes[1].Values[i]}, State: result.CellDone,
			Loop: "closed", AchievedOpsPerSec: 500 * float64(i+1), P99US: ptr(4000), Device: &d, Bottleneck: "device", BottleneckText: "node1's busiest device was used to 97%"})
	}
	text := document(t, t.TempDir(), result.MatrixFile, m)
	wantText(t, text, "the highest throughput is 10.0k ops/s, with emulated:nvme", "10.0k ops/s (in real time, from x20)", "| 200 µs |", "hdd")
	if strings.Contains(text, "Latency against throughput") {
		t.Error("closed loops have a chart of latency against throughput, which is empty")
	}
	m.Cells[0].Device.Dilation = 1
	for i := range m.Cells[1:] { // each took what was offered: nothing to rank
		m.Cells[i].AchievedOpsPerSec, m.Cells[i].OfferedOpsPerSec, m.Cells[i].P50US = 1500, 1500, ptr(900)
	}
	m.Cells[2].OfferedOpsPerSec, m.Cells[2].P50US = 1500, ptr(900)
	wantText(t, document(t, t.TempDir(), result.MatrixFile, m), "all reached 1.50k ops/s, so only their latencies differ")
	for i := range m.Cells {
		m.Cells[i].Loop = "open"
	}
	clear(seenFigures)
	same := document(t, t.TempDir(), result.MatrixFile, m)
	wantText(t, same, "3 of 3 combinations completed; no maximum throughput was measured", "(not a maximum)")
	if !seenFigures["latency"] || seenFigures["rates"] {
		t.Errorf("cells at the rate that was offered: figures %v\n%s", seenFigures, same)
	}
	m.Cells[2].Loop = "closed"
	wantText(t, document(t, t.TempDir(), result.MatrixFile, m), "the highest throughput is 1.50k ops/s, with dram")
}

func TestACalibrationSaysWhatTheGeneratorCanDo(t *testing.T) {
	c := &result.Calibration{
		Study:         study(),
		NullOpsPerSec: 1.2e6,
		NSPerOp:       410,
		Lanes:         2,
		Rows: []result.CalibrationRow{{
			WaitMethod:        "timer",
			RateOpsPerSec:     1e5,
			AchievedOpsPerSec: 1e5,
			SchedulingLag:     result.Percentiles{P50: ptr(20), P99: ptr(80)},
		}},
	}
	c.Format = result.CalibrateFormat
	wantText(t, document(t, t.TempDir(), result.CalibrateFile, c), "This generator offers up to 1.20M ops/s at 410 ns per operation", "| timer | 100k ops/s")
}

func TestFoldersWithoutAStudyAreToldApart(t *testing.T) {
	if _, err := Document(t.TempDir()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Document of an empty folder = %v, want fs.ErrNotExist", err)
	}
	dir := t.TempDir()
	k := knee()
	k.Format = "headroom-knee/9"
	if err := result.WriteStudy(dir, result.KneeFile, k); err != nil {
		t.Fatal(err)
	}
	if _, err := Document(dir); err == nil || errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "headroom-knee/9") {
		t.Errorf("Document of another version = %v, want an error that names it", err)
	}
}

func TestADeviceIsQualifiedWithItsDilation(t *testing.T) {
	dir := t.TempDir()
	if err := sample.WriteLarge(dir, sample.LargeRunConfig{Seconds: 10, Operations: 2, Nodes: 1, Samples: 300}); err != nil {
		t.Fatal(err)
	}
	kinds := []map[string]any{
		{
			"kind":        "read",
			"count":       900,
			"response_us": result.Percentiles{P99: ptr(700)},
		},
		{"kind": "block-write", "response_us": result.Percentiles{Infinite: []string{"p99"}}},
	}
	wantText(t, document(t, dir, devicefile.FileName, map[string]any{"format": devicefile.Format, "path": "/dev/x",
		"class": "nvme", "class_why": "its name", "size_bytes": 1 << 30, "rate_ops_per_s": 3000, "act_x": 1.0,
		"limits": []string{"5% over 1 ms"}, "passed": true, "slices": []map[string]any{{"t_s": 0, "seconds": 5, "kinds": kinds, "over": []float64{0.013}, "passed": true}},
		"searched": []map[string]any{{"rate_ops_per_s": 6000, "passed": false, "why": "too slow"}}, "emulation": map[string]any{"profile": "nvme-x", "dilation": 20}}),
		"The emulated device nvme-x passes at 3.00k ops/s (1x of ACT), with other limits than ACT's (5% over 1 ms), time-dilated 20 times", "driven at 150 ops/s: latencies and limits here are 20 times", "| 0 to 5 s (the worst) | passed | 1.3% | 700 µs |", "Limits: 5% over 1 ms.",
		"| 1 | 6.00k ops/s | **failed** | too slow |")
}

func TestAKneeReportsTheConfirmedRateAndContradictions(t *testing.T) {
	k := knee() // its answer of 20,000 passed only a short probe
	k.Probes[0].Phase, k.Probes[2].Phase, k.Probes[2].RateOpsPerSec = result.PhaseConfirm, result.PhaseConfirm, 15_000
	wantText(t, document(t, t.TempDir(), result.KneeFile, k), "10.0k ops/s meets the SLO", "the probes contradict each other")
	k = knee()
	k.KneeOpsPerSec, k.LowOpsPerSec, k.HighOpsPerSec, k.Confirmed, k.Probes = nil, nil, nil, false, k.Probes[:1]
	k.Probes[0].Outcome = result.Undecided
	wantText(t, document(t, t.TempDir(), result.KneeFile, k), "No rate was shown to meet", "| undecided |")
}
