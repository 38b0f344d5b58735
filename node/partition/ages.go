package partition

import (
	"cmp"
	"math"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/lineage"
	"headroom/node/wire"
)

// Absences say when the cluster lost a node, but the node's files can be older than that: they may
// come from a snapshot. So each member also reports until when it served in each view. A lease needs
// the heartbeats of all members, so the members of a view stop serving in it at the same time. A
// member that reports an earlier time than another member was rolled back.
//
// The replicas of such a member in that view count as Subsets, and their age counts from the member's own time. A
// member that cannot store its time for 10 minutes ends the view, so that it is not mistaken for one that was rolled
// back.

// RollbackMargin is the tolerance of rollback detection. A member counts as rolled back if it reports that it stopped
// serving in a view more than RollbackMargin before another member did. The margin is less than the time by which
// tombstones outlast MaxAbsence.
const RollbackMargin = 30 * time.Minute

// DataAge describes the age of a member's replicas. Times are in seconds since the Unix epoch.
type DataAge struct {
	Now uint32
	// ServedTimes has an element for each view of MemberReport.History.
	ServedTimes []ServedTime
	// RolledBackView is the counter of the newest view in which the member is known to have been rolled back.
	RolledBackView uint64
	// MergedUpToView is the counter of the view up to which the cluster has all of this member's writes.
	MergedUpToView uint64
	// LastViews describes former members, members that have just restarted, and members that were
	// once absent for too long. Only the most recent ones are sent.
	LastViews []LastView
	// HasSetAside says that the member has replicas that are too old to merge and wait for an operator's decision.
	HasSetAside bool
	// TombstonePurgeView is the counter of the last view that purged the tombstones of all earlier views (allowed their early
	// removal), as far as the member knows. A replica from before that view is too old to merge. TombstonePurgeView is at least
	// NeverPurged. WantsTombstonePurge requests that the proposed view
	// purges tombstones.
	TombstonePurgeView  uint64
	WantsTombstonePurge bool
	// PurgeIsUrgent requests that purge even if nodes are absent. AwaitsAbsentNode forbids such a purge, because the
	// member cannot tell which records of an absent node it has had.
	PurgeIsUrgent, AwaitsAbsentNode bool
	// Purges has the last purge while nodes were absent, of the member's side and of each side that it has met since.
	Purges lineage.Purges
	// UnlistedPurgeView is the counter of a purge that Purges does not describe; see LastUnlistedPurge.
	UnlistedPurgeView uint64
	// LastSharedViews has, for each absent node, the counter of the last view from which the member may have some of that
	// node's writes.
	LastSharedViews map[cluster.NodeID]uint64
}

// LastUnlistedPurge returns the counter of the last purge that d.Purges does not describe, as when no node was absent.
// Nothing identifies the deletes that an older replica has missed.
func (d *DataAge) LastUnlistedPurge() uint64 {
	if slices.ContainsFunc(d.Purges, func(p lineage.Purge) bool { return p.View.Counter == d.TombstonePurgeView }) {
		return max(d.UnlistedPurgeView, NeverPurged)
	}
	return d.TombstonePurgeView
}

// NeverPurged is the DataAge.TombstonePurgeView of a member that knows of no purge.
const NeverPurged = 1

// planRevision is a constant in the encoding of a DataAge. With a lower value, release 0.10 would compute other plans.
const planRevision = 3

// ServedTime records until when a member served requests in a view. Zero means unknown.
type ServedTime struct {
	Until uint32
	// DelayedUntil is a delayed copy of Until: the value that Until had a few seconds earlier. After a pause or a clock
	// step, the members' Until times jump at different moments. Only DelayedUntil is therefore used to detect that another
	// member was rolled back.
	DelayedUntil uint32
}

// LastView records up to which view a cluster has merged the writes of a node.
type LastView struct {
	Node cluster.NodeID
	// MergedUpToView is the counter of the view up to which the cluster has all of the node's writes. That is
	// the node's last view in the cluster, unless a merge was unfinished: see MergedUpToView.
	MergedUpToView uint64
	// ReturnedInView is the counter of the last view in which the node returned from an absence longer than MaxAbsence, or
	// zero. Its replicas of earlier views stay too old, even if a crash makes the node forget that.
	ReturnedInView uint64
}

// appendDataAge appends d with its length.
//
//	Now u32 | RolledBackView uvarint | HasSetAside u8 | MergedUpToView uvarint |
//	count uvarint | (Until u32, DelayedUntil u32)... |
//	count uvarint | (Node uvarint, MergedUpToView uvarint, ReturnedInView uvarint)... |
//	TombstonePurgeView uvarint | WantsTombstonePurge u8 | planRevision u8 | 0 u8 |
//	PurgeIsUrgent u8 | AwaitsAbsentNode u8 | Purges | UnlistedPurgeView uvarint | LastSharedViews
func appendDataAge(outer []byte, d *DataAge) []byte {
	b := wire.AppendU32(nil, d.Now)
	b = wire.AppendUvarint(b, d.RolledBackView)
	b = wire.AppendBool(b, d.HasSetAside)
	b = wire.AppendUvarint(b, d.MergedUpToView)

	served := d.ServedTimes[:min(len(d.ServedTimes), MaxHistory)]
	b = wire.AppendUvarint(b, uint64(len(served)))
	for _, at := range served {
		b = wire.AppendU32(b, at.Until)
		b = wire.AppendU32(b, at.DelayedUntil)
	}

	newestFirst := func(x, y LastView) int { return cmp.Compare(y.MergedUpToView, x.MergedUpToView) }
	views := slices.SortedStableFunc(slices.Values(d.LastViews), newestFirst)
	views = views[:min(len(views), maxDepartures)]
	b = wire.AppendUvarint(b, uint64(len(views)))
	for _, v := range views {
		b = wire.AppendUvarint(b, uint64(v.Node))
		b = wire.AppendUvarint(b, v.MergedUpToView)
		b = wire.AppendUvarint(b, v.ReturnedInView)
	}

	b = wire.AppendUvarint(b, d.TombstonePurgeView)
	b = wire.AppendBool(b, d.WantsTombstonePurge)
	b = append(b, planRevision, 0)
	b = wire.AppendBool(b, d.PurgeIsUrgent)
	b = wire.AppendBool(b, d.AwaitsAbsentNode)
	b = d.Purges.Append(b)
	b = wire.AppendUvarint(b, d.UnlistedPurgeView)
	return wire.AppendBytes(outer, lineage.AppendCounters(b, d.LastSharedViews))
}

// readDataAge decodes the output of appendDataAge.
func readDataAge(outer *wire.Reader) *DataAge {
	in := wire.NewReader(outer.Bytes(outer.Len()))
	d := &DataAge{Now: in.U32(), RolledBackView: in.Uvarint(), HasSetAside: in.Bool(), MergedUpToView: in.Uvarint()}
	for range in.Count(MaxHistory, 8) {
		d.ServedTimes = append(d.ServedTimes, ServedTime{in.U32(), in.U32()})
	}
	for range in.Count(maxDepartures, 3) {
		d.LastViews = append(d.LastViews, LastView{cluster.NodeID(in.Uvarint()), in.Uvarint(), in.Uvarint()})
	}

	d.TombstonePurgeView = in.Uvarint()
	d.WantsTombstonePurge = in.Bool()
	in.U16() // planRevision and the zero
	d.PurgeIsUrgent = in.Bool()
	d.AwaitsAbsentNode = in.Bool()
	d.Purges = lineage.ReadPurges(&in)
	d.UnlistedPurgeView = in.Uvarint()
	d.LastSharedViews = lineage.ReadCounters(&in)

	if in.Err() != nil {
		outer.Fail("corrupt data age")
	}
	return d
}

// servedTimes returns ServedTime.Until and ServedTime.DelayedUntil for the i-th view of the member's history, or zeros if there is
// no entry. A DelayedUntil time in the future came from a clock that was ahead, and is returned as zero.
func (r *MemberReport) servedTimes(i int) (until, delayedUntil int64) {
	d := r.Settings.DataAge
	if i < 0 || i >= len(d.ServedTimes) {
		return 0, 0
	}
	if d.ServedTimes[i].DelayedUntil > d.Now {
		return int64(d.ServedTimes[i].Until), 0
	}
	return int64(d.ServedTimes[i].Until), int64(d.ServedTimes[i].DelayedUntil)
}

// lastServedTime returns the last time at which the member served in any view whose counter is at most the given
// counter. It returns zero if no such time is known.
func (r *MemberReport) lastServedTime(counter uint64) (at int64) {
	for i, k := range r.History {
		if until, _ := r.servedTimes(i); k.Counter <= counter {
			at = max(at, until)
		}
	}
	return at
}

// Ages evaluates the DataAge of all members of a view. A nil *Ages reports no replica as too old.
type Ages struct {
	members                                  []*MemberReport
	maxAbsenceSeconds, rollbackMarginSeconds int64    // the AgeLimits, in seconds
	rollbackCounters                         []uint64 // by member: the newest view in which it was rolled back
	// returnCounters has, by member, the view of its last return from a long absence. If tombstones were purged in a
	// later view, it has that view instead, unless the member is new.
	returnCounters     []uint64
	tombstonePurgeView uint64 // the highest result of lastPurge
	tooOldCache        map[mergeCandidate]bool
}

// mergeCandidate identifies a possible merge: master would merge the replica of member, which belongs to the
// view with the given counter.
type mergeCandidate struct {
	master, member uint16
	viewCounter    uint64
}

// AgeLimits are the periods that AgesOf applies.
type AgeLimits struct {
	// MaxAbsence is the age above which a replica is too old to merge. It is normally MaxAbsence.
	MaxAbsence time.Duration
	// RollbackMargin detects a member that was restored from a snapshot. A member counts as rolled back if its last
	// service in a view is this much older than another member's. It is normally RollbackMargin.
	RollbackMargin time.Duration
}

// AgesOf evaluates the DataAge of the members of v.
func AgesOf(v *cluster.View, members []*MemberReport, limits AgeLimits) *Ages {
	// latest has, for each view, the greatest ServedTime.DelayedUntil that any member reports.
	latest := map[cluster.ViewKey]int64{}
	for _, m := range members {
		for i, k := range m.History {
			_, delayedUntil := m.servedTimes(i)
			latest[k] = max(latest[k], delayedUntil)
		}
	}

	a := &Ages{
		members:               members,
		maxAbsenceSeconds:     int64(limits.MaxAbsence.Seconds()),
		rollbackMarginSeconds: int64(limits.RollbackMargin.Seconds()),
		tooOldCache:           map[mergeCandidate]bool{},
	}

	byPurgeView := func(x, y *MemberReport) int { return cmp.Compare(x.lastPurge(), y.lastPurge()) }
	purger := slices.MaxFunc(members, byPurgeView)
	if !planted.Is(planted.PurgeForgotten) {
		a.tombstonePurgeView = purger.lastPurge()
	}

	longest := longestServingMember(members)
	for index, m := range members {
		node := v.Members[index].Node
		last, _ := longest.lastView(node)

		// A new node shares no view with the purger, and has missed no delete.
		if a.tombstonePurgeView > NeverPurged && purger.lastSharedCounter(node, m) != 0 {
			last.ReturnedInView = max(last.ReturnedInView, a.tombstonePurgeView)
		}
		a.returnCounters = append(a.returnCounters, last.ReturnedInView)

		// A member was rolled back if it reports that it stopped serving in a view well before another member did.
		counter := m.Settings.DataAge.RolledBackView
		for i, k := range m.History {
			until, _ := m.servedTimes(i)
			stoppedEarly := until != 0 && latest[k]-until > a.rollbackMarginSeconds
			if stoppedEarly && !planted.Is(planted.RollbackUnnoticed) {
				counter = max(counter, k.Counter)
			}
		}
		a.rollbackCounters = append(a.rollbackCounters, counter)
	}
	return a
}

// lastPurge returns the counter of the last purge that the member knows of, and that makes all replicas of earlier views
// too old to merge.
func (r *MemberReport) lastPurge() uint64 { return r.dataAge().LastUnlistedPurge() }

// RolledBackView returns the counter of the newest view in which a member was rolled back, or zero. The
// member's replicas of that view and of earlier ones may lack any write.
func (a *Ages) RolledBackView(member int) uint64 { return a.rollbackCounters[member] }

// DemoteRolledBack turns the Full replicas of rolled-back members into Subsets, so that none of them
// serves. reports are by member index.
func (a *Ages) DemoteRolledBack(reports []*Report) {
	for m, r := range reports {
		if counter := a.RolledBackView(m); counter != 0 && r != nil {
			for pid := range r.Replicas {
				if k := &r.Replicas[pid]; k.State == lineage.Full && k.Key.Counter <= counter {
					k.State = lineage.Subset
				}
			}
		}
	}
}

// exceedsMaxAbsence reports whether the timestamp at is older than the maximum absence, according to the clock of
// member m. It returns false for zero, which means an unknown time.
func (a *Ages) exceedsMaxAbsence(m *MemberReport, at int64) bool {
	return at != 0 && int64(m.Settings.DataAge.Now)-at > a.maxAbsenceSeconds
}

// isTooOldToMerge reports whether a replica is too old to merge, judging by its own age.
func (a *Ages) isTooOldToMerge(r mergeCandidate) bool {
	if a == nil || planted.Is(planted.RollbackUnnoticed) {
		return false
	}
	old, ok := a.tooOldCache[r]
	if ok {
		return old
	}

	holder, master := a.members[r.member], a.members[r.master]
	servedAt := holder.lastServedTime(r.viewCounter) // zero if the view has dropped out of the history
	isRolledBack := r.viewCounter <= a.rollbackCounters[r.member]
	if isRolledBack {
		old = servedAt == 0 || a.exceedsMaxAbsence(holder, servedAt)
	} else {
		// Age alone does no harm: a master that has not served since then has no deletes that the replica lacks.
		masterServedLater := master.lastServedTime(math.MaxUint64)-servedAt > a.rollbackMarginSeconds
		old = a.exceedsMaxAbsence(holder, servedAt) && masterServedLater && !a.keptTombstones(r)
	}

	a.tooOldCache[r] = old
	return old
}

// predatesReturn reports whether a member's replica dates from a view before the member's return from a
// long absence, or before the last purge of tombstones.
func (a *Ages) predatesReturn(member uint16, c lineage.Replica) bool {
	return a != nil && c.Key.Counter < a.returnCounters[member]
}

// returnedTogether reports whether two members came back from a long absence in the same view.
func (a *Ages) returnedTogether(i, j uint16) bool { return a.returnCounters[i] == a.returnCounters[j] }

// keptTombstones reports whether the master has kept all tombstones since it last shared a view with the
// replica. If the whole cluster was down, that view can be older than the maximum absence.
func (a *Ages) keptTombstones(r mergeCandidate) bool {
	master := a.members[r.master]
	return slices.ContainsFunc(a.members[r.member].History, func(k cluster.ViewKey) bool {
		return k.Counter <= r.viewCounter && slices.Contains(master.History, k) &&
			int64(master.secondsSinceLeftView(k)) <= a.maxAbsenceSeconds
	})
}

// separatedByRollback reports whether member i was rolled back by more than the maximum absence, and has not
// shared a view with member j since. Member i may have served its old replicas in later views.
func (a *Ages) separatedByRollback(i, j int) bool {
	if a.rollbackCounters[i] == 0 {
		return false
	}
	m, other := a.members[i], a.members[j]
	shared := CommonAncestor(m.History, other.History)
	servedUntil, _ := m.servedTimes(slices.Index(m.History, shared))
	_, otherServedUntil := other.servedTimes(slices.Index(other.History, shared))
	return a.exceedsMaxAbsence(m, servedUntil) && otherServedUntil-servedUntil > a.rollbackMarginSeconds
}

// separatedByPurge reports whether member j knows of a purge of tombstones since its last view with member i.
// Member i may have served its old replicas in later views.
func (a *Ages) separatedByPurge(i, j int) bool {
	m, o := a.members[i], a.members[j]
	purged := min(a.tombstonePurgeView, o.lastPurge())
	if m.lastPurge() >= purged {
		return false
	}
	k := CommonAncestor(m.History, o.History)
	return !k.IsZero() && k.Counter < purged
}

// WithAges adds the ages of the members' data to sp, which may be nil, and returns the resulting Separations. A plan that uses
// the result sets aside replicas that are too old, instead of dropping them.
func (sp *Separations) WithAges(ages *Ages) *Separations {
	// Usually no member has old data, and the plan needs no Separations.
	hasOldData := func(m *MemberReport) bool {
		d := m.Settings.DataAge
		isOld := func(s ServedTime) bool { return ages.exceedsMaxAbsence(m, int64(s.Until)) }
		return d.HasSetAside || len(d.Purges) > 0 || d.RolledBackView != 0 || slices.ContainsFunc(d.ServedTimes, isOld)
	}
	if sp == nil {
		if !slices.ContainsFunc(ages.members, hasOldData) && slices.Max(ages.returnCounters) == 0 {
			return nil
		}
		sp = newSeparations(len(ages.members))
	}

	// So far, only long absences separate members. Rollbacks and purges add further pairs.
	sp.ages = ages
	sp.longSeparatedPairs = slices.Clone(sp.separatedPairs)
	for i, m := range ages.members {
		sp.serviceMS[i] = cmp.Or(m.Settings.Absences, &Absences{}).ServiceTimeMS
		for j := range ages.members {
			if ages.separatedByRollback(i, j) || ages.separatedByPurge(i, j) {
				sp.separate(i, j)
			}
		}
	}
	return sp
}
