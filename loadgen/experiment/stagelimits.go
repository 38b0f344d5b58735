package experiment

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"headroom/loadgen/drive"
	"headroom/loadgen/outage"
	"headroom/loadgen/result"
	"headroom/workloads/display"
)

// maxStagesListed bounds the stages that an error names.
const maxStagesListed = 12

// StageLimit is a limit on latency or errors in the stages of a run.
type StageLimit struct {
	stage   string       // the name or the number of a stage; empty for each stage
	latency result.Limit // zero for a limit on errors
	errors  Limits
}

func (l StageLimit) isOnLatency() bool { return l.latency.P > 0 }

// covers reports whether the limit applies to stage i, counted from 0.
func (l StageLimit) covers(i int, name string) bool {
	return l.stage == "" || strings.EqualFold(l.stage, name) || l.stage == strconv.Itoa(i+1)
}

// minSamples returns the fewest operations with which the limit can be shown to hold. For errors, one failure among
// them must be allowed.
func (l StageLimit) minSamples() int64 {
	if l.isOnLatency() {
		return l.latency.MinSamples()
	}
	if share := l.errors.errorShare(); share > 0 {
		return int64(math.Round(1 / share))
	}
	return 1
}

// String describes the limit without its stage.
func (l StageLimit) String() string {
	if !l.isOnLatency() {
		return fmt.Sprintf("errors <= %.4g %%", 100*l.errors.errorShare())
	}
	name := strings.TrimPrefix(l.latency.Op+"."+l.latency.Percentile, ".")
	return fmt.Sprintf("%s <= %.7g ms", name, l.latency.LatencyUS/1000)
}

// stages returns the parts of the measured phase that have their own results.
func (sp *Spec) stages() []drive.Stage { return drive.Stages(sp.Workload, sp.Profile, sp.Duration) }

// addStageLimit adds a limit for one stage. The schedule and the limits of the whole run must be set.
func (sp *Spec) addStageLimit(stage, text string) error {
	one := Spec{Workload: sp.Workload}
	if err := one.AddLimits([]string{text}); err != nil {
		return err
	}
	l := StageLimit{stage: stage, errors: one.Limits}
	if len(one.SLO) > 0 {
		l.latency = one.SLO[0]
	} else if l.errors.MaxErrorShare == nil {
		return fmt.Errorf("--slo %s:%s: a stage can have limits only on latency and errors", stage, text)
	}

	isStricter := func(whole result.Limit) bool {
		return whole.Op == l.latency.Op && whole.P == l.latency.P && whole.LatencyUS < l.latency.LatencyUS
	}
	if slices.ContainsFunc(sp.SLO, isStricter) || (!l.isOnLatency() && sp.Limits.errorShare() < l.errors.errorShare()) {
		return fmt.Errorf("--slo %s:%s would have no effect, because the run's stricter limit holds in each stage; "+
			"raise that one, and give the other stages their own", stage, text)
	}

	var names []string
	for i, s := range sp.stages() {
		if stage != "" && l.covers(i, s.Name) {
			sp.StageLimits = append(sp.StageLimits, l)
			return nil
		}
		names = append(names, strconv.Quote(s.Name))
	}
	if names == nil {
		return fmt.Errorf("--slo %s:%s: the run has no stages; they come from the workload, or from --rate 'steps …'", stage, text)
	}
	return fmt.Errorf("--slo %s:%s: there is no such stage; give its number, or a name such as %s",
		stage, text, display.List(names[:min(len(names), maxStagesListed)], "or"))
}

// stageLimitVerdicts evaluates the limits on latency and errors in each of folder.Summary.Periods. A study evaluates
// its own periods.
func (t *Trial) stageLimitVerdicts(folder *result.Run, report *drive.Report) (list []result.Verdict) {
	if !t.isWholeTest || len(folder.Summary.Periods) == 0 {
		return nil
	}
	limits := []StageLimit{{errors: t.Spec.Limits}}
	for _, l := range t.Spec.SLO {
		limits = append(limits, StageLimit{latency: l})
	}

	for _, l := range append(limits, t.Spec.StageLimits...) {
		isDefault := !l.isOnLatency() && l.errors.MaxErrorShare == nil
		var excused outage.Excused
		if t.Summary.LimitsExcludeFailover || (isDefault && t.testsFailover()) {
			excused = t.excusedSeconds(report)
		}
		counts, err := folder.CountInPeriods(l.latency, excused)
		if err != nil {
			return append(list, result.RuleData.Undecidedf("the limits were not tested in the stages: %v", err))
		}

		v := t.judgeStages(l, counts, report.Timeline)
		isMissed := v.Level == result.Fail && !v.Undecided
		isUnfinished := v.Level != result.Fail && t.Summary.Interrupted
		if isMissed || !(isDefault || isUnfinished) {
			list = append(list, v)
		}
	}
	return list
}

// judgeStages returns the verdict on a limit, given the counts of each stage that the run has reached. It describes the
// first stage that missed the limit, or else the first that is undecided.
func (t *Trial) judgeStages(l StageLimit, counts []result.PeriodCounts, timeline []result.TimelineRow) result.Verdict {
	stages := t.Spec.stages()
	var failures []result.Verdict
	var samples int64
	for i, c := range counts {
		s := stages[i]
		if !l.covers(i, s.Name) {
			continue
		}
		samples += c.Samples

		// Too few operations cannot show that the limit held, but may have more slow ones than enough operations allow.
		isTooFew := c.Samples < l.minSamples()
		allowed := l.latency.AllowedOverLimit(max(c.Samples, l.minSamples()))
		problem := fmt.Sprintf("%d of %d operations were slower, %d allowed", c.OverLimit, c.Samples, allowed)
		isMissed := c.OverLimit > allowed
		if !l.isOnLatency() {
			problem = fmt.Sprintf("%d of %d operations failed or are in doubt", c.Unsuccessful, c.Samples)
			isMissed = len(l.errors.ErrorVerdicts(&result.Summary{Operations: c.Operations})) > 0 && (!isTooFew || c.Unsuccessful > 1)
		}

		// The limit of the whole run needs no proof from a part of a ramp, a pause, or a stage without its operation.
		needsProof := l.stage != "" || (!s.IsMinor && s.Issues(l.latency.Op))
		p := t.Summary.Periods[i]
		seconds := result.Period{From: p.FromSec, To: p.ToSec}
		switch {
		case isMissed && l.isOnLatency() && pausesExplain(l.latency, c.OverLimit-allowed, c.Samples, seconds, timeline):
			failures = append(failures, result.RuleSLO.Undecidedf(
				"%v was exceeded in %q, but pauses of the generator can explain that: %s", l, s.Name, problem))
		case isMissed:
			failures = append(failures, result.RuleSLO.Verdictf(result.Fail, "%v missed in %q: %s", l, s.Name, problem))
		case isTooFew && needsProof:
			failures = append(failures, result.RuleSLO.Undecidedf(
				"%v not tested in %q, whose whole seconds have %d of the %d operations that it takes; lengthen the stage, or give limits as STAGE:LIMIT",
				l, s.Name, c.Samples, l.minSamples()))
		}
	}

	scope := "each stage"
	if l.stage != "" {
		scope = strconv.Quote(l.stage)
	}
	v := result.RuleSLO.Verdictf(result.Info, "%v held in %s, over %d operations", l, scope, samples)
	if _, first := result.Conclude(failures); first != nil {
		v = *first
	} else if samples < l.minSamples() {
		v = result.RuleSLO.Undecidedf("%v not tested in %s, which takes %d operations", l, scope, l.minSamples())
	}
	if len(failures) > 1 {
		v.Text += fmt.Sprintf("; %s did not pass", display.Plural(len(failures)-1, "other stage"))
	}
	v.Text += t.Summary.LimitScope()
	return v.Named(fmt.Sprintf("%v in %s", l, cmp.Or(l.stage, scope)))
}
