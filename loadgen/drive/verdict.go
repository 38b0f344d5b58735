package drive

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/result"
	"headroom/loadgen/summary"
	"headroom/loadgen/target"
	"headroom/workloads/display"
	"headroom/workloads/units"
)

// Thresholds of the verdicts.
const (
	maxLagShare           = 0.10   // the p99 of scheduling lag, as a share of the response p99, from which it is reported
	minAchievedShare      = 0.99   // the lowest achieved rate, as a share of the offered rate
	maxCPUShare           = 0.80   // the highest CPU usage of the generator, as a share of GOMAXPROCS
	maxStealPct           = 1.0    // the highest CPU steal time, in percent
	lagFloorUS            = 100.0  // scheduling lag up to this many us is not reported: sending earlier requests takes that long
	maxBacklogShare       = 0.10   // the highest p99 of a worker's scheduling lag, as a share of the duration
	minTimedSec           = 0.2    // a shorter run says nothing about the generator's CPU time and pauses
	maxNullTargetLagUS    = 1000.0 // the highest p99 of lag against a null target, in us; ten times as much fails the run
	maxLittlesLawResidual = 0.05   // the highest deviation from Little's law
	maxErrorsListed       = 3      // the number of error texts in a verdict
)

// MinSendRateRatio is the minimum ratio of the generator's maximum rate, measured against a null target, to the offered rate.
// Below this ratio, the generator may have limited the results.
const MinSendRateRatio = 1.5

// FillLoadSettings fills the part of s that is known before a Run: the load and the generator's settings.
func (d *Driver) FillLoadSettings(s *result.Summary) {
	s.Format = result.Format
	s.Workload = result.Workload{Name: d.cfg.Workload.Name, SHA256: d.cfg.Workload.SHA256()}
	s.Loop = "open"
	s.Schedule = d.describeLoad()
	if !d.cfg.isOpenLoop() {
		s.Loop = "closed"
	}
	s.Audit.Enabled, s.Audit.Why = d.audit.enabled, d.audit.disabledReason
	g := &s.Generator
	g.Lanes, g.Seed = d.cfg.Lanes, d.streamSeed
	g.Arrivals = string(d.cfg.Arrivals)
	g.BusyWait = d.cfg.Spins()
	g.InFlightMax = d.cfg.MaxInFlight
	g.WarmupSec = d.cfg.Warmup.Seconds()
	g.Burst = d.cfg.BurstSize
	g.LoadedRecs = d.cfg.Workload.LoadTotal()
	g.DeadlineMS, g.ThinkMS = toMillis(d.cfg.Deadline), toMillis(d.cfg.ThinkTime)
}

// Summarize is like FillLoadSettings, but also adds the observations of the driver to s, and their meters to r. It
// summarizes the operations, so that s is of use without a run folder. summary.Finish computes all figures.
func (d *Driver) Summarize(r *Report, s *result.Summary) {
	d.FillLoadSettings(s)
	s.MeasuredFrom = r.MeasuredFromWall
	s.DurationSec = r.Duration.Seconds()
	s.Interrupted = r.Interrupted
	s.Operations, s.All = r.Operations, r.All
	s.Stages = r.Stages
	s.Audit = d.Audit()
	s.Audit.Linear = d.checkLinearizability(r)
	s.SLO = r.EvaluateLimits(d.cfg.SLO)

	s.Delivered = d.compareDelivered(r.lanes)
	if replay := d.cfg.Replay; replay != nil { // the workload only summarizes the trace
		s.Delivered = nil
		s.Replay = replay.Describe()
		if _, null := d.cfg.Target.(target.Null); !null {
			s.Replay.HitRatio = result.ReadHitRatio(r.Operations)
		}
	}

	g := &s.Generator
	g.BusyWait, g.CoresAwake = r.usedSpinner, r.CoresAwake
	g.InFlightPeak, g.TimesHeldBack, g.Shed = r.InFlightPeak, r.TimesHeldBack, r.Shed
	g.Health = &r.Health

	for i, x := range s.Delivered {
		r.Meters = append(r.Meters, x.Meters(i)...)
	}
	r.Meters = append(r.Meters, r.Health.Meters()...)
	d.meterAuditCost(r)

	raw := summary.Raw{Run: &result.Run{Summary: *s, Series: r.Series}, Totals: r.totals, Timeline: r.Timeline, LaneLags: r.LaneLagHistograms()}
	raw.Summarize()
	*s = raw.Run.Summary
}

// EvaluateLimits evaluates each limit with its counts in r.SLO.
func (r *Report) EvaluateLimits(limits []result.Limit) (list []result.LimitTest) {
	for i, limit := range limits {
		list = append(list, r.EvaluateLimit(limit, r.SLO[i]))
	}
	return list
}

// MetWithoutLag reports whether a latency limit would have been met without the generator's own delay.
func (r *Report) MetWithoutLag(limit result.Limit, n SLOCount) bool {
	return n.ByService <= limit.AllowedOverLimit(n.Samples)
}

// EvaluateLimit evaluates a latency limit by the share of operations that exceeded it.
func (r *Report) EvaluateLimit(limit result.Limit, n SLOCount) result.LimitTest {
	t := result.LimitTest{Limit: limit, Samples: n.Samples, OverLimit: n.Beyond, Outcome: result.SLOMet,
		StalledShare: min(n.StalledShare, 1)}

	missed := n.Beyond > limit.AllowedOverLimit(n.Samples)
	switch {
	case missed && r.MetWithoutLag(limit, n):
		// The target is not at fault. But the latency without the generator's delay is an estimate, which cannot justify
		// a pass.
		t.Outcome = result.Undecided
	case missed:
		t.Outcome = result.SLOMissed
	case n.Samples < limit.MinSamples(), t.HidesStalls():
		// A pass needs a test that could have failed. A small sample may miss the tail, and a closed loop sends almost
		// nothing during a stall.
		t.Outcome = result.Undecided
	}
	return t
}

// describeLoad describes the offered load for the summary.
func (d *Driver) describeLoad() string {
	switch {
	case d.cfg.Replay != nil:
		return fmt.Sprintf("replay of %s at a mean of %v", d.cfg.Replay.Trace.Info.File, d.cfg.Replay.Rate())
	case d.cfg.Trace != nil:
		return fmt.Sprintf("trace of %d arrivals", len(d.cfg.Trace))
	case d.cfg.Profile != nil:
		return fmt.Sprintf("%s, %s arrivals", d.cfg.Profile, d.cfg.Arrivals)
	case d.cfg.ThinkTime > 0:
		return fmt.Sprintf("closed: %d clients, each resting %v", d.cfg.ClosedLoopClients, d.cfg.ThinkTime)
	}
	return fmt.Sprintf("closed: %d clients", d.cfg.ClosedLoopClients)
}

func toMillis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// Verdicts evaluates a finished summary against the rules in package result. errors counts the
// driver's errors by text.
func Verdicts(s *result.Summary, errors map[string]int64) []result.Verdict {
	v := &verdictBuilder{summary: s, verdicts: []result.Verdict{}}
	v.checkEmptyRun()
	v.checkRejectedOperations(errors)
	v.checkAudit()
	v.checkDelivered()
	v.checkReplay()
	v.checkSLO()
	v.checkGenerator(max(1, s.Generator.GOMAXPROCS))
	v.checkHealth()
	v.checkMeasurement()

	if s.Loop == "closed" {
		v.add(result.RuleClosedLoop, result.Warn,
			"each of the %d clients waits for a response before its next request, so latency is understated (coordinated omission)",
			s.Generator.InFlightMax)
	}

	v.checkTargetAlive()
	v.checkFailures(errors)
	v.checkSampleSizes()
	v.checkSteadyState()

	if n := s.Generator.LocalNodes; n > 0 {
		v.add(result.RuleInterference, result.Warn,
			"the generator shares this host with %s: separate machines would perform at least as well", display.Plural(n, "node"))
	} else if s.Generator.SharedHost {
		v.add(result.RuleInterference, result.Warn,
			"the generator shares this host with the target: separate machines would perform at least as well")
	}
	if s.Generator.StealPct > maxStealPct {
		v.add(result.RuleInterference, result.Warn, "the hypervisor stole %.1f %% of the CPU", s.Generator.StealPct)
	}
	return v.verdicts
}

// AuditVerdicts returns the verdicts on an audit.
func AuditVerdicts(a result.Audit) []result.Verdict {
	v := &verdictBuilder{summary: &result.Summary{Audit: a}}
	v.checkAudit()
	return v.verdicts
}

// verdictBuilder collects the verdicts on one summary.
type verdictBuilder struct {
	summary  *result.Summary
	verdicts []result.Verdict
}

// add adds a verdict. A failure of the generator says nothing about the target, so it is marked as undecided.
func (v *verdictBuilder) add(rule result.Rule, level result.Level, format string, args ...any) {
	verdict := rule.Verdictf(level, format, args...)
	verdict.Undecided = level == result.Fail && rule == result.RuleGeneratorLimited
	v.verdicts = append(v.verdicts, verdict)
}

// checkSLO reports whether each latency limit was met.
func (v *verdictBuilder) checkSLO() {
	for _, t := range v.summary.SLO {
		name := t.Limit.Percentile
		if t.Limit.Op != "" {
			name = t.Limit.Op + "." + name
		}

		level, outcome := result.Info, "held"
		switch t.Outcome {
		case result.SLOMissed:
			level, outcome = result.Fail, "missed"
		case result.Undecided:
			level, outcome = result.Fail, v.explainUndecided(t)
		}
		v.add(result.RuleSLO, level, "%s <= %.7g ms %s: %d of %d operations were slower, %d allowed%s",
			name, t.Limit.LatencyUS/1000, outcome, t.OverLimit, t.Samples, t.Limit.AllowedOverLimit(t.Samples), v.summary.LimitScope())
		added := &v.verdicts[len(v.verdicts)-1]
		added.Undecided = t.Outcome == result.Undecided
		added.Check = fmt.Sprintf("%s <= %.7g ms", name, t.Limit.LatencyUS/1000)
	}
}

// explainUndecided says why a limit is undecided. It omits that word, which reports print before the verdict.
func (v *verdictBuilder) explainUndecided(t result.LimitTest) string {
	switch {
	case t.OverLimit > t.Limit.AllowedOverLimit(t.Samples):
		return "was exceeded, but the generator's scheduling lag can explain that"
	case t.HidesStalls():
		return fmt.Sprintf("not confirmed, because the target stalled for %.2g %% of the time, which a closed loop hides (use --rate)",
			min(100*t.StalledShare, 99))
	case v.summary.Interrupted:
		return "not tested over the whole duration"
	case t.Samples > 0:
		return fmt.Sprintf("not tested, which takes %d operations", t.Limit.MinSamples())
	}
	return "not tested"
}

// checkSteadyState reports which part of the run was steady. Faults and rate schedules make a run
// unsteady on purpose.
func (v *verdictBuilder) checkSteadyState() {
	s := &v.summary.Steady
	onPurpose := len(v.summary.Faults) > 0 || s.Reason == result.ReasonRateScheduled
	switch {
	case s.Rule == "":
		v.add(result.RuleSteadyState, result.Info, "the first %g s were warm-up; no steady-state test was made",
			v.summary.Generator.WarmupSec)
	case s.Reached && s.FromSec > 0:
		v.add(result.RuleSteadyState, result.Warn, "steady from %.0f s to %.0f s only; use the results of that period",
			s.FromSec, s.ToSec)
	case s.Reached:
		v.add(result.RuleSteadyState, result.Info, "steady from %.0f s to %.0f s, after %g s of warm-up",
			s.FromSec, s.ToSec, v.summary.Generator.WarmupSec)
	case onPurpose:
		v.add(result.RuleSteadyState, result.Info, "steady state was not tested: %s", s.Reason)
	default:
		v.add(result.RuleSteadyState, result.Warn, "the run reached no steady state: %s", s.Reason)
	}
}

// checkMeasurement reports conditions that make the generator's own measurements unreliable.
func (v *verdictBuilder) checkMeasurement() {
	g := &v.summary.Generator
	undisturbed := len(v.summary.Faults) == 0 && !v.summary.Interrupted && !v.hasManyFailures()
	if residual := g.LittlesLawResidual; residual != nil && undisturbed && math.Abs(*residual) > maxLittlesLawResidual {
		v.add(result.RuleInFlightMismatch, result.Warn,
			"in flight %.1f on average, %+.0f %% from rate times service time: the two disagree, one is measured wrongly "+
				"or the sampling was starved", g.InFlightMean, *residual*100)
	}

	if g.WallClockJumpMS > 0 {
		v.add(result.RuleClock, result.Warn,
			"the wall clock was set by %.0f ms during the run: latencies and t_s are on the monotonic clock and unharmed, "+
				"absolute times are not", g.WallClockJumpMS)
	}

	if ratio := g.MaxSendRateRatio; ratio != nil && *ratio < MinSendRateRatio && v.summary.Target != "null" {
		v.add(result.RuleGeneratorLimited, result.Warn,
			"this generator sends %.0f operations/s to a null target, %.2f times what was offered; "+
				"want %.1f: lower the rate or shard the load (--shard)", g.MaxSendOpsPerSec, *ratio, MinSendRateRatio)
	}
}

// hasManyFailures reports whether more than 1 % of the operations failed. The number in flight at the
// end of the measured phase then differs from that at its start, so Little's law does not apply.
func (v *verdictBuilder) hasManyFailures() bool {
	a := &v.summary.All
	return 100*(a.Failed+a.InDoubt) > a.Count
}

// generatorLimitedLevel returns the severity of the verdict that the generator could not offer the full load. It is
// only a warning if the generator shares its host with the nodes, because they compete for the same CPU.
func (v *verdictBuilder) generatorLimitedLevel() result.Level {
	if v.summary.Generator.LocalNodes > 0 {
		return result.Warn
	}
	return result.Fail
}

func (v *verdictBuilder) checkAudit() {
	a := v.summary.Audit
	if !a.Enabled {
		if a.Lost > 0 {
			v.add(result.RuleAudit, result.Fail, "INVALID: %d of %d witness keys were lost", a.Lost, a.WitnessesChecked)
		}
		v.add(result.RuleAudit, result.Info, "no audit: %s", a.Why)
		return
	}

	// The audit has one main verdict. Its suffix qualifies it with the coverage and the cost.
	suffix := ""
	if a.ReadBack+a.WitnessesChecked+a.ReadBackFailed == 0 {
		suffix = "; there was no final read-back, so lost writes were not looked for"
	} else if a.ReadBack < a.KeysWritten {
		suffix = fmt.Sprintf(" (%d of %d written keys were read back)", a.ReadBack, a.KeysWritten)
	}

	v.checkLinearizable(a.Linear)
	if a.Evicted+a.EvictedReads > 0 {
		v.add(result.RuleEvicted, result.Warn,
			"the target evicted records to make room: %d of those written were gone at the final read-back, and %d reads found none. "+
				"A cache does so; none of them counts as lost. For figures without misses give it more memory, or load fewer records",
			a.Evicted, a.EvictedReads)
	}
	if a.EvictedWhy != "" {
		v.add(result.RuleEvicted, result.Warn,
			"records are missing, and it is unknown whether the target evicted or lost them: its eviction count could not be read (%s)",
			a.EvictedWhy)
	}

	if a.CostCPUPct > 0 {
		suffix += fmt.Sprintf("; auditing took %.0f ns a read and %.0f ns a write, %.2g %% of a core",
			a.CostReadNS, a.CostWriteNS, a.CostCPUPct)
	}
	if a.NotChecked != "" {
		defer v.add(result.RuleNotAudited, result.Info, "not checked: %s", a.NotChecked) // follows the main verdict
	}

	// Replicas may lag, so their stale reads are not anomalies.
	fromPrimary := ""
	if a.StaleReplicaReads > 0 {
		fromPrimary = " from a primary"
		v.add(result.RuleAudit, result.Warn, "%d reads from replicas were stale or found no record, up to %.0f ms after a write was acknowledged",
			a.StaleReplicaReads, a.StaleAgeMaxMS)
	}

	// A clean verdict claims only the properties that were checked.
	if a.Anomalies() == 0 {
		lost := fmt.Sprintf(", none lost of %d checked", a.WritesChecked())
		if !a.LossChecked() {
			lost = ""
		}
		if a.EvictedWhy == "" {
			suffix = ", no false not-found" + suffix
		}
		v.add(result.RuleAudit, result.Info, "%d acknowledged writes%s; no stale read%s, no corrupt value%s",
			a.AcknowledgedWrites, lost, fromPrimary, suffix)
		return
	}

	// An unreadable record fails the run, but is not proven lost, so it has a verdict of its own.
	if a.ReadBackFailed > 0 {
		v.verdicts = append(v.verdicts, a.UnreadableVerdict())
	}
	if a.Anomalies() == a.ReadBackFailed {
		return
	}

	if a.LostIncrements > 0 {
		suffix = fmt.Sprintf("; %d of the lost writes were increments of counters", a.LostIncrements) + suffix
	}
	v.add(result.RuleAudit, result.Fail,
		"INVALID: of %d acknowledged writes %d were lost; %d stale reads, %d corrupt values, %d false not-founds%s",
		a.AcknowledgedWrites, a.Lost, a.StaleReads, a.Corrupt, a.FalseNotFound, suffix)
}

// checkLinearizable reports whether the sampled histories are linearizable. A violation fails the
// run only if the target promises linearizability.
func (v *verdictBuilder) checkLinearizable(l *result.LinearizabilityCheck) {
	switch {
	case l == nil || l.Windows == 0:
	case l.Violations > 0 && l.Promised:
		v.add(result.RuleLinearizable, result.Fail, "INVALID: %d of %d sampled key histories are not linearizable; %s",
			l.Violations, l.Windows, l.First)
	case l.Violations > 0:
		v.add(result.RuleLinearizable, result.Warn,
			"%d of %d sampled key histories are not linearizable, which this target does not promise; %s",
			l.Violations, l.Windows, l.First)
	default:
		undecided := ""
		if l.Undecided > 0 {
			undecided = fmt.Sprintf(", except %d that could not be checked in time", l.Undecided)
		}
		v.add(result.RuleLinearizable, result.Info, "%d operations on %d sampled keys are linearizable (%d histories%s)",
			l.Operations, l.Keys, l.Windows, undecided)
	}
}

// checkLag reports scheduling lag. It makes the run invalid only if the generator fell behind its schedule.
func (v *verdictBuilder) checkLag() {
	s := v.summary
	lag := &s.All.SchedulingLag
	if s.Loop == "closed" || lag.P99 == nil {
		return // no operation was sent on a schedule
	}

	// One starved lane can vanish in the percentile of all lanes, although its share of the load was late.
	worst := cmp.Or(s.Generator.WorstLaneLagP99US, lag.P99)
	maxLagUS := maxBacklogShare * 1e6 * max(s.DurationSec, minTimedSec)
	fellBehind := *worst > maxLagUS
	isNullTarget := s.Target == "null"
	responseP99 := s.All.Response.P99
	inflatesLatency := responseP99 != nil && *lag.P99 > max(lagFloorUS, *responseP99*maxLagShare)

	switch {
	case fellBehind:
		v.add(result.RuleGeneratorLimited, v.generatorLimitedLevel(),
			"the load was not offered: a worker of the generator fell %s behind its schedule", units.FormatMicros(*worst))
	case isNullTarget && *lag.P99 > maxNullTargetLagUS:
		// A null target responds at once, so its latency is nearly all lag, and only an absolute limit has a meaning.
		level := result.Warn
		if *lag.P99 > 10*maxNullTargetLagUS {
			level = result.Fail
		}
		v.add(result.RuleGeneratorLimited, level, "scheduling lag has a p99 of %s against a null target", units.FormatMicros(*lag.P99))
	case !isNullTarget && inflatesLatency:
		v.add(result.RuleGeneratorLimited, result.Info,
			"the latencies are upper bounds: they include the generator's scheduling lag, whose p99 is %s", units.FormatMicros(*lag.P99))
	}
}

// checkGenerator reports whether the generator, which may use procs cores, was the bottleneck.
func (v *verdictBuilder) checkGenerator(procs int) {
	v.checkLag()

	g := &v.summary.Generator
	isNull := v.summary.Target == "null"
	isBusy := g.CPUPct > 100*maxCPUShare*float64(procs)
	if isBusy && !isNull && v.summary.DurationSec >= minTimedSec {
		v.add(result.RuleGeneratorLimited, result.Warn,
			"the generator used %.0f %% of a core, of %d it may use, so the target may be faster", g.CPUPct, procs)
	}

	// Only an open loop has a schedule to fall behind.
	if v.summary.Loop != "open" {
		return
	}

	offered, achieved := v.summary.OfferedOpsPerSec, v.summary.AchievedOpsPerSec
	fellBehind := achieved < minAchievedShare*offered
	if fellBehind && isNull {
		v.add(result.RuleGeneratorLimited, result.Fail, "sent %.0f of %.0f operations/s to a null target", achieved, offered)
	} else if fellBehind {
		v.add(result.RuleGoodput, result.Warn, "achieved %.0f of %.0f offered operations/s (%.1f %%)",
			achieved, offered, 100*achieved/offered)
	}

	// Arrivals that were shed are the generator's fault only if the target never held any back.
	if g.TimesHeldBack > 0 {
		v.add(result.RuleInFlight, result.Info, "the limit of %d operations in flight delayed arrivals %d times; "+
			"their response times include the wait", g.InFlightMax, g.TimesHeldBack)
	} else if g.Shed > 0 {
		v.add(result.RuleGeneratorLimited, v.generatorLimitedLevel(),
			"%d arrivals were never sent, because the workers did not get enough CPU time", g.Shed)
	}
}

// formatPercentiles joins the names of percentiles for display, with p99.9 for p99_9.
func formatPercentiles(names []string) string {
	return strings.ReplaceAll(strings.Join(names, ", "), "_", ".")
}

func (v *verdictBuilder) checkFailures(errors map[string]int64) {
	var failed, doubt int64
	for _, op := range v.summary.Operations {
		failed += op.Failed
		doubt += op.InDoubt
	}
	if failed+doubt == 0 {
		return
	}

	causes := map[string]int64{}
	maps.Copy(causes, errors)
	if n := v.summary.Generator.Shed; n > 0 {
		causes["never sent"] = n
	}
	v.add(result.RuleGoodput, result.Warn,
		"%d operations failed and %d are in doubt; they count as infinitely slow (whole run: %s)", failed, doubt, ListErrors(causes))
}

// ListErrors lists the most frequent errors with their counts. Equally frequent ones are in alphabetical order.
func ListErrors(errors map[string]int64) string {
	texts := slices.SortedFunc(maps.Keys(errors), func(a, b string) int {
		return cmp.Or(cmp.Compare(errors[b], errors[a]), cmp.Compare(a, b))
	})
	for i, text := range texts {
		texts[i] = fmt.Sprintf("%d x %s", errors[text], text)
	}
	return strings.Join(texts[:min(len(texts), maxErrorsListed)], "; ")
}

// checkRejectedOperations reports each kind of operation that never succeeded while others did. A rare kind is not
// reported if the failure rate of the others explains its failures.
func (v *verdictBuilder) checkRejectedOperations(errors map[string]int64) {
	// A kind is reported if, at the others' failure rate, the probability that all its operations fail is below
	// maxChance.
	const maxChance = 0.001
	var ok, count int64 // totals of the kinds of operation that succeeded at least once
	for _, op := range v.summary.Operations {
		if op.OK > 0 {
			ok += op.OK
			count += op.Count
		}
	}
	if ok == 0 {
		return
	}

	failureRate := 1 - float64(ok)/float64(count)
	for _, name := range v.operationNames() {
		op := v.summary.Operations[name]
		if op.OK == 0 && math.Pow(failureRate, float64(op.Count)) < maxChance {
			v.add(result.RuleRejected, result.Fail, "%s: none of %d operations succeeded (%s)", name, op.Count, ListErrors(errors))
		}
	}
}

// checkEmptyRun reports a run in which no operation was measured, or none succeeded.
func (v *verdictBuilder) checkEmptyRun() {
	switch all := &v.summary.All; {
	case all.Count == 0 && v.summary.Interrupted: // the interruption has its own verdict
	case all.Count == 0:
		v.add(result.RuleEmpty, result.Fail, "no operation was due in the measured phase of %.1f s", v.summary.DurationSec)
	case all.OK == 0 && v.summary.NoSuccessFromSec == nil:
		v.add(result.RuleEmpty, result.Fail, "none of %d operations succeeded", all.Count)
	}
}

// checkTargetAlive reports that the target stopped responding. With injected faults the measurements are
// still valid, so it is then only a warning, and outage.FailoverVerdicts fails the run.
func (v *verdictBuilder) checkTargetAlive() {
	a := &v.summary.Audit
	level := result.Fail
	if len(v.summary.Faults) > 0 {
		level = result.Warn
	}
	switch from := v.summary.NoSuccessFromSec; {
	case from != nil:
		v.add(result.RuleTarget, level,
			"nothing succeeded from second %.0f to the end: the target stopped, was unreachable or rejected every operation", *from)
	case a.Enabled && a.ReadBack == 0 && a.ReadBackFailed > 0:
		v.add(result.RuleTarget, level,
			"no record could be read back after the measured phase: the target stopped or was unreachable")
	}
}

func (v *verdictBuilder) checkSampleSizes() {
	for _, name := range v.operationNames() {
		p := v.summary.Operations[name].Response
		if len(p.TooFewSamples) > 0 {
			v.add(result.RuleSampleSize, result.Info, "%s: %d samples are too few for %s",
				name, p.Samples, formatPercentiles(p.TooFewSamples))
		}
		if len(p.Wide) > 0 {
			v.add(result.RuleSampleSize, result.Info, "%s: with %d samples, %s has a wide confidence interval",
				name, p.Samples, formatPercentiles(p.Wide))
		}
	}
}

func (v *verdictBuilder) operationNames() []string {
	return slices.Sorted(maps.Keys(v.summary.Operations))
}
