package recompute

import (
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/internal/reporttest"
)

func TestTheWitnessesMustSupportTheProofThatNothingWasLost(t *testing.T) {
	f := func(name string, w *result.Witnesses, lost int64, wantDifferences int) {
		t.Helper()
		audit := result.Audit{WitnessesChecked: 100, Lost: lost, Witnesses: w}
		proof := result.RuleSLO.Verdictf(result.Info, "none was lost").Named("nothing lost")
		c := checkerWithFiles(t, result.Summary{Audit: audit, Verdicts: []result.Verdict{proof}}, func(w *result.Writer) {
			w.WriteAuditSample(result.AuditSample{Audit: audit})
		})
		c.checkAudit()
		reporttest.Equal(t, name, c.report.Count(StateDiffers), wantDifferences)
	}

	f("all were found", &result.Witnesses{Shards: 1}, 0, 0)
	f("one was lost", &result.Witnesses{Shards: 1}, 1, 1)
	f("some were not read", &result.Witnesses{Shards: 1, Unchecked: "timeout"}, 0, 1)
	f("none was written", &result.Witnesses{}, 0, 1)
	f("the file is missing", nil, 0, 1)
}
