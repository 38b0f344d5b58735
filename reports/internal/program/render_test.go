package program

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/sample"
	"headroom/workloads/expect"
)

func TestALinkAtTheTemporaryNameIsNotFollowed(t *testing.T) {
	report := filepath.Join(t.TempDir(), "report.html")
	other := filepath.Join(t.TempDir(), "other")
	if err := errors.Join(os.WriteFile(other, []byte("kept"), 0o644), os.Symlink(other, report+".tmp")); err != nil {
		t.Fatal(err)
	}

	err := writeFileAtomically(report, func(w io.Writer) error {
		_, err := io.WriteString(w, "page")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	for path, want := range map[string]string{report: "page", other: "kept"} {
		if got, err := os.ReadFile(path); string(got) != want {
			t.Errorf("ReadFile(%s) = %q, %v, want %q", path, got, err, want)
		}
	}
}

func TestARunFolderCannotRedirectItsPlots(t *testing.T) {
	outside := t.TempDir()
	dir := filepath.Join(outside, "run")
	plots := filepath.Join(dir, "plots")
	rename := func(s *result.Summary) { s.Stages.Operations["get"].Rows[0].Percentile = "/../../../p50" }
	if err := errors.Join(copySample(dir), sample.EditSummary(dir, rename)); err != nil {
		t.Fatal(err)
	}

	expect.Equal(t, "exit code with a path in a name", call([]string{"show", dir, "-o", plots + "/"}, io.Discard, io.Discard), 0)

	if files, err := os.ReadDir(outside); len(files) != 1 {
		t.Errorf("ReadDir = %v, %v, want only the run folder", files, err)
	}
}
