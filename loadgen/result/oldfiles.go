package result

import (
	"math"
	"regexp"
	"slices"
	"strconv"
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

	// Their verdict on an undecided limit is a plain failure, which only its wording tells from a missed limit.
	for i, v := range s.Verdicts {
		if v.Rule == RuleSLO && v.Level == Fail && oldUndecidedLimit.MatchString(v.Text) {
			s.Verdicts[i].Undecided = true
		}
	}
}

// oldUndecidedLimit matches the verdict on an undecided latency limit in the wording of releases 0.1 to 0.6.
var oldUndecidedLimit = regexp.MustCompile(`<= \S+ ms (not tested|is undecided)`)

// The sentences of the events of releases up to 0.10, which have no other columns.
var (
	oldSettled  = regexp.MustCompile(`^(one view|full redundancy) after fault (\d+),`)
	oldConflict = regexp.MustCompile(`(\d+) acknowledged versions of namespace (\S+) discarded after a split \((\w+)\)`)
)

// convertOldEvent takes the EventData of an old event from its sentence. Each conflict becomes an event of its own.
func convertOldEvent(e Event) (list []Event) {
	settled := oldSettled.FindStringSubmatch(e.What)
	switch {
	case e.Kind == EventFault && !strings.Contains(e.What, " "), e.Kind == EventPhase && e.What == string(PhaseMeasured):
		e.Code = EventCode(e.What)
	case e.Kind == EventSettled && settled != nil:
		e.Code = EventCode(settled[1])
		e.Fault, _ = strconv.Atoi(settled[2]) // it has only digits
	case e.Kind == EventAudit && oldConflict.MatchString(e.What):
		for _, m := range oldConflict.FindAllStringSubmatch(e.What, -1) {
			n, _ := strconv.ParseInt(m[1], 10, 64)
			e.What, e.Code, e.Conflict = m[0], Discarded, Conflict{Namespace: m[2], Cause: m[3], Discarded: n}
			list = append(list, e)
		}
		return list
	}
	return []Event{e}
}

// convertOldStudy converts the study that document points to. Releases up to 0.10 did not mark a study as incomplete, and
// gave no verdict for some results that cannot pass.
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
		if d.KneeOpsPerSec == nil {
			d.AtBest(RuleUnconfirmed.Undecidedf("no run has confirmed a result"))
		}
	case *Overload:
		if !d.OverloadReached || d.RecoverSec == nil {
			d.AtBest(RuleRecovery.Undecidedf("no recovery from an overload was measured"))
		}
	case *Matrix:
		for _, c := range d.Cells {
			if v, ok := c.StateVerdict(); ok {
				d.AtBest(v)
			}
		}
	case *Comparison:
		if d.Gate != GatePass {
			d.AtBest(Verdict{Rule: RuleGate, Level: Fail, Undecided: d.Gate != GateFail, Text: d.Reason})
		}
	}
}
