package programs

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"headroom/loadgen/result"
)

// TestEachProgramRuns shows that a checkout works. It needs nothing but the programs, and asserts no time or rate.
func TestEachProgramRuns(t *testing.T) {
	const root = "../.."
	if err := DependOnSources(root); err != nil {
		t.Fatal(err)
	}
	bin, remove, err := Dir(root)
	if err != nil {
		t.Fatal(err)
	}
	defer remove()

	dir := t.TempDir()
	run := func(commandLine string) string {
		t.Helper()
		var stderr bytes.Buffer
		words := strings.Fields(commandLine)
		cmd := exec.CommandContext(t.Context(), filepath.Join(bin, words[0]), words[1:]...)
		cmd.Dir = dir
		cmd.Stderr = &stderr

		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v\n%s%s", commandLine, err, out, &stderr)
		}
		return string(out)
	}

	// The generator starts the nodes. With slow heartbeats, they do not declare each other dead on a starved machine.
	run("headroom-loadgen run ycsb-a --local-nodes 2 --set heartbeat-interval=500ms --set records=500 " +
		"--rate 200/s --warmup 0s --duration 2s --seed 1 --out run")
	checkAudit(t, filepath.Join(dir, "run"))

	if out := run("headroom-reports verify run"); !strings.Contains(out, ", 0 differ") {
		t.Errorf("the results do not follow from the raw files:\n%s", out)
	}
	run("headroom-reports show run -o report.html")
	if page, err := os.ReadFile(filepath.Join(dir, "report.html")); !bytes.Contains(page, []byte("</html>")) {
		t.Errorf("the report is not a complete page (read error: %v)", err)
	}

	// This load fits the smallest servers, but a primary and its replica need one each.
	out := run("headroom-planner plan --today 2xcache.r6g.4xlarge --store redis@7.1 --keys 1M --value-size 1kB --reads 1k/s --writes 1k/s")
	if want := "Replace your 2 x cache.r6g.4xlarge with 2 x "; !strings.Contains(out, want) {
		t.Errorf("the plan lacks %q:\n%s", want, out)
	}
}

// checkAudit fails the test unless the nodes of a run acknowledged writes, and returned all of them intact.
func checkAudit(t *testing.T, dir string) {
	t.Helper()
	r, err := result.Open(dir)
	if err != nil {
		t.Fatal(err)
	}

	a := r.Summary.Audit
	if a.AcknowledgedWrites == 0 {
		t.Error("no write was acknowledged")
	}
	if a.ReadBack == 0 || a.ReadBack != a.KeysWritten {
		t.Errorf("%d of %d written keys were read back", a.ReadBack, a.KeysWritten)
	}
	if a.Lost+a.StaleReads+a.Corrupt+a.FalseNotFound != 0 {
		t.Errorf("lost %d, stale %d, corrupt %d, falsely not found %d; want none", a.Lost, a.StaleReads, a.Corrupt, a.FalseNotFound)
	}
}
