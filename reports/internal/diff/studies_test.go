package diff

import (
	"fmt"
	"path/filepath"
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/internal/reporttest"
	"headroom/reports/sample"
)

// writeSteadyRun writes a run whose schedule is its rate, like that of a run whose load a study has chosen.
func writeSteadyRun(t *testing.T, dir string, durationSec int, rate int64, us float64) {
	var seconds []sample.Second
	for s := range durationSec {
		seconds = append(seconds, sample.Second{T: s, Op: "get", OK: sample.Latencies{us: rate}})
	}
	s := result.Summary{ID: dir, DurationSec: float64(durationSec), Schedule: fmt.Sprint(rate), OfferedOpsPerSec: float64(rate)}
	if err := sample.WriteExact(dir, s, seconds); err != nil {
		t.Fatal(err)
	}
}

func writeStudy(t *testing.T, dir, file string, document any) string {
	if err := result.WriteStudy(dir, file, document); err != nil {
		t.Fatal(err)
	}
	return dir
}

func checkStudies(t *testing.T, a, b string, want Decision, says string, gateOn ...string) {
	t.Helper()
	r, err := CompareStudies([]string{a, b}, Options{Threshold: 0.05, GateOn: gateOn})
	if err != nil {
		t.Fatal(err)
	}
	got, list := r.Gate()
	reporttest.Equal(t, says, got, want)
	reporttest.Contains(t, fmt.Sprint(list), says)
}

func TestKneesAreComparedWithinTheirResolution(t *testing.T) {
	knee := func(passed, failed float64, changes ...func(*result.Knee)) string {
		dir := filepath.Join(t.TempDir(), "cell")
		writeSteadyRun(t, filepath.Join(dir, "probe"), 1, int64(passed), passed)
		k := &result.Knee{Study: result.Study{Format: result.KneeFormat}, KneeOpsPerSec: &passed, HighOpsPerSec: &failed,
			Probes: []result.Probe{{Dir: "probe", RateOpsPerSec: passed, Outcome: result.SLOMet}}}
		for _, change := range changes {
			change(k)
		}
		return writeStudy(t, dir, result.KneeFile, k)
	}
	atMax := func(k *result.Knee) { k.HighOpsPerSec = nil }
	lostWrites := func(k *result.Knee) { k.Verdicts = []result.Verdict{result.RuleAudit.Verdictf(result.Fail, "lost")} }

	baseline, slower := knee(1000, 1050), knee(800, 840)
	checkStudies(t, baseline, knee(970, 1010), Pass, "−3.0%")
	checkStudies(t, baseline, knee(2000, 0, atMax), Pass, "+100%")
	checkStudies(t, baseline, slower, Fail, "−20%")
	checkStudies(t, knee(1000, 0, atMax), slower, Fail, "−20%")
	checkStudies(t, baseline, knee(930, 970), Undecided, "--resolution")
	checkStudies(t, knee(1000, 2000), knee(1000, 2000), Undecided, "--resolution")
	checkStudies(t, knee(1000, 0, atMax), knee(1000, 0, atMax), Undecided, "--max")
	checkStudies(t, baseline, knee(1000, 1050, func(k *result.Knee) { k.SLO = []result.Limit{{P: 0.5}} }), Undecided, "--slo")
	checkStudies(t, baseline, knee(1000, 1050, lostWrites), Fail, "AUDIT")
	checkStudies(t, knee(1000, 1050, lostWrites), baseline, Undecided, "AUDIT")
	checkStudies(t, baseline, baseline, Undecided, "the same run")
	checkStudies(t, baseline, slower, Undecided, "--gate-on", result.GateTails)

	matrix := func(cell string) string {
		return writeStudy(t, filepath.Dir(cell), result.MatrixFile, result.Matrix{Study: result.Study{Format: result.MatrixFormat},
			Cells: []result.Cell{{Dir: "cell", State: result.CellDone, KneeOpsPerSec: new(1.0)}, {State: result.CellSkipped}}})
	}
	checkStudies(t, matrix(baseline), matrix(slower), Fail, "−20%")
	if _, err := CompareStudies([]string{baseline, matrix(slower)}, Options{}); err == nil {
		t.Error("a knee was compared with a matrix")
	}
}

func TestSurveysAreComparedByTheirMaximumAndTheirLightLoad(t *testing.T) {
	survey := func(rate int64, lightUS float64, by result.Interference) string {
		dir := t.TempDir()
		writeSteadyRun(t, filepath.Join(dir, "maximum"), 10, rate, float64(rate))
		writeSteadyRun(t, filepath.Join(dir, "light"), 10, rate/10, lightUS)
		return writeStudy(t, dir, result.SurveyFile, result.Survey{Study: result.Study{Format: result.SurveyFormat}, LimitedBy: by})
	}
	baseline, limited, slower := survey(1000, 200, ""), survey(1000, 200, result.ByConcurrency), survey(800, 200, "")
	checkStudies(t, baseline, survey(2000, 200, ""), Pass, "+100%")
	checkStudies(t, baseline, survey(1000, 300, ""), Fail, "p50 changed by +50%")
	checkStudies(t, limited, slower, Fail, "throughput changed by −20%")
	checkStudies(t, limited, baseline, Undecided, "lower bound")
}

func TestOverloadsAreComparedByTheirRuns(t *testing.T) {
	overload := func(us float64) string {
		dir := t.TempDir()
		writeSteadyRun(t, filepath.Join(dir, "run"), 10, 1000, us)
		return writeStudy(t, dir, result.OverloadFile, result.Overload{Study: result.Study{Format: result.OverloadFormat}, Dir: "run",
			OverloadReached: true, RecoverSec: new(1.0)})
	}
	checkStudies(t, overload(200), overload(200), Pass, "p50 is worse by no more")
	checkStudies(t, overload(200), overload(300), Fail, "p50 changed by +50%")
}
