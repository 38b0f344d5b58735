package partition

import (
	"testing"

	"headroom/node/cluster"
	"headroom/node/lineage"
)

func TestACopyFoundAfterACrashServesOnlyIfNoneWentOn(t *testing.T) {
	k := cluster.ViewKey{Counter: 5, Proposer: 7, Inc: 1}
	v := &cluster.View{Key: cluster.ViewKey{Counter: 9, Proposer: 1, Inc: 1}}
	for i := range 3 {
		v.Members = append(v.Members, cluster.Member{Node: cluster.NodeID(i + 1), Inc: 1})
	}
	table := NewTable(v, 2)
	row := table.RankedMembers(0)
	reports := []*Report{{}, {}, {}}
	reports[row[2]].EstablishedViews[0] = k // it holds nothing, and remembers
	crashed := lineage.Replica{State: lineage.Full, Key: lineage.RecoveredKey(k, 1, 4)}
	reports[row[0]].Replicas[0] = crashed
	if p := NewPlan(nil, v, table, reports).Partitions[0]; !p.Available || p.Master != row[0] {
		t.Errorf("alone, the copy is not served: %+v", p)
	}
	reports[row[1]].Replicas[0] = lineage.Replica{State: lineage.Full, Key: k}
	if p := NewPlan(nil, v, table, reports).Partitions[0]; p.Master != row[1] || p.InSync(crashed) {
		t.Errorf("beside a copy that did not crash the master is %d, want %d, and the other not in sync", p.Master, row[1])
	}
	reports[row[2]].EstablishedViews[0] = cluster.ViewKey{Counter: 6, Proposer: 1, Inc: 1}
	reports[row[1]].Replicas[0] = lineage.Replica{}
	if p := NewPlan(nil, v, table, reports).Partitions[0]; p.Available {
		t.Error("a copy is served although a later View was established")
	}
}
