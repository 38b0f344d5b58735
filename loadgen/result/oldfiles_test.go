package result

import "testing"

func TestTheVerdictsOfAnOldRunAreCorrected(t *testing.T) {
	f := func(s Summary, want ...Verdict) {
		t.Helper()
		dir := t.TempDir()
		s.Format = Format
		if err := WriteStudy(dir, runFile, &s); err != nil {
			t.Fatal(err)
		}
		r, _, err := Salvage(dir)
		if err != nil {
			t.Fatal(err)
		}
		check(t, "verdicts", r.Summary.Verdicts, want)
	}

	audit := Audit{ReadBackFailed: 1}
	f(Summary{Audit: audit, Verdicts: []Verdict{{Rule: RuleAudit, Level: Info}}}, audit.UnreadableVerdict())
	f(Summary{Audit: audit, Verdicts: []Verdict{audit.UnreadableVerdict()}}, audit.UnreadableVerdict())

	failure := Verdict{Rule: RuleSLO, Level: Fail}
	f(Summary{SLO: []LimitTest{{Outcome: Undecided}}, Verdicts: []Verdict{failure}}, Verdict{Rule: RuleSLO, Level: Fail, Undecided: true})
	f(Summary{SLO: []LimitTest{{Outcome: Undecided}, {Outcome: SLOMissed}}, Verdicts: []Verdict{failure, failure}}, failure, failure)
}

func TestOldStudiesAreConverted(t *testing.T) {
	reread := func(format string, study any) {
		t.Helper()
		dir := t.TempDir()
		if err := WriteStudy(dir, "study.json", study); err != nil {
			t.Fatal(err)
		}
		if err := ReadStudy(dir, "study.json", format, study); err != nil {
			t.Fatal(err)
		}
	}

	confirmation := Probe{Phase: PhaseConfirm, Outcome: SLOMet, RateOpsPerSec: 900, Response: Percentiles{P99: new(7.0)}}
	k := &Knee{Study: Study{Format: KneeFormat}, Confirmed: true, KneeOpsPerSec: new(1000.0), Probes: []Probe{confirmation}}
	reread(KneeFormat, k)
	check(t, "rate, its lower bound and p99", []*float64{k.KneeOpsPerSec, k.LowOpsPerSec, k.Response.P99}, []*float64{new(900.0), new(900.0), new(7.0)})

	c := &Comparison{Study: Study{Format: ComparisonFormat}, Gate: GateUndecided, Reason: "too few slices"}
	reread(ComparisonFormat, c)
	reread(ComparisonFormat, c) // adds no second verdict
	check(t, "verdicts", c.Verdicts, []Verdict{RuleGate.Undecidedf("too few slices")})
}
