package e2e

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/size"
)

// TestSizeTakesAnObservedRedisAndResumes covers the whole workflow: it observes a Redis under load, starts a
// comparison of stores for that workload, interrupts the comparison, and resumes it.
func TestSizeTakesAnObservedRedisAndResumes(t *testing.T) {
	testmark.Exhaustive(t)
	dir := scratchDir(t)
	needs, out := filepath.Join(dir, "needs.yaml"), filepath.Join(dir, "sizing")
	observeLoadedRedis(t, dir, needs)

	other := installedStores(t)[0]
	args := []string{"size", needs, "--store", other + ",headroom,aerospike", "--out", out, "--quick", "--price", "0.01", "--set", "store.node-timeout=2s"}
	first := exec.CommandContext(t.Context(), program("planner"), args...)
	progress, err := first.StderrPipe()
	if err := cmp.Or(err, first.Start()); err != nil {
		t.Fatal(err)
	}
	said := ""
	for lines := bufio.NewScanner(progress); lines.Scan(); said += lines.Text() + "\n" {
		if strings.HasPrefix(lines.Text(), other+" [2/") {
			_ = first.Process.Signal(os.Interrupt) // a failure shows in the exit code
		}
	}
	_ = first.Wait()
	if first.ProcessState.ExitCode() != 1 || !strings.Contains(said, "again to resume") {
		t.Fatalf("interrupted size: exit code %d\n%s", first.ProcessState.ExitCode(), said)
	}

	text, code := runCommand(t, 20*time.Minute, program("planner"), args...)
	if code != 0 || !strings.Contains(text, "slices: reusing") {
		t.Fatalf("resumed size: exit code %d, want a result and the reused rounds\n%s", code, text)
	}
	t.Log(text)
	wantTexts(t, text, "Do: ", "Acknowledged writes", "Today: ")
	checkShortAnswer(t, text)
	checkComparison(t, out, other, "headroom", "aerospike")
	out = filepath.Join(out, "headroom")
	p, err := planfile.Read(filepath.Join(out, planfile.PlanFile))
	report, err2 := os.ReadFile(filepath.Join(out, size.ReportFile))
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	checkSurvival(t, p.Verification, p.Verification.FailureTests[len(p.Verification.FailureTests)-1].Run)
	wantTexts(t, string(report), "What was measured", "What to buy")
	if !bytes.Contains(report, []byte("this-machine")) || !bytes.Contains(report, []byte("p99 latency against throughput")) {
		t.Error("the report lacks the comparison or its chart")
	}
	if _, err := os.Stat(filepath.Join(out, "node.yaml")); err != nil {
		t.Error(err)
	}
}

// checkComparison checks the folder that size --store wrote for the given stores.
func checkComparison(t *testing.T, dir string, stores ...string) {
	t.Helper()
	c, err := planfile.ReadComparison(filepath.Join(dir, planfile.ComparisonFile))
	report, err2 := os.ReadFile(filepath.Join(dir, size.ReportFile))
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	if len(c.Stores) != len(stores) || c.Recommended == nil {
		t.Fatalf("comparison: %+v, want %v and a recommendation", c, stores)
	}
	wantTexts(t, string(report), "Acknowledged writes lost", "maxmemory")
	for i, s := range c.Stores {
		p, err := planfile.Read(filepath.Join(dir, s.Plan))
		if err != nil {
			t.Fatal(err)
		}
		wantTexts(t, string(report), p.Store.Title())
		measured := stores[i] != "aerospike"
		if s.Servers == 0 || s.USDPerMonth == nil || len(s.Guarantees) == 0 || len(s.Settings) == 0 || (s.KillTest != nil) != measured {
			t.Fatalf("%s: %+v", stores[i], s)
		}
		if measured {
			checkMeasurements(t, p, filepath.Join(dir, stores[i]))
			checkKillTest(t, p, s.KillTest, filepath.Join(dir, s.KillTest.Run))
		}
	}
}

// checkMeasurements checks that size measured every device type, fitted a model and ran a failure test.
func checkMeasurements(t *testing.T, p *planfile.Plan, dir string) {
	t.Helper()
	for _, c := range p.Sizing.Curves {
		if c.Summary == nil || c.Summary.CPUUS == nil || c.Summary.EchoServerP99US == nil {
			t.Fatalf("%s: no summary with a CPU time and the machine's delay: %+v", c.Name, c)
		}
		if e := c.Summary.OpsPerSecPerCore; e.Rounds < 3 || !(0 < e.Low && e.Low < e.Value && e.Value < e.High) {
			t.Errorf("%s: throughput %+v, want three rounds and an interval", c.Name, e)
		}
		open := slices.DeleteFunc(slices.Clone(c.Points), func(p result.CurvePoint) bool { return p.ClosedLoop })
		if len(open) < 3 || c.RatePerCoreOrNode(open[len(open)-1].OpsPerSec) < 0.85*c.Summary.OpsPerSecPerCore.Value {
			t.Errorf("%s: want at least three loads up to the maximum throughput, got %+v", c.Name, c.Points)
		}
	}
	if p.Sizing.Effect.IsZero() {
		t.Error("the sizing does not say what measuring changed")
	}
	if v := p.Verification; v == nil || len(v.FailureTests) == 0 || v.FailureTests[0].Killed == 0 {
		t.Fatalf("the verification killed no node: %+v; notes: %v", v, p.Sizing.Notes)
	}
	m, err := model.Load(filepath.Join(dir, planfile.ModelFile))
	if err != nil || m.StoreID().Name != p.Store.OrDefault().Name {
		t.Fatalf("the model of %s: %+v, %v", p.Store.Title(), m, err)
	}
	defaults := m.UsesDefault("read_cpu_us", "write_cpu_us")
	if p.Best().Sharding == nil {
		defaults = m.UsesDefaultCPU() || m.UsesDefault("request_bytes", "failover_s")
	}
	if !defaults {
		return
	}
	// A cost may stay at its default only if the run was disturbed, and the result must report both facts.
	notes := strings.Join(fact.Texts(p.Sizing.Notes), "\n")
	if !p.Sizing.Disturbed || !strings.Contains(notes, "left at the default") && !strings.Contains(notes, "default CPU costs") {
		t.Errorf("%v were not measured; disturbed: %v; notes:\n%s", m.UnmeasuredFields, p.Sizing.Disturbed, notes)
	}
	missedTarget(t, "the model of %s has not measured %v", p.Store.Title(), m.UnmeasuredFields)
}

// checkKillTest compares the kill test of a store with its run folder.
func checkKillTest(t *testing.T, p *planfile.Plan, k *planfile.KillTest, dir string) {
	t.Helper()
	run, err := result.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	name, sharded := p.Store.Title(), p.Best().Sharding != nil
	if len(run.Summary.Faults) != 1 || k.LostWrites == nil || k.ReadP99US == nil || k.AcknowledgedWrites == 0 {
		t.Fatalf("%s: the kill test lacks a result: %+v; faults %+v", name, k, run.Summary.Faults)
	}
	if !sharded && *k.LostWrites != 0 {
		dataError(t, "%s lost %d writes", name, *k.LostWrites)
	}
	ok, failed := countOperations(run, int(run.Summary.DurationSec)-2, math.MaxInt)
	switch timeoutMS := 1e3 * p.Requirements.Store.NodeTimeout; {
	case k.FailoverMS == nil && ok > 0 && failed == 0:
		t.Errorf("%s served all %d operations at the end of the run, but has no failover time", name, ok)
	case k.FailoverMS == nil:
		missedTarget(t, "%s: the failover outlasted the run", name)
	case sharded && *k.FailoverMS < timeoutMS/2: // no replica is promoted before the timeout
		t.Errorf("%s failed over in %.0f ms with a timeout of %.0f ms", name, *k.FailoverMS, timeoutMS)
	}
}

// observeLoadedRedis writes the requirements of a Redis that redis-benchmark loads.
func observeLoadedRedis(t *testing.T, dir, file string) {
	t.Helper()
	if _, err := exec.LookPath("redis-benchmark"); err != nil {
		t.Skip("Redis is not installed")
	}
	addr := freeAddr(t)
	port := addr[strings.LastIndexByte(addr, ':')+1:]
	background := func(name string, args ...string) (stop func()) {
		cmd := exec.Command(name, args...)
		cmd.Dir = dir
		if cmd.Start() != nil {
			t.Fatal("cannot start " + name)
		}
		return func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }
	}
	defer background("redis-server", "--bind", "127.0.0.1", "--port", port, "--save", "", "--maxmemory", "256mb")()
	for range 100 {
		if text, _ := runCommand(t, time.Minute, "redis-cli", "-p", port, "ping"); strings.Contains(text, "PONG") {
			break
		}
		wait(t, 100*time.Millisecond)
	}
	runCommand(t, time.Minute, "redis-benchmark", "-p", port, "-t", "set", "-d", "300", "-r", "20000", "-n", "60000", "-P", "16", "-q")
	defer background("redis-benchmark", "-p", port, "-t", "get", "-r", "20000", "-n", "1000000", "-c", "1", "-q")()
	if text, code := runCommand(t, time.Minute, program("planner"), "observe", "redis://"+addr, "--watch", "2s", "-o", file); code != 0 {
		t.Fatalf("observe: exit code %d\n%s", code, text)
	}
}
