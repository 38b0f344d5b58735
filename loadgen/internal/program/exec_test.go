package program

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"headroom/loadgen/result"
	"headroom/workloads/command"
)

func shortRun(t *testing.T, workload string, more ...string) (code int, output string, run *result.Run) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "run")
	code, stdout, stderr := runProgram(t.Context(), append([]string{"run", workload, "--rate", "100/s", "--duration", "2s", "--warmup", "0s",
		"--deadline", "1m", "--set", "records=100", "--out", dir}, more...)...)
	run, _ = result.Open(dir)
	return code, stdout + stderr, run
}

func TestExecFaultsRunAndReportTheirFailure(t *testing.T) {
	marker := filepath.Join(t.TempDir(), "a@b")
	code, out, run := shortRun(t, "ycsb-c", "--target", "null", "--fault", "exec sleep 3; touch "+marker+" @0s", "--fault", "exec echo login with sesame42 >&2; exit 7 @1%")
	if _, err := os.Stat(marker); err != nil {
		t.Errorf("the run did not wait for its command: %v", err)
	}
	if code != command.ExitTargetMissed || !strings.Contains(out, "exec command2 failed: exit status 7") || len(run.Summary.Faults) != 2 {
		t.Errorf("exit %d, faults %+v:\n%s", code, run.Summary.Faults, out)
	}

	if !strings.Contains(out, "output of command 2: login with sesame42") {
		t.Errorf("the command's output is not shown:\n%s", out)
	}
	err := filepath.WalkDir(run.Dir, func(path string, _ os.DirEntry, err error) error {
		if saved, _ := os.ReadFile(path); strings.Contains(string(saved), "sesame42") {
			t.Errorf("%s holds the command's output", path)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

func TestWrongExecFaultsAreUsageErrors(t *testing.T) {
	for _, fault := range []string{"exec", "exec @1s", "exec true", "exec ssh me@host true", "exec true @5s", "exec true @100%"} {
		if code, out, _ := shortRun(t, "ycsb-c", "--target", "null", "--fault", fault); code != 2 || !strings.Contains(out, "--fault exec") {
			t.Errorf("%q: exit %d:\n%s", fault, code, out)
		}
	}
}

func TestAWorkloadFileCannotRunCommands(t *testing.T) {
	dir := t.TempDir()
	marker, file := filepath.Join(dir, "marker"), filepath.Join(dir, "w.yaml")
	const yaml = "version: 1\nname: w\nrecords: 100\nmix: {get: 100}\n"
	if err := os.WriteFile(file, []byte(yaml+"faults:\n  - \"exec touch "+marker+" @0s\"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, target := range [][]string{{"--target", "null"}, {"--local-nodes", "1"}} {
		if code, out, _ := shortRun(t, file, target...); code != 2 || !strings.Contains(out, "cannot run commands") {
			t.Errorf("%v: exit %d:\n%s", target, code, out)
		}
	}
	if _, err := os.Stat(marker); err == nil {
		t.Error("the command ran")
	}
}

func TestFaultsThatCannotBeInjectedAreReported(t *testing.T) {
	_, out, run := shortRun(t, "pull-a-plug", "--target", "null")
	if run == nil || !slices.ContainsFunc(run.Summary.Verdicts, func(v result.Verdict) bool {
		return v.Level == result.Warn && strings.Contains(v.Text, "kill node3") && strings.Contains(v.Text, "not injected")
	}) {
		t.Errorf("no warning:\n%s", out)
	}
}
