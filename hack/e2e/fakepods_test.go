package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/result"
)

// fakePods puts a kubectl on PATH whose pods are network namespaces, and returns its directory.
func fakePods(t *testing.T) string {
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

// startNodeOnFakeSwitch starts a node that the fake pods can reach, and returns its address and a client's credentials.
func startNodeOnFakeSwitch(t *testing.T) (addr, credentials string) {
	const host = "10.255.0.1"
	dir, network := scratchDir(t), os.Getenv("FAKE_SWITCH")
	wantSuccessWith(t, "", "sh", "-ec", `cd "$1"; ip -n "$2" addr add "$3/8" dev sw; ip -n "$2" link set lo up
		headroom-node certs init; headroom-node certs node --node-id 1 --out node; headroom-node certs client --name app --out app`, "sh", dir, network, host)
	addr, credentials = host+":4300", filepath.Join(dir, "app")
	node := exec.Command("ip", "netns", "exec", network, program("node"), "run", "--node-id", "1", "--listen", addr, "--credentials", "node", "--replication-factor", "1")
	node.Dir, node.Stderr = dir, t.Output()
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		node.Process.Kill()
		node.Wait()
	})
	poll(t, "the node takes a write", func() error {
		return exec.Command("ip", "netns", "exec", network, program("node"), "put", "a", "n=1", "--addr", addr, "--credentials", credentials).Run()
	})
	return addr, credentials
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
		if f := r.Summary.Faults; len(f) != 2 || f[0].MaxResponseMS == nil || f[1].RedundancyRestoredSec == nil {
			t.Errorf("faults %+v, want a failover time, and restored redundancy after the start", f)
		}
		log, _ := os.ReadFile(filepath.Join(dir, "run", "nodes", "node1.log"))
		wantTexts(t, string(log), "listens on 10.1.0.1:4300", "listens on 10.1.1.1:4300")
	})
	light := []string{"--warmup", "0s", "--duration", "3s", "--set", "records=500", "--deadline", "10s", "--lanes", "1"}
	runLine := func(t *testing.T, line string) *result.Run {
		t.Helper()
		out := filepath.Join(scratchDir(t), "run")
		text, code := runCommand(t, 5*time.Minute, program("loadgen"), slices.Concat(argsOf(line), light, []string{"--out", out})...)
		t.Log(text)
		checkExitCode(t, code, out, generatorLimited)
		r, err := result.Open(out)
		if err != nil {
			t.Fatal(err)
		}
		checkAuditClean(t, r.Summary.Audit)
		return r
	}
	t.Run("the manual's run", func(t *testing.T) {
		r := runLine(t, pageCommands(t, "loadgen/docs/kubernetes.md", "ycsb-a", "registry.example.com/", "", "20k/s", "200/s", "@10s", "@1s"))
		if len(r.Summary.Faults) != 1 {
			t.Errorf("faults %+v, want the kill", r.Summary.Faults)
		}
	})
	t.Run("the manual's run against a target", func(t *testing.T) {
		addr, credentials := startNodeOnFakeSwitch(t)
		r := runLine(t, pageCommands(t, "loadgen/docs/kubernetes.md", "--target", "generators=8", "generators=2", "headroom:4300", addr,
			"app", quote(credentials), "400k/s", "200/s"))
		if len(r.Summary.MergedShards) != 2 {
			t.Errorf("the result has %d generators, want 2", len(r.Summary.MergedShards))
		}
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
