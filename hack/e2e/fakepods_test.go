package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/result"
)

// fakePods puts a kubectl on PATH whose pods are network namespaces, and returns its directory.
func fakePods(t *testing.T) string {
	needsLong(t)
	name := fmt.Sprint("hrpods", os.Getpid())
	if out, err := exec.Command("ip", "netns", "add", name).CombinedOutput(); err != nil {
		t.Skipf("needs network namespaces: %v: %s", err, out)
	}
	t.Cleanup(func() { exec.Command("ip", "netns", "del", name).Run() })
	if out, err := exec.Command("ip", "-n", name, "link", "add", "sw", "up", "type", "bridge").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	fake, err := filepath.Abs("testdata/fakekubectl")
	if err != nil {
		t.Fatal(err)
	}
	dir := scratchDir(t)
	t.Setenv("PATH", strings.Join([]string{fake, bin, os.Getenv("PATH")}, string(os.PathListSeparator)))
	t.Setenv("FAKE_SWITCH", name)
	t.Setenv("FAKE_DIR", dir)
	return dir
}

func TestPodsOfAFakeKubectl(t *testing.T) {
	dir := fakePods(t)
	measure := func(t *testing.T, verb string, args ...string) string {
		t.Helper()
		out := filepath.Join(dir, verb)
		text, code := runCommand(t, 5*time.Minute, program("loadgen"), append([]string{verb, "--kubernetes", "bench", "--out", out}, args...)...)
		t.Log(text)
		checkExitCode(t, code, out, generatorLimited)
		return out
	}
	t.Run("a killed pod returns at another address", func(t *testing.T) {
		r, err := result.Open(measure(t, "run", "ycsb-a", "--pods", "zones=3", "--rate", "200/s", "--set", "records=1000", "--deadline", "10s", "--lanes", "1",
			"--warmup", "1s", "--duration", "20s", "--fault", "kill zone1 @1s", "--fault", "start node1 @4s"))
		if err != nil {
			t.Fatal(err)
		}
		checkAuditClean(t, r.Summary.Audit)
		if f := r.Summary.Faults; len(f) != 2 || f[0].GapMS == nil || f[1].RedundancyRestoredSec == nil {
			t.Errorf("faults %+v, want a failover time, and restored redundancy after the start", f)
		}
		log, _ := os.ReadFile(filepath.Join(dir, "run", "nodes", "node1.log"))
		wantTexts(t, string(log), "listens on 10.1.0.1:4300", "listens on 10.1.1.1:4300")
	})
	t.Run("each cell of a matrix has its own number of pods", func(t *testing.T) {
		out := measure(t, "matrix", "--pods", "nodes=1", "--workload", "ycsb-a", "--nodes", "2", "--replication-factor", "2", "--value-size", "100B",
			"--", "--rate", "200/s", "--warmup", "0s", "--duration", "2s", "--deadline", "10s", "--set", "records=500")
		var m result.Matrix
		readDocument(t, filepath.Join(out, "matrix.json"), &m)
		if nodes, _ := os.ReadFile(filepath.Join(dir, "nodes")); len(m.Cells) != 1 ||
			m.Cells[0].State != result.CellDone || string(nodes) != "2\n" {
			t.Errorf("cells %+v with %q pods, want one that is done with 2", m.Cells, nodes)
		}
	})
}
