package sim

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/wire"
)

// lines tells which earlier writes a master must have known when it took a write: those
// in the copies of the partition that came to its View. Two nodes may meet in a View in
// which neither serves the partition, and then neither hears of the other's records.
//
// It goes by the members' reports and by the plan made of them. So it tells what a
// master ought to know, not what it does.
type lines struct {
	commits []*wire.Commit // that are not in views yet: most runs never ask
	views   map[cluster.ViewKey]*meeting
	next    map[cluster.ViewKey][]arrived // who came from a View to which other
	memo    map[lineOf]viewSet
}

// meeting is what came together in a View.
type meeting struct {
	view   *cluster.View
	spaces []*viewplan.Namespace
	copies [][][]lineage.Copy // by namespace, place in Data.pids, member
}

// arrived is a member of a View as it came there.
type arrived struct {
	at     *meeting
	member int
}

type lineOf struct {
	space, slot int
	key         cluster.ViewKey
}

type viewSet map[cluster.ViewKey]bool

func (s viewSet) add(o viewSet) {
	for k := range o {
		s[k] = true
	}
}

func newLines() *lines {
	return &lines{views: map[cluster.ViewKey]*meeting{}, next: map[cluster.ViewKey][]arrived{}, memo: map[lineOf]viewSet{}}
}

// met notes a View and what its members reported.
func (l *lines) met(d *Data, c *wire.Commit) {
	reports := make([]*partition.MemberReport, len(c.Payloads))
	for i, p := range c.Payloads {
		r, err := partition.ParseMemberReport(p)
		if err != nil {
			d.W.fail("report of %v does not parse: %v", c.View.Members[i].Node, err)
			return
		}
		reports[i] = r
	}
	m := &meeting{view: &c.View, copies: make([][][]lineage.Copy, len(d.cfg.Spaces))}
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
			l.next[last] = append(l.next[last], arrived{m, i})
		}
	}
}

// known lists the Views whose acknowledged writes the master of a write in View key had
// to know. It had them itself, or asked the holders of copies that it had yet to
// absorb.
func (l *lines) known(d *Data, space, slot int, key cluster.ViewKey) viewSet {
	for _, c := range l.commits {
		l.met(d, c)
	}
	l.commits = nil
	m := l.views[key]
	if m == nil {
		return nil
	}
	set := viewSet{}
	part := &m.spaces[space].Plan.Parts[d.pids[slot]]
	for i, c := range m.copies[space][slot] {
		if part.InSync(c) || m.absorbs(part, i) {
			set.add(l.held(d, space, slot, c))
		}
	}
	return set
}

// absorbs reports whether the plan takes in what member i holds.
func (m *meeting) absorbs(part *partition.Part, i int) bool {
	return contains(part.Duplicates, uint16(i)) || contains(part.Represented, uint16(i))
}

// held lists the Views whose acknowledged writes a copy holds, unless later writes
// replaced them. A Subset surely holds those of its own View only, as older records may
// be missing. A copy from which a crash may have taken records surely holds none.
func (l *lines) held(d *Data, space, slot int, c lineage.Copy) viewSet {
	m := l.views[c.Key]
	switch {
	case m == nil || c.State != lineage.Full && c.State != lineage.Subset:
		return nil
	case c.State == lineage.Subset:
		return viewSet{c.Key: true}
	}
	at := lineOf{space, slot, c.Key}
	if set, ok := l.memo[at]; ok {
		return set
	}
	set := viewSet{c.Key: true}
	part := &m.spaces[space].Plan.Parts[d.pids[slot]]
	absorbed := l.absorbed(part, m, space, slot)
	for i, c := range m.copies[space][slot] {
		if part.InSync(c) || absorbed && m.absorbs(part, i) {
			set.add(l.held(d, space, slot, c))
		}
	}
	l.memo[at] = set
	return set
}

// absorbed reports whether every Full copy of a View has what its duplicates held. The
// holders of the duplicates are told so last, so the next report of one of them shows
// it.
func (l *lines) absorbed(part *partition.Part, m *meeting, space, slot int) bool {
	for _, a := range l.next[m.view.Key] {
		who := a.at.view.Members[a.member]
		i := m.view.Index(who.Node)
		if i < 0 || m.view.Members[i].Inc != who.Inc || !m.absorbs(part, i) {
			continue
		}
		c := a.at.copies[space][slot][a.member]
		if c.State == lineage.None || c.Key == m.view.Key && c.State != lineage.Subset {
			return true
		}
	}
	return false
}
