package partitioned

import "headroom/planner/topology"

// NodeToKill selects nodes in descending order, starting with the highest-numbered node, whose vote breaks ties.
func (Topology) NodeToKill(c topology.TestCluster, rank int) int { return c.Nodes - rank }

// ExpectedRecovery requires the remaining nodes to restore the lost replicas.
func (Topology) ExpectedRecovery() topology.ExpectedRecovery {
	return topology.ExpectedRecovery{Rebuilds: true, Outcome: "the cluster served requests and restored redundancy"}
}
