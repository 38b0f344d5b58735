package verify

import (
	"encoding/json"
	"errors"
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"headroom/planner/analysis"
	"headroom/planner/catalog"
	"headroom/planner/explain"
	"headroom/planner/internal/rig"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

var recordRuns = flag.Bool("record", false, "record the run folders that testdata lacks; needs headroom-node and valkey-server on PATH")

// fakeNode only lists the flag that verify looks for.
const fakeNode = "testdata/node.sh"

// replay verifies plans for one small machine type against the run folders in testdata/scenario. The
// tests take the true costs from the same folders, so they do not depend on the recorded speed.
type replay struct {
	modes []string // settings for every plan
	*testing.T
	scenario    string
	model       *model.Model
	machineType catalog.MachineType
	cfg         Config
	// others is the share of the machine that other programs appear to use. It replaces the
	// recorded share.
	others float64
	change func(name string, m *rig.Run) // edits a run after it was read; may be nil
	raised *model.Model                  // after the last verification; nil if no cost was higher
}

// The machine that all runs appear to have used.
const (
	recordedCPU   = "test processor"
	recordedCores = 2
)

// newReplay returns a replay whose model has exact costs, and was measured on the planned type. The costs
// are so low that only an input which a test sets can limit a plan. The tests are sequential,
// because the package starts no goroutines and then needs no race detector.
func newReplay(t *testing.T, scenario string) *replay {
	m := model.Priors()
	for _, n := range m.UncertainInputs() {
		*n.Value = model.Exact(n.Value.P50)
	}
	for _, cost := range append(m.CPUCosts(), &m.MigrateCPU) {
		*cost = model.Exact(1e-4)
	}
	m.IsDefaultEstimate, m.Name, m.IdleCPU, m.Host = false, "test", 0, model.Host{Type: "small", CPU: recordedCPU, Cores: recordedCores}
	types, err := catalog.Load([]string{"aws"})
	if err != nil {
		t.Fatal(err)
	}
	kind := types[slices.IndexFunc(types, func(t catalog.MachineType) bool { return t.Name == "i4i.xlarge" })]
	kind.Name, kind.VCPU, kind.Cores, kind.RAMBytes, kind.BaselineBandwidth = "small", recordedCores, recordedCores, 64<<30, 1e11
	kind.PacketsPerSec, kind.ReadWriteContention = 1e12, 0
	return &replay{T: t, scenario: scenario, model: m, machineType: kind}
}

// plan plans a million records of 100 bytes in memory, with changes as --set takes them.
func (r *replay) plan(sets ...string) *planfile.Plan {
	r.Helper()
	needs, err := requirements.Parse("needs.yaml", []byte("version: 1\ndraws: 100\nmax-nodes: 64\nnamespaces:\n  - {name: a, records: 1M, value-size: 100B, reads: 100/s}\n"))
	if err == nil {
		err = needs.Set(append(sets, r.modes...)...)
	}
	if err != nil {
		r.Fatal(err)
	}
	p, err := analysis.MakePlan(r.Context(),
		plan.Input{Requirements: needs, Model: r.model, Types: []catalog.MachineType{r.machineType}, Shapes: shapes})
	if err != nil || p.Best() == nil {
		r.Fatalf("%v: no plan: %v %+v", sets, err, p)
	}
	return p
}

var shapes = plan.NewShapes()

// verify verifies the resources, and returns the result and its check of the first resource.
func (r *replay) verify(p *planfile.Plan, resources ...string) (*planfile.Verification, planfile.Check) {
	r.Helper()
	cfg := r.cfg
	cfg.Plan, cfg.OnlyResources, cfg.Quick, cfg.Dir = p, resources, true, r.TempDir()
	if !*recordRuns {
		cfg.NodeBinary = fakeNode
	}
	v, err := newVerifier(cfg)
	if err != nil {
		r.Fatal(err)
	}
	v.lookupOrRun, v.pinnedCores = r.open, 1
	findings, err := v.run(r.Context())
	if err != nil {
		r.Fatal(err)
	}
	r.raised, _ = withRaisedCosts(r.model, findings)
	return v.result, v.result.Checks[slices.IndexFunc(v.result.Checks, func(c planfile.Check) bool { return c.Resource == resources[0] })]
}

// open reads a recorded run. A repeated test gets the same one.
func (r *replay) open(key runKey, run func() (*rig.Run, error)) (*rig.Run, error) {
	name, _, _ := strings.Cut(key.name, "-repeat")
	dir := filepath.Join("testdata", r.scenario, name)
	if _, err := os.Stat(dir); err != nil && *recordRuns {
		m, err := run()
		if err == nil {
			err = keepEssentials(m, dir)
		}
		if err != nil {
			return nil, err
		}
	}
	m, err := rig.Open(dir)
	if err != nil {
		return nil, err
	}
	m.Environment.CPUModel, m.Environment.Cores = recordedCPU, recordedCores
	for i := range m.Generator {
		m.Generator[i].CPUPct, m.Generator[i].HostCPUPct = 0, 100*(r.others+m.UsedNodeCores(0, m.Summary.DurationSec)/recordedCores)
	}
	if r.change != nil {
		r.change(name, m)
	}
	return m, nil
}

var tempDir = regexp.MustCompile(`/[\w/.-]*headroom-\d+/`)

// keepEssentials copies the parts of a run folder that verify reads.
func keepEssentials(m *rig.Run, dir string) error {
	s, err := m.Summary, os.MkdirAll(filepath.Join(dir, "nodes"), 0o755)
	s.Verdicts, s.Command, s.ResourceUse, s.Files = nil, nil, nil, nil
	for i := range s.Servers {
		s.Servers[i].Settings = nil
	}
	text, err2 := json.Marshal(s)
	err = errors.Join(err, err2, os.WriteFile(filepath.Join(dir, "run.json"), text, 0o644))
	patterns := []string{"series.csv", "generator.csv", "nodes/*.csv", "devices/*.csv"}
	if strings.Contains(dir, "latency") && s.Loop == "open" {
		patterns = append(patterns, "*-response.hlog", "*-service.hlog")
	} else if strings.Contains(dir, "device-writes") {
		patterns = append(patterns, "nodes/node1.json")
	}
	for _, pattern := range patterns {
		names, _ := fs.Glob(os.DirFS(m.Dir), pattern) // the patterns are valid
		for _, name := range names {
			text, err2 := os.ReadFile(filepath.Join(m.Dir, name))
			text = tempDir.ReplaceAll(text, nil)
			err = errors.Join(err, err2, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755),
				os.WriteFile(filepath.Join(dir, name), text, 0o644))
		}
	}
	return err
}

// measure returns a value that a verification measures, as a stand-in for fitting it.
func (r *replay) measure(p *planfile.Plan, resource, name string) float64 {
	r.Helper()
	result, _ := r.verify(p, resource)
	i := slices.IndexFunc(result.CostComparisons, func(c planfile.CostComparison) bool { return c.Name == name && c.Measured != nil })
	if i < 0 {
		r.Fatalf("%s was not measured: %+v", name, result.Checks)
	}
	return *result.CostComparisons[i].Measured
}

// wantVerdict checks the verdict on a resource, and that the outcome agrees with a refutation.
func (r *replay) wantVerdict(verdict planfile.Verdict, p *planfile.Plan, resource string) *planfile.Verification {
	r.Helper()
	result, c := r.verify(p, resource)
	if c.Verdict != verdict || (result.Outcome == planfile.Refuted) != (verdict == planfile.Refuted) {
		r.Errorf("%s on %d nodes is %s and the plan is %s, want %s: %s", resource, p.Best().Nodes, c.Verdict, result.Outcome, verdict, c.Text)
	}
	return result
}

// checkRefutes checks that a plan of a false model is refuted, and that the plan with the raised costs
// is not and has no higher cost left.
func (r *replay) checkRefutes(resource string, needs ...string) {
	r.Helper()
	r.wantVerdict(planfile.Refuted, r.plan(needs...), resource)
	if r.raised == nil {
		r.Fatalf("%v: no cost was raised", needs)
	}
	was := r.model
	defer func() { r.model = was }()
	r.model = r.raised
	if result, c := r.verify(r.plan(needs...), resource); c.Verdict == planfile.Refuted || r.raised != nil {
		r.Errorf("%v with the raised costs is %s: %s; higher: %s", needs, c.Verdict, c.Text, explain.CostsText(result.HigherThanPlanned()))
	}
}

// withInputDividedByThree makes an input three times too favourable while f runs.
func withInputDividedByThree(input *model.Estimate, f func()) {
	was := *input
	*input = was.Times(1.0 / 3)
	defer func() { *input = was }()
	f()
}
