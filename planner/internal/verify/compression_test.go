package verify

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/planner/internal/rig"
	"headroom/planner/topology"
	"headroom/workloads/expect"
)

func compressingVerifier(t *testing.T, ratio float64) *verifier {
	v := roundVerifier(t)
	setNamespaces(t, v, fmt.Sprint("records: 8M, value-size: 1000B, compression: dictionary, dictionary-ratio: ", ratio))
	v.evaluator.Demand.CompressionRatio = ratio
	return v
}

// measureMemory runs the memory test on a node that reports the given ratio and bytes.
func measureMemory(t *testing.T, v *verifier, ratio float64, usedBytes int64) finding {
	m := steadyRun(200, 0, nodeUse{usedBytes: usedBytes})
	m.Dir = t.TempDir()
	if err := os.Mkdir(filepath.Join(m.Dir, "nodes"), 0o755); err != nil {
		t.Fatal(err)
	}
	status := fmt.Appendf(nil, `{"namespaces":[{"compression_ratio":%v}]}`, ratio)
	if err := os.WriteFile(filepath.Join(m.Dir, "nodes", "node1.json"), status, 0o644); err != nil {
		t.Fatal(err)
	}
	supplyRuns(t, v, map[string]*rig.Run{"memory": m})
	return runFindings(t, v.memoryTests()[0])[0]
}

func TestTestClustersCompressAsPlanned(t *testing.T) {
	spec, err := compressingVerifier(t, 2).newSpec(testSetup{TestCluster: topology.TestCluster{Nodes: 1, Copies: 1},
		data: newDataset(1006, 100, 1<<20)})
	if err != nil {
		t.Fatal(err)
	}
	expect.Equal(t, "setting and ratio", fmt.Sprint(spec.NodeFlags["compression"], spec.Workload.DictionaryRatio), "true2")
}

func TestALowerRatioThanPlannedRaisesTheMemory(t *testing.T) {
	testmark.Slow(t)
	const records = 31300
	index := 44 + 4096*(1-math.Exp(-records/4096.0))*(256+24)/records
	v := compressingVerifier(t, 2)
	if f := measureMemory(t, v, 2, int64(records*(index+512))); f.raiseModelCost != nil || f.whyUnconfirmed != "" {
		t.Errorf("the planned ratio does not agree with the plan: %s", f.text)
	}
	f := measureMemory(t, v, 1.25, int64(records*(index+816)))
	if f.raiseModelCost == nil || !strings.Contains(f.text, "compress 1.25 times for the planned 2.00") {
		t.Errorf("a lower ratio is not reported: %s", f.text)
	}
	// No codec shrinks a value with an audit header to 10 bytes.
	if f := measureMemory(t, compressingVerifier(t, 100), 12, records*150); f.whyUnconfirmed == "" {
		t.Errorf("a ratio that was not tested is confirmed: %s", f.text)
	}
}
