package runs

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/loadgen/result"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
	"headroom/workloads/display"
	"headroom/workloads/numeric"
)

// minSustainedShare is the fraction of the offered rate that a run must complete to have sustained it. The
// remainder allows for edge effects in the first and last second.
const minSustainedShare = 0.99

// Title summarizes the run in one sentence, without the final period.
func Title(f *stats.RunStats) string {
	if why := discardReason(f); why != "" {
		return "The measurements of " + describeCluster(f) + " were discarded, because a host failed: " + why
	}

	s := describeCluster(f) + " " + rateClause(&f.Run.Summary)
	if f.Run.Summary.Incomplete {
		s = fmt.Sprintf("Incomplete run of %.0f s: %s", f.Run.Summary.DurationSec, s)
	}

	summary := &f.Run.Summary
	parts := append([]string{s, failuresClause(&summary.All)}, faultClauses(f)...)
	parts = append(parts, lostWritesClause(summary.Audit), outageClause(f), missedTargetsClause(summary.SLO),
		otherAuditFindingsText(summary.Audit))
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), "; ")
}

// faultClauses describes the fault that hurt the clients most.
func faultClauses(f *stats.RunStats) (parts []string) {
	faults := disruptiveFaults(f)
	switch {
	case len(faults) == 0:
		return nil
	case len(faults) == 1:
		parts = append(parts, describeFault(faults[0])+" "+describeImpact(f, faults[0]))
	case neverRecovered(f, faults[len(faults)-1]):
		last := faults[len(faults)-1]
		parts = append(parts, fmt.Sprintf("%s, the last of %d faults, %s", describeFault(last), len(faults), describeImpact(f, last)))
	default:
		worst := longestFailover(faults)
		parts = append(parts, fmt.Sprintf("%s, the worst of %d faults, %s", describeFault(worst), len(faults), describeImpact(f, worst)))
	}

	// A repair, such as a restart, may have kept clients waiting longer than any failure.
	if worst := longestFailover(faultsWithFailoverTime(f)); !isDisruptive(worst) {
		parts = append(parts, describeFault(worst)+" "+describeImpact(f, worst))
	}
	return parts
}

// missedTargetsClause names the latency targets that the run missed, or returns "".
func missedTargetsClause(list []result.LimitTest) string {
	var parts []string
	for _, x := range list {
		if x.Outcome == result.SLOMissed {
			parts = append(parts, DescribeTarget(x.Limit))
		}
	}

	switch {
	case len(parts) == 0:
		return ""
	case len(parts) > 2:
		return fmt.Sprintf("%d of %d targets were missed", len(parts), len(list))
	case len(parts) == 2:
		return joinClauses(parts) + " were missed"
	}
	return parts[0] + " was missed"
}

// DescribeTarget describes a limit in words.
func DescribeTarget(l result.Limit) string {
	of := "all operations"
	if l.Op != "" {
		of = l.Op
	}
	return fmt.Sprintf("%s of %s within %s", display.PercentileName(l.P), of, display.Micros(l.LatencyUS))
}

// describeCluster names the cluster: its nodes and any store other than Headroom, or the target's address.
func describeCluster(f *stats.RunStats) string {
	servers := f.Run.Summary.Servers
	target := string(f.Run.Summary.Target)
	title := ""
	if len(servers) > 0 {
		title = servers[0].Title()
	}

	switch {
	case f.Nodes > 0 && title == "":
		return display.Plural(f.Nodes, "node")
	case title != "" && !strings.Contains(target, "://"):
		return display.Plural(len(servers), title+" node")
	}
	return cmp.Or(target, "The target")
}

// discardReason returns the text of the failed host check that caused the run's measurements to be discarded, or "".
func discardReason(f *stats.RunStats) string {
	measured := slices.ContainsFunc(f.Run.Events, func(e result.Event) bool { return e.Code == result.PhaseMeasured })
	for _, v := range f.Run.Summary.Verdicts {
		if v.Rule == result.RuleHost && v.Level == result.Fail && measured && f.Run.Summary.Interrupted && f.Run.Summary.All.Count == 0 {
			return strings.TrimPrefix(v.Text, result.InvalidPrefix)
		}
	}
	return ""
}

// rateClause describes the throughput for the title: the successes per second of the whole measured phase. It says
// "sustained" only if an open loop kept up with the offered rate, and reached a steady state.
func rateClause(s *result.Summary) string {
	rate := display.Rate(s.AchievedOpsPerSec)
	switch {
	case s.All.OK == 0:
		return "completed no operation"
	case ranInStages(s):
		return fmt.Sprintf("completed %s ops/s as the mean of all stages", rate)
	case s.Loop == "closed":
		return fmt.Sprintf("completed %s ops/s for %s", rate, display.Plural(s.Generator.InFlightMax, "closed-loop client"))
	case s.AchievedOpsPerSec < minSustainedShare*s.OfferedOpsPerSec:
		return fmt.Sprintf("completed %s of %s offered ops/s", rate, display.Rate(s.OfferedOpsPerSec))
	case s.Steady.Reached:
		return fmt.Sprintf("sustained %s ops/s", rate)
	}
	return fmt.Sprintf("completed %s ops/s on average", rate)
}

// failuresClause states the share of the operations that did not succeed, if it is large enough to qualify the rate.
func failuresClause(all *result.Operation) string {
	if float64(all.OK) >= minSustainedShare*float64(all.Count) {
		return ""
	}
	return display.MeasuredPercent(1-float64(all.OK)/float64(all.Count)) + " of the operations failed or are in doubt"
}

// ranInStages reports whether a closed loop ran its kinds of operation one at a time, so that their rates do not add up.
// Each rate then covers only its own stage, and their sum clearly exceeds the rate of the whole run.
func ranInStages(s *result.Summary) bool {
	sum := 0.0
	for _, op := range s.Operations {
		sum += op.OpsPerSec
	}
	return s.Loop == "closed" && minSustainedShare*sum > s.AchievedOpsPerSec
}

// isDisruptive reports whether a fault makes a node, device or link unavailable.
func isDisruptive(x result.Fault) bool {
	return slices.Contains([]string{"kill", "term", "stop", "fail-device", "corrupt-device", "fill", "cut"}, x.Action)
}

// affectsSite reports whether a fault cuts off or reconnects a site, rather than nodes or a rack.
func affectsSite(x result.Fault) bool {
	return (x.Action == "cut" || x.Action == "heal") && strings.HasPrefix(x.Node, "site")
}

// faultsWithFailoverTime returns the faults with their failover time in MaxResponseMS. A restart or another repair is
// included if its time is known. For a site that was cut off, the time is that of the clients at
// the other sites, because the isolated site's clients cannot be served.
func faultsWithFailoverTime(f *stats.RunStats) []result.Fault {
	var out []result.Fault
	for _, x := range f.Run.Summary.Faults {
		if ms, ok := longestWaitAtOtherSites(f, x); ok {
			x.MaxResponseMS = &ms
		} else if !affectsSite(x) {
			x.MaxResponseMS = f.Run.Summary.FailoverMS(&x)
		}

		isTimed := x.MaxResponseMS != nil && !affectsSite(x)
		if isDisruptive(x) || isTimed {
			out = append(out, x)
		}
	}
	return out
}

// disruptiveFaults returns the faults that make a node, device or link unavailable, with their failover time in MaxResponseMS.
func disruptiveFaults(f *stats.RunStats) []result.Fault {
	return slices.DeleteFunc(faultsWithFailoverTime(f), func(x result.Fault) bool { return !isDisruptive(x) })
}

// describeFault describes a fault as a gerund, such as "killing node3".
func describeFault(x result.Fault) string {
	verbs := map[string]string{"kill": "killing", "term": "terminating", "stop": "pausing", "cont": "resuming", "start": "starting",
		"fail-device": "failing a device of", "corrupt-device": "corrupting a device of", "fill": "filling", "empty": "emptying",
		"cut": "cutting off", "heal": "reconnecting"}
	verb, ok := verbs[x.Action]
	if !ok {
		return x.Name()
	}
	return strings.TrimSpace(verb + " " + joinClauses(strings.Fields(x.Node)))
}

// otherSitesSuffix names the clients to which a failover time applies, unless it applies to all.
func otherSitesSuffix(x result.Fault) string {
	if affectsSite(x) {
		return " at the other sites"
	}
	return ""
}

// neverRecovered reports whether all operations failed after fault x. The longest response time is then just
// the deadline, and not a failover time.
func neverRecovered(f *stats.RunStats, x result.Fault) bool {
	failedAfter := false
	for _, s := range f.Seconds {
		if float64(s.T) <= x.AtSec {
			continue
		}
		if s.OK > 0 {
			return false
		}
		failedAfter = failedAfter || s.Failed > 0
	}
	return failedAfter
}

// describeImpact describes the impact of a fault on requests.
func describeImpact(f *stats.RunStats, x result.Fault) string {
	switch {
	case neverRecovered(f, x):
		return "stopped all service for the rest of the run"
	case x.MaxResponseMS == nil:
		return "had a failover time that could not be measured"
	}
	return "had a failover time of " + display.MeasuredMillis(*x.MaxResponseMS) + otherSitesSuffix(x)
}

// longestBy returns the fault with the longest time. An unmeasured time counts as the longest, so that the report never
// understates it.
func longestBy(list []result.Fault, timeOf func(result.Fault) *float64) result.Fault {
	length := func(x result.Fault) float64 { return *cmp.Or(timeOf(x), new(math.Inf(1))) }
	return slices.MaxFunc(list, func(a, b result.Fault) int { return cmp.Compare(length(a), length(b)) })
}

func longestFailover(list []result.Fault) result.Fault {
	return longestBy(list, func(x result.Fault) *float64 { return x.MaxResponseMS })
}

// lostWritesClause states whether acknowledged writes were lost.
func lostWritesClause(a result.Audit) string {
	switch {
	case a.MissingRecords() > 0 && a.Lost == 0:
		return whyLossUnchecked(a)
	case !a.LooksForLoss():
		return "lost writes were not audited"
	case a.Lost > 0:
		return display.Plural(a.Lost, "acknowledged write") + " lost"
	case a.ReadBackFailed > 0:
		return display.Plural(a.ReadBackFailed, "acknowledged record") + " could not be read at the end"
	case !a.LossChecked():
		return "lost writes could not be checked"
	case !readBackComplete(a):
		return fmt.Sprintf("no acknowledged write was lost among the %s of %s keys read back",
			display.Count(a.WritesChecked()), display.Count(a.KeysWritten+a.WitnessesChecked))
	}
	return fmt.Sprintf("no acknowledged write was lost among the %s checked", display.Count(a.WritesChecked()))
}

// whyLossUnchecked explains why lost writes were not looked for.
func whyLossUnchecked(a result.Audit) string {
	switch {
	case a.MissingRecords() > 0:
		return "at least " + display.Plural(a.MissingRecords(), "record") + " went missing"
	case a.EvictedWhy != "":
		return "records are missing, and the target did not report its evictions"
	case a.Witnesses != nil && a.Witnesses.Unchecked != "":
		return a.Witnesses.Unchecked
	case a.KeysWritten == 0:
		return "no write was read back"
	}
	return fmt.Sprintf("none of the %s keys written could be read back", display.Count(a.KeysWritten))
}

func readBackComplete(a result.Audit) bool {
	return a.ReadBackFailed == 0 && a.ReadBack >= a.KeysWritten
}

// otherAuditFindingsText describes the audit's findings other than lost writes, or returns "".
func otherAuditFindingsText(a result.Audit) string {
	if !a.Enabled {
		return ""
	}
	var parts []string
	for _, x := range []struct {
		n    int64
		noun string
	}{{a.StaleReads, "stale read"}, {a.Corrupt, "corrupt value"}, {a.FalseNotFound, "false not-found response"}} {
		if x.n > 0 {
			parts = append(parts, display.Plural(x.n, x.noun))
		}
	}
	return joinClauses(parts)
}

func joinClauses(parts []string) string { return display.List(parts, "and") }

// measuredValues returns the key numbers that the run measured, for the top of its report.
func measuredValues(f *stats.RunStats) (list page.KeyNumbers) {
	s := &f.Run.Summary
	add := func(measured bool, v page.KeyNumber) {
		if measured {
			list = append(list, v)
		}
	}

	period := "over " + measuredPhaseName(f)
	rate := page.KeyNumber{Label: "Throughput", Text: display.Rate(s.AchievedOpsPerSec) + " ops/s", Note: "successes " + period}
	p99 := page.KeyNumber{Label: "p99 latency", Text: formatPercentile(s.All.Response, "p99"),
		Note: strings.TrimSpace(period + " " + formatConfidenceInterval(s.All.Response, "p99"))}
	switch steady := &s.Steady; {
	case !steady.Reached:
		rate.Note += "; no steady state was confirmed"
	case steady.All != nil && steady.ToSec-steady.FromSec < math.Floor(s.DurationSec):
		when := fmt.Sprintf(" in the steady state from %.0f s to %.0f s", steady.FromSec, steady.ToSec)
		rate.Note += "; " + display.Rate(steady.OpsPerSec) + " ops/s" + when
		p99.Note += "; " + formatPercentile(*steady.All, "p99") + when
	}
	add(s.All.Count > 0, rate)
	add(!math.IsNaN(s.All.Response.Value("p99")), p99)

	disrupted := len(disruptiveFaults(f))+len(headlineOutages(f)) > 0
	add(disrupted, failoverValue(f))
	add(s.Audit.LossChecked() || s.Audit.Anomalies() > 0, lostWritesValue(f))
	redundancy := redundancyValue(f)
	add(redundancy.Text != notMeasured && redundancy.Text != noNodeLost, redundancy)
	return append(list, hitRatioValues(f)...).Measured()
}

// hitRatioValues returns the hit ratio if any read missed.
func hitRatioValues(f *stats.RunStats) page.KeyNumbers {
	ratio, reads := f.Run.Summary.HitRatio()
	if reads == 0 || ratio >= 1 {
		return nil
	}
	return page.KeyNumbers{{
		Label: "Hit ratio",
		// Some read has missed, so the ratio must not be rounded up to 100%.
		Text: display.MeasuredPercent(min(ratio, 0.999)),
		Note: "of " + display.Plural(reads, "read") + " found a record",
	}}
}

// measuredPhaseName describes the measured phase for the label of a latency, such as "the whole 30.0 s, including faults".
func measuredPhaseName(f *stats.RunStats) string {
	text := "the whole " + display.MeasuredSeconds(f.Run.Summary.DurationSec)
	if len(f.Run.Summary.Faults) > 0 {
		text += ", including faults"
	}
	return text
}

// failoverValue returns the key number for the run's longest failover time. If a detected outage lasted longer than
// every failover, it shows that outage instead.
func failoverValue(f *stats.RunStats) page.KeyNumber {
	v := page.KeyNumber{Label: "Failover time"}
	faults := disruptiveFaults(f)
	switch list := headlineOutages(f); {
	case len(list) > 0:
		v.Text, v.Note, v.Bad = describeLongestOutage(list)
		if len(faults) > 0 { // avoid contradicting the title, which gives the faults' shorter failover time
			v.Label = "Longest outage"
		}
	case len(faults) == 0:
		v.Text, v.Note = describeNoOutage(f)
	case neverRecovered(f, faults[len(faults)-1]):
		v.Text = "to the end"
		v.Note = "nothing succeeded after " + describeFault(faults[len(faults)-1])
		v.Bad = true
	default:
		all := faultsWithFailoverTime(f)
		worst := longestFailover(all)
		v.Text = display.Optional(worst.MaxResponseMS, display.MeasuredMillis, display.NotRecorded)
		v.Note = strings.TrimSpace(otherSitesSuffix(worst) + " after " + describeFault(worst))
		if len(all) > 1 {
			v.Note += fmt.Sprintf("; worst of %d faults", len(all))
		}

		var failed int64
		for _, o := range unplannedOutages(f) {
			failed += o.Failed + o.InDoubt
		}
		v.Bad = failed > 0
		if v.Bad {
			v.Note += "; " + display.Plural(failed, "operation") + " failed or are in doubt"
		}
	}

	v.Note = "time without service: " + v.Note
	return v
}

func lostWritesValue(f *stats.RunStats) page.KeyNumber {
	a := f.Run.Summary.Audit
	v := page.KeyNumber{Label: "Lost acknowledged writes"}
	if !a.LooksForLoss() {
		v.Text = "not audited"
		v.Note = a.Why
		return v
	}

	v.Text = display.Count(a.Lost)
	v.Bad = a.Lost > 0
	v.Note = fmt.Sprintf("of %s; all %s keys were read back", display.Count(a.AcknowledgedWrites), display.Count(a.WritesChecked()))
	if !readBackComplete(a) {
		v.Note = fmt.Sprintf("of %s acknowledged; only %s of %s keys written could be read back",
			display.Count(a.AcknowledgedWrites), display.Count(a.ReadBack), display.Count(a.KeysWritten))
	}
	if !a.LossChecked() {
		v.Text = "not known"
		v.Note = fmt.Sprintf("of %s acknowledged: %s", display.Count(a.AcknowledgedWrites), whyLossUnchecked(a))
	}

	if a.ReadBackFailed > 0 && a.Lost == 0 {
		v.Text = display.Count(a.ReadBackFailed) + " unreadable"
		v.Bad = true
	}
	if a.Anomalies() > a.Lost+a.ReadBackFailed {
		v.Bad = true
		v.Note += fmt.Sprintf("; INVALID: %s stale reads, %s corrupt values, %s false not-founds",
			display.Count(a.StaleReads), display.Count(a.Corrupt), display.Count(a.FalseNotFound))
	}
	return v
}

func redundancyValue(f *stats.RunStats) page.KeyNumber {
	v := page.KeyNumber{Label: "Time to full redundancy"}
	faults := disruptiveFaults(f)
	if len(faults) == 0 {
		v.Text, v.Note = redundancyWithoutFault(f)
		return v
	}

	worst := longestBy(faults, func(x result.Fault) *float64 { return x.RedundancyRestoredSec })
	if worst.RedundancyRestoredSec == nil {
		v.Text, v.Note = whyNotRestored(f), "after "+describeFault(worst)
		return v
	}

	v.Text = display.MeasuredSeconds(*worst.RedundancyRestoredSec)
	v.Note = fmt.Sprintf("from %s at %s until %s",
		describeFault(worst), formatTime(worst.AtSec), formatTime(worst.AtSec+*worst.RedundancyRestoredSec))
	if text := recoveryTriggerText(f, &worst); text != "" {
		v.Note += ", " + text
	}
	return v
}

// recoveryTriggerText states the time from a later event, such as a restart, until the redundancy lost by fault x was
// restored. It returns "" if the recovery needed no such event.
func recoveryTriggerText(f *stats.RunStats, x *result.Fault) string {
	by := f.Run.Summary.RestoringFault(x)
	if by == nil {
		return ""
	}
	return "which is " + display.MeasuredSeconds(*by.RedundancyRestoredSec) + " after " + describeFault(*by)
}

// whyNotRestored returns the text that replaces an unknown time to full redundancy. The text gives the number of
// partitions left to migrate at the last sample, or is display.NotRecorded if there were none.
func whyNotRestored(f *stats.RunStats) string {
	if n := len(f.MigrationBacklog); n > 0 && f.MigrationBacklog[n-1].Partitions > 0 {
		return "not reached: " + display.Plural(f.MigrationBacklog[n-1].Partitions, "partition") + " left"
	}
	return display.NotRecorded
}

// percentileParts formats a percentile. If it is infinite or lacks samples, why gives the reason.
func percentileParts(p result.Percentiles, name string) (text, why string) {
	switch v := p.Value(name); {
	case numeric.IsFinite(v):
		return display.Micros(v), ""
	case math.IsInf(v, 1):
		return "∞", "failed operations"
	case slices.Contains(p.TooFewSamples, name) && quantileByName[name] > 0:
		return "not enough samples", fmt.Sprintf("%s of %s needed", display.Count(p.Samples), display.Count(stats.SamplesNeeded(quantileByName[name])))
	}
	return display.NotRecorded, ""
}

// formatPercentile formats a percentile, or the reason why there is none.
func formatPercentile(p result.Percentiles, name string) string {
	text, why := percentileParts(p, name)
	if why != "" {
		text += " (" + why + ")"
	}
	return text
}

var quantileByName = map[string]float64{"p50": 0.5, "p90": 0.9, "p99": 0.99, "p99_9": 0.999}

// formatConfidenceInterval prints the 99 % confidence interval of a percentile, or nothing.
func formatConfidenceInterval(p result.Percentiles, name string) string {
	ci, ok := p.CI99[name]
	if !ok || ci[0] == nil {
		return ""
	}
	if ci[1] == nil {
		return fmt.Sprintf("(99%% interval from %s up to failed operations)", display.Micros(*ci[0]))
	}
	return fmt.Sprintf("(99%% interval %s)", display.Interval(*ci[0], *ci[1], display.Micros))
}

// Verdicts returns the run's verdicts, the most severe first. It adds the notes that old runs lack.
func Verdicts(f *stats.RunStats) []result.Verdict {
	s := f.Run.Summary
	var out []result.Verdict
	add := func(rule result.Rule, level result.Level, text string) {
		if !HasRule(s.Verdicts, rule) {
			out = append(out, result.Verdict{Rule: rule, Level: level, Text: text})
		}
	}

	if s.Interrupted && !s.Incomplete && !HasRule(s.Verdicts, result.RuleEndedEarly) {
		add(result.RuleInterrupted, result.Warn, "the run was stopped before its duration ended")
	}
	if s.Loop == "closed" {
		add(result.RuleClosedLoop, result.Info,
			fmt.Sprintf("closed loop, %s: latencies understate those of independent clients (coordinated omission)",
				display.Plural(s.Generator.InFlightMax, "client")))
	}

	out = slices.Concat(s.Verdicts, out)
	for i, v := range out {
		if v.Rule == result.RuleInterrupted && discardReason(f) != "" {
			out[i].Text = "the measurements were discarded, because they are incomplete after the failure of a host"
		}
	}
	return result.SortedBySeverity(out)
}
