package e2e

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/planner/planfile"
)

func TestVerifyTestsTheHashesOfAValkeyPlan(t *testing.T) {
	testmark.Exhaustive(t)
	r := newShardRig(t)
	p := r.plan("a.records=5M", "a.key-bytes=24", "a.value-size=2000B", "a.bins=20", "a.updates=100/s", "store.node-timeout=2s")
	card, check := r.verify(p, "memory", "--only", "redundancy")
	if check.Verdict != planfile.Confirmed || !strings.Contains(check.Text, "with 20 fields per record") {
		t.Errorf("memory is %s: %s", check.Verdict, check.Text)
	}
	audited := false
	for _, c := range card.Checks {
		for _, dir := range c.Runs {
			run, err := result.Open(dir)
			if err != nil {
				t.Fatal(err)
			}
			s := &run.Summary
			audited = audited || len(s.Faults) > 0 && s.Audit.Enabled && s.Audit.Corrupt == 0 &&
				s.Operations["update"].OK > 0 && strings.Contains(run.Workload, "fields: 20")
		}
	}
	if !audited {
		t.Errorf("no audited failure test has updated fields: %+v", card.Checks)
	}
}

func TestBinsSurviveTheLossOfANode(t *testing.T) {
	testmark.Exhaustive(t)
	dir := filepath.Join(scratchDir(t), "run")
	out, code := runCommand(t, 5*time.Minute, program("loadgen"), "run", "ycsb-a", "--local-nodes", "3", "--rate", "500/s", "--warmup", "0s", "--duration", "6s",
		"--set", "records=500", "--set", "fields=10", "--set", "mix=get:30,get-field:20,update:30,put:10,read-modify-write:10", "--fault", "kill node2 @1s", "--out", dir)
	checkExitCode(t, code, dir)
	run, err := result.Open(dir)
	if err != nil || len(run.Summary.Faults) != 1 {
		t.Fatalf("exit code %d, %v; want a run with one kill:\n%s", code, err, out)
	}
	checkAuditClean(t, run.Summary.Audit)
	if run.Summary.Operations["get-field"].OK == 0 {
		t.Errorf("no field was read:\n%s", out)
	}
	checkRecomputable(t, dir)
}
