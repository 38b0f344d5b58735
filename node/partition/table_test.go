package partition

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"headroom/hack/testmark"
	"headroom/node/cluster"
)

// newView returns a View of nodes 1 … n; rack gives each its rack, nil none.
func newView(n int, rack func(node int) int) *cluster.View {
	v := &cluster.View{Key: cluster.ViewKey{Counter: 9, Proposer: 1, Inc: 1}}
	for i := 1; i <= n; i++ {
		m := cluster.Member{Node: cluster.NodeID(i), Inc: 1}
		if rack != nil {
			m.Rack = cluster.RackID(rack(i))
		}
		v.Members = append(v.Members, m)
	}
	cluster.SortMembers(v.Members)
	return v
}

// without returns v less the member at index i.
func without(v *cluster.View, i int) *cluster.View {
	return &cluster.View{Key: v.Key, Members: slices.Delete(slices.Clone(v.Members), i, i+1)}
}

// checkRows fails unless every row is a permutation of the members with the
// quiesced ones last.
func checkRows(t *testing.T, v *cluster.View, tab *Table) {
	t.Helper()
	for p := range cluster.Partitions {
		row := tab.RankedMembers(p)
		seen := make([]bool, len(v.Members))
		quiesced := false
		for _, m := range row {
			if seen[m] {
				t.Fatalf("partition %d: row %v repeats member %d", p, row, m)
			}
			seen[m] = true
			if quiesced && !v.Members[m].Quiesced {
				t.Fatalf("partition %d: row %v has an active member after a quiesced one", p, row)
			}
			quiesced = v.Members[m].Quiesced
		}
		if len(row) != len(v.Members) || len(tab.Replicas(p)) != tab.RF() {
			t.Fatalf("partition %d: row %v, replicas %v, want %d and %d members", p, row, tab.Replicas(p), len(v.Members), tab.RF())
		}
	}
}

func TestMastersAndCopiesDifferByAtMostOneWithoutRacks(t *testing.T) {
	sizes := []int{1, 2, 3, 4, 5, 6, 7, 8, 9, 11, 13, 16, 21, 31, 32, 33, 47, 63, 64, 100}
	if !testing.Short() {
		sizes = nil
		for n := 1; n <= 64; n++ {
			sizes = append(sizes, n)
		}
	}
	for _, n := range sizes {
		for rf := 1; rf <= 3; rf++ {
			v := newView(n, nil)
			tab := NewTable(v, rf)
			checkRows(t, v, tab)
			if tab.RF() != min(n, rf) {
				t.Errorf("%d members: RF() = %d, want %d", n, tab.RF(), min(n, rf))
			}
			if b := tab.Balance(); b.MasterSpread > 1 || b.ReplicaSpread > 1 {
				t.Errorf("%d members, RF %d: masters spread %d, copies %d, want at most 1", n, rf, b.MasterSpread, b.ReplicaSpread)
			}
		}
	}
}

// worstRack returns the most copies of one partition in a rack and the fewest
// racks that one lies in.
func worstRack(v *cluster.View, tab *Table) (most, fewest int) {
	fewest = len(v.Members)
	for p := range cluster.Partitions {
		in := map[cluster.RackID]int{}
		for _, m := range tab.Replicas(p) {
			in[v.Members[m].Rack]++
			most = max(most, in[v.Members[m].Rack])
		}
		fewest = min(fewest, len(in))
	}
	return most, fewest
}

func TestCopiesLieInDistinctRacksAndStayLevel(t *testing.T) {
	for _, c := range []struct{ racks, perRack, rf, most, fewest int }{
		{2, 4, 2, 1, 2}, {3, 3, 2, 1, 2}, {3, 3, 3, 1, 3}, {2, 1, 2, 1, 2}, {3, 1, 3, 1, 3},
		{2, 4, 3, 2, 2}, {2, 4, 4, 2, 2}, {3, 4, 4, 2, 3}, {4, 8, 2, 1, 2}, {8, 8, 3, 1, 3}, {1, 4, 2, 2, 1}, {5, 3, 2, 1, 2},
	} {
		v := newView(c.racks*c.perRack, func(node int) int { return 1 + node%c.racks })
		tab := NewTable(v, c.rf)
		checkRows(t, v, tab)
		most, fewest := worstRack(v, tab)
		if most != c.most || fewest != c.fewest {
			t.Errorf("%+v: up to %d copies in a rack and at least %d racks", c, most, fewest)
		}
		if b := tab.Balance(); b.MasterSpread > 1 || b.ReplicaSpread > 2 {
			t.Errorf("%+v: masters spread %d, copies %d", c, b.MasterSpread, b.ReplicaSpread)
		}
	}
}

func TestUnequalRacksKeepTheRackRuleAndShareTheRest(t *testing.T) {
	f := func(rf int, sizes []int, want []int) {
		t.Helper()
		var racks []int
		for r, size := range sizes {
			for range size {
				racks = append(racks, r+1)
			}
		}
		v := newView(len(racks), func(node int) int { return racks[node-1] })
		tab := NewTable(v, rf)
		checkRows(t, v, tab)
		if _, fewest := worstRack(v, tab); fewest != min(rf, len(sizes)) {
			t.Errorf("racks %v, RF %d: a partition in %d racks, want %d", sizes, rf, fewest, min(rf, len(sizes)))
		}
		b := tab.Balance()
		for i, m := range v.Members {
			if got, want := b.Replicas[i], want[m.Rack-1]; got < want-1 || got > want+1 {
				t.Errorf("racks %v, RF %d: %v in rack %d has %d copies, want about %d", sizes, rf, m.Node, m.Rack, got, want)
			}
		}
		if b.MasterSpread > 1 {
			t.Errorf("racks %v, RF %d: masters spread %d", sizes, rf, b.MasterSpread)
		}
	}
	f(2, []int{1, 3}, []int{4096, 1365})
	f(2, []int{2, 3}, []int{2048, 1365})
	f(3, []int{1, 5}, []int{4096, 1638})
	f(2, []int{3, 1, 1}, []int{1365, 2048, 2048}) // 8192/5 = 1638 each would need 4915 in the first rack
	f(3, []int{2, 2, 4}, []int{2048, 2048, 1024})
	f(2, []int{2, 3, 3}, []int{1024, 1024, 1024})
}

func TestMembersWithoutRackAreRacksOfTheirOwn(t *testing.T) {
	v := newView(5, func(node int) int { return node / 4 }) // 1 2 3 bare, 4 and 5 in rack 1
	tab := NewTable(v, 2)
	both := 0
	for p := range cluster.Partitions {
		if r := tab.Replicas(p); v.Members[r[0]].Rack == 1 && v.Members[r[1]].Rack == 1 {
			both++
		}
	}
	if both > 0 {
		t.Errorf("%d partitions have both copies in rack 1", both)
	}
}

func TestQuiescedMembersHoldNothingUnlessTooFewOthers(t *testing.T) {
	v := newView(5, nil)
	v.Members[1].Quiesced, v.Members[3].Quiesced = true, true
	tab := NewTable(v, 2)
	checkRows(t, v, tab)
	b := tab.Balance()
	if b.Replicas[1] != 0 || b.Replicas[3] != 0 {
		t.Errorf("replicas by member = %v, want none on the quiesced members 1 and 3", b.Replicas)
	}
	if b.ReplicaSpread > 1 || b.MasterSpread > 1 {
		t.Errorf("two of five quiesced, RF 2: replicas differ by %v and masters by %v, want at most 1", b.ReplicaSpread, b.MasterSpread)
	}
	tab = NewTable(v, 4)
	checkRows(t, v, tab)
	b = tab.Balance()
	if tab.RF() != 4 || b.Masters[1] != 0 || b.Masters[3] != 0 || b.Replicas[1]+b.Replicas[3] != cluster.Partitions {
		t.Errorf("two of five quiesced, RF 4: RF() = %d, %+v", tab.RF(), b)
	}
	for i := range v.Members {
		v.Members[i].Quiesced = true
	}
	tab = NewTable(v, 2)
	checkRows(t, v, tab)
	if n := len(tab.Replicas(7)); n != 2 {
		t.Errorf("all quiesced: %d replicas, want 2", n)
	}
}

func TestQuiescingAMemberMovesWhatItsDepartureWould(t *testing.T) {
	v := newView(5, nil)
	quiesced := &cluster.View{Key: v.Key, Members: slices.Clone(v.Members)}
	quiesced.Members[2].Quiesced = true
	gone := without(v, 2)
	if mv := moves(NewTable(quiesced, 2), NewTable(gone, 2)); mv != (movement{}) {
		t.Errorf("stopping a quiesced member moves %+v, want nothing", mv)
	}
}

func TestTableIsAFunctionOfTheView(t *testing.T) {
	v := newView(13, func(node int) int { return node % 4 })
	if diff := cmp.Diff(NewTable(v, 3).rows, NewTable(v, 3).rows); diff != "" {
		t.Errorf("two tables of one view differ:\n%s", diff)
	}
	// Golden: the nodes of a rolling upgrade must agree, so a change here needs
	// a way for them to.
	h := fnv.New64a()
	for _, m := range NewTable(newView(5, nil), 2).rows {
		h.Write([]byte{byte(m)})
	}
	if got, want := h.Sum64(), uint64(0x7e8c2a6fa702d6cf); got != want {
		t.Errorf("hash of the rows of 5 members = %#x, want %#x: placement changed", got, want)
	}
}

func TestEmptyViewHasAnEmptyTable(t *testing.T) {
	tab := NewTable(&cluster.View{}, 2)
	if tab.RF() != 0 || len(tab.RankedMembers(9)) != 0 || len(tab.Replicas(9)) != 0 {
		t.Errorf("RF() = %d, row %v", tab.RF(), tab.RankedMembers(9))
	}
	if p := NewPlan(nil, &cluster.View{}, tab, nil); p.Partitions[0].Available {
		t.Error("a partition of no members is available")
	}
}

// TestMovementStaysNearTheLeast prints what one departure and one join move, against the least
// that any balanced placement moves (the reference's greedy pass needs +6 % at
// 8 members and +47 % at 32, RF 2), and bounds it.
func TestMovementStaysNearTheLeast(t *testing.T) {
	for _, c := range []struct {
		n     int
		limit float64 // of moved/least, removal, RF 2
	}{{3, 1.01}, {4, 1.03}, {5, 1.04}, {8, 1.08}, {12, 1.13}, {16, 1.2}, {32, 1.45}} {
		v := newView(c.n, nil)
		whole := NewTable(v, 2)
		var leave, join, leaveLeast, joinLeast int
		samples := min(c.n, 4)
		for i := range samples {
			less := NewTable(without(v, i*c.n/samples), 2)
			l, j := moves(whole, less), moves(less, whole)
			leave, leaveLeast = leave+l.Copies, leaveLeast+l.Least
			join, joinLeast = join+j.Copies, joinLeast+j.Least
		}
		t.Logf("%2d members, RF 2: one leaves: %4d copies move, least %4d; one joins: %4d, least %4d",
			c.n, leave/samples, leaveLeast/samples, join/samples, joinLeast/samples)
		if float64(leave) > c.limit*float64(leaveLeast) || float64(join) > c.limit*float64(joinLeast) {
			t.Errorf("%d members: more than %.2f of the least moves", c.n, c.limit)
		}
	}
}

func TestSurvivorsKeepTheirCopiesWhenAMemberLeaves(t *testing.T) {
	v := newView(4, nil)
	whole, less := NewTable(v, 2), NewTable(without(v, 1), 2)
	lost := 0 // partitions whose surviving replica is no replica any more
	for p := range cluster.Partitions {
		for _, m := range whole.Replicas(p) {
			if i := less2(m); m != 1 && !slices.Contains(less.Replicas(p), i) {
				lost++
			}
		}
	}
	if lost > cluster.Partitions/50 {
		t.Errorf("%d surviving copies lost their place, want at most 2 %%", lost)
	}
}

// less2 maps a member index of a View to that of the View without member 1.
func less2(m uint16) uint16 {
	if m > 1 {
		return m - 1
	}
	return m
}

func TestRandomViewsKeepEveryRule(t *testing.T) {
	testmark.Slow(t)
	rng := rand.New(rand.NewPCG(1, 2))
	for range 60 {
		n, racks := 1+rng.IntN(20), 1+rng.IntN(6)
		v := newView(n, func(int) int { return rng.IntN(racks) })
		active := map[int]bool{}
		for i := range v.Members {
			m := &v.Members[i]
			m.Quiesced = rng.IntN(6) == 0
			if !m.Quiesced && m.Rack != 0 {
				active[int(m.Rack)] = true
			} else if !m.Quiesced {
				active[-1-i] = true
			}
		}
		rf := 1 + rng.IntN(4)
		tab := NewTable(v, rf)
		checkRows(t, v, tab)
		for p := range cluster.Partitions {
			in := map[int]bool{}
			for _, m := range tab.Replicas(p) {
				switch mem := v.Members[m]; {
				case mem.Quiesced:
				case mem.Rack == 0:
					in[-1-int(m)] = true
				default:
					in[int(mem.Rack)] = true
				}
			}
			if len(in) < min(rf, len(active)) {
				t.Fatalf("%v RF %d partition %d: replicas %v in %d racks of %d", v.Members, rf, p, tab.Replicas(p), len(in), len(active))
			}
		}
	}
}

func BenchmarkNewTable(b *testing.B) {
	for _, n := range []int{4, 5, 8, 32, 128} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			v := newView(n, nil)
			b.ReportAllocs()
			for b.Loop() {
				NewTable(v, 2)
			}
		})
	}
}
