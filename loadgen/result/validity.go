package result

import (
	"fmt"
	"slices"
)

// Conclude returns the outcome of a test with the given verdicts, and the verdict that decides it, which is nil for a
// pass. A failure of the target outweighs an undecided check.
func Conclude(list []Verdict) (Decision, *Verdict) {
	if i := slices.IndexFunc(list, func(v Verdict) bool { return v.Level == Fail && !v.Undecided }); i >= 0 {
		return GateFail, &list[i]
	}
	if i := slices.IndexFunc(list, func(v Verdict) bool { return v.Level == Fail }); i >= 0 {
		return GateUndecided, &list[i]
	}
	return GatePass, nil
}

// Conclude returns the outcome of the run. An interrupted run does not pass, whatever its verdicts are.
func (s *Summary) Conclude() (Decision, *Verdict) {
	list := slices.Clone(s.Verdicts)
	if s.Interrupted && !slices.ContainsFunc(list, func(v Verdict) bool { return v.Rule == RuleEndedEarly }) {
		list = append(list, RuleInterrupted.Undecidedf("stopped after %.1f s", s.DurationSec))
	}
	return Conclude(list)
}

// InvalidatingVerdict returns the first verdict that makes the run's results unusable, or nil. A missed SLO
// or device limit is a valid result about the target, and so is the measured part of an interrupted run.
func (s *Summary) InvalidatingVerdict() *Verdict {
	for i, v := range s.Verdicts {
		isPartial := v.Rule == RuleInterrupted && v.Undecided && s.All.Count > 0
		if v.Level == Fail && v.Rule != RuleSLO && v.Rule != RuleLimits && !isPartial {
			return &s.Verdicts[i]
		}
	}
	return nil
}

// Damage returns the first verdict on a raw file without which the figures cannot be checked, or nil.
func (s *Summary) Damage() *Verdict {
	if i := slices.IndexFunc(s.Verdicts, func(v Verdict) bool { return v.Rule == RuleData && v.Undecided }); i >= 0 {
		return &s.Verdicts[i]
	}
	return nil
}

// HitRatio returns the share of reads that found a record, and the number of reads. It counts gets and get-fields.
// If none succeeded, it counts the records of batch reads. A null target has no hit ratio.
func (s *Summary) HitRatio() (ratio float64, reads int64) {
	if reads := s.Operations["get"].OK + s.Operations["get-field"].OK; reads > 0 && s.Target != "null" {
		return *ReadHitRatio(s.Operations), reads
	}
	for _, d := range s.Delivered {
		if d.Aspect == AspectHitRatio {
			return d.Delivered, d.Samples
		}
	}
	return 0, 0
}

// DescribeHits states the hit ratio, or returns "" if no read succeeded.
func (s *Summary) DescribeHits() string {
	ratio, reads := s.HitRatio()
	if reads == 0 {
		return ""
	}
	if ratio < 1 {
		ratio = min(ratio, 0.999) // a miss must not be rounded away
	}
	return fmt.Sprintf("%.1f %% of %d reads found a record", 100*ratio, reads)
}
