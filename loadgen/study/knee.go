package study

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/experiment"
	"headroom/loadgen/internal/ratesearch"
	"headroom/loadgen/outage"
	"headroom/loadgen/result"
	"headroom/workloads/units"
)

const (
	// kneeWarmup precedes every probe. It lets the queues of the previous probe drain, and lets caches
	// and congestion windows adapt to the new rate.
	kneeWarmup = 2 * time.Second
	// kneeStartShare is the first rate, as a share of the closed-loop throughput.
	kneeStartShare = 0.1
	// minReplayStartRate is the lowest default first rate of a replay: slower probes have too few samples.
	minReplayStartRate = 100
	// A probe ends after overloadSeconds consecutive seconds below minAchievedShare of its rate, because
	// its backlog would only grow.
	overloadSeconds  = 3
	minAchievedShare = 0.8
)

// KneeSpec configures a search for the highest rate that meets the latency limits.
type KneeSpec struct {
	Budget           time.Duration // wall-clock time for the whole search
	MaxProbeDuration time.Duration // longest probe; a sequential test ends most earlier
	ConfirmDuration  time.Duration // length of the confirming run; zero skips it
	StartRate        units.Rate    // zero means a tenth of the closed-loop throughput
	MaxRate          units.Rate    // zero means no limit
	Resolution       float64       // the search ends at this relative gap between the passing and the failing rate
	Hysteresis       bool          // overload the target at the end and check that it recovers
	DuringFault      string        // one of DrillFaults, injected in every probe; empty for none
	Downtime         time.Duration // how long a drill keeps a node down
}

// Check returns an error if the search cannot be run on o.
func (k *KneeSpec) Check(o *experiment.Spec) error {
	switch {
	case len(o.SLO) == 0:
		return errors.New("knee needs a limit on latency, such as --slo p99=2ms")
	case k.DuringFault != "" && !slices.Contains(DrillFaults, k.DuringFault):
		return fmt.Errorf("--during %s: want one of %s", k.DuringFault, strings.Join(DrillFaults, ", "))
	case k.DuringFault != "" && o.Nodes < 2:
		return errors.New("--during works on two or more --local-nodes")
	case k.ConfirmDuration >= k.Budget:
		return fmt.Errorf("--confirm %v does not fit into --budget %v", k.ConfirmDuration, k.Budget)
	}
	return nil
}

// kneeSearch holds the state of one search for the knee.
type kneeSearch struct {
	*experiment.Session
	observer            experiment.Observer
	kneeSpec            *KneeSpec
	dir                 string
	start               time.Time
	doc                 result.Knee
	search              *ratesearch.Search
	probeNumber         int                        // the number of the current probe, starting at 1
	firstTopologyChange string                     // the first topology change that no drill caused
	trials              []*experiment.TrialOutcome // one for each of doc.Probes
	isRejected          bool                       // a kind of operation has never succeeded, which ends the search
	replays             map[int]*result.Replay     // the replay result of each probe, by probe number
}

// FindKnee searches for the highest rate at which o's target meets o.SLO. It writes knee.json
// and a run folder for each probe to o.Dir, also when it fails.
func FindKnee(ctx context.Context, o *experiment.Spec, k *KneeSpec, obs experiment.Observer) (*result.Knee, error) {
	search := &kneeSearch{
		Session:  experiment.NewSession(o, obs),
		observer: obs,
		kneeSpec: k,
		dir:      o.Dir,
		start:    time.Now(),
		replays:  map[int]*result.Replay{},
	}
	defer search.Close()
	err := search.run(ctx)
	if err != nil {
		search.LogRemainingData()
	}
	finishStudy(ctx, &search.doc.Study, err)
	return &search.doc, errors.Join(err, search.save())
}

// run performs the search. The document holds the results so far, however the search ends.
func (k *kneeSearch) run(ctx context.Context) error {
	spec := k.Spec
	k.doc = result.Knee{
		Study:       newStudy(spec, result.KneeFormat, "knee-"+spec.Workload.Name),
		SLO:         spec.SLO,
		DuringFault: k.kneeSpec.DuringFault,
		Probes:      []result.Probe{},
		BudgetSec:   k.kneeSpec.Budget.Seconds(),
		ConfirmSec:  k.kneeSpec.ConfirmDuration.Seconds(),
	}
	if err := k.save(); err != nil { // detect an unwritable folder before starting anything
		return err
	}
	k.observer.Logf("%s; study folder %s", spec.DescribeLoad(), k.dir)
	if err := k.Open(ctx); err != nil {
		return err
	}

	startRate := float64(k.kneeSpec.StartRate)
	if startRate == 0 && spec.Replay != nil {
		startRate = max(float64(spec.Replay.Rate()), minReplayStartRate)
	} else if startRate == 0 {
		if err := k.Calibrate(ctx); err != nil {
			return err
		}
		startRate = kneeStartShare * float64(k.ClosedLoopRate)
		k.observer.Logf("a closed loop of %d clients reaches %v; the search starts at %v",
			experiment.CalibrationClients, units.RoundDownRate(float64(k.ClosedLoopRate)), units.RoundDownRate(startRate))
	}
	if err := k.CheckRate(units.Rate(startRate)); err != nil {
		return err
	}

	k.search = ratesearch.New(k.searchConfig(startRate))
	for {
		step, ok := k.search.Next(time.Since(k.start))
		if !ok {
			break
		}
		if err := k.runProbe(ctx, step); err != nil {
			k.doc.Interrupted = ctx.Err() != nil
			k.doc.Audit = k.Audit()
			k.updateDocument()
			if k.doc.Interrupted && k.probeNumber > 0 && !errors.Is(err, result.ErrWrite) {
				return nil
			}
			return err
		}
		k.updateDocument()
		if err := k.save(); err != nil {
			return err
		}
	}

	// Keep the read-back within the budget, even if the target reads more slowly than it was loaded.
	left := max(k.readBackReserve(), k.kneeSpec.Budget-time.Since(k.start))
	spec.ReadBack = min(spec.ReadBack, left)
	err := k.ReadBack(ctx)
	k.doc.Audit = k.Audit()
	k.updateDocument()
	return err
}

// searchConfig returns the configuration of a rate search that begins at the rate start.
func (k *kneeSearch) searchConfig(start float64) ratesearch.Config {
	cfg := ratesearch.Config{
		StartRate:        float64(units.RoundDownRate(start)),
		MaxRate:          float64(k.kneeSpec.MaxRate),
		Resolution:       k.kneeSpec.Resolution,
		Budget:           k.kneeSpec.Budget - k.readBackReserve(),
		MaxProbeDuration: k.kneeSpec.MaxProbeDuration,
		ConfirmDuration:  k.kneeSpec.ConfirmDuration,
		StepOverhead:     kneeWarmup + time.Second,
		Hysteresis:       k.kneeSpec.Hysteresis && k.kneeSpec.DuringFault == "",
	}
	if k.kneeSpec.DuringFault != "" {
		cfg.MaxProbeDuration = max(cfg.MaxProbeDuration, k.drillLength())
		cfg.StepsEndEarly = true
		cfg.ConfirmDuration = cfg.MaxProbeDuration // a second drill confirms the resulting rate
		cfg.InitialStepEstimate = drillLeadTime +
			time.Duration(len(k.drillNodes()))*(k.kneeSpec.Downtime+assumedRecoveryTime) + drillTailTime
	}
	return cfg
}

// readBackReserve returns the part of the budget that is reserved for the final read-back.
func (k *kneeSearch) readBackReserve() time.Duration {
	if !k.Audit().Enabled {
		return 0
	}
	return min(k.Spec.ReadBack, time.Duration(3*k.LoadSec*float64(time.Second))+time.Second)
}

func (k *kneeSearch) save() error {
	k.doc.SpentSec = time.Since(k.start).Seconds()
	return result.WriteStudy(k.dir, result.KneeFile, &k.doc)
}

// runProbe runs one step of the search, with its own run folder.
func (k *kneeSearch) runProbe(ctx context.Context, step ratesearch.Step) error {
	k.probeNumber++
	rate := units.Rate(math.Round(step.Rate))
	runDir := filepath.Join("runs", fmt.Sprintf("%03d-%s-%.0f", k.probeNumber, step.Phase, float64(rate)))
	k.observer.Logf("%s %v, at most %v (%v of %v)", step.Phase, rate, step.Length,
		time.Since(k.start).Round(time.Second), k.kneeSpec.Budget)

	state := &drillState{}
	drill := k.configureDriver(rate, step.Length, state)
	trial, err := k.NewTrial(filepath.Join(k.dir, runDir))
	if err != nil {
		return err
	}
	probe := result.Probe{N: k.probeNumber, Phase: step.Phase, Dir: runDir,
		AtSec: time.Since(k.start).Seconds(), RateOpsPerSec: float64(rate)}
	evaluator := newProbeEvaluator(k.Spec.SLO, step.Phase, drill != nil, float64(rate), state)
	if k.Spec.Replay != nil {
		evaluator.rate = 0 // a quiet part of the trace is not an overload; the latency decides
	}

	report, err := trial.Measure(ctx, drill, evaluator.addSecond)
	if err != nil {
		return errors.Join(err, trial.Finish(nil))
	}
	if report.Interrupted && ctx.Err() == nil {
		trial.EarlyEndReason = "decided early"
	}
	if err := trial.Finish(report); err != nil {
		return err
	}
	trial.Outcome.ExpectFailure(true) // until the knee is known; see trialVerdicts
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if state.err != nil {
		return state.err
	}

	_, likelyOutcome := evaluator.finish(&trial.Summary, report, &probe)
	fillProbe(&probe, &trial.Summary)
	k.recordTopologyChange(&trial.Summary)
	k.trials = append(k.trials, trial.Outcome)
	// Once a probe has passed, an overload may be the cause of rejections.
	k.isRejected = !k.doc.AnyProbePassed() &&
		slices.ContainsFunc(trial.Summary.Verdicts, func(v result.Verdict) bool { return v.Rule == result.RuleRejected })
	k.replays[k.probeNumber] = trial.Summary.Replay
	k.doc.Clients = trial.Summary.Clients

	k.AwaitRedundancy(ctx, experiment.DefaultSettle)

	var d disturbance
	if list := k.Spec.Limits.ErrorVerdicts(&trial.Summary); len(list) > 0 { // no disturbance excuses errors
		probe.Outcome = result.SLOMissed
		probe.Reason = list[0].Text
	} else {
		d = findDisturbance(&trial.Summary, probe.Tests, evaluator.overloadReason != "")
		if k.isGeneratorLimited(report) {
			const lagText = "the generator sent operations late: without that delay it would have held"
			d = disturbance{text: cmp.Or(d.text, lagText), isGenerator: true}
		}
	}
	if probe.Outcome == result.SLOMissed && !k.isRejected {
		k.reviewFailure(&probe, d)
	}

	k.addProbe(probe, likelyOutcome)
	k.observer.Logf("%s %v: %s, %s", step.Phase, rate, probe.Outcome, probe.Reason)
	return nil
}

// configureDriver prepares the driver for the next probe. It returns the probe's faults, or nil if it has none.
func (k *kneeSearch) configureDriver(rate units.Rate, length time.Duration, state *drillState) experiment.FaultFunc {
	k.Driver.SetRate(rate)
	k.Driver.SetSeed(k.Spec.Seed + uint64(k.probeNumber)) // different arrivals make the probes independent

	var drill experiment.FaultFunc
	var planned []time.Duration
	if k.kneeSpec.DuringFault != "" {
		drill = k.drillFaults(state)
		for t := time.Duration(0); t < length; t += time.Second {
			planned = append(planned, t) // the fault time is chosen during the run
		}
	}
	k.Driver.SetPhases(kneeWarmup, length, planned)
	return drill
}

// addProbe adds a finished probe to the document, and to the search unless the probe is repeated. likelyOutcome is the
// more likely outcome of an undecided probe.
func (k *kneeSearch) addProbe(p result.Probe, likelyOutcome result.Outcome) {
	k.doc.Probes = append(k.doc.Probes, p)
	if p.RepeatedByNext {
		return
	}

	// An undecided confirmation had too few samples, and one at a lower rate would have even fewer.
	cannotConfirm := p.Phase == result.PhaseConfirm && p.Outcome == result.Undecided
	if cannotConfirm || k.isRejected {
		k.search.Stop()
		return
	}

	k.search.RecordOutcome(p.Outcome, likelyOutcome)
	k.search.RecordDuration(time.Duration(p.DurationSec * float64(time.Second)))
}

// isGeneratorLimited reports whether the limits were missed only because of the generator's
// scheduling lag. It returns false with local nodes: they compete with the generator for the CPU,
// so the machine is the limit.
func (k *kneeSearch) isGeneratorLimited(r *drive.Report) bool {
	for i, limit := range k.Spec.SLO {
		if !r.MetWithoutLag(limit, r.SLO[i]) {
			return false
		}
	}
	return k.Spec.NumLocalNodes() == 0
}

// fillProbe copies the rates, latencies, utilization and faults of a probe's run into p.
func fillProbe(p *result.Probe, m *result.Summary) {
	p.DurationSec = m.DurationSec
	p.OfferedOpsPerSec = m.OfferedOpsPerSec
	p.AchievedOpsPerSec = m.AchievedOpsPerSec
	p.Response = m.All.Response
	p.SchedulingLagP99US = m.Generator.SchedulingLag.P99
	p.ResourceUse = m.ResourceUse
	p.Faults = m.Faults

	for _, f := range m.Faults {
		if f.MaxResponseMS != nil && (p.FaultMaxResponseMS == nil || *f.MaxResponseMS > *p.FaultMaxResponseMS) {
			p.FaultMaxResponseMS = f.MaxResponseMS
		}
	}
}

// recordTopologyChange remembers the first probe in which the target lost a server without a drill.
func (k *kneeSearch) recordTopologyChange(s *result.Summary) {
	if s.Outages == nil || k.kneeSpec.DuringFault != "" || k.firstTopologyChange != "" {
		return
	}
	if i := slices.IndexFunc(s.Outages.List, func(o result.Outage) bool { return len(o.TopologyChanges) > 0 }); i >= 0 {
		k.firstTopologyChange = fmt.Sprintf("in probe %d, %s", k.probeNumber, outage.DescribeCause(s.Outages.List[i]))
	}
}
