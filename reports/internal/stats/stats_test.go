package stats

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/sample"
)

// sampleRunDir is the sample run, written once and copied by each test that needs it.
var sampleRunDir string

func TestMain(m *testing.M) { os.Exit(sample.Main(&sampleRunDir, m.Run)) }

// derive copies the sample run with change, lets spoil damage the folder and derives it.
func derive(t *testing.T, change func(*result.Summary), spoil func(dir string)) *RunStats {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "run")
	if err := os.CopyFS(dir, os.DirFS(sampleRunDir)); err != nil {
		t.Fatal(err)
	}
	if change != nil {
		if err := sample.EditSummary(dir, change); err != nil {
			t.Fatal(err)
		}
	}
	if spoil != nil {
		spoil(dir)
	}
	f, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestNeededIsTheLeastSupportedCount(t *testing.T) {
	for _, p := range []float64{0.5, 0.9, 0.99, 0.999} {
		n := SamplesNeeded(p)
		if !result.CanBoundPercentile(p, n) || result.CanBoundPercentile(p, n-1) {
			t.Errorf("SamplesNeeded(%g) = %d is not the border", p, n)
		}
	}
	if n := SamplesNeeded(0.99); n != 657 {
		t.Errorf("SamplesNeeded(0.99) = %d, want 657", n)
	}
}

func TestTheSampleRunHasItsDownTimeAndMigrations(t *testing.T) {
	f := derive(t, nil, nil)
	if len(f.NodeDownSpans) != 1 || f.NodeDownSpans[0] != (Span{From: sample.KillAt, To: sample.RestartAt, Node: "node3"}) {
		t.Errorf("down = %+v", f.NodeDownSpans)
	}
	if len(f.Migrations) != 2 || f.Migrations[0].From != 10.5 {
		t.Errorf("migrations = %+v", f.Migrations)
	}
}

func TestMergedHistogramsAgreeWithTheSummary(t *testing.T) {
	f := derive(t, nil, nil)
	if c := f.Curves[0]; c.CompletedShare >= 1 || c.CompletedShare < 0.99 || len(c.Points) == 0 ||
		!math.IsInf(c.Points[len(c.Points)-1].US, 1) {
		t.Errorf("failed operations must end the response curve in infinity, finite to %v", c.CompletedShare)
	}
	kill := f.Seconds[int(sample.KillAt)]
	if kill.Failed == 0 || !math.IsInf(kill.P99, 1) || math.IsInf(kill.P50, 1) {
		t.Errorf("second of the kill = %+v, want infinite p99 and finite p50", kill)
	}
}

func TestOtherVersionsAndOtherFoldersAreRefused(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "run")
	if err := errors.Join(sample.Write(dir), sample.EditSummary(dir, func(s *result.Summary) { s.Format = "headroom-run/9" })); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(dir); err == nil || !strings.Contains(err.Error(), "headroom-run/9") {
		t.Errorf("Load of another format = %v, want an error that names it", err)
	}
	if _, err := Open(t.TempDir()); err == nil {
		t.Error("Load of an empty folder succeeded")
	}
}
