package sharded

import (
	"errors"
	"fmt"

	"headroom/planner/planfile"
	"headroom/planner/topology"
)

// CheckPlanned rejects a cluster without a valid number of shards.
func (Topology) CheckPlanned(planned *planfile.Candidate) error {
	if s := planned.Sharding; s == nil || s.Shards < 1 || s.Shards > MaxProcesses {
		return errors.New("the plan file has no valid number of shards: run plan again")
	}
	return nil
}

// ReplicationGroup returns one shard, with a node for each replica.
func (Topology) ReplicationGroup(_, copies int) topology.TestCluster {
	return topology.TestCluster{Nodes: copies, Copies: copies, Shards: 1}
}

// MemoryCluster returns two shards if the plan has several, because a key takes more memory in
// cluster mode.
func (Topology) MemoryCluster(planned *planfile.Candidate) topology.TestCluster {
	shards := min(planned.Sharding.Shards, 2)
	return topology.TestCluster{Nodes: shards, Copies: 1, Shards: shards}
}

// FailoverCluster returns a single shard if the plan has a single shard, because Sentinel then promotes the replica.
// Otherwise each node runs one primary.
func (t Topology) FailoverCluster(planned *planfile.Candidate) topology.TestCluster {
	if planned.Sharding.Shards == 1 {
		return t.ReplicationGroup(planned.Nodes, planned.Copies)
	}
	nodes := min(planned.Nodes, max(planned.Copies, MinClusterShards))
	return topology.TestCluster{Nodes: nodes, Copies: planned.Copies, Shards: nodes}
}

// FailureCluster leaves out the planned nodes that run no process. The test cluster keeps the planned number of shards.
// If it has fewer nodes than planned or too many processes, it is limited to one shard per node, or to MinClusterShards
// if that is more.
func (Topology) FailureCluster(planned *planfile.Candidate, b topology.TestClusterLimits) topology.TestCluster {
	c := b.ScaleDown(planned)
	c.Shards, c.Racks = planned.Sharding.Shards, min(c.Racks, c.Nodes)
	processes := c.Shards * c.Copies
	if processes < min(planned.Nodes, b.MaxNodes) {
		c.Nodes, c.Racks = processes, min(planned.Racks, processes)
	}
	if c.Nodes < planned.Nodes || processes > b.MaxProcesses {
		c.Shards = min(c.Shards, max(c.Nodes, MinClusterShards))
	}
	c.Placement = PlaceShards(c.Nodes, c.Racks, c.Shards, c.Copies).Shards
	return c
}

// NodeToKill selects the nodes in ascending order, because the first nodes have the most primaries.
func (Topology) NodeToKill(_ topology.TestCluster, rank int) int { return rank + 1 }

// PlacementRisk checks the planned placement against every choice of failed nodes or racks.
func (Topology) PlacementRisk(planned *planfile.Candidate, l topology.Loss) string {
	lost := Failure{Count: l.Nodes}
	if l.Racks > 0 {
		lost = Failure{Count: l.Racks, Zones: true}
	}
	shards := planned.Sharding.Shards
	if PlaceShards(planned.Nodes, planned.Racks, shards, planned.Copies).AfterFailure(lost).Survives() {
		return ""
	}
	return fmt.Sprintf("with %d shards, the loss of %s can leave a shard without a replica or the primaries without a majority",
		shards, l.Text)
}

// ExpectedRecovery requires a failover, but no rebuild.
func (Topology) ExpectedRecovery() topology.ExpectedRecovery {
	return topology.ExpectedRecovery{
		Outcome:      "replicas were promoted and served requests",
		WhyNoRebuild: "a lost replica is restored only when its server is replaced, and the time of that synchronization is not measured",
	}
}

// ProcessCores returns 1, because one thread executes the commands of a shard.
func (Topology) ProcessCores(float64) float64 { return 1 }

// PrimaryLoad divides the rate evenly among the shards, whichever nodes they run on.
func (Topology) PrimaryLoad(planned *planfile.Candidate, rate, _ float64) float64 {
	return rate / float64(planned.Sharding.Shards)
}

// PrimaryUtilization assumes that the busiest process is a primary, because replicas serve no clients.
func (Topology) PrimaryUtilization(_, busiestCores float64) float64 { return busiestCores }
