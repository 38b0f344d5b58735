package viewplan

import (
	"cmp"
	"fmt"
	"slices"
)

// Conflict returns the reason why member i cannot share a View with member j, worded for i's log.
// It returns "" if they are compatible.
//
// Most settings may differ between members. If two members of a View differ in an unsafe way,
// neither installs the View, which the others treat as a crash just before the commit. The node
// that joined last then stops with an error. If it cannot, because it has records to lose,
// the others exclude it.
func (cl *Cluster) Conflict(i, j int) string {
	a, b := &cl.Members[i], &cl.Members[j]
	other := cl.View.Members[j].Node

	if a.ClusterNumber != 0 && b.ClusterNumber != 0 && a.ClusterNumber != b.ClusterNumber {
		return fmt.Sprintf("cluster-number is %d here and %d on %v: it must be the same on all nodes of a cluster",
			a.ClusterNumber, b.ClusterNumber, other)
	}
	if a.RedisNamespace != "" && b.RedisNamespace != "" && a.RedisNamespace != b.RedisNamespace {
		return fmt.Sprintf("redis-namespace is %q here and %q on %v: it must be the same on all nodes", a.RedisNamespace, b.RedisNamespace, other)
	}
	for x, name := range a.NamespaceNames {
		switch y := slices.Index(b.NamespaceNames, name); {
		case y < 0 || a.isStrongNamespace[x] == b.isStrongNamespace[y]:
		case !slices.Contains(cl.Namespaces[name].stances, needsAP) && !cl.Namespaces[name].hasOldRelease():
			return fmt.Sprintf("namespace %q is %s here and %s on %v, and their records cannot be merged: back up and wipe one side",
				name, consistencyName(a.isStrongNamespace[x]), consistencyName(b.isStrongNamespace[y]), other)
		default:
			return fmt.Sprintf("namespace %q has consistency %s here and %s on %v: it must be the same on all nodes",
				name, consistencyName(a.isStrongNamespace[x]), consistencyName(b.isStrongNamespace[y]), other)
		}
	}
	return cl.originConflict(i, j)
}

func consistencyName(strong bool) string {
	if strong {
		return "strong"
	}
	return "available"
}

// YieldsTo reports whether member i is the one that must stop, given that it conflicts with member j.
func (cl *Cluster) YieldsTo(i, j int) bool {
	a, b := &cl.Members[i], &cl.Members[j]
	if a.ServesRecords() {
		return false
	}

	// The smaller side yields. A member's side consists of the members that conflict with its opponent.
	ourSide := cl.countConflictingMembers(j)
	theirSide := cl.countConflictingMembers(i)
	order := slices.Compare(ourSide[:], theirSide[:])

	// In a tie, the member with the older View yields, and then the one with the lower ID (the higher index).
	return cmp.Or(order, cmp.Compare(a.lastViewCounter, b.lastViewCounter), j-i) < 0
}

// countConflictingMembers returns three counts of the members that conflict with member i: those that are running
// and have records, those that are running, and all of them.
func (cl *Cluster) countConflictingMembers(i int) (count [3]int) {
	for j := range cl.Members {
		if x := &cl.Members[j]; cl.Conflict(i, j) != "" {
			for k, counts := range []bool{x.ServesRecords(), x.HasCommittedView, true} {
				if counts {
					count[k]++
				}
			}
		}
	}
	return count
}
