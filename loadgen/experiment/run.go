// Package experiment runs one load test, from starting or reaching the target to writing
// the run folder. It does not parse flags or print. Package drive issues the load,
// package testbed controls the nodes, and package result defines the files.
//
// Even if a run fails or is interrupted, the folder is written with the measurements taken so far. Until then, it is
// marked as incomplete and updated every second. A killed process leaves it in that state.
//
// A run is one pipeline of phases, wherever its generators and nodes are. A local run is a fleet of one
// generator; see Request.
//
// A verdict is the result of one check of a run: a note, a warning or a failure. A shard is the part of a load that one
// generator process sends. With remote hosts, this process is the controller, and directs an agent on each host.
//
// On hosts, a fault is timestamped where it happens and converted to the controller's clock. The error is at most
// half the fastest recent round trip, and the FAULT line states it.
//
// A run passes only if no verdict has the level fail (result.Conclude). Every trial ends in Trial.Finish, which adds
// such a verdict, marked as undecided, if the run was interrupted or measured nothing.
//
// With a failover limit, the time that the other limits omit is rounded outwards to whole seconds, or in a run of over
// four minutes to at most 1/120 of its length.
//
// Start reading at Spec and Run, then Trial.runPhases, Trial.Measure (which leads to package drive) and Trial.Finish.
// Studies that measure several times on the same data use a Session and its Trials, and get their verdicts
// from Session.Verdicts.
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
	// calibrationDuration is the length of Calibrate's closed loop. It measures throughput to within 10 %.
	calibrationDuration = 3 * time.Second
	// CalibrationClients is the size of Calibrate's closed loop; it keeps two cores busy.
	CalibrationClients = 64
	autoRateShare      = 0.25 // default rate as a share of the calibrated one; allows for a lost node and a migration
	// sendRateTestDuration is how long the generator's maximum rate is measured. The machine may be busy
	// for a moment, so a rate is rejected only if it is over sendRateMarginFactor times that maximum
	// after a second measurement of sendRateRetestDuration.
	sendRateTestDuration   = 200 * time.Millisecond
	sendRateRetestDuration = 2 * time.Second
	sendRateMarginFactor   = 2
	// shortSendRateTestDuration is for Session.ShortSendRateTest.
	shortSendRateTestDuration = 20 * time.Millisecond
	dialTimeout               = 10 * time.Second
)

// Result is the outcome of Run. The run folder holds the same and more.
type Result struct {
	Dir     string
	Summary result.Summary
	// Interference is the part of the test environment that limited the run, if any.
	Interference result.Interference
	Sites        *result.Sites // nil with one site
	Links        *result.Links // nil with one cluster
}

// Run runs one load test and writes its run folder, even if the test fails or ctx ends. The
// Result is nil if nothing was measured; it may come with an error. Verdicts of level fail are not
// errors: see FailedVerdictError.
func Run(ctx context.Context, spec *Spec, obs Observer) (*Result, error) {
	s := NewSession(spec, obs)
	s.ShortSendRateTest = spec.Closed > 0
	defer s.Close()
	t, err := s.NewTrial(spec.Dir)
	if err != nil {
		return nil, err
	}
	defer func() { t.xdr.close() }()
	t.isWholeTest = true

	obs.Logf("%s; run folder %s", spec.DescribeLoad(), spec.Dir)
	report, err := t.runPhases(ctx)
	if report == nil && ctx.Err() != nil {
		err = ErrNothingMeasured
	}
	err = errors.Join(err, t.Finish(report))
	if report == nil {
		s.LogRemainingData()
		return nil, err
	}

	r := &Result{Dir: t.Dir, Summary: t.Summary, Interference: t.Interference(), Sites: t.sites}
	if t.xdr != nil {
		r.Links = t.xdr.result
	}
	return r, err
}

// runPhases runs the phases in order. A nil report means nothing was measured.
func (t *Trial) runPhases(ctx context.Context) (*drive.Report, error) {
	if err := t.Open(ctx); err != nil {
		return nil, err
	}
	if err := t.chooseRate(ctx); err != nil {
		return nil, err
	}
	if err := t.startXDR(ctx); err != nil {
		return nil, err
	}

	report, err := t.Measure(ctx, scheduledFaults(t.Spec), nil)
	t.awaitCommands(ctx)
	if err != nil {
		return report, err
	}

	// Let the target recover before the read-back, so that a record that is still in transit does not count as lost.
	t.AwaitRedundancy(ctx, t.Spec.Settle)
	t.awaitConvergence(ctx)
	if err := t.ReadBack(ctx); err != nil {
		return report, err
	}
	return report, t.compareClusters(ctx)
}

// chooseRate sets the rate from a calibration run, unless the Spec specifies the load.
func (t *Trial) chooseRate(ctx context.Context) error {
	if !t.Spec.isAutoRate() {
		return nil
	}
	if err := t.Calibrate(ctx); err != nil {
		return err
	}
	rate := units.RoundDownRate(autoRateShare * float64(t.ClosedLoopRate))
	t.Driver.SetProfile(drive.StagesProfile(t.Spec.Workload, rate, t.Spec.Duration))
	t.observer.Logf("calibration: %v with %d clients; the load is %v",
		units.Rate(units.RoundDownRate(float64(t.ClosedLoopRate))), CalibrationClients, rate)
	return nil
}
