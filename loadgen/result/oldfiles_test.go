package result

import (
	"os"
	"path/filepath"
	"testing"
)

func TestTheVerdictsOfAnOldRunAreCorrected(t *testing.T) {
	f := func(s Summary, want ...Verdict) {
		t.Helper()
		dir := t.TempDir()
		s.Format = Format
		if err := WriteStudy(dir, runFile, &s); err != nil {
			t.Fatal(err)
		}
		r, err := ReadSummary(dir)
		if err != nil {
			t.Fatal(err)
		}
		check(t, "verdicts", r.Verdicts, want)
	}

	audit := Audit{ReadBackFailed: 1}
	f(Summary{Audit: audit, Verdicts: []Verdict{{Rule: RuleAudit, Level: Info}}}, audit.UnreadableVerdict())
	f(Summary{Audit: audit, Verdicts: []Verdict{audit.UnreadableVerdict()}}, audit.UnreadableVerdict())

	missed := RuleSLO.Verdictf(Fail, "p50 <= 1 ms missed: 9 of 10 operations were slower, 5 allowed")
	f(Summary{Audit: audit, Verdicts: []Verdict{missed}}, missed, audit.UnreadableVerdict())
	for _, text := range []string{
		"p99 <= 0.5 ms not tested: 0 of 0 operations were slower, 0 allowed",
		"get.p99 <= 1e+04 ms not tested, which takes 299 operations: 0 of 10 operations were slower, 0 allowed",
		"p99 <= 1 ms is undecided, because it was missed only with the generator's scheduling lag: 9 of 10 operations were slower, 0 allowed",
	} {
		f(Summary{Verdicts: []Verdict{missed, {Rule: RuleSLO, Level: Fail, Text: text}}}, missed, RuleSLO.Undecidedf("%s", text))
	}
}

func TestTheVerdictsOfACurrentRunAreNotConverted(t *testing.T) {
	audit := Audit{ReadBackFailed: 1}
	for _, verdict := range []Verdict{
		RuleSLO.Verdictf(Fail, "p50 <= 1 ms missed: 9 of 10 operations were slower, 5 allowed"),
		RuleSLO.Verdictf(Fail, "failover <= 1s missed: it took 2 s"),
		RuleSLO.Verdictf(Fail, "throughput >= 100/s missed"),
		RuleSLO.Undecidedf("p99 was not tested, which takes 299 operations"),
	} {
		s := Summary{Audit: audit, SLO: []LimitTest{{Outcome: Undecided}}, Verdicts: []Verdict{verdict, audit.UnreadableVerdict()}}
		s.convertOld()
		check(t, "verdicts", s.Verdicts, []Verdict{verdict, audit.UnreadableVerdict()})
	}
}

func TestCurrentStudiesAreNotConverted(t *testing.T) {
	f := func(newStudy func() any) {
		t.Helper()
		study := newStudy()
		convertOldStudy(study)
		check(t, "study", study, newStudy())
	}
	f(func() any {
		confirmation := Probe{Phase: PhaseConfirm, Outcome: SLOMet, RateOpsPerSec: 900}
		return &Knee{Confirmed: true, KneeOpsPerSec: new(900.4), Probes: []Probe{confirmation}}
	})
	f(func() any {
		return &Comparison{Study: Study{Verdicts: []Verdict{RuleLowerBound.Undecidedf("why")}}, Gate: GateUndecided, Reason: "why"}
	})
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

func TestOldEventsGetTheirColumnsFromTheirSentences(t *testing.T) {
	const conflict = "7 acknowledged versions of namespace ns discarded after a split (merge)"
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, eventsFile), []byte(`t_s,kind,node,what
0,phase,,measured phase
1,fault,a,kill
2,fault,b,kill was not possible: no such node
3,settled,,"one view after fault 12, kill a b"
4,audit,a,shard 1: `+conflict+"; "+conflict+"\n5,phase,,"+conflict+"\n"), 0o600))

	var got []EventData
	for _, e := range ReadRaw(dir, &Summary{}).Events {
		got = append(got, e.EventData)
	}
	discarded := EventData{Code: Discarded, Conflict: Conflict{"ns", "merge", 7}}
	check(t, "events", got, []EventData{{Code: PhaseMeasured}, {Code: "kill"}, {}, {Code: ViewAgreed, Fault: 12}, discarded, discarded, {}})
}
