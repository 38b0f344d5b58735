package sim

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/roster"
	"headroom/node/internal/protocol/viewplan"
)

// serviceOracle checks that a strong namespace serves whenever a majority and a replica are connected.
//
// It does not know which of the latest Views have served. So it requires service only from nodes that have a majority and a
// replica in each View that may have served since the last one that it has seen serving.
type serviceOracle struct {
	*DataPlane
	opened    cluster.ViewKey                        // the newest View that was seen open
	served    [cluster.Partitions]cluster.ViewKey    // the newest such View in which the partition was available
	redundant cluster.ViewKey                        // the last View whose fills were seen to end
	wipedUpTo map[cluster.NodeID]cluster.Incarnation // the last process of a node whose disk is lost
}

func newServiceOracle(d *DataPlane) *serviceOracle {
	o := &serviceOracle{DataPlane: d, wipedUpTo: map[cluster.NodeID]cluster.Incarnation{}}
	o.observe()
	return o
}

func (o *serviceOracle) recordWipe(n *Node) { o.wipedUpTo[n.ID] = n.Inc }

// recordRedundancy records that all nodes have had their replicas for some seconds.
func (o *serviceOracle) recordRedundancy() {
	o.observe()
	o.redundant = o.opened
}

// observe records the Views that are open.
func (o *serviceOracle) observe() {
	for n := range o.World.liveNodes() {
		ns := n.proc.namespaces[0]
		if plan := ns.CommittedPlan(); ns.QuorumStatus().Open && o.opened.Less(plan.View.Key) {
			o.opened = plan.View.Key
			for pid := range o.served {
				if plan.Plan.Partitions[pid].Available {
					o.served[pid] = o.opened
				}
			}
		}
	}
}

// plansSince returns the plans, in any order, of the Views from k on that had a majority.
func (o *serviceOracle) plansSince(k cluster.ViewKey) (list []*viewplan.Namespace) {
	for key, plans := range o.viewPlans {
		if plan := plans.Namespaces[namespaceName(0)]; !key.Less(k) && plan.RosterDecision.MayServe {
			list = append(list, plan)
		}
	}
	return list
}

// hasDisk reports whether one of the nodes has the disk that m had.
func (o *serviceOracle) hasDisk(nodes []*Node, m cluster.Member) bool {
	return m.Inc > o.wipedUpTo[m.Node] && slices.Contains(nodes, o.World.Node(m.Node))
}

// hasMajority reports whether the nodes are a majority of each roster that may be in force.
func (o *serviceOracle) hasMajority(nodes []*Node) bool {
	present := map[roster.Voter]bool{}
	for _, plan := range o.plansSince(cluster.ViewKey{}) {
		for i, m := range plan.VoterReports {
			present[roster.Voter{Node: m.Node, DataDirID: m.VoterState.DataDirID}] = o.hasDisk(nodes, plan.View.Members[i])
		}
	}

	lacks := func(r *roster.Roster) bool {
		return r.Exists() && !r.HasMajority(func(v roster.Voter) bool { return present[v] })
	}
	return !slices.ContainsFunc(o.plansSince(o.opened), func(plan *viewplan.Namespace) bool {
		d := plan.RosterDecision
		isChangeComplete := plan.View.Key == o.opened && !d.StaysPending
		return lacks(d.EffectiveRoster()) || !isChangeComplete && lacks(&d.Roster)
	})
}

// hasReplica reports whether one of the nodes has every acknowledged write of a partition.
func (o *serviceOracle) hasReplica(nodes []*Node, pid int) bool {
	plans := o.plansSince(o.served[pid])
	return slices.ContainsFunc(nodes, func(n *Node) bool {
		return !slices.ContainsFunc(plans, func(plan *viewplan.Namespace) bool {
			part, i := &plan.Plan.Partitions[pid], plan.View.Index(n.ID)
			isFilled := plan.View.Key == o.redundant || !slices.Contains(part.ReplicasToFill, uint16(i))
			isComplete := i >= 0 && slices.Contains(part.Replicas, uint16(i)) && isFilled && o.hasDisk(nodes, plan.View.Members[i])
			return part.Available && !isComplete
		})
	})
}

// members returns the nodes that match, and that no node knows to be removed.
func (o *serviceOracle) members(matches func(*Node) bool) []*Node {
	return slices.DeleteFunc(slices.Clone(o.World.Nodes), func(n *Node) bool {
		hasRemoved := func(by *Node) bool { return by.proc != nil && by.proc.core.Records()[n.ID].IsRemoved() }
		return !matches(n) || slices.ContainsFunc(o.World.Nodes, hasRemoved)
	})
}

// canLose reports whether the other nodes, once they are all connected, must serve everything without the disk of a node.
func (o *serviceOracle) canLose(lost *Node) bool {
	o.observe()
	isChangingView := func(n *Node) bool { return n.Up && n.Membership.Frozen() } // the next plan is not known yet
	others := o.members(func(n *Node) bool { return n != lost })
	if lost.proc == nil || slices.ContainsFunc(o.World.Nodes, isChangingView) || !o.hasMajority(others) {
		return false
	}

	for pid := range cluster.Partitions {
		if !o.hasReplica(others, pid) {
			return false
		}
	}
	return true
}

// check waits until each side of the network serves all partitions for which it has a majority and a replica.
func (o *serviceOracle) check() {
	_ = o.Await("service by a majority with a replica", 20*time.Second, func() bool { // an error is in World.Err
		o.observe()
		for first := range o.World.liveNodes() {
			side := o.members(func(n *Node) bool { return n.Up && !o.World.Net.IsCut(first.ID, n.ID) })
			isOwed := func(pid int) bool { return !o.isServed(side, pid) && o.hasReplica(side, pid) }
			if len(side) > 0 && side[0] == first && o.hasMajority(side) && slices.ContainsFunc(o.usedPartitions, isOwed) {
				return false
			}
		}
		return true
	})
}

// isServed reports whether a node of a side serves a partition, in a View that has only running nodes of that side.
func (o *serviceOracle) isServed(side []*Node, pid int) bool {
	return slices.ContainsFunc(side, func(n *Node) bool {
		isGone := func(m cluster.Member) bool {
			other := o.World.Node(m.Node)
			return !other.Up || other.Inc != m.Inc || o.World.Net.IsCut(n.ID, other.ID)
		}
		ns := n.proc.namespaces[0]
		return n.Serves() && ns.QuorumStatus().Open && ns.Routes.Serves(pid) && !slices.ContainsFunc(n.View().Members, isGone)
	})
}
