package runs

import (
	"fmt"
	"slices"

	"headroom/loadgen/outage"
	"headroom/loadgen/result"
	"headroom/reports/page"
)

// Status is the verdict on a whole run or study, as its stamp shows it.
type Status string

// The statuses. A result is Passed only if it met a limit that it could have missed.
const (
	Passed      Status = "Passed"
	Completed   Status = "Completed" // no check failed, and the user stated no limit
	Undecided   Status = "Undecided"
	Interrupted Status = "Interrupted"
	Failed      Status = "Failed"

	incomplete   Status = "Incomplete run"
	damaged      Status = "Damaged data"
	targetMissed Status = "Target missed"
	invalid      Status = "Invalid run"
	writesLost   Status = "Acknowledged writes lost"
	corruptRead  Status = "Corrupt values read"
)

var statusTones = map[Status]page.Tone{
	Passed: page.Good, Completed: page.Good, Undecided: page.Caution, Interrupted: page.Caution, incomplete: page.Caution,
	damaged: page.Caution,
}

// Tone returns the color of the status.
func (s Status) Tone() page.Tone { return statusTones[s] }

// StatusOf returns the gravest finding of a run. Every output that names the verdict of a run uses it.
func StatusOf(s *result.Summary) Status {
	checks := s.Verdicts
	decision, reason := s.Conclude()
	invalidates := func(v result.Verdict) bool { return v.Level == result.Fail && !v.Undecided && !isLimit(v) }

	switch {
	case s.Audit.HasLoss():
		return writesLost
	case s.Audit.Enabled && s.Audit.Corrupt > 0:
		return corruptRead
	case s.Audit.ReadBackFailed > 0:
		return Failed
	case s.Incomplete:
		return incomplete
	case slices.ContainsFunc(checks, invalidates):
		return invalid
	case decision == result.GateFail:
		return targetMissed
	case s.Damage() != nil:
		return damaged
	case reason != nil && (s.Interrupted || HasRule(checks, result.RuleInterrupted)) && !HasRule(checks, result.RuleEndedEarly):
		return Interrupted
	case decision != result.GatePass:
		return Undecided
	case slices.ContainsFunc(checks, func(v result.Verdict) bool { return isLimit(v) && v.Level == result.Info }):
		return Passed
	}
	return Completed
}

func isLimit(v result.Verdict) bool { return v.Rule == result.RuleSLO || v.Rule == result.RuleLimits }

// HasRule reports whether list has a verdict of the rule.
func HasRule(list []result.Verdict, rule result.Rule) bool {
	return slices.ContainsFunc(list, func(v result.Verdict) bool { return v.Rule == rule })
}

// Conclude starts the report of a run or study with its status and the checks that decided it. It creates d.Digest.
func Conclude(d *page.Document, status Status, checks []result.Verdict) {
	d.Stamp = string(status)
	d.Tone = status.Tone()
	for _, v := range checks {
		if v.Rule == result.RuleIncomplete {
			d.Caveat = fmt.Sprintf("%s: %s.", incomplete, v.Text)
		} else if v.Rule == result.RuleData && v.Undecided {
			d.Caveat = fmt.Sprintf("%s: %s.", damaged, v.Text)
		}
	}

	isFailoverGate := outage.HasProofs(checks)
	var causes, limits, undecided, passed, notes []result.Verdict
	for _, v := range result.SortedBySeverity(checks) {
		switch {
		case v.Rule == result.RuleInterrupted && status == Interrupted:
			causes = slices.Insert(causes, 0, v)
		case v.Rule == result.RuleData && v.Undecided: // it qualifies everything else
			causes = slices.Insert(causes, 0, v)
		case v.Undecided:
			undecided = append(undecided, v)
		case v.Level == result.Fail && isLimit(v):
			limits = append(limits, v)
		case v.Level == result.Fail:
			causes = append(causes, v)
		case v.Level == result.Info && isLimit(v) && (status == Passed || isFailoverGate):
			v.Level = "pass"
			passed = append(passed, v)
		case v.Level == result.Warn && v.Check != "" && isFailoverGate: // a waived proof qualifies the pass, so it comes first
			passed = append(passed, v)
		case v.Rule == result.RuleGoodput && isFailoverGate: // the limit on errors covers the time outside the failover
		case couldChangeDecision(v, status):
			notes = append(notes, v)
		}
	}

	d.Digest = &page.Digest{Reasons: Checks(slices.Concat(causes, limits, undecided, passed)), Notes: Checks(notes)}
	d.AddWithLayout(page.NoCard, "alerts", "Verdict", d.Digest.Reasons)
}

// couldChangeDecision reports whether a check that did not fail belongs on the first screen.
func couldChangeDecision(v result.Verdict, status Status) bool {
	switch v.Rule {
	case result.RuleInterference, result.RuleEnvironment:
		// A busy test machine can explain a missed limit, but not a good result.
		return v.Level == result.Warn && slices.Contains([]Status{targetMissed, Undecided, Failed}, status)
	case result.RuleGeneratorLimited:
		// A limit that held despite the generator's lag also holds without it.
		return v.Level == result.Warn || status != Passed
	case result.RuleData, result.RuleEmulated, result.RuleNotAudited, result.RuleLinks:
		return true
	}
	return v.Level == result.Warn
}
