package verify

import (
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/planner/analysis"
	"headroom/planner/internal/rig"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/topology"
)

// cpuBound needs about six nodes of its type, for their CPUs.
const cpuBound = `version: 1
namespaces:
  - {name: a, records: 1M, value-size: 100B, reads: 1M/s, writes: 10k/s}
catalog: {files: [aws], types: [i4i.xlarge]}
pipeline: 4
`

func makePlan(t *testing.T, sets ...string) *planfile.Plan {
	t.Helper()
	file := filepath.Join(t.TempDir(), "needs.yaml")
	if err := os.WriteFile(file, []byte(cpuBound), 0o644); err != nil {
		t.Fatal(err)
	}
	r, err := requirements.Load(file)
	if err == nil {
		err = r.Set(sets...)
	}
	if err != nil {
		t.Fatal(err)
	}
	m := model.Priors()
	for _, n := range m.UncertainInputs() {
		*n.Value = model.Exact(n.Value.P50)
	}
	p, err := analysis.MakePlan(t.Context(), plan.Input{Requirements: r, Model: m})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func newTestVerifier(t *testing.T, cfg Config) *verifier {
	t.Helper()
	v, err := newVerifier(cfg)
	if err != nil {
		t.Fatal(err)
	}
	v.result = &planfile.Verification{}
	return v
}

func cpuTimes(ratio float64) measuredCost {
	return measuredCost{resource: resourceCPU, name: cpuFindingName, planned: 10, measured: 10 * ratio, tolerance: cpuTolerance,
		setCorrection: func(c *plan.Correction, ratio float64) { c.CPU = ratio }}
}

func TestACostRefutesOnlyBeyondItsToleranceAndItsLimit(t *testing.T) {
	testmark.Slow(t)
	tight, roomy := newTestVerifier(t, Config{Plan: makePlan(t)}), newTestVerifier(t, Config{Plan: makePlan(t, "a.reads=1k/s", "a.writes=100/s")})
	f := func(v *verifier, c measuredCost, want planfile.Verdict) {
		t.Helper()
		if got := v.evaluateCost(c); got.verdict != want {
			t.Errorf("%s, want %s: %s", got.verdict, want, got.text)
		}
	}
	f(tight, cpuTimes(0.5), planfile.Confirmed)
	f(tight, cpuTimes(1.15), planfile.Confirmed)
	f(tight, cpuTimes(1.39), planfile.NotChecked)
	f(tight, cpuTimes(3), planfile.Refuted)
	f(roomy, cpuTimes(3), planfile.Confirmed)
	f(tight, cpuTimes(math.NaN()), planfile.NotChecked)
	f(tight, cpuTimes(0), planfile.NotChecked)
	full := newTestVerifier(t, Config{Plan: makePlan(t, "a.records=500M", "a.reads=1k/s")})
	// The memory is exactly at its limit.
	full.Plan.VerificationBasis.RAMBytes = 4<<30 +
		(full.Plan.VerificationBasis.RAMBytes-4<<30)*full.evaluator.Utilization(plan.Correction{}, planfile.Memory)
	f(newTestVerifier(t, Config{Plan: full.Plan}),
		measuredCost{resource: resourceMemory, planned: 18, measured: 65, tolerance: singleSampleTolerance,
			setCorrection: func(c *plan.Correction, ratio float64) { c.BaseMemory = ratio }}, planfile.Confirmed)
	doubted, emulated := cpuTimes(3), cpuTimes(1)
	doubted.whyUnreliable, emulated.whyUnconfirmed = "the machine was busy", withoutDevicesText
	f(tight, doubted, planfile.NotChecked)
	f(tight, emulated, planfile.Consistent)
	// The plan has no rebuild target, so a slow rebuild neither refutes nor confirms it.
	f(tight, measuredCost{resource: resourceRebuild, higherIsBetter: true, planned: 9, measured: 1, tolerance: rebuildTolerance,
		setCorrection: func(c *plan.Correction, ratio float64) { c.Rebuild = ratio }}, planfile.NotChecked)
}

func TestTheOutcomeClaimsNoMoreThanTheBottleneck(t *testing.T) {
	p := makePlan(t)
	f := func(onCPU, onMemory, outcome planfile.Verdict) {
		t.Helper()
		v := newTestVerifier(t, Config{Plan: p})
		v.setVerdicts([]finding{{resource: resourceCPU, verdict: onCPU}, {resource: resourceMemory, verdict: onMemory}})
		if c := v.result; c.Outcome != outcome {
			t.Errorf("CPU %s and memory %s give %s, want %s", onCPU, onMemory, c.Outcome, outcome)
		}
		if outcome != planfile.Refuted && !strings.Contains(v.result.Text, "network") {
			t.Errorf("the headline does not name the network as not checked: %s", v.result.Text)
		}
	}
	f(planfile.Confirmed, planfile.NotChecked, planfile.Confirmed)
	f(planfile.Consistent, planfile.Confirmed, planfile.Consistent)
	f(planfile.NotChecked, planfile.Confirmed, planfile.NotChecked)
	f(planfile.Confirmed, planfile.Refuted, planfile.Refuted)
}

func TestAnInconclusiveOverloadIsNotHiddenByAConfirmedBottleneck(t *testing.T) {
	v := newTestVerifier(t, Config{Plan: makePlan(t)})
	overload := measuredCost{resource: resourceNetwork, planned: 1, measured: 1000, tolerance: countTolerance, whyUnreliable: "the machine was busy",
		setCorrection: func(c *plan.Correction, ratio float64) { c.Network = ratio }}
	v.setVerdicts([]finding{v.evaluateCost(cpuTimes(1)), v.evaluateCost(overload)})
	if v.result.Outcome != planfile.NotChecked {
		t.Errorf("%s: %s", v.result.Outcome, v.result.Text)
	}
}

func TestTheOutcomeTellsTheBusiestResourceFromTheBottleneck(t *testing.T) {
	v := newTestVerifier(t, Config{Plan: makePlan(t)})
	v.recommended.WhyNotFewer.State, v.recommended.WhyNotFewer.Resource = planfile.StateLacksRedundancy, ""
	v.setVerdicts([]finding{
		{resource: resourceRedundancy, verdict: planfile.Confirmed},
		{resource: resourceCPU, verdict: planfile.NotChecked, text: "CPU time is 9 us; the machine was busy", reason: "the machine was busy"},
	})
	want := "Bottleneck: redundancy (confirmed by measurement). Busiest resource: CPU (not checked: the machine was busy). Not checked: CPU, memory"
	if v.result.Outcome != planfile.NotChecked || !strings.Contains(v.result.Text, want) {
		t.Errorf("%s: %s", v.result.Outcome, v.result.Text)
	}
}

func TestARefutationByTimingMustRepeat(t *testing.T) {
	testmark.Slow(t)
	v := newTestVerifier(t, Config{Plan: makePlan(t)})
	f := func(exact bool, verdicts []planfile.Verdict, want planfile.Verdict) {
		t.Helper()
		runs := 0
		got, err := v.runTest(t.Context(), test{run: func(context.Context) ([]finding, error) {
			runs++
			return []finding{{resource: resourceCPU, deterministic: exact, verdict: verdicts[runs-1]}}, nil
		}}, Progress{})
		if err != nil || got[0].verdict != want || runs != len(verdicts) {
			t.Errorf("%v: %v after %d runs, %v; want %s", verdicts, got, runs, err, want)
		}
	}
	f(false, []planfile.Verdict{planfile.Confirmed}, planfile.Confirmed)
	f(false, []planfile.Verdict{planfile.Refuted, planfile.Confirmed}, planfile.NotChecked)
	f(false, []planfile.Verdict{planfile.Refuted, planfile.Refuted}, planfile.Refuted)
	f(true, []planfile.Verdict{planfile.Refuted}, planfile.Refuted)
}

func TestTheInjectedFailuresAreThePromisedOnes(t *testing.T) {
	testmark.Slow(t)
	f := func(want string, sets ...string) {
		t.Helper()
		v := newTestVerifier(t, Config{Plan: makePlan(t, sets...), Quick: true})
		v.pinnedCores = 2
		racks := v.failureCluster().Racks
		var got []string
		for _, f := range v.plannedFailures() {
			hit := map[int]bool{}
			for _, n := range f.nodes {
				hit[testbed.RackOf(n, racks)] = true
			}
			got = append(got, fmt.Sprintf("%s in %d", f.description, len(hit)))
		}
		if strings.Join(got, "; ") != want {
			t.Errorf("%v: %q, want %q", sets, got, want)
		}
	}
	const large = "a.reads=5M/s"
	f("1 of 8 nodes in 1", large)
	f("1 of 3 zones (2 of 6 nodes) in 1", large, "redundancy.racks=3", "redundancy.fail-racks=1")
	f("2 of 4 zones (4 of 8 nodes) in 2", large, "redundancy.racks=4", "redundancy.fail-racks=2", "redundancy.replication-factor=3")
	f("1 of 3 zones (2 of 6 nodes) in 1; 2 of 6 nodes in 2", large, "redundancy.racks=3", "redundancy.fail-racks=1", "redundancy.fail-nodes=2", "redundancy.replication-factor=3")
	f("", large, "redundancy.fail-nodes=0")
}

func TestAFailureTestRefutesLossAndUnavailability(t *testing.T) {
	testmark.Slow(t)
	v := newTestVerifier(t, Config{Plan: makePlan(t)})
	f := func(want planfile.Verdict, change func(*result.Run)) {
		t.Helper()
		r := &result.Run{
			Series: []result.SeriesRow{{TSec: 2, Failed: 50}, {TSec: 5, OK: 1000}},
			Nodes:  map[string][]result.NodeSample{"node2": {{Up: true}}},
		}
		r.Summary.Faults = []result.Fault{{RedundancyRestoredSec: new(float64)}}
		r.Summary.Audit = result.Audit{Enabled: true, ReadBack: 70}
		r.Summary.DurationSec, r.Generator = 6, []result.GeneratorSample{{TSec: 4, HostCPUPct: 10}}
		change(r)
		if got := v.survivalFinding(&rig.Run{Run: r}, failure{nodes: []int{1}},
			topology.PlannedTestCluster(v.recommended), failureLoad{}); got.verdict != want {
			t.Errorf("%s, want %s: %s", got.verdict, want, got.text)
		}
	}
	f(planfile.Confirmed, func(*result.Run) {})
	f(planfile.Refuted, func(r *result.Run) { r.Summary.Audit.Lost = 1 })
	f(planfile.Refuted, func(r *result.Run) { r.Nodes["node2"][0].Unavailable = 7 })
	f(planfile.Refuted, func(r *result.Run) { r.Series[1].Failed = 10 })
	f(planfile.Refuted, func(r *result.Run) { r.Summary.Faults[0].RedundancyRestoredSec = nil })
	f(planfile.NotChecked, func(r *result.Run) { r.Summary.Faults = nil })
	f(planfile.NotChecked, func(r *result.Run) { r.Series[1].Failed, r.Generator[0].HostCPUPct = 10, 100 })
	f(planfile.Refuted, func(r *result.Run) { r.Summary.Audit.Lost, r.Generator[0].HostCPUPct = 1, 100 })
}

func TestCheckRejectsBadInputBeforeAnyMeasurement(t *testing.T) {
	p, dir := makePlan(t, "a.storage=flash"), t.TempDir()
	for device, want := range map[string]string{dir: "file:" + dir, "file:" + dir: "file:" + dir, "hdd": "emulated:hdd@1", "emulated:nvme@20": "emulated:nvme@20", "": ""} {
		if got := newTestVerifier(t, Config{Plan: p, Device: device}).Device; got != want {
			t.Errorf("device %q is %q, want %q", device, got, want)
		}
	}
	for want, cfg := range map[string]Config{
		"not a directory":   {Plan: p, Device: "file:" + dir + "/missing"},
		"no device profile": {Plan: p, Device: "nope"},
		"unknown resource":  {Plan: p, OnlyResources: []string{"disk"}},
		"no recommendation": {Plan: &planfile.Plan{}},
	} {
		if err := Check(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Check() = %v, want %q", err, want)
		}
	}
}

func TestAPlanFileWithoutItsModelKeepsItsUtilization(t *testing.T) {
	p := makePlan(t)
	p.VerificationBasis = nil
	for _, s := range p.Best().States {
		*s.Resources["cpu"] = *s.RequiredUtilization("cpu") / 4 // as if a model with a quarter of the default costs had made it
		clear(s.RequiredUtilizations)
	}
	v := newTestVerifier(t, Config{Plan: p})
	planned := v.plannedUtilization(resources[slices.IndexFunc(resources, func(r resource) bool { return r.key == resourceCPU })])
	if got := v.evaluator.Utilization(plan.Correction{}, planfile.CPU); math.Abs(got/planned-1) > 1e-6 {
		t.Errorf("CPU utilization %g, the plan file has %g", got, planned)
	}
}

func TestWidenRaisesTheErrorsThatWereFound(t *testing.T) {
	m := model.Priors()
	result := &planfile.Verification{CostComparisons: []planfile.CostComparison{
		newComparedRow(rebuildFindingName, "", 130, 100),
		newComparedRow(cpuFindingName, "", 5, 10),
	}}
	WidenErrorMargins(m, result)
	if math.Abs(m.Errors.Rebuild-0.3) > 1e-9 || m.Errors.Throughput != 0 {
		t.Errorf("errors %+v", m.Errors)
	}
	result.Checks = []planfile.Check{{Resource: resourceCPU, Verdict: planfile.Refuted}}
	WidenErrorMargins(m, result)
	if m.Errors.Throughput != 0.5 {
		t.Errorf("errors %+v after a refuted CPU cost", m.Errors)
	}
}

// timedRun returns a run on two cores in which a node sends records at a rate, a client waits
// for gapMS after the kill, and other programs use a share of the machine.
func timedRun(set testSetup, recordsPerSec, gapMS, others float64) *rig.Run {
	r := &result.Run{Nodes: map[string][]result.NodeSample{}, Environment: result.Environment{Cores: 2}}
	r.Summary.Faults = []result.Fault{{AtSec: 2, MaxResponseMS: &gapMS}}
	backlog := int64(recordsPerSec * float64(set.data.bodyBytes+51))
	for i, left := range []int64{0, 0, backlog, 0, 0} {
		at := float64(i)
		r.Nodes["node2"] = append(r.Nodes["node2"], result.NodeSample{Up: true, TSec: at, BytesLeft: left, CPUSec: 0.2 * at})
		r.Generator = append(r.Generator, result.GeneratorSample{TSec: at + 1, HostCPUPct: 10 + 100*others})
	}
	return &rig.Run{Run: r}
}

func TestASlowRebuildOrFailoverRefutesUnlessTheMachineWasBusy(t *testing.T) {
	set := testSetup{data: newDataset(106, 1000, 1<<20)}
	v := newTestVerifier(t, Config{Plan: makePlan(t, "a.reads=1k/s", "a.records=100M", "targets.rebuild=4m", "redundancy.node-downtime=1s", "targets.unavailable-per-year=172.5ms")})
	pace, gap := v.evaluator.Costs.MigrateRecordsPerSec, 1e3*v.evaluator.Costs.Failover
	f := func(slower, others float64, wantRebuild, wantFailover planfile.Verdict) {
		t.Helper()
		m := timedRun(set, pace/slower, gap*slower, others)
		m.Summary.OfferedOpsPerSec = 1000
		if got := v.rebuildFindings(m, set)[0]; got.verdict != wantRebuild {
			t.Errorf("%s, want %s: %s", got.verdict, wantRebuild, got.text)
		}
		if got := v.failoverFinding(m, "a kill"); got.verdict != wantFailover {
			t.Errorf("%s, want %s: %s", got.verdict, wantFailover, got.text)
		}
	}
	f(1, 0, planfile.Confirmed, planfile.Confirmed)
	f(3, 0, planfile.Refuted, planfile.Refuted)
	f(3, 0.8, planfile.NotChecked, planfile.NotChecked)
	f(20, 0.8, planfile.Refuted, planfile.NotChecked) // even a whole core would not have been enough
}
