package roster

import (
	"math/rand/v2"
	"slices"
	"testing"

	"headroom/node/cluster"
)

// site is a cluster whose Views are never interrupted.
type site struct {
	nodes      []Member // node i+1 has index i
	membership Membership
	views      uint64
}

func newSite(racks ...cluster.RackID) *site {
	s := &site{membership: Membership{IsFollowed: true, NewEpoch: 7}}
	for i, rack := range racks {
		s.nodes = append(s.nodes, Member{Node: cluster.NodeID(i + 1), Rack: rack, VoterState: &VoterState{DataDirID: uint64(100 + i)}})
	}
	return s
}

// view decides and seals a View of the given nodes, or of all nodes.
func (s *site) view(ids ...cluster.NodeID) *Decision {
	var members []Member
	for _, m := range s.nodes {
		if len(ids) == 0 || slices.Contains(ids, m.Node) {
			m.VoterState = new(*m.VoterState)
			members = append(members, m)
		}
	}

	s.views++
	k, d := cluster.ViewKey{Counter: s.views}, Decide(members, s.membership)
	for _, m := range members {
		if n := &s.nodes[m.Node-1]; d.MayServe {
			n.VoterState.Commit(k, members, d)
			n.VoterState.Seal(k, d)
			n.Request = nil
		}
	}
	return d
}

func wantVoters(t *testing.T, d *Decision, want ...cluster.NodeID) {
	t.Helper()
	var got []cluster.NodeID
	for _, v := range d.EffectiveRoster().Voters {
		got = append(got, v.Node)
	}
	if !d.MayServe || !slices.Equal(got, want) {
		t.Fatalf("the voters are %v (closed: %q), want %v", got, d.ClosedReason, want)
	}
}

func TestVotersFollowJoinsStopsAndRemovals(t *testing.T) {
	s := newSite(0, 0, 0, 0)
	wantVoters(t, s.view(1), 1)
	wantVoters(t, s.view(1, 2, 3), 1, 2, 3)
	wantVoters(t, s.view(2, 3), 1, 2, 3)
	wantVoters(t, s.view(1, 3), 1, 2, 3)

	s.nodes[0].MayLeave = true
	wantVoters(t, s.view(1, 3), 3)
	s.nodes[0].MayLeave = false
	if s.view(1, 2).MayServe {
		t.Fatal("two nodes serve without the only voter")
	}

	wantVoters(t, s.view(1, 2, 3), 1, 2, 3)
	wantVoters(t, s.view(2, 3, 4), 2, 3, 4)
	wantVoters(t, s.view(), 1, 2, 3, 4)
	s.membership.Retired = []cluster.NodeID{1, 4}
	wantVoters(t, s.view(1, 2, 3), 2, 3)
}

func TestTheFirstRosterWaitsForAllNodesAndADataNode(t *testing.T) {
	s := newSite(0, cluster.RackID(0).OfWitness())
	if s.view(2).MayServe {
		t.Error("a witness serves alone")
	}
	s.membership.WhyIncomplete = "node3 is absent"
	if got, want := s.view().ClosedReason, "no roster: node3 is absent"; got != want {
		t.Errorf("ClosedReason = %q, want %q", got, want)
	}

	s.membership.WhyIncomplete = ""
	if r := s.view().EffectiveRoster(); r.Epoch != 7 || r.TieBreaker != 1 {
		t.Errorf("got %+v, want epoch 7, and the only data node as the tie-breaker", r)
	}
}

func TestFixedVotersStayUntilTheOperatorReleasesThem(t *testing.T) {
	s := newSite(0, 0, 0, 0)
	all := []cluster.NodeID{1, 2, 3}
	s.view(all...)
	s.nodes[0].Request = &ChangeRequest{ID: NewRequestID(0, true), Nodes: all}
	s.view(all...)
	wantVoters(t, s.view(), all...)

	s.nodes[2].VoterState = &VoterState{DataDirID: 9}
	if d := s.view(); !slices.Contains(d.NextRoster.Voters, Voter{3, 9}) {
		t.Errorf("the wiped voter is not readmitted: %+v", d.NextRoster)
	}
	wantVoters(t, s.view(), all...)

	s.nodes[0].Request = &ChangeRequest{ID: NewRequestID(0, false), Nodes: all}
	s.view()
	wantVoters(t, s.view(), 1, 2, 3, 4)
}

// All members must compute the same Decision, also during a rolling upgrade.
func TestVotersDoNotFollowWhileAMemberIsOfThePreviousRelease(t *testing.T) {
	s := newSite(0, 0, 0)
	s.membership.IsFollowed = false
	if s.view().MayServe {
		t.Fatal("a first roster was created")
	}

	s.nodes[0].Request = &ChangeRequest{ID: 3, Nodes: []cluster.NodeID{1, 2}}
	s.view()
	wantVoters(t, s.view(), 1, 2)
	s.membership.IsFollowed = true
	wantVoters(t, s.view(), 1, 2, 3)
}

func TestOnlyHistoriesWithWritesConflict(t *testing.T) {
	f := func(smallIsUsed, largeIsUsed bool, wantEpoch uint64) {
		t.Helper()
		s := newSite(0, 0, 0)
		s.view(1)
		s.membership.NewEpoch = 8
		s.view(2, 3)
		s.nodes[0].IsUnused, s.nodes[1].IsUnused, s.nodes[2].IsUnused = !smallIsUsed, !largeIsUsed, true

		got, d := uint64(0), s.view()
		if d.MayServe {
			got = d.Roster.Epoch
		}
		if got != wantEpoch || (d.Conflict != "") != (wantEpoch == 0) {
			t.Errorf("epoch %d serves, with the conflict %q; want epoch %d", got, d.Conflict, wantEpoch)
		}
	}
	f(false, false, 8)
	f(true, false, 7)
	f(false, true, 8)
	f(true, true, 0)
}

func TestCriticalVoters(t *testing.T) {
	a, b, witness := cluster.RackAtSite(1, 0), cluster.RackAtSite(2, 0), cluster.RackAtSite(3, 0).OfWitness()
	f := func(s *site, want ...cluster.NodeID) {
		t.Helper()
		if got := s.view().EffectiveRoster().CriticalVoters(s.nodes); !slices.Equal(got, want) {
			t.Errorf("CriticalVoters = %v, want %v", got, want)
		}
	}
	f(newSite(0, 0), 1)
	f(newSite(0, 0, 0))
	f(newSite(witness, a), 2)
	f(newSite(1, 2, 1, 2), 1, 3)
	f(newSite(1, 2, 2), 2, 3)
	f(newSite(a, a, b, b), 1, 2)
	f(newSite(a, a, a, a, b, b, witness))
}

// randomSite returns up to 30 nodes in the given number of racks, and their IDs by rack.
func randomSite(r *rand.Rand, racks int) (*site, map[cluster.RackID][]cluster.NodeID) {
	var list []cluster.RackID
	byRack := map[cluster.RackID][]cluster.NodeID{}
	for i := range racks + r.IntN(25) {
		rack := cluster.RackID(1 + i)
		if i >= racks {
			rack = cluster.RackID(1 + r.IntN(1+r.IntN(racks))) // the first racks are larger
		}
		list = append(list, rack)
		byRack[rack] = append(byRack[rack], cluster.NodeID(i+1))
	}
	return newSite(list...), byRack
}

func TestThreeOrMoreRacksOfAnySizeSurviveTheLossOfOne(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 2))
		s, byRack := randomSite(r, 3+r.IntN(3))
		for lost := range byRack {
			s.view()
			var others []cluster.NodeID
			for rack, ids := range byRack {
				if rack != lost {
					others = append(others, ids...)
				}
			}
			if d := s.view(others...); !d.MayServe {
				t.Fatalf("seed %d: without rack %d of %v: %s", seed, lost, byRack, d.ClosedReason)
			}
		}
	}
}

// Each change asks for another View, so a roster that never settled would keep the cluster from serving.
func TestTheRosterSettlesAndThoseWhoStayAreAMajority(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 3))
		s, _ := randomSite(r, 1+r.IntN(5))
		s.view()
		for range 20 {
			var present, staying []cluster.NodeID
			s.membership.Retired = []cluster.NodeID{cluster.NodeID(1 + r.IntN(2*len(s.nodes)))}
			for i := range s.nodes {
				m := &s.nodes[i]
				m.MayLeave = r.IntN(4) == 0
				if r.IntN(4) == 0 {
					continue
				}
				present = append(present, m.Node)
				if !m.MayLeave && m.Node != s.membership.Retired[0] {
					staying = append(staying, m.Node)
				}
			}
			if len(staying) == 0 || !s.view(present...).MayServe {
				continue
			}

			if d := s.view(present...); d.NextRoster.Exists() {
				t.Fatalf("seed %d: the same members change %+v to %+v", seed, d.Roster, d.NextRoster)
			}
			if d := s.view(staying...); !d.MayServe {
				t.Fatalf("seed %d: of %v, %v stay: %s", seed, present, staying, d.ClosedReason)
			}
		}
	}
}
