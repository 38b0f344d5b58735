package viewplan

import (
	"fmt"
	"hash/fnv"
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/origin"
	"headroom/node/internal/protocol/registry"
	"headroom/node/internal/protocol/truncate"
	"headroom/node/partition"
	"headroom/node/storage"
	"headroom/node/wire"
)

// reportedOrigins holds one [origin.Origin] for each member of a view, and the result of merging these origins. It is
// used both for the origins of the whole cluster and for those of a single namespace.
type reportedOrigins struct {
	*origin.MergeResult
	members []origin.Member // by member index; zero for a member without the namespace
}

// viewOrigins holds the merged origins of the cluster and of each namespace.
type viewOrigins struct {
	node              reportedOrigins
	namespaces        map[string]reportedOrigins
	hasUnknownCluster []bool // by member index: the member has no ID and remembers no view, so it may belong to any cluster
}

// Origin returns the cluster identity that all members have once they have committed the View.
func (cl *Cluster) Origin() origin.Origin { return cl.origins.node.Origin }

// NamespaceOrigin is like Origin, for a namespace.
func (cl *Cluster) NamespaceOrigin(name string) origin.Origin {
	return cl.origins.namespaces[name].Origin
}

// AbandonsHistory reports whether member i abandons its own cluster, which has no data, by joining the View. The plans
// treat such a member as a new node.
func (cl *Cluster) AbandonsHistory(i int) bool { return cl.origins.node.AbandonsCluster[i] }

// isSearching reports whether the members may be cut off from their real cluster. That is the case if no member has
// found the cluster, some member misses a node, and no operator has declared the missing nodes lost.
func (o *viewOrigins) isSearching(reports []*partition.MemberReport) bool {
	missesNodes := false
	for i, m := range o.node.members {
		revives := slices.ContainsFunc(reports[i].Namespaces, func(n partition.NamespaceReport) bool { return n.Revive })
		if !m.Searching || revives {
			return false
		}
		missesNodes = missesNodes || m.MissesNodes
	}
	return missesNodes && !planted.Is(planted.ServesBeforeClusterFound)
}

// mergeOrigins merges the cluster and namespace identities (origins) that the members of a view have reported. If the
// members come from separately founded clusters, it also edits their reports to remove the views and absences that are
// valid only within one of those clusters.
func mergeOrigins(v *cluster.View, reports []*partition.MemberReport) *viewOrigins {
	o := &viewOrigins{
		namespaces:        map[string]reportedOrigins{},
		hasUnknownCluster: make([]bool, len(reports)),
	}
	members := make([]origin.Member, len(reports))
	hasSuccessor := findSuccessors(v, reports)
	for i, r := range reports {
		members[i].HasSuccessor = hasSuccessor[i]
		members[i].Running = r.Settings.HasCommittedView
		if reported := origin.Parse(r.Settings.Origin); reported != nil {
			members[i].Origin = *reported
		}
		o.hasUnknownCluster[i] = len(members[i].IDs) == 0 && len(r.History) == 0
	}

	// Members whose data predates their IDs may belong to one cluster without sharing an ID, so other
	// evidence counts for them.
	listsAsAbsent := listsAsAbsentFunc(v, reports)
	haveMet := func(i, j int) bool {
		if !members[i].Legacy || !members[j].Legacy {
			return false
		}
		sharedView := !partition.CommonAncestor(reports[i].History, reports[j].History).IsZero()
		return sharedView || listsAsAbsent(i, j) || listsAsAbsent(j, i)
	}
	o.node = reportedOrigins{origin.Merge(members, haveMet, newOriginID(v.Key, "")), members}
	for _, r := range reports {
		for i := range r.Namespaces {
			if name := r.Namespaces[i].Name; o.namespaces[name].MergeResult == nil {
				o.namespaces[name] = mergeNamespace(v.Key, reports, name)
			}
		}
	}

	for i, r := range reports {
		if o.node.AbandonsCluster[i] {
			clearHistory(r, v.Members[i].Node)
		} else if o.node.MergedHistoryCount > 1 {
			o.clearForeignAbsences(v, i, reports)
		}
	}
	return o
}

// listsAsAbsentFunc returns a function that reports whether member i lists member j as an absent node of its
// cluster. Only the list of the longest serving member counts, because a rejected node lists the nodes of the
// cluster that it tried to join.
func listsAsAbsentFunc(v *cluster.View, reports []*partition.MemberReport) func(i, j int) bool {
	all := make([]*partition.Absences, len(reports))
	for i, r := range reports {
		all[i] = r.Settings.Absences
	}
	longest := partition.LongestServing(all)
	return func(i, j int) bool {
		isJ := func(d partition.Departure) bool { return d.Node == v.Members[j].Node }
		return all[i] == longest && slices.ContainsFunc(longest.Departed, isJ)
	}
}

// newOriginID returns the ID of a cluster or namespace that is founded in the view k. namespace is empty for a
// cluster. View keys are unique, because they contain an incarnation.
func newOriginID(k cluster.ViewKey, namespace string) uint64 {
	h := fnv.New64a()
	h.Write(append(wire.AppendViewKey(nil, k), namespace...))
	return h.Sum64()
}

// mergeNamespace merges the members' origins of a namespace. If no member has an ID for the namespace, the new ID
// is derived from the view key k.
func mergeNamespace(k cluster.ViewKey, reports []*partition.MemberReport, name string) reportedOrigins {
	members := make([]origin.Member, len(reports))
	for i, r := range reports {
		if x := r.Namespace(name); x != nil {
			if reported := origin.Parse(x.Origin); reported != nil {
				members[i].Origin = *reported
			}
		}
	}

	// A member whose data predates its IDs may be related to another without sharing an ID.
	lostID := func(m *origin.Member) bool { return m.Legacy && len(m.IDs) == 0 }
	haveMet := func(i, j int) bool {
		a, b := &members[i], &members[j]
		bothLegacy := a.Legacy && b.Legacy
		mayHaveSharedID := (lostID(a) && !b.IsNew()) || (lostID(b) && !a.IsNew())
		return bothLegacy || mayHaveSharedID
	}

	return reportedOrigins{origin.Merge(members, haveMet, newOriginID(k, name)), members}
}

// clearHistory erases the past views and absences from a member's report, and demotes its replicas to Leftovers. It is
// used for a member that moves from an empty cluster to another one, so that the member joins like a new node.
func clearHistory(r *partition.MemberReport, id cluster.NodeID) {
	r.History, r.HistoryAgesSec = nil, nil
	r.Settings.Absences = &partition.Absences{}
	r.Settings.RemovedNamespaces = nil
	if len(r.Settings.Records) > 0 {
		records, _ := registry.Decode(r.Settings.Records)
		r.Settings.Records = registry.Records{id: {Standing: registry.Standing{Directory: records[id].Directory}}}.Encode()
	}
	for i := range r.Namespaces {
		r.Namespaces[i].Report.DemoteAllToSpares()
		r.Namespaces[i].Stalled = nil
	}
}

// clearForeignAbsences removes from the report of member i what it remembers about the members of separately founded
// clusters. Such a member may be a wiped node with its old ID. Its records are all new, so they have missed no delete.
func (o *viewOrigins) clearForeignAbsences(v *cluster.View, i int, reports []*partition.MemberReport) {
	isForeign := func(id cluster.NodeID) bool {
		j := v.Index(id)
		return j >= 0 && o.node.Group[j] != o.node.Group[i]
	}

	r := reports[i]
	r.HistoryAgesSec = nil
	a, age := r.Settings.Absences, r.Settings.DataAge
	a.Departed = slices.DeleteFunc(a.Departed, func(d partition.Departure) bool { return isForeign(d.Node) })
	age.LastViews = slices.DeleteFunc(age.LastViews, func(l partition.LastView) bool { return isForeign(l.Node) })
	for _, purge := range age.Purges {
		for id := range purge.MergedUpTo {
			if isForeign(id) {
				purge.MergedUpTo[id] = 0
			}
		}
	}
}

// HasForeignMembers reports whether two members belong to separately founded clusters that must not merge. That can
// happen if their origins have changed since their last heartbeats. The view is then not installed, and the next
// heartbeats separate the two members.
func (cl *Cluster) HasForeignMembers() bool {
	o := cl.origins
	for i := range cl.Members {
		for j := range i {
			if o.node.Group[i] == o.node.Group[j] {
				continue
			}
			if h, _ := origin.ConflictOfNodes(&o.node.members[i].Origin, &o.node.members[j].Origin); h != origin.HazardNone {
				return true
			}
		}
	}
	return false
}

// originConflict returns why the origins of members i and j prevent them from sharing a view, or "" if there is no
// conflict. It covers only the conflicts that cannot be detected from heartbeats.
func (cl *Cluster) originConflict(i, j int) string {
	o := cl.origins
	describe := func(x reportedOrigins) string {
		if x.Group[i] == x.Group[j] {
			return ""
		}
		h, byThis := origin.DeletionConflict(&x.members[i].Origin, &x.members[j].Origin)
		return h.DescribeForThisNode(byThis, cl.View.Members[j].Node.String())
	}

	// Heartbeats keep different clusters apart, unless their nodes lack IDs.
	if o.node.Group[i] != o.node.Group[j] {
		bothLegacy := o.node.members[i].Legacy && o.node.members[j].Legacy
		bothKnown := !o.hasUnknownCluster[i] && !o.hasUnknownCluster[j]
		if why := describe(o.node); why != "" && bothLegacy && bothKnown {
			return fmt.Sprintf("this node and %v have never been in one cluster, and %s: %s", cl.View.Members[j].Node, why, origin.Remedy)
		}
		return ""
	}

	// Within one cluster, a namespace may still have been created twice.
	for _, name := range cl.Members[i].NamespaceNames {
		if why := describe(o.namespaces[name]); why != "" {
			return fmt.Sprintf("namespace %q was created separately here and on %v, and %s: on the node with the outdated namespace, "+
				"move its devices and the files %s.* in data-dir elsewhere", name, cl.View.Members[j].Node, why, name)
		}
	}
	return ""
}

// IncludeMarks updates the eviction and truncation times in o to cover the given cutoffs and truncation marks.
func IncludeMarks(o *origin.Origin, cutoffs storage.Cutoffs, marks []truncate.Mark) {
	for _, c := range cutoffs {
		o.Include(&origin.Origin{EvictedUpToMS: c.Before.Millis(), EvictedExpiry: c.Expiry, EvictedWithoutTTL: cutoffs.CoverAllRecords()})
	}
	for _, m := range marks {
		o.TruncatedUpToMS = max(o.TruncatedUpToMS, m.Before.Millis())
	}
}
