package store

import (
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/topology"
)

// Witnesses returns the number of witnesses of a new cluster, which is 0 or 1. Unless the requirements decide, a layout
// gets one if its zones, or the servers that max-servers allows, cannot keep a quorum.
func Witnesses(s Store, r *requirements.Requirements, l topology.Layout) int {
	required := &r.Redundancy
	if !required.StrongConsistency || !s.Traits().Replication.Witness || required.Witness == requirements.NeverWitness {
		return 0
	}

	l.Witnesses = 0
	lacksQuorum := !KeepsZoneQuorum(s, l) || 2*l.FailNodes >= r.MaxNodes
	if lacksQuorum || required.Witness == requirements.AlwaysWitness {
		return 1
	}
	return 0
}

// KeepsZoneQuorum reports whether a strongly consistent cluster of any size keeps its quorum after the layout's zone failures.
//
// A store with witnesses spreads a limited number of votes over the zones, so the failed zones may have more than their share.
// For example, two zones have 5 and 4 votes. With a witness in a third zone they have 4 each, and either may fail.
func KeepsZoneQuorum(s Store, l topology.Layout) bool {
	l.Racks = max(l.Racks, 1)
	if !s.Traits().Replication.Witness {
		return 2*l.FailRacks < l.Racks
	}
	lostVotes := l.WithNodes(model.MaxVoters - l.Witnesses).NodesInFailedRacks()
	return 2*lostVotes < model.MaxVoters
}
