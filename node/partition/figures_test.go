package partition

import (
	"flag"
	"slices"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/cluster"
)

var figuresFlag = flag.Bool("figures", false, "measure tables of up to 64 nodes")

func TestPlacementIsLevelAndMovesLittle(t *testing.T) {
	testmark.Slow(t)
	sizes := []int{2, 3, 5, 8, 13}
	if *figuresFlag {
		sizes = nil
		for n := 1; n <= 64; n++ {
			sizes = append(sizes, n)
		}
	}
	masters, copies, views := 0, 0, 0
	for _, n := range sizes {
		for _, racks := range []int{n, 1, 2, 3, 4, 8} {
			for rf := 1; rf <= 3 && n%racks == 0 && racks <= n; rf++ {
				b := NewTable(viewOf(n, racks), rf).Balance()
				masters, copies, views = max(masters, b.MasterSpread), max(copies, b.ReplicaSpread), views+1
			}
		}
	}
	t.Logf("%d Views of up to %d nodes in equal racks, 1 to 3 copies: masters differ by at most %d, copies by at most %d", views, sizes[len(sizes)-1], masters, copies)
	if masters > 1 || copies > 2 {
		t.Errorf("masters differ by %d, copies by %d; want at most 1 and 2", masters, copies)
	}
	unequalRacks(t)
	t.Log(" nodes  join: copies moved  ideal  more    leave: copies moved  ideal  more")
	for _, n := range []int{3, 4, 8, 16, 32, 64} {
		small, large := NewTable(viewOf(n, n), 2), NewTable(viewOf(n+1, n+1), 2)
		in, out := moves(small, large), moves(large, small)
		t.Logf("%6d  %18d  %5d  %3.0f %%  %20d  %5d  %3.0f %%", n, in.Copies, in.Least, more(in), out.Copies, out.Least, more(out))
		if extra := max(in.Copies-in.Least, out.Copies-out.Least); extra > 2*cluster.Partitions*3/100 {
			t.Errorf("%d nodes: a join moves %d copies, a leave %d; the ideal is %d and %d", n, in.Copies, out.Copies, in.Least, out.Least)
		}
	}
}

// unequalRacks prints how even tables are where racks differ, beside what the
// rule of distinct racks leaves possible: a rack whose nodes are too few takes
// one copy of every partition, spread over them; the others share the rest.
func unequalRacks(t *testing.T) {
	t.Log(" racks        copies a node, 2 copies     the rule allows at best")
	for _, sizes := range [][]int{{1, 3}, {2, 3}, {1, 2, 3}, {2, 2, 4}, {1, 8}, {4, 6, 6}, {1, 1, 6}} {
		v := &cluster.View{Key: cluster.ViewKey{Counter: 1, Proposer: 1, Inc: 1}}
		for rack, n := range sizes {
			for range n {
				v.Members = append(v.Members, cluster.Member{Inc: 1, Rack: cluster.RackID(rack + 1)})
			}
		}
		for i := range v.Members {
			v.Members[i].Node = cluster.NodeID(len(v.Members) - i)
		}
		b := NewTable(v, 2).Balance()
		least, most := evenest(sizes, 2*cluster.Partitions)
		t.Logf("%-12v  %6d to %6d  %22.1f to %.1f", sizes, slices.Min(b.Replicas), slices.Max(b.Replicas), least, most)
		if b.MasterSpread > 1 || float64(slices.Max(b.Replicas)) > most+rackSlack || float64(slices.Min(b.Replicas)) < least-rackSlack {
			t.Errorf("racks of %v: masters differ by %d, copies are %v; the rule allows %.1f to %.1f", sizes, b.MasterSpread, b.Replicas, least, most)
		}
	}
}

// rackSlack is how many copies a node may have beyond what unequal racks allow
// at best: moves that keep the rule find no way to the last ones. 4 of 1365.
const rackSlack = 4

// evenest is how many of the copies the nodes of unequal racks hold at best, if
// no rack may hold more than half of them.
func evenest(sizes []int, copies int) (least, most float64) {
	nodes, largest := 0, slices.Max(sizes)
	for _, n := range sizes {
		nodes += n
	}
	each := float64(copies) / float64(nodes)
	if 2*largest <= nodes {
		return each, each
	}
	half := float64(copies) / 2 // the largest rack holds one copy of each partition, the others the other
	return half / float64(largest), half / float64(nodes-largest)
}

func more(m movement) float64 { return 100 * float64(m.Copies-m.Least) / float64(m.Least) }

// viewOf has n nodes dealt to racks; as many racks as nodes means none named.
func viewOf(n, racks int) *cluster.View {
	v := &cluster.View{Key: cluster.ViewKey{Counter: 1, Proposer: cluster.NodeID(n), Inc: 1}}
	for i := n; i >= 1; i-- {
		m := cluster.Member{Node: cluster.NodeID(i), Inc: 1}
		if racks < n {
			m.Rack = cluster.RackID(i%racks + 1)
		}
		v.Members = append(v.Members, m)
	}
	return v
}

// movement is what a change of placement moves.
type movement struct {
	Copies  int // replicas on members that did not have them
	Least   int // the same for the placement with the same counts per member that moves least
	Masters int // partitions whose final master is another node
}

// moves compares two placements of the same namespace. Members are matched by
// NodeID.
func moves(from, to *Table) movement {
	var mv movement
	index := make([]int, to.memberCount) // of to's members in from
	old := &cluster.View{Members: from.members}
	before, after := from.Balance(), to.Balance()
	for m := range index {
		index[m] = old.Index(to.members[m].Node)
		had := 0
		if index[m] >= 0 {
			had = before.Replicas[index[m]]
		}
		mv.Least += max(after.Replicas[m]-had, 0)
	}
	for p := range cluster.Partitions {
		held := from.Replicas(p)
		for i, m := range to.Replicas(p) {
			was := -1
			for j, h := range held {
				if int(h) == index[m] {
					was = j
				}
			}
			if was < 0 {
				mv.Copies++
			}
			if i == 0 && was != 0 {
				mv.Masters++
			}
		}
	}
	return mv
}
