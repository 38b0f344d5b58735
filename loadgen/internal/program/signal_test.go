package program

import (
	"bufio"
	"context"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"headroom/loadgen/devicefile"
	"headroom/loadgen/internal/qualify"
	"headroom/loadgen/result"
	"headroom/workloads/command"
)

const asProgramVariable = "HEADROOM_TEST_AS_PROGRAM"

// TestAsProgram is not a test: startProcess runs it to get the program in a process of its own.
func TestAsProgram(t *testing.T) {
	if os.Getenv(asProgramVariable) == "" {
		t.Skip("does not apply: only for startProcess")
	}
	os.Args = os.Args[slices.Index(os.Args, "--"):]
	os.Exit(Main())
}

// startProcess starts the program with both outputs in one pipe, and returns that pipe after the
// program has printed text.
func startProcess(t *testing.T, text string, args ...string) (*exec.Cmd, io.Closer) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, os.Args[0], append([]string{"-test.run=^TestAsProgram$", "--"}, args...)...)
	cmd.Env = append(os.Environ(), asProgramVariable+"=1")
	pipe, err := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	var printed string
	for lines := bufio.NewScanner(pipe); !strings.Contains(printed, text); printed += lines.Text() + "\n" {
		if !lines.Scan() {
			t.Fatalf("the program ended without printing %q:\n%s", text, printed)
		}
	}
	return cmd, pipe
}

// interrupt closes the program's output, as Ctrl-C does by ending tee, and sends a signal twice.
func interrupt(t *testing.T, cmd *exec.Cmd, pipe io.Closer, s syscall.Signal) {
	t.Helper()
	pipe.Close()
	for range 2 {
		_ = cmd.Process.Signal(s) // the process may have exited after the first
	}
	_ = cmd.Wait() // the output is lost, so the exit code reports a failure
}

func TestARunIsSavedHoweverItIsEnded(t *testing.T) {
	t.Parallel()
	for _, s := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT} {
		t.Run(s.String(), func(t *testing.T) {
			t.Parallel()
			if s == syscall.SIGHUP && signal.Ignored(s) {
				t.Skip("the signal is ignored, as under nohup")
			}
			dir := filepath.Join(t.TempDir(), "run")
			cmd, pipe := startProcess(t, " p99 ", runArgs(dir, "null", "--duration", "10m")...)
			interrupt(t, cmd, pipe, s)
			if r, err := result.Open(dir); err != nil || !r.Summary.Interrupted || r.Summary.All.OK == 0 {
				t.Errorf("the process ended with %v, and left no interrupted run with operations: %v", cmd.ProcessState, err)
			}
		})
	}
}

func TestARunOutlivesItsOutput(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "run")
	cmd, pipe := startProcess(t, "run folder", runArgs(dir, "null", "--duration", "2s")...)
	pipe.Close()
	_ = cmd.Wait()
	if r, err := result.Open(dir); err != nil || r.Summary.Interrupted {
		t.Errorf("the process ended with %v, and left no complete run: %v", cmd.ProcessState, err)
	}
}

func TestACaptureIsSavedWhenItIsInterrupted(t *testing.T) {
	t.Parallel()
	s, file := startRedis(t, "redis", localhost), filepath.Join(t.TempDir(), "trace.csv.zst")
	cmd, pipe := startProcess(t, "recording", "capture", "valkey://"+s.addr(), "--duration", "10m", "-o", file)
	s.cli("get", "a")
	await(t, "the capture to look the key up", func() bool { return strings.Contains(s.cli("info", "commandstats"), "strlen") })
	interrupt(t, cmd, pipe, syscall.SIGQUIT)
	if code, _, stderr := runProgram(t.Context(), "convert", file); code != 0 {
		t.Errorf("the process ended with %v, and left no trace with requests:\n%s", cmd.ProcessState, stderr)
	}
}

func TestAnInterruptedDeviceSearchKeepsItsSteps(t *testing.T) {
	dir := t.TempDir()
	const afterRate = "/s  " // in the result of the first step, which a starved machine may fail
	_, _, stderr := runUntil(t, afterRate, "device", "emulated:nvme:memory:64MiB", "--step", "1s", "--warmup", "0s",
		"--limit", "50%>10s", "--fit=false", "--out", dir)
	var doc qualify.Document
	if err := result.ReadStudy(dir, devicefile.FileName, devicefile.Format, &doc); err != nil || len(doc.SearchSteps) == 0 || doc.Outcome == devicefile.Passed {
		t.Errorf("%d steps, %s, %v\n%s", len(doc.SearchSteps), doc.Outcome, err, stderr)
	}
}

func TestAnInterruptedRunDoesNotPassItsSLO(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "run")
	code, stdout, stderr := runUntil(t, "p99 ", runArgs(dir, "null", "--duration", "10m", "--slo", "p50=20s")...)
	r, err := result.Open(dir)
	if err != nil || code != command.ExitTargetMissed || r.Summary.SLO[0].Outcome != result.Undecided || !strings.Contains(stdout, "not tested over the whole duration") {
		t.Errorf("exit %d, %v\n%s%s", code, err, stdout, stderr)
	}
}
