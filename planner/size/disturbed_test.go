package size

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/loadgen/rounds"
	"headroom/planner/analysis"
	"headroom/planner/explain"
	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/workloads/expect"
)

func TestADisturbedLatencyDoesNotRuleOutEveryCluster(t *testing.T) {
	testmark.Slow(t)
	const by = result.ByOtherProcess
	for _, c := range []struct {
		name            string
		idleUS          float64             // the median; the target for the p99 is 10,000 us
		step, rounds    result.Interference // with another step, and with the rounds
		ignored, missed bool
	}{
		{name: "slow on a quiet machine", idleUS: 20_000, missed: true},
		{name: "slow and disturbed", idleUS: 20_000, step: by, rounds: by, ignored: true},
		{name: "slow in undisturbed rounds too", idleUS: 20_000, step: by, ignored: true, missed: true},
		{name: "fast although disturbed", idleUS: 100, step: by, rounds: by},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg := config(t)
			cfg.Requirements = parse(t, "- {name: a, records: 1M, reads: 1k/s}\ntargets: {read-p99: 10ms}\ncatalog: {types: [i4i.xlarge]}\ndraws: 100")
			cfg.Type = "i4i.xlarge"
			j, err := prepareJob(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}
			if c.step != "" {
				j.disturbances = []planfile.Disturbance{{Step: "idle latency", Cause: c.step}}
			}
			s, m := j.devices[0], fitted(t)
			point := result.CurvePoint{OpsPerSec: 2000, MeetsLimits: c.idleUS < 10_000, LimitedBy: c.rounds}
			j.progress = &progressTracker{}
			s.curve = &result.Curve{Name: s.label, Device: &s.Device, Nodes: 2, Points: []result.CurvePoint{point}}
			m.IdleReadLatency, m.IdleWriteLatency = model.Lognormal(c.idleUS, 0.3), model.Lognormal(c.idleUS, 0.3)
			if m, err = j.recommendAndVerify(t.Context(), m, &fakeVerifier{}); err != nil {
				t.Fatal(err)
			}
			p := j.recommended.plan
			if got := p.Sizing.AllOptionsFail(); got != c.missed {
				t.Errorf("AllOptionsFail() = %v, want %v: %+v", got, c.missed, p.Sizing.Options)
			}
			if err := j.planLowCPUCase(t.Context()); err != nil || p.Sizing.DisturbanceMatters() != c.ignored {
				t.Errorf("error %v; want doubt only if the plan ignores a latency that may be real: %+v", err, p.Sizing)
			}
			noted := slices.Contains(fact.Texts(p.Sizing.Notes), ignoredLatencyNote.String())
			if noted != c.ignored || m.HasLatency() == c.ignored || (len(p.UnevaluatedTargets) > 0) != c.ignored {
				t.Errorf("note %v, model predicts latency %v, unevaluated targets %+v; want latency ignored: %v", noted, m.HasLatency(), p.UnevaluatedTargets, c.ignored)
			}
		})
	}
}

func TestADisturbanceStaysInTheModelAndWidensItsErrors(t *testing.T) {
	f := func(disturbed timingSet, want model.RelativeErrors) {
		t.Helper()
		var j job
		m := &model.Model{Errors: model.RelativeErrors{Throughput: 0.6}}
		j.addDisturbance(planfile.Disturbance{Cause: result.BySteal}, disturbed)
		j.recordDisturbances(m)
		expect.DeepEqual(t, "errors", m.Errors, want)
		expect.Equal(t, "cause", m.Host.DisturbedBy, "CPU steal time")
	}
	f(cpuTime, model.RelativeErrors{Throughput: 0.65})
	f(idleLatency|recoveryTime, model.RelativeErrors{Throughput: 0.6, P99: 0.25, Rebuild: 0.25})

	m := fitted(t)
	m.Host.DisturbedBy = "other processes"
	p, err := analysis.MakePlan(t.Context(), plan.Input{Model: m, Requirements: parse(t, "- {name: a, records: 1M}\ncatalog: {types: [i4i.xlarge]}")})
	if err != nil || !strings.Contains(explain.NewAnswer(p, explain.Terminal).Unsure, "other processes disturbed") {
		t.Errorf("a later plan does not mention the disturbance; error %v", err)
	}
}

func TestOnlyADisturbanceOfTheBottleneckMovesTheAnswer(t *testing.T) {
	testmark.Slow(t)
	f := func(namespace string, bytesError float64, moves bool) {
		t.Helper()
		cfg, m := config(t), fitted(t)
		cfg.Type, cfg.Devices, m.Errors.Bytes = "i4i.xlarge", []string{"dram"}, bytesError
		j := plannedJob(t, cfg, m, "- {name: a, "+namespace+"}\ncatalog: {types: [i4i.xlarge]}")
		s := j.recommended.plan.Sizing
		s.Disturbed = true
		if err := j.planLowCPUCase(t.Context()); err != nil || s.DisturbanceMatters() != moves {
			t.Errorf("%s: the low case is %+v, error %v; want the answer to move: %v", namespace, s.LowCPUCase, err, moves)
		}
	}
	f("records: 40M, value-size: 1KiB, reads: 1k/s", 0, false)
	f("records: 40M, value-size: 1KiB, reads: 1k/s", 0.3, true)
	f("records: 1M, reads: 300k/s", 0, true)
}

func TestADeviceIsDisturbedByItsOwnSlicesOnly(t *testing.T) {
	const lightLoad = 1000
	f := func(closed, reference result.Interference, want timingSet) {
		t.Helper()
		own := &rounds.Series{LightLoad: lightLoad, Samples: []rounds.Sample{
			{LimitedBy: closed},
			{Step: rounds.Step{Load: lightLoad}, LimitedBy: reference},
		}}
		// The p99 of a time-dilated device inherits the mark of the loads in memory that contribute to it.
		s := &deviceType{curve: &result.Curve{Summary: &result.CurveSummary{P99US: &result.Estimate{LimitedBy: result.BySteal}}}}

		var j job
		j.recordCurveDisturbance(s, own)
		if j.disturbedTimings != want {
			t.Errorf("limited by %q and %q: timings %b, want %b", closed, reference, j.disturbedTimings, want)
		}
	}
	f("", "", 0)
	f(result.ByGenerator, result.ByGenerator, 0)
	f("", result.BySteal, idleLatency)
	f(result.ByOtherProcess, "", cpuTime|idleLatency)
}

func TestAnImpreciseCPUTimeIsNamedOnlyIfItAddsServers(t *testing.T) {
	testmark.Slow(t)
	const boundByCPU, boundByMemory = "records: 1M, reads: 330k/s", "records: 40M, value-size: 1KiB, reads: 1k/s"
	f := func(namespace string, spread float64, want bool) {
		t.Helper()
		cfg, m := config(t), fitted(t)
		cfg.Type, cfg.Devices = "i4i.xlarge", []string{"dram"}
		m.Errors.Throughput = 0
		j := plannedJob(t, cfg, m, "- {name: a, "+namespace+"}\ncatalog: {types: [i4i.xlarge]}")
		j.devices[0].curve.Summary.CPUUS = &result.Estimate{Value: 30, Low: 30 / spread, High: 30 * spread}
		p := j.recommended.plan
		if err := j.planLowCPUCase(t.Context()); err != nil {
			t.Fatal(err)
		}

		low, unsure := p.Sizing.LowCPUCase, explain.NewAnswer(p, explain.Terminal).Unsure
		if (low != nil) != want || strings.Contains(unsure, "at the low end") != want {
			t.Fatalf("%s, spread %g: the low case is %+v, and the answer says %q; want one: %v", namespace, spread, low, unsure, want)
		}
		if want && (low.Servers >= p.Options[0].Servers || !strings.Contains(unsure, fmt.Sprint(low.Servers, " x i4i.xlarge"))) {
			t.Errorf("%d servers are planned, the low case has %d, and the answer says %q", p.Options[0].Servers, low.Servers, unsure)
		}
	}
	f(boundByCPU, 1.5, true)
	f(boundByCPU, 1.01, false)
	f(boundByMemory, 1.5, false)
}

func TestAClusterThatWouldJustCopeIsNotTheCheaperAnswer(t *testing.T) {
	testmark.Slow(t)
	cfg := config(t)
	cfg.Type, cfg.Devices = "i4i.xlarge", []string{"dram"}
	j := plannedJob(t, cfg, fitted(t), "- {name: a, records: 1M, reads: 1000k/s, writes: 10k/s}\ncatalog: {types: [i4i.xlarge]}\n"+
		"today: {store: headroom, type: i4i.xlarge, servers: 3}")
	if err := j.planLowCPUCase(t.Context()); err != nil {
		t.Fatal(err)
	}

	p := j.recommended.plan
	if low := p.Sizing.LowCPUCase; low == nil || low.Servers <= 3 || low.Servers >= p.Options[0].Servers {
		t.Errorf("the low case is %+v, want between today's 3 servers and the planned %d", low, p.Options[0].Servers)
	}
}
