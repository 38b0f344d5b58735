package analysis_test

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/planner/analysis"
	"headroom/planner/catalog"
	"headroom/planner/plan"
	"headroom/planner/planfile"
)

// wantText compares the printed form of a value.
func wantText(t *testing.T, what string, got any, want string) {
	t.Helper()
	if text := fmt.Sprint(got); text != want {
		t.Errorf("%s = %s, want %s", what, text, want)
	}
}

func TestEachAssumptionReportsTheNodesAndCostSavedByRelaxingIt(t *testing.T) {
	f := func(want string, in plan.Input) {
		t.Helper()
		saves := map[string]int{}
		for _, a := range planOf(t, in).Assumptions {
			if a.NodesSaved > 0 {
				saves[a.Input] = a.NodesSaved
			}
			near(t, "dollars for "+a.Input, a.SavedUSD, 0.5*float64(a.NodesSaved), 1e-9)
		}
		wantText(t, "saved machines", saves, want)
	}
	// 100 million replicas need 6 live machines of 19.25 million. Without the reserve of 8 GB a machine
	// holds 21.15 million, and at Aerospike's own limit of 70% it holds 27.5 million.
	f("map[limits.memory:2 limits.memory-reserve:1]", memoryBound(t, 27.5e6, "limits.memory=0.49"))
	// Of two spare machines, one is still needed for a rolling restart.
	f("map[redundancy.fail-nodes:1]", memoryBound(t, 40e6, "redundancy.replication-factor=3", "redundancy.fail-nodes=2"))
}

func TestRemediesAreTheSmallestChangesCheapestFirst(t *testing.T) {
	f := func(want string, recordsPerNode float64, sets ...string) {
		t.Helper()
		in := memoryBound(t, recordsPerNode, sets...)
		var got []string
		for _, r := range planOf(t, in).Remedies {
			got = append(got, fmt.Sprintf("%s%v: %d", r.Override, r.ExtraOverrides, r.Nodes))
			near(t, "dollars per month", *r.USDPerMonth, 365*float64(r.Nodes), 1e-6)
		}
		wantText(t, "remedies", strings.Join(got, ", "), want)
	}
	// Four live machines are needed, at $0.50 each: for 100 million replicas, and then for 200 million.
	f("budget-usd-per-hour=2.5[max-nodes=5]: 5", 28e6, "max-nodes=3", "budget-usd-per-hour=1")
	f("redundancy.fail-nodes=2[]: 6, max-nodes=7[]: 7", 60e6, "redundancy.replication-factor=4",
		"redundancy.fail-nodes=3", "max-nodes=6")
}

func TestARemedyComparesRealPlacementsNotLowerBounds(t *testing.T) {
	// Four live machines would do if they were perfectly balanced, but five are needed, and one spare.
	f := func(want string, other catalog.MachineType) {
		t.Helper()
		in := memoryBound(t, 25.01e6, "budget-usd-per-hour=1", "max-nodes=6")
		in.Types = append(in.Types, other)
		wantText(t, "remedy", planOf(t, in).Remedies[0].Override, "budget-usd-per-hour="+want)
	}
	f("2.63", holding("large", 60e6, 0.875)) // 3 x 0.875 is between 5 x 0.5 and 6 x 0.5
	f("3", holding("twin", 25.01e6, 0.55))
}

func TestEachStepOfAReplacementHasItsCapacityAndPrice(t *testing.T) {
	testmark.Slow(t)
	in := memoryBound(t, 60e6, "redundancy.replication-factor=[3, 2, 4]")
	in.Types = append(in.Types, holding("large", 80e6, 2))
	replace := func(from int, to string) (*planfile.Replacement, error) {
		return analysis.PlanReplacement(t.Context(), in, planfile.Machines{Nodes: from, Type: "box"}, planfile.Machines{Nodes: 4, Type: to})
	}
	r, err := replace(4, "large")
	if err != nil || len(r.Steps) != 9 {
		t.Fatalf("%+v, %v, want 9 steps", r, err)
	}
	// With two replicas, all machines but one share 100 million records, and the smaller type is full first.
	for i, x := range r.Steps {
		old, added, name, holds := min(4, 8-i), min(i, 4), "box", 0.6
		if old == 0 {
			name, holds = "large", 0.8
		}
		wantText(t, "step", []any{x.Old, x.New, x.BottleneckType}, fmt.Sprint([]any{old, added, name}))
		near(t, "capacity", *x.CapacityFactor/(holds*float64(old+added-1)), 0.965, 0.036) // up to 7% is lost to imbalance
		near(t, "price", *x.USDPerHour, 0.5*float64(old)+2*float64(added), 1e-9)
	}
	for _, c := range []struct {
		from     int
		to, want string
	}{{2, "large", "box: 2 servers: want 3"}, {997, "large", "exceed the limit of 1000"}, {996, "missing", "missing"}} {
		if _, err := replace(c.from, c.to); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%d x box to %s: %v, want %q", c.from, c.to, err, c.want)
		}
	}
}

func TestSizingReportsCapacityAfterFailureAndTheSmallestCluster(t *testing.T) {
	in := memoryBound(t, 80e6)
	var o planfile.SizingOption
	if err := analysis.SetCapacity(t.Context(), &o, in, planOf(t, in)); err != nil {
		t.Fatal(err)
	}
	// 400 MB/s carry 193,000 operations of 2,072 bytes on average, which is rounded down to two digits.
	if want := (planfile.CapacityAfterFailure{Servers: 3 - 1, OpsPerSecPerServer: 190e3, VCPU: 8,
		LoadOpsPerSec: 16e3 + 4e3}); *o.CapacityAfterFailure != want {
		t.Errorf("coverage %+v, want %+v", *o.CapacityAfterFailure, want)
	}

	// The cheapest cluster has 5 machines. The others have 4, 3, 3 and 3.
	in = memoryBound(t, 28e6)
	in.Types = append(in.Types, holding("medium", 40e6, 1), holding("unpriced", 60e6, math.NaN()),
		holding("huge", 90e6, 4), holding("large", 60e6, 3))
	wantText(t, "type with the fewest nodes", planOf(t, in).Frontier()[0].Type, "large")
}

func TestAWitnessLetsTwoSitesSurviveTheLossOfOne(t *testing.T) {
	stretched := func(witness string, rtt map[string]float64) planfile.MultiSiteDesign {
		sites, err := analysis.NewSites(rtt, witness)
		if err != nil {
			t.Fatal(err)
		}
		list, err := analysis.PlanMultiSite(t.Context(), roundInput(t, "", []catalog.MachineType{holding("box", 60e6, 0.5)}, "max-nodes=6"), sites)
		if err != nil {
			t.Fatal(err)
		}
		return list[0]
	}
	if d := stretched("", map[string]float64{"a-b": 0.01}); d.Nodes != 0 {
		t.Errorf("two sites without a witness are feasible with %d nodes", d.Nodes)
	}
	d := stretched("c", map[string]float64{"a-b": 0.01, "a-c": 0.07, "b-c": 0.06})
	if d.Nodes == 0 || d.Nodes%2 != 0 || len(d.Losses) != 3 {
		t.Errorf("two sites and a witness have %d nodes and %d losses: %s", d.Nodes, len(d.Losses), d.WhyInfeasible)
	}
}

func TestThreeSitesArePlannedAsAStretchClusterAndAsXDRClusters(t *testing.T) {
	sites, err := analysis.NewSites(map[string]float64{"a-b": 0.01, "a-c": 0.07, "b-c": 0.06}, "")
	if err != nil {
		t.Fatal(err)
	}
	span := func(sets ...string) ([]planfile.MultiSiteDesign, error) {
		sets = append([]string{"value-size=1000B", "reads=16k/s", "writes=4k/s", "peak-factor=2", "max-nodes=6"}, sets...)
		return analysis.PlanMultiSite(t.Context(), roundInput(t, "", []catalog.MachineType{holding("box", 60e6, 0.5)}, sets...), sites)
	}
	list, err := span()
	if err != nil {
		t.Fatal(err)
	}
	one, linked := list[0], list[1]
	wantText(t, "one cluster", []any{one.Nodes, one.Type, one.Copies, *one.USDPerHour, len(one.PathLatencies), len(one.Losses)},
		"[3 box 2 1.5 9 3]")
	wantText(t, "a cluster at each site", []any{linked.Nodes, linked.Copies, *linked.USDPerHour, len(linked.Losses)}, "[9 2 4.5 3]")
	// A client at a reaches its master at b in 10 ms. The quorum takes 10 ms and the farthest replica 60 ms.
	wantText(t, "way", fmt.Sprintf("%.3v", one.PathLatencies[1]), "{a b 20 70}")

	// A message adds 60 bytes to a record of 1,007. Two in three writes go to another site, and each has one remote replica. A
	// third of the reads go to another site, and another third only their version check.
	const request, check, replicated = 1007 + 120, 77 + 60, 1007 + 60
	near(t, "peak traffic of one cluster", one.BytesPerSec, 2*(4e3*(request*2/3.+replicated)+16e3*(request+check)/3), 1)
	// XDR ships each write to two sites. Bodies of 110 and 1,035 bytes take 162 and 1,128 on the wire.
	near(t, "peak traffic of XDR", linked.BytesPerSec, 2*4e3*2*(162+(1007-110)*(1128-162)/(1035.0-110)), 1)
	for _, d := range list {
		near(t, "traffic per month, as an average rate", d.BytesPerMonth/730/3600, d.BytesPerSec/2, 1)
		if *d.USDPerMonth < 730**d.USDPerHour {
			t.Errorf("%s costs $%g a month, which is less than its machines", d.Name, *d.USDPerMonth)
		}
	}

	// Four replicas at three sites leave the master's site 2.37 times; see replicasInOtherZones in package plan.
	if list, err = span("redundancy.replication-factor=4"); err != nil {
		t.Fatal(err)
	}
	near(t, "peak traffic with four replicas", list[0].BytesPerSec, 2*(4e3*(request*2/3.+replicated*7.1/3)+16e3*check*2/3), 1)
	if _, err := span("redundancy.replication-factor=1", "redundancy.fail-nodes=0"); err == nil {
		t.Error("one replica tolerates the loss of a site")
	}
	list, err = span("records=100G")
	for _, d := range list {
		if d.Nodes != 0 || d.WhyInfeasible == "" || d.BytesPerSec != 0 || len(d.Losses) > 0 {
			t.Errorf("%+v, want only the reason why it is not feasible", d)
		}
	}
	wantText(t, "designs for too much data", []any{len(list), err}, "[2 <nil>]")
}

func TestAScenarioIsOverBudgetOnlyAboveIt(t *testing.T) {
	in := memoryBound(t, 60e6, "budget-usd-per-hour=1.5", "max-nodes=5")
	k := &in.Types[0]
	k.USDPerHour1Yr, k.USDPerHour3Yr, k.USDPerHourSpot = math.NaN(), math.NaN(), math.NaN()
	p := planOf(t, in)
	if err := analysis.AddScenarios(t.Context(), p, in); err != nil || len(p.Scenarios) != 3*3*4 {
		t.Fatalf("%d scenarios, %v, want 36 with the only price type", len(p.Scenarios), err)
	}
	// Two failures need three replicas, which take three live machines and two spare ones.
	for i, s := range p.Scenarios[:8] {
		near(t, "dollars per month", *s.USDPerMonth, 365*[]float64{3, 3 + 2}[i/4], 1e-6)
		wantText(t, "planned, and over budget", []bool{s.IsBaseline, s.OverBudget}, fmt.Sprint([]bool{i == 0, i >= 4}))
	}
}
