package fit

import (
	"os"
	"path/filepath"
	"testing"

	"headroom/loadgen/result"
	"headroom/planner/internal/rig"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/workloads/expect"
)

func TestTheFittedCostsLeaveOutCompression(t *testing.T) {
	r := &rig.Run{Run: &result.Run{Dir: t.TempDir(), Nodes: map[string][]result.NodeSample{"node1": nil}}}
	if err := os.Mkdir(filepath.Join(r.Dir, "nodes"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(r.Dir, "nodes", "node1.json"), []byte(`{"namespaces":[{"compression_ratio":2}]}`), 0o644); err != nil {
		t.Fatal(err)
	}
	s := openStore(t, "headroom")
	expandUS := 1e6 * 1000 * s.(store.Compressor).CompressionCPU(requirements.DictionaryCompression).Read
	runs := readRuns(t, 10+expandUS) // the prior of a read is 10 us
	o := runs[0]
	priors := cpuPriors(runs)
	o.store, o.valueBytes = s, 1000
	o.observeCompression(r)
	g := regress(runs, priors, relativeErrorStdDev(0.01))
	expect.EqualSixDigits(t, "read cost and cores", []float64{g.mean[readTerm], g.predict(o)}, []float64{10, o.usedCores})
}
