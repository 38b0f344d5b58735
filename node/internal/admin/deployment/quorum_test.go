package deployment

import (
	"math/rand/v2"
	"slices"
	"testing"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/roster"
	"headroom/planner/store"
	"headroom/planner/store/headroom"
	"headroom/planner/topology"
)

// membersOf returns the nodes of a layout with random IDs. The witness is in the last rack.
func membersOf(l topology.Layout, rng *rand.Rand) (members []roster.Member) {
	for i, place := range rng.Perm(l.Nodes + l.Witnesses) {
		rack := cluster.RackID(place%l.Racks + 1)
		if place == l.Nodes {
			rack = cluster.RackID(l.Racks + 1).OfWitness()
		}
		members = append(members, roster.Member{Node: cluster.NodeID(i + 1), Rack: rack, VoterState: new(roster.VoterState)})
	}
	return members
}

// keepsQuorum reports whether the roster that the members choose has a majority after the loss of any l.FailRacks racks.
func keepsQuorum(l topology.Layout, members []roster.Member) bool {
	r := new(roster.Roster).BestFor(members)
	var survives func(lost []uint32, next uint32) bool
	survives = func(lost []uint32, next uint32) bool {
		if len(lost) == l.FailRacks {
			return r.HasMajority(func(v roster.Voter) bool { return !slices.Contains(lost, members[v.Node-1].Rack.Number()) })
		}
		return int(next) > l.Racks+l.Witnesses || survives(append(lost, next), next+1) && survives(lost, next+1)
	}
	return survives(nil, 1)
}

// The planner cannot import the roster, so this package, which deploys plans, compares their rules.
func TestThePlannerAndTheRosterAgreeOnTheQuorumAfterZoneFailures(t *testing.T) {
	for seed := range uint64(1000) {
		rng := rand.New(rand.NewPCG(seed, 0))
		l := topology.Layout{Racks: 2 + rng.IntN(10), Witnesses: rng.IntN(2)}
		l.FailRacks = 1 + rng.IntN(min(l.Racks-1, 5))
		l.Nodes = l.Racks * (1 + rng.IntN(6))
		planned, actual := store.KeepsZoneQuorum(headroom.New(""), l), keepsQuorum(l, membersOf(l, rng))

		// The planner's rule is for any number of nodes, so it may reject a small cluster that loses several zones.
		mayReject := l.FailRacks > 1 && l.Nodes < roster.MaxVoters
		if planned != actual && (planned || !mayReject) {
			t.Errorf("seed %d, %+v: the planner expects a quorum: %v, the roster has one: %v", seed, l, planned, actual)
		}
	}
}
