package study

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/experiment"
	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/workloads/numeric"
	"headroom/workloads/units"
)

const (
	// recoveryStableSeconds is the number of consecutive seconds within the threshold that count as a recovery.
	recoveryStableSeconds = 3
	// Without an SLO, the recovery threshold is recoveryFactor times the median p99 before the overload. It is
	// at least recoveryFloorUS above that baseline, to exceed the timer's error, and at least the
	// highest p99 of any second before the overload.
	recoveryFactor  = 2.0
	recoveryFloorUS = 1000.0 // microseconds
	// relapseQuantile is the percentile that must stay within such a threshold after the recovery. It is below the p99,
	// because a few seconds cannot show how far the p99 of a healthy target varies.
	relapseQuantile = 0.95
)

// OverloadSpec configures a run at three rates: below the limit, above it, and below again.
type OverloadSpec struct {
	Rate                                            units.Rate // the target's capacity; zero means the closed-loop throughput
	OverloadShare, NormalShare                      float64    // the rates during and outside the overload, as shares of Rate
	BeforeDuration, OverloadDuration, AfterDuration time.Duration
}

// Check returns an error unless o.SLO is empty or is a single limit on the p99 of all operations.
func (s *OverloadSpec) Check(o *experiment.Spec) error {
	for _, l := range o.SLO {
		if l.Op != "" || l.Percentile != "p99" {
			return errors.New("--slo: overload checks the per-second p99 of all operations; give p99=TIME")
		}
	}
	if len(o.SLO) > 1 || o.Limits != (experiment.Limits{}) {
		return errors.New("--slo: give one limit, on the p99")
	}
	return nil
}

// RunOverloadTest overloads o's target and measures how long it takes to recover. It writes
// overload.json and the run folder to o.Dir.
func RunOverloadTest(ctx context.Context, o *experiment.Spec, v *OverloadSpec, obs experiment.Observer) (*result.Overload, error) {
	session := experiment.NewSession(o, obs)
	defer session.Close()
	doc := result.Overload{
		Study:         newStudy(o, result.OverloadFormat, "overload-"+o.Workload.Name),
		SLO:           o.SLO,
		OverloadShare: v.OverloadShare,
		NormalShare:   v.NormalShare,
		BeforeSec:     v.BeforeDuration.Seconds(),
		OverloadSec:   v.OverloadDuration.Seconds(),
		AfterSec:      v.AfterDuration.Seconds(),
		StableSec:     recoveryStableSeconds,
		Dir:           "run",
	}
	if err := result.WriteStudy(o.Dir, result.OverloadFile, &doc); err != nil {
		return nil, err
	}

	trial, err := session.NewTrial(filepath.Join(o.Dir, doc.Dir))
	if err != nil {
		return nil, err
	}
	report, runErr := runOverload(ctx, trial, v, &doc, obs)
	if err := trial.Finish(report); err != nil {
		runErr = errors.Join(runErr, err)
	}

	if report != nil {
		doc.Clients = trial.Summary.Clients
		failing, limit := measureRecovery(report, v, &doc)
		if !trial.ExpectFailureDuring(failing, report, []result.Limit{limit}) {
			doc.RecoverSec = nil
		}
		doc.Verdicts = slices.Concat(recoveryVerdicts(&doc, report.Interrupted), session.Verdicts(trial.Outcome), session.DataVerdicts())
	}

	if runErr != nil {
		session.LogRemainingData()
	}
	finishStudy(ctx, &doc.Study, runErr)
	return &doc, errors.Join(runErr, result.WriteStudy(o.Dir, result.OverloadFile, &doc))
}

// runOverload runs the load below, above and again below the limit.
func runOverload(
	ctx context.Context, t *experiment.Trial, v *OverloadSpec, doc *result.Overload, obs experiment.Observer,
) (*drive.Report, error) {
	if err := t.Open(ctx); err != nil {
		return nil, err
	}

	rate := float64(v.Rate)
	if rate == 0 {
		if err := t.Calibrate(ctx); err != nil {
			return nil, err
		}
		rate = float64(units.RoundDownRate(float64(t.ClosedLoopRate)))
	}
	doc.RateOpsPerSec = rate
	under, over := v.NormalShare*rate, v.OverloadShare*rate
	if err := t.CheckRate(units.Rate(over)); err != nil {
		return nil, err
	}

	obs.Logf("%v for %v, %v for %v, then %v again for %v",
		units.Rate(under), v.BeforeDuration, units.Rate(over), v.OverloadDuration, units.Rate(under), v.AfterDuration)
	name := fmt.Sprintf("overload: %v for %v, %v for %v, %v for %v",
		units.Rate(under), v.BeforeDuration, units.Rate(over), v.OverloadDuration, units.Rate(under), v.AfterDuration)
	t.Driver.SetProfile(pace.PiecewiseProfile(name, []pace.Piece{
		{Length: v.BeforeDuration, From: under, To: under},
		{Length: v.OverloadDuration, From: over, To: over},
		{Length: v.AfterDuration, From: under, To: under},
	}))
	t.Driver.SetPhases(t.Spec.Warmup, v.BeforeDuration+v.OverloadDuration+v.AfterDuration, nil)

	report, err := t.Measure(ctx, nil, nil)
	if err != nil {
		return nil, err
	}
	return report, t.ReadBack(ctx)
}

// measureRecovery derives the baseline, the severity of the overload and the recovery time from the per-second p99 of
// the run. It returns the period in which failure is expected, and the limit on latency outside it.
func measureRecovery(r *drive.Report, spec *OverloadSpec, doc *result.Overload) (result.Period, result.Limit) {
	overloadStart := int(spec.BeforeDuration / time.Second)
	overloadEnd := overloadStart + int(spec.OverloadDuration/time.Second)
	var p99 []float64
	for _, s := range r.Seconds {
		p99 = append(p99, s.P99US)
	}

	// An interrupted run may end in any phase.
	p99Before := p99[:min(overloadStart, len(p99))]
	p99During := p99[len(p99Before):min(overloadEnd, len(p99))]
	baseline := numeric.Median(p99Before)
	doc.BaselineP99US = numeric.FiniteOrNil(baseline)
	doc.InFlightPeak = r.InFlightPeak
	doc.OverloadP99US = numeric.FiniteOrNil(numeric.Median(p99During))

	// The target need not become faster than it was in any second before the overload.
	doc.ThresholdUS = max(recoveryFactor*baseline, baseline+recoveryFloorUS)
	for _, us := range p99Before {
		if numeric.IsFinite(us) {
			doc.ThresholdUS = max(doc.ThresholdUS, us)
		}
	}
	if !numeric.IsFinite(doc.ThresholdUS) {
		doc.ThresholdUS = 0
	}
	limit := result.Limit{Percentile: "p95", P: relapseQuantile, LatencyUS: doc.ThresholdUS}
	if len(doc.SLO) == 1 {
		limit = doc.SLO[0]
		doc.ThresholdUS = limit.LatencyUS
	}

	// The arrivals are random, so the throughput is compared with their number and not with the intended rate.
	var offered, achieved float64
	slowSeconds := 0
	for _, row := range r.Series {
		if row.TSec >= overloadStart && row.TSec < overloadEnd {
			offered += float64(row.Offered)
		}
	}
	for i, s := range r.Seconds {
		if i >= overloadStart && i < overloadEnd {
			achieved += s.Rate
			if s.P99US > doc.ThresholdUS {
				slowSeconds++ // a single slow second may be noise
			}
		}
	}

	// The target was overloaded if several seconds were slow, or if it fell more than 2 % short of the
	// arrivals.
	doc.OverloadReached = slowSeconds >= min(recoveryStableSeconds, overloadEnd-overloadStart) || achieved < 0.98*offered

	if second, ok := findRecovery(r, overloadEnd, doc.ThresholdUS); ok {
		doc.RecoverSec = new(float64(second - overloadEnd))
		return result.Period{From: overloadStart, To: second}, limit
	}
	if r.Interrupted { // the target may still have recovered
		return result.Period{From: overloadStart, To: math.MaxInt32}, limit
	}
	return result.Period{From: overloadStart, To: overloadEnd}, limit
}

// findRecovery returns the first second, from overloadEnd on, that begins recoveryStableSeconds seconds with a p99 within
// the threshold.
func findRecovery(r *drive.Report, overloadEnd int, thresholdUS float64) (second int, ok bool) {
	// A second in which no operation completed has a p99 of NaN, and so is not healthy.
	isHealthy := make([]bool, len(r.Seconds))
	for i, s := range r.Seconds {
		isHealthy[i] = s.P99US <= thresholdUS
	}

	// A second says nothing against the target if a pause of the generator covers at least half of its p99.
	for _, row := range r.Timeline {
		for i := row.TSec; i < min(row.TSec+2, len(isHealthy)); i++ { // the backlog may reach into the next second
			if 2*float64(row.Pause.Length.Microseconds()) >= r.Seconds[i].P99US {
				isHealthy[i] = true
			}
		}
	}

	for i := overloadEnd; i+recoveryStableSeconds <= len(isHealthy); i++ {
		if !slices.Contains(isHealthy[i:i+recoveryStableSeconds], false) {
			return i, true
		}
	}
	return 0, false
}

// recoveryVerdicts states the result of the test.
func recoveryVerdicts(doc *result.Overload, isInterrupted bool) []result.Verdict {
	threshold := units.FormatMicros(doc.ThresholdUS)
	var v result.Verdict
	switch {
	case isInterrupted:
		return nil
	case doc.BaselineP99US == nil:
		v = result.RuleBaseline.Verdictf(result.Fail, "operations failed, or none ended, even before the overload: choose a lower --rate")
	case *doc.BaselineP99US > doc.ThresholdUS:
		v = result.RuleBaseline.Verdictf(result.Fail, "p99 was above %s even before the overload: choose a lower --rate", threshold)
	case !doc.OverloadReached:
		v = result.RuleNoOverload.Undecidedf("%.0f %% of %v did not overload the target: give the rate that knee found",
			100*doc.OverloadShare, units.Rate(doc.RateOpsPerSec))
	case doc.RecoverSec == nil:
		v = result.RuleMetastable.Verdictf(result.Fail, "the target made no lasting recovery to a p99 of %s within %.0f s of the overload's end",
			threshold, doc.AfterSec)
	default:
		v = result.RuleRecovery.Verdictf(result.Info, "p99 was back at %s %.0f s after the overload's end", threshold, *doc.RecoverSec)
	}
	return []result.Verdict{v}
}
