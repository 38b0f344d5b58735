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
	observer    experiment.Observer
	kneeSpec    *KneeSpec
	dir         string
	start       time.Time
	doc         result.Knee
	search      *ratesearch.Search
	probeNumber int // the number of the current probe, starting at 1
	// lowestFailedProbe is the probe with the lowest rate that failed, and resultProbe is the last probe that
	// passed at the rate that the search reports.
	lowestFailedProbe, resultProbe *result.Probe
	firstTopologyChange            string                     // the first topology change that no drill caused
	trials                         []*experiment.TrialOutcome // one for each of doc.Probes
	isRejected                     bool                       // a kind of operation has never succeeded, which ends the search
	replays                        map[int]*result.Replay     // the replay result of each probe, by probe number
}

// FindKnee searches for the highest rate at which o's target meets o.SLO. It writes knee.json
// and a run folder for each probe to o.Dir, also when it fails.
func FindKnee(ctx context.Context, o *experiment.Spec, k *KneeSpec, obs experiment.Observer) (*result.Knee, error) {
	n := &kneeSearch{
		Session:  experiment.NewSession(o, obs),
		observer: obs,
		kneeSpec: k,
		dir:      o.Dir,
		start:    time.Now(),
		replays:  map[int]*result.Replay{},
	}
	defer n.Close()
	err := n.run(ctx)
	if err != nil {
		n.LogRemainingData()
	}
	finishStudy(ctx, &n.doc.Study, err)
	return &n.doc, errors.Join(err, n.save())
}

// run performs the search. The document holds the results so far, however the search ends.
func (n *kneeSearch) run(ctx context.Context) error {
	o := n.Spec
	n.doc = result.Knee{Study: newStudy(o, result.KneeFormat, "knee-"+o.Workload.Name), SLO: o.SLO, DuringFault: n.kneeSpec.DuringFault,
		Probes: []result.Probe{}, BudgetSec: n.kneeSpec.Budget.Seconds(), ConfirmSec: n.kneeSpec.ConfirmDuration.Seconds()}
	if err := n.save(); err != nil { // detect an unwritable folder before starting anything
		return err
	}
	n.observer.Logf("%s; study folder %s", o.DescribeLoad(), n.dir)
	if err := n.Open(ctx); err != nil {
		return err
	}
	start := float64(n.kneeSpec.StartRate)
	if start == 0 && o.Replay != nil {
		start = max(float64(o.Replay.Rate()), minReplayStartRate)
	} else if start == 0 {
		if err := n.Calibrate(ctx); err != nil {
			return err
		}
		start = kneeStartShare * float64(n.ClosedLoopRate)
		n.observer.Logf("a closed loop of %d clients reaches %v; the search starts at %v",
			experiment.CalibrationClients, units.RoundDownRate(float64(n.ClosedLoopRate)), units.RoundDownRate(start))
	}
	if err := n.CheckRate(units.Rate(start)); err != nil {
		return err
	}
	n.search = ratesearch.New(n.searchConfig(start))
	for {
		step, ok := n.search.Next(time.Since(n.start))
		if !ok {
			break
		}
		if err := n.runProbe(ctx, step); err != nil {
			n.doc.Interrupted = ctx.Err() != nil
			n.doc.Audit = n.Audit()
			n.doc.SpentSec = time.Since(n.start).Seconds()
			n.updateDocument()
			if n.doc.Interrupted && n.probeNumber > 0 && !errors.Is(err, result.ErrWrite) {
				return nil
			}
			return err
		}
		n.updateDocument()
		if err := n.save(); err != nil {
			return err
		}
	}
	// Keep the read-back within the budget, even if the target reads more slowly than it was loaded.
	if left := max(n.readBackReserve(), n.kneeSpec.Budget-time.Since(n.start)); o.ReadBack > left {
		o.ReadBack = left
	}
	err := n.ReadBack(ctx)
	n.doc.Audit = n.Audit()
	n.updateDocument()
	return err
}

// searchConfig returns the configuration of a rate search that begins at the rate start.
func (n *kneeSearch) searchConfig(start float64) ratesearch.Config {
	cfg := ratesearch.Config{
		StartRate:        float64(units.RoundDownRate(start)),
		MaxRate:          float64(n.kneeSpec.MaxRate),
		Resolution:       n.kneeSpec.Resolution,
		Budget:           n.kneeSpec.Budget - n.readBackReserve(),
		MaxProbeDuration: n.kneeSpec.MaxProbeDuration,
		ConfirmDuration:  n.kneeSpec.ConfirmDuration,
		StepOverhead:     kneeWarmup + time.Second,
		Hysteresis:       n.kneeSpec.Hysteresis && n.kneeSpec.DuringFault == "",
	}
	if n.kneeSpec.DuringFault != "" {
		cfg.MaxProbeDuration = max(cfg.MaxProbeDuration, n.drillLength())
		cfg.StepsEndEarly, cfg.ConfirmDuration = true, cfg.MaxProbeDuration // a second drill confirms the resulting rate
		cfg.InitialStepEstimate = drillLeadTime +
			time.Duration(len(n.drillNodes()))*(n.kneeSpec.Downtime+assumedRecoveryTime) + drillTailTime
	}
	return cfg
}

// readBackReserve returns the part of the budget that is reserved for the final read-back.
func (n *kneeSearch) readBackReserve() time.Duration {
	if !n.Audit().Enabled {
		return 0
	}
	return min(n.Spec.ReadBack, time.Duration(3*n.LoadSec*float64(time.Second))+time.Second)
}

func (n *kneeSearch) save() error {
	n.doc.SpentSec = time.Since(n.start).Seconds()
	return result.WriteStudy(n.dir, result.KneeFile, &n.doc)
}

// runProbe runs one step of the search, with its own run folder.
func (n *kneeSearch) runProbe(ctx context.Context, step ratesearch.Step) error {
	n.probeNumber++
	rate := units.Rate(math.Round(step.Rate))
	rel := filepath.Join("runs", fmt.Sprintf("%03d-%s-%.0f", n.probeNumber, step.Phase, float64(rate)))
	n.observer.Logf("%s %v, at most %v (%v of %v)", step.Phase, rate, step.Length, time.Since(n.start).Round(time.Second), n.kneeSpec.Budget)
	n.Driver.SetRate(rate)
	n.Driver.SetSeed(n.Spec.Seed + uint64(n.probeNumber)) // give each probe different arrivals, so that the probes are independent
	var drill experiment.FaultFunc
	state := &drillState{}
	var planned []time.Duration
	if n.kneeSpec.DuringFault != "" {
		drill = n.drillFaults(state)
		for t := time.Duration(0); t < step.Length; t += time.Second {
			planned = append(planned, t) // the fault time is chosen during the run
		}
	}
	n.Driver.SetPhases(kneeWarmup, step.Length, planned)
	t, err := n.NewTrial(filepath.Join(n.dir, rel))
	if err != nil {
		return err
	}
	p := result.Probe{N: n.probeNumber, Phase: step.Phase, Dir: rel, AtSec: time.Since(n.start).Seconds(), RateOpsPerSec: float64(rate)}
	j := newProbeEvaluator(n.Spec.SLO, step.Phase, drill != nil, float64(rate), state)
	if n.Spec.Replay != nil {
		j.rate = 0 // a quiet part of the trace is not an overload; the latency decides
	}
	report, err := t.Measure(ctx, drill, j.addSecond)
	if err != nil {
		return errors.Join(err, t.Finish(nil))
	}
	if report.Interrupted && ctx.Err() == nil {
		t.EarlyEndReason = "decided early"
	}
	if err := t.Finish(report); err != nil {
		return err
	}
	t.Outcome.ExpectFailure(true) // until the knee is known; see trialVerdicts
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if state.err != nil {
		return state.err
	}
	_, lean := j.finish(report, &p)
	n.fillProbe(&p, t, report)
	n.recordTopologyChange(&t.Summary)
	n.trials = append(n.trials, t.Outcome)
	// Once a probe has passed, an overload may be the cause of rejections.
	n.isRejected = !n.doc.AnyProbePassed() &&
		slices.ContainsFunc(t.Summary.Verdicts, func(v result.Verdict) bool { return v.Rule == result.RuleRejected })
	n.replays[n.probeNumber] = t.Summary.Replay
	n.doc.Clients = t.Summary.Clients
	n.AwaitRedundancy(ctx, experiment.DefaultSettle)
	if p.Outcome == result.SLOMissed && !n.isRejected {
		overloaded := j.overloadReason != ""
		d := findDisturbance(&t.Summary, p.Tests, overloaded)
		if n.isGeneratorLimited(report, j) {
			d = disturbance{text: cmp.Or(d.text, "the generator sent operations late: without that delay it would have held"), isGenerator: true}
		}
		n.reviewFailure(&p, d, overloaded)
	}
	if list := n.Spec.Limits.ErrorVerdicts(&t.Summary); len(list) > 0 {
		p.Outcome, p.RepeatedByNext, p.Reason, lean = result.SLOMissed, false, list[0].Text, result.SLOMissed
	}
	n.addProbe(p, lean)
	n.observer.Logf("%s %v: %s, %s", step.Phase, rate, p.Outcome, p.Reason)
	return nil
}

// addProbe adds a finished probe to the document, and to the search unless the probe is repeated. lean is the
// more likely outcome of an undecided probe.
func (n *kneeSearch) addProbe(p result.Probe, lean result.Outcome) {
	n.doc.Probes = append(n.doc.Probes, p)
	if p.RepeatedByNext {
		return
	}
	// An undecided confirmation had too few samples, and one at a lower rate would have even fewer.
	if p.Phase == result.PhaseConfirm && p.Outcome == result.Undecided || n.isRejected {
		n.search.Stop()
		return
	}
	n.recordProbe(&p)
	n.search.RecordOutcome(p.Outcome, lean)
	n.search.RecordDuration(time.Duration(p.DurationSec * float64(time.Second)))
}

// isGeneratorLimited reports whether the limits were missed only because of the generator's
// scheduling lag. It returns false with local nodes: they compete with the generator for the CPU,
// so the machine is the limit.
func (n *kneeSearch) isGeneratorLimited(r *drive.Report, j *probeEvaluator) bool {
	for i, limit := range n.Spec.SLO {
		if !r.MetWithoutLag(limit, r.SLO[i]) {
			return false
		}
	}
	return n.Spec.NumLocalNodes() == 0
}

// fillProbe copies the rates, latencies, utilization and faults of a probe's run into p.
func (n *kneeSearch) fillProbe(p *result.Probe, t *experiment.Trial, r *drive.Report) {
	m := &t.Summary
	p.DurationSec, p.OfferedOpsPerSec, p.AchievedOpsPerSec = m.DurationSec, m.OfferedOpsPerSec, m.AchievedOpsPerSec
	p.Response, p.SchedulingLagP99US, p.ResourceUse, p.Faults = r.All.Response, m.Generator.SchedulingLag.P99, m.ResourceUse, m.Faults
	for _, f := range m.Faults {
		if f.MaxResponseMS != nil && (p.FaultMaxResponseMS == nil || *f.MaxResponseMS > *p.FaultMaxResponseMS) {
			p.FaultMaxResponseMS = f.MaxResponseMS
		}
	}
}

// recordProbe passes a probe of the hysteresis test to recordHysteresis. Of the other probes, it remembers the failed
// probe with the lowest rate, whose utilization shows the bottleneck.
func (n *kneeSearch) recordProbe(p *result.Probe) {
	if p.Phase == result.PhaseOverload || p.Phase == result.PhaseRecovery {
		n.recordHysteresis(p)
		return
	}
	if p.Outcome == result.SLOMissed && (n.lowestFailedProbe == nil || p.RateOpsPerSec < n.lowestFailedProbe.RateOpsPerSec) {
		c := *p
		n.lowestFailedProbe = &c
	}
}

// recordHysteresis records a probe of the hysteresis test. It compares the p99 after the overload with the p99 of the
// earlier passing probe whose rate is closest.
func (n *kneeSearch) recordHysteresis(p *result.Probe) {
	if n.doc.Hysteresis == nil {
		n.doc.Hysteresis = &result.Hysteresis{}
	}
	h := n.doc.Hysteresis
	if p.Phase == result.PhaseOverload {
		h.OverloadOpsPerSec = p.RateOpsPerSec
		return
	}
	h.RecoveryOpsPerSec, h.Recovered = p.RateOpsPerSec, p.Outcome == result.SLOMet
	if p.Response.P99 != nil {
		h.P99AfterUS = *p.Response.P99
	}
	nearest := math.Inf(1)
	for _, q := range n.doc.Probes {
		d := math.Abs(q.RateOpsPerSec - p.RateOpsPerSec)
		if q.N < p.N && q.Outcome == result.SLOMet && d < nearest && q.Response.P99 != nil {
			nearest, h.P99BeforeUS = d, *q.Response.P99
		}
	}
}

// recordTopologyChange remembers the first probe in which the target lost a server without a drill.
func (n *kneeSearch) recordTopologyChange(s *result.Summary) {
	if s.Outages == nil || n.kneeSpec.DuringFault != "" || n.firstTopologyChange != "" {
		return
	}
	if i := slices.IndexFunc(s.Outages.List, func(o result.Outage) bool { return len(o.TopologyChanges) > 0 }); i >= 0 {
		n.firstTopologyChange = fmt.Sprintf("in probe %d, %s", n.probeNumber, outage.DescribeCause(s.Outages.List[i]))
	}
}
