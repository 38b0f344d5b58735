package program

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/workloads/command"
)

// A script may run twice with the same --out.
func TestReusingAnOutputFolderKeepsTheEarlierResult(t *testing.T) {
	testmark.Slow(t)
	dir := filepath.Join(t.TempDir(), "run")
	id := func(dir string) string {
		r, err := result.Open(dir)
		if err != nil {
			return ""
		}
		return r.Summary.ID
	}
	run := func(more ...string) string {
		t.Helper()
		code, _, stderr := runProgram(context.Background(), append([]string{"run", "ycsb-b", "--target", "null", "--rate", "1k/s", "--duration", "1s",
			"--warmup", "0s", "--deadline", "1m", "--set", "records=100", "--out", dir}, more...)...)
		if !completed(code, dir) {
			t.Fatalf("exit %d\n%s", code, stderr)
		}
		return stderr
	}
	run()
	first := id(dir)
	said := run()
	if !strings.Contains(said, dir+".1") || id(dir+".1") != first || id(dir) == first {
		t.Errorf("the first run is %s; there are %s and %s, and it said\n%s", first, id(dir), id(dir+".1"), said)
	}
	second := id(dir)
	run("--replace")
	if id(dir+".2") != "" || id(dir) == second {
		t.Error("--replace kept the earlier run")
	}
}

// TestARunWithoutOperationsFails: nothing was due in its only second.
func TestARunWithoutOperationsFails(t *testing.T) {
	code, stdout, stderr := runProgram(context.Background(), "run", "ycsb-b", "--target", "null", "--closed", "1", "--think", "1h", "--duration", "1s",
		"--warmup", "1s", "--set", "records=100", "--out", filepath.Join(t.TempDir(), "run"))
	if code == command.ExitOK || !strings.Contains(stdout+stderr, "EMPTY") {
		t.Errorf("exit %d\n%s%s", code, stdout, stderr)
	}
}

func TestARejectedRunLeavesTheEarlierResultInPlace(t *testing.T) {
	root := t.TempDir()
	dir, dead := filepath.Join(root, "run"), "redis://127.0.0.1:"+freePort(t)
	runProgram(t.Context(), runArgs(dir, "null")...)
	want, err := os.ReadFile(filepath.Join(dir, "run.json"))
	if err = errors.Join(err, os.WriteFile(filepath.Join(dir, "notes.txt"), nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"run", "ycsb-a", "--target", dead},
		{"knee", "ycsb-a", "--target", dead, "--slo", "p99=1ms"},
		{"overload", "ycsb-a", "--target", dead},
		{"device", tempFile(t, "data that must not be overwritten")},
		{"merge", filepath.Join(root, "none")},
	} {
		for _, replace := range []string{"--replace=false", "--replace"} {
			code, _, stderr := runProgram(t.Context(), append(args, replace, "--out", dir)...)
			got, _ := os.ReadFile(filepath.Join(dir, "run.json"))
			if folders, _ := os.ReadDir(root); code == command.ExitOK || !bytes.Equal(got, want) || len(folders) != 1 {
				t.Errorf("%s %s: exit %d, %d folders, same run.json: %t\n%s", args, replace, code, len(folders), bytes.Equal(got, want), stderr)
			}
		}
	}
	runProgram(t.Context(), runArgs(dir, "null", "--replace")...)
	got, _ := os.ReadFile(filepath.Join(dir, "run.json"))
	_, err = os.Stat(filepath.Join(dir, "notes.txt"))
	if folders, _ := os.ReadDir(root); err != nil || bytes.Equal(got, want) || len(folders) != 1 {
		t.Errorf("--replace: %d folders, same run.json: %t; the user's file: %v", len(folders), bytes.Equal(got, want), err)
	}
}

func TestARunThatEndsInItsWarmUpLeavesTheEarlierResultInPlace(t *testing.T) {
	root := t.TempDir()
	dir := filepath.Join(root, "run")
	runProgram(t.Context(), runArgs(dir, "null")...)
	want, err := os.ReadFile(filepath.Join(dir, "run.json"))
	if err != nil {
		t.Fatal(err)
	}
	for _, replace := range []string{"--replace=false", "--replace"} {
		code, _, stderr := runUntil(t, "to go", runArgs(dir, "null", "--warmup", "1h", replace)...)
		got, _ := os.ReadFile(filepath.Join(dir, "run.json"))
		if folders, _ := os.ReadDir(root); code == command.ExitOK || !bytes.Equal(got, want) || len(folders) != 1 {
			t.Errorf("%s: exit %d, %d folders, same run.json: %t\n%s", replace, code, len(folders), bytes.Equal(got, want), stderr)
		}
	}
}
