// Package partition computes where each partition belongs, and which node serves it until it has
// moved there. Both are pure functions of a View and its members' reports. Table is the final
// placement: rendezvous hashing, balanced shares, rack awareness, and quiesced members last.
// Plan describes the transition: the acting master, the write set, and the replicas to merge, fill
// and drop.
//
// Invariant: the same View and reports give the same Table and Plan on every node, so no
// coordination is needed. A Plan makes a member the acting master only if its replica is
// complete for the newest View in which the partition is known to have been served.
//
// Every node remembers the newest view in which each partition was served. At a view change, there are three cases:
//
//   - If the partition has never had records, its assigned replicas start empty and Full. Members that may be cut off
//     from their cluster cannot know that, and wait (node/internal/member/identity/search.go).
//   - If a member has a replica that was Full in the newest such view that any member remembers, that replica serves.
//   - Otherwise the partition is unavailable, because an error is better than a false "not found". An operator can run
//     revive to declare the most complete remaining replica Full.
//
// In a Table, the nodes' numbers of masters differ by at most one. Their numbers of replicas differ by at most one
// too, or by two with racks of equal size. Unequal racks can force a larger difference. A member whose devices have
// all failed is placed like a witness, which votes but holds no replicas.
//
// Members are identified by their index in View.Members. A member's history is the list of Views that it has
// committed. Replicas are Full, Subset or Leftover; see [lineage.State]. To fill a replica is to copy the master's
// records to it. A partition's row lists all members, ranked from the most to the least preferred for that partition.
//
// Start reading at Plan, then Table.
package partition

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/lineage"
)

// NoMember is the Master of a PartitionPlan that no member can serve.
const NoMember = ^uint16(0)

// Report describes one member's replicas of one namespace, by partition. It is large (about 290
// KiB), so pass it by pointer.
type Report struct {
	Replicas [cluster.Partitions]lineage.Replica
	// EstablishedViews is the newest View known to have had a Full replica. Replicas of earlier Views may lack writes, so
	// they cannot serve. It is zero if the partition has never had data.
	EstablishedViews [cluster.Partitions]cluster.ViewKey
	Lineages         [cluster.Partitions]lineage.Views             // the lineage of each replica
	MayDiffer        [cluster.Partitions]lineage.DivergenceReasons // why each replica may differ from others in the same state
}

// CommonAncestor returns the newest View that is in both lists of committed Views, or the zero key. The order within
// the lists does not matter.
func CommonAncestor(a, b []cluster.ViewKey) cluster.ViewKey {
	var best cluster.ViewKey
	for _, k := range a {
		if best.Less(k) && slices.Contains(b, k) {
			best = k
		}
	}
	return best
}
