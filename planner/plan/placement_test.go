package plan

import (
	"testing"

	"headroom/planner/planfile"
)

// TestNoLossIsMuchWorseThanTheOnesJudged loses each node, and each rack, in turn.
func TestNoLossIsMuchWorseThanTheOnesJudged(t *testing.T) {
	t.Parallel()
	shapes := NewShapes()
	f := func(what string, l Layout, judged Spread, all int, lose func(first int) failure) {
		t.Helper()
		g, worst := shapes.tables[Layout{Nodes: l.Nodes, Copies: l.Copies, Racks: l.Racks}], judged
		for i := range all {
			worst.worsen(g.lose(lose(i)).migrating)
		}
		if worst.Masters > judged.Masters*(1+PositionError) || worst.Stored > judged.Stored*(1+PositionError) {
			t.Errorf("%+v: %s, the worst gives a node %.4f of the masters and %.4f of the data, those judged %.4f and %.4f", l, what, worst.Masters, worst.Stored, judged.Masters, judged.Stored)
		}
	}
	for _, n := range [][5]int{{6, 2, 1, 1, 0}, {12, 2, 1, 1, 0}, {24, 3, 3, 1, 1}, {30, 3, 3, 1, 1}, {40, 2, 1, 1, 0}, {60, 3, 5, 1, 1}} {
		l := Layout{Nodes: n[0], Copies: n[1], Racks: n[2], FailNodes: n[3], FailRacks: n[4]}
		s := shapes.Of(l)
		f("one node lost", l, s.States[planfile.NodesLostMigrating], l.Nodes, func(i int) failure { return failure{first: i + 1, count: 1} })
		if l.FailRacks > 0 {
			f("one rack lost", l, s.States[planfile.RackLost], l.Racks, func(i int) failure { return failure{racks: true, first: i, count: 1} })
		}
	}
}
