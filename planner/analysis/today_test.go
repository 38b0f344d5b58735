package analysis

import (
	"context"
	"math"
	"strings"
	"testing"

	"headroom/planner/plan"
)

func TestTheRecommendationIsComparedWithTheCurrentCluster(t *testing.T) {
	bare := cachedPlan(t, flashRequirements, "catalog.types=even")
	if bare.CurrentComparison != nil {
		t.Errorf("nobody said what runs today: %+v", bare.CurrentComparison)
	}
	nodes, usd := bare.Best().Nodes, *bare.Best().USDPerHour
	f := func(saves int, dollars float64, text string, sets ...string) {
		t.Helper()
		p := cachedPlan(t, flashRequirements, append(sets, "catalog.types=even")...)
		got := p.CurrentComparison
		if got == nil || got.NodesSaved != saves || !strings.Contains(p.Summary(), got.Text) || !strings.Contains(got.Text, text) {
			t.Fatalf("%v: %+v, want %d nodes fewer and %q\n%s", sets, got, saves, text, p.Summary())
		}
		if said := strings.Contains(strings.Join(sets, " "), "usd-per-hour"); said != (p.Requirements.CurrentCluster.USDPerHour > 0) {
			t.Errorf("%v: the plan's requirements have %g dollars an hour for today's servers", sets, p.Requirements.CurrentCluster.USDPerHour)
		}
		if math.IsNaN(dollars) != (got.SavedUSDPerHour == nil) ||
			got.SavedUSDPerHour != nil && math.Abs(*got.SavedUSDPerHour-dollars) > 1e-9 {
			t.Errorf("%v: saves %v dollars an hour, want %v", sets, got.SavedUSDPerHour, dollars)
		}
	}
	f(20-nodes, 40-usd, "Today: 20 x memory, for $29,200 a month", "today.servers=20", "today.type=Memory")
	f(20-nodes, 17.5-usd, "% less", "today.servers=20", "today.type=of our own", "today.usd-per-hour=17.5")
	f(1-nodes, 0.5-usd, "% more", "today.servers=1", "today.usd-per-hour=0.5")
	f(20-nodes, math.NaN(), "at an unknown price", "today.servers=20", "today.type=unpriced")
	f(20-2*nodes, 40-2*usd, "fewer", "today.servers=20", "today.type=memory", "redundancy.sites=2")
	r := parse(t, flashRequirements)
	if err := r.Set("today.servers=3", "today.type=memry"); err != nil {
		t.Fatal(err)
	}
	if _, err := MakePlan(context.Background(), plan.Input{Requirements: r, Types: testCatalog(t)}); err == nil ||
		!strings.Contains(err.Error(), `did you mean "memory"`) {
		t.Errorf("an unknown type: %v", err)
	}
}
