package roster

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/wire"
)

func voters(n int) (list []Voter) {
	for i := range n {
		list = append(list, Voter{cluster.NodeID(i + 1), uint64(100 + i)})
	}
	return list
}

// firstRoster returns the first roster of an epoch.
func firstRoster(epoch uint64, voters []Voter, tieBreaker cluster.NodeID) Roster {
	r := (&Roster{TieBreaker: tieBreaker}).successor(voters)
	r.Epoch = epoch
	return r
}

func TestTwoMajoritiesShareAVoter(t *testing.T) {
	for n := 1; n <= MaxVoters; n++ {
		r := firstRoster(1, voters(n), cluster.NodeID(n))
		var majorities []int
		for set := range 1 << n {
			if r.HasMajority(func(v Voter) bool { return set>>(v.Node-1)&1 == 1 }) {
				majorities = append(majorities, set)
			}
		}
		for _, a := range majorities {
			for _, b := range majorities {
				if a&b == 0 {
					t.Fatalf("%d voters: %b and %b are majorities and share nobody", n, a, b)
				}
			}
		}
		if len(majorities) != 1<<(n-1) { // of each set and its complement, exactly one is a majority
			t.Errorf("%d voters have %d majorities, want %d", n, len(majorities), 1<<(n-1))
		}
	}
}

// world simulates nodes that form random Views. A crash may interrupt a View at any step, and data
// directories may be lost.
type world struct {
	t       *testing.T
	rand    *rand.Rand
	nodes   []VoterState
	known   []cluster.ViewKey // indexed by node; see newestKnown
	counter uint64
	opened  cluster.ViewKey // the last View that may have served
	changes int
	opens   int
	follows bool // the voters follow the members
}

func (w *world) tryView() {
	w.counter++
	k := cluster.ViewKey{Counter: w.counter, Proposer: 1, Inc: 1}
	var members []Member
	for i := range w.nodes {
		if w.rand.IntN(4) > 0 {
			s := w.nodes[i]
			members = append(members, Member{Node: cluster.NodeID(i + 1), VoterState: &s, MayLeave: w.follows && w.rand.IntN(4) == 0})
		}
	}
	if len(members) == 0 {
		return
	}
	if w.rand.IntN(3) == 0 {
		members[w.rand.IntN(len(members))].Request = w.randomRequest()
	}
	r := Decide(members, Membership{IsFollowed: w.follows, LacksReplicas: w.rand.IntN(4) == 0, WhyIncomplete: "an operator sets the first roster"})
	if !r.MayServe || w.opened.Counter > 0 && !r.Roster.Exists() {
		return // a second first roster would start a second history
	}
	if w.opened != (cluster.ViewKey{}) && w.newestKnown(members).Less(w.opened) {
		w.t.Fatalf("View %d may open, and none of its members knows that View %d was sealed", k.Counter, w.opened.Counter)
	}
	w.install(k, members, r)
}

// newestKnown returns the newest View that any member knows to be sealed, either from sealing it or
// from another member's report. In production, package partition tracks this for each partition.
func (w *world) newestKnown(members []Member) (k cluster.ViewKey) {
	for _, m := range members {
		if x := w.known[m.Node-1]; k.Less(x) {
			k = x
		}
	}
	return k
}

// install makes the members commit, seal and open the View, and may stop at a random step.
func (w *world) install(k cluster.ViewKey, members []Member, r *Decision) {
	stop := w.rand.IntN(6 * len(members)) // about two thirds of the Views complete
	known := w.newestKnown(members)
	for _, m := range members {
		stop--
		if stop == 0 {
			return
		}
		w.nodes[m.Node-1].Commit(k, members, r)
		w.known[m.Node-1] = known
	}
	for _, m := range members {
		stop--
		if stop == 0 {
			return
		}
		w.nodes[m.Node-1].Seal(k, r)
		w.known[m.Node-1] = k
	}
	if r.NextRoster.Exists() {
		w.changes++
	}
	w.opened = k
	w.opens++
	for _, m := range members {
		for _, o := range members {
			if o.Node != m.Node {
				w.nodes[m.Node-1].MarkVoterSealed(Voter{o.Node, w.nodes[o.Node-1].DataDirID}, k)
			}
		}
	}
}

func (w *world) randomRequest() *ChangeRequest {
	x := &ChangeRequest{ID: w.rand.Uint64()}
	for i := range w.nodes {
		if w.rand.IntN(2) == 0 {
			x.Nodes = append(x.Nodes, cluster.NodeID(i+1))
		}
	}
	return x
}

func TestALaterViewKnowsOfEveryEarlierOpenView(t *testing.T) {
	testmark.Slow(t)
	changes, opens := 0, 0
	for seed := range uint64(6000) {
		w := &world{
			t: t, rand: rand.New(rand.NewPCG(seed, 1)), follows: seed%2 == 1,
			nodes: make([]VoterState, 3+seed%5), known: make([]cluster.ViewKey, 3+seed%5),
		}
		for i := range w.nodes {
			w.nodes[i].DataDirID = w.rand.Uint64() | 1
		}
		for range 60 {
			w.tryView()
			if i := w.rand.IntN(len(w.nodes)); w.rand.IntN(8) == 0 && w.canLoseDirectory(i) {
				w.nodes[i], w.known[i] = VoterState{DataDirID: w.rand.Uint64() | 1}, cluster.ViewKey{} // the directory is lost
			}
		}
		changes, opens = changes+w.changes, opens+w.opens
	}
	if changes < 1000 || opens < 10000 {
		t.Errorf("%d changes in %d Views that opened prove nothing", changes, opens)
	}
}

// canLoseDirectory reports whether the cluster tolerates the loss of node i's data directory. The
// other nodes must be a majority of every known roster, and must know the last View that served.
func (w *world) canLoseDirectory(i int) bool {
	for j := range w.nodes {
		if j != i && w.nodes[j].Roster.Exists() && w.nodes[j].SealedView.Less(w.opened) {
			return false // node j has not caught up yet
		}
		if w.nodes[j].NextRoster.Exists() || w.nodes[i].Roster.Number > w.nodes[j].Roster.Number {
			return false
		}
	}
	return len(w.nodes[i].Roster.Voters) > 2
}

func TestOutdatedDataDirectoryHasNoVote(t *testing.T) {
	nodes := make([]VoterState, 3)
	members := func(list ...int) (ms []Member) {
		for _, i := range list {
			s := nodes[i]
			ms = append(ms, Member{Node: cluster.NodeID(i + 1), VoterState: &s})
		}
		return ms
	}
	counter := uint64(0)
	open := func(ms []Member) {
		counter++
		k, r := cluster.ViewKey{Counter: counter, Proposer: 1, Inc: 1}, Decide(ms, Membership{})
		if !r.MayServe {
			t.Fatalf("View %d does not open: %s", counter, r.ClosedReason)
		}
		for _, m := range ms {
			nodes[m.Node-1].Commit(k, ms, r)
			nodes[m.Node-1].Seal(k, r)
		}
		for _, m := range ms {
			for _, o := range ms {
				if o.Node != m.Node {
					nodes[m.Node-1].MarkVoterSealed(Voter{o.Node, nodes[o.Node-1].DataDirID}, k)
				}
			}
		}
	}
	for i := range nodes {
		nodes[i].DataDirID = uint64(i + 1)
	}
	ms := members(0, 1, 2)
	ms[0].Request = &ChangeRequest{ID: 7, Nodes: []cluster.NodeID{1, 2, 3}}
	open(ms)
	old := nodes[2]
	open(members(0, 1, 2))
	nodes[2] = old
	if r := Decide(members(0, 2), Membership{}); r.MayServe || len(r.OutdatedMembers) != 1 || r.OutdatedMembers[0] != 3 {
		t.Errorf("a View with one vote and one old directory: %+v", r)
	}
	if r := Decide(members(0, 1, 2), Membership{}); !r.MayServe || len(r.OutdatedMembers) != 1 {
		t.Errorf("a View with two votes and one old directory: %+v", r)
	}
	nodes[2] = VoterState{DataDirID: 9}
	if r := Decide(members(1, 2), Membership{}); r.MayServe {
		t.Errorf("a View with one vote and one lost directory opens: %+v", r)
	}
	open(members(0, 1, 2))
	if r := Decide(members(1, 2), Membership{}); !r.MayServe {
		t.Errorf("the new directory was not taken in: %+v", r)
	}
}

func TestAFirstRosterThatAnOperatorSetsNeedsAllVoters(t *testing.T) {
	ms := []Member{{Node: 1, VoterState: &VoterState{DataDirID: 1}}, {Node: 2, VoterState: &VoterState{DataDirID: 2}}}
	if r := Decide(ms, Membership{}); r.MayServe || r.ClosedReason != "no roster" {
		t.Errorf("without a wish: %+v", r)
	}
	ms[0].Request = &ChangeRequest{ID: 3, Nodes: []cluster.NodeID{1, 2, 3}}
	if r := Decide(ms, Membership{}); r.MayServe || r.ClosedReason != "no roster: node3 is absent" {
		t.Errorf("with a voter missing: %+v", r)
	}
	ms[1].VoterState = nil
	if r := Decide(ms, Membership{}); r.MayServe || r.ClosedReason != "node2 does not support strong consistency for this namespace" {
		t.Errorf("with a member that reports no vote: %+v", r)
	}
}

func TestVotesFileRoundTripsAndDetectsCorruption(t *testing.T) {
	r := firstRoster(5, voters(4), 3)
	s := &VoterState{DataDirID: 7, Roster: r, NextRoster: r.successor(voters(5)),
		NextAgreedIn:   cluster.ViewKey{Counter: 4, Proposer: 2, Inc: 9},
		SealedView:     cluster.ViewKey{Counter: 3, Proposer: 2, Inc: 9},
		SealedByVoters: []SealedByVoter{{Voter{2, 101}, cluster.ViewKey{Counter: 3}}}}
	b := Encode(s, []byte("copies"))
	got, copies, err := Decode(b)
	if err != nil || string(copies) != "copies" || !cmp.Equal(got, s) {
		t.Errorf("Decode: %v, %q, %s", err, copies, cmp.Diff(s, got))
	}
	for i := range b {
		bad := append([]byte(nil), b...)
		bad[i] ^= 4
		if _, _, err := Decode(bad); err == nil {
			t.Errorf("a wrong byte at %d is not noticed", i)
		}
	}
	if _, _, err := Decode(b[:20]); err == nil {
		t.Error("a cut file is not noticed")
	}
}

// Generated IDs use all 64 bits, and an operator may name a node twice.
func TestRosterWithLargeOrRepeatedIDsCanBeDecoded(t *testing.T) {
	ids := []cluster.NodeID{1<<63 + 5, 3, 1<<64 - 1, 3, 1 << 62}
	ms := make([]Member, len(ids))
	for i, id := range ids {
		ms[i] = Member{Node: id, VoterState: &VoterState{DataDirID: uint64(id)}}
	}
	ms[0].Request = &ChangeRequest{ID: 1, Nodes: ids}
	r := Decide(ms, Membership{})
	s := ms[0].VoterState
	s.Commit(cluster.ViewKey{Counter: 1, Proposer: 3, Inc: 1}, ms, r)
	got, _, err := Decode(Encode(s, nil))
	if err != nil || len(got.NextRoster.Voters) != 4 || len(got.SealedByVoters) != 3 {
		t.Errorf("%+v, %v; want 4 voters, 3 of them others", got, err)
	}
}

func FuzzRead(f *testing.F) {
	r := firstRoster(5, voters(3), 3)
	f.Add((&VoterState{DataDirID: 7, Roster: r}).Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		in := wire.NewReader(b)
		s := ReadVoterState(&in)
		if in.Done() == nil && string(s.Append(nil)) != string(b) {
			t.Errorf("%x encodes as %x", b, s.Append(nil))
		}
	})
}

// The nodes of an abandoned roster return. The result depends on whether they have served since the
// forced roster, not on whether their last View was open.
func TestAHistoryThatServedAfterAForcedRosterIsNotDiscarded(t *testing.T) {
	key := func(n uint64) cluster.ViewKey { return cluster.ViewKey{Counter: n, Proposer: 1, Inc: 1} }
	list := make([]Member, 5)
	for i := range list {
		s := &VoterState{DataDirID: uint64(100 + i), Roster: firstRoster(5, voters(5), 1), SealedView: key(5), ServedView: key(5)}
		list[i] = Member{Node: cluster.NodeID(i + 1), VoterState: s}
	}
	side := slices.Clone(list[:2])
	side[0].Request = &ChangeRequest{ID: 9, Nodes: []cluster.NodeID{1, 2}, Force: true}
	r := Decide(side, Membership{})
	if !r.MayServe || r.NextRoster.Epoch != 9 {
		t.Fatalf("two of five, by force: %+v", r)
	}
	for i := range side {
		side[i].VoterState.Commit(key(6), side, r)
		side[i].VoterState.Seal(key(6), r)
		side[i].VoterState.ServedView = key(6)
	}
	if r := Decide(list, Membership{}); !r.MayServe || len(r.OutdatedMembers) != 3 || r.Roster.Epoch != 9 {
		t.Errorf("the others were cut off and have not served: %+v", r)
	}
	for _, m := range list[2:] {
		m.VoterState.SealedView, m.VoterState.ServedView = key(7), key(7)
	}
	if r := Decide(list, Membership{}); r.MayServe || r.Conflict == "" || !slices.Equal(r.ForeignMembers, []cluster.NodeID{1, 2}) {
		t.Errorf("the others have served: MayServe = %v, Conflict = %q, ForeignMembers = %v; want false, a reason, and nodes 1 and 2",
			r.MayServe, r.Conflict, r.ForeignMembers)
	}
}

// Two Views may agree on different successors of a roster, if the first View reached only a few nodes.
func TestTheRosterThatWasSealedLastIsInForce(t *testing.T) {
	old := firstRoster(5, voters(3), 1)
	lost, good := old.successor(voters(2)), old.successor(voters(3)[1:])
	for _, order := range [][2]int{{0, 1}, {1, 0}} {
		list := make([]Member, 2)
		list[order[0]] = Member{Node: 2, VoterState: &VoterState{DataDirID: 102, Roster: lost, SealedView: cluster.ViewKey{Counter: 9}}}
		list[order[1]] = Member{Node: 3, VoterState: &VoterState{DataDirID: 103, Roster: good, SealedView: cluster.ViewKey{Counter: 11}}}
		if r := Decide(list, Membership{}); !slices.Equal(r.Roster.Voters, good.Voters) {
			t.Errorf("in force is %+v, want that of View 11", r.Roster)
		}
	}
}
