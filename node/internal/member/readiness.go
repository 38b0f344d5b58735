package member

import (
	"slices"
	"sync/atomic"

	"headroom/node/internal/protocol/viewplan"
	"headroom/node/partition"
)

// joinHistory records whether this process has been in a View with other nodes, and whether those nodes were
// already running when it joined them.
type joinHistory struct {
	sharedViewWithPeers  atomic.Bool // a View has had other members
	joinedRunningCluster atomic.Bool // one of those members had been in an earlier View
	isSeparated          atomic.Bool // see IsSeparated
}

// recordView updates the history for a committed View. self is this node's index in the View.
func (h *joinHistory) recordView(plans *viewplan.Cluster, self int) {
	for _, c := range plans.Namespaces {
		if len(plans.Members) > 1 || c.Policy.ReviveRequested {
			h.isSeparated.Store(false)
		}
	}

	if len(plans.Members) == 1 || h.sharedViewWithPeers.Load() {
		return
	}
	for i := range plans.Members {
		if i != self && plans.Members[i].HasCommittedView {
			h.joinedRunningCluster.Store(true)
		}
	}
	h.sharedViewWithPeers.Store(true)
}

// HasMetPeers reports whether this process has been in a View with other members.
func (h *joinHistory) HasMetPeers() bool { return h.sharedViewWithPeers.Load() }

// IsSeparated reports whether this node has been alone since it restarted, and no operator has declared its former members
// lost. Unless it awaits its cluster (WhyAwaitingCluster), it serves from its devices or because of missing-copies: fresh.
func (h *joinHistory) IsSeparated() bool { return h.isSeparated.Load() }

// JoinedRunningNodes reports whether this process joined nodes that were already serving. It is
// false for the first node of a cluster, and for nodes that start together.
func (h *joinHistory) JoinedRunningNodes() bool { return h.joinedRunningCluster.Load() }

// NoRosterReason is the result of WhyNoRecords if all namespaces wait for their first roster.
const NoRosterReason = "no namespace has a roster yet; see headroom-node roster set"

// WhyNoRecords returns the reason why no record can be read through this node, or "". No record can be read if every
// namespace has unavailable partitions, and all available partitions are empty.
func (nt *namespaceTable) WhyNoRecords() string {
	why := NoRosterReason // unless some namespace has a plan, and a roster if it needs one
	for _, ns := range nt.namespaces {
		committed := ns.CommittedPlan()
		if committed == nil || ns.hasNoRoster() {
			continue
		}
		if ns.servesRecords(committed) {
			return ""
		}

		switch {
		case committed.RosterDecision != nil && !committed.RosterDecision.MayServe:
			why = "namespace " + ns.cfg.Name + " is unavailable: " + committed.RosterDecision.ClosedReason
		case slices.ContainsFunc(committed.Plan.Partitions[:], func(p partition.PartitionPlan) bool { return !p.Available }):
			why = "namespace " + ns.cfg.Name + " has no available partition with records; see headroom-node diagnose"
		default:
			return "" // an empty namespace needs its clients, whatever the others wait for
		}
	}
	return why
}

// servesRecords reports whether any available partition of the namespace is known to hold records.
func (ns *Namespace) servesRecords(committed *viewplan.Namespace) bool {
	for pid := range committed.Plan.Partitions {
		if p := &committed.Plan.Partitions[pid]; p.Available && (!p.StartsEmpty || !ns.store.Partition(pid).Empty()) {
			return true
		}
	}
	return false
}
