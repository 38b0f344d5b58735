package member

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/lineage"
	"headroom/node/partition"
)

// Tombstones are removed by their age, so a replica that was away for longer than MaxAbsence may
// hold records whose deletes no node remembers. It is dropped or set aside (aside.go) instead of
// merged. This file and ages.go keep the times that the decision needs, and timesfile.go stores them
// across restarts. Package partition makes the decision from the members' reports.
//
// Invariant: a tombstone is removed only if every replica that may have missed the delete would
// be reported as absent for too long.

// graceShare is MaxAbsence divided by the grace period, which is therefore 10 minutes.
const graceShare = 144

// maxServiceStep is the most that one check adds to absences.service, so a pause adds nothing.
const maxServiceStep = 2 * time.Second

// parting is the moment from which some replicas have missed deletes.
type parting struct {
	atMS int64 // the node time of that moment
	// grace is how much longer the cluster must run before the parting can count as too long ago.
	// When a whole cluster stops and starts a week later, its nodes leave and return one after
	// another. They keep their tombstones during the grace period, and can merge their replicas.
	grace time.Duration
}

// absences is what a node remembers about separations from other nodes. It belongs to the control
// plane, except for the atomic fields.
type absences struct {
	// members are the nodes of the last committed view, which may be of an earlier process.
	members []cluster.NodeID
	// views has the parting from each view in the history, except the last.
	views map[cluster.ViewKey]parting
	// departed has the partings from former members that have not returned. All members of a view
	// share them, so a node that joins later knows them too.
	departed map[cluster.NodeID]parting
	// service is the time for which the cluster has served, summed over its nodes. All members
	// continue from the largest value. After a separation, the side that served more has more.
	service time.Duration
	// unmerged is this node's parting from the cluster, from its return in the view with counter
	// returned until its replicas are merged. Otherwise returned is zero.
	unmerged parting
	returned uint64
	// awaited are the members of the last view before this node was down for longer than
	// MaxAbsence, and asleep is that view's counter. Replicas from that time do not serve until a
	// view contains most of these nodes.
	awaited []cluster.NodeID
	asleep  uint64

	ages dataAges

	last    cluster.ViewKey // the last committed view
	countAt cluster.Instant // up to when service and the grace periods are counted

	inGrace atomic.Bool                                // a parting is overdue, but still in its grace period
	merging atomic.Bool                                // the migrations of the current view have not finished
	missing atomic.Pointer[[]cluster.NodeID]           // the awaited nodes that are not members
	left    atomic.Pointer[map[cluster.NodeID]parting] // a copy of departed as of the last commit
}

// AbsentNodes returns for how long each former member has been absent, for those that left within
// MaxAbsence. It may be called from any goroutine.
func (n *Node) AbsentNodes() map[cluster.NodeID]time.Duration {
	absent, nowMS := map[cluster.NodeID]time.Duration{}, n.Now().WallMS
	if left := n.ctl.absences.left.Load(); left != nil {
		for id, p := range *left {
			if age := time.Duration(nowMS-p.atMS) * time.Millisecond; age <= n.cfg.MaxAbsence {
				absent[id] = max(age, 0)
			}
		}
	}
	return absent
}

func (n *Node) newParting(nowMS int64) parting {
	return parting{atMS: nowMS, grace: n.cfg.MaxAbsence / graceShare}
}

func seconds(ms int64) uint32 { return uint32(min(max(ms/1000, 0), math.MaxUint32)) }

// report returns the parting as other members see it.
func (p parting) report(nowMS int64) partition.Parting {
	return partition.Parting{Age: seconds(nowMS - p.atMS), Grace: seconds(p.grace.Milliseconds())}
}

func partingOf(p partition.Parting, nowMS int64) parting {
	return parting{atMS: nowMS - int64(p.Age)*1000, grace: time.Duration(p.Grace) * time.Second}
}

// isOverdue reports whether the replicas of a node that left at p are too old to merge.
func (n *Node) isOverdue(p partition.Parting) bool {
	return time.Duration(p.Counted())*time.Second > n.cfg.MaxAbsence
}

// reportAbsences adds the absences to this node's report for a proposed view.
func (n *Node) reportAbsences(r *partition.MemberReport, members []cluster.Member) {
	a, nowMS := &n.ctl.absences, n.Now().WallMS
	r.Ages = make([]uint32, len(r.History))
	for i, k := range r.History {
		if p, ok := a.views[k]; ok {
			r.Ages[i] = n.excuse(p).report(nowMS).Counted()
		}
	}
	if r.Settings == nil {
		return
	}
	x := &partition.Absences{Service: uint64(a.service.Milliseconds()), Returned: a.returned}
	if a.returned != 0 {
		x.Unmerged = n.excuse(a.unmerged).report(nowMS)
	}
	for _, id := range a.members {
		if !hasNode(members, id) {
			x.Departed = append(x.Departed, partition.Departure{Node: id, Parting: n.newParting(nowMS).report(nowMS)})
		}
	}
	for _, id := range slices.Sorted(maps.Keys(a.departed)) {
		x.Departed = append(x.Departed, partition.Departure{Node: id, Parting: n.excuse(a.departed[id]).report(nowMS)})
	}
	x.Trim()
	r.Settings.Absences = x
	r.Settings.DataAge = n.reportDataAge(r, members)
}

// commitAbsences notes the partings of a new view, and takes over what its members remember.
func (n *Node) commitAbsences(m *Meaning) {
	a, nowMS, history := &n.ctl.absences, n.Now().WallMS, n.ctl.ms.History()
	if !a.last.IsZero() {
		a.views[a.last] = n.newParting(nowMS)
	}
	maps.DeleteFunc(a.views, func(k cluster.ViewKey, _ parting) bool { return !slices.Contains(history, k) })
	a.last, a.members = m.View.Key, nodeIDs(m.View.Members)

	all := make([]*partition.Absences, len(m.configs))
	for i := range m.configs {
		all[i] = m.configs[i].Absences
	}
	shared := partition.LongestServing(all)
	a.service = max(a.service, time.Duration(shared.Service)*time.Millisecond)
	clear(a.departed)
	for _, d := range shared.Departed {
		p := partingOf(d.Parting, nowMS)
		if !hasNode(m.View.Members, d.Node) {
			a.departed[d.Node] = p
		} else if d.Node == n.id && a.returned == 0 && !n.isOverdue(d.Parting) {
			a.unmerged, a.returned = p, m.View.Key.Counter
		}
	}
	if !a.lacksAwaited(m.View.Members) {
		a.awaited = nil
	}
	n.commitDataAges(m, shared)
	missing := slices.DeleteFunc(slices.Clone(a.awaited), func(id cluster.NodeID) bool { return hasNode(m.View.Members, id) })
	a.missing.Store(&missing)
	a.left.Store(new(maps.Clone(a.departed)))
	a.merging.Store(true)
	n.countAbsences(n.host.Now())
}

func nodeIDs(members []cluster.Member) (ids []cluster.NodeID) {
	for _, m := range members {
		ids = append(ids, m.Node)
	}
	return ids
}

// lacksAwaited reports whether this node awaits other nodes, and members has at most half of them.
func (a *absences) lacksAwaited(members []cluster.Member) bool {
	here := 0
	for _, id := range a.awaited {
		if hasNode(members, id) {
			here++
		}
	}
	return len(a.awaited) > 0 && 2*here <= len(a.awaited)
}

// countAbsences advances the service counter and the grace periods. Call it after each check of
// the clock, before records are removed by the new time.
func (n *Node) countAbsences(now cluster.Instant) {
	a, v, nowMS := &n.ctl.absences, n.view.Load(), n.clock.core.NowMS(now)
	elapsed := max(now.Sub(a.countAt), 0)
	if a.countAt = now; v == nil || len(a.awaited) > 0 {
		elapsed = 0
	} else if cluster.Instant(n.lease.Load()) > now {
		a.service += min(elapsed, maxServiceStep) * time.Duration(len(v.Members))
	}
	n.noteServed(now)
	trusted, inGrace := n.clock.core.SafeMS(now) == nowMS, false
	count := func(p parting) parting {
		if p.grace = max(p.grace-elapsed, 0); trusted {
			p.atMS = min(p.atMS, nowMS) // it was noted by a clock that was ahead
		}
		inGrace = inGrace || p.grace > 0 && nowMS-p.atMS > n.cfg.MaxAbsence.Milliseconds()
		return p
	}
	for k, p := range a.views {
		a.views[k] = count(p)
	}
	for id, p := range a.departed {
		a.departed[id] = count(p)
	}
	if a.returned != 0 {
		a.unmerged = count(a.unmerged)
	}
	a.inGrace.Store(inGrace)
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
		if !a.merging.Load() && a.ages.mergesAll {
			a.ages.setMerged(v, v.Key.Counter)
		}
	}
	if a.returned != 0 && !slices.ContainsFunc(n.spaces, (*Space).holdsUnmerged) {
		a.returned = 0
	}
	if len(a.awaited) > 0 && !slices.ContainsFunc(n.spaces, func(s *Space) bool { return s.holdsFullUpTo(a.asleep) }) {
		a.awaited = nil // the replicas were revived or replaced
	}
}

// holdsFullUpTo reports whether an AP namespace has a Full replica whose view counter is at most counter.
func (s *Space) holdsFullUpTo(counter uint64) (found bool) {
	s.Copies(func(r *partition.Report) {
		found = slices.ContainsFunc(r.Copies[:], func(k lineage.Copy) bool { return k.State == lineage.Full && k.Key.Counter <= counter })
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
	return a.merging.Load() && len(part.Duplicates) > 0 || len(part.Aside) > 0 && slices.Contains(part.Aside, uint16(c.View.Index(s.n.id)))
}

// awaitsMerges reports whether replicas that are older than MaxAbsence may still be merged.
func (a *absences) awaitsMerges() bool { return a.inGrace.Load() || a.merging.Load() }

// resumeAbsences completes what an earlier process stored. That process ran until storedMS, or
// until an unknown time if that is zero. It committed history, of which last is the newest view.
func (n *Node) resumeAbsences(storedMS int64, last *cluster.View, history []cluster.ViewKey) {
	a, nowMS := &n.ctl.absences, n.Now().WallMS
	if planted.Is(planted.AbsenceNotStored) {
		storedMS, a.service, a.returned, a.awaited = 0, 0, 0, nil
		clear(a.views)
		clear(a.departed)
	}
	// The file is written in the background, so it may lack the last view changes.
	unnoted := n.newParting(cmp.Or(storedMS, nowMS))
	for _, k := range history {
		if _, ok := a.views[k]; !ok && k != last.Key {
			a.views[k] = unnoted
		}
	}
	for _, id := range a.members {
		if !hasNode(last.Members, id) {
			a.departed[id] = unnoted
		}
	}
	a.last, a.members, a.countAt = last.Key, nodeIDs(last.Members), n.host.Now()
	for _, id := range a.members {
		if p, ok := a.departed[id]; ok && n.isOverdue(p.report(storedMS)) {
			a.ages.noteReturn(id, last.Key)
		}
		delete(a.departed, id)
	}
	if nowMS-unnoted.atMS > n.cfg.MaxAbsence.Milliseconds() && len(a.members) > 1 && len(a.awaited) == 0 {
		a.awaited, a.asleep = a.members, last.Key.Counter
	}
}

// clusterSize is the number of members, with those that left within the grace period.
func (a *absences) clusterSize() int {
	size := len(a.members)
	for _, p := range a.departed {
		if p.grace > 0 {
			size++
		}
	}
	return max(size, len(a.awaited))
}
