package study

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"headroom/loadgen/drive"
	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/workloads/display"
	"headroom/workloads/units"
)

// updateDocument updates the document from the probes so far.
func (k *kneeSearch) updateDocument() {
	doc := &k.doc

	// A later probe may have withdrawn the earlier result.
	doc.Response = result.Percentiles{}
	doc.AchievedOverOffered = nil
	doc.MaxSendRateRatio = nil

	low, high := k.search.KneeBounds()
	doc.KneeOpsPerSec = positiveOrNil(low)
	doc.LowOpsPerSec = positiveOrNil(low)
	doc.HighOpsPerSec = positiveOrNil(high)
	doc.Confirmed = k.search.Confirmed
	doc.Hysteresis = hysteresisOf(doc.Probes)

	best := doc.ResultProbe()
	if k.kneeSpec.DuringFault != "" {
		doc.ConfirmSec = 0
		if best != nil && doc.Confirmed {
			doc.ConfirmSec = best.DurationSec
		}
	}

	if r := k.Spec.Replay; r != nil {
		doc.Replay = &result.Replay{Trace: r.Trace.Info}
	}
	if best != nil {
		doc.Response = best.Response
		doc.Replay = k.replays[best.N]
		if best.OfferedOpsPerSec > 0 {
			doc.AchievedOverOffered = new(best.AchievedOpsPerSec / best.OfferedOpsPerSec)
			doc.MaxSendRateRatio = new(float64(k.MaxSendRate) / best.OfferedOpsPerSec)
		}
	}

	doc.Bottleneck = k.bottleneck()
	k.addVerdicts()
}

func positiveOrNil(rate float64) *float64 {
	if rate <= 0 {
		return nil
	}
	return &rate
}

// hysteresisOf returns the result of the hysteresis test, or nil if it has not begun. It compares the p99 after the
// overload with the p99 of the earlier passing probe whose rate is closest.
func hysteresisOf(probes []result.Probe) *result.Hysteresis {
	overload := slices.IndexFunc(probes, func(p result.Probe) bool { return p.Phase == result.PhaseOverload })
	if overload < 0 {
		return nil
	}
	h := &result.Hysteresis{OverloadOpsPerSec: probes[overload].RateOpsPerSec}
	after := probes[len(probes)-1]
	if after.Phase != result.PhaseRecovery || after.RepeatedByNext {
		return h
	}

	h.RecoveryOpsPerSec = after.RateOpsPerSec
	h.Recovered = after.Outcome == result.SLOMet
	h.P99AfterUS = *cmp.Or(after.Response.P99, new(0.0))

	nearest := math.Inf(1)
	for _, p := range probes[:overload] {
		distance := math.Abs(p.RateOpsPerSec - after.RateOpsPerSec)
		if p.Outcome == result.SLOMet && distance < nearest && p.Response.P99 != nil {
			nearest = distance
			h.P99BeforeUS = *p.Response.P99
		}
	}
	return h
}

// bottleneck returns the bottleneck at the lowest rate that failed, or at the reported rate if none failed.
func (k *kneeSearch) bottleneck() result.Bottleneck {
	if k.search.ReachedCeiling() && k.doc.HighOpsPerSec == nil {
		for _, p := range k.doc.Probes {
			if p.Outcome == result.GeneratorLimited {
				return result.Bottleneck{Resource: "generator", Text: "the generator ended the search, not the target: " + p.Reason}
			}
		}
		return result.Bottleneck{Resource: "unknown", Text: "nothing limited it up to --max"}
	}

	p := k.doc.BottleneckProbe()
	if p == nil || len(p.ResourceUse) == 0 {
		return result.Bottleneck{Resource: "unknown", Text: "no resource of the target was measured"}
	}
	found := experiment.Bottleneck(p.ResourceUse)
	found.Text = fmt.Sprintf("at %v %s", units.Rate(p.RateOpsPerSec), found.Text)
	if found.Utilisation != nil {
		return found
	}

	// No measured resource explains the limit, so the text says what else could.
	text := found.Text
	if missing := experiment.DescribeMissingStats(k.Servers()); missing != "" {
		text += "; not measured: " + missing
	}
	if k.kneeSpec.DuringFault != "" {
		text = fmt.Sprintf("the fault, not a resource: %s", text)
	}
	return result.Bottleneck{Resource: "unknown", Text: text}
}

// addVerdicts adds the verdicts of the whole search.
func (k *kneeSearch) addVerdicts() {
	d := &k.doc
	add := func(rule result.Rule, level result.Level, format string, args ...any) {
		d.Verdicts = append(d.Verdicts, rule.Verdictf(level, format, args...))
	}
	d.Verdicts = slices.Concat(k.resultVerdicts(), k.trialVerdicts(), k.replayVerdicts(), k.DataVerdicts(), k.SetupVerdicts())

	if k.firstTopologyChange != "" {
		add(result.RuleOutage, result.Warn, "the target changed during the search, so the probes are not comparable: %s",
			k.firstTopologyChange)
	}
	d.Verdicts = append(d.Verdicts, k.disturbanceVerdicts()...)
	if k.search.SkippedStep {
		add(result.RuleBudget, result.Warn, "the budget of %v did not allow all that was left to do", k.kneeSpec.Budget)
	}
	if k.Spec.NumLocalNodes() > 0 {
		add(result.RuleInterference, result.Warn, "the generator shares this host with %s: separate machines would perform at least as well",
			display.Plural(k.Spec.Nodes, "node"))
	}

	if d.KneeOpsPerSec != nil {
		add(result.RuleSameRun, result.Info, "the rate and its latencies come from the same run")
		d.Verdicts = append(d.Verdicts, k.Spec.Limits.ThroughputVerdicts(*d.KneeOpsPerSec, d.Bottleneck.Resource == "generator")...)
	} else if high := d.HighOpsPerSec; high != nil && *high <= float64(k.Spec.Limits.MinThroughput) {
		add(result.RuleSLO, result.Fail, "throughput >= %v missed: the SLO failed at %v", k.Spec.Limits.MinThroughput, units.Rate(*high))
	}
	if c := d.MaxSendRateRatio; c != nil && *c < drive.MinSendRateRatio {
		add(result.RuleGeneratorLimited, result.Warn, "this generator sends only %.2g times the answer to a null target", *c)
	}
}

// trialVerdicts returns the verdicts on the probes. Failure is expected above the knee, and in a probe that was repeated
// or says nothing about the target.
func (k *kneeSearch) trialVerdicts() []result.Verdict {
	isConfirmed := k.doc.Confirmed || k.kneeSpec.ConfirmDuration == 0 // the user accepts a probe in place of a confirmation
	var confirming []*experiment.TrialOutcome
	for i, t := range k.trials {
		p := &k.doc.Probes[i]
		isVoid := p.RepeatedByNext || p.Outcome == result.GeneratorLimited
		t.ExpectFailure(isVoid || p.RateOpsPerSec > math.Round(k.search.BestRate()))
		if p == k.doc.ResultProbe() && isConfirmed {
			confirming = append(confirming, t)
		}
	}
	return k.Verdicts(confirming...)
}

// resultVerdicts returns the verdicts on how well the probes support the reported rate.
func (k *kneeSearch) resultVerdicts() (list []result.Verdict) {
	d := &k.doc
	add := func(rule result.Rule, level result.Level, format string, args ...any) {
		list = append(list, rule.Verdictf(level, format, args...))
	}
	addUndecided := func(rule result.Rule, format string, args ...any) {
		list = append(list, rule.Undecidedf(format, args...))
	}

	// At most one verdict says why the search has found no knee.
	undecided := d.HighestUndecidedProbe()
	switch {
	case k.isRejected: // the verdict of the probe explains why the search ended
	case d.Interrupted:
	case len(d.Probes) == 0:
		addUndecided(result.RuleBudget, "the budget of %v left no time for a probe", k.kneeSpec.Budget)
	case d.KneeOpsPerSec == nil && d.AnyProbePassed():
		add(result.RuleSLO, result.Fail, "no rate was confirmed to hold the SLO: %s passed a probe, but failed a later run", DescribePassedRates(d))
	case d.Inconclusive():
		addUndecided(result.RuleGeneratorLimited, "the target was not tested, because the generator limited every probe")
	case d.KneeOpsPerSec == nil && undecided != nil:
		addUndecided(result.RuleSLO, "no rate was shown to hold the SLO")
	case d.KneeOpsPerSec == nil:
		add(result.RuleSLO, result.Fail, "no rate held the SLO")
	case k.search.ReachedCeiling() && d.Bottleneck.Resource == "generator":
		addUndecided(result.RuleGeneratorLimited, "the knee is above %v: shard the load (--shard)", units.Rate(*d.KneeOpsPerSec))
	case k.search.ReachedCeiling() && *d.KneeOpsPerSec == float64(k.kneeSpec.MaxRate):
		add(result.RuleMaxRate, result.Info, "the SLO held up to --max")
	}

	if h := d.Hysteresis; h != nil && h.RecoveryOpsPerSec > 0 && !h.Recovered {
		add(result.RuleMetastable, result.Warn, "after an overload of %v the SLO does not hold at %v, where it held before",
			units.Rate(h.OverloadOpsPerSec), units.Rate(h.RecoveryOpsPerSec))
	}
	if undecided != nil && !d.Confirmed {
		add(result.RuleUndecided, result.Warn, "probe %d at %v was undecided after %.0f s, so its rate is not a result; raise --probe or --budget",
			undecided.N, units.Rate(undecided.RateOpsPerSec), undecided.DurationSec)
	}
	if passed, failed := d.Contradiction(); passed != nil {
		add(result.RuleContradiction, result.Warn, "the probes contradict each other: %v passed for %.0f s in probe %d, but %v failed in probe %d. "+
			"Latency varies over time, so another search may find another rate; use an idle machine or raise --probe",
			units.Rate(passed.RateOpsPerSec), passed.DurationSec, passed.N, units.Rate(failed.RateOpsPerSec), failed.N)
	}
	return list
}

// DescribePassedRates names the rates at which probes met the limits, such as "10k/s to 80k/s".
func DescribePassedRates(k *result.Knee) string {
	low, high := k.PassedRateRange()
	if low == high {
		return units.Rate(low).String()
	}
	return fmt.Sprintf("%v to %v", units.Rate(low), units.Rate(high))
}

// replayVerdicts returns the verdicts on the replay. It also warns if the probe at the reported rate replayed an
// unusually quiet part of the trace.
func (k *kneeSearch) replayVerdicts() []result.Verdict {
	const minOffered = 0.9
	list := k.Spec.ReplayVerdicts()
	if p := k.doc.ResultProbe(); k.Spec.Replay != nil && p != nil && p.OfferedOpsPerSec < minOffered*p.RateOpsPerSec {
		list = append(list, result.RuleReplay.Verdictf(result.Warn,
			"the replayed part of the trace offered only %v, although the whole trace averages %v at this speed; lengthen --confirm, or cut the trace to its busiest part",
			units.RoundDownRate(p.OfferedOpsPerSec), units.RoundDownRate(p.RateOpsPerSec)))
	}
	return list
}
