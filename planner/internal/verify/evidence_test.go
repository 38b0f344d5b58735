package verify

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"headroom/planner/internal/rig"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/workloads/expect"
)

func TestTheVerdictAndTheFigureFollowTheEvidence(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 1))
		use := []float64{0.25, 0.8}[rng.IntN(2)]
		v := linkVerifier(t, use)
		v.recommended.States = []planfile.StateLoad{{Resources: map[string]*float64{planfile.Network.Key(): &use}}}

		// A ratio of up to 1.5 agrees with the plan.
		var misses, agreements, reliable int
		var ratios []float64
		findings, err := v.runTest(t.Context(), test{run: func(context.Context) ([]finding, error) {
			ratio := []float64{1.1, 1.4, 2, 3, 5}[rng.IntN(5)]
			ratios = append(ratios, ratio)
			c := linkCost(ratio)
			c.whyUnreliable = []string{"", "busy"}[rng.IntN(2)]
			if c.whyUnreliable == "" {
				reliable++
			}
			if ratio <= 1.5 {
				agreements++
			} else if ratio*use > 1 {
				misses++
			}
			return []finding{v.evaluateCost(c)}, nil
		}}, Progress{})
		if err != nil {
			t.Fatal(err)
		}
		v.setVerdicts(findings)
		c := v.result.Checks[slices.IndexFunc(v.result.Checks, func(c planfile.Check) bool { return c.Resource == resourceNetwork })]

		name := fmt.Sprintf("seed %d, use %g, ratios %v: ", seed, use, ratios)
		expect.Equal(t, name+"undecided or refuted", c.Undecided || c.Verdict == planfile.Refuted, misses > 0)
		if c.Verdict == planfile.Refuted {
			expect.Equal(t, name+"misses", misses, 2)
		}
		if agreements == 0 {
			expect.Equal(t, name+"has a figure", c.Measured != nil, reliable == 2)
			expect.Equal(t, name+"worse than planned", c.WorseThanPlanned, reliable == 2)
		}
	}
}

func TestTwoRunsThatDisagreeAreUndecided(t *testing.T) {
	results := map[string]finding{"pass": {verdict: planfile.Consistent}, "refutation": {verdict: planfile.Refuted},
		"miss": {verdict: planfile.NotChecked, isUndecided: true}}
	for a, first := range results {
		for b, second := range results {
			want := results["miss"]
			if a == b {
				want = first
			}
			got := combineRuns(first, second)
			expect.Equal(t, "verdict after a "+a+" and a "+b, got.verdict, want.verdict)
			expect.Equal(t, "undecided after a "+a+" and a "+b, got.isUndecided, want.isUndecided)
		}
	}
}

func TestTwoOfThreeFailureTestsRefuteAPlan(t *testing.T) {
	results := map[rune]finding{'p': {verdict: planfile.Consistent}, 'r': {verdict: planfile.Refuted},
		'v': {verdict: planfile.NotChecked, isUndecided: true, isVoid: true}}

	// Each letter is a run that passes, refutes the plan or is void.
	f := func(runs string, want planfile.Verdict) {
		t.Helper()
		left := []rune(runs)
		got, err := roundVerifier(t).runTest(t.Context(), test{run: func(context.Context) ([]finding, error) {
			next := results[left[0]]
			left, next.resource = left[1:], resourceRedundancy
			return []finding{next}, nil
		}}, Progress{})
		expect.Equal(t, runs+": error", err, nil)
		expect.Equal(t, runs+": verdict", got[0].verdict, want)
		expect.Equal(t, runs+": unused runs", len(left), 0)
	}
	f("p", planfile.Consistent)
	f("vp", planfile.Consistent)
	f("rr", planfile.Refuted)
	for _, tie := range []string{"rp", "rv", "vr"} {
		f(tie+"r", planfile.Refuted)
		f(tie+"p", planfile.NotChecked)
		f(tie+"v", planfile.NotChecked)
	}
}

func TestNoRefutationInAnyRunLeavesAConfirmation(t *testing.T) {
	passed := func(name string) finding {
		return finding{name: name, resource: name, verdict: planfile.Confirmed, confirmedMeasurement: name}
	}
	refuted := func(name string) finding { return finding{name: name, resource: name, verdict: planfile.Refuted} }
	short := passed(resourceRedundancy)
	short.isVoid = true
	runs := [][]finding{{short, passed(resourceFailover)}, {refuted(resourceRedundancy), passed(resourceFailover)},
		{passed(resourceRedundancy), refuted(resourceFailover)}}

	got, err := roundVerifier(t).runTest(t.Context(), test{run: func(context.Context) ([]finding, error) {
		next := runs[0]
		runs = runs[1:]
		return next, nil
	}}, Progress{})
	expect.Equal(t, "error", err, nil)
	for _, f := range got {
		expect.Equal(t, f.name+" is undecided", f.isUndecided, true)
		expect.Equal(t, "confirmed measurement", f.confirmedMeasurement, "")
	}
}

func TestATargetThatIsTooNoisyToConfirmDoesNotPass(t *testing.T) {
	latency := resources[slices.Index(Resources(), resourceLatency)]
	f := func(isNoisy bool, measured, want planfile.Verdict) {
		t.Helper()
		v := roundVerifier(t)
		v.Plan.UnevaluatedTargets = []planfile.UnevaluatedTarget{{Target: "targets.read-p99", Undecided: isNoisy}}
		check := v.checkResource(latency, []finding{{resource: resourceLatency, verdict: measured}}, plan.Correction{})
		expect.Equal(t, "verdict", check.Verdict, want)
	}
	f(false, planfile.Consistent, planfile.Consistent)
	f(true, planfile.Consistent, planfile.NotChecked)
	f(true, planfile.Refuted, planfile.Refuted)
}

func TestAnUndecidedResourceKeepsThePlanFromPassing(t *testing.T) {
	outcome, _ := overallVerdict([]planfile.Check{
		{Verdict: planfile.NotChecked, Undecided: true}, {Verdict: planfile.Confirmed, Bottleneck: true}})
	expect.Equal(t, "outcome", outcome, planfile.NotChecked)
}

func TestOnlyAnotherClusterIsTestedAgain(t *testing.T) {
	var s PlanSeries
	f := func(nodes int, conditions string, want bool) {
		t.Helper()
		v := roundVerifier(t)
		v.recommended.Nodes = nodes
		s.shareRuns(v)

		ran := false
		_, err := v.lookupOrRun(runKey{"load", conditions}, func() (*rig.Run, error) {
			ran = true
			return &rig.Run{}, nil
		})
		expect.Equal(t, "error", err, nil)
		expect.Equal(t, "ran", ran, want)
	}
	f(6, "a", true)
	f(6, "b", false)
	f(7, "b", true)
	f(8, "b", false)
}

func TestANegligibleCostNeedsNoNewPlan(t *testing.T) {
	for use, want := range map[float64]bool{0.001: false, 0.25: true} {
		v := linkVerifier(t, use)
		s := PlanSeries{costlierFindings: []finding{v.evaluateCost(linkCost(2))}}
		m, _ := s.RaiseCosts(v.evaluator.Model)
		expect.Equal(t, fmt.Sprint("planned again after doubling a utilization of ", use), m != nil, want)
	}
}
