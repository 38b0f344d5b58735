package member

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/membership"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/internal/protocol/wallclock"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/wire"
)

// reportAbsences adds the absences to this node's report for a proposed view.
func (n *Node) reportAbsences(r *partition.MemberReport, members []cluster.Member) {
	n.absences.Core.Report(n.absences.Time(n.host.Now()), r, n.view.Load(), members)
	if r.Settings != nil {
		r.Settings.DataAge.SetAside = slices.ContainsFunc(n.spaces, func(s *Space) bool { return len(s.setAsidePartitions()) > 0 })
	}
}

// tickAbsences lets time pass for the core. Call it after each check of the clock, before records are
// removed by the new time.
func (n *Node) tickAbsences(now cluster.Instant) {
	leased := cluster.Instant(n.lease.Load()) > now
	n.absences.Tick(now, n.view.Load(), leased)
	n.noteServed(now)
}

// noteServed records that this node's replicas are current, if it holds a lease.
func (n *Node) noteServed(now cluster.Instant) {
	v := n.view.Load()
	if v == nil || cluster.Instant(n.lease.Load()) <= now || len(n.spaces) == 0 {
		return
	}
	if n.absences.Core.NoteServing(n.absences.Time(now), v.Key) {
		n.storeTimesSoon(now)
	}
}

// noteMerged ends the waiting for merges, and for other nodes, when no replica depends on it.
func (n *Node) noteMerged() {
	a, v := n.absences, n.view.Load()
	if v == nil || n.frozen.Load() {
		return
	}
	if a.Merging() {
		if sum, silent := n.ClusterProgress(v); silent == 0 && !sum.Moving {
			a.NoteMigrated(v)
		}
	}
	if a.Core.IsUnmerged() && !slices.ContainsFunc(n.spaces, (*Space).holdsUnmerged) {
		a.Core.SetMerged()
	}
	counter, awaits := a.Core.Awaits()
	if awaits && !slices.ContainsFunc(n.spaces, func(s *Space) bool { return s.holdsFullUpTo(counter) }) {
		a.Core.StopWaiting() // the replicas were revived or replaced
	}
}

// holdsFullUpTo reports whether an AP namespace has a Full replica whose view counter is at most counter.
func (s *Space) holdsFullUpTo(counter uint64) (found bool) {
	s.Copies(func(r *partition.Report) {
		found = slices.ContainsFunc(r.Copies[:], func(k lineage.Copy) bool {
			return k.State == lineage.Full && k.Key.Counter <= counter
		})
	})
	return found && s.votes == nil
}

// holdsUnmerged reports whether this node has records in a replica that is not up to date, of a
// partition that is served.
func (s *Space) holdsUnmerged() (found bool) {
	c := s.Committed()
	if c == nil || s.votes != nil {
		return false
	}
	s.Copies(func(r *partition.Report) {
		for pid, k := range r.Copies {
			behind := k.State == lineage.Subset && !k.IsSetAside() || k.State == lineage.Full && k.Key != c.View.Key
			found = found || behind && c.Plan.Parts[pid].Available && !s.store.Partition(pid).Empty()
		}
	})
	return found
}

// storeTimesSoon makes the next Turn check the clock and write the file.
func (n *Node) storeTimesSoon(now cluster.Instant) {
	n.ctl.clockCheckAt = now
	n.absences.StoreSoon(now)
}

// storeTimes starts to write the times file if that is due.
//
// It requests a new view if the file has long been behind in the current one. The next process would
// otherwise count as rolled back. Either this node cannot store the new view and stops serving, or the
// file has no time for that view, which is no evidence.
func (n *Node) storeTimes(now cluster.Instant) {
	v := n.view.Load()
	if n.cfg.Dir == nil || v == nil {
		return
	}
	isStoredAP := func(s *Space) bool { return s.cfg.Dir != nil && s.votes == nil }
	if n.absences.IsBehind(now, v.Key) && slices.ContainsFunc(n.spaces, isStoredAP) {
		n.ctl.ms.Want(now)
	}
	n.absences.Store(now, v.Key)
}

// loadTimes starts the clock and the absences from the times file.
func (n *Node) loadTimes(st *membership.State) {
	storedMS, byOlderRelease := n.absences.Load(n.id, n.cfg.MaxAbsence, st)
	if byOlderRelease { // if that was after a downgrade, the provenance files are outdated
		for _, s := range n.spaces {
			s.provenance.Add(partition.UnknownProvenance(st.View.Key.Counter))
		}
	}
	n.Clock.Start(storedMS, n.absences.Core.ClusterSize(), n.empty())
}

// AbsentNodes returns for how long each former member has been absent, for those that left within
// MaxAbsence. It may be called from any goroutine.
func (n *Node) AbsentNodes() map[cluster.NodeID]time.Duration {
	return n.absences.Durations(n.Now().WallMS, n.cfg.MaxAbsence)
}

// checkClock compares the node's clock with its peers'. A node whose clock is not accepted loses
// its lease and takes no part in view changes, so it neither serves nor holds current replicas.
func (n *Node) checkClock(now cluster.Instant) {
	before := n.Clock.State()
	state := n.Clock.Check(n.ctl.hb, n.view.Load() != nil)
	if !state.Verdict.Serves() {
		n.lease.Store(0)
	}
	n.tickAbsences(now)
	report := n.Clock.Announce(now, &state)
	n.ctl.withdrawn = n.withdrawn.Load()
	withdrawn := n.ctl.withdrawn || n.Identity.Rejection() != ""
	if withdrawn {
		report.Standing = max(report.Standing, wire.ClockWithdrawn)
	}
	n.ctl.hb.SetClock(now, report)
	n.ctl.ms.SetWithdrawn(now, withdrawn || !state.Verdict.Serves())
	n.Clock.LogChange(&before, &state)
}

// admitClock reports whether the node's clock lets it install a view. Only the first view of a process
// is checked.
func (n *Node) admitClock(m *viewplan.Cluster) bool {
	if n.view.Load() != nil || n.Clock.State().Verdict == wallclock.Confirmed {
		return true
	}
	n.ctl.clockCheckAt = n.host.Now()
	return n.Clock.Admit(m, n.id)
}
