package qualify

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"headroom/loadgen/device"
	"headroom/loadgen/result"
	"headroom/workloads/units"
)

const (
	// maxDoublings bounds the search. It starts at 375/s and thus ends at about 1.5M/s.
	maxDoublings = 12
	// searchPrecision is the ratio of the failing to the passing rate at which the search ends.
	searchPrecision = 1.10
	// maxReductions is how often a rate that fails over the whole duration is lowered by a tenth.
	maxReductions = 3
)

// qualify makes the final run, at the given rate or at the highest rate that meets the limits.
func (q *qualification) qualify(ctx context.Context) (*device.Report, error) {
	if q.spec.Load.Rate > 0 {
		return q.drive(ctx, q.spec.Load.Rate, q.spec.Duration, true)
	}
	rate, err := q.search(ctx)
	if err != nil {
		return nil, err
	}
	for range maxReductions {
		report, err := q.drive(ctx, rate, q.spec.Duration, true)
		if err != nil || report.Passed || ctx.Err() != nil {
			return report, err
		}
		q.recordStep(rate, report)
		rate *= 0.9
	}
	return q.drive(ctx, rate, q.spec.Duration, true)
}

// search doubles the rate until the device misses the limits, and then bisects.
func (q *qualification) search(ctx context.Context) (float64, error) {
	generatorLate := false // whether the generator fell behind in the last step
	holds := func(rate float64) (bool, error) {
		report, err := q.drive(ctx, rate, q.spec.Step, false)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return false, err
		}
		q.recordStep(rate, report)
		generatorLate = report.LateSelf
		return report.Passed, nil
	}
	lo, hi := 0.0, 0.0
	for i, rate := 0, device.ACTRate/8; hi == 0; i, rate = i+1, rate*2 {
		ok, err := holds(rate)
		switch {
		case err != nil:
			return 0, err
		case !ok && lo == 0 && generatorLate:
			return 0, fmt.Errorf("this machine is too busy to measure the device: at %v the generator falls behind its schedule; retry on an idle machine, "+
				"or give a fixed --rate", units.Rate(rate))
		case !ok && lo == 0:
			return rate, nil // even the lowest rate fails, which the final run will report
		case !ok || i == maxDoublings:
			hi = rate
		default:
			lo = rate
		}
	}
	for hi/lo > searchPrecision {
		mid := (lo + hi) / 2
		ok, err := holds(mid)
		if err != nil {
			return 0, err
		}
		if ok {
			lo = mid
		} else {
			hi = mid
		}
	}
	return float64(units.TwoDigits(lo)), nil
}

// recordStep records the outcome of one rate.
func (q *qualification) recordStep(rate float64, r *device.Report) {
	q.doc.Searched = append(q.doc.Searched, Step{rate, r.Passed, r.Why})
	word := "holds"
	if !r.Passed {
		word = "fails: " + r.Why
		if r.LateSelf {
			word += "; the generator fell behind its schedule"
		}
	}
	q.obs.Logf("%9v  %s", units.Rate(rate), word)
}

// drive runs the load once. Only a final run is written to the run folder.
func (q *qualification) drive(ctx context.Context, rate float64, length time.Duration, final bool) (*device.Report, error) {
	load := q.spec.Load
	load.Rate = rate / q.dilation
	cfg := device.Config{Device: q.dev, Load: load, Warmup: q.spec.Warmup, Duration: length, Slice: min(q.spec.Slice, length), Seed: q.spec.Seed}
	for _, l := range q.spec.Limits {
		cfg.Limits = append(cfg.Limits, device.Limit{Over: time.Duration(float64(l.Over) * q.dilation), Share: l.Share})
	}
	if !final {
		cfg.Warmup = min(q.spec.Warmup, time.Second)
	} else {
		// The folder may hold a final run at a higher rate.
		if err := q.w.Close(); err != nil {
			return nil, err
		}
		w, err := result.Create(q.spec.Dir)
		if err != nil {
			return nil, err // q.w must stay set, because abandon uses it
		}
		q.w, q.doc.Rate = w, rate
		cfg.Second = q.recordSecond
	}
	q.obs.Statusf("driving %v for %v", units.Rate(rate), length)
	return q.runLoad(ctx, cfg)
}
