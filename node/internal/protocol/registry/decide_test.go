package registry

import (
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// world is the records of each node, which only commits change.
type world struct {
	records       map[cluster.NodeID]Records
	counter       uint64
	moved         map[cluster.NodeID]bool           // the nodes that run at a second address
	deaf          map[cluster.NodeID]bool           // the nodes that get commits, but do not hear that the other members have them
	takes         map[cluster.NodeID]cluster.NodeID // for a node that runs at the first address of another, that other node
	hasOldRelease bool                              // one member of each view runs release 0.10
}

func newWorld(nodes int) (*world, []cluster.NodeID) {
	w := &world{records: map[cluster.NodeID]Records{}, moved: map[cluster.NodeID]bool{}}
	var ids []cluster.NodeID
	for id := range cluster.NodeID(nodes) {
		ids = append(ids, id+1)
		w.records[id+1] = Records{}
	}
	w.commit(ids, ids, nil)
	return w, ids
}

// newDurableWorld is like newWorld, but the nodes have data directories.
func newDurableWorld(nodes int) (w *world, ids []cluster.NodeID) {
	w = &world{records: map[cluster.NodeID]Records{}, moved: map[cluster.NodeID]bool{}}
	for id := range cluster.NodeID(nodes) {
		ids = append(ids, id+1)
		w.replace(id+1, 1)
	}
	w.commit(ids, ids, nil)
	return w, ids
}

// hasMajority reports whether a side can form a view with a majority, once its members have heard each other in it.
func (w *world) hasMajority(side ...cluster.NodeID) bool {
	w.commit(side, side, nil)
	return w.records[side[0]].CountVotes(viewOf(0, side)).IsMajority()
}

func viewOf(counter uint64, ids []cluster.NodeID) *cluster.View {
	v := &cluster.View{Key: cluster.ViewKey{Counter: counter}}
	for _, id := range ids {
		v.Members = append(v.Members, cluster.Member{Node: id, Addr: fmt.Sprint(id)})
	}
	cluster.SortMembers(v.Members)
	return v
}

// commit decides a view of members, all of which make the requests. Only the learners get the commit.
func (w *world) commit(members, learners []cluster.NodeID, list []Request) Records {
	w.counter++
	v := viewOf(w.counter, members)
	var reports []Report
	for i, m := range v.Members {
		if w.moved[m.Node] {
			v.Members[i].Addr += " moved"
		}
		if other := w.takes[m.Node]; other != 0 {
			v.Members[i].Addr = fmt.Sprint(other)
		}
		requests := DecodeRequests((&Requests{List: list, HasStored: true}).Encode())
		reports = append(reports, Report{Release: wire.CurrentRelease, Records: maps.Clone(w.records[m.Node]), Requests: requests})
	}
	if w.hasOldRelease {
		reports[int(w.counter)%len(reports)].Release = wire.OldestRelease
	}

	next, _ := Decide(v, reports)
	unconfirmed := next
	if confirmed := next.ConfirmVotes(v); confirmed != nil && len(learners) >= len(members) {
		next = confirmed
	}
	for _, id := range learners {
		w.records[id] = next
		if w.deaf[id] {
			w.records[id] = unconfirmed
		}
	}
	return next
}

// Both sides of each partition try to remove each other, and any member may miss any commit.
func TestTwoSidesNeverRemoveEachOther(t *testing.T) {
	removals := 0
	for seed := range uint64(500) {
		r := rand.New(rand.NewPCG(seed, 3))
		w, ids := newWorld(2 + r.IntN(5))
		removedBy := map[[2]cluster.NodeID]bool{}

		for range 8 {
			r.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
			at := 1 + r.IntN(len(ids)-1)
			for _, sides := range [][2][]cluster.NodeID{{ids[:at], ids[at:]}, {ids[at:], ids[:at]}} {
				isRejected := func(id cluster.NodeID) bool {
					return slices.ContainsFunc(sides[0], func(by cluster.NodeID) bool { return w.records[by][id].IsRemoved() })
				}
				members := slices.DeleteFunc(slices.Clone(sides[0]), isRejected)
				var list []Request
				for _, id := range sides[1] {
					list = append(list, Request{Node: id, To: Revision(Removed)})
				}

				for i := 0; len(members) > 0 && i < 2; i++ {
					next := w.commit(members, members[:1+r.IntN(len(members))], list)
					for _, id := range sides[1] {
						for _, by := range members {
							removedBy[[2]cluster.NodeID{id, by}] = removedBy[[2]cluster.NodeID{id, by}] || next[id].IsRemoved()
						}
					}
				}
			}
		}

		// Some node must be left that no other has removed.
		isRemoved := func(id cluster.NodeID) bool {
			return slices.ContainsFunc(ids, func(by cluster.NodeID) bool { return removedBy[[2]cluster.NodeID{id, by}] })
		}
		left := slices.DeleteFunc(slices.Clone(ids), isRemoved)
		if len(left) == 0 {
			t.Fatalf("seed %d: all nodes are removed", seed)
		}
		removals += len(ids) - len(left)
	}
	if removals == 0 {
		t.Error("no node was ever removed")
	}
}

func TestOnlyForceRemovesWithoutAMajority(t *testing.T) {
	for nodes := 2; nodes <= 6; nodes++ {
		for present := 1; present < nodes; present++ {
			for _, force := range []bool{false, true} {
				w, ids := newWorld(nodes)
				last := ids[nodes-1]
				list := []Request{{Node: last, To: Revision(Removed), Force: force}}
				w.commit(ids[:present], ids[:present], list)

				got, isMajority := w.commit(ids[:present], nil, list)[last], 2*present > nodes
				if got.IsRemoved() != (isMajority || force) || (got.Forced != 0) != (force && !isMajority) {
					t.Errorf("%d of %d nodes with force %v decide %+v", present, nodes, force, got)
				}
			}
		}
	}
}

func TestARemovedNodeVotesOnlyOnceItHasReturned(t *testing.T) {
	w, ids := newWorld(3)
	for _, to := range []Revision{1, 2} {
		w.commit(ids, ids, []Request{{Node: 3, To: to}})
	}
	added := w.commit(ids[:2], ids, []Request{{Node: 3, To: 3}})
	if votes := added.CountVotes(viewOf(0, ids[:2])); added[3].Revision != 3 || votes.Absent != 0 {
		t.Errorf("before its return, the node has %+v, and the votes are %+v", added[3], votes)
	}
	if votes := w.commit(ids, ids, nil).CountVotes(viewOf(0, ids)); votes.Present != 3 {
		t.Errorf("after its return, the votes are %+v", votes)
	}
}

// Nodes 4 and 5 are removed and added again, and then reach only node 1.
func TestNodesThatAreAddedAgainGiveAMinorityNoMajority(t *testing.T) {
	f := func(name string, remove func(w *world, staying, leaving []cluster.NodeID)) {
		t.Helper()
		w, ids := newWorld(5)
		staying := ids[:3]
		remove(w, staying, ids[3:])
		w.commit(staying, staying, []Request{{Node: 4, To: 3}, {Node: 5, To: 3}})

		if !w.hasMajority(2, 3) {
			t.Errorf("%s: two of the three voters have no majority", name)
		}
		if w.hasMajority(1, 4, 5) {
			t.Errorf("%s: one of the three voters has a majority", name)
		}
		if votes := w.commit(ids, ids, nil).CountVotes(viewOf(0, ids)); votes.Present != 5 {
			t.Errorf("%s: a view of all nodes does not return the votes: %+v", name, votes)
		}
	}

	f("removed while they were cut off", func(w *world, staying, leaving []cluster.NodeID) {
		w.commit(leaving, leaving, nil)
		for range 2 {
			w.commit(staying, staying, []Request{{Node: 4, To: 2}, {Node: 5, To: 2}})
		}
	})
	f("removed without losing their votes", func(w *world, staying, _ []cluster.NodeID) {
		for _, id := range staying {
			w.records[id] = w.records[id].WithRevision(4, "", 2).WithRevision(5, "", 2)
		}
	})
}

func TestOnlyAFormerDirectoryAtAnotherAddressIsReplaced(t *testing.T) {
	w, ids := newWorld(3)
	for _, directory := range []uint64{7, 8} {
		w.records[3] = Records{3: {Standing: Standing{Directory: directory}}}
		w.commit(ids, ids, nil)
	}

	r := w.records[1][3]
	if !r.IsReplaced(7, "other") || r.IsReplaced(7, r.Addr) || r.IsReplaced(8, "other") || r.IsReplaced(9, "other") {
		t.Errorf("the record is %+v", r)
	}
}

// replace gives a node a new data directory.
func (w *world) replace(id cluster.NodeID, directory uint64) {
	w.records[id] = Records{id: {Standing: Standing{Directory: directory}}}
}

func TestSuccessorsGiveAMinorityNoMajority(t *testing.T) {
	for nodes := 2; nodes <= 7; nodes++ {
		for original := 1; original < nodes; original++ {
			w, ids := newWorld(nodes)
			for present := original + 1; present <= nodes; present++ {
				view, successor := ids[:present], ids[present-1]
				w.replace(successor, 7)
				w.moved[successor] = true
				w.commit(view, view, nil)

				next, err := Decode(w.commit(view, view, nil).Encode())
				want := 2*original > nodes || 2*original == nodes && present == nodes
				canDecide, isReplaced := next.CountVotes(viewOf(0, view)).CanDecide(), next[successor].IsReplaced(0, "other")
				if err != nil || canDecide != want || isReplaced != want {
					t.Errorf("%d of %d members with %d successors: can decide %v, have replaced %v, want %v (%v)",
						original, nodes, present-original, canDecide, isReplaced, want, err)
				}
			}
		}
	}
}

func TestSuccessorsVoteIfTheirPredecessorsAreGone(t *testing.T) {
	for _, moved := range []bool{false, true} {
		w, ids := newWorld(3)
		var list []Request
		for _, id := range ids[1:] {
			w.replace(id, 7)
			w.moved[id] = moved
			list = append(list, Request{Node: id, Force: true, ForSuccessor: true})
		}

		if got := w.commit(ids, ids, nil).CountVotes(viewOf(0, ids)).CanDecide(); got == moved {
			t.Errorf("successors at other addresses (%v) can decide: %v", moved, got)
		}
		if votes := w.commit(ids, ids, list[:1]).CountVotes(viewOf(0, ids)); votes.Present != 3 {
			t.Errorf("after a forced replacement at other addresses (%v), the votes are %+v", moved, votes)
		}
	}
}

func TestPredecessorsThatReturnKeepTheirVotes(t *testing.T) {
	w, ids := newWorld(3)
	predecessors := maps.Clone(w.records)
	for _, id := range ids[1:] {
		w.replace(id, 7)
		w.moved[id] = true
	}
	w.commit(ids, ids, nil)

	for _, id := range ids[1:] {
		w.records[id], w.moved[id] = predecessors[id], false
	}
	next := w.commit(ids, ids, nil)
	if votes := next.CountVotes(viewOf(0, ids)); votes.Present != 3 || !next[2].IsReplaced(7, "other") {
		t.Errorf("the votes are %+v, and a predecessor has %+v", votes, next[2])
	}
}

func TestASuccessorHasAMajorityOnceItsOnlyPeerIsRemovedByForce(t *testing.T) {
	w, ids := newWorld(2)
	w.replace(2, 7)
	w.moved[2] = true
	w.commit(ids, ids[1:], nil)

	next := w.commit(ids[1:], ids[1:], []Request{{Node: 1, To: Revision(Removed), Force: true}})
	if votes := next.CountVotes(viewOf(0, ids[1:])); !votes.CanDecide() {
		t.Errorf("the votes are %+v, want a majority", votes)
	}
}

// Only node 3 hears that all members know of the votes of 2 and 3. Node 2 then misses the view that adds 4 and 5.
func TestASecondAdditionStillNeedsAMajorityOfTheFirst(t *testing.T) {
	w, _ := newWorld(1)
	w.deaf = map[cluster.NodeID]bool{1: true, 2: true}
	w.commit([]cluster.NodeID{1, 2, 3}, []cluster.NodeID{1, 2, 3}, nil)
	w.commit([]cluster.NodeID{1, 2, 4, 5}, []cluster.NodeID{1, 4, 5}, nil)

	f := func(want bool, side ...cluster.NodeID) {
		t.Helper()
		if votes := w.commit(side, nil, nil).CountVotes(viewOf(0, side)); votes.IsMajority() != want {
			t.Errorf("%v has the votes %+v, want a majority: %v", side, votes, want)
		}
	}
	f(true, 2, 3)
	f(false, 1, 4, 5)
}

func TestTwoOfThreeAreAMajorityIfOnlyOneHasConfirmedTheVotes(t *testing.T) {
	w := &world{records: map[cluster.NodeID]Records{}, deaf: map[cluster.NodeID]bool{2: true}}
	w.commit([]cluster.NodeID{1, 2, 3}, []cluster.NodeID{1, 2, 3}, nil)

	// A member leaves the records of the other members out of its report.
	delete(w.records[1], 2)
	delete(w.records[2], 1)
	side := []cluster.NodeID{1, 2}
	if votes := w.commit(side, nil, nil).CountVotes(viewOf(0, side)); !votes.CanDecide() {
		t.Errorf("the votes are %+v, want a majority", votes)
	}
}

// Nodes join, any member may miss any commit or its confirmation, and the network splits in any way.
func TestTwoSidesNeverBothHaveAMajority(t *testing.T) {
	majorities := 0
	for seed := range uint64(500) {
		r := rand.New(rand.NewPCG(seed, 4))
		w, ids := newWorld(1 + r.IntN(4))
		shuffle := func() { r.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] }) }

		// Nodes that have never been in a view would found a cluster of their own.
		knowsCluster := func(side []cluster.NodeID) bool {
			return slices.ContainsFunc(side, func(id cluster.NodeID) bool { return len(w.records[id]) > 0 })
		}
		for range 1 + r.IntN(3) {
			shuffle()
			members := slices.Clone(ids[:1+r.IntN(len(ids))])
			for range r.IntN(4) {
				id := cluster.NodeID(len(ids) + 1)
				ids, members = append(ids, id), append(members, id)
			}
			r.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
			w.deaf = map[cluster.NodeID]bool{}
			for _, id := range members {
				w.deaf[id] = r.IntN(3) > 0
			}
			if knowsCluster(members) {
				w.commit(members, members[:min(1+r.IntN(2*len(members)), len(members))], nil)
			}
		}

		isMajority := func(side []cluster.NodeID) bool {
			return knowsCluster(side) && w.commit(side, nil, nil).CountVotes(viewOf(0, side)).IsMajority()
		}
		for at := 1; at < len(ids); at++ {
			shuffle()
			first, second := isMajority(ids[:at]), isMajority(ids[at:])
			if first && second {
				t.Fatalf("seed %d: %v and %v both have a majority", seed, ids[:at], ids[at:])
			}
			if first || second {
				majorities++
			}
		}
	}
	if majorities == 0 {
		t.Error("no side ever had a majority")
	}
}

func TestTheAdmissionOfASuccessorKeepsItsPredecessorOut(t *testing.T) {
	w, ids := newWorld(5)
	const id = 5
	staying, revision := ids[:4], Revision(0)
	for directory := range uint64(2 * maxFormerDirectories) {
		for range 2 {
			w.commit(staying, staying, []Request{{Node: id, To: revision.Advance(Removed)}})
		}

		// The first node misses the admission.
		revision = revision.Advance(Removed).Advance(Member)
		w.commit(staying[1:], staying[1:], []Request{{Node: id, To: revision, ForSuccessor: true}})
		next, err := Decode(Merge(w.records[1], w.records[2]).Encode())
		if r := next[id]; err != nil || r.Revision != revision || !r.IsReplaced(directory, r.Addr) || r.IsReplaced(directory+1, r.Addr) {
			t.Fatalf("after directory %d, the record is %+v (%v)", directory, r, err)
		}

		w.replace(id, directory+1)
		w.commit(ids, ids, nil)
	}
}

// Nodes 2 and 3 remove node 1 while it is away. Node 2 then forgets that, and meets only node 1.
func TestANodeThatHasForgottenItsVoteGivesAMinorityNoMajority(t *testing.T) {
	f := func(name string, directory, newDirectory uint64, moved bool) {
		t.Helper()
		w, ids := newWorld(3)
		if directory != 0 {
			w, _ = newDurableWorld(3)
		}
		for range 2 {
			w.commit(ids[1:], ids[1:], []Request{{Node: 1, To: Revision(Removed)}})
		}

		w.replace(2, newDirectory)
		w.moved[2] = moved
		for range 2 {
			if w.hasMajority(1, 2) {
				t.Errorf("%s: a removed node has a majority", name)
			}
		}
	}
	f("wiped at the same address", 1, 7, false)
	f("restarted without its data directory", 1, 0, false)
	f("restarted, and never had a data directory", 0, 0, false)
	f("a second process without a data directory", 0, 0, true)
}

func TestNodesThatAreWipedAtTheirAddressesVoteOnceAllHaveReturned(t *testing.T) {
	w, ids := newDurableWorld(5)
	for present := 2; present <= len(ids); present++ {
		w.replace(ids[present-1], 7)
		if got := w.hasMajority(ids[:present]...); got != (present == len(ids)) {
			t.Errorf("%d of 5 nodes, all but one wiped, have a majority: %v", present, got)
		}
	}
	if !w.hasMajority(3, 4, 5) {
		t.Error("the wiped nodes have not got their votes")
	}
}

// Nodes 4 and 5 have moved, and are cut off with node 3.
func TestTakingTheAddressesOfAbsentMembersGivesAMinorityNoMajority(t *testing.T) {
	f := func(takes map[cluster.NodeID]cluster.NodeID, side ...cluster.NodeID) {
		t.Helper()
		w, _ := newDurableWorld(5)
		w.moved[4], w.moved[5], w.takes = true, true, takes
		if w.hasMajority(side...) {
			t.Errorf("%v have a majority at the addresses %v", side, takes)
		}
		if !w.hasMajority(3, 4, 5) {
			t.Error("three of five members have no majority")
		}
	}
	f(map[cluster.NodeID]cluster.NodeID{1: 4, 2: 5}, 1, 2)
	f(map[cluster.NodeID]cluster.NodeID{6: 4, 7: 5}, 1, 2, 6, 7)
}

func TestWhichNodesAreReplacedAtTheirAddresses(t *testing.T) {
	f := func(name string, create func(int) (*world, []cluster.NodeID), want bool, side ...cluster.NodeID) {
		t.Helper()
		w, _ := create(3)
		w.takes = map[cluster.NodeID]cluster.NodeID{side[len(side)-1]: 3}
		for range 2 {
			if got := w.commit(side, side, nil)[3]; got.IsIntended() == want || got.Provisional != want {
				t.Errorf("%s: the record is %+v, want replaced: %v", name, got, want)
			}
		}
	}
	f("the only absent member, by a new node", newDurableWorld, true, 1, 2, 4)
	f("one of two absent members, by a new node", newDurableWorld, false, 1, 4)
	f("one of two without data directories, by a new node", newWorld, true, 1, 4)
	f("by a member", newDurableWorld, false, 1, 2)
}

// Only node 3 hears that all members know of the votes of 4 and 5. It is then cut off with node 4, and later with node 5 too.
func TestASuccessorDoesNotShareAnUnconfirmedVote(t *testing.T) {
	w, _ := newDurableWorld(3)
	all := []cluster.NodeID{1, 2, 3, 4, 5}
	w.deaf = map[cluster.NodeID]bool{1: true, 2: true, 4: true, 5: true}
	w.commit(all, all, nil)

	predecessor := w.records[4]
	w.replace(4, 7)
	w.moved[4] = true
	w.commit([]cluster.NodeID{1, 2, 4, 5}, []cluster.NodeID{1, 2, 4}, nil)
	if w.hasMajority(1, 2, 4) {
		t.Error("the successor's side has a majority")
	}

	w.records[4], w.moved[4] = predecessor, false
	if !w.hasMajority(3, 4, 5) {
		t.Error("proves nothing: the predecessor's side has no majority")
	}
}

// All members of a view must compute the same records. The hash is that of release 0.10 for the same histories.
func TestAViewWithAnOldReleaseDecidesAsThatReleaseDoes(t *testing.T) {
	const want = 0x2a86595ae1e9988

	decisions := fnv.New64a()
	for seed := range uint64(400) {
		r := rand.New(rand.NewPCG(seed, 5))
		w, ids := newDurableWorld(1 + r.IntN(5))
		w.hasOldRelease, w.takes = true, map[cluster.NodeID]cluster.NodeID{}
		ids = append(ids, 6, 7)
		anyNode := func() cluster.NodeID { return ids[r.IntN(len(ids))] }

		for step := range uint64(12) {
			var list []Request
			switch id := anyNode(); r.IntN(6) {
			case 0:
				w.replace(id, step%3*step)
			case 1:
				w.replace(id, step+2)
				w.moved[id] = !w.moved[id]
			case 2:
				w.takes[id] = anyNode()
			case 3, 4:
				list = []Request{{Node: id, To: Revision(r.IntN(4)), Force: r.IntN(4) == 0, ForSuccessor: r.IntN(4) == 0}}
			}

			r.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
			members := ids[:min(1+r.IntN(10), len(ids))]
			w.deaf = map[cluster.NodeID]bool{anyNode(): true, anyNode(): true}
			decisions.Write(w.commit(members, members[r.IntN(2):], list).Encode())
		}
	}
	if got := decisions.Sum64(); got != want {
		t.Errorf("the decisions have the hash %#x, want %#x", got, uint64(want))
	}
}
