package outage

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/result"
)

// Longest returns the longest outage in list, which must not be empty.
func Longest(list []result.Outage) result.Outage {
	return slices.MaxFunc(list, func(a, b result.Outage) int { return cmp.Compare(a.DurationSec, b.DurationSec) })
}

// Verdicts returns a warning if the run had outages that neither an injected fault nor a pause of the generator explains.
func Verdicts(s *result.Summary) []result.Verdict {
	s = WithDrilledFault(s)
	list := slices.DeleteFunc(slices.Clone(cmp.Or(s.Outages, &result.Outages{}).List), func(o result.Outage) bool {
		// A change of topology that affected no operation is dated by the slowest operation near it.
		mayCauseChange := func(f result.Fault) bool { return f.AtSec <= o.StartSec+changeWindowAfter.Seconds() }
		isExpected := s.FaultOf(o) != nil || (o.Affected() == 0 && slices.ContainsFunc(s.Faults, mayCauseChange))
		return isExpected || o.IsGeneratorPause()
	})
	if len(list) == 0 {
		return nil
	}
	o, text := Longest(list), "an outage"
	if len(list) > 1 {
		text = fmt.Sprintf("%d outages; the longest", len(list))
	}
	text += fmt.Sprintf(" started at %.2f s and lasted %s: %s", o.StartSec, FormatDuration(o), DescribeEffect(o))
	return []result.Verdict{{Rule: result.RuleOutage, Level: result.Warn, Text: text}}
}

// FormatDuration formats the length of an outage.
func FormatDuration(o result.Outage) string {
	text := fmt.Sprintf("%.2f s", o.DurationSec)
	if o.DurationSec < 1 {
		text = fmt.Sprintf("%.3g ms", float64(fromSeconds(o.DurationSec))/float64(time.Millisecond))
	}
	if o.Ongoing {
		text += ", until the end of the run"
	}
	return text
}

// DescribeEffect describes the effect of an outage on the operations.
func DescribeEffect(o result.Outage) string {
	text := fmt.Sprintf("%d operations failed, %d are in doubt and %d stalled", o.Failed, o.InDoubt, o.Stalled)
	if o.Affected() == 0 {
		text = "no operation failed or stalled"
	}
	if cause := DescribeCause(o); cause != "" {
		text += "; " + cause
	}
	return text
}

// DescribeCause lists the topology changes and the generator's pause during an outage. It returns "" if there were
// none.
func DescribeCause(o result.Outage) string {
	notes := slices.Clone(o.TopologyChanges)
	if o.GeneratorPauseMS > 0 {
		notes = append(notes, fmt.Sprintf("the generator itself was paused for %.0f ms", o.GeneratorPauseMS))
	}
	return strings.Join(notes, "; ")
}
