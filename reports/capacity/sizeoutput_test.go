package capacity

import (
	"fmt"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/planner/fact"
	"headroom/planner/planfile"
	"headroom/reports/page"
	"headroom/workloads/expect"
)

func optionOf(machine string, servers int) *planfile.PlanOption {
	o := &planfile.PlanOption{Kind: planfile.OptionPlanned, Storage: planfile.InMemory}
	o.Type, o.Servers = machine, servers
	o.USDPerMonth = new(100 * float64(servers))
	return o
}

// disturbedSizing returns a verified plan of 7 servers with full tables of options and device types.
func disturbedSizing(t *testing.T) *ReportInput {
	p := load(t)
	p.Verification = &planfile.Verification{Outcome: planfile.Consistent}
	p.Sizing = &planfile.Sizing{Rig: &planfile.Rig{}, Disturbed: true,
		Disturbances: []planfile.Disturbance{{Step: "CPU per read", Cause: result.BySteal}}}
	p.Options = nil
	for i := range planfile.MaxOptions {
		p.Options = append(p.Options, *optionOf("big", 7+i))
	}
	for i := range 6 {
		p.Sizing.Curves = append(p.Sizing.Curves, curveOf(fmt.Sprint("file:/mnt/", i), 30_000, result.BySteal))
	}
	return p
}

func TestADisturbanceRaisesTheAlarmOnlyIfTheAnswerMoves(t *testing.T) {
	testmark.Slow(t)
	p := disturbedSizing(t)
	f := func(holds bool, other *planfile.PlanOption, want string) {
		t.Helper()
		p.Sizing.HoldsDespiteDisturbances, p.Sizing.LowCPUCase = holds, other
		text := oneLine(t, PlanOutput(p.Plan, OptionalSections{}))
		html, _ := render(t, p)

		if strings.Contains(text, "DISTURBED") == holds || strings.Contains(html, "Disturbed") == holds {
			t.Errorf("want an alarm in the terminal and the report: %v\n%s", !holds, text)
		}
		wantAll(t, text, want)
		wantAll(t, html, want, "disturbed by CPU steal time")
	}
	f(true, nil, "")
	f(false, nil, "the server counts may be wrong")
	f(false, optionOf("small", 4), "the answer could be 4 x small, in memory, for $400 a month")
}

func TestSizeSaysWhatItMeasuredAndWhatThatChanged(t *testing.T) {
	p := disturbedSizing(t)
	p.Sizing.Effect = fact.New("sizing:other_than_estimate", "16 x small", "7 x big", fact.New("sizing:estimate_too_low", "CPU"))
	p.Best().RebuildSec = new(1200.0)
	for i, verdict := range []planfile.Verdict{planfile.Confirmed, planfile.Refuted, planfile.Confirmed, planfile.NotChecked, planfile.Refuted} {
		p.Sizing.Options = append(p.Sizing.Options, planfile.SizingOption{Device: []string{"a", "b", "c", "d", "a"}[i], Latency: verdict})
	}
	wantAll(t, oneLine(t, PlanOutput(p.Plan, OptionalSections{})), "The estimate was 16 x small; measured, it is 7 x big, because",
		"were met on a and c; missed on b; undecided on d.", "A rebuild takes 20 min")
}

func TestACheaperAnswerForALowerCPUTimeIsNamedIfItIsAnAlternative(t *testing.T) {
	sized := func(servers, atLowEnd int) *planfile.Plan {
		p := disturbedSizing(t).Plan
		p.Options = []planfile.PlanOption{*optionOf("big", servers)}
		p.Sizing = &planfile.Sizing{Rig: &planfile.Rig{}, LowCPUCase: optionOf("small", atLowEnd)}
		return p
	}
	f := func(name string, d *page.Document, phrase string, want bool) {
		t.Helper()
		if text := strings.Join(strings.Fields(plainText(t, d)), " "); strings.Contains(text, phrase) != want {
			t.Errorf("%s: want %q in the output: %v\n%s", name, phrase, want, text)
		}
	}

	p := sized(7, 4)
	f("the same cloud", PlanOutput(p, OptionalSections{}), "could be 4 x small, in memory, for $400 a month.", true)
	p.Sizing.LowCPUCase.Provider = "azure"
	f("another cloud", PlanOutput(p, OptionalSections{}), "on Azure, in memory, for $400 a month.", true)
	p.Verification.Outcome = planfile.Refuted
	f("a refuted plan", PlanOutput(p, OptionalSections{}), "4 x small", false)

	c := &planfile.StoreComparison{Recommended: new(0), Options: p.Options,
		Stores: []planfile.StoreResult{{Store: "headroom", Servers: 7}, {Store: "valkey", Servers: 12}}}
	compared := func(atLowEnd int) *page.Document {
		return ComparisonOutput(c, []*planfile.Plan{sized(7, 6), sized(12, atLowEnd)}, OptionalSections{})
	}
	f("a store that could win", compared(4), "Valkey: With the measured CPU time", true)
	f("a store that could not", compared(9), "Valkey: With the measured CPU time", false)
}

func TestSizeSaysBrieflyWhichCommandsItMeasured(t *testing.T) {
	p := disturbedSizing(t)
	p.Sizing.Notes = fact.List{fact.Quote("", "A detail."), fact.Quote(fact.StringsOnly, "Only GET.")}
	if text := plainText(t, PlanOutput(p.Plan, OptionalSections{})); !strings.Contains(text, "Only GET.") || strings.Contains(text, "A detail.") {
		t.Errorf("want only the note about the commands:\n%s", text)
	}
}

func TestSizePrintsTheAnswerFirst(t *testing.T) {
	p := disturbedSizing(t).Plan
	c := &planfile.StoreComparison{Recommended: new(0), Options: p.Options}
	var plans []*planfile.Plan
	for _, name := range []string{"headroom", "valkey", "redis", "aerospike", "memcached"} {
		c.Stores = append(c.Stores, planfile.StoreResult{Store: name, Servers: 7, Outcome: planfile.NotChecked,
			KillTest: &planfile.KillTest{}})
		plans = append(plans, p)
	}
	for _, text := range []string{plainText(t, PlanOutput(p, OptionalSections{})),
		plainText(t, ComparisonOutput(c, plans, OptionalSections{}))} {
		lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
		wantAll(t, strings.Join(lines[:5], "\n"), "7 x big", "$700")
		wantAll(t, text, "Verifi", "p99", "DISTURBED")
	}
}

func TestEveryMeasuredValueIsShownButNoneFromMemory(t *testing.T) {
	p, c := disturbedSizing(t), curveOf("file", 43_200, "")
	c.Summary.OpsPerSecPerCore.FromMemory = true
	c.Summary.P99US = &result.Estimate{Value: 9800, Low: 249, High: 387_000}
	c.Points[0].P99 = c.Summary.P99US
	c.Summary.EchoServerP99US = &result.Estimate{Value: 123, Low: 100, High: 150}
	p.Sizing.Curves[0] = c
	html, md := render(t, p)
	for _, text := range []string{html, md, plainText(t, PlanOutput(p.Plan, OptionalSections{}))} {
		wantAll(t, text, "not measured", "9.8", "123 ")
		if strings.Contains(text, "43,200") {
			t.Errorf("the throughput of memory is shown as that of a device:\n%.3000s", text)
		}
	}
}

func TestOptionsOnMeasuredDevicesTakeOneLineEach(t *testing.T) {
	option := func(device, provider, machine string) planfile.PlanOption {
		o := planfile.PlanOption{Kind: planfile.OptionPlanned, Storage: planfile.OnFlash, DeviceName: device}
		o.Store.Name, o.Provider, o.Type = "headroom", provider, machine
		o.Servers, o.USDPerMonth = 11, new(27308.0)
		o.Obstacle.Change = planfile.OtherClients // the longest note
		return o
	}
	options := []planfile.PlanOption{option("network disk", "aws", "i8g.xlarge"), option("local flash", "gcp", "z3-highmem-8-highlssd")}
	text := optionTable(options).Fitted().String()
	if lines := strings.Count(text, "\n") + 1; lines != 3 {
		t.Errorf("the header and two options take %d lines:\n%s", lines, text)
	}
	wantAll(t, text, "Headroom on disk", "Headroom on flash on GCP")

	// The longest name and the longest type may be in different rows.
	options = append(options, option("network disk", "gcp", "c4a-highmem-2+hyperdisk-balanced"))
	options[0].DeviceName, options[1].Type = "local flash", "z3-highmem-14-standardlssd"
	for i := range options {
		options[i].Obstacle, options[i].Bottleneck = planfile.Obstacle{}, planfile.DeviceBandwidth.Key()
		options[i].BusiestResource = &planfile.Bottleneck{Resource: options[i].Bottleneck, Utilisation: new(0.9)}
	}
	if text := optionTable(options).Fitted().String(); strings.Count(text, "\n") != 3 {
		t.Errorf("want a header and a line for each of three options:\n%s", text)
	}
}

func TestSizeSaysWhatWasVerifiedAfterThePlansLines(t *testing.T) {
	p := sizingWithDeviceRows(t, "big")
	f := func(outcome planfile.Verdict, want string, checks ...planfile.Check) {
		t.Helper()
		p.Verification = &planfile.Verification{Outcome: outcome, Checks: checks}
		d := PlanOutput(p.Plan, OptionalSections{})
		expect.Equal(t, "first line", d.Answer[0].Label, "Do")
		expect.Equal(t, "last line", d.Answer[len(d.Answer)-1], page.AnswerLine{Label: "Verified", Text: want})
	}
	memory := planfile.Check{Name: "memory", Verdict: planfile.Confirmed}
	f(planfile.NotChecked, "Undecided, because latency missed a limit in an inconclusive test. Confirmed: memory. "+
		"Passed under test conditions: CPU. Not verified: latency, the planned servers' capacity.",
		memory, planfile.Check{Name: "CPU", Verdict: planfile.Consistent},
		planfile.Check{Name: "latency", Verdict: planfile.NotChecked, Undecided: true})
	f(planfile.NotChecked, "The tests neither confirm nor refute the plan. Not verified: the planned servers' capacity.")
	f(planfile.Refuted, "A test refuted the plan; do not deploy it. Did not hold: CPU. Confirmed: memory.",
		memory, planfile.Check{Name: "CPU", Verdict: planfile.Refuted})
}

func TestWideIntervalsFitOneLine(t *testing.T) {
	c := curveOf("emulated:cloud-network", 30_000, "")
	c.Device = &result.Device{Class: "network", Profile: "cloud-network"}
	wide := &result.Estimate{Value: 1760, Low: 635, High: 4880}
	c.Summary.P50US, c.Summary.P99US, c.Summary.EchoServerP99US = wide, wide, wide
	c.Summary.OpsPerSecPerCore = result.Estimate{Value: 30_000, Low: 19_500, High: 46_100}
	text := plainText(t, PlanOutput(&planfile.Plan{Sizing: &planfile.Sizing{Curves: []result.Curve{c}}}, OptionalSections{}))
	if strings.Count(text, "635 us–4.88 ms") < 2 || !strings.Contains(text, "19,500–46,100") {
		t.Errorf("want whole intervals:\n%s", text)
	}
}

func TestADeviceTypeHasItsOriginAndRangesBelowIt(t *testing.T) {
	p := sizingWithDeviceRows(t, "big")
	c := curveOf(p.DeviceRows[0].Device, 30_000, "")
	c.Device = &result.Device{Drive: "vda", IsVirtual: true}
	p.Sizing.Curves = []result.Curve{c}

	wantAll(t, oneLine(t, PlanOutput(p.Plan, OptionalSections{})),
		"> local flash 30,000 1.5 ms 7 x big, $700 8 x big, $800 9 x big, $900 virtual disk 27,000–33,000 700 µs–4 ms")
}

func TestALatencyThatIsOnlyABoundRulesOutNoDeviceType(t *testing.T) {
	f := func(by result.Interference, want ...string) {
		t.Helper()
		p := sizingWithDeviceRows(t, "big")
		c := curveOf(p.DeviceRows[0].Device, 30_000, by)
		c.Points[0].MeetsLimits = false
		p.Sizing.Curves = []result.Curve{c}
		p.Sizing.Options = []planfile.SizingOption{{Device: c.Name, Reason: fact.Quote("", "too slow"), Inconclusive: by != ""}}
		p.DeviceRows[0].Clusters[0].Nodes = 0
		wantAll(t, oneLine(t, PlanOutput(p.Plan, OptionalSections{})), want...)
	}
	f("", "not feasible", "No cluster is feasible")
	f(result.BySteal, "undecided", "only an upper bound")
}
