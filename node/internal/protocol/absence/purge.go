package absence

import (
	"maps"
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/lineage"
	"headroom/node/partition"
)

// A delete leaves a tombstone on each replica, because an absent node may return with the deleted record. An AP
// namespace keeps it for keep-deletes, plus an hour for clock skew. A purge frees that space earlier: it allows the
// removal of the tombstones of all earlier views, whatever their age.
//
// A member requests a purge in its report. The members are frozen during a view change, so their reports can show
// that every partition is available and all replicas are identical (commitTombstonePurge). Once every member has
// stored the view with its records, no member lacks any of those deletes, and the purge takes effect
// (Tracker.PurgeTombstones).
//
// An absent node does lack them, and must be refilled when it returns. So only an urgent request is granted while a
// node is absent: the tombstones must take half of the free space instead of 1/16. Such a purge also ends
// migrate-fill-delay.
//
// The absent node may also be serving on the other side of a network partition, and a merge must then tell
// its deleted records from its new ones. The members therefore store a version vector, a lineage.Purge: for each
// node, the last view from which they have all its writes. For example:
//
//	view 5 {A B C}  C writes x in regime 5.
//	view 6 {A B}    A deletes x. C is cut off, and writes y in a view 6 of its own.
//	view 7 {A B}    The purge removes the tombstone of x. The vector is A: 7, B: 7, C: 5.
//	view 8 {A B C}  C has x and y, and the master A has an entry for neither.
//	                The vector covers x, so A once had it: x was deleted, and is skipped.
//	                It does not cover y, so y is new, and is merged.
//
// If C had been the master, it would have restored the tombstone of x by the same reasoning. The merged replica is
// then dropped and refilled (partition/purges.go). A write that was in flight at the end of view 5 gets a new version
// in its master's next view, so the vector does not cover it.
//
// The members do not purge if their vector would be wrong, as after an unfinished merge, or if they have an absent
// node's writes through a third node (awaitsAbsentNode). A lineage keeps the view of a purge until the absent nodes
// are back or too old. A replica that is filled from a replica of the purge, or has merged one, inherits that view.

// tombstonePurgeState tracks which view last allowed the early removal of tombstones, and whether the current view will.
type tombstonePurgeState struct {
	counter uint64         // see partition.DataAge.TombstonePurgeView; zero if no purge is known
	known   lineage.Purges // see partition.DataAge.Purges
	// unlisted is partition.DataAge.UnlistedPurgeView.
	unlisted uint64
	// removableBelow is the counter of the last purge in which this process took part. It is zero after a merge with
	// another side, whose tombstones that purge does not cover.
	removableBelow uint64

	// lastSharedViews has, for each member and former member, the counter of the last view from which this node may have
	// some of its writes.
	lastSharedViews map[cluster.NodeID]uint64
	// membersAtCrash are the members of the view in which this node has lost unflushed writes. It is nil once a later
	// view has contained most of them.
	membersAtCrash []cluster.NodeID

	// The fields below describe the current view.
	wanted, urgent bool // this node requests a purge in its next view, and does so even if nodes are absent
	due            bool // the view purges tombstones once all members have stored it
	leavesNodesOut bool // a node is absent whose replicas would be merged if it returned
	view           TombstonePurges
}

// TombstonePurges describes the state of purging tombstones in the current view.
type TombstonePurges struct {
	ViewCounter    uint64 // the counter of the last purge that this node knows of
	RemovableBelow uint64 // this node may remove the tombstones of the views with lower counters
	MergesAll      bool   // see Commit.MergesAll
	Urgent         bool   // a member has requested an urgent purge in this view
	AwaitsAbsent   bool   // a member has reported partition.DataAge.AwaitsAbsentNode
}

// TombstonePurges returns the state of purging tombstones.
func (t *Tracker) TombstonePurges() TombstonePurges {
	p := t.purge.view
	p.ViewCounter = t.purge.counter
	p.RemovableBelow = t.purge.removableBelow
	return p
}

// RequestTombstonePurge requests that the next view purges tombstones, and if urgent, even while nodes are absent. The
// caller then requests a view change.
func (t *Tracker) RequestTombstonePurge(urgent bool) {
	t.purge.wanted = true
	t.purge.urgent = urgent
}

// RecordLostWrites records that the last process may have lost writes of its last view. Call it after Resume.
func (t *Tracker) RecordLostWrites() {
	if t.purge.membersAtCrash == nil {
		t.purge.membersAtCrash = t.lastMembers
	}
}

// awaitsAbsentNode reports whether a purge must wait for an absent node. It must if a lineage.Purge could not tell
// which of that node's records the members have had. There are two such cases. In the first, the node left before
// the writes of a network partition were merged. In the second, this node has lost writes in a crash, and at least
// half of the members at that time are absent and may have those writes.
func (t *Tracker) awaitsAbsentNode(departed []partition.Departure, members []cluster.Member) bool {
	p := &t.purge
	lostWrites := !hasMostOf(members, p.membersAtCrash)
	return !planted.Is(planted.PurgeNotAwaited) && slices.ContainsFunc(departed, func(d partition.Departure) bool {
		unmerged := p.lastSharedViews[d.Node] > t.ages.lastViews[d.Node].MergedUpToView
		mayHoldLostWrites := lostWrites && slices.Contains(p.membersAtCrash, d.Node)
		return t.mayReturn(d, members) && (unmerged || mayHoldLostWrites)
	})
}

// mayReturn reports whether a former member is absent, and would be merged if it returned.
func (t *Tracker) mayReturn(d partition.Departure, members []cluster.Member) bool {
	return !hasNode(members, d.Node) && !t.isTooOldToMerge(d.AbsenceStart)
}

// commitTombstonePurge decides whether the new view purges tombstones.
func (t *Tracker) commitTombstonePurge(c *Commit, shared *partition.Absences) {
	p := &t.purge
	p.leavesNodesOut = slices.ContainsFunc(shared.Departed, func(d partition.Departure) bool { return t.mayReturn(d, c.View.Members) })
	t.adoptPurges(c, shared)
	t.recordSharedView(c)

	// One member's request suffices.
	v := TombstonePurges{MergesAll: c.MergesAll}
	wanted := false
	for _, d := range c.DataAges {
		wanted = wanted || d.WantsTombstonePurge
		v.Urgent = v.Urgent || d.PurgeIsUrgent
		v.AwaitsAbsent = v.AwaitsAbsent || (d.AwaitsAbsentNode && !c.Revived)
	}

	mayLeaveNodesOut := v.Urgent && !v.AwaitsAbsent
	p.due = wanted && c.replicasAreIdentical() && (!p.leavesNodesOut || mayLeaveNodesOut)
	p.view = v

	// A request applies to one view, whether or not it was granted.
	p.wanted = false
	p.urgent = false
}

// replicasAreIdentical reports whether no member has a replica that needs a merge.
func (c *Commit) replicasAreIdentical() bool { return c.MergesAll && !c.Diverged }

// adoptPurges adopts the purges that the members know of. They are needed until no replica can have missed them.
func (t *Tracker) adoptPurges(c *Commit, shared *partition.Absences) {
	p := &t.purge
	var reported []lineage.Purge
	for _, d := range c.DataAges {
		p.counter = max(p.counter, d.TombstonePurgeView)
		p.unlisted = max(p.unlisted, d.LastUnlistedPurge())
		reported = append(reported, d.Purges...)
	}

	// The reports come first, because the plan may have corrected them.
	own := p.known
	p.known = nil
	for _, purge := range append(reported, own...) {
		p.remember(purge)
	}

	// The others may have merged another side while this node was away.
	mergesSides := c.MergedUpToView < c.View.Key.Counter
	returns := slices.ContainsFunc(shared.Departed, func(d partition.Departure) bool { return d.Node == t.self })
	if mergesSides || returns {
		p.removableBelow = 0
	}
	if !mergesSides && !p.leavesNodesOut && c.replicasAreIdentical() {
		p.known = nil
	}
}

// remember adds a purge to p.known.
func (p *tombstonePurgeState) remember(purge lineage.Purge) {
	var forgotten uint64
	p.known, forgotten = p.known.With(purge)
	p.unlisted = max(p.unlisted, forgotten)
}

// recordSharedView updates the state from which awaitsAbsentNode decides.
func (t *Tracker) recordSharedView(c *Commit) {
	p := &t.purge
	if c.Revived || hasMostOf(c.View.Members, p.membersAtCrash) {
		p.membersAtCrash = nil
	}

	// The other members pass on the writes that they have from absent nodes, and may leave before the next purge.
	for _, d := range c.DataAges {
		for id, counter := range d.LastSharedViews {
			p.lastSharedViews[id] = max(p.lastSharedViews[id], counter)
		}
	}
	maps.DeleteFunc(p.lastSharedViews, func(id cluster.NodeID, _ uint64) bool {
		_, isAbsent := t.departedNodes[id]
		return c.Revived || !isAbsent
	})

	// A node that left one side of an unmerged network partition may have the only replicas with that side's writes.
	for id := range t.departedNodes {
		if t.ages.lastViews[id].MergedUpToView > c.MergedUpToView && !c.Revived {
			p.lastSharedViews[id] = max(p.lastSharedViews[id], c.View.Key.Counter)
		}
	}

	// No purge waits for the writes of a removed node.
	isRemoved := func(id cluster.NodeID) bool { return c.Records[id].IsRemoved() }
	maps.DeleteFunc(p.lastSharedViews, func(id cluster.NodeID, _ uint64) bool { return isRemoved(id) })
	p.membersAtCrash = slices.DeleteFunc(slices.Clone(p.membersAtCrash), isRemoved)

	for _, m := range c.View.Members {
		p.lastSharedViews[m.Node] = c.View.Key.Counter
	}
}

// IsTombstonePurgeDue reports whether the caller must call PurgeTombstones once all members have stored the current view.
func (t *Tracker) IsTombstonePurgeDue() bool { return t.purge.due }

// PurgeTombstones allows the removal of the tombstones of all views before the current one, whatever their age. The
// caller must store the result of Encode before it removes any.
func (t *Tracker) PurgeTombstones() {
	p := &t.purge
	p.counter = t.lastView.Counter
	p.removableBelow = t.lastView.Counter
	p.due = false
	if !p.leavesNodesOut {
		return
	}

	purge := lineage.Purge{View: t.lastView, MergedUpTo: map[cluster.NodeID]uint64{}}
	for id, v := range t.ages.lastViews {
		purge.MergedUpTo[id] = v.MergedUpToView
	}
	for _, id := range t.lastMembers {
		purge.MergedUpTo[id] = t.lastView.Counter
	}
	p.known = p.known.NotIncludedIn(&purge)
	p.remember(purge)
}
