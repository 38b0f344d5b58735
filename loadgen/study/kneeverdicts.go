package study

import (
	"fmt"
	"math"
	"slices"

	"headroom/loadgen/drive"
	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/workloads/units"
)

// updateDocument updates the document from the probes so far.
func (n *kneeSearch) updateDocument() {
	d := &n.doc
	d.Verdicts = []result.Verdict{}
	d.KneeOpsPerSec, d.LowOpsPerSec, d.HighOpsPerSec = nil, nil, nil
	d.Response, d.AchievedOverOffered, d.MaxSendRateRatio = result.Percentiles{}, nil, nil // clear the values of an earlier result
	if n.search == nil {
		return
	}
	d.Confirmed = n.search.Confirmed
	n.resultProbe = n.lastPassedProbeAt(n.search.BestRate())
	if n.kneeSpec.DuringFault != "" {
		d.ConfirmSec = 0
		if n.resultProbe != nil && d.Confirmed {
			d.ConfirmSec = n.resultProbe.DurationSec
		}
	}
	if a := n.search.BestRate(); a > 0 {
		d.KneeOpsPerSec = new(a)
	}
	low, high := n.search.KneeBounds()
	if low > 0 {
		d.LowOpsPerSec = new(low)
	}
	if high > 0 {
		d.HighOpsPerSec = new(high)
	}
	if r := n.Spec.Replay; r != nil {
		d.Replay = &result.Replay{Trace: r.Trace.Info}
	}
	if n.resultProbe != nil {
		d.Response, d.Replay = n.resultProbe.Response, n.replays[n.resultProbe.N]
		if n.resultProbe.OfferedOpsPerSec > 0 {
			d.AchievedOverOffered = new(n.resultProbe.AchievedOpsPerSec / n.resultProbe.OfferedOpsPerSec)
			d.MaxSendRateRatio = new(float64(n.MaxSendRate) / n.resultProbe.OfferedOpsPerSec)
		}
	}
	d.Bottleneck = n.bottleneck()
	n.addVerdicts()
}

func (n *kneeSearch) lastPassedProbeAt(rate float64) *result.Probe {
	for i := len(n.doc.Probes) - 1; i >= 0; i-- {
		p := &n.doc.Probes[i]
		if p.RateOpsPerSec-rate < 1 && rate-p.RateOpsPerSec < 1 && p.Phase != result.PhaseRecovery && p.Outcome == result.SLOMet {
			return p
		}
	}
	return nil
}

// bottleneck returns the bottleneck at the lowest rate that failed, or at the reported rate if none failed.
func (n *kneeSearch) bottleneck() result.Bottleneck {
	if len(n.doc.Probes) > 0 && n.search.ReachedCeiling() && n.lowestFailedProbe == nil {
		for _, p := range n.doc.Probes {
			if p.Outcome == result.GeneratorLimited {
				return result.Bottleneck{Resource: "generator", Text: "the generator ended the search, not the target: " + p.Reason}
			}
		}
		return result.Bottleneck{Resource: "unknown", Text: "nothing limited it up to --max"}
	}
	p := n.lowestFailedProbe
	if p == nil {
		p = n.resultProbe
	}
	if p == nil || len(p.ResourceUse) == 0 {
		return result.Bottleneck{Resource: "unknown", Text: "no resource of the target was measured"}
	}
	limit := experiment.Bottleneck(p.ResourceUse)
	at := fmt.Sprintf("at %v ", units.Rate(p.RateOpsPerSec))
	if limit.Utilisation != nil {
		limit.Text = at + limit.Text
		return limit
	}
	text := at + limit.Text
	if missing := experiment.DescribeMissingStats(n.Servers()); missing != "" {
		text += "; not measured: " + missing
	}
	if n.kneeSpec.DuringFault != "" {
		text = fmt.Sprintf("the fault, not a resource: %s", text)
	}
	return result.Bottleneck{Resource: "unknown", Text: text}
}

// addVerdicts adds the verdicts of the whole search.
func (n *kneeSearch) addVerdicts() {
	d := &n.doc
	add := func(rule result.Rule, level result.Level, format string, args ...any) {
		d.Verdicts = append(d.Verdicts, rule.Verdictf(level, format, args...))
	}
	d.Verdicts = slices.Concat(n.resultVerdicts(), n.trialVerdicts(), n.replayVerdicts(), n.DataVerdicts(), n.SetupVerdicts())
	if n.firstTopologyChange != "" {
		add(result.RuleOutage, result.Warn, "the target changed during the search, so the probes are not comparable: %s",
			n.firstTopologyChange)
	}
	d.Verdicts = append(d.Verdicts, n.disturbanceVerdicts()...)
	if n.search.SkippedStep {
		add(result.RuleBudget, result.Warn, "the budget of %v did not allow all that was left to do", n.kneeSpec.Budget)
	}
	if n.Spec.NumLocalNodes() > 0 {
		add(result.RuleInterference, result.Warn, "the generator shares this host with %s: separate machines would perform at least as well",
			drive.FormatNodeCount(n.Spec.Nodes))
	}
	if d.KneeOpsPerSec != nil {
		add(result.RuleSameRun, result.Info, "the rate and its latencies come from the same run")
		d.Verdicts = append(d.Verdicts, n.Spec.Limits.ThroughputVerdicts(*d.KneeOpsPerSec, d.Bottleneck.Resource == "generator")...)
	} else if high := d.HighOpsPerSec; high != nil && *high <= float64(n.Spec.Limits.MinThroughput) {
		add(result.RuleSLO, result.Fail, "throughput >= %v missed: the SLO failed at %v", n.Spec.Limits.MinThroughput, units.Rate(*high))
	}
	if c := d.MaxSendRateRatio; c != nil && *c < drive.MinSendRateRatio {
		add(result.RuleGeneratorLimited, result.Warn, "this generator sends only %.2g times the answer to a null target", *c)
	}
}

// trialVerdicts returns the verdicts on the probes. Failure is expected above the knee, and in a probe that says nothing
// about the target.
func (n *kneeSearch) trialVerdicts() []result.Verdict {
	isConfirmed := n.doc.Confirmed || n.kneeSpec.ConfirmDuration == 0 // the user accepts a probe in place of a confirmation
	var confirming []*experiment.TrialOutcome
	for i, t := range n.trials {
		p := &n.doc.Probes[i]
		isVoid := p.Outcome == result.Disturbed || p.Outcome == result.GeneratorLimited
		t.ExpectFailure(isVoid || p.RateOpsPerSec > math.Round(n.search.BestRate()))
		if p == n.resultProbe && isConfirmed {
			confirming = append(confirming, t)
		}
	}
	return n.Verdicts(confirming...)
}

// resultVerdicts returns the verdicts on how well the probes support the reported rate.
func (n *kneeSearch) resultVerdicts() (list []result.Verdict) {
	d := &n.doc
	add := func(rule result.Rule, level result.Level, format string, args ...any) {
		list = append(list, rule.Verdictf(level, format, args...))
	}
	addUndecided := func(rule result.Rule, format string, args ...any) {
		list = append(list, rule.Undecidedf(format, args...))
	}
	undecided := d.HighestUndecidedProbe()
	switch {
	case n.isRejected: // the verdict of the probe explains why the search ended
	case d.Interrupted:
	case len(d.Probes) == 0:
		addUndecided(result.RuleBudget, "the budget of %v left no time for a probe", n.kneeSpec.Budget)
	case d.KneeOpsPerSec == nil && d.AnyProbePassed():
		add(result.RuleSLO, result.Fail, "no rate was confirmed to hold the SLO: %s passed a probe, but failed a later run", DescribePassedRates(d))
	case d.Inconclusive():
		addUndecided(result.RuleGeneratorLimited, "the target was not tested, because the generator limited every probe")
	case d.KneeOpsPerSec == nil && undecided != nil:
		addUndecided(result.RuleSLO, "no rate was shown to hold the SLO")
	case d.KneeOpsPerSec == nil:
		add(result.RuleSLO, result.Fail, "no rate held the SLO")
	case n.search.ReachedCeiling() && d.Bottleneck.Resource == "generator":
		addUndecided(result.RuleGeneratorLimited, "the knee is above %v: shard the load (--shard)", units.Rate(*d.KneeOpsPerSec))
	case n.search.ReachedCeiling() && *d.KneeOpsPerSec == float64(n.kneeSpec.MaxRate):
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
func (n *kneeSearch) replayVerdicts() []result.Verdict {
	const minOffered = 0.9
	list := n.Spec.ReplayVerdicts()
	if p := n.resultProbe; n.Spec.Replay != nil && p != nil && p.OfferedOpsPerSec < minOffered*p.RateOpsPerSec {
		list = append(list, result.RuleReplay.Verdictf(result.Warn,
			"the replayed part of the trace offered only %v, although the whole trace averages %v at this speed; lengthen --confirm, or cut the trace to its busiest part",
			units.RoundDownRate(p.OfferedOpsPerSec), units.RoundDownRate(p.RateOpsPerSec)))
	}
	return list
}
