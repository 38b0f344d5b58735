package planfile

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
)

func TestAnOldSizingStartsWithItsRecommendation(t *testing.T) {
	s := decodePlan(t, `{"format": "headroom-plan/1", "sizing": {"rig": {}, "recommended": 2, "options": [
		{"type": "a", "device": "slow", "flash": true, "nodes": 2, "usd_per_month": 10},
		{"type": "b", "device": "dram", "nodes": 9, "usd_per_month": 20, "measured_per_node": {}},
		{"type": "c", "device": "dram", "nodes": 5, "usd_per_month": 21, "measured_per_node": {}},
		{"type": "a", "device": "fast", "flash": true, "nodes": 3, "usd_per_month": 30, "measured_per_node": {}},
		{"type": "d", "device": "dram"}]}}`).Sizing

	var got []string
	for _, i := range s.DistinctClusters() {
		got = append(got, fmt.Sprint(s.Options[i].Nodes, " ", s.Options[i].Storage))
	}
	if want := []string{"5 memory", "9 memory", "3 flash"}; !slices.Equal(got, want) {
		t.Errorf("the distinct clusters are %q, want %q", got, want)
	}
}

func TestAnOldDisturbedSizingKeepsItsOtherAnswer(t *testing.T) {
	f := func(moves bool, best, worst, wantOther int) {
		t.Helper()
		s := decodePlan(t, fmt.Sprintf(`{"format": "headroom-plan/1", "sizing": {"disturbed": true, "answer_range": {"moves": %v,
			"planned": {"servers": 7}, "best_case": {"servers": %d}, "worst_case": {"servers": %d}}}}`, moves, best, worst)).Sizing
		if other := cmp.Or(s.LowCPUCase, &PlanOption{}).Servers; s.DisturbanceMatters() != moves || other != wantOther {
			t.Errorf("%d to %d servers: matters: %v, other answer: %d, want %v and %d", best, worst, s.DisturbanceMatters(), other, moves, wantOther)
		}
	}
	f(false, 7, 7, 0)
	f(true, 5, 9, 5)
	f(true, 7, 9, 9)
}
