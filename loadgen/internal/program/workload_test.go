package program

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"headroom/workloads/command"
)

func writeTemp(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestARequirementsFileIsAWorkload(t *testing.T) {
	needs := writeTemp(t, "needs.yaml", "version: 1\nnamespaces:\n- {name: a, records: 5k, value-size: 300B, reads: 150/s, writes: 50/s, peak-factor: 2}\n")
	read := func(args ...string) *options {
		t.Helper()
		f := command.NewFlagSet("run")
		o, r := runLoadCommand.defineFlags(f)
		if err := f.Parse(append(args, "--target", "null")); err != nil {
			t.Fatal(err)
		}
		if err := runLoadCommand.completeOptions(o, r, needs); err != nil {
			t.Fatal(err)
		}
		return o
	}
	o := read()
	if w := o.Workload; w.Name != "needs" || w.Records != 5000 || w.MixText() != "get:75,put:25" || w.ValueSize.Mean() != 300 || o.Profile.Peak() != 400 {
		t.Errorf("got %v of\n%s", o.Profile, w.YAML())
	}
	if o = read("--rate", "10/s", "--set", "records=7"); o.Profile.Peak() != 10 || o.Workload.Records != 7 {
		t.Errorf("with overrides: %v of %d records", o.Profile, o.Workload.Records)
	}
	bad := writeTemp(t, "bad.yaml", "version: 1\nnamespaces:\n- {name: a, recrods: 5k}\n")
	if code, _, stderr := runProgram(t.Context(), "run", bad, "--target", "null"); code != 2 || !strings.Contains(stderr, "bad.yaml:3") {
		t.Errorf("a bad requirements file: exit code %d, %s", code, stderr)
	}
}
