package analysis

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"headroom/hack/testmark"
	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

const scenarioBase = `version: 1
draws: 100
namespaces: [{name: a, records: 30M, value-size: 500B, reads: 150k/s, writes: 20k/s}]
catalog: {types: [r6g.large, r6g.xlarge, r7g.xlarge, m7g.2xlarge, r6gd.2xlarge]}
`

func TestEveryScenarioMatchesASeparatePlan(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	answerTo := func(sets ...string) (plan.Input, *planfile.Plan) {
		t.Helper()
		in := plan.Input{Requirements: parse(t, scenarioBase), Shapes: sharedShapes}
		if err := in.Requirements.Set(sets...); err != nil {
			t.Fatal(err)
		}
		p, err := MakePlan(t.Context(), in)
		if err != nil {
			t.Fatal(err)
		}
		return in, p
	}
	in, p := answerTo("budget-usd-per-hour=1.5")
	if err := AddScenarios(t.Context(), p, in); err != nil {
		t.Fatal(err)
	}
	p.Scenarios = slices.DeleteFunc(p.Scenarios, func(s planfile.Scenario) bool { return s.DataFactor > 0 })
	costs, planned, over := map[float64]bool{}, 0, 0
	for _, s := range p.Scenarios {
		sets := []string{fmt.Sprintf("reads=%.0f/s", 150e3*s.LoadFactor), fmt.Sprintf("writes=%.0f/s", 20e3*s.LoadFactor), "catalog.price=" + string(s.Price),
			fmt.Sprint("redundancy.fail-nodes=", s.FailNodes),
			fmt.Sprint("redundancy.fail-zones=", s.FailRacks), fmt.Sprint("redundancy.zones=", 1+2*s.FailRacks)}
		if s.FailNodes > 1 { // otherwise the replication factor stays open
			sets = append(sets, fmt.Sprint("redundancy.replication-factor=", s.FailNodes+1))
		}
		_, own := answerTo(sets...)
		want := own.Summarize().ForScenario()
		if s.IsBaseline {
			want, planned = p.Summarize().ForScenario(), planned+1
		}
		want.OverBudget = planfile.OrInf(want.USDPerMonth) > 1.5*planfile.HoursPerMonth
		if d := cmp.Diff(want, s.PlanOption); d != "" {
			t.Errorf("%g times the load, %+v, %s (-plan +scenario):\n%s", s.LoadFactor, s.FailureTolerance, s.Price, d)
		}
		if s.OverBudget {
			over++
		}
		costs[planfile.OrInf(s.USDPerMonth)] = true
	}
	if len(p.Scenarios) < 24 || len(costs) < 12 || planned != 1 || over == 0 || over == len(p.Scenarios) {
		t.Errorf("%d scenarios with %d different costs, %d planned, %d over budget", len(p.Scenarios), len(costs), planned, over)
	}
}

func TestScenariosCoverAllAllowedClouds(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	answerTo := func(sets ...string) (plan.Input, *planfile.Plan) {
		t.Helper()
		in := plan.Input{Requirements: parse(t, scenarioBase), Shapes: sharedShapes, Now: time.Date(2040, 1, 1, 0, 0, 0, 0, time.UTC)}
		if err := in.Requirements.Set(append([]string{"catalog.types=E4ps_v6,r7g.xlarge,c4a-highmem-4", "catalog.provider=all"}, sets...)...); err != nil {
			t.Fatal(err)
		}
		p, err := MakePlan(t.Context(), in)
		if err != nil {
			t.Fatal(err)
		}
		return in, p
	}
	in, p := answerTo()
	if err := AddScenarios(t.Context(), p, in); err != nil {
		t.Fatal(err)
	}
	providers := map[string]bool{}
	for _, s := range p.Scenarios {
		if s.DataFactor > 0 || s.LoadFactor != 1 || s.FailNodes != 1 {
			continue
		}
		_, own := answerTo("catalog.price="+string(s.Price),
			fmt.Sprint("redundancy.fail-zones=", s.FailRacks), fmt.Sprint("redundancy.zones=", 1+2*s.FailRacks))
		if d := cmp.Diff(own.Summarize().ForScenario(), s.PlanOption); d != "" {
			t.Errorf("%+v, %s (-plan +scenario):\n%s", s.FailureTolerance, s.Price, d)
		}
		if warnings := fmt.Sprint(own.Warnings); s.StalePriceDate == "" || !strings.Contains(warnings, "dates from "+s.StalePriceDate) {
			t.Errorf("%+v, %s: the price dates from %q, but the plan warns %s", s.FailureTolerance, s.Price, s.StalePriceDate, warnings)
		}
		providers[s.Provider] = true
	}
	if len(providers) < 2 {
		t.Errorf("all scenarios are at %v", providers)
	}
}

// NearTies abandons candidates that Search evaluates.
func TestTheBestNearTieIsTheRecommendationOfSearch(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	for _, name := range []string{"fraud", "sessions", "carts"} {
		planner := func(price catalog.PriceType) *plan.Planner {
			r, err := requirements.Load(name)
			if err == nil {
				err = r.Set("draws=100", "max-nodes=24", "catalog.types=r6gd.*,r7g.*,i4i.*,c4a-highmem-*,E*ps_v6*", "catalog.price="+string(price))
			}
			if err != nil {
				t.Fatal(err)
			}
			return mustPlanner(t, plan.Input{Requirements: r, Shapes: sharedShapes})
		}
		var markets []plan.Market
		for _, price := range catalog.PriceTypes {
			markets = append(markets, plan.Market{Price: price})
		}
		for i, ties := range planner(catalog.PriceTypes[0]).NearTies(t.Context(), markets) {
			got := planfile.Best(ties, func(c plan.Candidate) planfile.Score { return c.Score() })
			got.AddEvidence()
			want, err := planner(catalog.PriceTypes[i]).Search(t.Context())
			if err != nil || !want[0].Feasible {
				t.Fatalf("%s, %s: no recommendation: %v", name, catalog.PriceTypes[i], err)
			}
			if d := cmp.Diff([]any{want[0].MachineType.Name, want[0].Layout.Nodes, want[0].Layout.Copies, want[0].Layout.Racks, want[0].TotalUSDPerHour(), want[0].NextSmaller},
				[]any{got.MachineType.Name, got.Layout.Nodes, got.Layout.Copies, got.Layout.Racks, got.TotalUSDPerHour(), got.NextSmaller}); d != "" {
				t.Errorf("%s, %s (-Search +NearTies):\n%s", name, catalog.PriceTypes[i], d)
			}
		}
	}
}

func TestAStoredPlanIsReproducedWithItsModel(t *testing.T) {
	m := measuredModel()
	m.Errors.Rebuild = 0.5 // widening it twice would lower the probability
	file := filepath.Join(t.TempDir(), "plan.json")
	first := withModel(t, m, "targets.rebuild=20m")
	if err := first.Write(file); err != nil {
		t.Fatal(err)
	}
	p, _, err := planfile.Open(filepath.Dir(file))
	if err != nil {
		t.Fatal(err)
	}
	in, err := InputFromPlan(p, filepath.Dir(file))
	if err != nil {
		t.Fatal(err)
	}
	in.Types, in.Shapes = testCatalog(t)[:1], sharedShapes
	again, err := MakePlan(t.Context(), in)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(first.Summarize(), again.Summarize()); d != "" ||
		first.VerificationBasis.Model.MigrateBytesPerSec != again.VerificationBasis.Model.MigrateBytesPerSec {
		t.Errorf("rebuild rate %v, then %v; the answer (-first +again):\n%s", first.VerificationBasis.Model.MigrateBytesPerSec, again.VerificationBasis.Model.MigrateBytesPerSec, d)
	}
}

func TestAToleranceRaisesReplicasAndZonesOnlyAsNeeded(t *testing.T) {
	f := func(copies, racks []int, failRacks int, to planfile.FailureTolerance, wantCopies, wantRacks []int) {
		t.Helper()
		got := requirements.Redundancy{Copies: copies, Racks: racks, FailNodes: 5, FailRacks: failRacks}
		setTolerance(&got, to, 8)
		wantSame(t, "redundancy", got, requirements.Redundancy{Copies: wantCopies, Racks: wantRacks,
			FailNodes: to.FailNodes, FailRacks: to.FailRacks})
	}
	f([]int{1, 2, 3}, []int{2}, 0, planfile.FailureTolerance{FailNodes: 1}, []int{2, 3}, []int{2})
	f([]int{2}, []int{3}, 1, planfile.FailureTolerance{FailNodes: 2}, []int{3}, []int{1})
	f([]int{1}, []int{1, 2}, 0, planfile.FailureTolerance{FailRacks: 1}, []int{2}, []int{3})
	f([]int{2}, []int{2, 3, 4}, 0, planfile.FailureTolerance{FailNodes: 1, FailRacks: 1}, []int{2}, []int{3, 4})
	f([]int{2}, []int{2}, 1, planfile.FailureTolerance{FailNodes: 1, FailRacks: 1}, []int{2}, []int{2})
}

func TestScenariosCoverFourLoadLevelsForEachFailureTolerance(t *testing.T) {
	r := smallWith(t, "updates=30/s", "deletes=20/s", "budget-usd-per-hour=1", "redundancy.fail-nodes=0",
		"redundancy.replication-factor=1")
	r.Namespaces[0].InsertRate = model.Exact(7)
	in := plan.Input{Requirements: r}
	scenariosFor := func(required planfile.FailureTolerance) ([]planfile.Scenario, []*group) {
		p := &planfile.Plan{Requirements: r.Clone()}
		p.Requirements.Redundancy.FailNodes = required.FailNodes
		levels, err := levelsOf(in, p)
		if err != nil {
			t.Fatal(err)
		}
		return scenarioGroups(&levels, []plan.Input{in})
	}
	list, _ := scenariosFor(planfile.FailureTolerance{FailNodes: 2})
	wantSame(t, "scenarios", len(list), 3*3*4)
	list, groups := scenariosFor(planfile.FailureTolerance{})
	wantSame(t, "scenarios with a further tolerance", len(list), 3*4*4)
	for i, s := range list {
		changed := groups[i].variants[0].Requirements
		load, n, red := []float64{1, 1.5, 2, 3}[i%4], changed.Namespaces[0], changed.Redundancy
		want := [][2]int{{0, 0}, {1, 0}, {2, 0}, {1, 1}}[i/4%4]
		records := []float64{1e6, 0.5e6, 2e6}[i/16]
		wantSame(t, "tolerance", [][2]int{{s.FailNodes, s.FailRacks}, {red.FailNodes, red.FailRacks}}, [][2]int{want, want})
		wantSame(t, "load, budget, records and rates",
			[]float64{s.LoadFactor, changed.Budget.P50, n.Records.P50, n.Reads.P50, n.Writes.P50, n.Updates.P50, n.Deletes.P50,
				n.InsertRate.P50},
			[]float64{load, 0, records, load * 10e3, load * 1e3, load * 30, load * 20, load * 7})
	}
}

func TestADataScenarioMatchesAPlanForThatManyRecords(t *testing.T) {
	t.Parallel()
	in := marketInput(t, "valkey", "records=40M", "catalog.types=r7g.4xlarge")
	p := mustRecommend(t, in)
	if err := AddScenarios(t.Context(), p, in); err != nil {
		t.Fatal(err)
	}
	servers := map[int]bool{}
	for _, s := range p.Scenarios {
		if s.DataFactor > 0 && s.LoadFactor == 1 && s.FailureTolerance == (planfile.FailureTolerance{FailNodes: 1}) && s.Price == catalog.OnDemand {
			own := mustRecommend(t, marketInput(t, "valkey", fmt.Sprintf("records=%gM", 40*s.DataFactor), "catalog.types=r7g.4xlarge"))
			wantSame(t, fmt.Sprint(s.DataFactor, " times the data"), s.PlanOption, own.Summarize().ForScenario())
			servers[s.Servers] = true
		}
	}
	if len(servers) < 2 {
		t.Errorf("every amount of data needs the same servers: %v", servers)
	}
}
