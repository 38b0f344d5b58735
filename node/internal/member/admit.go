package member

import (
	"headroom/node/internal/member/peers"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/partition"
	"headroom/node/wire"
)

// This file keeps members with unsupported releases or conflicting configurations out of a View: see
// viewplan.Cluster.Unsupported and viewplan.Cluster.Conflict.

// AnnounceRedis sets the Redis fields of this node's partition.Settings. Call it before the node runs.
func (n *Node) AnnounceRedis(namespace, addr string) {
	n.redisNamespace = namespace
	n.redisAddr = addr
}

// settingsForReport returns this node's Settings for its report.
func (n *Node) settingsForReport() *partition.Settings {
	return &partition.Settings{
		Release:           wire.CurrentRelease,
		ClusterNumber:     n.cfg.ClusterNumber,
		Lease:             n.control.heartbeat.LeaseDuration(),
		HasCommittedView:  n.view.Load() != nil,
		Empty:             n.IsEmpty(),
		NamesByNumber:     n.control.knownNamespaces.NamesByNumber,
		RemovedNamespaces: n.control.knownNamespaces.Removed(n.namespaceNames()),
		RedisNamespace:    n.redisNamespace,
		RedisAddr:         n.redisAddr,
	}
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
		if ns.wantsStrong() && plans.Namespaces[ns.cfg.Name].LacksVoterStates {
			ns.votes.ReportVoterState()
			admitted = false
		}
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
