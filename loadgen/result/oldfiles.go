package result

import (
	"math"
	"slices"
	"strings"
)

// This file gives the runs and studies of earlier releases the form of current ones, as they are read. It leaves current
// ones unchanged. A field or a column that an earlier release did not write is read as unknown.

// convertOld corrects the verdicts of releases up to 0.6.
func (s *Summary) convertOld() {
	// Those releases called an audit clean even if its records could not be read back.
	// A merged run reports such records for each shard, so the text may differ from that of UnreadableVerdict.
	reportsUnreadable := func(v Verdict) bool {
		return v.Level == Fail && strings.Contains(v.Text, "could not be read at the end")
	}
	if s.Audit.ReadBackFailed > 0 && !slices.ContainsFunc(s.Verdicts, reportsUnreadable) {
		s.Verdicts = slices.DeleteFunc(s.Verdicts, func(x Verdict) bool { return x.Rule == RuleAudit && x.Level == Info })
		s.Verdicts = append(s.Verdicts, s.Audit.UnreadableVerdict())
	}

	// Their verdict on an undecided limit is a plain failure. It does not name its limit, so only the counts can show
	// that no limit was missed.
	undecided := 0
	for _, limit := range s.SLO {
		if limit.Outcome == Undecided {
			undecided++
		}
	}
	var failures []*Verdict
	for i, v := range s.Verdicts {
		if v.Rule == RuleSLO && v.Level == Fail {
			failures = append(failures, &s.Verdicts[i])
		}
	}
	if len(failures) == undecided {
		for _, v := range failures {
			v.Undecided = true
		}
	}
}

// convertOldStudy converts the study that document points to.
func convertOldStudy(document any) {
	switch d := document.(type) {
	case *Knee:
		// Old searches recorded a rate as confirmed that had passed only a short probe.
		p := d.Confirmation()
		if d.Confirmed && p != nil && (d.KneeOpsPerSec == nil || math.Abs(*d.KneeOpsPerSec-p.RateOpsPerSec) >= 1) {
			d.KneeOpsPerSec = new(p.RateOpsPerSec)
			d.LowOpsPerSec = new(p.RateOpsPerSec)
			d.Response = p.Response
		}
	case *Comparison:
		// Release 0.7 has no verdict that says why the gate is undecided.
		if _, check := d.Conclude(); check == nil && d.Gate == GateUndecided && d.Reason != "" {
			d.Verdicts = append(d.Verdicts, RuleGate.Undecidedf("%s", d.Reason))
		}
	}
}
