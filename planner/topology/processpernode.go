package topology

import (
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// ProcessPerNode has the common methods of the topologies in which every node runs one multi-threaded process
// that serves clients, and no data moves after a failure.
type ProcessPerNode struct{}

// CheckPlanned accepts every cluster.
func (ProcessPerNode) CheckPlanned(*planfile.Candidate) error { return nil }

// ReplicationGroup returns the whole cluster.
func (ProcessPerNode) ReplicationGroup(nodes, copies int) TestCluster {
	return TestCluster{Nodes: nodes, Copies: copies}
}

// MemoryCluster returns a single node. A node of a larger cluster would still hold uncollected garbage from forming the
// cluster.
func (ProcessPerNode) MemoryCluster(*planfile.Candidate) TestCluster {
	return TestCluster{Nodes: 1, Copies: 1}
}

// FailoverCluster returns three nodes, so that a majority remains, or one node per replica if that is more. It returns
// no more nodes than planned. An ordinary node stands in for a witness.
func (ProcessPerNode) FailoverCluster(planned *planfile.Candidate) TestCluster {
	return TestCluster{Nodes: min(planned.Nodes+planned.Witnesses, max(planned.Copies, 3)), Copies: planned.Copies}
}

// FailureCluster scales the planned cluster down to the budget.
func (ProcessPerNode) FailureCluster(planned *planfile.Candidate, b TestClusterLimits) TestCluster {
	return b.ScaleDown(planned)
}

// NodeToKill selects the nodes in ascending order, starting with the first.
func (ProcessPerNode) NodeToKill(_ TestCluster, rank int) int { return rank + 1 }

// PlacementRisk returns "", because the placement follows the same rule at any size.
func (ProcessPerNode) PlacementRisk(*planfile.Candidate, Loss) string { return "" }

// ExpectedRecovery returns the expectation that the remaining nodes serve requests.
func (ProcessPerNode) ExpectedRecovery() ExpectedRecovery {
	return ExpectedRecovery{Outcome: "the cluster served requests", WhyNoRebuild: "no data moves after a failure"}
}

// ProcessCores returns all cores of the node.
func (ProcessPerNode) ProcessCores(nodeCores float64) float64 { return nodeCores }

// PrimaryLoad returns the load of the busiest node.
func (ProcessPerNode) PrimaryLoad(_ *planfile.Candidate, rate, nodeShare float64) float64 {
	return rate * nodeShare
}

// PrimaryUtilization returns the mean, because every node is a primary.
func (ProcessPerNode) PrimaryUtilization(mean, _ float64) float64 { return mean }

// CompleteLayout returns l, because placement does not depend on the machine.
func (ProcessPerNode) CompleteLayout(l Layout, _ *requirements.Requirements, _ Machine) Layout {
	return l
}

// SimplerLayouts returns nil, because each node runs one process.
func (ProcessPerNode) SimplerLayouts(*Shape) []Layout { return nil }

// Failover returns the model's failover time.
func (ProcessPerNode) Failover(_ *requirements.Requirements, m *model.Model) model.Estimate {
	return m.Failover
}

// ScalingObstacles returns nil.
func (ProcessPerNode) ScalingObstacles(*requirements.Requirements) []string { return nil }
