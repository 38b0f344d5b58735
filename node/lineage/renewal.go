package lineage

import (
	"cmp"
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/record"
)

// In a cache, a miss is always legal and an old value never is. A merge therefore deletes these doubtful records:
//
//   - A renewal (see package txn) that would win against a replica that has served apart. The renewal's stamp does not show
//     when its value was written, so the other side's write, delete or eviction may be later. The renewal stays if that side
//     is known to have left the record alone (access.go).
//   - A renewal by a replica that has served after a crash, without the other. It may have lost the write that replaced the value.
//   - A renewal that a failure has left on only some replicas, if the master has evicted the version before it.
//   - A record that the other replica lacks because its partition has restarted empty. The lost replicas may have replaced it.

// Restarted returns the lineage of a cache's partition that restarts empty in View k. Its entry has no members.
func Restarted(k cluster.ViewKey) Views { return Views("").WithView(k, nil) }

func (e viewEntry) isRestart() bool { return e.memberBits == 0 }

// WithCrash returns the lineage of a cache's replica that serves although a crash may have cost it writes. k is its
// RecoveredKey. The entry is pinned, so that it does not count as a View.
func (v Views) WithCrash(k cluster.ViewKey, keep ...cluster.ViewKey) Views {
	return encodeViews(append(v.allEntries(), viewEntry{key: k, pinned: true}), keep)
}

func (e viewEntry) isCrash() bool { return isRecoveredKey(e.key) }

// mayHaveLostWritesOf reports whether the replica with lineage v may have lost writes that the other replica has.
// That is the case if it crashed in a View that the other replica also had, and has not filled the other replica
// since. A fill would have copied the crash entry into the other lineage.
func (v Views) mayHaveLostWritesOf(other Views) bool {
	for _, e := range v.allEntries() {
		if !e.isCrash() {
			continue
		}

		hadView := slices.ContainsFunc(other.entries(), func(o viewEntry) bool { return o.key.Counter == e.key.Counter })
		wasFilled, _ := other.Contains(e.key)
		if hadView && !wasFilled {
			return true
		}
	}
	return false
}

// MayHaveRestartedSince reports whether the partition may have restarted empty after the View with the given counter.
func (v Views) MayHaveRestartedSince(counter uint64) bool {
	list := v.entries()
	hasForgotten := v.isFull() && list[0].key.Counter > counter
	return hasForgotten || slices.ContainsFunc(list, func(e viewEntry) bool { return e.isRestart() && e.key.Counter > counter })
}

// isFull reports whether the lineage may have forgotten Views.
func (v Views) isFull() bool { return len(v.allEntries()) == MaxViews }

// separation describes the part of a replica's history that another replica has missed.
type separation struct {
	hasServed    bool // the replica may have writes that the other has missed
	hasLost      bool // it may have lost writes that the other has
	hasRestarted bool // its partition has restarted empty
	hasForgotten bool // its lineage does not reach back to the other's, and so may have lost a restart

	views    []viewEntry // the whole lineage
	shared   viewEntry   // the last View before the separation
	accesses Accesses    // the requests of the Views that the other has missed; nil if some are unknown
	// hasRenewedOnlyShared means that the replica's renewals all have values that the other replica has had too.
	hasRenewedOnlyShared bool
}

func (s *separation) hasViewOf(v record.Version) bool {
	return slices.ContainsFunc(s.views, func(e viewEntry) bool { return e.containsWrite(v) })
}

// separationFrom compares v with another lineage. The View in which they are merged does not count.
func (v Views) separationFrom(other Views, mergeView cluster.ViewKey, reported Accesses) (s separation) {
	own, others := v.entries(), other.entries()
	indexIn := func(list []viewEntry, e viewEntry) int {
		return slices.IndexFunc(list, func(x viewEntry) bool { return x.key == e.key })
	}
	s.hasForgotten = v.isFull() && len(others) > 0 && others[0].key.Less(own[0].key) && indexIn(others, own[0]) < 0
	s.views = own
	s.hasLost = v.mayHaveLostWritesOf(other)

	// A full lineage may have forgotten Views. The other replica has had the Views that led to its oldest entry, so
	// those do not count as missed.
	if other.isFull() {
		own = own[max(indexIn(own, others[0]), 0):]
	}

	var shared Accesses // of the last View before the separation
	var firstMissed uint64
	hasMetThirdSide := false
	isKnown := !s.hasForgotten
	for at, e := range own {
		if e.key != mergeView && indexIn(others, e) < 0 {
			firstMissed = cmp.Or(firstMissed, e.key.Counter)
			s.hasServed = true
			s.hasRestarted = s.hasRestarted || e.isRestart()

			list := reported.of(e.key)
			if reported.isSkippedByAMember(e.key) { // the listed requests were not served
				for i := range list {
					list[i].HasHits, list[i].Keys = false, nil
				}
			} else {
				isKnown = isKnown && list.coverAllMembers(e, shared)
				joined := e.memberBits &^ own[max(at-1, 0)].memberBits
				hasMetThirdSide = hasMetThirdSide || joined&^lastMembersBefore(others, mergeView) != 0
			}
			s.accesses = append(s.accesses, list...)
		} else if !s.hasServed {
			s.shared, shared = e, reported.of(e.key)
		}
	}

	// A hit may have returned a write of the last shared View that never reached the other replica. Its key is
	// listed only if its master has repeated it.
	mayHaveReadUnlisted := !shared.haveFinishedWrites() && slices.ContainsFunc(s.accesses, func(a Access) bool { return a.HasHits })
	if !isKnown || s.hasRestarted || mayHaveReadUnlisted {
		s.accesses = nil
	}

	// An unfinished write may be missing from the replica whose version is the evidence, or from the other one. And an
	// unfinished merge with a third side may have brought values whose Views are not in the lineage.
	areWritesFinished := shared.haveFinishedWrites() && !s.accesses.haveAbandoned()
	areValuesKnown := len(s.accesses) > 0 && areWritesFinished && !s.hasLost && !hasMetThirdSide
	s.hasRenewedOnlyShared = areValuesKnown && !s.accesses.mayHaveRenewedSince(firstMissed)
	return s
}

// lastMembersBefore returns the memberBits of the last entry other than View k.
func lastMembersBefore(views []viewEntry, k cluster.ViewKey) uint64 {
	for _, e := range slices.Backward(views) {
		if e.key != k {
			return e.memberBits
		}
	}
	return 0
}

// sides holds the separation of each replica of a merge from the other.
type sides struct{ ours, theirs separation }

// separations compares the lineages on first use, because a commit creates thousands of detectors.
func (d *ConflictDetector) separations() *sides {
	if d.sides == nil {
		k := d.mergeView.key
		d.sides = &sides{
			ours:   d.ourViews.separationFrom(d.theirViews, k, d.Accesses),
			theirs: d.theirViews.separationFrom(d.ourViews, k, d.Accesses),
		}
	}
	return d.sides
}

// RecordToMerge returns the duplicate's record, or a tombstone if that is doubtful. ours is zero if the master has no entry.
func (d *ConflictDetector) RecordToMerge(key *record.Digest, ours record.Version, theirs record.Meta, body []byte) (record.Meta, []byte) {
	if d == nil || theirs.Tombstone {
		return theirs, body
	}

	s := d.separations()
	conflict := ours != record.Version{} && d.Conflict(key, ours, theirs.Version)
	isEvictedByUs := isRenewal(theirs.Version) && ours.Written() < d.EvictedBefore

	// The master of a View has its renewals. But a later View that both replicas have shared may have had another master,
	// whose misses are not listed.
	isStranded := isEvictedByUs && s.ours.hasViewOf(theirs.Version) && !s.ours.shared.containsWrite(theirs.Version)
	if !conflict && !isStranded && d.isUncontested(key, theirs.Version, ours, &s.theirs, &s.ours) {
		return theirs, body
	}

	if isEvictedByUs || d.isDoubtful(theirs.Version, ours, &s.ours, conflict) {
		return d.tombstoneFor(theirs, ours), nil
	}
	return theirs, body
}

// isOursDoubtful is the counterpart of RecordToMerge for the master's version.
func (d *ConflictDetector) isOursDoubtful(key *record.Digest, ours, theirs record.Version) bool {
	if d.mergeView.containsWrite(ours) { // the master has queried the duplicate before that write
		return false
	}

	s := d.separations()
	conflict := isRenewal(ours) && theirs != record.Version{} && d.Conflict(key, ours, theirs)
	if !conflict && d.isUncontested(key, ours, theirs, &s.ours, &s.theirs) {
		return false
	}

	return d.isDoubtful(ours, theirs, &s.theirs, conflict)
}

// isUncontested reports whether v is a renewal of a record that the other side has left alone. That side has
// otherVersion.
func (d *ConflictDetector) isUncontested(key *record.Digest, v, otherVersion record.Version, holder, other *separation) bool {
	if !isRenewal(v) || holder.hasLost {
		return false
	}

	// The evidence is either the other side's version, or its lists; see access.go.
	predatesMerge := other.hasViewOf(otherVersion) && !d.mergeView.containsWrite(otherVersion)
	hasOwnRenewal := isRenewal(otherVersion) && !d.isMissing(otherVersion) && predatesMerge
	hasSharedValue := hasOwnRenewal && other.hasRenewedOnlyShared
	if !hasSharedValue && other.accesses.mayInclude(key) {
		return false
	}

	// The side that has lost writes must not be the source of the renewal.
	return !other.hasLost || (holder.hasViewOf(v) && !other.hasViewOf(v))
}

// isSupersededRenewal reports whether both versions are renewals, and the side with the older one has not changed the record.
func (d *ConflictDetector) isSupersededRenewal(key *record.Digest, ours, theirs record.Version) bool {
	if !isRenewal(ours) || !isRenewal(theirs) {
		return false
	}
	s := d.separations()
	if ours.Newer(theirs) {
		return d.isUncontested(key, ours, theirs, &s.ours, &s.theirs)
	}
	return d.isUncontested(key, theirs, ours, &s.theirs, &s.ours)
}

// isDoubtful reports whether v may hold an outdated value, given the version and the history of the other replica.
func (d *ConflictDetector) isDoubtful(v, other record.Version, otherSide *separation, conflict bool) bool {
	// A namespace that has never been a cache has renewals only from backups, and must keep them.
	mayHaveRenewed := d.IsCache || d.EvictedBefore != 0
	mayOverride := mayHaveRenewed && isRenewal(v) && !planted.Is(planted.DoubtfulRenewalKept)

	// A crash of either replica counts, because the one that has renewed a record may have passed the renewal on.
	hasCrashed := d.sides.ours.hasLost || d.sides.theirs.hasLost

	switch {
	case d.isMissing(other):
		mayPredateRestart := otherSide.hasRestarted || (otherSide.hasForgotten && d.IsCache)
		return mayPredateRestart || (mayOverride && (otherSide.hasServed || hasCrashed))
	case !mayOverride || v.SameWrite(other):
		return false
	case conflict:
		return v.Beats(other)
	}

	// Even without a conflict, the side that has renewed may have lost the other version in a crash, or never received it.
	// But the master of a View that both replicas have shared knew the other version.
	mayHaveMissed := otherSide.hasServed && !tookPartInView(otherSide.views, v)
	return (hasCrashed || mayHaveMissed) && v.Newer(other)
}

// isMissing reports whether v is evicted, or is the zero Version, which stands for no entry.
func (d *ConflictDetector) isMissing(v record.Version) bool {
	return v == record.Version{} || v.Written() < d.EvictedBefore
}

func isRenewal(v record.Version) bool { return v.Written().IsRenewal() }
