package viewplan

import (
	"fmt"
	"hash/fnv"
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/origin"
	"headroom/node/internal/protocol/truncate"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/storage"
	"headroom/node/wire"
)

// reportedOrigins holds the origins that the members of a view report, either for themselves or for
// one namespace, and the result of merging them.
type reportedOrigins struct {
	*origin.Merger
	members []origin.Member // by member index; zero for a member without the namespace
}

// viewOrigins holds the merged origins of the cluster and of each namespace.
type viewOrigins struct {
	node    reportedOrigins
	spaces  map[string]reportedOrigins
	older   []bool // by member index: its release reports no origin
	unknown []bool // by member index: it has no ID and remembers no view, so it may be of any cluster
}

// Origin returns the origin that all members have once they have committed the View.
func (m *Cluster) Origin() origin.Origin { return m.origins.node.Origin }

// SpaceOrigin is like Origin, for a namespace.
func (m *Cluster) SpaceOrigin(name string) origin.Origin { return m.origins.spaces[name].Origin }

// Abandons reports whether member i gives up its empty history. The plans treat it as a new node.
func (m *Cluster) Abandons(i int) bool { return m.origins.node.Abandons[i] }

// mergeOrigins evaluates the origins in the reports of a view. If unrelated histories meet, it
// removes from the reports the views and absences that are valid only within their own history.
func mergeOrigins(v *cluster.View, reports []*partition.MemberReport) *viewOrigins {
	o := &viewOrigins{spaces: map[string]reportedOrigins{}, older: make([]bool, len(reports)), unknown: make([]bool, len(reports))}
	members := make([]origin.Member, len(reports))
	for i, r := range reports {
		members[i], o.older[i] = originOf(r)
		o.unknown[i] = len(members[i].IDs) == 0 && len(r.History) == 0
	}
	key := v.Key
	if !slices.Contains(o.older, false) { // no report can pass an ID on, so it must not change with each view
		key = cluster.ViewKey{}
	}
	misses := missedMembers(v, reports)
	haveMet := func(i, j int) bool {
		return members[i].Legacy && members[j].Legacy &&
			(!partition.CommonAncestor(reports[i].History, reports[j].History).IsZero() || misses(i, j) || misses(j, i))
	}
	o.node = reportedOrigins{origin.Merge(members, haveMet, newOriginID(key, "")), members}
	for _, r := range reports {
		for i := range r.Namespaces {
			if name := r.Namespaces[i].Name; o.spaces[name].Merger == nil {
				o.spaces[name] = o.mergeSpace(key, reports, name)
			}
		}
	}
	if slices.Contains(o.older, true) { // that member plans with the reports as they are, and will store no ID
		clear(o.node.Abandons)
		o.node.Origin.Legacy = true
		return o
	}
	for i, r := range reports {
		if o.node.Abandons[i] {
			clearHistory(r)
		} else if o.node.Histories > 1 {
			o.clearForeignAbsences(v, i, r)
		}
	}
	return o
}

// originOf returns the origin of a member. That of an older release is estimated from its report.
func originOf(r *partition.MemberReport) (m origin.Member, older bool) {
	m.Running = r.Settings == nil || r.Settings.Running
	if r.Settings != nil {
		if o := origin.Parse(r.Settings.Origin); o != nil {
			m.Origin = *o
			return m, false
		}
	}
	m.Legacy = true
	for i := range r.Namespaces {
		x := &r.Namespaces[i]
		cutoffs, _ := storage.ParseCutoffs(x.Cutoffs) // none if its release has no cutoffs
		truncations, _ := truncate.ParseReport(x.Truncation)
		IncludeMarks(&m.Origin, cutoffs, truncations.Marks)
		if slices.ContainsFunc(x.Report.Copies[:], lineage.Copy.HoldsRecords) {
			m.OldestMS, m.Expiry = 1, 1
		}
	}
	return m, true
}

// missedMembers returns a function that reports whether member i lists member j as an absent node
// of its cluster. Only the list of the longest serving member counts, because a rejected node lists
// the cluster that it tried to join.
func missedMembers(v *cluster.View, reports []*partition.MemberReport) func(i, j int) bool {
	all := make([]*partition.Absences, len(reports))
	for i, r := range reports {
		if r.Settings != nil {
			all[i] = r.Settings.Absences
		}
	}
	longest := partition.LongestServing(all)
	return func(i, j int) bool {
		isJ := func(d partition.Departure) bool { return d.Node == v.Members[j].Node }
		return all[i] == longest && slices.ContainsFunc(longest.Departed, isJ)
	}
}

// newOriginID returns the ID of a history that begins with a view. View keys are unique, because
// they contain an incarnation.
func newOriginID(k cluster.ViewKey, namespace string) uint64 {
	h := fnv.New64a()
	h.Write(append(wire.AppendViewKey(nil, k), namespace...))
	return h.Sum64()
}

// mergeSpace merges the origins of a namespace. k is the argument for newOriginID.
func (o *viewOrigins) mergeSpace(k cluster.ViewKey, reports []*partition.MemberReport, name string) reportedOrigins {
	members := make([]origin.Member, len(reports))
	older := false
	for i, r := range reports {
		if x := r.Namespace(name); x != nil {
			if reported := origin.Parse(x.Origin); reported != nil {
				members[i].Origin = *reported
			}
			older = older || o.older[i]
		}
	}
	lostID := func(m *origin.Member) bool { return m.Legacy && len(m.IDs) == 0 }
	haveMet := func(i, j int) bool {
		a, b := &members[i], &members[j]
		return a.Legacy && b.Legacy || lostID(a) && !b.IsNew() || lostID(b) && !a.IsNew()
	}
	m := origin.Merge(members, haveMet, newOriginID(k, name))
	m.Origin.Legacy = m.Origin.Legacy || older
	return reportedOrigins{m, members}
}

// clearHistory turns the report of a member that abandons its empty history into that of a new node.
func clearHistory(r *partition.MemberReport) {
	r.History, r.Ages = nil, nil
	r.Settings.Absences = &partition.Absences{}
	r.Settings.Removed = nil
	for i := range r.Namespaces {
		r.Namespaces[i].Report.Distrust()
	}
}

// clearForeignAbsences removes the absences that would make the members of other histories look
// long absent to member i.
func (o *viewOrigins) clearForeignAbsences(v *cluster.View, i int, r *partition.MemberReport) {
	r.Ages = nil
	if a := r.Settings.Absences; a != nil {
		a.Departed = slices.DeleteFunc(a.Departed, func(d partition.Departure) bool {
			j := v.Index(d.Node)
			return j >= 0 && o.node.Side[j] != o.node.Side[i]
		})
	}
}

// HasForeignMembers reports whether two members have become foreign to each other since their last
// heartbeats. The view is then not installed, and their next heartbeats separate them.
func (m *Cluster) HasForeignMembers() bool {
	o := m.origins
	for i := range o.older {
		for j := range i {
			if o.node.Side[i] == o.node.Side[j] || o.older[i] || o.older[j] {
				continue
			}
			if h, _ := origin.ConflictOfNodes(&o.node.members[i].Origin, &o.node.members[j].Origin); h != origin.None {
				return true
			}
		}
	}
	return false
}

// originConflict returns why member i cannot share a view with member j, in the cases that their
// heartbeats do not reveal. It is empty if there is no such reason.
func (m *Cluster) originConflict(i, j int) string {
	o := m.origins
	describe := func(x reportedOrigins) string {
		if x.Side[i] == x.Side[j] {
			return ""
		}
		h, byThis := origin.MarkConflict(&x.members[i].Origin, &x.members[j].Origin)
		return h.DescribeHere(byThis, m.View.Members[j].Node.String())
	}
	if o.node.Side[i] != o.node.Side[j] {
		withoutIDs := o.older[i] || o.older[j] || o.node.members[i].Legacy && o.node.members[j].Legacy
		if why := describe(o.node); why != "" && withoutIDs && !o.unknown[i] && !o.unknown[j] {
			return fmt.Sprintf("this node and %v have never been in one cluster, and %s: %s", m.View.Members[j].Node, why, origin.Remedy)
		}
		return ""
	}
	for _, name := range m.Members[i].Names {
		if why := describe(o.spaces[name]); why != "" {
			return fmt.Sprintf("namespace %q was created separately here and on %v, and %s: on the node with the outdated namespace, "+
				"delete its devices and the files %s.* in data-dir", name, m.View.Members[j].Node, why, name)
		}
	}
	return ""
}

// IncludeMarks extends the summary of o by eviction cutoffs and truncations.
func IncludeMarks(o *origin.Origin, cutoffs storage.Cutoffs, marks []truncate.Mark) {
	for _, c := range cutoffs {
		o.Include(&origin.Origin{EvictedMS: c.Before.Millis(), EvictedExpiry: c.Expiry})
	}
	for _, m := range marks {
		o.TruncatedMS = max(o.TruncatedMS, m.Before.Millis())
	}
}
