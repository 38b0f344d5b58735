package capacity

import (
	"strings"
	"testing"

	"headroom/planner/explain"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/reports/internal/reporttest"
	"headroom/workloads/display"
)

// sizingWithDeviceRows returns a sizing that recommends 7 servers for $700, although 3 suffice for $900.
func sizingWithDeviceRows(t *testing.T, machine string) *ReportInput {
	p := disturbedSizing(t)
	p.Best().Cost = &planfile.Bill{USDPerMonth: 700}
	p.Candidates = []planfile.Candidate{*p.Best(), {Feasible: true, Type: "huge", Nodes: 3, Cost: &planfile.Bill{USDPerMonth: 900}},
		{Feasible: true, Type: "wasteful", Nodes: 5, Cost: &planfile.Bill{USDPerMonth: 950}}, {Type: "infeasible", Nodes: 2}}
	p.RecommendedIndex = new(0)

	row := planfile.DeviceRow{Name: "local flash", Device: "file:/mnt/0", LoadPerCore: 500, ReadP99MS: new(1.5),
		ReadP99RangeMS: &[2]float64{0.7, 4}}
	for i, level := range []planfile.FailureTolerance{{FailNodes: 1}, {FailNodes: 2}, {FailNodes: 1, FailRacks: 1}} {
		c := planfile.DeviceCluster{FailureTolerance: level, IsRequiredLevel: i == 0}
		c.PlanOption = *optionOf(machine, 7+i)
		c.Nodes = c.Servers
		row.Clusters = append(row.Clusters, c)
	}
	p.DeviceRows = []planfile.DeviceRow{row}
	return p
}

func TestTheTerminalAndTheReportStartWithTheSameTable(t *testing.T) {
	p := sizingWithDeviceRows(t, "big")
	p.DeviceRows[0].Clusters[1].PlanOption = planfile.PlanOption{}
	p.DeviceRows[0].Clusters[2].OverBudget = true

	terminal := PlanOutput(p.Plan, OptionalSections{Verbose: true})
	html, markdown := render(t, p)
	for _, text := range []string{plainText(t, terminal), markdown} {
		first, _, _ := strings.Cut(text, "What this means")
		wantAll(t, first, "≥ 27,000", "≤ 4 ms", "2 servers may fail", "not feasible", "$900 > budget")
	}
	wantAll(t, html, `class=" chosen`)
	reporttest.Equal(t, "frontier", reporttest.ChartLines(reporttest.Figure(t, Document(p), "options"))[0], ": (3, 900) (7, 700)")
}

// The bills of all device types are those of the recommended cloud, although another one may be cheaper for some.
func TestEveryTableOfDeviceTypesNamesTheTermsOfItsPrices(t *testing.T) {
	p := sizingWithDeviceRows(t, "big")
	p.Best().Provider, p.Best().Region = "gcp", "us-central1"
	p.Best().Cost = &planfile.Bill{USDPerMonth: 700, LacksTraffic: true}

	_, markdown := render(t, p)
	short, verbose := PlanOutput(p.Plan, OptionalSections{}), PlanOutput(p.Plan, OptionalSections{Verbose: true})
	for _, text := range []string{plainText(t, short), plainText(t, verbose), markdown} {
		wantAll(t, strings.Join(strings.Fields(text), " "), "Prices: Google Cloud (us-central1)", "without traffic")
	}
}

func TestABillWithReadsInTheZoneNamesTheSettingOfTheClients(t *testing.T) {
	p := sizingWithDeviceRows(t, "big").Plan
	p.Best().Cost = &planfile.Bill{USDPerMonth: 700, Clients: 300}
	p.Requirements = new(requirements.Defaults())
	p.Requirements.Redundancy.StrongConsistency = true
	for _, readsInZone := range []bool{false, true} {
		p.Requirements.Traffic.ZoneLocalReads = readsInZone
		if text := plainText(t, PlanOutput(p, OptionalSections{})); strings.Contains(text, "ReadZone") != readsInZone {
			t.Errorf("with reads in the zone: %v, the output is:\n%s", readsInZone, text)
		}
	}
}

func TestEachCellHasTheFewestServersAndNamesItsTraffic(t *testing.T) {
	p := sizingWithDeviceRows(t, "big").Plan
	cells := p.DeviceRows[0].Clusters
	cells[0].Fewest = *new(optionOf("huge", 3))
	cells[1].Fewest = &cells[1].PlanOption
	cells[2].Cost = &planfile.Bill{USDPerMonth: 100, Clients: 74}

	terminal := deviceTable(p).Fitted()
	wantAll(t, terminal.Render(terminal.Notes), "or 3", "$900†", "† Traffic", "74%")
	wantAll(t, deviceTable(p).Markdown(), "7 x big, $700 (or 3 x huge, $300) | 8 x big, $800 |", "74%")
}

func TestADefaultLatencyIsNotShown(t *testing.T) {
	p := sizingWithDeviceRows(t, "big").Plan
	p.Origins = []planfile.InputOrigin{{Input: "read_us", Origin: model.Default}}
	wantAll(t, deviceTable(p).Markdown(), "4 ms") // a measured device type has its own model

	p.DeviceRows[0].Device = ""
	if text := deviceTable(p).Markdown(); strings.Contains(text, "p99") {
		t.Errorf("the table has a p99 that is only a default:\n%s", text)
	}
}

func TestTheAnswerNamesASmallerClusterOnlyIfTheTableHasOne(t *testing.T) {
	p := sizingWithDeviceRows(t, "big").Plan
	cell := &p.DeviceRows[0].Clusters[0]
	cell.Fewest = &cell.PlanOption
	if do := explain.NewAnswer(p, explain.Terminal).Do; strings.Contains(do, "also suffice") {
		t.Errorf("the answer repeats its own cluster: %s", do)
	}

	cell.Fewest = new(cell.PlanOption)
	cell.Fewest.Servers, cell.Fewest.Type = 1, "huge"
	wantAll(t, explain.NewAnswer(p, explain.Terminal).Do, "1 x huge would also suffice, for $700 a month.")
}

func TestLongServerTypesDoNotWrapTheTable(t *testing.T) {
	p := sizingWithDeviceRows(t, "z3-highmem-16-highlssd").Plan
	for i := range p.DeviceRows[0].Clusters {
		p.DeviceRows[0].Clusters[i].Provider = "gcp"
	}
	table := deviceTable(p).Fitted()
	table.Footnote = ""
	text := table.Render(table.Notes)
	if strings.Count(text, "\n") != 2 {
		t.Errorf("want a header and two lines:\n%s", text)
	}
	wantAll(t, text, " 9", "$900 GCP")
	wantAll(t, strings.Split(text, "\n")[1], ">", "$700")
}

func TestAComparisonKeepsItsOptionsAndNamesTheFewestServers(t *testing.T) {
	p := sizingWithDeviceRows(t, "big").Plan
	c := &planfile.StoreComparison{Requirements: &requirements.Requirements{}, Recommended: new(0),
		Stores: []planfile.StoreResult{{Store: "headroom", Servers: 7}}}
	d := ComparisonOutput(c, []*planfile.Plan{p}, OptionalSections{})
	reporttest.Equal(t, "first table", d.Tables()[0].Name, "answer")
	wantAll(t, d.Answer[0].Text, "3 x huge would also suffice, for $900 a month.")
}

func TestTheLatencyChartMarksThePlannedLoad(t *testing.T) {
	p := disturbedSizing(t)
	p.Sizing.Options = []planfile.SizingOption{{Nodes: 7,
		CapacityAfterFailure: &planfile.CapacityAfterFailure{VCPU: 2, LoadOpsPerSec: 7000}}}
	if got := p.Sizing.PlannedLoadPerCore(); got != 500 {
		t.Errorf("planned load per core = %g, want 500", got)
	}
	html, _ := render(t, p)
	wantAll(t, html, ">planned load<")
}

func TestAReportStatesItsDates(t *testing.T) {
	p := load(t)
	reporttest.Equal(t, "no dates", Document(p).Meta, "planned on an unknown date · prices undated")
	p.Date, p.PricesDate = "2026-09-01", "2026-07-20"
	reporttest.Equal(t, "dates", Document(p).Meta, "planned 2026-09-01 · prices of 2026-07-20")
}

// A disturbed measurement makes the p99 a bound, and no section may then quote the value without it.
func TestASizingHasOneReadP99(t *testing.T) {
	p := sizingWithDeviceRows(t, "big")
	p.Best().States[0].Resources["read_p99"] = new(0.0067)
	p.Verification.Checks = []planfile.Check{{Resource: "latency", Name: "latency", Planned: new(0.0067), Measured: new(0.0067)}}

	reporttest.Equal(t, "device types", tableOf(t, p, "servers").Rows[0][2].Text, "≤ 4 ms")
	reporttest.Equal(t, "scenarios", tableOf(t, p, "latency").Rows[0][2].Text, "≤ 4 ms")
	_, markdown := render(t, p)
	wantAll(t, markdown, "finish within ≤ 4 ms")
	for _, other := range []string{"940 µs", "1.5 ms", display.Percent(0.0067)} {
		if strings.Contains(markdown, other) {
			t.Errorf("the report also gives the p99 as %s", other)
		}
	}
}
