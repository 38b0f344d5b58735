package partition

import (
	"testing"

	"headroom/node/cluster"
)

// stretched is two sites of three nodes, each in a rack of its own, and a witness.
func stretched() *cluster.View {
	v := &cluster.View{Key: cluster.ViewKey{Counter: 1, Proposer: 7, Inc: 1}}
	for id := cluster.NodeID(1); id <= 6; id++ {
		v.Members = append(v.Members, cluster.Member{Node: id, Inc: 1,
			Rack: cluster.RackAtSite(cluster.SiteID(1+id%2), cluster.RackID(id))})
	}
	v.Members = append(v.Members, cluster.Member{Node: 7, Inc: 1, Rack: cluster.RackAtSite(3, 0).OfWitness(), Quiesced: true})
	cluster.SortMembers(v.Members)
	return v
}

func TestCopiesGoToDistinctSites(t *testing.T) {
	v := stretched()
	for rf := 2; rf <= 4; rf++ {
		table := NewTable(v, rf)
		for p := range cluster.Partitions {
			sites := map[cluster.SiteID]int{}
			for _, m := range table.Replicas(p) {
				sites[v.Members[m].Rack.Site()]++
			}
			if len(sites) != 2 || sites[3] > 0 || max(sites[1], sites[2]) > (rf+1)/2 {
				t.Fatalf("RF %d, partition %d: copies at sites %v", rf, p, sites)
			}
		}
		if b := table.Balance(); b.ReplicaSpread > 1 || b.MasterSpread > 1 {
			t.Errorf("RF %d: copies differ by %d, masters by %d", rf, b.ReplicaSpread, b.MasterSpread)
		}
	}
}

func TestRacksCountWithinASite(t *testing.T) {
	v := stretched()
	for i := range v.Members[1:] { // two racks at each site, one of them with two nodes
		m := &v.Members[1+i]
		m.Rack = cluster.RackAtSite(m.Rack.Site(), cluster.RackID(1+m.Node/5))
	}
	table := NewTable(v, 4)
	for p := range cluster.Partitions {
		racks := map[cluster.RackID]bool{}
		for _, m := range table.Replicas(p) {
			racks[v.Members[m].Rack] = true
		}
		if len(racks) != 4 {
			t.Fatalf("partition %d has 4 copies in %d racks", p, len(racks))
		}
	}
}

func TestMastersStandAtTheirSite(t *testing.T) {
	v := stretched()
	table := NewTable(v, 2).WithMastersAt(2)
	for p := range cluster.Partitions {
		if s := v.Members[table.RankedMembers(p)[0]].Rack.Site(); s != 2 {
			t.Fatalf("the master of partition %d stands at site %d", p, s)
		}
	}
	for m, n := range table.Balance().Masters {
		if v.Members[m].Rack.Site() == 2 && (n < cluster.Partitions/3-50 || n > cluster.Partitions/3+50) {
			t.Errorf("%v masters %d of %d partitions, want a third", v.Members[m].Node, n, cluster.Partitions)
		}
	}
}

// Until every member names its site, a RackID counts as the number of a rack.
func TestSitesCountWhenAllNameOne(t *testing.T) {
	v := stretched()
	v.Members = v.Members[1:]
	v.Members[0].Rack = 0
	plain := &cluster.View{Key: v.Key, Members: append([]cluster.Member(nil), v.Members...)}
	for i := range plain.Members[1:] {
		plain.Members[1+i].Rack = cluster.RackID(100 + i)
	}
	a, b := NewTable(v, 2), NewTable(plain, 2)
	for p := range cluster.Partitions {
		if a.RankedMembers(p)[0] != b.RankedMembers(p)[0] || a.RankedMembers(p)[1] != b.RankedMembers(p)[1] {
			t.Fatalf("partition %d: %v with sites that not all name, %v without", p, a.RankedMembers(p), b.RankedMembers(p))
		}
	}
}

func TestAWitnessAloneServesNothing(t *testing.T) {
	v := stretched()
	v.Members = v.Members[:1]
	plan := NewPlan(nil, v, NewTable(v, 2), make([]*Report, 1))
	for pid := range plan.Partitions {
		if plan.Partitions[pid].Available || len(plan.Partitions[pid].Replicas) > 0 {
			t.Fatalf("partition %d: %+v", pid, plan.Partitions[pid])
		}
	}
}
