// Package lineage tracks the history of a partition's replicas, for conflict detection. It
// determines which of two replicas is more current (Replica) and whether one version of a record
// could have been written with knowledge of another (Views, ConflictDetector). It also counts the discarded
// versions (DiscardCounter).
//
// # Merging
//
// Replicas differ after a network partition in which both sides accepted writes. A merge keeps one version of each
// record. Replicas normally keep the version with the higher regime, which is the counter of the View in which it was
// written. But each side counts its own Views, so that rule would favor the side with more View changes.
//
// Each replica therefore has a lineage: the last 32 Views in which it was complete, or whose records it has merged. A
// version's regime and writer identify its View. If the lineages show that one version was written with knowledge of
// the other, it replaces that version. Otherwise they conflict: the later write wins, and the other counts as
// discarded. For example:
//
//	               +-- 6 {A B} -- 7 {A B} --+
//	5 {A B C D} ---+                        +--- 8 {A B C D}
//	               +-- 6 {C D} -------------+
//
//	record  on A                   on C                   result
//	x       regime 7, by A, 10:05  regime 5, by A, 09:00  A's version; A's lineage has View 5
//	y       regime 7, by A, 10:05  regime 6, by C, 10:07  a conflict, which C's version wins
//
// A's lineage has a View 6 too, but C was not a member of it, so A wrote y without knowing C's version. The merge
// raises the winner's regime to at least the loser's. The other replicas then reach the same result by their normal
// rule, without a lineage.
//
// A node that has missed more than 32 Views shares no lineage with the others. Its replicas do not serve. They are
// compared in full, and the later write wins. A delete takes part in a merge through its tombstone; package absence
// describes what happens once that is gone. renewal.go has the rules for caches.
//
// # Counting conflicts
//
// Invariant: the number of discarded versions, summed over all nodes, is never too low. It is
// exact after a single network partition. If another one interrupts the merge, the next merge
// may count versions again, including some that have since been overwritten. A merge counts at
// most one version of a record per merged replica.
//
// Start reading at Replica, then Views, then ConflictDetector.Conflict.
package lineage

import "headroom/node/cluster"

// State says how complete a replica is.
type State uint8

const (
	// None means that there is no replica.
	None State = iota
	// Full has all records of the partition, as of the View in Replica.Key.
	Full
	// Subset receives the writes of the View in Replica.Key, but older records may be missing.
	Subset
	// Leftover is a leftover replica whose records are all in the Full replicas of the View in Replica.Key. It receives no
	// writes. It can reduce the data that a later migration sends, and is dropped once all assigned replicas are Full.
	Leftover
)

// String returns the lower-case name of the state.
func (s State) String() string {
	return [...]string{"none", "full", "subset", "spare", "invalid"}[min(s, Leftover+1)]
}

// Replica is the state of one member's replica of one partition. The zero value means no replica. It
// is comparable with ==.
type Replica struct {
	State State
	Empty bool            // holds neither records nor tombstones
	Key   cluster.ViewKey // the View to which State refers; zero only if State is None
}

// HoldsRecords reports whether dropping the replica could lose records.
func (r Replica) HoldsRecords() bool { return r.State != None && !r.Empty }

// MayHaveLostWrites reports whether the replica was recovered after a crash that may have lost some of its writes. It is also true
// for a replica that is set aside.
func (r Replica) MayHaveLostWrites() bool { return isRecoveredKey(r.Key) }

// AsSetAside returns the state of r once it is too old to merge and is kept for an operator's decision. That state is a
// Subset whose key names no node.
func (r Replica) AsSetAside() Replica {
	return Replica{State: Subset, Empty: r.Empty, Key: RecoveredKey(r.Key, 0, 0)}
}

// IsSetAside reports whether the replica is too old to merge and waits for an operator's decision.
func (r Replica) IsSetAside() bool { return r.State == Subset && r.Key.Proposer == recoveredKeyBit }

// IsBetterMaster reports whether the Full replica r is a better choice for the master than the given replica. It prefers a
// replica with records, then the newer View, and within one View a replica that did not crash.
func (r Replica) IsBetterMaster(than Replica) bool {
	if r.Empty != than.Empty {
		return than.Empty
	}
	if r.Key.Counter == than.Key.Counter && r.MayHaveLostWrites() != than.MayHaveLostWrites() {
		return than.MayHaveLostWrites()
	}
	return than.Key.Less(r.Key)
}

// IsMoreComplete reports whether r is more complete than the given replica. It is used when neither replica can serve. It
// prefers a replica with records, then Full (of an older View) over Subset over Leftover, then the newer View.
func (r Replica) IsMoreComplete(than Replica) bool {
	switch {
	case r.HoldsRecords() != than.HoldsRecords():
		return r.HoldsRecords()
	case !r.HoldsRecords():
		return false
	case r.State != than.State:
		return r.State < than.State // the constants ascend from Full to Leftover
	}
	return than.Key.Less(r.Key)
}

// recoveredKeyBit is set in the key's Proposer if a replica was recovered after a crash or set aside. No node ID has
// this bit.
const recoveredKeyBit = 1 << 63

func isRecoveredKey(k cluster.ViewKey) bool { return k.Proposer&recoveredKeyBit != 0 }

// RecoveredKey returns a unique key for a replica of View k that was recovered after a crash, and so may have lost writes
// that were not durable. self and inc identify the recovering process. The key has these properties, which further
// crashes preserve:
//   - It equals no other replica's key, so the replica that serves merges all the others.
//   - IsBetterMaster prefers replicas of k that did not crash, and those of any later View, because
//     counters strictly increase.
//   - It counts as k, so the replica serves if there was no later View.
func RecoveredKey(k cluster.ViewKey, self cluster.NodeID, inc cluster.Incarnation) cluster.ViewKey {
	return cluster.ViewKey{Counter: k.Counter, Proposer: self | recoveredKeyBit, Inc: inc}
}

// DivergenceReasons is a set of reasons why replicas with equal Replica values may still hold different
// records. They must be compared before any one of them is trusted alone. Zero means that they are
// identical.
type DivergenceReasons uint8

const (
	// Uncompared means that a failed member may have had writes in flight, or that merged records
	// have not reached all replicas, and that the replicas have not been compared since.
	Uncompared DivergenceReasons = 1 << iota
	// WritesInFlight means that this member has stored writes that have not reached all replicas. It
	// continues to replicate them, unless it fails before the next master has them.
	WritesInFlight
)
