package recompute

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/sample"
)

func differingFields(t *testing.T, dir string) (out []string) {
	t.Helper()
	r, err := Check(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range r.Findings {
		if f.State == StateDiffers {
			out = append(out, f.Field)
		}
	}
	return out
}

// changeOp returns a function that applies change to one operation of a summary.
func changeOp(name string, change func(*result.Operation)) func(*result.Summary) {
	return func(s *result.Summary) {
		o := s.Operations[name]
		change(&o)
		s.Operations[name] = o
	}
}

// TestEveryNumberTamperedWithIsFound covers the numbers that a run has. These changes add, remove or replace other values.
func TestAChangedTextOrListIsFound(t *testing.T) {
	for want, change := range map[string]func(*result.Summary){
		"workload.sha256":                 func(s *result.Summary) { s.Workload.SHA256 = "00" },
		"operations.get.service_us.p50":   changeOp("get", func(o *result.Operation) { o.Service.P50 = nil }),
		"operations.get.response_us.wide": changeOp("get", func(o *result.Operation) { o.Response.Wide = []string{"max"} }),
		"faults[0].at_s":                  func(s *result.Summary) { s.Faults[0].AtSec++ },
		"operations.put":                  func(s *result.Summary) { delete(s.Operations, "put") },
		"verdicts": func(s *result.Summary) { // the run lost two writes
			s.Verdicts = []result.Verdict{result.RuleSLO.Verdictf(result.Info, "none was lost").Named("nothing lost")}
		},
		"outages.list": func(s *result.Summary) { s.Outages.List = nil },
	} {
		dir := writeCompleteRun(t)
		if err := sample.EditSummary(dir, change); err != nil {
			t.Fatal(err)
		}
		if got := differingFields(t, dir); !slices.Contains(got, want) {
			t.Errorf("a changed %s is not found; found %q", want, got)
		}
	}
}

func TestDamagedLogsAreFound(t *testing.T) {
	dir := writeCompleteRun(t)
	path := filepath.Join(dir, "get-response.hlog")
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, b[:len(b)*2/3], 0o644); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(differingFields(t, dir), " "); !strings.Contains(got, ".bytes") {
		t.Errorf("a cut log is not found: %q", got)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	r, err := Check(dir)
	if err != nil {
		t.Fatal(err)
	}
	isNamed := func(f Finding) bool { return f.From == "get-response.hlog" && f.Recomputed == "the file is missing" }
	if !slices.ContainsFunc(r.Findings, isNamed) {
		t.Error("a missing log is not named")
	}
}
