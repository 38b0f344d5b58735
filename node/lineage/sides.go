package lineage

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/planted"
	"headroom/node/record"
)

// ConflictDetector detects write conflicts during a merge. It holds the lineages of the acting master's replica (ours) and of the
// replica being merged (theirs). It is not safe for concurrent use.
type ConflictDetector struct {
	Purges        MissedPurges // identifies the deletes whose tombstones are gone
	EvictedBefore hlc.Stamp    // the cutoff of the LRU eviction policy, or zero
	IsCache       bool         // any record may be dropped; see renewal.go
	Accesses      Accesses     // the requests that the members of a cache have reported

	ours, theirs   []viewEntry
	mergeView      viewEntry // the View in which the replicas are merged
	haveCommonView bool      // the lineages have an earlier View in common

	ourViews, theirViews Views
	sides                *sides // see separations
}

// NewConflictDetector returns the ConflictDetector of two replicas in View k. The parameter ours is the master's lineage.
// The master queries the other replica for each record before writing it.
func NewConflictDetector(ours, theirs Views, k cluster.ViewKey, members []cluster.Member) *ConflictDetector {
	s := &ConflictDetector{ours: ours.entries(), theirs: theirs.entries(), mergeView: newViewEntry(k, members)}
	s.haveCommonView = slices.ContainsFunc(s.ours, func(p viewEntry) bool {
		return slices.ContainsFunc(s.theirs, func(o viewEntry) bool { return o.key == p.key })
	})
	s.ourViews, s.theirViews = ours, theirs
	return s
}

// Conflict reports whether two versions of a record were written on different sides of a network
// partition, neither with knowledge of the other. The later one then wins, and the other counts as
// discarded. Otherwise the newer version simply replaced the older one.
//
// If the lineages do not decide it, the versions count as conflicting. That is safe, because a version
// that replaced another is also the later one. A nil *ConflictDetector stands for replicas that were never
// separated.
func (d *ConflictDetector) Conflict(key *record.Digest, ours, theirs record.Version) bool {
	switch {
	case d == nil || ours.SameWrite(theirs) || planted.Is(planted.LineageIgnored):
		return false
	case d.mergeView.containsWrite(ours) && ours.Later(theirs): // see wasOverwritten for the second condition
		return false
	case d.isSupersededRenewal(key, ours, theirs):
		return false
	case ours.Newer(theirs):
		return !d.wasOverwritten(theirs, ours, d.theirs, d.ours)
	}
	return !d.wasOverwritten(ours, theirs, d.ours, d.theirs)
}

// wasOverwritten reports whether the newer version was written with knowledge of the older one. Each side is the
// lineage of the replica that holds that version.
func (d *ConflictDetector) wasOverwritten(older, newer record.Version, olderSide, newerSide []viewEntry) bool {
	if d.hasWritesOfView(newerSide, older) {
		return true
	}

	// A merge with a third replica may have raised an earlier write to the regime of a View in which it was not written.
	return newer.Later(older) && tookPartInView(olderSide, newer) && tookPartInView(olderSide, older)
}

// hasWritesOfView reports whether a replica has received or merged every acknowledged write of the View in
// which v was written.
func (d *ConflictDetector) hasWritesOfView(views []viewEntry, v record.Version) bool {
	if d.haveCommonView && uint64(v.Regime) < views[0].key.Counter {
		return true // v is older than the oldest View in the lineage
	}
	return slices.ContainsFunc(views, func(p viewEntry) bool { return p.containsWrite(v) })
}

// tookPartInView reports whether a replica took part in the View in which v was written. If one replica
// took part in the Views of two versions, the newer version was written with knowledge of the older.
// Merged Views do not count, because their records may have arrived later.
func tookPartInView(views []viewEntry, v record.Version) bool {
	return slices.ContainsFunc(views, func(p viewEntry) bool { return p.containsWrite(v) && !p.merged })
}

// containsWrite reports whether v was written in the entry's View.
func (e viewEntry) containsWrite(v record.Version) bool {
	return e.key.Counter == uint64(v.Regime) && e.memberBits&memberBit(v.Node) != 0
}
