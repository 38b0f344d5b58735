package verify

import (
	"context"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/workloads/expect"
)

// linkEvaluators caches the evaluators of linkVerifier by utilization.
var linkEvaluators = map[float64]*plan.Evaluator{}

// linkVerifier returns a verifier whose plan uses the given share of the network's limit. That
// utilization is proportional to the bytes per operation.
func linkVerifier(t *testing.T, use float64) *verifier {
	t.Helper()
	v := roundVerifier(t)
	if linkEvaluators[use] == nil {
		p := *roundOriginal.Plan
		p.VerificationBasis = new(*p.VerificationBasis)
		p.VerificationBasis.NetworkBytesPerSec *= v.evaluator.Utilization(plan.Correction{}, planfile.Network) / use
		linkEvaluators[use] = newTestVerifier(t, Config{Plan: &p}).evaluator
	}
	v.evaluator = linkEvaluators[use]
	return v
}

// linkCost returns a cost with a tolerance of 2.25, which agrees with the plan up to a ratio of 1.5.
func linkCost(ratio float64) measuredCost {
	return measuredCost{resource: resourceNetwork, name: "traffic", unit: "B", planned: 200, measured: 200 * ratio, tolerance: 2.25, runDir: "run",
		setCorrection: func(c *plan.Correction, ratio float64) { c.Network = ratio }}
}

func TestVerdictOfACostAtEachThreshold(t *testing.T) {
	const measurementError = "; inconclusive, because measurement error could explain the difference"
	for _, c := range []struct {
		use, ratio    float64
		doubt, excuse string
		want          planfile.Verdict
		suffix        string
	}{
		{0.8, 1.2, "", "", planfile.Confirmed, ""},
		{0.8, 1.5, "", "", planfile.Confirmed, ", which needs 120% of the limit, within the measurement error"},
		{0.8, 1.51, "", "", planfile.NotChecked, ", which needs 121% of the limit" + measurementError},
		{0.8, 2.25, "", "", planfile.NotChecked, ", which needs 180% of the limit" + measurementError},
		{0.8, 2.26, "", "", planfile.Refuted, ", which needs 181% of the limit"},
		{0.25, 2.25, "", "", planfile.Confirmed, ""},
		{0.25, 3.92, "", "", planfile.Confirmed, ", which is worse than planned but needs only 98% of the limit"},
		{0.25, 4.04, "", "", planfile.Refuted, ", which needs 101% of the limit"},
		{0.8, 4, "busy", "", planfile.NotChecked, ", which needs 320% of the limit; inconclusive, because busy"},
		{0.8, 4, "", "batching", planfile.NotChecked, ", which needs 320% of the limit; inconclusive, because batching"},
		{0.25, 1.5, "busy", "", planfile.Confirmed, ""},
		{0.25, 1.6, "busy", "", planfile.Confirmed, " while busy"},
		// An edited plan exceeds its limit with its own costs, and that excess counts as well.
		{2, 0.7, "", "", planfile.Confirmed, ", which needs 140% of the limit, within the measurement error"},
		{2, 1, "", "", planfile.NotChecked, ", which needs 200% of the limit" + measurementError},
		{2, 1.2, "", "", planfile.Refuted, ", which needs 240% of the limit"},
		// No doubt excuses a plan beyond the tolerance whose measured use is above 2.5.
		{2.2, 1.2, "busy", "", planfile.NotChecked, ", which needs 264% of the limit; inconclusive, because busy"},
		{2.4, 1, "busy", "", planfile.NotChecked, ", which needs 240% of the limit; inconclusive, because busy"},
		{2.4, 1.05, "busy", "batching", planfile.Refuted, ", which needs 252% of the limit"},
	} {
		measured := linkCost(c.ratio)
		measured.whyUnreliable, measured.whyCannotRefute = c.doubt, c.excuse
		f := linkVerifier(t, c.use).evaluateCost(measured)
		text := fmt.Sprintf("traffic is %.0f B (planned: 200 B)", 200*c.ratio) + c.suffix
		if got := strings.Replace(f.text, "101.0%", "101%", 1); f.verdict != c.want || got != text {
			t.Errorf("use %g, ratio %g: %s: %s\nwant %s: %s", c.use, c.ratio, f.verdict, f.text, c.want, text)
		}
	}
}

func TestAMinorCostDoesNotRefuteAPlanAtItsLimit(t *testing.T) {
	v := linkVerifier(t, 0.99)
	for effect, want := range map[float64]planfile.Verdict{1.019: planfile.Confirmed, 1.021: planfile.Refuted} {
		c := linkCost(10)
		c.setCorrection = func(c *plan.Correction, _ float64) { c.Network = effect }
		expect.Equal(t, fmt.Sprint("verdict with an effect of ", effect), v.evaluateCost(c).verdict, want)
	}
}

func TestEvaluateRecordsTheComparison(t *testing.T) {
	v, c := linkVerifier(t, 0.1), linkCost(1.25)
	c.opsPerSec, c.deterministic = 700, true
	f := v.evaluateCost(c)
	wantRow(t, f, "B", 200, 250)
	wantNear(t, "error", *f.comparedRows[0].Error, -0.2)
	wantCorrection(t, plan.Correction{Network: 1.25}, f)
	expect.Equal(t, "load, exact and run", fmt.Sprint(f.comparedRows[0].OpsPerSec, f.deterministic, " ", f.runDir), "700 true run")
	c.higherIsBetter = true
	wantCorrection(t, plan.Correction{Network: 0.8}, v.evaluateCost(c))
	for _, measured := range []float64{0, -1, math.NaN(), math.Inf(1)} {
		c.measured = measured
		if f := v.evaluateCost(c); f.verdict != planfile.NotChecked || f.applyCorrection != nil || f.text != "traffic could not be measured" {
			t.Errorf("a measurement of %g is %s: %s", measured, f.verdict, f.text)
		}
	}
	unused := linkCost(2.25)
	unused.resource = resourceFailover // the plan has no availability target
	expect.Equal(t, "verdict at the tolerance without a target", v.evaluateCost(unused).verdict, planfile.Confirmed)
	unused.measured++
	expect.Equal(t, "verdict beyond it", v.evaluateCost(unused).verdict, planfile.NotChecked)
}

func TestWhatACostConfirmsAndWhenItIsRaised(t *testing.T) {
	f := func(use, ratio float64, change func(*measuredCost), want string) {
		t.Helper()
		v, c := linkVerifier(t, use), linkCost(ratio)
		v.machineMismatch = "other"
		change(&c)
		got := v.evaluateCost(c)
		expect.Equal(t, "verdict|confirms|gap|raised", fmt.Sprintf("%s|%s|%s|%v", got.verdict, got.confirmedMeasurement, got.whyUnconfirmed,
			got.raiseModelCost != nil), want)
	}
	confirmed, consistent := string(planfile.Confirmed), string(planfile.Consistent)
	f(0.1, 1.5, func(*measuredCost) {}, confirmed+"|traffic||false")
	f(0.1, 1.51, func(*measuredCost) {}, confirmed+"|||true")
	f(0.1, 1.5, func(c *measuredCost) { c.whyUnconfirmed = "loopback" }, consistent+"|traffic|loopback|false")
	f(0.1, 1.5, func(c *measuredCost) { c.dependsOnProcessor = true }, consistent+"|traffic under the test's conditions|other|false")
	f(0.1, 1.5, func(c *measuredCost) { c.hasCollections, c.whyUnconfirmed = true, "typical" },
		consistent+"|traffic with typical collections|typical|false")
	f(0.1, 1.5, func(c *measuredCost) { c.higherIsBetter = true }, consistent+"||other|false")
	f(0.1, 1.5, func(c *measuredCost) { c.higherIsBetter, c.whyUnconfirmed = true, "emulated" }, consistent+"||emulated|false")
	f(0.1, 1.6, func(c *measuredCost) { c.plannedError = 0.61 }, confirmed+"|||false")
	f(0.1, 1.6, func(c *measuredCost) { c.plannedError = 0.59 }, confirmed+"|||true")
	f(0.8, 1.6, func(c *measuredCost) { c.plannedError = 0.61 }, string(planfile.NotChecked)+"|||true") // it exceeds the limit
	f(0.1, 3, func(c *measuredCost) { c.whyUnreliable = "busy" }, confirmed+"|||false")
	f(0.1, 3, func(c *measuredCost) { c.disturbance = "steal" }, confirmed+"|||false")
	f(0.8, 3, func(c *measuredCost) { c.disturbance, c.whyUnconfirmed = "steal", "loopback" }, string(planfile.Refuted)+"||loopback|true")

	c := linkCost(3)
	c.disturbance = "steal"
	wantText(t, linkVerifier(t, 0.8).evaluateCost(c).text, "B) while steal, which needs 240%")
}

func TestRaisedCostsAreThePlannedOnesTimesTheirFactors(t *testing.T) {
	base := &model.Model{ReadCPU: model.Exact(2), MigrateCPU: model.Exact(7), MigrateBytesPerSec: model.Exact(600),
		MigrateRecordsPerSec: model.Exact(60),
		Failover:             model.Exact(3), BaseMemoryBytes: 9, MemoryFactor: 1.5, MessageOverheadBytes: model.Exact(90),
		Devices: map[string]model.Device{"d": {ReadIOPS: 80, ReadBytesPerSec: 800, WriteIOPS: 50,
			WriteBytesPerSec: 500, MigrateRecordsPerSec: 36}}}
	describe := func(m *model.Model) string {
		d := m.Devices["d"]
		return fmt.Sprintf("%.6g", []float64{m.ReadCPU.P50, m.MigrateCPU.P50, m.MigrateBytesPerSec.P50, m.MigrateRecordsPerSec.P50,
			m.Failover.P50, m.BaseMemoryBytes,
			m.MemoryFactor, m.DeviceFactor, m.MessageOverheadBytes.P50, d.ReadIOPS, d.ReadBytesPerSec,
			d.WriteIOPS, d.WriteBytesPerSec, d.MigrateRecordsPerSec})
	}
	raise := func(c plan.Correction) finding {
		return finding{raiseModelCost: func(m *model.Model) { raiseCosts(m, c) }, comparedRows: []planfile.CostComparison{{}}}
	}
	s := PlanSeries{costlierFindings: []finding{raise(plan.Correction{CPU: 2, MigrateCPU: 3, Rebuild: 4, Failover: 5, BaseMemory: 6,
		Network: 11}), {},
		raise(plan.Correction{Memory: 7, DeviceBytes: 9, DeviceRead: 8, DeviceWrite: 10})}}
	m, rows := s.RaiseCosts(base)
	expect.Equal(t, "raised model", describe(m), "[4 21 150 15 15 54 10.5 9 90 10 100 5 50 9]")
	expect.Equal(t, "original model", describe(base), "[2 7 600 60 3 9 1.5 0 90 80 800 50 500 36]")
	expect.Equal(t, "rows", len(rows), 2)
	if m, _ := new(PlanSeries).RaiseCosts(base); m != nil {
		t.Error("a model was raised without a higher cost")
	}
}

func TestWidenMapsEachMeasurementToItsError(t *testing.T) {
	f := func(name, refuted string, predicted float64, want model.RelativeErrors) {
		t.Helper()
		m := &model.Model{Errors: model.RelativeErrors{Bytes: 0.125}}
		WidenErrorMargins(m, &planfile.Verification{
			CostComparisons: []planfile.CostComparison{newComparedRow(name, "", 1, 0), newComparedRow(name, "", predicted, 8)},
			Checks: []planfile.Check{
				{Resource: resourceCPU}, {Resource: resourceLatency}, {Resource: refuted, Verdict: planfile.Refuted},
			}})
		expect.Equal(t, name, m.Errors, want)
	}
	f(memoryFindingName, "", 6, model.RelativeErrors{Bytes: 0.25})
	f(memoryFindingName, "", 8.5, model.RelativeErrors{Bytes: 0.125})
	f(deviceBytesFindingName, "", 40, model.RelativeErrors{Bytes: 1})
	f(rebuildFindingName, "", 12, model.RelativeErrors{Bytes: 0.125, Rebuild: 0.5})
	f(cpuFindingName, resourceCPU, 2, model.RelativeErrors{Bytes: 0.125, Throughput: 0.75})
	f(cpuFindingName, resourceLatency, 2, model.RelativeErrors{Bytes: 0.125})
	f(planfile.ReadLatency.Name(), resourceLatency, 4, model.RelativeErrors{Bytes: 0.125, P99: 0.5})
	f(planfile.WriteLatency.Name(), resourceLatency, 2, model.RelativeErrors{Bytes: 0.125, P99: 0.75})
	f(planfile.ReadLatency.Name(), resourceCPU, 4, model.RelativeErrors{Bytes: 0.125})
}

func TestARowHasThePlannedAndTheMeasuredUtilization(t *testing.T) {
	v := linkVerifier(t, 0.4)
	v.recommended.States = []planfile.StateLoad{{Resources: map[string]*float64{"network": new(0.4), "cpu": new(0.9)}},
		{Resources: map[string]*float64{"network": new(0.3), "memory": nil}}}
	v.recommended.WhyNotFewer.Resource, v.recommended.BusiestResource.Resource, v.OnlyResources =
		"network", "cpu", []string{resourceNetwork, resourceMemory}
	v.setVerdicts([]finding{v.evaluateCost(linkCost(2)), {resource: resourceNetwork, verdict: planfile.Consistent, runDir: "run", text: "second"}})
	var got []string
	for _, c := range v.result.Checks {
		got = append(got, fmt.Sprint(c.Resource, " ", c.Bottleneck, c.BottleneckByUtilization, c.Planned != nil, c.Measured != nil, c.Runs,
			" ", c.Reason))
	}
	expect.Equal(t, "rows", strings.Join(got, "\n"), `cpu true true true false [] not selected
memory false false false false [] the planned load has no operation to measure
network true false true true [run] 
traffic false false false false [] not selected
rebuild false false false false [] not selected
failover false false false false [] not selected
redundancy false false false false [] not selected`)
	link := v.result.Checks[2]
	wantNear(t, "planned", *link.Planned, 0.4)
	wantNear(t, "measured", *link.Measured, 0.8)
	expect.Equal(t, "verdict", link.Verdict, planfile.Consistent)
	wantText(t, link.Text, "(planned: 200 B); second; the bandwidth of the link")
	expect.Equal(t, "higher", v.result.CostComparisons[0].HigherThanPlanned, true)
	wantText(t, v.result.Text, "Worse than planned: traffic of 400 B (planned: 200 B)")
}

func TestOnlyAnOverloadMakesAnInconclusiveRowUndecided(t *testing.T) {
	for ratio, want := range map[float64]bool{1.9: false, 2.1: true} {
		v := linkVerifier(t, 0.5)
		v.recommended.States = []planfile.StateLoad{{Resources: map[string]*float64{"network": new(0.5)}}}
		v.setVerdicts([]finding{v.evaluateCost(linkCost(ratio)), {resource: resourceNetwork, verdict: planfile.NotChecked, text: "no data"}})
		expect.Equal(t, fmt.Sprint("undecided at a ratio of ", ratio), v.result.Checks[2].Undecided, want)
		expect.Equal(t, "outcome", v.result.Outcome, planfile.NotChecked)
	}
}

func TestARefutedRowQuotesOnlyItsRefutations(t *testing.T) {
	v := roundVerifier(t)
	v.setVerdicts([]finding{{resource: resourceMemory, verdict: planfile.Confirmed, text: "fine", confirmedMeasurement: "memory"},
		{resource: resourceMemory, verdict: planfile.Refuted, text: "too much"}})
	expect.Equal(t, "text|fewer|confirmed", fmt.Sprint(v.result.Text, "|", v.result.SmallerClusterText, "|", v.result.Confirmed), "memory: too much||[]")
}

func TestOnlyTheGapsOfTheCPUAndTheBottleneckMakeTheCapacityExtrapolated(t *testing.T) {
	for gapIn, want := range map[string]planfile.Verdict{resourceCPU: planfile.Consistent, resourceMemory: planfile.Consistent,
		resourceNetwork:    planfile.Confirmed,
		resourceRedundancy: planfile.Confirmed} {
		v := roundVerifier(t)
		v.recommended.WhyNotFewer.State, v.recommended.BusiestResource.Resource = planfile.StateLacksRedundancy, planfile.Memory.Key()
		list := []finding{{resource: gapIn, verdict: planfile.Confirmed, whyUnconfirmed: "a substitute"}}
		for _, r := range []string{resourceCPU, resourceMemory, resourceNetwork, resourceRedundancy} {
			list = append(list, finding{resource: r, verdict: planfile.Confirmed, confirmedMeasurement: "all"})
		}
		v.setVerdicts(list)
		expect.Equal(t, "outcome with a gap in "+gapIn, v.result.Outcome, want)
		expect.Equal(t, "confirmed", fmt.Sprint(v.result.Confirmed), "[all]")
	}
}

func TestRowsAppearOnlyForTheClaimsOfThePlan(t *testing.T) {
	f := func(want string, change func(*verifier)) {
		t.Helper()
		v := roundVerifier(t)
		v.recommended.Copies, v.Plan.Requirements.Redundancy.FailNodes = 1, 0
		change(v)
		v.setVerdicts(nil)
		got := ""
		for _, c := range v.result.Checks[3:] {
			got += c.Resource + " "
		}
		expect.Equal(t, "rows after cpu, memory and network", strings.TrimSpace(got), want)
	}
	uses := func(r planfile.Resource) func(*verifier) {
		return func(v *verifier) {
			v.recommended.States = []planfile.StateLoad{{Resources: map[string]*float64{r.Key(): new(0.1)}}}
		}
	}
	f("", func(*verifier) {})
	f("traffic", func(v *verifier) { v.recommended.Racks = 3 })
	f("traffic rebuild failover", func(v *verifier) { v.recommended.Copies = 2 })
	f("redundancy", func(v *verifier) { v.Plan.Requirements.Redundancy.FailRacks = 1 })
	f("latency", func(v *verifier) { v.Plan.Requirements.Targets.ReadP99 = 1 })
	f("device_bytes device_io", func(v *verifier) { v.evaluator.Demand.FlashRecordBytes = 1 })
	f("endurance", uses(planfile.Endurance))
	f("failover", uses(planfile.Availability))
}

func TestTheSmallerClusterIsEvaluatedWithTheMeasuredCosts(t *testing.T) {
	v := linkVerifier(t, 0.5)
	v.recommended.WhyNotFewer.Nodes, v.recommended.WhyNotFewer.Reason = roundOriginal.recommended.Nodes, fact.Quote("", "of a reason") // at which the link is half used
	const text = " servers and the measured costs, network would be at "
	wantText(t, v.smallerClusterText(plan.Correction{Network: 1.8}),
		text+"90% of its limit (calculated, not run). The plan rules them out because of a reason.")
	if got := v.smallerClusterText(plan.Correction{Network: 2.2}); !strings.HasSuffix(got, text+"110% of its limit (calculated, not run).") {
		t.Errorf("beyond the limit: %s", got)
	}
	for nodes, calculated := range map[int]bool{1: false, 2: true, 5: true, 6: false} {
		v.recommended.WhyNotFewer.Nodes = nodes
		expect.Equal(t, fmt.Sprint("calculated for ", nodes), v.smallerClusterText(plan.Correction{}) != "Why not fewer: of a reason.",
			calculated)
	}
}

func TestASecondRunDecidesEachFindingByName(t *testing.T) {
	raise := func(*model.Model) {}
	refuted := func(name string) finding {
		return finding{name: name, verdict: planfile.Refuted, text: "first", raiseModelCost: raise}
	}
	runs := [][]finding{
		{refuted("repeats"), refuted("passes"), refuted("is higher"), refuted("is missing"),
			{name: "turns bad", verdict: planfile.Confirmed}, {name: "turns corrupt", verdict: planfile.Confirmed}},
		{{name: "turns corrupt", verdict: planfile.Refuted, deterministic: true}, refuted("turns bad"), {name: "is higher", raiseModelCost: raise},
			{name: "passes", text: "fine"}, {name: "repeats", verdict: planfile.Refuted, text: "second"}},
	}
	got, err := roundVerifier(t).runTest(t.Context(), test{run: func(context.Context) ([]finding, error) {
		list := runs[0]
		runs = runs[1:]
		return list, nil
	}}, Progress{})
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []planfile.Verdict{planfile.Refuted, planfile.NotChecked, planfile.NotChecked, planfile.Refuted,
		planfile.NotChecked, planfile.Refuted} {
		expect.Equal(t, got[i].name, got[i].verdict, want)
	}
	expect.Equal(t, "repeated text", got[0].text, "second")
	wantText(t, got[1].text, "first; in a second run, fine; inconclusive")
	expect.Equal(t, "raised after a pass and after a higher cost", fmt.Sprint(got[1].raiseModelCost != nil, got[2].raiseModelCost != nil), "false true")
}

func TestATimingRaisesACostOnlyIfItRepeats(t *testing.T) {
	agrees := finding{verdict: planfile.Confirmed}
	higher := finding{verdict: planfile.Confirmed, raiseModelCost: func(*model.Model) {}}
	counted, refuted := higher, higher
	counted.deterministic = true
	refuted.verdict = planfile.Refuted

	f := func(wantRaised bool, want planfile.Verdict, runs ...finding) {
		t.Helper()
		got, err := roundVerifier(t).runTest(t.Context(), test{run: func(context.Context) ([]finding, error) {
			next := runs[0]
			runs = runs[1:]
			return []finding{next}, nil
		}}, Progress{})
		if err != nil || len(runs) > 0 {
			t.Fatalf("%d runs were left out: %v", len(runs), err)
		}
		expect.Equal(t, "raised", got[0].raiseModelCost != nil, wantRaised)
		expect.Equal(t, "verdict", got[0].verdict, want)
	}

	f(false, planfile.Confirmed, higher, agrees)
	f(true, planfile.Confirmed, higher, higher)
	f(true, planfile.NotChecked, higher, refuted)
	f(true, planfile.Confirmed, counted)
}

func TestEstimatedLengthsOfTheTests(t *testing.T) {
	f := func(v *verifier, want string) {
		t.Helper()
		var got []string
		var sum time.Duration
		for _, test := range v.selectedTests() {
			got, sum = append(got, fmt.Sprint(test.resources, test.duration)), sum+test.duration
		}
		expect.Equal(t, "tests", strings.Join(got, ", "), want)
		expect.Equal(t, "total", totalDuration(v.selectedTests()), sum)
	}
	// A start takes 2 s, a warm-up 0.5 s, saturation 5 s and a phase 10 s. A failure adds 2 s before it and 3 s after.
	v := roundVerifier(t)
	f(v, "[cpu network traffic] 18s, [memory] 3s, [rebuild failover] 14s, [redundancy] 17.5s")
	v.Device, v.evaluator.Demand.FlashRecordBytes, v.evaluator.Demand.FlashReads, v.evaluator.Demand.FlashWrites = "emulated:nvme", 1, 1, 1
	v.Plan.Requirements.Targets.ReadP99, v.Plan.Requirements.Targets.Rebuild = 1, 1
	f(v, "[cpu network traffic latency] 28.5s, [memory] 3s, [device_io device_bytes latency] 18s, [device_io] 7.5s, "+
		"[rebuild failover cpu] 14s, [redundancy] 17.5s")
	v.OnlyResources = []string{resourceRebuild}
	for _, c := range [][2]int{{2, 2}, {6, 1}} { // no spare node, no second replica
		v.recommended.Nodes, v.recommended.Copies = c[0], c[1]
		f(v, "")
	}
}
