package program

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/workloads"
	"headroom/workloads/command"
)

func runProgram(ctx context.Context, args ...string) (code int, stdout, stderr string) {
	var out, err bytes.Buffer
	code = newProgram().Main(ctx, append([]string{"headroom-loadgen"}, args...), &out, &err)
	return code, out.String(), err.String()
}

// watched is where a command says how far it is; it stops the command at a text.
type watched struct {
	bytes.Buffer
	text string
	stop func()
}

func (w *watched) Write(b []byte) (int, error) {
	n, err := w.Buffer.Write(b)
	if bytes.Contains(w.Bytes(), []byte(w.text)) {
		w.stop()
	}
	return n, err
}

// runUntil runs a command and stops it as soon as it says text on stderr.
func runUntil(t *testing.T, text string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var out bytes.Buffer
	err := watched{text: text, stop: cancel}
	code = newProgram().Main(ctx, append([]string{"headroom-loadgen"}, args...), &out, &err)
	return code, out.String(), err.String()
}

// completed reports whether code is the right exit code for the run in dir, and the run failed no
// check except that of the generator, which a busy machine may limit.
func completed(code int, dir string) bool {
	r, err := result.Open(dir)
	if err != nil {
		return false
	}
	want := command.ExitOK
	for _, v := range r.Summary.Verdicts {
		if v.Level != result.Fail {
			continue
		}
		if v.Rule != "GENERATOR-LIMITED" {
			return false
		}
		want = command.ExitTargetMissed
	}
	return code == want
}

func TestARunFolderAgreesWithThePrintedSummary(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "run")
	code, stdout, stderr := runProgram(context.Background(), "run", "ycsb-b", "--target", "null", "--rate", "20k/s", "--duration", "2s",
		"--warmup", "0s", "--deadline", "1m", "--set", "records=1000", "--set", "workload.value-size=64B", "--out", dir, "--json")
	if !completed(code, dir) {
		t.Fatalf("exit %d\n%s", code, stderr)
	}
	var printed result.Summary
	if err := json.Unmarshal([]byte(stdout), &printed); err != nil {
		t.Fatalf("--json: %v\n%s", err, stdout)
	}
	r, err := result.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	if printed.ID != r.Summary.ID || r.Summary.Format != result.Format || r.Summary.Loop != "open" {
		t.Errorf("run.json %+v differs from what was printed", r.Summary)
	}
	w, err := workloads.Parse("workload.yaml", []byte(r.Workload))
	if err != nil || w.SHA256() != r.Summary.Workload.SHA256 || w.ValueSize.Max != 64 {
		t.Errorf("workload.yaml: %v, %+v", err, w)
	}
	var rows int64
	for _, s := range r.Series {
		rows += s.OK
	}
	var count, all int64
	for name, op := range r.Summary.Operations {
		count += op.OK
		h, err := r.Histogram(name, result.Response)
		if err != nil {
			t.Fatal(err)
		}
		// A generator that is starved never sends some: they are part of the load, and infinitely slow.
		infinite := op.Failed + op.InDoubt
		all += op.Count
		again := result.Summarize(h, infinite)
		if h.TotalCount()+infinite != op.Count || !same(again.P50, op.Response.P50) {
			t.Errorf("%s: %d samples in the interval logs and %d failed, %d in run.json; p50 differs: %v", name, h.TotalCount(), infinite, op.Count, !same(again.P50, op.Response.P50))
		}
	}
	if rows != count || all < 35_000 {
		t.Errorf("series.csv counts %d operations, run.json %d, want equal; %d were offered, want about 40,000", rows, count, all)
	}
	recomputed(t, dir)
}

// same tells that two percentiles are equal, or infinite both.
func same(a, b *float64) bool {
	return a == b || a != nil && b != nil && math.Abs(*a-*b) <= 0.01
}

func TestAnInterruptedRunWritesItsFolder(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "run")
	code, stdout, stderr := runUntil(t, "in flight", "run", "ycsb-a", "--target", "null", "--rate", "1k/s", "--duration", "1h", "--warmup", "0s",
		"--set", "records=100", "--out", dir)
	r, err := result.Open(dir)
	if err != nil {
		t.Fatalf("exit %d: %v\n%s", code, err, stderr)
	}
	if code != command.ExitTargetMissed || !r.Summary.Interrupted || r.Summary.DurationSec > 60 || r.Summary.Operations["get"].Count == 0 {
		t.Errorf("exit %d, summary %+v", code, r.Summary)
	}
	if !strings.HasPrefix(stdout, "Interrupted: stopped after") {
		t.Errorf("the table does not say that the run was stopped:\n%s", stdout)
	}
	recomputed(t, dir)
}

func TestAnUnreachableTargetIsAClearError(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
	defer cancel()
	dead := localhost + ":" + freePort(t)
	code, _, stderr := runProgram(ctx, "run", "ycsb-a", "--target", "quic://"+dead, "--insecure", "--rate", "1k/s",
		"--out", filepath.Join(t.TempDir(), "x"))
	if code != command.ExitFailed || !strings.Contains(stderr, dead) && !strings.Contains(stderr, "stopped before") {
		t.Errorf("exit %d: %s", code, stderr)
	}
}

func TestUsageErrorsExplainTheCorrectUsage(t *testing.T) {
	f := func(want string, args ...string) {
		t.Helper()
		code, _, stderr := runProgram(context.Background(), args...)
		if code != command.ExitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%v: exit %d, %q, want 2 and %q", args, code, stderr, want)
		}
	}
	null := func(more ...string) []string { return append([]string{"run", "ycsb-a", "--target", "null"}, more...) }
	f("give a command")
	f("unknown command", "fly")
	f(`did you mean "ycsb-a"`, "run", "ycbs-a", "--target", "null")
	f("--local-nodes N", "run", "ycsb-a")
	f("above zero", null("--rate", "0/s")...)
	f("give one of them", null("--rate", "1k/s", "--closed", "3")...)
	f(`did you mean "records"`, null("--set", "record=5")...)
	f("node keys need --local-nodes", null("--set", "node.commit=all")...)
	f("sum to 150", null("--set", "mix.get=100")...)
	f("records", null("--set", "records=0")...)
	f("--local-nodes only", null("--fault", "kill node1 @1s")...)
	f("give N", null("--clusters", "2")...)
	f("want 1 or 2", null("--clusters", "3")...)
	f("number with a unit", null("--duration", "30")...)
	f("unknown flag", null("--durration", "30s")...)
	f("quic://", "run", "ycsb-a", "--target", "tcp://x:1")
	f("want a namespace", "run", "ycsb-a", "--target", "aerospike://x:1")
	f("poisson or constant", null("--arrivals", "bursts")...)
	f("720h", null("--duration", "400d")...)
	f("720h", null("--warmup", "1000h")...)
	f("want 1 to", null("--in-flight", "2000000000")...)
	f("such as 100Mb/s", null("--link-speed", "fast")...)
	f("not to local nodes", "run", "ycsb-a", "--local-nodes", "2", "--link-speed", "1Gb/s")
	// What is never sent is counted one by one: this would take hours.
	f("shard the load", null("--rate", "1G/s", "--out", filepath.Join(t.TempDir(), "x"))...)
	f("shard the load", "knee", "ycsb-a", "--target", "null", "--slo", "p99=1ms", "--start", "1G/s", "--out", filepath.Join(t.TempDir(), "y"))
}

func TestWorkloadsAreListedAndDescribed(t *testing.T) {
	testmark.Slow(t)
	code, list, _ := runProgram(t.Context(), "workloads")
	if code != command.ExitOK || !strings.Contains(list, "pull-a-plug") || !strings.Contains(list, "get:95,update:5") {
		t.Errorf("exit %d:\n%s", code, list)
	}
	code, one, _ := runProgram(t.Context(), "workloads", "ycsb-b")
	if _, err := workloads.Parse("printed", []byte(one)); code != command.ExitOK || err != nil || !strings.Contains(one, "the hottest 20 % get") {
		t.Errorf("exit %d, %v:\n%s", code, err, one)
	}
	if code, _, _ := runProgram(t.Context(), "workloads", "nope"); code != command.ExitUsage {
		t.Errorf("an unknown workload exits with %d", code)
	}
}

// parseRun reads a `run` command line without running it.
func parseRun(line []string) (*options, error) {
	f := command.NewFlagSet("run")
	o, r := runLoadCommand.defineFlags(f)
	if err := command.ParseFlags(f, line[2:]); err != nil || line[1] != "run" || f.NArg() != 1 {
		return nil, fmt.Errorf("not a run command: %v", err)
	}
	if err := o.checkConflicts(r); err != nil {
		return nil, err
	}
	return o, runLoadCommand.completeAndCheck(o, r, f.Arg(0))
}

func TestARunThatOutlastsTheAuditIsRejected(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	code, _, stderr := runProgram(ctx, runArgs(t.TempDir(), "redis://127.0.0.1:"+freePort(t), "--warmup", "600h", "--duration", "600h")...)
	if code != 2 || !strings.Contains(stderr, "the audit covers at most 45") {
		t.Errorf("exit %d\n%s", code, stderr)
	}
}
