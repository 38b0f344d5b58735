package partition

import (
	"cmp"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/lineage"
	"headroom/node/retention"
)

// MaxAbsence is the longest time for which two nodes may be separated and still merge their
// replicas. Tombstones are kept slightly longer. After that, a record that only one side has may
// have been deleted on the other, so the replica that does not serve is dropped or set aside (see
// aside.go).
const MaxAbsence = retention.DefaultKeepDeletes

// fullHistoryLen is the number of past Views that a member remembers, and equals membership.HistoryLen. A
// MemberReport.History of this length may have lost older Views.
const fullHistoryLen = 32

// Separations records which members of a view have been separated for too long. Nil means that none
// have.
type Separations struct {
	memberCount    int
	separatedPairs []bool // by pair of member indexes: the two members have been separated for too long

	// The fields below are by member index.
	serviceMS             []uint64 // how long the member's cluster has served, summed over its nodes
	overdueReturnCounters []uint64 // the view in which the member returned, if it has been unmerged for too long

	ages               *Ages  // nil unless WithAges has found old data
	longSeparatedPairs []bool // separatedPairs, without the pairs that only ages separates

	// These fields are set by WithPurges.
	purges     []*lineage.Purge
	namespace  string // the name of the namespace being planned
	mergedUpTo uint64 // the result of MergedUpToView

	evictions Evictions // see WithEvictions
}

// Evictions describes the LRU policy of a namespace. It is zero if the namespace has never had that policy.
type Evictions struct {
	Before  hlc.Stamp // the policy's cutoff
	IsCache bool      // the policy is in force
	// Accesses holds the members' NamespaceReport.Accesses.
	Accesses lineage.Accesses
}

func (e *Evictions) isZero() bool { return e.Before == 0 && !e.IsCache }

// WithEvictions adds the state of the LRU policy. Each side may have evicted records that the other has renewed, which a
// merge must find out; see lineage.ConflictDetector.RecordToMerge.
func (sp *Separations) WithEvictions(members int, e Evictions) *Separations {
	if !e.isZero() {
		sp = cmp.Or(sp, newSeparations(members))
		sp.evictions = e
	}
	return sp
}

// SeparationsByHistory finds the pairs of members that have been separated for longer than limit, by comparing their histories
// (MemberReport.History). Two members have been separated since one of them left their newest common view. If they
// have no common view and a history is full, they separated before the oldest view in it. Otherwise they have never
// met. A member without a report has no data.
func SeparationsByHistory(members []*MemberReport, limit time.Duration) *Separations {
	limitSec := uint32(limit / time.Second)
	hasOldView := func(m *MemberReport) bool {
		return m != nil && slices.ContainsFunc(m.HistoryAgesSec, func(age uint32) bool { return age > limitSec })
	}
	if !slices.ContainsFunc(members, hasOldView) {
		return nil // the common case
	}

	sp := newSeparations(len(members))
	for i, m := range members {
		for j, other := range members[:i] {
			if m == nil || other == nil {
				continue
			}

			common := CommonAncestor(m.History, other.History)
			apartSec := max(m.secondsSinceLeftView(common), other.secondsSinceLeftView(common))
			if common.IsZero() {
				apartSec = max(m.historySpan(), other.historySpan())
			}
			if apartSec > limitSec {
				sp.separate(i, j)
			}
		}
	}
	return sp
}

func newSeparations(n int) *Separations {
	return &Separations{
		memberCount: n, separatedPairs: make([]bool, n*n), serviceMS: make([]uint64, n),
		overdueReturnCounters: make([]uint64, n),
	}
}

// SeparationsInView is like SeparationsByHistory, but also uses the members' Absences. A member that has been absent from the cluster
// for too long counts as separated from all members without such an absence.
func SeparationsInView(v *cluster.View, members []*MemberReport, limit time.Duration) *Separations {
	sp := SeparationsByHistory(members, limit)

	all := make([]*Absences, len(members))
	for i, m := range members {
		all[i] = m.Settings.Absences
	}

	// The members' accounts of an absence may differ, so all follow the member that has served longest.
	shared := LongestServing(all)
	limitSec := uint32(limit / time.Second)
	longAbsent := make([]bool, len(members))
	for i := range longAbsent {
		longAbsent[i] = shared.SecondsAbsent(v.Members[i].Node) > limitSec
	}

	overdue := func(x *Absences) bool { return x.UnmergedSince.EffectiveSeconds() > limitSec }
	if sp == nil {
		if !slices.Contains(longAbsent, true) && !slices.ContainsFunc(all, overdue) {
			return nil
		}
		sp = newSeparations(len(members))
	}

	for i, x := range all {
		sp.serviceMS[i] = x.ServiceTimeMS
		if overdue(x) {
			sp.overdueReturnCounters[i] = x.ReturnedInView
		}
		for j := range all {
			if longAbsent[i] != longAbsent[j] {
				sp.separate(i, j)
			}
		}
	}
	return sp
}

// secondsSinceLeftView returns how many seconds ago the member left the View k of its history.
func (r *MemberReport) secondsSinceLeftView(k cluster.ViewKey) uint32 {
	if i := slices.Index(r.History, k); i >= 0 && i < len(r.HistoryAgesSec) {
		return r.HistoryAgesSec[i]
	}
	return 0
}

// historySpan returns how many seconds ago the member left the oldest view in its history. It returns zero if the
// history has fewer than fullHistoryLen views.
func (r *MemberReport) historySpan() uint32 {
	if len(r.History) < fullHistoryLen || len(r.HistoryAgesSec) == 0 {
		return 0
	}
	return slices.Max(r.HistoryAgesSec)
}

// separate records that two members, by index, have been separated for too long.
func (sp *Separations) separate(i, j int) {
	sp.separatedPairs[i*sp.memberCount+j] = true
	sp.separatedPairs[j*sp.memberCount+i] = true
}

// areSeparated reports whether two members, by index, have been separated for too long.
func (sp *Separations) areSeparated(i, j uint16) bool {
	return sp != nil && sp.separatedPairs[int(i)*sp.memberCount+int(j)]
}

// isTooOldToMerge reports whether the replica c of a member must not be merged into that of part.Master.
func (sp *Separations) isTooOldToMerge(part *PartitionPlan, member uint16, c lineage.Replica) bool {
	master, returned := part.Master, sp.overdueReturnCounters[member]
	if sp.ages.predatesReturn(member, c) {
		// Even if the master returned together with the member, its replica may since have been refilled from the other side.
		sameSide := sp.ages.returnedTogether(master, member) && sp.ages.predatesReturn(master, part.masterReplica)
		if !sameSide {
			return true
		}
	}

	// returned is zero unless the member's merge is overdue. A replica is still unmerged if it is incomplete, or
	// dates from before the member's return.
	unmerged := returned != 0 && (c.State == lineage.Subset || c.Key.Counter < returned)
	return sp.areSeparated(master, member) || unmerged || sp.ages.isTooOldToMerge(mergeCandidate{master, member, c.Key.Counter})
}

// preferLongerServingSide chooses the side that keeps its replicas when the sides of a network partition have been apart for
// too long to merge. findBestReplica prefers the side with the newer view, but a single node that keeps restarting has newer
// views than a cluster that runs for days. So the side with the longer service time (Absences.ServiceTimeMS) wins, if it has a
// complete replica. An empty replica qualifies too, because the losing side sets its records aside.
func (pl *planner) preferLongerServingSide(pid int, row []uint16, s replicaSummary) replicaSummary {
	sp := pl.absence
	best := s.master
	if best == NoMember {
		return s
	}

	if sp.ages.predatesReturn(best, s.bestReplica) { // an earlier view has already chosen the other side
		side := pl.findBestReplica(pid, row, func(m uint16) bool { return sp.ages.returnedTogether(best, m) })
		if side.master != NoMember && !sp.ages.predatesReturn(side.master, side.bestReplica) {
			return side
		}
	}

	for _, m := range row {
		if pl.replicas[m].State == lineage.Full && sp.areOnDifferentSides(s.master, m) && sp.serviceMS[m] > sp.serviceMS[best] {
			best = m
		}
	}
	if best == s.master {
		return s
	}

	// best only identifies the winning side. The usual rules choose the master within that side.
	if side := pl.findBestReplica(pid, row, func(m uint16) bool { return sp.areOnDifferentSides(best, m) }); side.master != NoMember {
		return side
	}
	return s
}
