package partition

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/lineage"
)

// Plan says for one namespace and one View who serves each partition and what
// must move. It is immutable; share it freely.
type Plan struct {
	Key   cluster.ViewKey // the View it is for
	Parts [cluster.Partitions]Part
	// Revive says that the heirs of unavailable partitions declare their copies
	// full: missing data is given up, by an operator or by configuration. The
	// partitions are served from the next View on, which finds those copies.
	Revive bool
	// Loss is of a strong namespace: of partitions without a complete copy.
	Loss Loss
	// SetAside counts the replicas that wait for an operator's decision.
	SetAside SetAside

	ages    *Ages            // nil unless some Part.Aside is set
	members []cluster.Member // of the View
	// lineages is what LineageAfter has answered: thousands of copies have the same
	// few, and working each out anew took 15 ms of a commit.
	lineages map[lineage.Views]lineage.Views
}

// Part is the plan of one partition. The slices are read-only and hold member
// indexes. Migration is done when Duplicates, Fill and Spares are empty and
// Master is Final.
type Part struct {
	// Available is false when some View had the data and no member of this one holds it
	// whole. Then nobody serves the partition, and copies keep their states. Only
	// Final, Replicas, Established and Heir are set, and Master is Nobody.
	Available bool
	// Heir is the member with the fullest copy of an unavailable partition, or Final if
	// nobody holds a record. If the missing data is given up, the partition starts from
	// that copy.
	Heir uint16
	// Fresh means that nobody holds a single record. The replicas start Full and empty,
	// and nothing migrates.
	Fresh  bool
	Master uint16 // working master: serves from the commit until it hands over to Final
	Final  uint16 // Replicas[0]
	// Replicas is where the partition belongs, final master first. It aliases
	// the Table.
	Replicas []uint16
	// WriteSet is every member that a write goes to until migration is done. Master is
	// first, then come the other Replicas in their order. While fewer than RF of these
	// are in sync, members in sync outside Replicas follow, to make up for them. They are
	// Spares, too.
	WriteSet []uint16
	// Duplicates are members whose copies may hold records that the working master
	// lacks, in row order. It absorbs them one by one, and asks them about each record
	// until then. Then it fills every Full member of the write set with what it has
	// absorbed, as the next View takes any of them for as complete as the others.
	Duplicates []uint16
	// Represented are members whose copies are equal to that of one of Duplicates. They
	// need not be absorbed or asked. Copies that may differ all are Duplicates.
	Represented []uint16
	// Aside are members whose replicas have records, but are too old to merge or are set aside.
	// They appear in no other list, so Replicas may differ from the Table. See Plan.Dispose.
	Aside []uint16
	// Forget are members that drop their replicas at once, because these are too old to merge.
	// Such a replica is empty, unless a member of an older release prevents the use of Aside.
	Forget []uint16
	// Fill are the Replicas that are not Full yet.
	Fill []uint16
	// Spares are the holders outside Replicas other than Master. They drop their copies
	// when redundancy is complete. A Master outside Replicas does so after its handoff.
	// A fresh partition has no Spares: see Left.
	Spares []uint16
	// Established is the Plan's key. For an unavailable partition it is the newest that
	// any member knew. A member keeps it as Report.Established once it knows that the
	// working master has committed the View, and has stored it if it has devices.
	Established cluster.ViewKey
	// Proven is the newest that any member knew before the View. A member keeps Proven
	// until it may keep Established. If it kept the Plan's key at once, a View of which
	// only some members heard could demand copies that nobody has.
	Proven cluster.ViewKey

	// Lineages are the reported lineages of the working master's copy and then of the
	// Duplicates; nil if nothing is to be merged or filled.
	Lineages []lineage.Views

	// MayDiffer says that copies in sync with the working master may still hold other
	// records than it. It compares them before anything else.
	MayDiffer bool

	revived lineage.Copy // of a strong namespace: copies alike count as complete, as what they lack is given up

	best lineage.Copy // what the working master reported; copies equal to it are in sync with it
}

// InSync reports whether a member that reported c is in sync with the working
// master at the commit.
func (p *Part) InSync(c lineage.Copy) bool {
	return p.Available && c.State == lineage.Full && c == p.best
}

// NewPlan computes the plan of View v from the reports by member index. The placement t
// must be of the same View. A member whose report is missing or nil holds and knows
// nothing. absence tells which members have been apart for too long; nil: none.
func NewPlan(absence *Absence, v *cluster.View, t *Table, reports []*Report) *Plan {
	b := planner{key: v.Key, table: t, reports: reports, absence: absence, copies: make([]lineage.Copy, len(v.Members))}
	for m, r := range reports[:min(len(reports), len(b.copies))] {
		if r != nil && r.mayDiffer() {
			b.mayDiffer = append(b.mayDiffer, uint16(m))
		}
	}
	p := &Plan{Key: v.Key, members: v.Members}
	for pid := range p.Parts {
		b.plan(pid, &p.Parts[pid])
	}
	if b.anyAside {
		p.ages, p.SetAside = absence.ages, b.countSetAside(p)
	}
	return p
}

// planner carries what the plans of all partitions share. It cuts short lists from one
// growing arena instead of allocating each.
type planner struct {
	key       cluster.ViewKey
	table     *Table
	reports   []*Report
	absence   *Absence
	anyAside  bool           // some Part.Aside is set
	strong    bool           // see NewStrongPlan
	mayDiffer []uint16       // who reports so of any partition
	copies    []lineage.Copy // of the partition at hand, by member
	arena     []uint16
}

// cut returns what was appended to the arena since mark, nil for nothing.
func (b *planner) cut(mark int) []uint16 {
	if mark == len(b.arena) {
		return nil
	}
	return b.arena[mark:len(b.arena):len(b.arena)]
}

// pick lists the members of a part of the row whose copies are wanted.
func (b *planner) pick(row []uint16, wanted func(m uint16, c lineage.Copy) bool) []uint16 {
	mark := len(b.arena)
	for _, m := range row {
		if wanted(m, b.copies[m]) {
			b.arena = append(b.arena, m)
		}
	}
	return b.cut(mark)
}

// load fetches what the members reported about pid and returns the newest
// View in which it was established, by the members that are not ignored.
func (b *planner) load(pid int, ignored func(m uint16) bool) cluster.ViewKey {
	var newest cluster.ViewKey
	for m, r := range b.reports[:min(len(b.reports), len(b.copies))] {
		if r == nil {
			continue
		}
		b.copies[m] = r.Copies[pid]
		if e := r.Established[pid]; e != newest && newest.Less(e) && (ignored == nil || !ignored(uint16(m))) {
			newest = e
		}
	}
	return newest
}

func (b *planner) plan(pid int, part *Part) {
	row := b.table.Row(pid)
	part.Master, part.Replicas = Nobody, b.table.Replicas(pid)
	if len(part.Replicas) == 0 { // witnesses alone hold nothing
		part.Heir = Nobody
		return
	}
	part.Final = row[0]
	s := b.survey(pid, row, nil)
	if b.absence != nil {
		s = b.preferLongerService(pid, row, s)
	}
	part.Proven = s.established
	switch {
	case s.master == Nobody && (!s.established.IsZero() && !planted.Is(planted.MissingStartsFresh) || s.records):
		part.Established, part.Heir = s.established, b.heir(row)
		return
	case !s.records:
		part.Available, part.Fresh = true, true
		part.Master, part.WriteSet, part.Established = part.Final, part.Replicas, b.key
		return
	}
	part.Available, part.Master, part.Established, part.best = true, s.master, b.key, s.best
	if b.strong {
		part.Master = b.writer(pid, row, &s)
	}
	if b.absence != nil && !planted.Is(planted.AbsenceForgotten) {
		row = b.setAside(row, part, &s)
		b.forget(row, part, &s)
	}
	part.MayDiffer = b.differs(pid, part, part.best)
	part.Fill = b.pick(part.Replicas, func(_ uint16, c lineage.Copy) bool { return !part.InSync(c) })
	part.WriteSet = b.writeSet(row, part)
	if s.inSync != s.copies { // hardly ever
		b.duplicates(pid, row, part)
		part.Represented = b.pick(row, func(m uint16, c lineage.Copy) bool {
			return c.State == lineage.Full && b.mergeable(part, c) && !slices.Contains(part.Duplicates, m)
		})
	}
	part.Spares = b.pick(row[len(part.Replicas):], func(m uint16, c lineage.Copy) bool { return m != part.Master && c.State != lineage.None })
	if s.inSync != s.copies || len(part.Fill) > 0 {
		part.Lineages = b.lineages(pid, part)
	}
}

// lineages collects those that merging and filling need.
func (b *planner) lineages(pid int, part *Part) []lineage.Views {
	list := make([]lineage.Views, 0, 1+len(part.Duplicates))
	for _, m := range append([]uint16{part.Master}, part.Duplicates...) {
		list = append(list, b.reports[m].Lineages[pid])
	}
	return list
}

// forget leaves out the copies of those who were away for too long.
func (b *planner) forget(row []uint16, part *Part, s *survey) {
	part.Forget = b.pick(row, func(m uint16, c lineage.Copy) bool {
		return c.State != lineage.None && !part.InSync(c) && b.absence.tooOld(part, m, c)
	})
	for _, m := range part.Forget {
		if k := b.copies[m].State; k == lineage.Full || k == lineage.Subset {
			s.copies--
		}
		b.copies[m] = lineage.Copy{}
	}
}

// survey is what the reports say about one partition.
type survey struct {
	established cluster.ViewKey
	master      uint16 // first in row order whose copy is best; Nobody without a candidate
	best        lineage.Copy
	records     bool // somebody holds records, if only as a Spare
	copies      int  // Full and Subset copies
	inSync      int  // copies equal to best
}

// survey finds the best replica of a partition. If ignored is not nil, it names the members that
// cannot be chosen and whose knowledge of newer views does not count.
func (b *planner) survey(pid int, row []uint16, ignored func(m uint16) bool) survey {
	s := survey{master: Nobody, established: b.load(pid, ignored)}
	for _, m := range row {
		c := b.copies[m]
		s.records = s.records || c.HoldsRecords()
		if c.State == lineage.Full || c.State == lineage.Subset {
			s.copies++
		}
		if c.State != lineage.Full || ignored != nil && ignored(m) || c.Key.Less(s.established) && !planted.Is(planted.OlderCopyServes) {
			continue
		}
		switch {
		case s.master == Nobody || c.KnowsMore(s.best):
			s.master, s.best, s.inSync = m, c, 1
		case c == s.best:
			s.inSync++
		}
	}
	return s
}

// heir is the first of the row whose copy no other's is fuller than.
func (b *planner) heir(row []uint16) uint16 {
	heir := row[0]
	for _, m := range row {
		if b.copies[m].Fuller(b.copies[heir]) {
			heir = m
		}
	}
	return heir
}

// writeSet aliases the row if it is just the replicas. Members in sync outside the
// replica set stay in it until the fills are done, as far as they are needed for RF
// Full copies. So a second failure meanwhile does not find the working master's copy to
// be the only one.
func (b *planner) writeSet(row []uint16, part *Part) []uint16 {
	lacking := len(part.Fill)
	if lacking == 0 {
		return part.Replicas
	}
	mark := len(b.arena)
	b.arena = append(b.arena, part.Master)
	for i, m := range row {
		if i >= len(part.Replicas) {
			if lacking == 0 || !part.InSync(b.copies[m]) {
				continue
			}
			lacking--
		}
		if m != part.Master {
			b.arena = append(b.arena, m)
		}
	}
	return b.cut(mark)
}

// duplicates takes each Subset with records, as two Subsets of one View can lack
// different ones. Of equal Full copies with records it takes the first. If they may
// differ it takes all, as a lost master may have left a write on one alone.
func (b *planner) duplicates(pid int, row []uint16, part *Part) {
	mark := len(b.arena)
	for _, m := range row {
		c := b.copies[m]
		represented := c.State == lineage.Full && b.holds(b.arena[mark:], c) &&
			(!b.differs(pid, part, c) || planted.Is(planted.RepresentedNotCompared))
		if b.mergeable(part, c) && !represented {
			b.arena = append(b.arena, m)
		}
	}
	part.Duplicates = b.cut(mark)
}

// mergeable reports whether c may hold records that the working master lacks.
func (b *planner) mergeable(part *Part, c lineage.Copy) bool {
	return (c.State == lineage.Full || c.State == lineage.Subset) && !c.Empty && !part.InSync(c)
}

// differs reports whether one of those that have exactly the copy c says that
// these may differ. The working master runs what it has in flight again itself.
func (b *planner) differs(pid int, part *Part, c lineage.Copy) bool {
	for _, m := range b.mayDiffer {
		u := b.reports[m].MayDiffer[pid]
		if m == part.Master {
			u &^= lineage.Writing
		}
		if u != 0 && b.copies[m] == c {
			return true
		}
	}
	return false
}

// holds reports whether one of members has exactly the copy c.
func (b *planner) holds(members []uint16, c lineage.Copy) bool {
	return slices.ContainsFunc(members, func(m uint16) bool { return b.copies[m] == c })
}

// CopyAfter returns the state that the member's copy takes when the View is committed;
// before must be what the member reported. A Full copy outside the replicas of a fresh
// partition stays until the working master has committed the View, too: see Left. If
// another View comes before that, the copy may be the last complete one.
func (p *Plan) CopyAfter(pid int, member uint16, before lineage.Copy) lineage.Copy {
	part := &p.Parts[pid]
	replica := slices.Contains(part.Replicas, member)
	if slices.Contains(part.Forget, member) {
		before = lineage.Copy{}
	}
	switch {
	case !part.Available:
		return before
	case part.Fresh && replica:
		return lineage.Copy{State: lineage.Full, Empty: true, Key: p.Key}
	case part.Fresh && before.State == lineage.Full:
		return before
	case part.Fresh:
		return lineage.Copy{}
	case part.InSync(before) && slices.Contains(part.WriteSet, member):
		return lineage.Copy{State: lineage.Full, Empty: before.Empty, Key: p.Key}
	case replica && planted.Is(planted.LackingCopyIsFull):
		return lineage.Copy{State: lineage.Full, Key: p.Key}
	case replica:
		return lineage.Copy{State: lineage.Subset, Empty: before.Empty || before.State == lineage.None, Key: p.Key}
	case before.State == lineage.None || before.State == lineage.Spare:
		return before
	case part.InSync(before) || before.Empty:
		return lineage.Copy{State: lineage.Spare, Empty: before.Empty, Key: p.Key}
	}
	return before // a duplicate or represented: kept until absorbed
}

// Left reports whether the member may drop its copy c as soon as the working master has
// committed the View: the partition is fresh, and elsewhere now.
func (p *Plan) Left(pid int, member uint16, c lineage.Copy) bool {
	part := &p.Parts[pid]
	return part.Fresh && c.State != lineage.None && !slices.Contains(part.Replicas, member)
}

// CopyAbsorbed returns the state of the member's copy c when the working master has all
// that it holds. A copy outside the replicas becomes a Spare. Others become Full when they
// are filled.
func (p *Plan) CopyAbsorbed(pid int, member uint16, c lineage.Copy) lineage.Copy {
	part := &p.Parts[pid]
	if c.State == lineage.None || member == part.Master || slices.Contains(part.Replicas, member) {
		return c
	}
	return lineage.Copy{State: lineage.Spare, Empty: c.Empty, Key: p.Key}
}

// LineageAfter returns the lineage of the member's copy when the View is committed. The
// member reported the copy before with the lineage of; after is what CopyAfter returned.
// One goroutine at a time may call it, as it remembers its answers in the Plan.
func (p *Plan) LineageAfter(pid int, of lineage.Views, before, after lineage.Copy) lineage.Views {
	part := &p.Parts[pid]
	switch {
	case !part.Available:
		return of
	case after.State == lineage.None || after.State == lineage.Spare:
		return ""
	}
	if after.Key != p.Key {
		return of // a duplicate that gets no writes
	}
	if after.State != lineage.Full && (before.State == lineage.None || before.State == lineage.Spare) {
		if of = ""; len(part.Lineages) > 0 {
			of = of.Absorb(part.Lineages[0]) // all that it will have comes from there
		}
	}
	v, ok := p.lineages[of]
	if !ok {
		v = of.Then(p.Key, p.members)
		if p.lineages == nil {
			p.lineages = make(map[lineage.Views]lineage.Views)
		}
		p.lineages[of] = v
	}
	return v
}

// Sides are the lineages of the working master's copy, as it is now, and of
// that of a duplicate, by its place in Duplicates.
func (p *Plan) Sides(pid, duplicate int, ours lineage.Views) *lineage.Sides {
	return lineage.NewSides(ours, p.Parts[pid].Lineages[1+duplicate], p.Key, p.members)
}
