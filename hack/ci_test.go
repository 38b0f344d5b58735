package hack

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The part "crash" of the release check runs one target of make, which a script replaces here.
func TestTheReleaseCheckPassesOnlyIfEveryCheckDecided(t *testing.T) {
	f := func(target string, wantCode int, wantLine string) {
		t.Helper()
		dir := t.TempDir()
		for name, script := range map[string]string{"go": "", "make": fmt.Sprintf(`[ "$1" = build ] || { %s; }`, target)} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
				t.Fatal(err)
			}
		}

		cmd := exec.CommandContext(t.Context(), "../.ci/run", "crash")
		cmd.Env = append(os.Environ(), "RELEASE=1", "PATH="+dir+":"+os.Getenv("PATH"))
		out, err := cmd.CombinedOutput()
		if got := cmd.ProcessState.ExitCode(); got != wantCode {
			t.Errorf("%s: exit code %d (%v), want %d:\n%s", target, got, err, wantCode, out)
		}
		if !strings.Contains(string(out), "\n"+wantLine) {
			t.Errorf("%s: no line begins with %q:\n%s", target, wantLine, out)
		}
	}
	f(`echo PASS`, 0, "all checks passed")
	f(`echo 'SKIP TestA (does not apply: a tool)'`, 0, "all checks passed")
	f(`echo 'SKIP TestA/b (too noisy)'`, 3, "not checked: TestA/b (too noisy)")
	f(`echo 'SKIP TestA (exhaustive: run it with -tags exhaustive)'`, 3, "not checked: TestA")
	f(`echo '    --- SKIP: TestA/b (0.00s)'`, 3, "not checked: TestA/b")
	f(`exit 77`, 3, "not checked: 10,000 crash points")
	f(`echo 'SKIP TestA (too noisy)'; exit 1`, 1, "FAILED: 10,000 crash points")
}
