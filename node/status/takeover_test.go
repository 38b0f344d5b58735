package status

import (
	"math"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/partition"
)

// replicaCounts returns the replicas that the real placement gives each member.
func replicaCounts(members []cluster.Member, rf int) map[string]int {
	counts := map[string]int{}
	table := partition.NewTable(&cluster.View{Members: members}, rf)
	for p := range cluster.Partitions {
		for _, m := range table.Replicas(p) {
			counts[members[m].Node.String()]++
		}
	}
	return counts
}

// The estimate must match the worst of all failures of the planned size, as the real placement would handle them.
func TestPlannedTakeoversMatchTheRealPlacement(t *testing.T) {
	testmark.Slow(t)
	r := rand.New(rand.NewPCG(3, 4))
	for range 15 {
		rf, racks, planned := 1+r.IntN(3), 2+r.IntN(3), &PlannedFailures{Servers: 1 + r.IntN(2), Zones: 1}
		s := &Status{Node: cluster.NodeID(1).String(), PlannedFailures: planned}
		var members []cluster.Member
		for i := range 4 + r.IntN(4) {
			rack := 1 + r.IntN(racks)
			if i < racks {
				rack = i + 1
			}
			members = append(members, cluster.Member{Node: cluster.NodeID(i + 1), Rack: cluster.RackID(rack)})
			s.Members = append(s.Members, Member{Node: members[i].Node.String(), Rack: uint32(rack)})
		}
		ns := &Namespace{RF: rf, FilledPct: 50, Copies: replicaCounts(members, rf)}

		worst := map[string]float64{}
		lose := func(failure string, isLost func(cluster.Member) bool) {
			after := replicaCounts(slices.DeleteFunc(slices.Clone(members), isLost), rf)[s.Node]
			worst[failure] = max(worst[failure], 50*float64(after)/float64(ns.Copies[s.Node]))
		}
		for set := uint(0); set < 1<<len(members); set += 2 { // the first member remains
			if bits.OnesCount(set) == planned.Servers {
				lose("server", func(m cluster.Member) bool { return set>>(m.Node-1)&1 == 1 })
			}
		}
		for rack := 2; rack <= racks; rack++ {
			lose("zone", func(m cluster.Member) bool { return m.Rack == cluster.RackID(rack) })
		}

		list := s.PlannedTakeovers(ns)
		for _, got := range list {
			if want := worst[got.Failure]; len(list) != 2 || math.Abs(max(got.FilledPct, 50)/want-1) > 0.02 {
				t.Errorf("RF %d, members %v: estimate %+v, want %.1f %%", rf, members, got, want)
			}
		}
	}
}

func TestAQuiescedNodeCannotTakeOverReplicas(t *testing.T) {
	f := func(nodes, quiesced int, want bool) {
		t.Helper()
		s := &Status{Node: cluster.NodeID(1).String(), PlannedFailures: &PlannedFailures{Servers: 1}}
		var members []cluster.Member
		for i := range nodes {
			m := cluster.Member{Node: cluster.NodeID(i + 1), Quiesced: i >= nodes-quiesced}
			members = append(members, m)
			s.Members = append(s.Members, Member{Node: m.Node.String(), Quiesced: m.Quiesced})
		}

		got := s.PlannedTakeovers(&Namespace{RF: 2, FilledPct: 1, Copies: replicaCounts(members, 2)})
		if got[0].Fits() != want {
			t.Errorf("%d nodes, %d of them quiesced: %+v, want Fits() = %v", nodes, quiesced, got, want)
		}
	}
	f(2, 0, true) // planned without a spare node
	f(2, 1, false)
	f(3, 0, true)
	f(3, 1, false)
	f(4, 1, true)
	f(4, 2, false)
}
