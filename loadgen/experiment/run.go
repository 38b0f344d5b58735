// Package experiment runs one load test, from starting or reaching the target to writing
// the run folder. It does not parse flags or print. Package drive issues the load,
// package testbed controls the nodes, and package result defines the files.
//
// Whatever ends a run, the folder is written with the measurements taken so far.
//
// Start reading at Spec and Run. Studies that measure several times on the same data use
// a Session and its Trials.
package experiment

import (
	"context"
	"errors"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/result"
	"headroom/workloads/units"
)

const (
	// calibrateFor is long enough to measure throughput within a tenth.
	calibrateFor = 3 * time.Second
	// CalibrationClients is the size of Calibrate's closed loop; it keeps two cores busy.
	CalibrationClients = 64
	calibrateShare     = 0.25 // room for a lost node and for a migration beside the load
	// couldFor is how long the generator proves itself before a run.
	couldFor = 200 * time.Millisecond
	// couldAgain is how long it does once more before a rate is refused.
	couldAgain = 2 * time.Second
	// beyondCould is how many times that a rate may be: on a machine that was busy
	// for a moment the proof falls short.
	beyondCould = 2
	dialTimeout = 10 * time.Second
)

// Result is the outcome of Run. The run folder holds the same and more.
type Result struct {
	Dir     string
	Summary result.Summary
	// Interference is the part of the test rig that limited the run, if any.
	Interference result.Interference
	Sites        *result.Sites // nil with one site
	Links        *result.Links // nil with one cluster
}

// Run carries out one load test and writes its run folder, also when it fails or ctx
// ends. The Result is nil if nothing was measured; it may come with an error. Verdicts of
// level fail are not errors: see Failure.
func Run(ctx context.Context, spec *Spec, obs Observer) (*Result, error) {
	b := NewSession(spec, obs)
	defer b.Close()
	t, err := b.NewTrial(spec.Dir)
	if err != nil {
		return nil, err
	}
	defer func() { t.links.close() }()
	obs.Logf("%s; run folder %s", spec.DescribeLoad(), spec.Dir)
	report, err := t.phases(ctx)
	if report == nil && ctx.Err() != nil {
		err = ErrNothingMeasured
	}
	if err = errors.Join(err, t.Finish(report)); report == nil {
		b.LogData()
		return nil, err
	}
	r := &Result{Dir: t.Dir, Summary: t.Summary, Interference: t.Interference(), Sites: t.sites}
	if t.links != nil {
		r.Links = t.links.out
	}
	return r, err
}

// phases runs the phases in order. A nil report means nothing was measured.
func (t *Trial) phases(ctx context.Context) (*drive.Report, error) {
	if err := t.Open(ctx); err != nil {
		return nil, err
	}
	if err := t.choose(ctx); err != nil {
		return nil, err
	}
	if err := t.awaitStart(ctx); err != nil {
		return nil, err
	}
	if err := t.beginLinks(ctx); err != nil {
		return nil, err
	}
	report, err := t.Measure(ctx, scheduled(t.Spec), nil)
	t.awaitCommands(ctx)
	if err != nil {
		return report, err
	}
	t.healSites()
	t.AwaitRedundancy(ctx, t.Spec.Settle)
	t.quiet(ctx)
	if err := t.ReadBack(ctx); err != nil {
		return report, err
	}
	return report, t.compare(ctx)
}

// choose finds the rate of --rate auto.
func (t *Trial) choose(ctx context.Context) error {
	if !t.Spec.autoRate() {
		return nil
	}
	if err := t.Calibrate(ctx); err != nil {
		return err
	}
	share := units.TwoDigits(calibrateShare * float64(t.ClosedLoopRate))
	t.Driver.SetProfile(drive.StagesProfile(t.Spec.Workload, share, t.Spec.Duration))
	t.obs.Logf("calibration: %v with %d clients; the load is %v", units.Rate(units.TwoDigits(float64(t.ClosedLoopRate))), CalibrationClients, share)
	return nil
}
