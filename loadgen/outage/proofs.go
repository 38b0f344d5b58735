package outage

import (
	"fmt"
	"slices"
	"time"

	"headroom/loadgen/result"
	"headroom/workloads/display"
)

// proveRecovery shows that the service returned within the limit after a fault.
func proveRecovery(s *result.Summary, f *result.Fault, limit time.Duration) result.Verdict {
	e, failover := s.EffectOf(f), s.Failover(f)
	if failover == nil {
		return notTested(limit, "no operation was sent around the fault")
	}
	if failure := findUnrecovered(s, e.Outages); failure != nil {
		return failure[0]
	}

	// The workload may not use the replaced primary's shard. With the audit, proveNoLoss reports such missing witnesses.
	isUnwatched := witnessesOf(s).Shards == 0 && witnessesOf(s).Unchecked != ""
	if isUnwatched && len(e.Replaced) > 0 && len(e.Outages) == 0 {
		return notTested(limit, "the workload saw no outage, and "+witnessesOf(s).Unchecked)
	}

	// A command that outlasts the run may have caused a failover that no client saw.
	lastEventSec := f.AtSec + f.DurationSec
	for _, r := range e.Replaced {
		lastEventSec = max(lastEventSec, r.AtSec)
	}
	for _, o := range e.Outages {
		lastEventSec = max(lastEventSec, o.EndSec())
	}

	// Without an outage, the slowest response stands for the failover, and may have included any pause.
	if h := s.Generator.Health; len(e.Outages) == 0 && h != nil {
		failover.GeneratorPauseMS = toMillis(h.Paused)
	}
	v := compareWithLimit(s, *failover, limit)
	if v.Level != result.Fail && (s.Interrupted || failover.Ongoing || lastEventSec+2*settleSec > s.DurationSec) {
		return notTested(limit, "the run ended too soon after the fault to confirm the recovery; give a longer --duration")
	}
	return v
}

// compareWithLimit compares the length of an outage with the limit. The generator sees nothing during its own pauses, so
// the outage may have been shorter by the pauses within it, and longer by those next to it.
func compareWithLimit(s *result.Summary, o result.Outage, limit time.Duration) result.Verdict {
	pauses := witnessesOf(s).Pauses
	from, to := o.StartSec, o.EndSec()
	for i := range pauses {
		if p := pauses[i]; touches(p, from, to) {
			to = max(to, p.ToSec)
		}
		if p := pauses[len(pauses)-1-i]; touches(p, from, to) {
			from = min(from, p.FromSec)
		}
	}

	o.Ongoing = false
	switch {
	case o.DurationSec-o.GeneratorPauseMS/1000 > limit.Seconds():
		return result.RuleSLO.Verdictf(result.Fail, "failover <= %v missed: it took %s", limit, FormatDuration(o))
	case to-from > limit.Seconds():
		return notTested(limit, fmt.Sprintf("a pause of the generator hides whether the target was down from %.2f s to %.2f s", from, to))
	case to-from+witnessErrorSec(s, o) > limit.Seconds():
		return notTested(limit, fmt.Sprintf("only witness keys timed it, one every %.0f ms; give a shorter --duration", witnessesOf(s).IntervalMS))
	}
	return result.RuleSLO.Verdictf(result.Info, "failover <= %v held: it took %s", limit, FormatDuration(o))
}

// witnessErrorSec returns the time by which an outage may have been longer than measured, if the workload did not see it.
// The workload may not use the shard, and the witnesses miss up to one interval at each end.
func witnessErrorSec(s *result.Summary, o result.Outage) float64 {
	w := witnessesOf(s)
	overlaps := func(seen result.Outage) bool {
		return seen.Affected() > 0 && seen.StartSec <= o.EndSec() && o.StartSec <= seen.EndSec()
	}
	if w.Shards == 1 || (s.Outages != nil && slices.ContainsFunc(s.Outages.List, overlaps)) {
		return 0
	}
	return 2 * w.IntervalMS / 1000
}

// touches reports whether a pause overlaps a period, or is so close that no stall could be seen between them.
func touches(p result.Pause, fromSec, toSec float64) bool {
	margin := result.StallThreshold.Seconds()
	return p.FromSec <= toSec+margin && p.ToSec >= fromSec-margin
}

func notTested(limit time.Duration, why string) result.Verdict {
	return result.RuleSLO.Undecidedf("failover <= %v not tested: %s", limit, why)
}

// proveNoLoss shows that the witnesses would have revealed a loss by any of the faults, and that none is missing. records is
// the verdict on the loaded records.
func proveNoLoss(s *result.Summary, records result.Verdict) result.Verdict {
	a, w := &s.Audit, witnessesOf(s)
	undecided := func(why string) result.Verdict {
		return result.RuleSLO.Undecidedf("a loss of writes cannot be ruled out: %s", why)
	}

	switch {
	case a.Lost > 0:
		return result.RuleSLO.Verdictf(result.Fail, "%s lost, of %s checked",
			display.Plural(a.Lost, "acknowledged write"), display.Count(max(a.WritesChecked(), a.Lost)))
	case records.Level == result.Fail:
		return records
	case a.Witnesses == nil:
		return undecided("the target cannot store witness keys")
	case w.Shards == 0:
		return result.RuleSLO.Verdictf(result.Warn, "lost writes were not looked for (--audit=false); %s", records.Text)
	case w.Unchecked != "":
		return undecided(w.Unchecked)
	case a.ReadBackFailed > 0:
		return undecided(display.Plural(a.ReadBackFailed, "record") + " could not be read back")
	case len(s.Faults) > 0 && s.Faults[0].AtSec < w.FromSec:
		return undecided("the fault came before every shard had a witness key; inject it later, or give a longer --warmup")
	case w.ResolutionMS > w.IntervalMS+toMillis(result.StallThreshold), slices.ContainsFunc(s.Faults, isHiddenByPause(s)):
		return undecided("the generator was paused, and wrote nothing, just before the failover")
	}
	return result.RuleSLO.Verdictf(result.Info, "none of %s checked writes was lost; witness keys on %s detect a loss of %.0f ms or more; %s",
		display.Count(a.WritesChecked()), display.Plural(w.Shards, "shard"), w.ResolutionMS, records.Text)
}

// isHiddenByPause returns a function that reports whether a fault may have replaced a primary while the generator was paused.
func isHiddenByPause(s *result.Summary) func(result.Fault) bool {
	return func(f result.Fault) bool {
		e := s.EffectOf(&f)
		if len(e.Began) > 0 || len(e.Replaced) == 0 {
			return false
		}
		at := e.Replaced[0].AtSec
		return slices.ContainsFunc(witnessesOf(s).Pauses, func(p result.Pause) bool { return touches(p, at, at) })
	}
}
