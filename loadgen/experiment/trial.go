package experiment

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"headroom/loadgen/address"
	"headroom/loadgen/drive"
	"headroom/loadgen/outage"
	"headroom/loadgen/result"
	"headroom/loadgen/target/headroom"
	"headroom/loadgen/testbed"
	"headroom/workloads/exit"
)

// Trial is one measured run of a session, with its own run folder.
type Trial struct {
	*Session
	Dir     string
	Summary result.Summary // complete after Finish
	Outcome *TrialOutcome  // set by Finish
	// EarlyEndReason, if set before Finish, is the reason why the run was stopped on purpose.
	EarlyEndReason string
	// CPUUse is set by Measure if the session is pinned.
	CPUUse *result.CPUUse
	// LongestPause is the generator's longest pause, including any part outside the measured phase. Finish sets it.
	LongestPause time.Duration

	isSlice         bool
	isWholeTest     bool // the trial is not part of a study
	measurement     measurement
	report          *drive.Report // the result of phaseRun
	recorder        *recorder
	env             result.Environment // the machine that methodologyVerdicts checks; zero to check none
	conflictsBefore []result.Conflict  // the writes that the nodes had discarded before the trial

	faults          []injectedFault
	faultVerdicts   []result.Verdict
	runningCommands []*execFault     // exec faults that have not been waited for
	filler          *headroom.Filler // nil before the first fill or empty fault

	xdr *xdrState // nil with one cluster

	sites                  *result.Sites         // nil with one site
	relayStats             []testbed.SiteTraffic // the relay's statistics since the warm-up began
	partitionReadAnomalies int64                 // stale and missing reads while sites were cut off
}

// A measurement brings the generators' results into the trial's folder. The generator in this process has written to
// that folder itself, and the folders of those on hosts are merged.
type measurement interface {
	// collect writes the generators' results to the run folder and the summary, and completes
	// the report, which is nil if nothing was measured.
	collect(report *drive.Report) (measurementExtras, error)
	// verdicts returns the verdicts on the generators and their machines, except for those that
	// repeat one of the run's verdicts.
	verdicts(run []result.Verdict) []result.Verdict
}

// measurementExtras holds the results of a measurement that the summary does not have.
type measurementExtras struct {
	errorCounts map[string]int64     // the number of operations that failed with each error
	deviceUse   []result.ResourceUse // the utilization of a device target
}

// NewTrial creates the run folder and writes the workload and the environment to it.
// The session's events go to the trial until Finish is called.
func (s *Session) NewTrial(dir string) (*Trial, error) {
	w, err := result.Create(dir)
	if err != nil {
		return nil, err
	}

	o := s.Spec
	now := time.Now()
	t := &Trial{Session: s, Dir: dir, recorder: &recorder{writer: w, metrics: o.Metrics}, env: testbed.DescribeMachine()}
	t.Summary = result.Summary{
		Format:     result.Format,
		ID:         result.NewID(o.Workload.Name, now),
		Command:    o.Command,
		Started:    now,
		Target:     address.MaskedAddress(o.Address.String()),
		Workload:   result.Workload{Name: o.Workload.Name, SHA256: o.Workload.SHA256()},
		Operations: map[string]result.Operation{},
		Faults:     []result.Fault{},
		Verdicts:   []result.Verdict{},
	}
	t.Summary.Generator.LocalNodes = o.NumLocalNodes()
	t.Summary.Generator.SharedHost = o.SharesHost()
	if o.Nodes > 0 {
		t.Summary.Device = &o.Storage.Device
	}
	if s.fleet != nil {
		t.measurement = &fleetMeasurement{trial: t, fleet: s.fleet}
	} else {
		t.measurement = s.generator.newMeasurement(t)
	}
	t.env.Flags = o.NodeFlags

	w.WriteWorkload(o.Workload.YAML())
	w.WriteEnvironment(&t.env)
	w.Checkpoint(t.Summary)
	s.observers.recordTo(t.recorder)
	if s.Watcher != nil {
		t.conflictsBefore = s.Watcher.Conflicts()
	}
	return t, nil
}

// FaultFunc injects faults while a trial runs. start is the start of the measured phase on the
// driver's clock. The function returns after its last fault, or when ctx ends.
type FaultFunc func(ctx context.Context, t *Trial, start time.Duration)

// Measure runs the warm-up and the measured phase, with the faults if there are any. watch, if not
// nil, sees each measured second and ends the run by returning false. If the generators run on
// hosts, only MeasuredFrom, MeasuredFromWall and Interrupted of the report are set before Finish.
func (t *Trial) Measure(ctx context.Context, faults FaultFunc, watch func(*drive.Progress) bool) (*drive.Report, error) {
	t.Summary.Servers = t.Servers()
	if err := t.ask(ctx, Request{Phase: phasePrepare}); err != nil {
		return nil, err
	}

	// The load and the faults share one context, so that a lost host or the watch function ends both.
	ctx, stop := t.cancelOnHostLoss(ctx)
	defer stop()
	clock := t.Driver.Clock()
	warmupStart := clock.Now() + t.fleet.startDelay()
	start := warmupStart + t.Driver.Config().Warmup
	t.observers.OnEvent(testbed.Event{At: clock.ToWall(warmupStart), Kind: result.EventPhase, Text: "warm-up"})

	// Replacing a file can take milliseconds, so the summary for a run that gets killed is written early in the warm-up.
	var wg sync.WaitGroup
	if !t.isSlice {
		provisional := t.Summary
		t.Driver.FillLoadSettings(&provisional)
		provisional.MeasuredFrom = clock.ToWall(start)
		wg.Go(func() { t.recorder.checkpoint(provisional) })
	}

	if faults != nil {
		wg.Go(func() { faults(ctx, t, start) })
	}
	err := t.ask(ctx, Request{Phase: phaseRun, trial: t, start: start, onSecond: func(p drive.Progress) {
		t.saveSecond(&p, start)
		t.observer.OnSecond(p)
		if p.Second >= 0 && watch != nil && !watch(&p) {
			stop()
		}
	}})

	// The fault goroutine writes to the trial, so it must have ended before the faults are healed or evaluated.
	stop()
	wg.Wait()
	t.filler.Close()
	t.recordPhase("measured phase ended")

	if err == nil {
		t.healPartitions()
	}
	return t.report, err
}

// saveSecond keeps the run folder ready for a report while the run lasts. start is the start of the measured phase on
// the driver's clock.
func (t *Trial) saveSecond(p *drive.Progress, start time.Duration) {
	end := time.Duration(p.Second+1) * time.Second
	if p.Second < 0 || end > min(p.Elapsed, t.Driver.Config().Duration) { // a partial second would distort the rates
		return
	}
	t.recorder.saveSecond(t.Driver.Clock().ToWall(start), p.Series)
}

// Finish completes the run folder, the summary and the report, which is nil if nothing was measured.
func (t *Trial) Finish(report *drive.Report) error {
	t.observers.recordTo(nil) // stop recording, so that the verdicts use the same samples as the run folder
	t.recorder.discardProvisional()

	summary := &t.Summary
	g := &summary.Generator
	g.LoadSec = t.LoadSec
	g.CalibratedOpsPerSec = float64(t.ClosedLoopRate)
	g.MaxSendOpsPerSec = float64(t.MaxSendRate)
	extras, err := t.measurement.collect(report)
	summary.Servers = t.Servers()

	// A run passes unless a verdict objects (see result.Conclude), so a run without measurements needs such a
	// verdict.
	zero := time.Now() // the origin of the times in the run folder
	measured := report != nil && err == nil
	if measured {
		zero = report.MeasuredFromWall
		var folder *result.Run
		folder, err = t.summarize(report, extras)
		t.evaluate(report, folder, extras)
	} else {
		summary.MeasuredFrom = zero
		summary.Interrupted = true
		summary.Verdicts = append(summary.Verdicts, result.RuleInterrupted.Undecidedf("nothing was measured"))
	}
	summary.Verdicts = append(summary.Verdicts, t.DataVerdicts()...)
	if lost := t.fleet.failure(); lost != nil && !measured {
		summary.Verdicts = append(summary.Verdicts, result.Verdict{Rule: result.RuleHost, Level: result.Fail,
			Text: result.InvalidPrefix + lost.Error()})
	}

	// The session collects the outcome of each trial here, so that a study cannot overlook a failure.
	t.recordOutcome()
	return errors.Join(err, t.closeFolder(zero, !measured))
}

// evaluate adds the verdicts on the summarized run.
func (t *Trial) evaluate(report *drive.Report, folder *result.Run, extras measurementExtras) {
	summary := &t.Summary
	zero := report.MeasuredFromWall
	t.excuseLatencies(report)
	t.withholdSLOPass()
	for _, second := range report.Timeline {
		t.LongestPause = max(t.LongestPause, second.Pause.Length)
	}

	// The order matters: among equally grave failures, result.Conclude names the first.
	// A failover that never ended explains the other failures.
	var loadVerdicts []result.Verdict
	if t.testsFailover() {
		loadVerdicts = outage.FailoverVerdicts(summary, folder.Nodes, t.Spec.Limits.MaxFailover)
	}
	loadVerdicts = append(loadVerdicts, drive.Verdicts(summary, extras.errorCounts)...)
	t.downgradePartitionReads(loadVerdicts)
	var evictions []result.Verdict
	if t.Watcher != nil {
		evictions = t.evictionVerdicts(t.Spec.store().EvictionNote)
	}
	summary.Verdicts = slices.Concat(
		t.faultVerdicts,
		loadVerdicts,
		t.errorAndRateVerdicts(report),
		t.stageLimitVerdicts(folder, report),
		t.missVerdicts(),
		outage.Verdicts(summary),
		t.SetupVerdicts(),
		t.writeSites(report),
		t.methodologyVerdicts(),
		t.Spec.Storage.verdict(),
		evictions,
		t.deviceReadVerdicts(),
		t.writeLinks(zero),
		t.measurement.verdicts(loadVerdicts),
	)

	// A study may end a trial on purpose. Any other stop leaves a part of the test undone, so the run cannot pass.
	switch {
	case t.EarlyEndReason != "":
		summary.Verdicts = append(summary.Verdicts, result.Verdict{Rule: result.RuleEndedEarly, Level: result.Info, Text: t.EarlyEndReason})
	case summary.Interrupted:
		summary.Verdicts = append(summary.Verdicts, result.RuleInterrupted.Undecidedf("stopped after %.1f s", summary.DurationSec))
	case t.readBackStopped:
		summary.Verdicts = append(summary.Verdicts, result.RuleInterrupted.Undecidedf("stopped before all written keys were read back"))
	}
}

// withholdSLOPass changes an interrupted run's passed SLO tests to undecided, because the SLO applies to the
// whole duration. A run that was ended early on purpose keeps its results.
func (t *Trial) withholdSLOPass() {
	for i := range t.Summary.SLO {
		if test := &t.Summary.SLO[i]; t.Summary.Interrupted && t.EarlyEndReason == "" && test.Outcome == result.SLOMet {
			test.Outcome = result.Undecided
		}
	}
}

// closeFolder writes the nodes' last status, the events, the samples and the summary.
func (t *Trial) closeFolder(zero time.Time, failed bool) error {
	m := &t.Summary
	m.IsSlice = t.isSlice
	if t.Watcher != nil {
		m.Conflicts = conflictsSince(t.Watcher.Conflicts(), t.conflictsBefore)
		m.Verdicts = append(m.Verdicts, emulationWarnings(t.Watcher.Statuses())...)
		for _, s := range t.Watcher.Statuses() {
			t.recorder.writer.WriteNodeStatus(s.Node, s.JSON)
		}
	}
	t.saveLogs(failed)
	t.recorder.flush(zero, math.MaxInt64)
	t.recorder.writer.WriteSummary(m)
	return t.recorder.writer.Close()
}

// conflictsSince returns the counts of discarded writes since an earlier reading.
func conflictsSince(now, before []result.Conflict) (list []result.Conflict) {
	for _, c := range now {
		for _, old := range before {
			if old.Namespace == c.Namespace && old.Cause == c.Cause {
				c.Discarded -= old.Discarded
			}
		}
		list = append(list, c)
	}
	return list
}

// maxLogBytes bounds the part of each node's log that is kept, to about ten thousand lines.
const maxLogBytes = 2 << 20

// saveLogs copies the nodes' logs to the run folder if the run failed or the audit found an error.
func (t *Trial) saveLogs(failed bool) {
	a := &t.Summary.Audit
	failed = failed || slices.ContainsFunc(t.Summary.Verdicts, func(v result.Verdict) bool {
		return v.Rule == result.RuleLinks && v.Level == result.Fail
	})
	notLinearizable := a.Linear != nil && a.Linear.Violations > 0
	needsLogs := failed || a.Anomalies() != 0 || notLinearizable
	if t.Cluster == nil || !needsLogs {
		return
	}

	clusters := []*testbed.Cluster{t.Cluster}
	if t.clusterPair != nil {
		clusters = t.clusterPair.Clusters[:]
	}
	for _, c := range clusters {
		for node, text := range c.Logs(maxLogBytes) {
			t.recorder.writer.WriteNodeLog(node, text)
		}
	}
	t.Summary.Verdicts = append(t.Summary.Verdicts, result.RuleLogs.Verdictf(result.Info,
		"the end of each node's log is in %s", filepath.Join(t.Dir, "nodes")))
}

// ErrFailedVerdict marks a run that completed but has a verdict of level fail.
var ErrFailedVerdict = exit.TargetMissedf("the run has a verdict of level fail")

// FailedVerdictError returns ErrFailedVerdict with the deciding verdict of level fail, or nil.
func FailedVerdictError(list []result.Verdict) error {
	if _, v := result.Conclude(list); v != nil {
		return fmt.Errorf("%w: %s: %s", ErrFailedVerdict, result.RuleName(v.Rule), v.Text)
	}
	return nil
}

// ErrNothingMeasured is returned when the context ends before the measured phase.
var ErrNothingMeasured = errors.New("stopped before anything was measured")
