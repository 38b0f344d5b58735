package program

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"headroom/loadgen/experiment"
)

func TestDefaultsOfADerivedWorkloadAreReported(t *testing.T) {
	for keys, reported := range map[string]bool{"expiring-share: 30%": true, "expiring-share: 30%, ttl: 1h, reads: 10/s": false} {
		path := filepath.Join(t.TempDir(), "needs.yaml")
		if err := os.WriteFile(path, []byte("version: 1\nnamespaces:\n  - {name: a, records: 1000, value-size: 100B, "+keys+"}\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		o := &options{Spec: experiment.NewSpec(nil)}
		if err := o.loadWorkload(path, nil); err != nil {
			t.Fatal(err)
		}
		if notes := strings.Join(o.notes, "\n"); strings.Contains(notes, "is a default") != reported || strings.Contains(notes, "no record gets a TTL") != reported {
			t.Errorf("%s: %s", keys, notes)
		}
	}
}

func TestACaptureIsPrivate(t *testing.T) {
	path := filepath.Join(t.TempDir(), "capture.csv")
	defer syscall.Umask(syscall.Umask(0)) // the test is not parallel
	_, finish, err := createTrace(path, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := finish(true); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if got := info.Mode().Perm(); got != 0o600 {
		t.Errorf("mode %o, want 600", got)
	}
}

func TestAnExistingCaptureIsKept(t *testing.T) {
	path := filepath.Join(t.TempDir(), "capture.csv")
	if err := os.WriteFile(path, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, _, err := createTrace(path, nil); err == nil || !strings.Contains(err.Error(), "another name with -o") {
		t.Errorf("error %v, want a remedy", err)
	}
}
