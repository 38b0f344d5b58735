package diff

import (
	"fmt"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
)

func TestOnlyValidAndComparableRunsPassAGate(t *testing.T) {
	testmark.Slow(t)
	a, b := newScaledRun(t, "a", 1, 1), newScaledRun(t, "b", 1, 9)
	f := func(want Decision, says string, change func(baseline, candidate *result.Summary)) {
		t.Helper()
		x, y := a.Folder.Summary, b.Folder.Summary
		defer func() { a.Folder.Summary, b.Folder.Summary = x, y }()
		change(&a.Folder.Summary, &b.Folder.Summary)
		r, err := Compare([]*Run{a, b}, Options{Threshold: 10})
		if err != nil {
			t.Fatal(err)
		}
		if got, list := r.Gate(); got != want || !strings.Contains(fmt.Sprint(list), says) {
			t.Errorf("gate = %s, want %s and %q: %v", got, want, says, list)
		}
	}
	lost := []result.Verdict{{Rule: "AUDIT", Level: result.Fail, Text: "1573 were lost"}}
	f(Pass, "", func(_, _ *result.Summary) {})
	f(Fail, "b is an invalid run (AUDIT): 1573 were lost", func(_, s *result.Summary) { s.Verdicts = lost })
	f(Fail, "a is an invalid run", func(s, _ *result.Summary) { s.Verdicts = lost })
	f(Pass, "", func(_, s *result.Summary) { s.Verdicts = []result.Verdict{{Rule: "SLO", Level: result.Fail}} })
	f(Undecided, "interrupted", func(_, s *result.Summary) { s.Interrupted = true })
	f(Pass, "", func(_, s *result.Summary) { s.OfferedOpsPerSec *= 1.02 }) // Poisson arrivals
	f(Undecided, "different rates", func(_, s *result.Summary) { s.Schedule, s.OfferedOpsPerSec = "other", s.OfferedOpsPerSec*1.02 })
	f(Undecided, "different loads", func(x, y *result.Summary) { x.Loop, y.Loop, y.Schedule = "closed", "closed", "closed: 8 clients" })
}

func TestADoubtfulRunLeavesItsSpeedUndecided(t *testing.T) {
	a, b := mixedRun(t, "a", 300), mixedRun(t, "b", 2000)
	r := compare(t, Options{Threshold: 0.05}, a, b)
	for _, doubtful := range []*Run{a, b} {
		for level, want := range map[result.Level]Decision{result.Info: Fail, result.Warn: Undecided, result.Fail: Undecided} {
			doubtful.Folder.Summary.Verdicts = []result.Verdict{result.RuleGeneratorLimited.Verdictf(level, "starved")}
			r.Options.GateOn = nil
			if got, list := r.Gate(); got != want || strings.Contains(fmt.Sprint(list), "starved") != (want == Undecided) {
				t.Errorf("%s in %s: %s, want %s: %v", level, doubtful.Name, got, want, list)
			}

			r.Options.GateOn = []string{result.GateErrors}
			if got, list := r.Gate(); got != Pass {
				t.Errorf("errors with %s in %s: %v", level, doubtful.Name, list)
			}
		}
		doubtful.Folder.Summary.Verdicts = nil
	}
}

func TestALowerOfferedRateIsNoRegression(t *testing.T) {
	a, b := newScaledRun(t, "a", 1, 1), newScaledRun(t, "b", 1, 9)
	b.Folder.Summary.OfferedOpsPerSec /= 2
	for i := range b.Rates {
		b.Rates[i] /= 2
	}
	r, err := Compare([]*Run{a, b}, Options{Threshold: 0.05})
	if err != nil {
		t.Fatal(err)
	}
	if got, list := r.Gate(); got != Undecided || !strings.HasPrefix(Document(r, false).Lead, "Not comparable") {
		t.Errorf("gate = %s, want undecided: %v", got, list)
	}
}

func TestRepeatedRunsCountAsOnePair(t *testing.T) {
	testmark.Slow(t)
	var runs []*Run
	for range minPairs { // copies in folders of their own
		runs = append(runs, newScaledRun(t, "a", 1, 1), newScaledRun(t, "b", 1, 9))
	}
	r, err := Compare(runs, Options{Pairs: true, Threshold: 10})
	if err != nil {
		t.Fatal(err)
	}
	if got, _ := r.Gate(); got != Undecided || r.Shifts[0].Pairs != 1 || r.Repeated != minPairs-1 {
		t.Errorf("gate = %s with %d pairs and %d repeated, want undecided with one pair", got, r.Shifts[0].Pairs, r.Repeated)
	}
}

func TestATrendLeavesOutInvalidRunsAndNotesOtherRates(t *testing.T) {
	run := func(dir string, rate float64, verdicts ...result.Verdict) trendRun {
		return trendRun{
			dir: dir,
			run: &result.Run{Summary: result.Summary{Loop: "open", OfferedOpsPerSec: rate, DurationSec: 30, Verdicts: verdicts}},
		}
	}
	kept, v := dropInvalidRuns([]trendRun{run("a", 1000), run("b", 1000, result.Verdict{Rule: "AUDIT", Level: result.Fail}), run("c", 500)})
	if text := fmt.Sprint(v); len(kept) != 2 || !strings.Contains(text, "b is an invalid run and is left out") || !strings.Contains(text, "c was offered another rate") {
		t.Errorf("%d runs are kept, with %s", len(kept), text)
	}
}
