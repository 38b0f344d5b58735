package topology

import (
	"math"

	"headroom/planner/planfile"
)

// Replicated implements the rules that hold wherever data survives a failure through its replicas.
// Topologies embed it.
type Replicated struct{}

// MaxCopies sets no limit.
func (Replicated) MaxCopies() int { return math.MaxInt }

// Reject requires that a replica and a rack remain after every failure.
func (Replicated) Reject(l Layout) planfile.Rule {
	switch {
	case l.Copies <= l.FailNodes:
		return planfile.RuleNodeReplicas
	case l.FailRacks > 0 && l.Racks <= l.FailRacks:
		return planfile.RuleRacks
	case l.FailRacks > 0 && l.Copies <= l.FailRacks:
		return planfile.RuleRackReplicas
	}
	return ""
}

// Servers returns the number of replicas that are on different nodes.
func (Replicated) Servers(l *Layout) int { return min(l.Copies, l.Nodes) }

// Wording returns the phrases about replicas.
func (Replicated) Wording() Wording {
	return Wording{
		Replication: "replicates asynchronously",
		Tolerated:   "every record keeps a replica, and the remaining servers carry the load",
		Unreplicated: "There is only one replica. When a server fails, its records are unavailable until it returns, " +
			"and records in memory are lost.",
	}
}
