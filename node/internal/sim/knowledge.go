package sim

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/wire"
)

// knowledge computes which earlier writes a master must have known when it executed a write: those
// in the replicas that its View's members brought along. Membership alone is not enough, because
// two nodes may share a View in which neither serves the partition, and then exchange no records.
//
// It uses only the members' reports and the resulting plan, so it says what a master should know,
// not what it does know.
type knowledge struct {
	commits []*wire.Commit // commits not yet added to views, because most runs never need them
	views   map[cluster.ViewKey]*viewReports
	next    map[cluster.ViewKey][]viewMember // by View: where its members went next
	memo    map[replicaKey]viewSet
}

// viewReports holds the replicas that the members of a View reported.
type viewReports struct {
	view   *cluster.View
	spaces []*viewplan.Namespace
	copies [][][]lineage.Copy // by namespace, index in Data.pids, and member
}

// viewMember refers to one member's reports in a View.
type viewMember struct {
	at     *viewReports
	member int
}

type replicaKey struct {
	space, slot int
	key         cluster.ViewKey
}

type viewSet map[cluster.ViewKey]bool

func (s viewSet) add(o viewSet) {
	for k := range o {
		s[k] = true
	}
}

func newKnowledge() *knowledge {
	return &knowledge{
		views: map[cluster.ViewKey]*viewReports{},
		next:  map[cluster.ViewKey][]viewMember{},
		memo:  map[replicaKey]viewSet{},
	}
}

// addView records a View and its members' reports.
func (l *knowledge) addView(d *Data, c *wire.Commit) {
	reports := make([]*partition.MemberReport, len(c.Payloads))
	for i, p := range c.Payloads {
		r, err := partition.ParseMemberReport(p)
		if err != nil {
			d.W.fail("%v sent an invalid member report: %v", c.View.Members[i].Node, err)
			return
		}
		reports[i] = r
	}
	m := &viewReports{view: &c.View, copies: make([][][]lineage.Copy, len(d.cfg.Spaces))}
	for space := range d.cfg.Spaces {
		m.spaces = append(m.spaces, d.meanings[c.View.Key].Spaces[spaceName(space)])
		for _, pid := range d.pids {
			list := make([]lineage.Copy, len(reports))
			for i, r := range reports {
				if x := r.Namespace(spaceName(space)); x != nil {
					list[i] = x.Report.Copies[pid]
				}
			}
			m.copies[space] = append(m.copies[space], list)
		}
	}
	l.views[m.view.Key] = m
	for i, r := range reports {
		if len(r.History) > 0 {
			last := slices.MaxFunc(r.History, cluster.ViewKey.Compare)
			l.next[last] = append(l.next[last], viewMember{m, i})
		}
	}
}

// known returns the Views whose acknowledged writes the master in View key must have known. It
// either had them, or queried the replicas that it had not merged yet.
func (l *knowledge) known(d *Data, space, slot int, key cluster.ViewKey) viewSet {
	for _, c := range l.commits {
		l.addView(d, c)
	}
	l.commits = nil
	m := l.views[key]
	if m == nil {
		return nil
	}
	set := viewSet{}
	part := &m.spaces[space].Plan.Parts[d.pids[slot]]
	for i, c := range m.copies[space][slot] {
		if part.InSync(c) || m.merges(part, i) {
			set.add(l.held(d, space, slot, c))
		}
	}
	return set
}

// merges reports whether the plan merges the replica of member i.
func (m *viewReports) merges(part *partition.Part, i int) bool {
	return contains(part.Duplicates, uint16(i)) || contains(part.Represented, uint16(i))
}

// held returns the Views whose acknowledged writes a replica is sure to hold, unless later writes
// replaced them. For a Subset that is only its own View, because older records may be missing. For
// a replica that may have lost records in a crash, it is none.
func (l *knowledge) held(d *Data, space, slot int, c lineage.Copy) viewSet {
	m := l.views[c.Key]
	switch {
	case m == nil || c.State != lineage.Full && c.State != lineage.Subset:
		return nil
	case c.State == lineage.Subset:
		return viewSet{c.Key: true}
	}
	at := replicaKey{space, slot, c.Key}
	if set, ok := l.memo[at]; ok {
		return set
	}
	set := viewSet{c.Key: true}
	part := &m.spaces[space].Plan.Parts[d.pids[slot]]
	absorbed := l.mergeFinished(part, m, space, slot)
	for i, c := range m.copies[space][slot] {
		if part.InSync(c) || absorbed && m.merges(part, i) {
			set.add(l.held(d, space, slot, c))
		}
	}
	l.memo[at] = set
	return set
}

// mergeFinished reports whether every Full replica of a View has the records of its duplicates. The
// duplicates' nodes are the last to be notified, so the next report of any of them shows it.
func (l *knowledge) mergeFinished(part *partition.Part, m *viewReports, space, slot int) bool {
	for _, a := range l.next[m.view.Key] {
		who := a.at.view.Members[a.member]
		i := m.view.Index(who.Node)
		if i < 0 || m.view.Members[i].Inc != who.Inc || !m.merges(part, i) {
			continue
		}
		c := a.at.copies[space][slot][a.member]
		if c.State == lineage.None || c.Key == m.view.Key && c.State != lineage.Subset {
			return true
		}
	}
	return false
}
