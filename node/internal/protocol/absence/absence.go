// Package absence tracks for how long nodes have been apart, and how old a node's own data is.
//
// Tombstones are removed by their age, so a replica that was away for longer than the limit
// (partition.MaxAbsence) may hold records whose deletes no node remembers. It is dropped or set aside
// instead of merged. Package partition makes that decision from the members' reports. This package
// keeps the times that go into those reports, and encodes them for the node's next process.
//
// To measure absences, each member reports when it left each view, and when the former members left. All members
// adopt and store the times from the side that has served longest.
//
// An expired record usually leaves no tombstone. It leaves one if its TTL was shortened or set for the first time, or
// if it won a conflict, because a returning replica could otherwise restore an older, longer-lived version. With XDR,
// it also leaves one unless the linked clusters are known to have received it.
//
// Invariant: a tombstone is removed only if every replica that may have missed the delete would be reported as absent
// for too long, or as older than the last view that allowed the early removal of tombstones (a "purge"; see
// purge.go).
//
// No type is safe for concurrent use. Start reading at Tracker, then ages.go, purge.go and successors.go.
package absence

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/registry"
	"headroom/node/partition"
)

// gracePeriodDivisor sets the grace period, which is the maximum absence divided by this number (10 minutes by
// default).
const gracePeriodDivisor = 144

// maxServiceTimePerTick is the most elapsed time that one Tick counts as service, so that a long pause of the
// process adds little.
const maxServiceTimePerTick = 2 * time.Second

// Time is a reading of the node's clocks.
type Time struct {
	Mono   cluster.Instant
	NodeMS int64 // the node time (see package wallclock), in milliseconds since the Unix epoch
	SafeMS int64 // the safe time: a time that has passed even if the clock is ahead
}

// absenceStart records when an absence began. From then on, the absent node's replicas miss deletes.
type absenceStart struct {
	atMS int64 // the node time at which the absence began
	// graceLeft is how much longer the cluster must run before the absence can count as too long.
	// When a whole cluster stops and starts a week later, its nodes leave and return one after
	// another. They keep their tombstones during the grace period, and can merge their replicas.
	graceLeft time.Duration
}

// downtime describes what a node needs to decide whether it was down for too long to serve alone.
type downtime struct {
	sinceMS int64            // the time until which the previous process ran
	members []cluster.Member // the last view of that process
	awaited []cluster.NodeID // the nodes that may have served since
}

// Tracker records when this node was separated from other nodes, and for how long.
type Tracker struct {
	self       cluster.NodeID
	maxAbsence time.Duration // how long nodes may be apart and still merge

	decodedNoAges bool // see MissedProvenance

	// lastView is the last committed view, and lastMembers are its nodes. An earlier process may have
	// committed the view.
	lastView    cluster.ViewKey
	lastMembers []cluster.NodeID
	// leftViewAt has the time at which this node left each past view that it remembers, except the last.
	leftViewAt map[cluster.ViewKey]absenceStart
	// departedNodes has the start of the absence of each former member that has not returned. All members
	// of a view share these times, so a node that joins later knows them too.
	departedNodes map[cluster.NodeID]absenceStart
	// clusterServiceTime is the time for which the cluster has served, summed over its nodes. In a new view,
	// all members adopt the largest value. After a network partition, this value identifies the side that has
	// served longer.
	clusterServiceTime time.Duration
	// tickedAt is the time up to which clusterServiceTime and the grace periods are counted.
	tickedAt cluster.Instant

	// rejoinViewCounter is the counter of the view in which this node returned to the cluster, and
	// unmergedAbsence is the start of that absence. rejoinViewCounter is zero once the node's replicas
	// are merged.
	rejoinViewCounter uint64
	unmergedAbsence   absenceStart

	// awaitedNodes are the members of the last view before this node was down for longer than maxAbsence,
	// and awaitedViewCounter is that view's counter. Replicas from that time do not serve until a view
	// contains most of these nodes.
	awaitedNodes       []cluster.NodeID
	awaitedViewCounter uint64
	// formerlyAwaited holds awaitedNodes from the end of the wait until ForgetWait. A crash in between brings the old
	// replicas back, so the next process must wait again.
	formerlyAwaited []cluster.NodeID
	// downtime describes the time since the previous process. It is nil after Commit or AbandonCluster.
	downtime *downtime

	ages  dataAges
	purge tombstonePurgeState
}

// New returns the Tracker of the node self. limit is how long nodes may be apart and still merge. Call
// Decode if an earlier process has stored its state, and then Resume.
func New(self cluster.NodeID, limit time.Duration) Tracker {
	return Tracker{
		self:          self,
		maxAbsence:    limit,
		leftViewAt:    map[cluster.ViewKey]absenceStart{},
		departedNodes: map[cluster.NodeID]absenceStart{},
		purge:         tombstonePurgeState{lastSharedViews: map[cluster.NodeID]uint64{}},
		ages: dataAges{
			lastServedByView: map[cluster.ViewKey]partition.ServedTime{},
			lastViews:        map[cluster.NodeID]partition.LastView{},
		},
	}
}

// Resume completes the state that was restored from an earlier process. That process ran until storedMS,
// or until an unknown time if storedMS is zero. history lists the views that it committed, and last is
// the newest of them.
func (t *Tracker) Resume(now Time, storedMS int64, last *cluster.View, history []cluster.ViewKey) {
	if planted.Is(planted.AbsenceNotStored) {
		storedMS = 0
		t.AbandonCluster()
		clear(t.leftViewAt)
		clear(t.departedNodes)
	}

	// The file is written in the background, so it may lack the last view changes.
	unstored := t.newAbsenceStart(cmp.Or(storedMS, now.NodeMS))
	for _, k := range history {
		if _, ok := t.leftViewAt[k]; !ok && k != last.Key {
			t.leftViewAt[k] = unstored
		}
	}
	for _, id := range t.lastMembers {
		if !hasNode(last.Members, id) {
			t.departedNodes[id] = unstored
		}
	}

	storedMembers := t.lastMembers
	t.lastView = last.Key
	t.lastMembers = nodeIDs(last.Members)
	t.tickedAt = now.Mono
	for _, id := range t.lastMembers {
		if p, ok := t.departedNodes[id]; ok && t.isTooOldToMerge(p.toReport(storedMS)) {
			t.ages.recordReturn(id, last.Key)
		}
		delete(t.departedNodes, id)
		t.purge.lastSharedViews[id] = max(t.purge.lastSharedViews[id], last.Key.Counter)
	}

	// If the file lacks the last view, the previous process may have started a wait for the stored members, and crashed.
	awaited := slices.Compact(slices.Sorted(slices.Values(slices.Concat(t.lastMembers, storedMembers))))
	t.downtime = &downtime{sinceMS: unstored.atMS, members: last.Members, awaited: awaited}
	t.checkDowntime(now)
}

// checkDowntime starts the wait if the node was down for longer than maxAbsence. The other members may have served
// meanwhile, and removed the tombstones of deletes that this node has missed.
func (t *Tracker) checkDowntime(now Time) {
	if d := t.downtime; d != nil && now.NodeMS-d.sinceMS > t.maxAbsence.Milliseconds() {
		t.AssumeLongDowntime()
	}
}

// AssumeLongDowntime starts the wait that AwaitedView reports. If the stored state is corrupt, call it directly after Resume.
func (t *Tracker) AssumeLongDowntime() {
	d := t.downtime
	if len(d.awaited) <= 1 {
		return // the last survivor of a cluster has the newest replicas, and cannot tell that case from being cut off
	}

	// An earlier wait continues, and also covers the replicas that this node has received since.
	if !t.LacksAwaited(d.members) {
		t.awaitedNodes = d.awaited
	}
	t.awaitedViewCounter = t.lastView.Counter
}

// AbandonCluster resets the service time and this node's own absence, because the node leaves its cluster to join another one.
func (t *Tracker) AbandonCluster() {
	t.clusterServiceTime = 0
	t.rejoinViewCounter = 0
	t.awaitedNodes, t.formerlyAwaited, t.downtime = nil, nil, nil
}

// AddToReport adds the absences to this node's report for a proposed view of members. r.History must be set already.
// current is the view that this process has committed, or nil.
func (t *Tracker) AddToReport(now Time, r *partition.MemberReport, current *cluster.View, members []cluster.Member) {
	r.HistoryAgesSec = make([]uint32, len(r.History))
	for i, k := range r.History {
		if p, ok := t.leftViewAt[k]; ok {
			r.HistoryAgesSec[i] = t.reportAbsenceStart(now, p).EffectiveSeconds()
		}
	}

	x := &partition.Absences{ServiceTimeMS: uint64(t.clusterServiceTime.Milliseconds()), ReturnedInView: t.rejoinViewCounter}
	if t.rejoinViewCounter != 0 {
		x.UnmergedSince = t.reportAbsenceStart(now, t.unmergedAbsence)
	}

	// The absence of a member that the proposed view leaves out begins now.
	for _, id := range t.lastMembers {
		if !hasNode(members, id) {
			x.Departed = append(x.Departed, partition.Departure{Node: id, AbsenceStart: t.newAbsenceStart(now.NodeMS).toReport(now.NodeMS)})
		}
	}
	for _, id := range slices.Sorted(maps.Keys(t.departedNodes)) {
		x.Departed = append(x.Departed, partition.Departure{Node: id, AbsenceStart: t.reportAbsenceStart(now, t.departedNodes[id])})
	}
	x.Trim()

	r.Settings.Absences = x
	r.Settings.DataAge = t.reportDataAge(now, r.History, current, members)
	r.Settings.DataAge.AwaitsAbsentNode = t.awaitsAbsentNode(x.Departed, members)
}

// reportAbsenceStart converts p for a report. If the absence exceeds maxAbsence by the node time but not
// by the safe time, it is reported as still in its grace period. The tombstones that a merge needs still
// exist then, because their removal follows the safe time.
func (t *Tracker) reportAbsenceStart(now Time, p absenceStart) partition.AbsenceStart {
	if endMS := p.atMS + t.maxAbsence.Milliseconds(); now.SafeMS <= endMS && now.NodeMS > endMS {
		p.graceLeft = max(p.graceLeft, time.Second)
	}
	return p.toReport(now.NodeMS)
}

// Commit describes a view that the node has committed.
type Commit struct {
	View    *cluster.View
	History []cluster.ViewKey // the views that this node remembers
	// Absences and DataAges are from the members' reports, by member index.
	Absences []*partition.Absences
	DataAges []*partition.DataAge
	// MergedUpToView is the counter of the last view up to which the members' writes count as merged; see
	// partition.MergedUpToView.
	MergedUpToView uint64
	// MergesAll is set if the view's migrations leave no replica of an AP namespace unmerged.
	MergesAll bool
	// Diverged is set if partition.Plan.Diverged is set for any AP namespace.
	Diverged bool
	// Revived is set if an operator has declared the absent nodes lost.
	Revived bool
	// Records says which nodes an operator has removed.
	Records registry.Records
}

// Commit records the absences that a new view causes, and adopts those that its members remember.
func (t *Tracker) Commit(now Time, c *Commit) {
	if !t.lastView.IsZero() {
		t.leftViewAt[t.lastView] = t.newAbsenceStart(now.NodeMS)
	}
	maps.DeleteFunc(t.leftViewAt, func(k cluster.ViewKey, _ absenceStart) bool { return !slices.Contains(c.History, k) })
	t.lastView, t.lastMembers = c.View.Key, nodeIDs(c.View.Members)
	t.downtime = nil

	shared := partition.LongestServing(c.Absences)
	t.clusterServiceTime = max(t.clusterServiceTime, time.Duration(shared.ServiceTimeMS)*time.Millisecond)
	clear(t.departedNodes)
	for _, d := range shared.Departed {
		p := absenceStartOf(d.AbsenceStart, now.NodeMS)
		if !hasNode(c.View.Members, d.Node) {
			t.departedNodes[d.Node] = p
		} else if d.Node == t.self && t.rejoinViewCounter == 0 && !t.isTooOldToMerge(d.AbsenceStart) {
			t.unmergedAbsence, t.rejoinViewCounter = p, c.View.Key.Counter
		}
	}
	if !t.LacksAwaited(c.View.Members) {
		t.StopWaiting()
	}
	t.commitDataAges(now, c, shared)
	t.commitTombstonePurge(c, shared)
}

// Tick advances the service time and the grace periods. Call it after each check of the clock, before any record is
// removed on the basis of the new time. v is the view that this process has committed, or nil. leased is set if the
// node holds a lease.
//
// Tick reports whether an absence is longer than maxAbsence but still in its grace period. All tombstones must be
// kept while that is so.
func (t *Tracker) Tick(now Time, v *cluster.View, leased bool) (inGrace bool) {
	t.checkDowntime(now) // a clock that was behind at Resume may have been corrected

	elapsed := max(now.Mono.Sub(t.tickedAt), 0)
	t.tickedAt = now.Mono
	if v == nil || len(t.awaitedNodes) > 0 {
		elapsed = 0
	} else if leased {
		t.clusterServiceTime += min(elapsed, maxServiceTimePerTick) * time.Duration(len(v.Members))
	}

	advance := func(p absenceStart) absenceStart {
		p.graceLeft = max(p.graceLeft-elapsed, 0)
		if now.SafeMS == now.NodeMS {
			p.atMS = min(p.atMS, now.NodeMS) // a clock that was ahead may have recorded a time in the future
		}
		if p.graceLeft > 0 && now.NodeMS-p.atMS > t.maxAbsence.Milliseconds() {
			inGrace = true
		}
		return p
	}

	for k, p := range t.leftViewAt {
		t.leftViewAt[k] = advance(p)
	}
	for id, p := range t.departedNodes {
		t.departedNodes[id] = advance(p)
	}
	if t.rejoinViewCounter != 0 {
		t.unmergedAbsence = advance(t.unmergedAbsence)
	}
	return inGrace
}

// IsUnmerged reports whether this node has returned to the cluster, and its replicas have not been merged
// yet.
func (t *Tracker) IsUnmerged() bool { return t.rejoinViewCounter != 0 }

// SetMerged records that this node's replicas have been merged after its return, so that their absence
// stops growing.
func (t *Tracker) SetMerged() { t.rejoinViewCounter = 0 }

// AwaitedView reports whether this node was down for longer than the maximum absence, and waits for the
// members of its last view before the downtime. counter is that view's counter.
func (t *Tracker) AwaitedView() (counter uint64, ok bool) {
	return t.awaitedViewCounter, len(t.awaitedNodes) > 0
}

// StopWaiting ends the wait that AwaitedView reports. Call it when no replica from before the downtime is
// left.
func (t *Tracker) StopWaiting() {
	t.formerlyAwaited = append(t.formerlyAwaited, t.awaitedNodes...)
	t.awaitedNodes = nil
}

// ForgetWait removes a wait that has ended from the stored state. Call it when the replica states have been stored since.
func (t *Tracker) ForgetWait() { t.formerlyAwaited = nil }

// MissingNodes returns the nodes for which this node waits (see AwaitedView) and that are not members of the last view.
func (t *Tracker) MissingNodes() []cluster.NodeID {
	return slices.DeleteFunc(slices.Clone(t.awaitedNodes), func(id cluster.NodeID) bool { return slices.Contains(t.lastMembers, id) })
}

// Departures returns the node time at which each former member left.
func (t *Tracker) Departures() map[cluster.NodeID]int64 {
	atMS := make(map[cluster.NodeID]int64, len(t.departedNodes))
	for id, p := range t.departedNodes {
		atMS[id] = p.atMS
	}
	return atMS
}

// LacksAwaited reports whether this node waits for former members after a long downtime (see AwaitedView), and at most half
// of them are in members.
func (t *Tracker) LacksAwaited(members []cluster.Member) bool {
	return len(t.awaitedNodes) > 0 && !hasMostOf(members, t.awaitedNodes)
}

// hasMostOf reports whether more than half of the nodes are in members.
func hasMostOf(members []cluster.Member, nodes []cluster.NodeID) bool {
	present := 0
	for _, id := range nodes {
		if hasNode(members, id) {
			present++
		}
	}
	return 2*present > len(nodes)
}

// ClusterSize returns the number of members, including those that left within the grace period.
func (t *Tracker) ClusterSize() int {
	size := len(t.lastMembers)
	for _, p := range t.departedNodes {
		if p.graceLeft > 0 {
			size++
		}
	}
	return max(size, len(t.awaitedNodes))
}

func (t *Tracker) newAbsenceStart(nowMS int64) absenceStart {
	return absenceStart{atMS: nowMS, graceLeft: t.maxAbsence / gracePeriodDivisor}
}

// isTooOldToMerge reports whether the replicas of a node that left at p are too old to merge.
func (t *Tracker) isTooOldToMerge(p partition.AbsenceStart) bool {
	return time.Duration(p.EffectiveSeconds())*time.Second > t.maxAbsence
}

// toReport converts s to an age, which does not depend on this node's clock.
func (s absenceStart) toReport(nowMS int64) partition.AbsenceStart {
	return partition.AbsenceStart{AgeSeconds: clampedSeconds(nowMS - s.atMS), GraceSeconds: clampedSeconds(s.graceLeft.Milliseconds())}
}

func absenceStartOf(p partition.AbsenceStart, nowMS int64) absenceStart {
	return absenceStart{atMS: nowMS - int64(p.AgeSeconds)*1000, graceLeft: time.Duration(p.GraceSeconds) * time.Second}
}

func clampedSeconds(ms int64) uint32 { return uint32(min(max(ms/1000, 0), math.MaxUint32)) }

func nodeIDs(members []cluster.Member) (ids []cluster.NodeID) {
	for _, m := range members {
		ids = append(ids, m.Node)
	}
	return ids
}

func hasNode(members []cluster.Member, id cluster.NodeID) bool {
	return slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Node == id })
}
