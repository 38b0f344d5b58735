package member

import (
	"slices"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/absence"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/lineage"
	"headroom/node/partition"
)

// absences connects package absence with the node. timesfile.go stores it across restarts.
type absences struct {
	core absence.Tracker // belongs to the control plane

	inGrace    atomic.Bool                              // the last result of core.Tick
	merging    atomic.Bool                              // the migrations of the current view have not finished
	missing    atomic.Pointer[[]cluster.NodeID]         // core.Missing as of the last commit
	departures atomic.Pointer[map[cluster.NodeID]int64] // core.Departures as of the last commit
}

// absenceTime returns the node's times at now. Only the control plane may call it.
func (n *Node) absenceTime(now cluster.Instant) absence.Time {
	return absence.Time{Mono: now, NodeMS: n.clock.core.NowMS(now), SafeMS: n.clock.core.SafeMS(now)}
}

// AbsentNodes returns for how long each former member has been absent, for those that left within
// MaxAbsence. It may be called from any goroutine.
func (n *Node) AbsentNodes() map[cluster.NodeID]time.Duration {
	nowMS := n.Now().WallMS
	absent := map[cluster.NodeID]time.Duration{}
	if departures := n.ctl.absences.departures.Load(); departures != nil {
		for id, atMS := range *departures {
			if age := time.Duration(nowMS-atMS) * time.Millisecond; age <= n.cfg.MaxAbsence {
				absent[id] = max(age, 0)
			}
		}
	}
	return absent
}

// reportAbsences adds the absences to this node's report for a proposed view.
func (n *Node) reportAbsences(r *partition.MemberReport, members []cluster.Member) {
	n.ctl.absences.core.Report(n.absenceTime(n.host.Now()), r, n.view.Load(), members)
	if r.Settings != nil {
		r.Settings.DataAge.SetAside = slices.ContainsFunc(n.spaces, func(s *Space) bool { return len(s.setAsidePartitions()) > 0 })
	}
}

// commitAbsences passes a new view to the core, and publishes the results.
func (n *Node) commitAbsences(m *viewplan.Cluster) {
	c := absence.Commit{View: m.View, History: n.ctl.ms.History(), MergedUpTo: m.MergedUpTo, MergesAll: true}
	for i := range m.Members {
		c.Absences = append(c.Absences, m.Members[i].Absences)
		c.DataAges = append(c.DataAges, m.Members[i].DataAge)
	}
	for _, x := range m.Spaces {
		c.MergesAll = c.MergesAll && (x.Policy.Strong || x.Plan.MergesAll())
	}
	a := &n.ctl.absences
	now := n.absenceTime(n.host.Now())
	a.core.Commit(now, &c)
	for _, s := range n.spaces {
		if age, isNew := a.core.NoteRollback(now, m.Spaces[s.cfg.Name].RolledBackIn[n.id]); isNew {
			n.log.Warn("this node's files were rolled back, so their replicas count as incomplete", "age", age.Round(time.Minute))
		}
	}
	a.missing.Store(new(a.core.Missing()))
	a.departures.Store(new(a.core.Departures()))
	a.merging.Store(true)
	n.tickAbsences(n.host.Now())
}

// tickAbsences lets time pass for the core. Call it after each check of the clock, before records are
// removed by the new time.
func (n *Node) tickAbsences(now cluster.Instant) {
	a := &n.ctl.absences
	leased := cluster.Instant(n.lease.Load()) > now
	a.inGrace.Store(a.core.Tick(n.absenceTime(now), n.view.Load(), leased))
	n.noteServed(now)
}

// noteServed records that this node's replicas are current, if it holds a lease.
func (n *Node) noteServed(now cluster.Instant) {
	v := n.view.Load()
	if v == nil || cluster.Instant(n.lease.Load()) <= now || len(n.spaces) == 0 {
		return
	}
	if n.ctl.absences.core.NoteServing(n.absenceTime(now), v.Key) {
		n.storeTimesSoon(now)
	}
}

// noteMerged ends the waiting for merges, and for other nodes, when no replica depends on it.
func (n *Node) noteMerged() {
	a, v := &n.ctl.absences, n.view.Load()
	if v == nil || n.frozen.Load() {
		return
	}
	if a.merging.Load() {
		sum, silent := n.ClusterProgress(v)
		a.merging.Store(silent != 0 || sum.Moving)
		if !a.merging.Load() {
			a.core.NoteMigrated(v)
		}
	}
	if a.core.IsUnmerged() && !slices.ContainsFunc(n.spaces, (*Space).holdsUnmerged) {
		a.core.SetMerged()
	}
	counter, awaits := a.core.Awaits()
	if awaits && !slices.ContainsFunc(n.spaces, func(s *Space) bool { return s.holdsFullUpTo(counter) }) {
		a.core.StopWaiting() // the replicas were revived or replaced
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

// keepsTombstones reports whether a partition must keep its tombstones whatever their age, because
// a replica that may have missed the deletes is being merged, or would be. A replica that is set
// aside keeps its own deletes for a later merge.
func (s *Space) keepsTombstones(pid int) bool {
	a, c := &s.n.ctl.absences, s.Committed()
	if c == nil || a.inGrace.Load() {
		return true
	}
	part := &c.Plan.Parts[pid]
	setAside := len(part.Aside) > 0 && slices.Contains(part.Aside, uint16(c.View.Index(s.n.id)))
	return setAside || a.merging.Load() && len(part.Duplicates) > 0
}

// awaitsMerges reports whether replicas that are older than MaxAbsence may still be merged.
func (a *absences) awaitsMerges() bool { return a.inGrace.Load() || a.merging.Load() }
