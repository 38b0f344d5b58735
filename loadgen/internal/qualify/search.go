package qualify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"headroom/loadgen/devicefile"
	"headroom/loadgen/internal/device"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/workloads/units"
)

// A search tries only rates from a fixed geometric series, and a rung is an index into that series. The rates are 9 %
// apart, from 1/8 to 512 times ACT's unit of load. If devices were tried at different rates, a slower one could get the
// higher rating by chance.
const (
	lowestRate       = device.ACTRate / 8
	rungsPerDoubling = 8
	highestRung      = 12 * rungsPerDoubling
)

func rateAt(rung int) float64 {
	return max(float64(units.RoundDownRate(lowestRate*math.Exp2(float64(rung)/rungsPerDoubling))), lowestRate)
}

// runKind distinguishes the two lengths of run that a search makes.
type runKind int

const (
	shortRun runKind = iota // lasts Spec.StepDuration, and only steers the search
	finalRun                // lasts Spec.Duration, and is written to the run folders
)

// errSearchEnded ends a search whose latest run is its result: a device is broken, or the final run was interrupted.
var errSearchEnded = errors.New("the search has ended")

// searchAndRunFinal makes the final run, at the given rate or at the highest rate that all devices pass together.
func (q *qualification) searchAndRunFinal(ctx context.Context) error {
	if q.spec.Load.Rate > 0 {
		return q.runOnce(ctx, q.spec.Load.Rate, finalRun)
	}
	rung, err := q.searchSteps(ctx)
	if err == nil {
		err = q.confirm(ctx, rung)
	}
	if errors.Is(err, errSearchEnded) {
		return nil
	}
	return err
}

// searchSteps returns the highest rung (see lowestRate) that passes a short run of length Spec.StepDuration. If even the lowest
// rung fails, it returns that rung, so that the final run reports the failure.
func (q *qualification) searchSteps(ctx context.Context) (int, error) {
	for rung := 0; rung <= highestRung; rung += rungsPerDoubling {
		outcome, err := q.tryRung(ctx, rung, shortRun)
		switch {
		case err != nil:
			return 0, err
		case outcome == devicefile.Inconclusive && rung == 0:
			return 0, fmt.Errorf("this machine is too busy to measure the device: at %v the generator falls behind its schedule; "+
				"retry on an idle machine, or give a fixed --rate", units.Rate(rateAt(0)))
		case outcome != devicefile.Passed:
			return q.bisect(ctx, max(rung-rungsPerDoubling, 0), rung, shortRun)
		}
	}
	return highestRung, nil
}

// confirm makes full-length runs, from the given rung downwards. Its last run is at the highest rung that passes, or at
// the lowest rung if none does.
func (q *qualification) confirm(ctx context.Context, rung int) error {
	// Full-length runs are expensive, so the stride doubles after each one that does not pass.
	failed := rung + 1
	for stride := 1; ; stride *= 2 {
		outcome, err := q.tryRung(ctx, rung, finalRun)
		if err != nil {
			return err
		}
		if outcome == devicefile.Passed {
			break
		}
		if rung == 0 {
			return nil
		}
		failed = rung
		rung = max(rung-stride, 0)
	}

	// The last stride may have skipped rungs that pass.
	rung, err := q.bisect(ctx, rung, failed, finalRun)
	if err != nil || q.devices[0].Rate == rateAt(rung) {
		return err
	}
	return q.runOnce(ctx, rateAt(rung), finalRun) // run it again: a later, failed run has overwritten the run folders
}

// bisect returns the highest rung that passes, given one that passed and a higher one that did not.
func (q *qualification) bisect(ctx context.Context, passed, failed int, kind runKind) (int, error) {
	for failed-passed > 1 {
		rung := (passed + failed) / 2
		outcome, err := q.tryRung(ctx, rung, kind)
		switch {
		case err != nil:
			return 0, err
		case outcome == devicefile.Passed:
			passed = rung
		default:
			failed = rung
		}
	}
	return passed, nil
}

// tryRung runs the rate of one rung. It records the run as a step of the search, unless it is a final run that passed.
func (q *qualification) tryRung(ctx context.Context, rung int, kind runKind) (devicefile.Outcome, error) {
	rate := rateAt(rung)
	err := q.runOnce(ctx, rate, kind)
	if err == nil && kind == finalRun && ctx.Err() != nil {
		err = errSearchEnded
	}
	if err = cmp.Or(err, ctx.Err()); err != nil {
		return devicefile.Inconclusive, err
	}

	var all Document
	q.applyVerdictOfSet(&all)
	if all.Outcome == devicefile.Passed && kind == finalRun {
		return devicefile.Passed, nil
	}

	q.doc.SearchSteps = append(q.doc.SearchSteps,
		devicefile.SearchStep{Rate: rate, Outcome: all.Outcome, Reason: all.Reason})
	for _, m := range q.devices {
		m.SearchSteps = q.doc.SearchSteps
	}
	q.saveProgress()

	if all.Outcome == devicefile.Passed {
		q.observer.Logf("%9v  passed", units.Rate(rate))
	} else {
		q.observer.Logf("%9v  %s: %s", units.Rate(rate), all.Outcome, all.Reason)
	}

	if slices.ContainsFunc(q.devices, func(m *testedDevice) bool { return m.broken }) {
		return devicefile.Failed, errSearchEnded
	}
	return all.Outcome, nil
}

// runOnce applies the load to all devices concurrently.
func (q *qualification) runOnce(ctx context.Context, rate float64, kind runKind) error {
	length := q.spec.StepDuration
	for _, m := range q.devices {
		m.setRate(rate)
	}
	if kind == finalRun {
		length = q.spec.Duration
		for _, m := range q.devices {
			if err := m.beginFinalRun(); err != nil {
				return err
			}
		}
		q.saveProgress()
	}

	q.observer.Statusf("driving %v for %v", units.Rate(rate), length)
	return q.forEachConcurrently(func(m *testedDevice) error { return m.run(ctx, q.runLoad, length, kind) })
}

// beginFinalRun recreates the run folder, because it may hold an earlier final run at another rate.
func (t *testedDevice) beginFinalRun() error {
	err := t.writer.Close()
	t.writer = nil
	if err != nil {
		return err
	}
	if t.writer, err = result.Create(t.dir); err != nil {
		return err
	}

	t.MeasuredSec = 0
	t.Slices = []devicefile.Slice{}
	t.WorstSlice = -1
	t.failure = nil
	t.health = result.Health{}
	t.writer.WriteEnvironment(new(testbed.DescribeMachine()))
	t.writer.Checkpoint(t.newSummary())
	return nil
}

// run applies the load to the device at t.Rate.
func (t *testedDevice) run(ctx context.Context, runLoad loadRunner, length time.Duration, kind runKind) error {
	machine := watchMachine()
	defer machine.Close()

	dilated := func(d time.Duration) time.Duration { return time.Duration(float64(d) * t.dilation) }
	counted := t.drive.Count(t.loadDev)
	cfg := device.Config{
		Device:           counted,
		SyncedWrites:     t.loadDev != t.dev, // the two differ only after OpenLikeACT
		Load:             t.load(),
		Warmup:           min(t.spec.Warmup, time.Second),
		Duration:         length,
		SliceDuration:    min(t.spec.SliceDuration, length),
		MaxLag:           t.spec.MaxLag,
		SyncPeriod:       dilated(time.Second),
		Seed:             t.seed(),
		MachinePauseTime: machine.takePauseTime,
	}
	cfg.Load.Rate = t.Rate / t.dilation
	for _, l := range t.spec.Limits {
		cfg.Limits = append(cfg.Limits, device.Limit{Threshold: dilated(l.Threshold), MaxShare: l.MaxShare})
	}
	if kind == finalRun {
		cfg.Warmup = t.spec.Warmup
		cfg.OnSecond = func(s device.SecondStats) {
			t.health.Add(machine.latest)
			t.recordSecond(s)
		}
	}

	r, err := runLoad(ctx, cfg)
	if err != nil {
		return err
	}

	t.failure = r.Failure
	t.broken = r.Failure != nil && r.Failure.BlamesDevice() && (r.Hung || r.Failure.Cause == devicefile.RequestFailed)
	if kind == finalRun {
		t.Report = r
		t.whyCached, t.isCached = counted.WhyCached()
		t.saveReport(r) // other devices may run on for hours
	}
	return nil
}
