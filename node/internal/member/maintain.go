package member

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/internal/protocol/wallclock"
	"headroom/node/wire"
)

// This file has the periodic tasks of the control plane that involve several parts of the Node.

// maintainView runs the periodic tasks that depend on the current View, and requests a new View if one of them needs it.
func (n *Node) maintainView(now cluster.Instant) {
	if now >= n.control.nextClockCheck {
		n.control.nextClockCheck = now.Add(wallclock.CheckEvery)
		n.Identity.Refresh(now)
		n.storeOrigins()
		n.checkClock(now)
		n.finishCompletedMerges()
		n.storeTimesFile(now)
		n.applyOwnIntent(now)
		n.confirmVotes(&n.progressReporter)
		n.updateRequests(now)
		n.storeRecords()
		n.requestViewForRecords(now)
		n.requestViewForConversion(now)
		for _, ns := range n.namespaces {
			ns.transit.forgetOldDictionaries(now)
		}
	}

	for _, ns := range n.namespaces {
		ns.dropSupersededReplicas(now)
	}

	n.quiesceForDevices(now)
	for _, ns := range n.namespaces {
		ns.requestViewForRepairs(now)
	}

	if n.Identity.SearchNeedsView() {
		n.control.membership.WantView(now)
	}
}

// checkClock compares the node's clock with its peers'. A node whose clock is not accepted loses
// its lease and takes no part in view changes, so it neither serves nor holds current replicas.
func (n *Node) checkClock(now cluster.Instant) {
	before := n.Clock.State()
	state := n.Clock.Check(n.control.heartbeat, n.view.Load() != nil)
	if !state.Verdict.AllowsServing() {
		n.DropLease()
	}
	n.tickAbsences(now)
	report := n.Clock.Publish(now, &state)

	n.control.withdrawn = n.mustWithdraw()
	withdrawn := n.control.withdrawn || n.IsRemoved() || n.RejectionReason() != ""
	if withdrawn {
		report.Status = max(report.Status, wire.ClockWithdrawn)
	}
	n.control.heartbeat.SetClock(now, report)
	n.control.membership.SetWithdrawn(now, withdrawn || !state.Verdict.AllowsServing())
	n.Clock.LogChange(&before, &state)
}

// finishCompletedMerges notifies the absence tracker of three events: the view's migrations have finished, the last
// local replica has been merged, and the last local replica has stopped waiting for absent nodes. It also completes
// a pending purge of tombstones.
func (n *Node) finishCompletedMerges() {
	absences := n.absences
	v := n.view.Load()
	if v == nil || n.frozen.Load() {
		return
	}

	if absences.Merging() {
		if sum, allReported := n.reportedProgress(v); allReported && !sum.Migrating {
			absences.MarkMigrated(v)
			if slices.ContainsFunc(n.namespaces, func(ns *Namespace) bool { return ns.CommittedPlan().Plan.HasOutdated }) {
				n.control.membership.WantView(n.host.Now()) // to refill the outdated replicas, which have been dropped
			}
		}
	}
	n.finishTombstonePurge()

	if absences.Core.IsUnmerged() && !slices.ContainsFunc(n.namespaces, (*Namespace).hasUnmergedReplica) {
		absences.Core.SetMerged()
	}

	counter, awaits := absences.Core.AwaitedView()
	if awaits && !slices.ContainsFunc(n.namespaces, func(ns *Namespace) bool { return ns.hasFullReplicaUpToView(counter) }) {
		absences.Core.StopWaiting() // the replicas were revived or replaced
	}

	// The times file keeps a wait that has ended until the replica state files have caught up.
	if !slices.ContainsFunc(n.namespaces, (*Namespace).hasUnstoredDemotions) {
		absences.Core.ForgetWait()
	}
}

// applyOwnIntent quiesces this node, takes it out of service, or undoes that, as its record says.
func (n *Node) applyOwnIntent(now cluster.Instant) {
	if changed := n.publishOwnIntent(); !changed {
		return
	}

	if n.IsRemoved() {
		n.DropLease()
	}
	n.checkClock(now)
	n.announceQuiesced(now)
	n.control.heartbeat.ContactAll(now) // a node that returns to some members first could displace the others
}

// requestViewForRecords requests a View if the other members lack an intent or a setting that this node has.
func (n *Node) requestViewForRecords(now cluster.Instant) {
	hasNewThreshold := func(ns *Namespace) bool { return ns.Eviction.HasThreshold() != ns.reportedThreshold }
	isOutdated := n.memberRecords.unreported || slices.ContainsFunc(n.namespaces, hasNewThreshold)
	if isOutdated && !n.frozen.Load() && !n.IsRemoved() {
		n.control.membership.WantView(now)
	}
}

// finishTruncations acknowledges the truncations that all members have stored, and fails those
// that are overdue.
func (n *Node) finishTruncations(now cluster.Instant) {
	for _, ns := range n.namespaces {
		if requests := &ns.commands.truncations; requests.Len() > 0 {
			requests.Tick(now, n.allMembersCommitted())
		}
	}
}

// allMembersCommitted reports whether the heartbeats of all other members show this node's View.
func (n *Node) allMembersCommitted() bool {
	v, peers := n.view.Load(), n.control.heartbeat.Peers()
	return v != nil && !slices.ContainsFunc(v.Members, func(m cluster.Member) bool {
		committed := func(p heartbeat.Peer) bool { return p.Member.Node == m.Node && p.View == v.Key }
		return m.Node != n.id && !slices.ContainsFunc(peers, committed)
	})
}
