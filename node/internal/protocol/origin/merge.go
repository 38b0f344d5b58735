package origin

import (
	"cmp"
	"slices"
)

// Member is the input to Merge for one member of a view.
type Member struct {
	Origin
	Running bool // the member's process has committed a view before
	// HasSuccessor means that the member's cluster knows another member's ID, but with another data directory.
	HasSuccessor bool
}

// MergeResult is the result of merging the origins of a view's members.
type MergeResult struct {
	// Origin is the origin of all members once they have committed the view.
	Origin Origin
	// Group has a group number for each member. Two members have the same number if and only if they are
	// related.
	Group []int
	// AbandonsCluster is true for each member that leaves a cluster without data by joining this view. Those members join like
	// new nodes, so that the other nodes of their old cluster do not become related to the merged cluster.
	AbandonsCluster []bool
	// MergedHistoryCount is the number of separately founded clusters or namespaces that were merged into Origin. Abandoned
	// ones do not count.
	MergedHistoryCount int
}

// relatedGroup is a set of related members.
type relatedGroup struct {
	members      []*Member
	runningCount int  // the number of members that are Running
	allEmpty     bool // the origins of all members are empty
}

// rank orders the groups without data by their claim to be kept.
func (g *relatedGroup) rank() []int {
	hasSuccessor := 0
	if slices.ContainsFunc(g.members, func(m *Member) bool { return m.HasSuccessor }) {
		hasSuccessor = 1
	}
	return []int{hasSuccessor, len(g.members), g.runningCount}
}

// Merge combines the origins of a view's members. Two members are related if they share an ID, or if haveMet returns
// true for their indexes. The relation is transitive. If no member has an ID, the merged cluster gets newID. Merge does not
// check for conflicts.
func Merge(members []Member, haveMet func(i, j int) bool, newID uint64) *MergeResult {
	m := &MergeResult{Group: groupRelatedMembers(members, haveMet), AbandonsCluster: make([]bool, len(members))}

	// sides is indexed by group number, so some elements stay unused. A new node without data counts for no group.
	sides := make([]relatedGroup, len(members))
	for i := range members {
		x, s := &members[i], &sides[m.Group[i]]
		if x.IsNew() && x.IsEmpty() {
			continue
		}
		s.allEmpty = x.IsEmpty() && (s.allEmpty || len(s.members) == 0)
		s.members = append(s.members, x)
		if x.Running {
			s.runningCount++
		}
	}

	// Groups without data are abandoned. If no group has data, the largest is kept, but successors always join their cluster.
	largest := 0
	for i, s := range sides {
		if slices.Compare(s.rank(), sides[largest].rank()) > 0 {
			largest = i
		}
	}
	allEmpty := !slices.ContainsFunc(sides, func(s relatedGroup) bool { return len(s.members) > 0 && !s.allEmpty })

	var kept []*Member
	for i, s := range sides {
		isKept := !s.allEmpty || (allEmpty && i == largest)
		if len(s.members) > 0 && isKept {
			kept = append(kept, s.members...)
			m.Origin.Include(s.summarize())
			m.MergedHistoryCount++
		}
	}
	for i := range members {
		m.AbandonsCluster[i] = !members[i].IsNew() && !slices.Contains(kept, &members[i])
	}

	m.Origin.Legacy = slices.ContainsFunc(kept, func(x *Member) bool { return x.Legacy })
	m.Origin.IDs = mergeIDs(kept)
	if len(m.Origin.IDs) == 0 {
		m.Origin.IDs = []uint64{newID}
	}
	return m
}

// groupRelatedMembers returns, for each member, the lowest index among the members that are related to it.
func groupRelatedMembers(members []Member, haveMet func(i, j int) bool) []int {
	sides := make([]int, len(members))
	for i := range members {
		sides[i] = i
		for j := range i {
			joinsGroups := sides[i] != sides[j] && (Related(&members[i].Origin, &members[j].Origin) || haveMet(i, j))
			if !joinsGroups {
				continue
			}

			low, high := min(sides[i], sides[j]), max(sides[i], sides[j])
			for k := range sides[:i+1] {
				if sides[k] == high {
					sides[k] = low
				}
			}
		}
	}
	return sides
}

// summarize combines the origins of related members. If one member restarts while others keep running,
// the cluster itself has not restarted, so the NewestLoadedWriteMS and RevokedMS of the running members take
// precedence.
func (g *relatedGroup) summarize() *Origin {
	var all, running Origin
	for _, x := range g.members {
		all.Include(&x.Origin)
		if x.Running {
			running.Include(&x.Origin)
		}
	}
	if running.OldestWriteMS != 0 {
		all.NewestLoadedWriteMS = running.NewestLoadedWriteMS
	}
	all.RevokedMS = cmp.Or(running.RevokedMS, all.RevokedMS)
	return &all
}

// mergeIDs returns at most MaxIDs of the members' IDs. It prefers the first ID of each member, and among
// those the IDs of the members with the oldest records.
func mergeIDs(members []*Member) (ids []uint64) {
	// An OldestWriteMS of zero means that the member has held no record, so such a member sorts last.
	slices.SortStableFunc(members, func(a, b *Member) int {
		return cmp.Compare(cmp.Or(a.OldestWriteMS, maxEncodedMS), cmp.Or(b.OldestWriteMS, maxEncodedMS))
	})

	for rank := range MaxIDs {
		for _, x := range members {
			if rank < len(x.IDs) && len(ids) < MaxIDs && !slices.Contains(ids, x.IDs[rank]) {
				ids = append(ids, x.IDs[rank])
			}
		}
	}
	return ids
}
