package member

import (
	"maps"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/nodetime"
	"headroom/node/internal/member/repair"
	"headroom/node/internal/protocol/membership"
	"headroom/node/lineage"
	"headroom/node/partition"
)

// absenceTracker tracks for how long other nodes have been absent, and for how long this node was.
type absenceTracker struct {
	*env
	*viewState
	*namespaceTable
	control *controlPlane
	records *memberRecords
	lease   *lease
	clock   *nodetime.Clock

	absences  *nodetime.Absences
	absentees repair.Absentees // the absent nodes for which fills wait; see standin.go
}

// reportAbsences adds the absence times and the age of this node's data to its report for a proposed view.
func (at *absenceTracker) reportAbsences(r *partition.MemberReport, members []cluster.Member) {
	at.absences.Core.AddToReport(at.absences.Time(at.host.Now()), r, at.view.Load(), members)

	hasSetAside := func(ns *Namespace) bool { return len(ns.setAsidePartitions()) > 0 }
	r.Settings.DataAge.HasSetAside = slices.ContainsFunc(at.namespaces, hasSetAside)
}

// tickAbsences advances the time of the absence tracker. Call it after each check of the clock, before any
// record is removed on the basis of the new time.
func (at *absenceTracker) tickAbsences(now cluster.Instant) {
	leased := at.lease.isLeasedAt(now)
	at.absences.Tick(now, at.view.Load(), leased)
	at.recordServingTime(now)
}

// recordServingTime records that this node's replicas are current, if it holds a lease.
func (at *absenceTracker) recordServingTime(now cluster.Instant) {
	v := at.view.Load()
	if v == nil || !at.lease.isLeasedAt(now) || len(at.namespaces) == 0 {
		return
	}
	if at.absences.Core.RecordServing(at.absences.Time(now), v.Key) {
		at.storeTimesFileSoon(now)
	}
}

// hasFullReplicaUpToView reports whether an AP namespace has a Full replica whose view counter is at most
// counter. That includes a demoted one that the next View may make Full again.
func (ns *Namespace) hasFullReplicaUpToView(counter uint64) (found bool) {
	ns.WithReplicaStates(func(*partition.Report) {
		found = slices.ContainsFunc(ns.migration.core.DurableStates().Replicas[:], func(k lineage.Replica) bool {
			return k.State == lineage.Full && k.Key.Counter <= counter
		})
		for _, o := range ns.migration.core.KeptOffline {
			found = found || o.Replica.Key.Counter <= counter
		}
	})
	return found && !ns.IsStrong()
}

// hasUnstoredDemotions reports whether a crash would bring back Full replicas that this node has given up.
func (ns *Namespace) hasUnstoredDemotions() (found bool) {
	ns.WithReplicaStates(func(*partition.Report) { found = ns.migration.core.HasUnstoredDemotions() })
	return found
}

// hasUnmergedReplica reports whether this node has a non-empty, outdated replica of an available partition.
func (ns *Namespace) hasUnmergedReplica() (found bool) {
	committed := ns.CommittedPlan()
	if committed == nil || ns.IsStrong() {
		return false
	}

	ns.WithReplicaStates(func(r *partition.Report) {
		for pid, k := range r.Replicas {
			isIncomplete := k.State == lineage.Subset && !k.IsSetAside()
			isOfEarlierView := k.State == lineage.Full && k.Key != committed.View.Key
			if (isIncomplete || isOfEarlierView) && committed.Plan.Partitions[pid].Available && !ns.store.Partition(pid).Empty() {
				found = true
				return
			}
		}
	})
	return found
}

// storeTimesFileSoon makes the next RunControlPlane check the clock and write nodetime.TimesFile.
func (at *absenceTracker) storeTimesFileSoon(now cluster.Instant) {
	at.control.nextClockCheck = now
	at.absences.StoreSoon(now)
}

// storeTimesFile starts to write the times file if that is due.
//
// If writes of the file have been failing or hanging for too long in the current view, storeTimesFile requests a
// new view. Otherwise the stale time in the file would make the next process look rolled back. If this node cannot
// store the new view, it stops serving. If it can, the file has no time for that view, and a missing time does not
// count as evidence of a rollback.
func (at *absenceTracker) storeTimesFile(now cluster.Instant) {
	v := at.view.Load()
	if at.cfg.Dir == nil || v == nil {
		return
	}
	isStoredAP := func(ns *Namespace) bool { return ns.cfg.Dir != nil && !ns.IsStrong() }
	if at.absences.IsFileStale(now, v.Key) && slices.ContainsFunc(at.namespaces, isStoredAP) {
		at.control.membership.WantView(now)
	}
	at.absences.Store(now, v.Key)
}

// loadTimesFile starts the clock and the absences from the times file.
func (at *absenceTracker) loadTimesFile(st *membership.State) {
	storedMS := at.absences.Load(at.id, at.cfg.MaxAbsence, st)
	for _, ns := range at.namespaces {
		ns.provenance.Add(at.absences.Core.MissedProvenance(st.View.Key.Counter))
	}

	lostWrites := func(ns *Namespace) bool {
		return ns.files.previousProcessCrashed && !ns.IsStrong() && !ns.cfg.CommitToDevice
	}
	if slices.ContainsFunc(at.namespaces, lostWrites) {
		at.absences.Core.RecordLostWrites()
	}

	// An absent node may have stored records whose tombstones this node has removed. The stored time is the evidence of
	// that, so a node needs it even if it has no records left.
	isStored := func(ns *Namespace) bool { return ns.cfg.Dir != nil }
	mayGetOldRecords := len(at.absences.Core.Departures()) > 0 && slices.ContainsFunc(at.namespaces, isStored)
	at.clock.Start(storedMS, at.absences.Core.ClusterSize(), at.IsEmpty() && !mayGetOldRecords)
}

// Departures returns how long ago each former member left. It may be called from any goroutine.
func (at *absenceTracker) Departures() map[cluster.NodeID]time.Duration {
	return at.absences.Durations(at.lease.Now().WallMS)
}

// AbsentNodes returns the Departures within MaxAbsence of the nodes that have not been removed.
func (at *absenceTracker) AbsentNodes() map[cluster.NodeID]time.Duration {
	return at.absentWithin(at.cfg.MaxAbsence)
}

func (at *absenceTracker) absentWithin(limit time.Duration) map[cluster.NodeID]time.Duration {
	absent := at.Departures()
	maps.DeleteFunc(absent, func(id cluster.NodeID, age time.Duration) bool {
		return age > limit || at.records.Records()[id].IsRemoved()
	})
	return absent
}
