package member

import (
	"slices"

	"headroom/node/internal/member/peers"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/partition"
	"headroom/node/wire"
)

// This file keeps members with unsupported releases or conflicting configurations out of a View: see
// viewplan.Cluster.Unsupported and viewplan.Cluster.Conflict.

// settingsForReport returns this node's Settings for its report.
func (n *Node) settingsForReport() *partition.Settings {
	return &partition.Settings{
		ClusterNumber:     n.cfg.ClusterNumber,
		Lease:             n.control.heartbeat.LeaseDuration(),
		HasCommittedView:  n.view.Load() != nil,
		Empty:             n.holdsNoData(),
		NamesByNumber:     n.control.knownNamespaces.NamesByNumber,
		RemovedNamespaces: n.control.knownNamespaces.Removed(n.namespaceNames()),
		RedisNamespace:    n.redisNamespace,
		RedisAddr:         n.redisAddr,
	}
}

// holdsNoData reports whether this node holds neither records nor tombstones.
func (n *Node) holdsNoData() bool {
	return !slices.ContainsFunc(n.namespaces, func(ns *Namespace) bool {
		st := ns.store.Stats()
		return st.Records+st.Tombstones > 0 || ns.MigrationProgress().Offline > 0
	})
}

// admitView reports whether this node may install a View. It is membership.Config.AdmitView.
func (n *Node) admitView(c *wire.Commit) bool {
	if len(n.namespaces) == 0 || n.control.saidGoodbye {
		return !n.control.saidGoodbye
	}
	plans := n.planForCommit(c)
	self := c.View.Index(n.id)
	if len(plans.Unsupported) > 0 {
		n.rejectUnsupported(plans, self)
		return false
	}

	// Any conflict blocks the View. If this node has to yield, it exits. If neither node yields, this node excludes
	// the other. If the other node yields, this node only records the reason.
	admitted := true
	for other, member := range c.View.Members {
		why := plans.Conflict(self, other)
		switch {
		case why == "":
			continue
		case plans.YieldsTo(self, other):
			n.refuseToJoin(why)
			return false
		case !plans.YieldsTo(other, self):
			n.Peers.Exclude(n.control.heartbeat, n.host.Now(), peers.Exclusion{Member: member, Why: why})
		default:
			n.Rejections.Add(n.host.Now(), member.Node, why)
		}
		admitted = false
	}

	for _, ns := range n.namespaces {
		admitted = ns.checkSuccessorsHaveNamespace(plans) && admitted
	}
	return admitted && !plans.HasForeignMembers()
}

// rejectUnsupported separates this node from the members whose releases it does not support. Those members know nothing
// of that, so if they are the cluster, this node must not serve beside them.
func (n *Node) rejectUnsupported(plans *viewplan.Cluster, self int) {
	yields := plans.YieldsToUnsupported(self)
	for _, i := range plans.Unsupported {
		why := plans.WhyUnsupported(i)

		// An exit would lose the records that this node may have accepted during a network partition.
		if yields && !plans.Members[self].ServesRecords() {
			n.refuseToJoin(why)
			return
		}
		n.Peers.Exclude(n.control.heartbeat, n.host.Now(), peers.Exclusion{Member: plans.View.Members[i], Why: why, Yields: yields})
	}
	n.control.nextClockCheck = n.host.Now() // checkClock withdraws a node that yields
}

// CannotJoinPrefix is the prefix of Node.FatalProblem if the node's configuration conflicts with the cluster's.
const CannotJoinPrefix = "cannot join the cluster: "

// refuseToJoin records why this node cannot join the cluster, announces its departure, and stops the process.
func (n *Node) refuseToJoin(why string) {
	text := CannotJoinPrefix + why
	if !n.fatalProblem.CompareAndSwap(nil, &text) {
		return
	}
	n.log.Error("cannot join the cluster", "why", why)
	n.SendGoodbye(n.host.Now())
	n.host.Stop(text)
}
