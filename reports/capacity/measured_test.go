package capacity

import (
	"encoding/json"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/planner/planfile"
	"headroom/reports/internal/reporttest"
	"headroom/reports/page"
	"headroom/workloads/expect"
)

func curveOf(name string, ops float64, by result.Interference) result.Curve {
	around := func(v float64) *result.Estimate {
		return &result.Estimate{Value: v, Low: 0.9 * v, High: 1.1 * v, Rounds: 4, LimitedBy: by}
	}
	return result.Curve{Name: name, Nodes: 2, Cores: 1,
		Summary: &result.CurveSummary{OpsPerSecPerCore: *around(ops), CPUUS: around(40), LoadPerCore: 2000,
			P50US: around(300), P99US: around(900)},
		Points: []result.CurvePoint{{OpsPerSec: 2000, P99US: new(900.0), P50: around(300), P99: around(900),
			Reads: &result.Latency{P99: around(900)}, LimitedBy: by, MeetsLimits: true},
			{OpsPerSec: ops, ClosedLoop: true, P99US: new(9000.0), P50: around(3000), P99: around(9000), LimitedBy: by}}}
}

func TestMeasurementsAndPurchasesAreShownSeparately(t *testing.T) {
	buy := func(device, machine string, nodes int, usd float64) planfile.SizingOption {
		return planfile.SizingOption{Device: device, Type: machine, Copies: 2, Nodes: nodes, USDPerMonth: &usd,
			Storage: map[bool]planfile.Storage{true: planfile.InMemory, false: planfile.OnFlash}[device == "dram"], Measured: &result.CurvePoint{},
			CapacityAfterFailure: &planfile.CapacityAfterFailure{Servers: nodes - 1, OpsPerSecPerServer: 21_000, LoadOpsPerSec: 100_000}}
	}
	p := load(t)
	p.Sizing = &planfile.Sizing{Rig: &planfile.Rig{Nodes: 2, NodeCores: 1, GeneratorCPUs: []int{1}, Clients: 64, InFlight: 64},
		Curves: []result.Curve{curveOf("dram", 30_000, ""), curveOf("file", 12_000, result.BySteal)},
		Options: []planfile.SizingOption{buy("dram", "r7g.large", 9, 900), buy("file", "c6gd.large", 7, 700),
			buy("emulated:nvme", "c6gd.large", 6, 600)}}
	p.Sizing.Options[2].Measured = nil
	html, md := render(t, p)
	wantAll(t, md, "What was measured", "30,000", "27,000–33,000", "≥ 10,800", "≤ 990", "Runs on file were limited by CPU steal time",
		"What to buy", "7 x c6gd.large", "126,000 (6 × 21,000)")
	wantAll(t, html, "lower bound", "file (bound)")
	if strings.Contains(md, "≥ 27,000") || strings.Contains(md, "6 x c6gd.large") || strings.Contains(html, "Disturbed") {
		t.Errorf("the report has a false bound, a second row for one machine, or a false disturbance:\n%s", md)
	}
	p.Sizing.Disturbed, p.Sizing.Disturbances = true, []planfile.Disturbance{{Step: "CPU per read", Cause: result.ByOtherProcess}}
	html, _ = render(t, p)
	wantAll(t, html, ">Disturbed<", "(CPU per read) was disturbed by other processes", "if the disturbed measurements are right")
}

func TestASizingWithoutRoundsOpens(t *testing.T) {
	const stored = `{"host": "2 cores", "options": [{"device": "file", "type": "c6gd.large", "rf": 2, "nodes": 7, "usd_per_month": 700,
		"measured_per_node": {"ops_per_s": 2823, "holds": true}, "origin": "measured"}], "recommended": 0, "cheapest": 0, "fewest": 0,
		"curves": [{"name": "file", "nodes": 2, "points": [{"ops_per_s": 5640, "p50_us": 500, "p99_us": 4000, "holds": true}]}]}`
	p := load(t)
	if err := json.Unmarshal([]byte(stored), &p.Sizing); err != nil {
		t.Fatal(err)
	}
	_, md := render(t, p)
	wantAll(t, md, "7 x c6gd.large", "Throughput per node", "2,820", "a single run without an interval")
}

func TestTheDriftAndTheDelayOfReplicationArePrintedOnce(t *testing.T) {
	s := &planfile.Sizing{Rig: &planfile.Rig{}, Curves: []result.Curve{curveOf("dram", 30_000, ""), curveOf("file", 18_000, "")}}
	for _, c := range s.Curves {
		c.Summary.MachineSpeed = &result.SpeedRange{P10: 0.7, P90: 1.4}
		c.Summary.ReplicationUS = &result.Estimate{Value: 85, Low: 60, High: 110}
	}
	text := plainText(t, PlanOutput(&planfile.Plan{Sizing: s}, OptionalSections{Verbose: true}))
	for _, want := range []string{"70–140%", "85 us for replicating a write"} {
		if strings.Count(text, want) != 1 {
			t.Errorf("want %q once in\n%s", want, text)
		}
	}
}

// A bound is the worse end of its interval, which curveOf puts 10 % from the value.
func TestEveryTableMarksTheResultsOfDisturbedRunsAsBounds(t *testing.T) {
	p := sizingWithDeviceRows(t, "big")
	s := p.Sizing
	s.Curves = s.Curves[:1]
	s.Curves[0].Summary.EchoServerP99US = &result.Estimate{Value: 100, Low: 80, High: 123, LimitedBy: result.BySteal}
	s.Options = []planfile.SizingOption{{Device: s.Curves[0].Name, Measured: &s.Curves[0].Points[0]},
		{Device: s.Curves[0].Name, Measured: &s.Curves[0].Points[1]}}
	f := func(table *page.Table, want ...string) {
		t.Helper()
		text := strings.Join(reporttest.TableLines(table), "\n")
		wantAll(t, text, want...)
		if strings.Contains(text, "0–") {
			t.Errorf("a bound has an interval:\n%s", text)
		}
	}
	f(deviceTable(p.Plan), "≥ 27,000", "≤ 4 ms")
	f(measuredTable(s), "≥ 27,000", "≤ 330 us", "≤ 990 us", "≤ 123 us")
	f(tableOf(t, p, "points"), "≥ 27,000", "≤ 990 us", "≈ 9 ms")
	f(tableOf(t, p, "devices"), "≈ 2,000", "≤ 990 us", "≈ 30,000")

	p.DeviceRows[0].ReadP99RangeMS = nil
	f(deviceTable(p.Plan), "≈ 1.5 ms")

	f(measurementBlocks(&planfile.Verification{CostComparisons: []planfile.CostComparison{
		{Unit: "ms", Measured: new(40.0), Disturbed: true}, {Unit: "IOPS", Measured: new(900.0), Disturbed: true, HigherIsBetter: true},
	}})[0].(*page.Table), "≤ 40 ms", "≥ 900 IOPS")
	kill := &planfile.KillTest{ReadP99US: new(700.0), Disturbed: true}
	c := &planfile.StoreComparison{Stores: []planfile.StoreResult{{Servers: 3, KillTest: kill}}}
	f(tableOf(t, NewComparisonInput(c, []*planfile.Plan{p.Plan}), "stores"), "≤ 700 us")
}

func TestALatencyIsABoundOnlyIfThePlannedLoadWasLimited(t *testing.T) {
	f := func(planned, higher result.Interference, want string) {
		t.Helper()
		c := result.Curve{Summary: &result.CurveSummary{P99US: &result.Estimate{LimitedBy: planned}}, Points: []result.CurvePoint{{LimitedBy: higher}}}
		row := &planfile.DeviceRow{ReadP99MS: new(1.2), ReadP99RangeMS: &[2]float64{1, 5}}
		expect.Equal(t, "p99", predictedP99Cell(&planfile.Plan{Sizing: &planfile.Sizing{Curves: []result.Curve{c}}}, row).Text, want)
	}
	f("", result.BySteal, "1.2 ms")
	f(result.BySteal, "", "≤ 5 ms")
}

func TestALightKillTestDoesNotHideAFailedOne(t *testing.T) {
	f := func(check planfile.Check, wantFailed bool) {
		t.Helper()
		p := load(t)
		p.Verification = &planfile.Verification{Checks: []planfile.Check{check}}
		kill := &planfile.KillTest{FailoverMS: new(123.0), LostWrites: new(int64(0)), AcknowledgedWrites: 4567}
		c := &planfile.StoreComparison{Stores: []planfile.StoreResult{{Servers: 3, KillTest: kill}}}
		text := strings.Join(reporttest.TableLines(tableOf(t, NewComparisonInput(c, []*planfile.Plan{p.Plan}), "stores")), "\n")
		for _, success := range []string{"123 ms", "4,567"} {
			expect.Equal(t, "the table shows "+success, strings.Contains(text, success), !wantFailed)
		}
	}
	f(planfile.Check{Resource: "redundancy", Verdict: planfile.Confirmed}, false)
	f(planfile.Check{Resource: "cpu", Verdict: planfile.Refuted}, false)
	f(planfile.Check{Resource: "redundancy", Verdict: planfile.Refuted}, true)
	f(planfile.Check{Resource: "redundancy", Verdict: planfile.NotChecked, Undecided: true}, true)
}

func TestTheMeasuredDriveIsNamedWithTheLimitsOfItsLatency(t *testing.T) {
	testmark.Slow(t)
	f := func(d result.Device, name, caveat string) {
		t.Helper()
		p := sizingWithDeviceRows(t, "big")
		p.Sizing.Curves[0].Device, p.Sizing.Rig = &d, &planfile.Rig{}
		_, markdown := render(t, p)
		wantAll(t, oneLine(t, PlanOutput(p.Plan, OptionalSections{})), strings.TrimSuffix(name, " vda"))
		wantAll(t, markdown, name, caveat)
		expect.Equal(t, name+" has a caveat", strings.Contains(markdown, "from a cache"), caveat != "")
	}
	f(result.Device{Drive: "vda", IsVirtual: true, ReadP50US: 34}, "virtual disk vda", "34 us, faster than NAND flash")
	f(result.Device{Drive: "vda", IsVirtual: true, ReadP50US: 90}, "virtual disk vda", "")
	f(result.Device{Drive: "sda", ReadP50US: 12}, "sda", "12 us, faster than NAND flash")
	f(result.Device{Drive: "PM9A3", ReadP50US: 80}, "PM9A3", "")
}
