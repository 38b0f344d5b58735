package program

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"headroom/loadgen/drive"
	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
)

// printed returns the text of a result whose folder cannot be read.
func printed(t *testing.T, doc any, o outputOptions) string {
	t.Helper()
	var b strings.Builder
	if err := o.printResult(&b, "-my run", doc); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// goodRun returns a run that met its SLO, with the notes of an ordinary machine.
func goodRun() *result.Summary {
	op := result.Operation{Count: 900, OK: 900, OpsPerSec: 30, Response: result.Percentiles{Samples: 900, P50: new(90.0), P99: new(220.0)}}
	return &result.Summary{Loop: "open", DurationSec: 30, All: op, Operations: map[string]result.Operation{"get": op, "update": op},
		Clients: &result.Clients{Connections: 2},
		Verdicts: []result.Verdict{
			{Rule: "R8", Level: result.Info, Text: "one run"},
			{Rule: "R10", Level: result.Warn, Text: "shared host"},
			{Rule: "GENERATOR-LIMITED", Level: result.Info, Text: "upper bounds"},
			{Rule: "NOT-AUDITED", Level: result.Info, Text: "counters"},
			{Rule: "SLO", Level: result.Info, Text: "p99 held"},
		}}
}

func TestARunPrintsItsVerdictOneTableAndTheReportCommand(t *testing.T) {
	brief := printed(t, goodRun(), outputOptions{})
	layout := regexp.MustCompile(`(?s)^Passed: p99 held\n.*\n Operation .*\nNote \(Not audited\): counters\n.*Report: headroom-reports show './-my run' -o report.html\n$`)
	if !layout.MatchString(brief) {
		t.Errorf("want lines that match %s:\n%s", layout, brief)
	}

	verbose := printed(t, goodRun(), outputOptions{verbose: true})
	for _, note := range []string{"(Repetitions): one run", "(Interference): shared host", "upper bounds"} {
		if strings.Contains(brief, note) || !strings.Contains(verbose, note) {
			t.Errorf("want %q only with --verbose:\n%s\n%s", note, brief, verbose)
		}
	}
	if got := printed(t, goodRun(), outputOptions{json: true}); !strings.Contains(got, `"rule": "R10"`) {
		t.Errorf("the JSON lacks the rule's code:\n%s", got)
	}
}

func TestTheFirstLineNamesTheGravestFinding(t *testing.T) {
	f := func(want string, change func(*result.Summary), more ...result.Verdict) {
		t.Helper()
		s := goodRun()
		s.Verdicts = append(s.Verdicts, more...)
		change(s)
		got := printed(t, s, outputOptions{})
		if !regexp.MustCompile("(?s)^"+want).MatchString(got) || strings.Contains(got, "no acknowledged write was lost") {
			t.Errorf("want %q:\n%s", want, got)
		}
	}
	same := func(*result.Summary) {}
	missed := result.RuleSLO.Verdictf(result.Fail, "p50 missed")
	f("Completed: ", func(s *result.Summary) { s.Verdicts = nil })
	f("Target missed: p50 missed.*shared host.*upper bounds", same, result.RuleSLO.Undecidedf("few"), missed)
	f("Undecided: few", same, result.RuleSLO.Undecidedf("few"))
	f("Invalid run: no put", same, missed, result.RuleRejected.Verdictf(result.Fail, "no put"))
	f("Acknowledged writes lost: 3 ", func(s *result.Summary) { s.Audit = result.Audit{Enabled: true, Lost: 3} },
		result.RuleAudit.Verdictf(result.Fail, "3 were lost"))
	f("Interrupted: .* get +900", func(s *result.Summary) { s.Interrupted = true })
	f("Failed: 4 of 10 acknowledged records", func(s *result.Summary) {
		s.Audit = result.Audit{Enabled: true, KeysWritten: 10, ReadBack: 6, ReadBackFailed: 4}
		s.Verdicts = append(s.Verdicts, s.Audit.UnreadableVerdict())
	})
}

func TestAnUndecidedRunSaysSoOnceAndGivesTheReason(t *testing.T) {
	f := func(reason string, tests []result.LimitTest, more ...result.Verdict) {
		t.Helper()
		s := goodRun()
		s.SLO = tests
		s.Verdicts = append(drive.Verdicts(s, nil), more...)
		got := strings.Join(strings.Fields(printed(t, s, outputOptions{})), " ")
		if !strings.HasPrefix(got, "Undecided: ") || strings.Contains(got, "undecided") || !strings.Contains(got, reason) {
			t.Errorf("want the status once, and %q: %s", reason, got)
		}
	}
	p99 := result.Limit{Percentile: "p99", P: 0.99, LatencyUS: 1000}
	f("scheduling lag", []result.LimitTest{{Limit: p99, Outcome: result.Undecided, Samples: 900, OverLimit: 50}})
	f("stalled for 20 %", []result.LimitTest{{Limit: p99, Outcome: result.Undecided, Samples: 900, StalledShare: 0.2}})
	f("the generator was the limit", nil, experiment.Limits{MinThroughput: 100}.ThroughputVerdicts(30, true)...)
}

func TestNoResultPassesAfterAFailureOrAnInterruption(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	rules := []result.Rule{result.RuleSLO, result.RuleAudit, result.RuleGeneratorLimited, result.RuleInterference, "NEW"}
	for range 40 {
		s := result.Study{Interrupted: rng.IntN(4) == 0}
		var failures []string
		for i := range rng.IntN(4) {
			level := []result.Level{result.Info, result.Warn, result.Fail}[rng.IntN(3)]
			v := rules[rng.IntN(len(rules))].Verdictf(level, "check%d\x1b[2J", i)
			if level == result.Fail {
				v.Undecided = rng.IntN(2) == 0
				failures = append(failures, fmt.Sprint("check", i))
			}
			s.Verdicts = append(s.Verdicts, v)
		}

		for _, doc := range []any{
			&result.Summary{Interrupted: s.Interrupted, Verdicts: s.Verdicts},
			&result.Survey{Study: s, Rows: make([]result.SurveyRow, 1+rng.IntN(3))},
			&result.Comparison{Study: s, Gate: result.GatePass,
				Rows: []result.Change{{Metric: result.GateErrors, Decision: result.GatePass}}},
			&result.Knee{Study: s, KneeOpsPerSec: new(100.0), Confirmed: true},
			&result.Overload{Study: s, OverloadReached: true, RecoverSec: new(1.0)},
			&result.Matrix{Study: s},
			&result.Calibration{Study: s},
		} {
			got := printed(t, doc, outputOptions{})
			isGood := strings.HasPrefix(got, "Passed: ") || strings.HasPrefix(got, "Completed: ")
			wantGood := !s.Interrupted && len(failures) == 0
			hidesFailure := slices.ContainsFunc(failures, func(text string) bool { return !strings.Contains(got, text) })
			if isGood != wantGood || hidesFailure || strings.Contains(got, "\x1b") {
				t.Fatalf("%T with %+v, interrupted %t:\n%s", doc, s.Verdicts, s.Interrupted, got)
			}
		}
	}
}

func TestARunThatFindsNothingSaysSo(t *testing.T) {
	t.Parallel()
	s := startRedis(t, "redis", localhost)
	f := func(want string, warned bool, more ...string) {
		t.Helper()
		_, stdout, stderr := runProgram(t.Context(), runArgs(filepath.Join(t.TempDir(), "run"), "redis://"+s.addr(),
			append(more, "--set", "mix.get=100", "--set", "mix.update=0")...)...)
		if strings.Contains(stdout, "Hit ratio: "+want) != warned || strings.Contains(stdout, "Warning (Delivered): the hit ratio is low") != warned {
			t.Errorf("want a hit ratio of %q, and a warning: %t\n%s%s", want, warned, stdout, stderr)
		}
	}
	f("", false)
	f("0.0 %", true, "--set", "ttl=1s", "--warmup", "2s")
}

func TestLatenciesAndRecoveryTimesNameTheirPeriod(t *testing.T) {
	f := func(startRestoredSec float64, want string, present bool) {
		t.Helper()
		s := goodRun()
		s.Faults = []result.Fault{
			{Action: "kill", Node: "node3", AtSec: 5, RedundancyRestoredSec: new(14.7)},
			{Action: "start", Node: "node3", AtSec: 12.8, RedundancyRestoredSec: &startRestoredSec}}
		if got := printed(t, s, outputOptions{}); strings.Contains(got, want) != present {
			t.Errorf("want %q in the output: %t:\n%s", want, present, got)
		}
	}
	f(6.9, "p99 220 µs over the whole 30.0 s, including faults", true)
	f(6.9, "after killing node3, it was restored only by starting node3, at 19.70 s", true)
	f(9, "restored only", false)
}
