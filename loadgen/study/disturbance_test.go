package study

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/experiment"
	"headroom/loadgen/internal/ratesearch"
	"headroom/loadgen/result"
	"headroom/workloads"
)

func TestADisturbanceMustBeLargeEnoughToExplainTheFailure(t *testing.T) {
	const ms = time.Millisecond
	f := func(g result.Generator, slow int64, want string) {
		t.Helper()
		tests := []result.LimitTest{{Limit: result.Limit{P: 0.99, LatencyUS: 20_000}, Samples: 1000, OverLimit: slow}}
		got := findDisturbance(&result.Summary{DurationSec: 10, Generator: g}, tests, false).text
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%d slow operations with %+v and %v %% steal time: %q, want %q", slow, g.Health, g.StealPct, got, want)
		}
	}
	paused := result.Generator{Health: &result.Health{Paused: 300 * ms, LongestPause: 100 * ms}}
	f(paused, 50, "starved")
	f(paused, 500, "")
	f(paused, 10, "")
	f(result.Generator{Health: &result.Health{Paused: 300 * ms, LongestPause: 3 * ms}}, 50, "")
	f(result.Generator{Health: &result.Health{Throttled: 300 * ms}}, 50, "throttled")
	f(result.Generator{StealPct: 3}, 50, "hypervisor")
	f(result.Generator{StealPct: 3}, 500, "")
}

// searchDisturbed searches a target whose knee is at 10,000 operations per second. A probe also fails if
// disturb returns true.
func searchDisturbed(d disturbance, disturb func(probe int) bool) *result.Knee {
	n := &kneeSearch{kneeSpec: &KneeSpec{ConfirmDuration: time.Minute}, start: time.Now(),
		Session: experiment.NewSession(experiment.NewSpec(&workloads.Workload{}), experiment.Quiet{}),
		search: ratesearch.New(ratesearch.Config{StartRate: 1000, Resolution: 0.05, Budget: time.Hour, MaxProbeDuration: 10 * time.Second,
			ConfirmDuration: time.Minute})}
	for step, ok := n.search.Next(0); ok; step, ok = n.search.Next(0) {
		p := result.Probe{N: len(n.doc.Probes) + 1, Phase: step.Phase, RateOpsPerSec: step.Rate, Outcome: result.SLOMissed}
		switch {
		case disturb(p.N):
			n.reviewFailure(&p, d)
		case step.Rate > 10_000:
			n.reviewFailure(&p, disturbance{})
		default:
			p.Outcome = result.SLOMet
		}
		n.addProbe(p, p.Outcome)
	}
	n.updateDocument()
	return &n.doc
}

func TestDisturbedProbesDoNotMoveTheKnee(t *testing.T) {
	want := *searchDisturbed(disturbance{}, func(int) bool { return false }).KneeOpsPerSec
	if want < 9500 || want > 10_000 {
		t.Fatalf("the undisturbed search finds %v, want 9,500 to 10,000", want)
	}
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 0))
		first, second := 1+r.IntN(3), 7+r.IntN(5)
		k := searchDisturbed(disturbance{text: "paused"}, func(n int) bool { return n == first || n == first+1 || n == second+2 })
		if k.KneeOpsPerSec == nil || *k.KneeOpsPerSec != want || !k.Confirmed {
			t.Errorf("seed %d: probes %+v, want the answer %v", seed, k.Probes, want)
		}
	}
	for stalled := 1; stalled < 20; stalled++ {
		k := searchDisturbed(disturbance{}, func(n int) bool { return n == stalled })
		if *k.KneeOpsPerSec != want || hasRule(k, result.RuleContradiction) {
			t.Errorf("after an unexplained failure of probe %d: %v with %v, want %v", stalled, *k.KneeOpsPerSec, k.Verdicts, want)
		}
	}
}

func TestASearchWithoutAnAnswerNamesTheCauseAndTheRange(t *testing.T) {
	f := func(k *result.Knee, want ...string) {
		t.Helper()
		var texts string
		for _, v := range k.Verdicts {
			texts += string(v.Level) + " " + string(v.Rule) + ": " + v.Text + "\n"
		}
		for _, w := range want {
			if k.KneeOpsPerSec != nil || !strings.Contains(texts, w) || strings.Contains(texts, "no rate held") {
				t.Errorf("answer %v with the verdicts\n%swant none, and %q", k.KneeOpsPerSec, texts, w)
			}
		}
	}
	f(searchDisturbed(disturbance{text: "throttled", isGenerator: true}, func(int) bool { return true }),
		"fail GENERATOR-LIMITED", "warn DISTURBED", "throttled")
	drifted := &kneeSearch{kneeSpec: &KneeSpec{}, search: ratesearch.New(ratesearch.Config{}),
		Session: experiment.NewSession(experiment.NewSpec(&workloads.Workload{}), experiment.Quiet{})}
	drifted.doc.Probes = []result.Probe{{RateOpsPerSec: 1000, Outcome: result.SLOMet}, {RateOpsPerSec: 4000, Outcome: result.SLOMet},
		{RateOpsPerSec: 700, Outcome: result.SLOMissed}}
	drifted.updateDocument()
	f(&drifted.doc, "1000/s to 4000/s", "Latency varies over time")
}

func TestAConfirmationNeedsEnoughSamples(t *testing.T) {
	for samples, want := range map[int64]result.Outcome{656: result.Undecided, 657: result.SLOMet} {
		j := newProbeEvaluator([]result.Limit{{P: 0.99}}, result.PhaseConfirm, false, 10, nil)
		if got, _ := j.finish(&result.Summary{SLO: []result.LimitTest{{Samples: samples}}}, nil, &result.Probe{}); got != want {
			t.Errorf("p99 with %d fast operations: %s, want %s", samples, got, want)
		}
	}
}
