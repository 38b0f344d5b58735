package studies

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/internal/reporttest"
)

func TestAComparisonNamesTheMetricsThatDecided(t *testing.T) {
	verdicts := []result.Verdict{result.RuleGate.Verdictf(result.Fail, "worse")}
	d := pageOf(t, &result.Comparison{Study: result.Study{Verdicts: verdicts}, Threshold: 0.05, Gate: result.GateFail, Rows: []result.Change{
		{Metric: "throughput", Baseline: 2000, Candidate: 1000, Change: -0.5, Low: -0.6, High: -0.4, Decision: result.GateFail},
		{Metric: "tails", Baseline: 300, Candidate: 60e6, Change: 2e5, Decision: result.GateFail},
		{Metric: "errors", Candidate: 0.02, Decision: result.GateUndecided},
	}})
	reporttest.Equal(t, "verdict", d.Stamp+": "+d.Lead, "Failed: The candidate is more than 5% worse in throughput and p99.")
	reporttest.Contains(t, strings.Join(strings.Fields(d.Digest.Table.String()), " "),
		"throughput 2.00k ops/s 1.00k ops/s −50% −60% to −40% fail p99 300 µs ∞ fail errors 0% 2% undecided")
	reporttest.Equal(t, "tiles", len(d.KeyNumbers()), 1)
}

func TestAMaximumThatTheRigLimitedIsALowerBound(t *testing.T) {
	f := func(resource string, by result.Interference, want string) {
		t.Helper()
		s := &result.Survey{Rows: []result.SurveyRow{{OpsPerSec: 500}}, Bottleneck: result.Bottleneck{Resource: resource}, LimitedBy: by}
		reporttest.Contains(t, pageOf(t, s).Lead, want)
	}
	f("node-cpu", "", "up to 500 ops/s")
	f("unknown", result.ByConcurrency, "at least 500 ops/s; the number of requests in flight")
	f("generator-cpu", "", "at least 500 ops/s; the load generator")
}

func TestTheTwoKindsOfComparisonAreToldApartByContent(t *testing.T) {
	for field, isLive := range map[string]bool{`"candidate":"redis://b"`: true, `"stores":[]`: false} {
		dir := t.TempDir()
		file := filepath.Join(dir, "comparison.json")
		if err := os.WriteFile(file, []byte(`{"format":"headroom-comparison/1",`+field+`}`), 0o600); err != nil {
			t.Fatal(err)
		}
		reporttest.Equal(t, "folder with "+field, IsStudy(dir), isLive)
		reporttest.Equal(t, "file with "+field, IsStudy(file), isLive)
	}
}
