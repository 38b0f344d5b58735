// Package absence tracks for how long nodes have been apart, and how old a node's own data is.
//
// Tombstones are removed by their age, so a replica that was away for longer than the limit
// (partition.MaxAbsence) may hold records whose deletes no node remembers. It is dropped or set aside
// instead of merged. Package partition makes that decision from the members' reports. This package
// keeps the times that go into those reports, and encodes them for the node's next process.
//
// Invariant: a tombstone is removed only if every replica that may have missed the delete would
// be reported as absent for too long.
//
// No type is safe for concurrent use. Start reading at Tracker, then ages.go and successors.go.
package absence

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/partition"
)

// graceDivisor is the limit divided by the grace period, which is therefore 10 minutes by default.
const graceDivisor = 144

// maxServiceStep is the most that one Tick adds to Tracker.service, so that a pause adds nothing.
const maxServiceStep = 2 * time.Second

// Time is a reading of the node's clocks.
type Time struct {
	Mono   cluster.Instant
	NodeMS int64 // the node time, in milliseconds since the Unix epoch
	SafeMS int64 // a time that has certainly passed
}

// absenceStart is the moment from which some replicas have missed deletes.
type absenceStart struct {
	atMS int64 // the node time of that moment
	// grace is how much longer the cluster must run before the absence can count as too long.
	// When a whole cluster stops and starts a week later, its nodes leave and return one after
	// another. They keep their tombstones during the grace period, and can merge their replicas.
	grace time.Duration
}

// Tracker is what a node remembers about its separations from other nodes.
type Tracker struct {
	self  cluster.NodeID
	limit time.Duration // how long nodes may be apart and still merge

	// last is the last committed view, and members are its nodes. An earlier process may have
	// committed it.
	last    cluster.ViewKey
	members []cluster.NodeID
	// views has the time at which this node left each view in the history, except the last.
	views map[cluster.ViewKey]absenceStart
	// departed has the absence starts of former members that have not returned. All members of a view
	// share them, so a node that joins later knows them too.
	departed map[cluster.NodeID]absenceStart
	// service is the time for which the cluster has served, summed over its nodes. All members
	// continue from the largest value. After a separation, the side that served longer has more.
	service time.Duration
	// tickedAt is the time up to which service and the grace periods are counted.
	tickedAt cluster.Instant

	// returnedIn is the counter of the view in which this node returned to the cluster, and unmerged
	// is the start of that absence. returnedIn is zero once the node's replicas are merged.
	returnedIn uint64
	unmerged   absenceStart

	// awaited are the members of the last view before this node was down for longer than the limit,
	// and downAfter is that view's counter. Replicas from that time do not serve until a view contains
	// most of these nodes.
	awaited   []cluster.NodeID
	downAfter uint64

	ages dataAges
}

// New returns the Tracker of the node self. limit is how long nodes may be apart and still merge. Call
// Decode if an earlier process has stored its state, and then Resume.
func New(self cluster.NodeID, limit time.Duration) Tracker {
	return Tracker{
		self:     self,
		limit:    limit,
		views:    map[cluster.ViewKey]absenceStart{},
		departed: map[cluster.NodeID]absenceStart{},
		ages: dataAges{
			served:    map[cluster.ViewKey]partition.Served{},
			lastViews: map[cluster.NodeID]partition.LastView{},
		},
	}
}

// Resume completes the state of an earlier process. That process ran until storedMS, or until an
// unknown time if that is zero. It committed the views in history, of which last is the newest.
func (a *Tracker) Resume(now Time, storedMS int64, last *cluster.View, history []cluster.ViewKey) {
	if planted.Is(planted.AbsenceNotStored) {
		storedMS = 0
		a.Abandon()
		clear(a.views)
		clear(a.departed)
	}
	// The file is written in the background, so it may lack the last view changes.
	unstored := a.newAbsenceStart(cmp.Or(storedMS, now.NodeMS))
	for _, k := range history {
		if _, ok := a.views[k]; !ok && k != last.Key {
			a.views[k] = unstored
		}
	}
	for _, id := range a.members {
		if !hasNode(last.Members, id) {
			a.departed[id] = unstored
		}
	}
	a.last, a.members = last.Key, nodeIDs(last.Members)
	a.tickedAt = now.Mono
	for _, id := range a.members {
		if p, ok := a.departed[id]; ok && a.isTooOld(p.report(storedMS)) {
			a.ages.noteReturn(id, last.Key)
		}
		delete(a.departed, id)
	}
	if now.NodeMS-unstored.atMS > a.limit.Milliseconds() && len(a.members) > 1 && len(a.awaited) == 0 {
		a.awaited, a.downAfter = a.members, last.Key.Counter
	}
}

// Abandon forgets the node's past in a cluster whose history it gives up to join another.
func (a *Tracker) Abandon() {
	a.service = 0
	a.returnedIn = 0
	a.awaited = nil
}

// Report adds the absences to this node's report for a proposed view of members. r has its History.
// current is the view that this process has committed, or nil.
func (a *Tracker) Report(now Time, r *partition.MemberReport, current *cluster.View, members []cluster.Member) {
	r.Ages = make([]uint32, len(r.History))
	for i, k := range r.History {
		if p, ok := a.views[k]; ok {
			r.Ages[i] = a.reportAbsenceStart(now, p).Counted()
		}
	}
	if r.Settings == nil {
		return
	}
	x := &partition.Absences{Service: uint64(a.service.Milliseconds()), Returned: a.returnedIn}
	if a.returnedIn != 0 {
		x.Unmerged = a.reportAbsenceStart(now, a.unmerged)
	}
	for _, id := range a.members {
		if !hasNode(members, id) {
			x.Departed = append(x.Departed, partition.Departure{Node: id, AbsenceStart: a.newAbsenceStart(now.NodeMS).report(now.NodeMS)})
		}
	}
	for _, id := range slices.Sorted(maps.Keys(a.departed)) {
		x.Departed = append(x.Departed, partition.Departure{Node: id, AbsenceStart: a.reportAbsenceStart(now, a.departed[id])})
	}
	x.Trim()
	r.Settings.Absences = x
	r.Settings.DataAge = a.reportDataAge(now, r.History, current, members)
}

// reportAbsenceStart returns p as other members see it. An absence that is too long only by an
// unproven time stays in its grace period. The tombstones that a merge needs still exist then,
// because they are removed by the safe time.
func (a *Tracker) reportAbsenceStart(now Time, p absenceStart) partition.AbsenceStart {
	if endMS := p.atMS + a.limit.Milliseconds(); now.SafeMS <= endMS && now.NodeMS > endMS {
		p.grace = max(p.grace, time.Second)
	}
	return p.report(now.NodeMS)
}

// Commit describes a view that the node has committed.
type Commit struct {
	View    *cluster.View
	History []cluster.ViewKey // the views that this node remembers
	// Absences and DataAges are from the members' reports, by member index. An entry is nil if the
	// member's release does not report it.
	Absences []*partition.Absences
	DataAges []*partition.DataAge
	// MergedUpTo is the result of partition.MergedUpTo.
	MergedUpTo uint64
	// MergesAll is set if the view's migrations leave no replica of an AP namespace unmerged.
	MergesAll bool
}

// Commit records the absences that a new view causes, and adopts those that its members remember.
func (a *Tracker) Commit(now Time, c *Commit) {
	if !a.last.IsZero() {
		a.views[a.last] = a.newAbsenceStart(now.NodeMS)
	}
	maps.DeleteFunc(a.views, func(k cluster.ViewKey, _ absenceStart) bool { return !slices.Contains(c.History, k) })
	a.last, a.members = c.View.Key, nodeIDs(c.View.Members)

	shared := partition.LongestServing(c.Absences)
	a.service = max(a.service, time.Duration(shared.Service)*time.Millisecond)
	clear(a.departed)
	for _, d := range shared.Departed {
		p := absenceStartOf(d.AbsenceStart, now.NodeMS)
		if !hasNode(c.View.Members, d.Node) {
			a.departed[d.Node] = p
		} else if d.Node == a.self && a.returnedIn == 0 && !a.isTooOld(d.AbsenceStart) {
			a.unmerged, a.returnedIn = p, c.View.Key.Counter
		}
	}
	if !a.LacksAwaited(c.View.Members) {
		a.awaited = nil
	}
	a.commitDataAges(now, c, shared)
}

// Tick advances the service counter and the grace periods. Call it after each check of the clock,
// before records are removed by the new time. v is the view that this process has committed, or nil,
// and leased is set if the node holds a lease.
//
// It reports whether an absence is longer than the limit but still in its grace period. All tombstones
// must be kept while that is so.
func (a *Tracker) Tick(now Time, v *cluster.View, leased bool) (inGrace bool) {
	elapsed := max(now.Mono.Sub(a.tickedAt), 0)
	a.tickedAt = now.Mono
	if v == nil || len(a.awaited) > 0 {
		elapsed = 0
	} else if leased {
		a.service += min(elapsed, maxServiceStep) * time.Duration(len(v.Members))
	}
	advance := func(p absenceStart) absenceStart {
		p.grace = max(p.grace-elapsed, 0)
		if now.SafeMS == now.NodeMS {
			p.atMS = min(p.atMS, now.NodeMS) // a clock that was ahead may have recorded it
		}
		inGrace = inGrace || p.grace > 0 && now.NodeMS-p.atMS > a.limit.Milliseconds()
		return p
	}
	for k, p := range a.views {
		a.views[k] = advance(p)
	}
	for id, p := range a.departed {
		a.departed[id] = advance(p)
	}
	if a.returnedIn != 0 {
		a.unmerged = advance(a.unmerged)
	}
	return inGrace
}

// IsUnmerged reports whether this node has returned to the cluster, and its replicas are still ageing.
func (a *Tracker) IsUnmerged() bool { return a.returnedIn != 0 }

// SetMerged ends the ageing of this node's replicas after its return.
func (a *Tracker) SetMerged() { a.returnedIn = 0 }

// Awaits reports whether this node was down for longer than the limit, and waits for the members of
// its last view before that. counter is that view's counter.
func (a *Tracker) Awaits() (counter uint64, ok bool) { return a.downAfter, len(a.awaited) > 0 }

// StopWaiting ends the wait that Awaits reports. Call it when no replica from that time is left.
func (a *Tracker) StopWaiting() { a.awaited = nil }

// Missing returns the awaited nodes that are not members of the last view.
func (a *Tracker) Missing() []cluster.NodeID {
	return slices.DeleteFunc(slices.Clone(a.awaited), func(id cluster.NodeID) bool { return slices.Contains(a.members, id) })
}

// Departures returns the node time at which each former member left.
func (a *Tracker) Departures() map[cluster.NodeID]int64 {
	atMS := make(map[cluster.NodeID]int64, len(a.departed))
	for id, p := range a.departed {
		atMS[id] = p.atMS
	}
	return atMS
}

// LacksAwaited reports whether this node awaits other nodes, and members has at most half of them.
func (a *Tracker) LacksAwaited(members []cluster.Member) bool {
	present := 0
	for _, id := range a.awaited {
		if hasNode(members, id) {
			present++
		}
	}
	return len(a.awaited) > 0 && 2*present <= len(a.awaited)
}

// ClusterSize returns the number of members, including those that left within the grace period.
func (a *Tracker) ClusterSize() int {
	size := len(a.members)
	for _, p := range a.departed {
		if p.grace > 0 {
			size++
		}
	}
	return max(size, len(a.awaited))
}

func (a *Tracker) newAbsenceStart(nowMS int64) absenceStart {
	return absenceStart{atMS: nowMS, grace: a.limit / graceDivisor}
}

// isTooOld reports whether the replicas of a node that left at p are too old to merge.
func (a *Tracker) isTooOld(p partition.AbsenceStart) bool {
	return time.Duration(p.Counted())*time.Second > a.limit
}

// report converts p to an age, which does not depend on this node's clock.
func (p absenceStart) report(nowMS int64) partition.AbsenceStart {
	return partition.AbsenceStart{Age: seconds(nowMS - p.atMS), Grace: seconds(p.grace.Milliseconds())}
}

func absenceStartOf(p partition.AbsenceStart, nowMS int64) absenceStart {
	return absenceStart{atMS: nowMS - int64(p.Age)*1000, grace: time.Duration(p.Grace) * time.Second}
}

func seconds(ms int64) uint32 { return uint32(min(max(ms/1000, 0), math.MaxUint32)) }

func nodeIDs(members []cluster.Member) (ids []cluster.NodeID) {
	for _, m := range members {
		ids = append(ids, m.Node)
	}
	return ids
}

func hasNode(members []cluster.Member, id cluster.NodeID) bool {
	return slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Node == id })
}
