package study

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/experiment"
	"headroom/loadgen/hlog"
	"headroom/loadgen/internal/ratesearch"
	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
	"headroom/workloads"
	"headroom/workloads/expect"
)

// levels returns the level and the rule of each verdict.
func levels(list []result.Verdict) string {
	var words []string
	for _, v := range list {
		words = append(words, string(v.Level), string(v.Rule))
	}
	return strings.Join(words, " ")
}

var p75 = result.Limit{Percentile: "p75", P: 0.75, LatencyUS: 2000}

func TestAProbeEndsAfterThreeSecondsBelowFourFifthsOfItsRate(t *testing.T) {
	j := newProbeEvaluator([]result.Limit{p75}, result.PhaseProbe, false, 1000, nil)
	var running []bool
	for _, ok := range []int64{799, 799, 800, 799, 799, 799} {
		running = append(running, j.addSecond(&drive.Progress{OK: ok, SLO: make([]drive.SLOCount, 1)}))
	}
	expect.DeepEqual(t, "running", running, []bool{true, true, true, true, true, false})
	var p result.Probe
	outcome, lean := j.finish(&result.Summary{Interrupted: true, SLO: []result.LimitTest{{Samples: 9}}}, nil, &p)
	expect.DeepEqual(t, "result", []any{outcome, lean, p.Outcome, p.EndedEarly, p.Reason},
		[]any{result.SLOMissed, result.SLOMissed, result.SLOMissed, true, "less than 80 % of the rate achieved for 3 s"})
}

func TestAnUndecidedProbeLeansByItsShareOfSlowOperations(t *testing.T) {
	f := func(phase string, samples, beyond int64, outcome, lean result.Outcome) (p result.Probe) {
		t.Helper()
		s := &result.Summary{SLO: []result.LimitTest{{Samples: samples, OverLimit: beyond}}}
		gotOutcome, gotLean := newProbeEvaluator([]result.Limit{p75}, phase, false, 1, nil).finish(s, nil, &p)
		expect.DeepEqual(t, fmt.Sprint(phase, beyond), []any{gotOutcome, gotLean}, []any{outcome, lean})
		expect.DeepEqual(t, "tests", p.Tests, []result.LimitTest{{Limit: p75, Samples: samples, OverLimit: beyond, Outcome: result.Undecided}})
		return p
	}
	f(result.PhaseProbe, 200, 50, result.Undecided, result.SLOMet)
	f(result.PhaseProbe, 200, 51, result.SLOMissed, result.SLOMissed)
	f(result.PhaseOverload, 0, 0, result.Undecided, result.SLOMissed)
	f(result.PhaseRecovery, 200, 50, result.SLOMet, result.SLOMet)
	why := f(result.PhaseConfirm, 200, 51, result.SLOMissed, result.SLOMissed).Reason
	if !strings.HasPrefix(why, "25.5 % slower than 2") || !strings.HasSuffix(why, "ms of all operations, 25 % allowed") {
		t.Errorf("got the reason %q, want 25.5 %% against 25 %%", why)
	}
}

func TestADrillPassesByItsOwnSecondsAndRestoredRedundancy(t *testing.T) {
	f := func(slow int64, restored bool, want result.Outcome) {
		t.Helper()
		blocks := &runstats.Blocks{}
		for sec := range 5 {
			h := hlog.NewCounts()
			h.RecordN(1.99e6, 100-slow)
			h.RecordN(2e6+1, slow)
			blocks.Add(sec, h)
		}
		state := &drillState{from: 2 * time.Second, to: 4 * time.Second, redundancyRestored: restored}
		j := newProbeEvaluator([]result.Limit{p75}, result.PhaseConfirm, true, 1000, state)
		second := &drive.Progress{SLO: make([]drive.SLOCount, 1)}
		expect.DeepEqual(t, "the probe runs during the drill", j.addSecond(second), true)
		state.ended.Store(true)
		expect.DeepEqual(t, "the probe runs after the drill", j.addSecond(second), false)
		var p result.Probe
		j.finish(&result.Summary{SLO: make([]result.LimitTest, 1)}, &drive.Report{Blocks: map[string]*runstats.Blocks{drive.AllOps: blocks}}, &p)
		test := p.Tests[0]
		expect.DeepEqual(t, "probe", []any{p.Outcome, test.Samples, test.OverLimit, test.Outcome == result.SLOMet, p.MigrationResponse.Samples},
			[]any{want, int64(200), 2 * slow, slow <= 25, int64(200)})
	}
	f(25, true, result.SLOMet)
	f(26, true, result.SLOMissed)
	f(25, false, result.SLOMissed)

	n := newKnee(KneeSpec{DuringFault: "kill", Downtime: 5 * time.Second})
	n.Spec.Nodes = 3
	expect.DeepEqual(t, "longest kill", n.drillLength(), (2+50+1)*time.Second)
	n.kneeSpec.DuringFault = "rolling-restart"
	expect.DeepEqual(t, "longest rolling restart", n.drillLength(), (2+3*50+1)*time.Second)
}

// newKnee returns a search that starts at 1,000 operations a second and never bisects.
func newKnee(k KneeSpec) *kneeSearch {
	n := &kneeSearch{kneeSpec: &k, observer: experiment.Quiet{},
		Session: experiment.NewSession(experiment.NewSpec(&workloads.Workload{}), experiment.Quiet{}),
		search: ratesearch.New(ratesearch.Config{StartRate: 1000, MaxRate: float64(k.MaxRate),
			Resolution: 9, Budget: time.Hour, ConfirmDuration: k.ConfirmDuration,
			Hysteresis: k.Hysteresis})}
	n.MaxSendRate = 1e6
	return n
}

// concludeAfter adds probes with the given outcomes. Probe i has a p99 of 100*i us and a device that is
// (90+i) % busy. It is offered 80 % of its rate, and achieves 60 %.
func (k *kneeSearch) concludeAfter(outcomes ...result.Outcome) *result.Knee {
	for i, outcome := range outcomes {
		step, _ := k.search.Next(0)
		p := result.Probe{N: i + 1, Phase: step.Phase, RateOpsPerSec: step.Rate, Outcome: outcome, DurationSec: float64(10 + i),
			OfferedOpsPerSec: 0.8 * step.Rate, AchievedOpsPerSec: 0.6 * step.Rate,
			Response:    result.Percentiles{P99: new(100 * float64(i+1))},
			ResourceUse: []result.ResourceUse{{Resource: "device", Utilisation: float64(91+i) / 100, Text: "busy"}}}
		k.doc.Probes = append(k.doc.Probes, p)
		k.trials = append(k.trials, new(experiment.TrialOutcome))
		k.search.RecordOutcome(outcome, result.SLOMet)
	}
	k.updateDocument()
	return &k.doc
}

func TestAKneeQuotesTheProbeAtItsAnswer(t *testing.T) {
	const holds, fails = result.SLOMet, result.SLOMissed
	// The rates are 1,000, 2,000, 4,000, the confirmation at 2,000, the overload at 4,800, and 1,600.
	d := newKnee(KneeSpec{ConfirmDuration: time.Minute, Hysteresis: true, DuringFault: "kill"}).concludeAfter(holds,
		holds, fails, holds, fails, fails)
	expect.DeepEqual(t, "rates",
		[]*float64{d.KneeOpsPerSec, d.LowOpsPerSec, d.HighOpsPerSec}, []*float64{new(2000.0), new(2000.0), new(4000.0)})
	expect.DeepEqual(t, "at the answer", []*float64{d.Response.P99, d.AchievedOverOffered, d.MaxSendRateRatio, &d.ConfirmSec},
		[]*float64{new(400.0), new(0.75), new(1e6 / 1600), new(13.0)})
	expect.DeepEqual(t, "bottleneck", d.Bottleneck, result.Bottleneck{Resource: "device", Utilisation: new(0.93), Text: "at 4000/s busy"})
	expect.DeepEqual(t, "hysteresis",
		d.Hysteresis, &result.Hysteresis{OverloadOpsPerSec: 4800, RecoveryOpsPerSec: 1600, P99BeforeUS: 200, P99AfterUS: 600})
	expect.DeepEqual(t, "verdicts", levels(d.Verdicts), "warn METASTABLE info R13")

	d = newKnee(KneeSpec{ConfirmDuration: time.Minute}).concludeAfter(holds, fails, fails, holds)
	expect.DeepEqual(t, "the bottleneck of the lowest failed rate", d.Bottleneck.Utilisation, new(0.93))
	d = newKnee(KneeSpec{}).concludeAfter(holds)
	expect.DeepEqual(t, "without a failure", []*float64{d.HighOpsPerSec, d.Bottleneck.Utilisation}, []*float64{nil, new(0.91)})
}

func TestAKneeSaysHowWellItsAnswerIsSupported(t *testing.T) {
	const holds, fails = result.SLOMet, result.SLOMissed
	f := func(want string, change func(n *kneeSearch), outcomes ...result.Outcome) {
		t.Helper()
		n := newKnee(KneeSpec{ConfirmDuration: time.Minute, MaxRate: 2000, Hysteresis: true})
		change(n)
		expect.DeepEqual(t, fmt.Sprint(outcomes), levels(n.concludeAfter(outcomes...).Verdicts), want)
	}
	same, interrupt := func(*kneeSearch) {}, func(n *kneeSearch) { n.doc.Interrupted = true }
	f("fail BUDGET fail UNCONFIRMED", same)
	f("fail UNCONFIRMED", interrupt)
	f("fail SLO fail UNCONFIRMED", same, fails)
	f("fail SLO warn UNDECIDED fail UNCONFIRMED", same, result.Undecided)
	f("fail UNCONFIRMED info R13", same, holds)
	f("warn CONTRADICTION fail UNCONFIRMED info R13", same, holds, holds, fails) // the confirmation has failed
	f("fail UNCONFIRMED info R13", interrupt, holds)
	f("info R13", interrupt, holds, fails, holds, fails) // finishStudy adds the interruption
	f("info R13", same, holds, fails, holds, fails, holds)
	f("info MAX info R13", same, holds, holds, holds)
	f("fail GENERATOR-LIMITED info R13", same, holds, result.GeneratorLimited, holds)
	f("info R13", func(n *kneeSearch) { n.MaxSendRate = 1.5 * 800 }, holds, fails, holds)
	f("info R13 warn GENERATOR-LIMITED", func(n *kneeSearch) { n.MaxSendRate = 1199 }, holds, fails, holds)
	f("warn R10 info R13", func(n *kneeSearch) { n.Spec.Nodes = 1 }, holds, fails, holds)
	f("warn BUDGET info R13", func(n *kneeSearch) { n.search.SkippedStep = true }, holds, fails, holds)
	f("fail SLO fail UNCONFIRMED warn OUTAGE", func(n *kneeSearch) {
		n.recordTopologyChange(&result.Summary{Outages: &result.Outages{List: []result.Outage{{TopologyChanges: []string{"node1 left"}}}}})
	}, fails)
}

func TestTheGeneratorIsAtFaultIfServiceTimesWouldHavePassed(t *testing.T) {
	f := func(nodes int, queued, slow int64, want bool) {
		t.Helper()
		n := newKnee(KneeSpec{})
		n.Spec.Nodes, n.Spec.SLO = nodes, []result.Limit{p75}
		r := &drive.Report{TimesHeldBack: queued, SLO: []drive.SLOCount{{Samples: 200, Beyond: 150, ByService: slow}}}
		expect.DeepEqual(t, fmt.Sprint(nodes, queued, slow), n.isGeneratorLimited(r), want)
	}
	f(0, 0, 50, true)
	f(0, 0, 51, false)
	f(0, 1, 50, true) // the arrivals waited behind the generator's own backlog
	f(0, 1, 51, false)
	f(1, 0, 50, false)
}

func TestAProbeHasTheResultsOfItsRun(t *testing.T) {
	s := result.Summary{DurationSec: 7, OfferedOpsPerSec: 900, AchievedOpsPerSec: 800, ResourceUse: []result.ResourceUse{{Resource: "device"}},
		Faults: []result.Fault{{MaxResponseMS: new(20.0)}, {MaxResponseMS: new(50.0)}, {}, {MaxResponseMS: new(30.0)}}}
	s.Generator.SchedulingLag.P99 = new(40.0)
	var p result.Probe
	s.All.Response.Samples = 5
	fillProbe(&p, &s)
	expect.DeepEqual(t, "probe", p, result.Probe{DurationSec: 7, OfferedOpsPerSec: 900, AchievedOpsPerSec: 800,
		ResourceUse: s.ResourceUse, Faults: s.Faults,
		FaultMaxResponseMS: new(50.0), SchedulingLagP99US: new(40.0), Response: result.Percentiles{Samples: 5}})
}

// recoveryOf evaluates an overload in seconds 3 to 6, in which 1,200 of the intended 1,250 operations a second arrive.
func recoveryOf(slo []result.Limit, achieved float64, p99 ...float64) *result.Overload {
	r, doc := &drive.Report{InFlightPeak: 9}, &result.Overload{SLO: slo, RateOpsPerSec: 1000, OverloadShare: 1.25}
	for second, us := range p99 {
		r.Series = append(r.Series, result.SeriesRow{TSec: second, Offered: 1200})
		r.Seconds = append(r.Seconds, runstats.SecondStats{Rate: achieved, P99US: us})
	}
	measureRecovery(r, &OverloadSpec{BeforeDuration: 3 * time.Second, OverloadDuration: 4 * time.Second}, doc)
	doc.Verdicts = recoveryVerdicts(doc, false)
	return doc
}

func TestTheRecoveryThresholdFollowsTheBaseline(t *testing.T) {
	inf, nan := math.Inf(1), math.NaN()
	for want, baseline := range map[float64][]float64{
		2 * 3000: {4000, 3000, 2000}, 200 + 1000: {200, inf, 100}, 9000: {9000, 100, 200}, 2 * 5000: {nan, 5000, nan}, 0: {inf, inf, 1},
	} {
		expect.DeepEqual(t, fmt.Sprint(baseline), recoveryOf(nil, 1200, baseline...).ThresholdUS, want)
	}
	d := recoveryOf([]result.Limit{p75}, 1200, 700, 500, 600, 9000, 5000, 7000, nan, 2000, 2000, nan, 2001, 2000, 2000, 2000, 1)
	expect.DeepEqual(t, "overload", []any{d.ThresholdUS, d.BaselineP99US, d.OverloadP99US, d.RecoverSec, d.InFlightPeak},
		[]any{2000.0, new(600.0), new(7000.0), new(4.0), 9})
}

func TestAnOverloadNeedsThreeSlowSecondsOrTwoPercentLessThroughput(t *testing.T) {
	f := func(want string, achieved float64, p99 ...float64) {
		t.Helper()
		expect.DeepEqual(t, fmt.Sprint(achieved, p99), levels(recoveryOf([]result.Limit{p75}, achieved, p99...).Verdicts), want)
	}
	f("info RECOVERY", 1200, 2000, 2000, 2000, 2001, 1, 2001, 2001, 1, 1, 1)
	f("fail NO-OVERLOAD", 1177, 1, 1, 2001, 2001, 2000, 2001, 1, 2001, 1, 1, 1)
	f("info RECOVERY", 1175, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1) // 98 % of 1,200 is 1,176
	f("fail METASTABLE", 1175, 1, 1, 1, 1, 1, 1, 1, 2001, 1, 1)
	f("fail BASELINE", 1175, 2001, 2001, 1, 1, 1, 1, 1, 1, 1, 1)
}

func TestACalibrationWarnsOfTimerLagAbove200usAt200k(t *testing.T) {
	row := func(waiter string, rate, lagUS float64) result.CalibrationRow {
		return result.CalibrationRow{WaitMethod: waiter, RateOpsPerSec: rate, SchedulingLag: result.Percentiles{P99: &lagUS}}
	}
	doc := result.Calibration{Rows: []result.CalibrationRow{row("timer", 200e3, 200), row("timer", 500e3, 900), row("precise", 200e3, 900),
		row("timer", 200e3, 201)}}
	expect.DeepEqual(t, "verdicts", levels(calibrationVerdicts(&doc)), "warn R10")
}

func TestStudiesRejectSettingsThatCannotWork(t *testing.T) {
	p99 := result.Limit{Percentile: "p99"}
	f := func(err error, wantRejected bool) {
		t.Helper()
		expect.DeepEqual(t, fmt.Sprint("rejected with ", err), err != nil, wantRejected)
	}
	spec := func(nodes int, slo ...result.Limit) *experiment.Spec {
		return &experiment.Spec{Nodes: nodes, GeneratorOptions: experiment.GeneratorOptions{SLO: slo}}
	}
	f((&KneeSpec{Budget: 2, ConfirmDuration: 1}).Check(spec(0, p99)), false)
	f((&KneeSpec{Budget: 2, ConfirmDuration: 2}).Check(spec(0, p99)), true)
	f((&KneeSpec{Budget: 2}).Check(spec(0)), true)
	f((&KneeSpec{Budget: 2, DuringFault: "kill"}).Check(spec(2, p99)), false)
	f((&KneeSpec{Budget: 2, DuringFault: "kill"}).Check(spec(1, p99)), true)
	f((&KneeSpec{Budget: 2, DuringFault: "fire"}).Check(spec(2, p99)), true)
	f(new(OverloadSpec).Check(spec(0, p99)), false)
	f(new(OverloadSpec).Check(spec(0, p99, p99)), true)
	f(new(OverloadSpec).Check(spec(0, p75)), true)
	f(new(OverloadSpec).Check(spec(0, result.Limit{Op: "get", Percentile: "p99"})), true)
}
