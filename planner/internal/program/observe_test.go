package program

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestObserveKeepsThePreviousFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "needs.yaml")
	for _, step := range []struct {
		contents, backup string
		reported         bool
	}{{"edited", "", false}, {"observed", "edited", true}, {"observed", "edited", false}} {
		var out strings.Builder
		if err := writeWithBackup(path, []byte(step.contents), &out); err != nil {
			t.Fatal(err)
		}
		got, _ := os.ReadFile(path)
		backup, _ := os.ReadFile(path + ".bak")
		if string(got) != step.contents || string(backup) != step.backup || strings.Contains(out.String(), path+".bak") != step.reported {
			t.Errorf("%+v: file %q, backup %q, output %q", step, got, backup, out.String())
		}
	}
}
