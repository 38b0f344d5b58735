package member

import (
	"cmp"
	"fmt"

	"headroom/node/cluster"
	"headroom/node/internal/member/progress"
)

// replicationStatus returns the cluster's progress under v, and the reason why some available partition
// may have fewer complete replicas than v assigns to it. The reason is "" only if every member has
// reported, under v, that it has nothing left to migrate.
func (n *Node) replicationStatus(v *cluster.View) (sum progress.Report, why string) {
	switch {
	case v == nil:
		return sum, "this node is not a member of a cluster"
	case n.frozen.Load():
		return sum, "a view change is in progress; try again in a second"
	}
	sum, silent := n.ClusterProgress(v)
	switch {
	case silent != 0:
		return progress.Report{}, silent.String() + " has not reported its migration progress yet; try again in a second"
	case sum.Migrating:
		why = "the cluster is still copying partitions"
	case sum.Partitions > 0 && sum.FillsDeclined:
		why = "some partitions are under-replicated because nodes have no space for them; start the missing node, or add capacity"
	case sum.Partitions > 0:
		why = "some partitions are under-replicated until the missing node returns or migrate-fill-delay ends"
	}
	return sum, why
}

// whyDegraded returns the reason why a partition is unavailable or under-replicated in v, or "".
func (n *Node) whyDegraded(v *cluster.View) string {
	sum, why := n.replicationStatus(v)
	if sum.Unavailable > 0 {
		return "some partitions are already unavailable"
	}
	return why
}

// WhyNotRedundant returns the reason why the cluster tolerates fewer failures than its members
// allow, or "". Every partition must be available and fully replicated, and this node must vote
// in each roster that lists it. Unlike SafeToStop, it accepts a cluster that tolerates no failure
// by design, such as a single node.
func (n *Node) WhyNotRedundant() string {
	if why := n.whyDegraded(n.view.Load()); why != "" {
		return why
	}
	if n.UnderReplicatedByFailedDevices() {
		return "some partitions are under-replicated because a node has no working device; see headroom-node diagnose"
	}
	for _, s := range n.namespaces {
		if s.votes != nil && s.votes.LostVote() {
			return fmt.Sprintf("this node is on the roster of namespace %s but has no vote; see headroom-node roster", s.cfg.Name)
		}
	}
	return ""
}

// SafeToStop reports whether this node may be stopped, and why. It may if every partition has a
// complete replica elsewhere. The partitions are then under-replicated only until the node returns
// or other nodes have rebuilt the replicas. A node that stores nothing is needed only for its votes.
func (n *Node) SafeToStop() (bool, string) {
	v := n.view.Load()
	if v == nil {
		return true, "this node is not a member of a cluster"
	}
	whySafe := "every partition has a complete replica on another node"
	if n.AllDevicesFailed() && n.numbering.Load() != nil { // numbering is set once a View is committed
		whySafe = NoDeviceReason
	} else if why := cmp.Or(n.whyDegraded(v), n.whySetAsideBlocksStop(), n.whyQuiesceIncomplete(v)); why != "" {
		return false, why
	}
	for _, s := range n.namespaces {
		why := ""
		if s.votes != nil {
			why = s.votes.WhyVoteNeeded()
		}
		c := s.CommittedPlan()
		if why == "" && c.Table.RF() < 2 && s.holdsAnyReplica() {
			why = "namespace " + s.cfg.Name + ": this node holds the only replica of its partitions"
			if len(c.View.Members)-len(c.MembersWithoutDevice) > 1 && !n.quiesced.Load() {
				why += "; run `headroom-node quiesce --wait 5m` to move them to other nodes first"
			}
		}
		switch {
		case why == "":
		case c.BeingRemoved:
			whySafe += "; except in namespace " + s.cfg.Name + ", which is being removed and becomes unavailable"
		default:
			return false, why
		}
	}
	return true, whySafe
}
