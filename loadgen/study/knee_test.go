package study

import (
	"slices"
	"testing"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/experiment"
	"headroom/loadgen/internal/ratesearch"
	"headroom/loadgen/result"
	"headroom/workloads"
)

// feed gives a judge seconds with n operations, beyond of them slow and ok
// answered, until it ends the probe.
func feed(j *probeEvaluator, n, beyond, ok int64) (seconds int) {
	var sum drive.SLOCount
	for seconds = 1; seconds <= 20; seconds++ {
		sum.Samples += n
		sum.Beyond += beyond
		if !j.addSecond(&drive.Progress{OK: ok, SLO: []drive.SLOCount{sum}}) {
			return seconds
		}
	}
	return 0
}

func TestAProbeEndsWhenItIsDecided(t *testing.T) {
	slo := []result.Limit{{Percentile: "p99", P: 0.99, LatencyUS: 2000}}
	f := func(phase string, n, beyond, ok int64, most int, want result.Outcome) {
		t.Helper()
		j := newProbeEvaluator(slo, phase, false, float64(n), &drillState{})
		got := feed(j, n, beyond, ok)
		outcome := j.decide()
		if j.overloadReason != "" {
			outcome = result.SLOMissed
		}
		if most == 0 && got != 0 || most > 0 && (got == 0 || got > most) || outcome != want {
			t.Errorf("%s with %d of %d slow, %d answered: ended after %d s, %s; want %d, %s", phase, beyond, n, ok, got, outcome, most, want)
		}
	}
	f(result.PhaseProbe, 5000, 5, 5000, 5, result.SLOMet)
	f(result.PhaseProbe, 5000, 500, 5000, 4, result.SLOMissed)
	f(result.PhaseProbe, 5000, 50, 5000, 0, result.Undecided) // exactly at the limit
	f(result.PhaseBisect, 5000, 0, 3000, 4, result.SLOMissed) // a growing backlog, not yet slow
	f(result.PhaseConfirm, 5000, 5, 5000, 0, result.SLOMet)   // as long as was asked for
	f(result.PhaseConfirm, 5000, 500, 5000, 4, result.SLOMissed)
	f(result.PhaseOverload, 5000, 500, 5000, 0, result.SLOMissed) // an overload lasts
}

func TestADrillIsEvaluatedOnlyOverItsOwnSeconds(t *testing.T) {
	s := &drillState{from: 2500 * time.Millisecond, to: 7100 * time.Millisecond}
	r := &drive.Report{Seconds: nil}
	if from, to := s.window(r); from != 2 || to != 1 {
		t.Errorf("a drill under way: %d to %d", from, to)
	}
	s.ended.Store(true)
	if from, to := s.window(r); from != 2 || to != 8 {
		t.Errorf("a drill from 2.5 s to 7.1 s is judged from %d to %d, want 2 to 8", from, to)
	}
}

func TestASearchWithoutAnAnswerKeepsNothingOfAnEarlierOne(t *testing.T) {
	v := 9.0
	n := &kneeSearch{kneeSpec: &KneeSpec{}, Session: experiment.NewSession(experiment.NewSpec(&workloads.Workload{}), experiment.Quiet{}),
		search: ratesearch.New(ratesearch.Config{})}
	n.doc.Response.P99, n.doc.MaxSendRateRatio, n.doc.AchievedOverOffered = &v, &v, &v
	n.doc.Probes = []result.Probe{{RateOpsPerSec: 2250, Outcome: result.SLOMet}, {RateOpsPerSec: 2250, Outcome: result.SLOMissed}}
	n.updateDocument()
	if d := &n.doc; d.KneeOpsPerSec != nil || d.Response.P99 != nil || d.MaxSendRateRatio != nil || d.AchievedOverOffered != nil {
		t.Errorf("no answer, and yet figures at it: %+v", d)
	}
	for _, v := range n.doc.Verdicts {
		if v.Rule == "R13" || v.Text == "no rate held the SLO" {
			t.Errorf("no answer after a probe that held: %+v", v)
		}
	}
}

// searched returns the document of a search whose probes have the outcomes that try returns.
func searched(budget time.Duration, try func(ratesearch.Step) result.Outcome) *result.Knee {
	n := &kneeSearch{kneeSpec: &KneeSpec{ConfirmDuration: time.Minute},
		Session: experiment.NewSession(experiment.NewSpec(&workloads.Workload{}), experiment.Quiet{}),
		search: ratesearch.New(ratesearch.Config{StartRate: 1000, Resolution: 0.05, Budget: budget, MaxProbeDuration: 10 * time.Second,
			ConfirmDuration: time.Minute})}
	var spent time.Duration
	for step, ok := n.search.Next(0); ok; step, ok = n.search.Next(spent) {
		p := result.Probe{N: len(n.doc.Probes) + 1, Phase: step.Phase, RateOpsPerSec: step.Rate, Outcome: try(step)}
		n.doc.Probes, spent = append(n.doc.Probes, p), spent+step.Length
		n.search.RecordOutcome(p.Outcome, result.SLOMet)
	}
	n.updateDocument()
	return &n.doc
}

func hasRule(k *result.Knee, rule result.Rule) bool {
	return slices.ContainsFunc(k.Verdicts, func(v result.Verdict) bool { return v.Rule == rule })
}

func TestAKneeReportsTheConfirmedRateAndContradictions(t *testing.T) {
	for _, lasting := range []float64{40_000, 26_000} {
		k := searched(time.Hour, func(s ratesearch.Step) result.Outcome {
			if s.Rate > 40_000 || s.Phase == result.PhaseConfirm && s.Rate > lasting {
				return result.SLOMissed
			}
			return result.SLOMet
		})
		if !k.Confirmed || *k.KneeOpsPerSec != k.Confirmation().RateOpsPerSec || hasRule(k, "CONTRADICTION") != (lasting < 40_000) {
			t.Errorf("a target that sustains %.0f: answer %.0f, verdicts %v", lasting, *k.KneeOpsPerSec, k.Verdicts)
		}
	}
}

func TestAnUndecidedProbeIsNotReportedAsTheKnee(t *testing.T) {
	k := searched(15*time.Second, func(ratesearch.Step) result.Outcome { return result.Undecided })
	if len(k.Probes) != 1 || k.KneeOpsPerSec != nil || !hasRule(k, "UNDECIDED") {
		t.Errorf("answer %v after %v, verdicts %v", k.KneeOpsPerSec, k.Probes, k.Verdicts)
	}
}
