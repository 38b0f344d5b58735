package analysis

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/planner/explain"
	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/store/registry"
)

// oneNamespace returns the plan for a measured model and one namespace in memory.
func oneNamespace(t *testing.T, m *model.Model, sets ...string) *planfile.Plan {
	t.Helper()
	q := trial{randomCase{sets: sets, text: "version: 1\nnamespaces: [{name: n, records: 1M, value-size: 500B, reads: 20k/s, writes: 5k/s}]\ndraws: 400\nmax-nodes: 40\n"}, m}
	w, candidates := q.search(t)
	return summarizedPlan(t, w, candidates)
}

// summarizedPlan returns the plan for the candidates of a search, without today's cluster and further searches.
func summarizedPlan(t *testing.T, pl *plan.Planner, candidates []plan.Candidate) *planfile.Plan {
	p := buildPlan(t.Context(), pl, candidates)
	if p.RecommendedIndex != nil {
		p.Options = []planfile.PlanOption{newOption(pl, planfile.OptionPlanned, &candidates[0])}
	}
	return p
}

func TestZonesAddRoundTrips(t *testing.T) {
	f := func(read, write float64, sets ...string) {
		t.Helper()
		a := oneNamespace(t, measuredModel(), sets...).Best().States[0]
		b := oneNamespace(t, measuredModel(), append(sets, "redundancy.zones=3")...).Best().States[0]
		within(t, "read p50 in three zones", *b.P50, *a.P50+read, 0.02)
		within(t, "write p50 in three zones", *b.WriteP50, *a.WriteP50+write, 0.02)
	}
	const hop = 0.125 // to the replica in the client's zone; as long as a read from memory
	f(2+hop, 2)
	f(2+hop, 2, "redundancy.replication-factor=3") // the master still confirms each read
	f(0.6, 0.6, "redundancy.zone-round-trip=300us", "traffic.read-from=master")
	f(1, 1, "commit=master")
	f(1, 2, "redundancy.mode=ap")
	f(0, 2, "redundancy.mode=ap", "traffic.read-from=zone", "redundancy.replication-factor=3")
}

func TestATargetIsEvaluatedWithTheAssumedRoundTrip(t *testing.T) {
	f := func(feasible, assumed bool, sets ...string) {
		t.Helper()
		p := oneNamespace(t, measuredModel(), append([]string{"redundancy.zones=3"}, sets...)...)
		if (p.RecommendedIndex != nil) != feasible || strings.Contains(verboseText(p), "an assumed round trip") != assumed || len(p.UnevaluatedTargets) > 0 {
			t.Errorf("%v: %s", sets, verboseText(p))
		}
	}
	f(false, true, "targets.write-p99=3ms")
	f(true, true, "targets.write-p99=4ms")
	f(true, false, "targets.write-p99=4ms", "redundancy.zone-round-trip=1ms")
	f(true, false)
}

func TestStatedRoundTripsRuleOutATargetWithoutAModel(t *testing.T) {
	f := func(feasible bool, sets ...string) {
		t.Helper()
		p := oneNamespace(t, model.Priors(), append([]string{"redundancy.zones=3", "redundancy.zone-round-trip=5ms"}, sets...)...)
		why, err := WhyZonesTooDistant(plan.Input{Requirements: p.Requirements, Types: testCatalog(t)})
		if (p.RecommendedIndex != nil) != feasible || strings.Contains(verboseText(p), "Not evaluated") != feasible || (why == "") != feasible || err != nil {
			t.Errorf("%v: %q, %v: %s", sets, why, err, verboseText(p))
		}
	}
	f(false, "targets.read-p99=10ms")
	f(true, "targets.read-p99=11ms")
	f(false, "targets.read-p99=5ms", "redundancy.mode=ap")
	f(true, "targets.read-p99=6ms", "redundancy.mode=ap")
	f(false, "targets.read-p99=11ms", "redundancy.zone-round-trip=4ms,5ms,8ms")
	f(false, "targets.degraded-write-p99=9ms")
	f(true, "targets.write-p99=9ms", "commit=master")
	f(true, "targets.read-p99=1ms", "redundancy.zones=1,3")
	f(true, "targets.read-p99=500us", "redundancy.zone-round-trip=0s")
	f(false, "targets.read-p99=1ms", "redundancy.mode=ap", "traffic.read-from=zone", "redundancy.replication-factor=3")
	f(true, "targets.read-p99=1ms", "redundancy.mode=ap", "traffic.read-from=zone", "redundancy.replication-factor=3", "targets.degraded-read-p99=6ms")
}

func TestTheProbabilityIncludesTheModelsError(t *testing.T) {
	testmark.Slow(t)
	f := func(e model.RelativeErrors, sets ...string) int {
		t.Helper()
		m := measuredModel()
		m.Errors = e
		return fewestNodesOf(oneNamespace(t, m, sets...), "even")
	}
	// With an error of 30 % at its p90, a probability of 90 % needs 30 % more CPU.
	exact, rough := f(model.RelativeErrors{}, "reads=3M/s"), f(model.RelativeErrors{Throughput: 0.3}, "reads=3M/s")
	within(t, "nodes with an error of 30 %", float64(rough), 1.3*float64(exact), 0.12)
	if exact, rough = f(model.RelativeErrors{}, "targets.read-p99=750us"), f(model.RelativeErrors{P99: 0.5}, "targets.read-p99=750us"); rough <= exact {
		t.Errorf("%d nodes with an error of 50 %% in the p99, and %d without", rough, exact)
	}
}

// curveModel returns a model whose read p99 is the given microseconds at loads of 10 %, 30 % and so on, each uncertain by a factor.
func curveModel(width float64, p99 ...float64) *model.Model {
	var points []model.LatencyPoint
	for i, us := range p99 {
		points = append(points, model.LatencyPoint{Load: 0.1 + 0.2*float64(i), P50: model.Interval{Value: 100},
			P99: model.Interval{Value: us, Low: us / width, High: us * width}})
	}
	m := measuredModel()
	m.SetCurve("", model.LatencyCurve{Reads: points})
	return m
}

// nodesForTarget returns the nodes for a heavy load with a read p99 target, and whether the plan calls that target undecided.
func nodesForTarget(t *testing.T, m *model.Model, us float64) (nodes int, isUndecided bool) {
	t.Helper()
	p := oneNamespace(t, m, "reads=2M/s", "value-size=100B", "draws=100", fmt.Sprintf("targets.read-p99=%.0fus", us))
	if p.Best() == nil {
		return 0, false
	}
	return p.Best().Nodes, strings.Count(fmt.Sprint(explain.NewAnswer(p, explain.Terminal)), "too noisy") == 1
}

func TestMovingATargetWithinTheMeasuredIntervalKeepsTheCount(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	for seed := range uint64(10) {
		// The curve is flat but for its noise. With an odd seed, it then rises clearly.
		rng := rand.New(rand.NewPCG(seed, 98))
		level, width := logUniform(rng, 2000, 20000), logUniform(rng, 1.3, 3)
		var p99 []float64
		for range 5 - 3*(seed%2) {
			p99 = append(p99, level*logUniform(rng, 0.9, 1.1))
		}
		low, high := slices.Max(p99)/width, slices.Min(p99)*width
		if seed%2 == 1 {
			p99 = append(p99, 20*level, 400*level)
		}
		m := curveModel(width, p99...)

		byResources, isUndecided := nodesForTarget(t, m, 0)
		want, _ := nodesForTarget(t, m, level)
		if isUndecided || seed%2 == 0 && want != byResources || seed%2 == 1 && want <= byResources {
			t.Errorf("seed %d: %d nodes for the target, and %d without one", seed, want, byResources)
		}
		for _, target := range []float64{1.02 * low, logUniform(rng, 1.02*low, 0.98*high), 0.98 * high} {
			if got, isUndecided := nodesForTarget(t, m, target); got != want || target < level && !isUndecided {
				t.Errorf("seed %d: %d nodes for %.0f us (undecided: %v), and %d for %.0f us", seed, got, target, isUndecided, want, level)
			}
		}
		if got, _ := nodesForTarget(t, m, 0.8*level/width); got != 0 {
			t.Errorf("seed %d: %d nodes for a target that every load clearly misses", seed, got)
		}
		if _, isUndecided := nodesForTarget(t, m, 1e4*level); isUndecided {
			t.Errorf("seed %d: a target that every load clearly meets is undecided", seed)
		}
	}
}

func TestATargetIsUndecidedExactlyIfTheRangeInTheTableExceedsIt(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	seen := map[bool]bool{}
	for seed := range uint64(8) {
		rng := rand.New(rand.NewPCG(seed, 123))
		targetMS := logUniform(rng, 5, 20)
		in := deviceInput(t, "storage=dram", fmt.Sprintf("targets.read-p99=%fms", targetMS))
		in.Model = curveModel(logUniform(rng, 2, 8), 2000, 2500, 3000)
		if seed%2 == 1 {
			in.Requirements.Targets.DegradedReadP99 = 1
		}

		p := mustRecommend(t, in)
		if err := AddDeviceRows(t.Context(), p, CatalogDevices(in, p)[:1]); err != nil {
			t.Fatal(err)
		}
		ends := p.DeviceRows[0].ReadP99RangeMS
		isUndecided := strings.Contains(fmt.Sprint(explain.NewAnswer(p, explain.Terminal)), "too noisy to confirm read-p99")
		if ends == nil || isUndecided != (ends[1] > targetMS) {
			t.Errorf("seed %d: the range is %v ms, and a target of %.1f ms is undecided: %v", seed, ends, targetMS, isUndecided)
		}
		seen[isUndecided] = true
	}
	if len(seen) < 2 {
		t.Errorf("want decided and undecided targets, got %v", seen)
	}
}

func TestCPUDependsOnClientsAndLoad(t *testing.T) {
	testmark.Slow(t)
	for _, name := range registry.Names() {
		m := openStore(t, name).Defaults()
		planWith := func(sets ...string) *planfile.Plan {
			if !replicates(openStore(t, name)) {
				sets = append(sets, "redundancy.replication-factor=1")
			}
			return oneNamespace(t, m, sets...)
		}
		e, err := plan.NewEvaluator(planWith(), nil)
		if err != nil {
			t.Fatal(err)
		}
		cost := func(rate, connections, pipeline float64) float64 {
			return e.PredictedCores(plan.TestLoad{
				Nodes: 1, Copies: 1, Reads: rate, RecordBytes: 100,
				Clients: model.Clients{Connections: connections, PipelineDepth: pipeline},
			}) / rate
		}
		light, busy, shared, pipelined := cost(2e3, 200, 1), cost(40e3, 200, 1), cost(40e3, 2, 1), cost(400e3, 200, 32)
		if light < 2*busy || busy < 1.5*shared || busy < 3*pipelined {
			t.Errorf("%s: a get takes %.3g s at light load, %.3g under load, %.3g on two connections and %.3g pipelined", name, light, busy, shared, pipelined)
		}
		if a, b := fewestNodesOf(planWith("reads=2M/s"), "even"), fewestNodesOf(planWith("reads=2M/s", "pipeline=16"), "even"); b >= a {
			t.Errorf("%s: %d nodes without pipelining, and %d with it", name, a, b)
		}
	}
}

func TestAModelWithoutBatchCostsIgnoresTheClientsAndSaysSo(t *testing.T) {
	m := measuredModel()
	m.BatchCPU = model.Estimate{}
	m.ReplicaBatchCPU = model.Estimate{}
	m.WakeCPU = model.Estimate{}
	m.ReplicaWakeCPU = model.Estimate{}
	m.IdleCPU = 0
	a, b := oneNamespace(t, m), oneNamespace(t, m, "pipeline=16")
	if *a.Best().States[0].Resources["cpu"] != *b.Best().States[0].Resources["cpu"] ||
		!strings.Contains(strings.Join(fact.Texts(b.Warnings), ""), "no cost per batch") {
		t.Errorf("warnings %q\n%s", b.Warnings, b.Summary())
	}
}
