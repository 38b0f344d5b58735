package capacity

import (
	"fmt"
	"testing"

	"headroom/loadgen/result"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/reports/internal/chart"
	"headroom/reports/internal/reporttest"
	"headroom/reports/page"
)

// sixServers returns a plan in which every number is distinct.
func sixServers() *ReportInput {
	return sourceOf(&planfile.Plan{RecommendedIndex: new(0),
		Candidates: []planfile.Candidate{{Type: "big", Nodes: 6, Copies: 2, Racks: 3, Feasible: true, PFeasible: 0.97,
			USDPerHour: new(2.0), Cost: &planfile.Bill{USDPerMonth: 1460, Machines: 1460, LacksTraffic: true},
			BytesPerNode: 5 << 30, RebuildSec: new(720.0), MTTDLYears: new(420.0), DowntimeSecPerYear: new(31.0),
			BusiestResource: &planfile.Bottleneck{State: "nodes_lost", Resource: "cpu", Utilisation: new(0.9)},
			States: []planfile.StateLoad{
				{State: "healthy", Nodes: 6,
					Resources: map[string]*float64{"cpu": new(0.6), "memory": new(0.7), "read_p99": new(0.2), "write_p99": new(0.3)},
					P50:       new(0.11), P99: new(0.12), P999: new(0.13), WriteP50: new(0.21), WriteP99: new(0.22), WriteP999: new(0.23),
					P99Range: &[2]float64{0.1, 0.15}},
				{State: "nodes_lost", Nodes: 4,
					Resources: map[string]*float64{"cpu": new(0.9), "memory": new(0.8), "read_p99": new(1.0), "write_p99": new(1.5)},
					P50:       new(0.31), P99: new(0.32), WriteP50: new(0.41), WriteP99: new(4.2), RebuildSec: new(900.0)}}}}})
}

func TestPredictedLatencyKeepsReadsAndWritesApart(t *testing.T) {
	b := sixServers().Best()
	reporttest.EqualLines(t, "table", reporttest.TableLines(latencyTable(b)), "Scenario | Read p50 | Read p99 | Read p99.9 | Write p50 | Write p99",
		"healthy | 110 µs =0.11 | 120 µs (100 µs to 150 µs) =0.12 | 130 µs =0.13 | 210 µs =0.21 | 220 µs =0.22",
		"server failure =node failure | 310 µs =0.31 | 320 µs =0.32 | not recorded | 410 µs =0.41 | 4.2 ms =4.2")
	reporttest.EqualLines(t, "chart", reporttest.ChartLines(latencyChart(b)),
		"reads, healthy: 120 µs, bar 110 to 120, span 100 to 150, dot 120", "writes, healthy: 220 µs, bar 210 to 220, dot 220",
		"reads, server failure: 320 µs, bar 310 to 320, dot 320", "writes, server failure: 4.2 ms, bar 410 to 4200, dot 4200")
	reporttest.Equal(t, "caption", latencyChart(b).Caption, "The highest predicted p99 is 4.2 ms, for writes (server failure).")

	b.States[1].P99, b.States[1].WriteP99, b.States[1].InfiniteFields = nil, nil, []string{"write_p99_ms"}
	reporttest.Equal(t, "overloaded writes", reporttest.TableLines(latencyTable(b))[2],
		"server failure =node failure | 310 µs =0.31 | not recorded | not recorded | 410 µs =0.41 | ∞ (overloaded) !")
	reporttest.Equal(t, "caption", latencyChart(b).Caption,
		"Overloaded, with an infinite p99: writes (server failure). The highest finite p99 is 220 µs, for writes (healthy).")
}

func TestComparedStoresKeepReadsAndWritesApart(t *testing.T) {
	p, predicted := sixServers(), sixServers()
	predicted.VerificationBasis = &planfile.VerificationBasis{Model: &model.Model{}}
	predicted.VerificationBasis.Model.Failover.P50 = 1.5
	p.storePlans = map[int]*planfile.Plan{0: predicted.Plan, 1: predicted.Plan}
	p.comparison = &planfile.StoreComparison{Recommended: new(1), Stores: []planfile.StoreResult{
		{Store: "valkey", Type: "big", Servers: 9, USDPerMonth: new(900.0), KillTest: &planfile.KillTest{Nodes: 3, OpsPerSec: 4000,
			ReadP99US: new(510.0), WriteP99US: new(620.0), FailoverMS: new(730.0), Failed: 84, AcknowledgedWrites: 950,
			LostWrites: new(int64(1))}},
		{Store: "redis", Type: "big", Servers: 6, USDPerMonth: new(600.0)}}}
	reporttest.EqualLines(t, "table", reporttest.TableLines(storeSummaryTable(p.stores())),
		"Store | Servers | Per month | Read p99 | Write p99 | Failover time | Failed operations | "+
			"Acknowledged writes lost | Verification",
		"Valkey | 9 × big =9 | $900 =900 | 510 us =510 | 620 us =620 | 730 ms =730 | 84 | 1 (of 950) ! | not verified",
		"Redis (recommended) | 6 × big =6 | $600 =600 | 120 µs (predicted) =120 | 220 µs (predicted) =220 | 1.5 s (estimated) =1500 | "+
			"not measured | not measured | not verified")
	reporttest.Contains(t, p.stores()[0].notes()[0], "1 of 3 nodes was killed at 4,000 operations per second, and 84 operations failed")
}

func TestUtilizationIsShownByResourceAndScenario(t *testing.T) {
	b := sixServers().Best()
	reporttest.EqualLines(t, "table", reporttest.TableLines(stateTable(b)), "Share of the limit | healthy | server failure", "servers up | 6 | 4",
		"CPU | 60% =0.6 | 90% =0.9", "memory | 70% =0.7 | 80% =0.8", "read p99 | 20% =0.2 | 100% =1",
		"write p99 | 30% =0.3 | 150% =1.5 !")
	m := utilizationHeatMap(b).Wide.Data.(chart.Matrix)
	reporttest.EqualLines(t, "columns", m.Columns, "CPU", "memory", "read p99", "write p99")
	reporttest.Equal(t, "cells", m.Cells, [][]float64{{0.6, 0.7, 0.2, 0.3}, {0.9, 0.8, 1, 1.5}})
	reporttest.Contains(t, m.Alt, "The highest is write p99 (server failure) at 150%.")

	b.States = append(b.States, planfile.StateLoad{State: "nodes_lost_migrating",
		Resources: map[string]*float64{"memory": new(0.95), "cpu": new(0.5), "serial_section": new(0.49)}})
	reporttest.EqualLines(t, "summary", reporttest.ChartLines(utilizationBarChart(b)), "Memory: 95%, bar 0 to 0.7, bar 0 to 0.95",
		"CPU: 90%, bar 0 to 0.6, bar 0 to 0.9")
	b.States[2].Resources["serial_section"] = new(0.5)
	reporttest.Equal(t, "single thread", reporttest.ChartLines(utilizationBarChart(b))[2], "Single-thread capacity: 50%, bar 0 to 0.5")
	b.WhyNotFewer = &planfile.SmallerCluster{Nodes: 5, State: "healthy", Resource: "memory", Utilisation: new(1.2)}
	reporttest.EqualLines(t, "sentences", []string{bottleneckText(b), whyNotFewerText(b)},
		"The bottleneck is CPU, at 90% of its limit (server failure).",
		"With 5 servers, memory would be at 120% of its limit (healthy).")
}

func TestSummaryAddsUpNamespacesAndSites(t *testing.T) {
	p := sixServers()
	p.RawRequirements = []byte(`{"horizon-months": 2, "redundancy": {"sites": 2}, "namespaces": [
		{"records": ["1", "4000", "9000"], "reads": "100/s", "writes": "200/s", "updates": "400/s", "deletes": "800/s",
			"insert-rate": "1600/s",
			"peak-factor": 2, "growth-per-month": 0.5},
		{"records": 300, "reads": "50/s"}]}`)
	n := p.readRequirements()
	// The peak is 3,100 * 2 * 1.5² + 50.
	reporttest.Equal(t, "peak", fmt.Sprint(n.peakRate()), "14000")
	p.Options = []planfile.PlanOption{{Recommendation: planfile.NewRecommendation(p.Best(), n.sites())}}
	reporttest.Contains(t, Document(p).Answer[0].Text, "on 12 x big (replication factor 2, 3 zones, 6 per site)")
	values := reporttest.ValueLines(serversValue(p.Best(), n), toleranceValue(p), confidenceValue(p))
	reporttest.Equal(t, "servers", values[0], "Servers: 12 (big, replication factor 2, in 3 zones, 6 per site)")
	reporttest.Contains(t, values[1]+values[2], "Survives the loss of: 2 ", "rebuild time 12 min", "Confidence: 97% ")

	b := p.Best()
	b.States = append(b.States, planfile.StateLoad{State: planfile.RackLost.Key(), Nodes: 2},
		planfile.StateLoad{State: "nodes_lost", Nodes: 1, UnavailablePartitions: 1})
	reporttest.Equal(t, "tolerance", toleratedFailures(b), planfile.FailureTolerance{FailNodes: 2, FailRacks: 2})
	reporttest.EqualLines(t, "durability", reporttest.TableLines(redundancyTable(&planfile.Plan{}, b))[1:6], "Replication factor | 2",
		"Time to restore redundancy after a server failure =Time to restore redundancy after a node failure | 12 min",
		"Time to restore redundancy (server failure) | 15 min", "Unavailable partitions (server failure) | 1",
		"Mean time to data loss (covers independent failures only) | 420 years")
	reporttest.Contains(t, redundancyTable(&planfile.Plan{}, b).String(), "31 s", "5 GiB")
}

func TestCostsAreMonthlyAndInTheirColumns(t *testing.T) {
	p := sixServers()
	p.ShadowPrices = []planfile.ShadowPrice{{Resource: "cpu", ExtraShare: 0.25, NodesSaved: 2, SavedUSD: 0.5}}
	p.Candidates = append(p.Candidates, planfile.Candidate{Type: "small", Nodes: 11, Copies: 3, Racks: 1, Feasible: true, PFeasible: 0.5,
		Cost: &planfile.Bill{Machines: 1500, Disks: 200, Licenses: 30, USDPerMonth: 1730}})
	// A month has 730 hours.
	reporttest.EqualLines(t, "candidates", reporttest.TableLines(candidateTable(p, reportCandidateView)),
		"Server type | RF | Zones | Servers | Server cost per month | Total per month | Probability | Bottleneck, or why not feasible",
		"big (recommended) | 2 | 3 | 6 | $1,460 =1460 | $1,460 =1460 | 97% =0.97 | CPU (server failure)",
		"small | 3 | 1 | 11 | $1,500 =1500 | $1,730 =1730 | 50% =0.5 | ")
	reporttest.EqualLines(t, "all columns", reporttest.TableLines(candidateTable(p, fullCandidateView))[1:],
		"big (recommended) | 2 | 3 | 6 | $1,460 =1460 | $0 =0 | not recorded | $1,460 =1460 | 97% =0.97 | "+
			"CPU (server failure) | 90% =0.9 | 5 GiB | 12 min | 420 years | ",
		"small | 3 | 1 | 11 | $1,500 =1500 | $200 =200 | $0 =0 | $1,730 =1730 | 50% =0.5 |  |  | not recorded | not recorded | not recorded | ")
	reporttest.EqualLines(t, "larger servers", reporttest.TableLines(shadowPriceTable(p)),
		"With more | Extra per server | Servers saved | Saving per month", "CPU | 25% =0.25 | 2 | $365 =365")
	reporttest.EqualLines(t, "key number", reporttest.ValueLines(costValue(&p.Candidates[1], p.readRequirements())),
		"Cost per month: $1,730 ($1,500 servers, $200 disks, $30 licenses)")
	p.TradeOffs = []planfile.RedundancyTradeOff{{ToleranceText: "1 server", Copies: 2, Racks: 1, Nodes: 5, Cost: p.Candidates[1].Cost,
		MTTDLYears: new(70.0), DowntimeSecPerYear: new(8.0)}}
	reporttest.Equal(t, "redundancy options", reporttest.TableLines(tradeOffTable(p))[1],
		"1 server | 2 | 1 | 5 | $1,730 ($1,500 servers, $200 disks, $30 licenses) =1730 | 70 years =70 | 8 s =8 | ")
}

func TestUncertaintyIsShownByClusterSizeAndInput(t *testing.T) {
	p := sixServers()
	p.ProbabilityCurve, p.LeastRegretNodes =
		[]planfile.ProbabilityPoint{{Nodes: 5, PFeasible: 0.4, Regret: 2.5}, {Nodes: 7, PFeasible: 0.98, Regret: 1.25}}, new(7)
	p.Sensitivities = []planfile.InputSensitivity{{Input: "reads", NodesAtP10: 5, NodesAtP90: 7}, {Input: "hit_ratio", NodesAtP10: 9, NodesAtP90: 4}}
	reporttest.EqualLines(t, "probability", reporttest.TableLines(probabilityTable(p)), "Servers | Probability | Expected regret",
		"5 | 40% =0.4 | 2.50 =2.5", "7 | 98% =0.98 | 1.25")
	chance := probabilityChart(p)
	reporttest.EqualLines(t, "probability chart", reporttest.ChartLines(chance), ": (5, 0.4) (7, 0.98)")
	reporttest.Equal(t, "marks", chance.Wide.Data.(chart.Panel).Bands, []chart.Band{
		{From: 6, To: 6, Edge: &chart.Green, Label: "recommended: 6"}, {From: 7, To: 7, Edge: &chart.Amber, Label: "least regret: 7"}})
	reporttest.EqualLines(t, "sensitivity", reporttest.TableLines(tornadoTable(p)), "Input | Servers at p10 | Servers at p90",
		"reads | 5 | 7", "hit ratio | 9 | 4")
	tornado := tornadoChart(p)
	reporttest.EqualLines(t, "sensitivity chart", reporttest.ChartLines(tornado), "reads: 5 to 7, bar 5 to 7, dot 5, dot 7",
		"hit ratio: 9 to 4, bar 9 to 4, dot 9, dot 4")
	reporttest.Contains(t, tornado.Caption, "hit ratio: 9 servers at its p10 (gray) and 4 at its p90", "recommended 6")
}

func TestMeasurementsAreShownPerCoreAndExportedPerNode(t *testing.T) {
	around := func(v float64) *result.Estimate {
		return &result.Estimate{Value: v, Low: v - 10, High: v + 20, Rounds: 5}
	}
	point := result.CurvePoint{OpsPerSec: 6000, P50US: new(110.0), P99US: new(420.0), P50: around(110), P99: around(420),
		DeviceReadsPerGet: new(0.75)}
	c := result.Curve{Name: "flash", Nodes: 2, Cores: 8, Points: []result.CurvePoint{point}, Summary: &result.CurveSummary{
		OpsPerSecPerCore: *around(900), CPUUS: around(50), LoadPerCore: 12_345, P50US: around(130), P99US: around(440),
		LoadCPUUS: around(70)}}
	s := &planfile.Sizing{ReadP99US: 600, WriteP99US: 800, Curves: []result.Curve{c}}
	reporttest.EqualLines(t, "summary", reporttest.TableLines(measuredTable(s)),
		"Device type | Max ops/s per core | CPU per op [us] | At ops/s per core | p50 [us] | p99 [us] | Machine's p99 [us] | Origin",
		"flash | 900 (890–920) | 50 us (40–70 us) =50 | 12,300 =12345 | 130 us (120–150 us) =130 | "+
			"440 us (430–460 us) =440 | not measured | measured (5 rounds)")
	reporttest.Equal(t, "points", reporttest.TableLines(pointTable(s))[1],
		"flash | open | 750 =3000 | 110 us (100–130 us) | 420 us (410–440 us) | 0.75 |  | ")
	reporttest.Equal(t, "throughput", reporttest.ChartLines(throughputChart([]result.Curve{c, c}))[0],
		"flash: 900, bar 0 to 900, span 890 to 920")
	curves := func() []string {
		return reporttest.ChartLines(latencyCurves(sourceOf(&planfile.Plan{Sizing: s}), 0))
	}
	reporttest.EqualLines(t, "read target", curves(), "flash: (750, 420), bar 410 to 440 at 750", "target 600 µs: (0, 600) (750, 600)")
	s.ReadP99US = 0
	reporttest.Equal(t, "write target only", curves()[1], "target 800 µs: (0, 800) (750, 800)")

	s.Options = []planfile.SizingOption{{Device: "flash", Type: "big", Copies: 2, Nodes: 6, USDPerMonth: new(1460.0),
		Measured: &point, Bottleneck: "CPU", Origin: "measured",
		CapacityAfterFailure: &planfile.CapacityAfterFailure{Servers: 5, OpsPerSecPerServer: 800, VCPU: 4, LoadOpsPerSec: 3500}}}
	reporttest.EqualLines(t, "clusters", reporttest.TableLines(clusterTable(&planfile.Plan{Sizing: s})),
		"Servers | Records on | RF | Per month [USD] | Ops/s after a failure | Load | Bottleneck | Origin",
		"6 × big | flash | 2 | $1,460 =1460 | 5 × 800 = 4,000 (200 per vCPU) =4000 | 3,500 =3500 | CPU | measured")
	terminal := SizingOutput(&planfile.Plan{Sizing: s}, OptionalSections{Verbose: true})
	reporttest.EqualLines(t, "terminal", []string{terminal.Sections[2].Title, reporttest.NamedTableLines(t, terminal, "clusters")[1]},
		"What to buy for 3,500 operations/s", "6 × big | flash | 2 | $1,460 =1460 | 5 × 800 (= 4,000) | CPU | measured")
	reporttest.Equal(t, "options", reporttest.TableLines(optionTable(s))[1],
		"flash | 6,000 =6000 | 110 us | 420 us | big | CPU | 2 | 6 | $1,460 | measured")
}

func TestVerificationShowsPredictedBesideMeasuredValues(t *testing.T) {
	p := sixServers()
	p.Verification = &planfile.Verification{Outcome: planfile.Consistent,
		Checks: []planfile.Check{{Name: "cpu", Planned: new(0.5), Measured: new(0.66), Verdict: planfile.Consistent, WorseThanPlanned: true},
			{Name: "memory", Planned: new(0.5), Measured: new(0.9), Verdict: planfile.Consistent}},
		FailureTests: []planfile.FailureTest{{Nodes: 4, Killed: 1}},
		CostComparisons: []planfile.CostComparison{
			{Name: "read p99", Unit: "us", Predicted: new(120.0), Measured: new(150.0), Error: new(-0.2), OpsPerSec: 4000},
			{Name: "write p99", Unit: "us", Predicted: new(220.0), Measured: new(200.0), Error: new(0.1)},
			{Name: "memory", Unit: "bytes", Predicted: new(3.0 * (1 << 20)), Measured: new(2.5 * (1 << 20)), Error: new(0.0004)}}}
	d := &page.Document{}
	d.Add("", "", append(verificationBlocks(&planfile.Plan{Verification: p.Verification}), measurementBlocks(p.Verification)...)...)
	reporttest.EqualLines(t, "comparison", reporttest.NamedTableLines(t, d, "verification"), "Metric | Predicted | Measured | Error | Test load",
		"Read p99 | 120 µs | 150 µs | −20.0% | 4,000 ops/s", "Write p99 | 220 µs | 200 µs | +10.0% | –",
		"Memory | 3.0 MiB | 2.5 MiB | 0% | –")
	reporttest.Contains(t, reporttest.NamedTableLines(t, d, "checks")[1], " | 50% | 66% | ")
	reporttest.EqualLines(t, "failure tests", reporttest.NamedTableLines(t, d, "trials"), "Nodes | Killed | Outcome | Run folder", "4 | 1 |  | ")
	reporttest.Equal(t, "one verdict for each resource", verdictLines(p.Plan)[2],
		"Passed on the test cluster: cpu (at 66% of its limit instead of 50%), memory.")
}
