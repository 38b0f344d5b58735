package partitioned

import (
	"testing"

	"headroom/hack/testmark"
	"headroom/planner/planfile"
	"headroom/planner/topology"
)

// TestNoFailureIsMuchWorseThanTheOnesEvaluated loses each node, and each rack, in turn.
func TestNoFailureIsMuchWorseThanTheOnesEvaluated(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	shapes := Topology{}.NewShapes()
	f := func(what string, l topology.Layout, evaluated topology.Spread, all int, lose func(first int) failure) {
		t.Helper()
		g, worst := tablesOf(membershipOf(l)), evaluated
		for i := range all {
			mergeWorst(&worst, g.afterFailure(lose(i)).migrating)
		}
		if worst.MasterShare > evaluated.MasterShare*(1+FailurePositionError) ||
			worst.StoredShare > evaluated.StoredShare*(1+FailurePositionError) {
			t.Errorf("%+v: %s, the worst gives a node %.4f of the masters and %.4f of the data, those evaluated %.4f and %.4f",
				l, what, worst.MasterShare, worst.StoredShare, evaluated.MasterShare, evaluated.StoredShare)
		}
	}
	for _, n := range [][5]int{{6, 2, 1, 1, 0}, {12, 2, 1, 1, 0}, {24, 3, 3, 1, 1}, {30, 3, 3, 1, 1}, {40, 2, 1, 1, 0}, {60, 3, 5, 1, 1}} {
		l := topology.Layout{Nodes: n[0], Copies: n[1], Racks: n[2], FailNodes: n[3], FailRacks: n[4]}
		s := shapes.Of(l)
		f("one node lost", l, s.States[planfile.NodesLostMigrating], l.Nodes,
			func(i int) failure { return failure{first: i + 1, count: 1} })
		if l.FailRacks > 0 {
			f("one rack lost", l, s.States[planfile.RackLost], l.Racks,
				func(i int) failure { return failure{isRackFailure: true, first: i, count: 1} })
		}
	}
}
