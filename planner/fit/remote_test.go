package fit_test

import (
	"fmt"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/planner/fit"
	"headroom/planner/model"
)

func TestATargetGivesTheSameCPUCostsAsLocalNodes(t *testing.T) {
	testmark.Slow(t)
	costs := func(flags map[string]string, change func(*result.Summary)) string {
		t.Helper()
		root := t.TempDir()
		for i, load := range [][2]float64{{20_000, 100}, {100, 10_000}, {5000, 5000}} {
			s := synthetic{
				id: fmt.Sprint("run", i), nodes: 3, reads: load[0], write: load[1], value: 100, closed: true,
				flags: flags, change: change,
			}
			s.save(t, root)
		}
		m, _, err := fit.FitModel(fit.Config{Runs: []string{root}})
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprintf("%.4g", []float64{m.ReadCPU.P50, m.WriteCPU.P50, m.ReplicaCPU.P50, m.PerKiBCPU.P50})
	}
	local := costs(map[string]string{"replication-factor": "3"}, func(s *result.Summary) { s.Generator.LocalNodes = 3 })
	remote := costs(nil, func(s *result.Summary) {
		s.Generator.SharedHost, s.Verdicts = true, []result.Verdict{{Rule: "GENERATOR-LIMITED", Level: result.Fail}}
		s.Servers = []result.Server{{Product: result.ProductHeadroom, Cores: 1, Settings: map[string]string{"replication-factor": "3", "device": "dram"}}}
	})
	if local != remote {
		t.Errorf("CPU costs through --target are %s, through --local-nodes %s", remote, local)
	}
}

func TestRunsAgainstAnUnknownStoreAreNotFitted(t *testing.T) {
	root := t.TempDir()
	s := synthetic{id: "other", nodes: 1, reads: 20_000, value: 100,
		change: func(s *result.Summary) { s.Servers = []result.Server{{Product: "pigeon"}} }}
	s.save(t, root)
	if _, _, err := fit.FitModel(fit.Config{Runs: []string{root}}); err == nil || !strings.Contains(err.Error(), "the target was pigeon") {
		t.Errorf("got %v, want an error that names the product", err)
	}
}

// pipelinedRead returns the CPU time of a read in a synthetic closed loop.
func pipelinedRead(m *model.Model) float64 { return m.ReadCPU.P50 + m.BatchCPU.P50/32 }

func TestEachStoreGetsAModelOfItsOwn(t *testing.T) {
	testmark.Slow(t)
	root := t.TempDir()
	servers := map[string]result.Server{
		"valkey":    {Product: "valkey", Version: "9.1.0", Cores: 1, Settings: map[string]string{"replication-factor": "3"}},
		"aerospike": {Product: "aerospike", Version: "8.1.0.1 Aerospike Community Edition", Settings: map[string]string{"replication-factor": "3", "storage-engine": "memory"}},
		"headroom":  {Product: "headroom", Cores: 1, Settings: map[string]string{"replication-factor": "3", "device": "dram"}},
	}
	for name, server := range servers {
		for i, load := range [][2]float64{{400_000, 100}, {100, 50_000}, {50_000, 50_000}} {
			s := synthetic{id: fmt.Sprint(name, i), nodes: 3, reads: load[0], write: load[1], value: 100, closed: true,
				change: func(s *result.Summary) { s.Servers, s.Generator.SharedHost = []result.Server{server}, true }}
			s.save(t, root)
		}
	}
	var headroomRead float64
	for _, c := range []struct{ flag, store, version string }{{"", "", ""}, {"valkey", "valkey", "9.1.0"}, {"aerospike", "aerospike", "8.1.0.1"}} {
		m, r, err := fit.FitModel(fit.Config{Runs: []string{root}, Store: c.flag})
		if err != nil {
			t.Fatal(err)
		}
		if m.Store != c.store || m.StoreVersion != c.version || len(m.Runs) != 3 || len(r.SkippedRuns) != 6 {
			t.Errorf("--store %q: a model of %q %q from the runs %v, skipped %v", c.flag, m.Store, m.StoreVersion, m.Runs, r.SkippedRuns)
		}
		if c.flag == "" {
			headroomRead = pipelinedRead(m)
		} else if ratio := pipelinedRead(m) / headroomRead; m.UsesDefault("read_cpu_us") || ratio < 0.85 || ratio > 1.15 {
			t.Errorf("%s: a read costs %v us, but %v us in the same runs of Headroom", c.flag, m.ReadCPU, headroomRead)
		}
	}
}
