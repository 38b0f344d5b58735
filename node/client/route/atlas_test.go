package route

import (
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// mapOf makes a map of three members, node3 first, that all give partition 0
// to member index master; the others have no master.
func mapOf(view, generation uint64, master uint16) *wire.Map {
	m := &wire.Map{View: cluster.ViewKey{Counter: view, Proposer: 3, Inc: 1}, Generation: generation}
	for id := cluster.NodeID(3); id > 0; id-- {
		m.Members = append(m.Members, wire.MapMember{Node: id})
	}
	m.Namespaces = []wire.MapNamespace{{Name: "default", RF: 2}}
	m.Namespaces[0].Masters[0] = master
	for p := 1; p < cluster.Partitions; p++ {
		m.Namespaces[0].Masters[p] = wire.NoMaster
	}
	return m
}

func TestWhichMapIsBelieved(t *testing.T) {
	type offer struct {
		from cluster.NodeID
		m    *wire.Map // nil: from is lost
	}
	f := func(name string, want uint16, offers ...offer) {
		t.Helper()
		var a MapMerger
		for _, o := range offers {
			if o.m == nil {
				a.Forget(o.from)
			} else {
				a.MergeMap(o.from, o.m)
			}
		}
		if got := a.current.Namespaces[0].Masters[0]; got != want {
			t.Errorf("%s: master is member %d, want %d", name, got, want)
		}
	}
	f("the newer view wins", 1, offer{1, mapOf(2, 1, 1)}, offer{2, mapOf(1, 9, 0)})
	f("the newer view wins, later", 0, offer{1, mapOf(2, 1, 1)}, offer{2, mapOf(3, 1, 0)})
	f("a newer generation of one node", 2, offer{1, mapOf(2, 1, 1)}, offer{1, mapOf(2, 2, 2)})
	f("an older generation of one node", 1, offer{1, mapOf(2, 2, 1)}, offer{1, mapOf(2, 1, 2)})
	f("a bystander's first map does not undo what is known", 1, offer{1, mapOf(2, 1, 1)}, offer{3, mapOf(2, 7, 2)})
	f("a node that says it is the master is believed", 0, offer{1, mapOf(2, 1, 1)}, offer{3, mapOf(2, 1, 0)})
	f("a node that says it is not is believed", 0, offer{1, mapOf(2, 1, 1)}, offer{2, mapOf(2, 1, 0)})
	f("a bystander's change is news", 2, offer{3, mapOf(2, 1, 1)}, offer{1, mapOf(2, 1, 1)}, offer{2, mapOf(2, 1, 1)}, offer{3, mapOf(2, 2, 2)})
	f("an older view counts when nobody stands for the newer", 2, offer{1, mapOf(9, 1, 1)}, offer{1, nil}, offer{1, mapOf(2, 1, 2)})
	f("but not while somebody does", 1, offer{1, mapOf(9, 1, 1)}, offer{2, mapOf(9, 1, 1)}, offer{1, nil}, offer{1, mapOf(2, 1, 2)})
	f("an unknown node claims nothing", 1, offer{1, mapOf(2, 1, 1)}, offer{7, mapOf(2, 1, wire.NoMaster)})
}

// A node that hears no peer forms a View of its own, whose key may be higher than that of the others' View.
func TestTheLargerSideOfANetworkPartitionWins(t *testing.T) {
	alone, others := mapOf(9, 1, 0), mapOf(2, 1, 0)
	alone.Members, others.Members = alone.Members[:1], others.Members[1:]

	var mm MapMerger
	mm.MergeMap(3, mapOf(1, 1, 0))
	mm.MergeMap(3, alone)
	const longestLease = 10 * time.Second // their round may wait for one in each phase
	if got := mm.Linger(); got <= 2*longestLease {
		t.Errorf("Linger() = %v after most members have left, which is too short for their map to arrive", got)
	}

	mm.MergeMap(1, others)
	mm.MergeMap(3, alone)
	if got := mm.Map().View; got != others.View {
		t.Errorf("the client follows view %v, want %v of the two other nodes", got, others.View)
	}
}

func TestMergingLeavesSharedMapsAlone(t *testing.T) {
	var a MapMerger
	first := mapOf(2, 1, 1)
	a.MergeMap(1, first)
	a.MergeMap(1, mapOf(2, 2, 2))
	if got := first.Namespaces[0].Masters[0]; got != 1 {
		t.Errorf("the first map was changed to %d", got)
	}
}

func TestANamespaceKeepsItsIndexWhateverNumberNodesUse(t *testing.T) {
	mapOf := func(view uint64, names ...string) *wire.Map {
		m := &wire.Map{View: cluster.ViewKey{Counter: view}, Members: []wire.MapMember{{Node: 1}}}
		for _, name := range names {
			m.Namespaces = append(m.Namespaces, wire.MapNamespace{Name: name})
		}
		return m
	}
	var a MapMerger
	f := func(m *wire.Map, wantNames []string, wantNumbers ...uint8) {
		t.Helper()
		a.MergeMap(1, m)
		var names []string
		for _, x := range a.Map().Namespaces {
			names = append(names, x.Name)
		}
		if numbers := a.NamespaceNumbers(m); !slices.Equal(names, wantNames) || !slices.Equal(numbers, wantNumbers) {
			t.Errorf("namespaces %q with the numbers %v, want %q with %v", names, numbers, wantNames, wantNumbers)
		}
	}
	f(mapOf(1, "default"), []string{"default"}, 0)
	f(mapOf(2, "archive", "default"), []string{"default", "archive"}, 1, 0)
	f(mapOf(3, "archive"), []string{"", "archive"}, NoNamespaceNumber, 0)
	if got := a.Map().Namespaces[0].Masters[0]; got != wire.NoMaster {
		t.Errorf("a removed namespace has the master %d", got)
	}
	f(mapOf(4, "", "default", "zoo"), []string{"default", "", "zoo"}, 1, NoNamespaceNumber, 2)
}
