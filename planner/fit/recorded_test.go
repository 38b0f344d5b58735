package fit_test

import (
	"math"
	"path/filepath"
	"slices"
	"testing"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/planner/analysis"
	"headroom/planner/catalog"
	"headroom/planner/fit"
	"headroom/planner/internal/rig"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/requirements"
	"headroom/workloads"
)

// The folders in testdata are real runs of 3 s on a busy machine with two cores, reduced to the
// files and fields that fit reads. Each store has the runs of fit.Probes, and others to predict.

// evaluator returns the planner's arithmetic for a model, on the machine that it describes.
func evaluator(t *testing.T, m *model.Model) *plan.Evaluator {
	t.Helper()
	r, err := requirements.Parse("needs", []byte("version: 1\nnamespaces: [{name: n, records: 10k, reads: 100/s}]\ndraws: 100\n"))
	if err != nil {
		t.Fatal(err)
	}
	machine := catalog.MachineType{Name: m.Host.Type, VCPU: 2, RAMBytes: 1 << 36, BaselineBandwidth: 1e9, Confidence: catalog.Measured}
	p, err := analysis.MakePlan(t.Context(), plan.Input{Requirements: r, Model: m, Types: []catalog.MachineType{machine}})
	if err != nil {
		t.Fatal(err)
	}
	e, err := plan.NewEvaluator(p, nil)
	if err != nil {
		t.Fatal(err)
	}
	return e
}

// cpuError returns the relative error of the predicted CPU use, against the nodes' own counters.
func cpuError(t *testing.T, e *plan.Evaluator, dir string) float64 {
	t.Helper()
	r, err := rig.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	w, err := workloads.Parse("workload.yaml", []byte(r.Workload))
	if err != nil {
		t.Fatal(err)
	}
	measured := 0.0
	for _, samples := range r.Nodes {
		samples = slices.DeleteFunc(samples, func(n result.NodeSample) bool { return n.TSec < 0 || n.TSec > r.Summary.DurationSec })
		first, last := samples[0], samples[len(samples)-1]
		measured += (last.CPUSec - first.CPUSec) / (last.TSec - first.TSec)
	}
	nodes := len(r.Nodes)
	load := plan.TestLoad{Nodes: nodes, Copies: min(nodes, 2), RecordBytes: w.ValueSize.Mean(), Clients: r.Clients(nodes)}
	load.Writes = r.Summary.AchievedOpsPerSec
	if w.IssuesOp(workloads.Get) {
		load.Reads, load.Writes = load.Writes, 0
	}
	return e.PredictedCores(load)/measured - 1
}

func TestRecordedProbesPredictOtherClientsAndLoads(t *testing.T) {
	testmark.Slow(t)
	for _, store := range []string{"headroom", "valkey"} {
		m, _ := made(t, fit.Config{Runs: []string{filepath.Join("testdata", store, "probes")}, Type: "recorded"})
		if m.UsesDefault("read_cpu_us", "write_cpu_us", "batch_cpu_us") || m.BatchCPU.P50 < 4*m.ReadCPU.P50 {
			t.Errorf("%s: a read costs %v us and a batch %v us; unmeasured %v", store, m.ReadCPU, m.BatchCPU, m.UnmeasuredFields)
		}
		others, _ := filepath.Glob(filepath.Join("testdata", store, "others", "*"))
		if len(others) == 0 {
			t.Fatalf("%s has no runs to predict", store)
		}
		e := evaluator(t, m)
		for _, dir := range others {
			off := cpuError(t, e, dir)
			t.Logf("%s: %+.0f %%", dir, 100*off)
			if !(math.Abs(off) < 0.25) {
				t.Errorf("%s: the predicted CPU use is off by %+.0f %%", dir, 100*off)
			}
		}
	}
}

func TestRecordedRunsGiveLatencyAndAKnownError(t *testing.T) {
	m, r := made(t, fit.Config{Runs: []string{"testdata/headroom/probes", "testdata/headroom/others"}})
	if m.UsesDefaultCPU() || m.UsesDefault("wake_cpu_us", "replica_wake_cpu_us", "request_bytes", "write_us") || len(r.SkippedRuns) > 0 {
		t.Errorf("unmeasured %v, skipped %q", m.UnmeasuredFields, r.SkippedRuns)
	}
	if r.CrossValidationError == nil || m.Errors.Throughput != *r.CrossValidationError ||
		*r.CrossValidationError < 0.01 || *r.CrossValidationError > 0.25 {
		t.Errorf("the model's error is %g: %s", m.Errors.Throughput, r.Summary())
	}
	if us := m.IdleWriteLatency.Quantile(0.5); math.Abs(us/442-1) > 0.02 {
		t.Errorf("the median idle write takes %.0f us, want the 442 us of the run replica-light", us)
	}
}

// The generator of the starved run was 20 ms late, so it sent its requests in large bunches.
func TestARunThatSentBunchesDoesNotLowerTheCosts(t *testing.T) {
	a, _ := made(t, fit.Config{Runs: []string{"testdata/headroom/probes"}})
	b, _ := made(t, fit.Config{Runs: []string{"testdata/headroom/probes", "testdata/headroom/starved"}})
	if len(b.Runs) != len(a.Runs)+1 || a.BatchCPU.String() != b.BatchCPU.String() ||
		a.ReplicaWakeCPU.String() != b.ReplicaWakeCPU.String() {
		t.Errorf("a batch costs %v us and a replica's wake-up %v us; with the starved run %v and %v", a.BatchCPU, a.ReplicaWakeCPU, b.BatchCPU, b.ReplicaWakeCPU)
	}
}

func TestPipelinedRunsAloneLeaveTheCostOfWakeUpsUnmeasured(t *testing.T) {
	m, r := made(t, fit.Config{Runs: []string{"testdata/headroom/others/read-4-deep", "testdata/headroom/others/replica-4-deep"}})
	if !m.UsesDefault("batch_cpu_us") || !m.UsesDefault("wake_cpu_us") || !m.HasBatchCosts() || len(r.SuggestedCommands) < 4 {
		t.Errorf("unmeasured %v, next %q", m.UnmeasuredFields, r.SuggestedCommands)
	}
}

func TestCostsAreFittedToTheMeansOfRepeatedRuns(t *testing.T) {
	probes, _ := filepath.Glob(filepath.Join("testdata", "headroom", "probes", "*"))
	recorded, report := made(t, fit.Config{Runs: probes})

	// Typically, the machine was a third slower than in the recorded runs. Its speed in the other runs is unknown.
	cfg := fit.Config{Runs: append(probes, filepath.Join("testdata", "headroom", "others")), Means: map[string]fit.Mean{}}
	for i, r := range report.Runs {
		cfg.Means[probes[i]] = fit.Mean{OpsPerSec: r.OpsPerSec / 1.5, CPUUS: 1.5e6 * *r.CPU / r.OpsPerSec}
	}
	m, report := made(t, cfg)
	if ratio := (m.ReadCPU.P50 + m.BatchCPU.P50) / (recorded.ReadCPU.P50 + recorded.BatchCPU.P50); ratio < 1.35 || ratio > 1.65 {
		t.Errorf("a read costs %.2f times as much, want about 1.5", ratio)
	}
	if slices.ContainsFunc(report.Runs[len(probes):], func(r fit.RunFit) bool { return r.CPUPredicted != nil }) {
		t.Error("a run without a mean was fitted")
	}
}
