package migrate

import (
	"slices"

	"headroom/node/internal/planted"
	"headroom/node/lineage"
)

// HasCompleteReplica reports whether this node is a replica of an AP partition and has every record that the master
// can serve. During a merge, even a Full replica lacks the records that the master merges. The replica is complete
// once the master has copied those records to it.
//
// The result becomes true in Commit, or with Effects.FilledPartitions.
func (c *Core) HasCompleteReplica(pid int) bool {
	if c.frozen || c.cfg.Strong || c.plan == nil {
		return false
	}
	part, k := &c.plan.Partitions[pid], c.replicaStates.Replicas[pid]
	if planted.Is(planted.IncompleteReplicaServes) {
		return slices.Contains(part.Replicas, c.selfIndex)
	}
	if !part.Available || k.State != lineage.Full || k.Key != c.view.Key || !slices.Contains(part.Replicas, c.selfIndex) {
		return false
	}
	merges := len(part.Duplicates) > 0 || part.MayDiffer
	handedOver := part.Master == c.selfIndex && c.actingMasters[pid] != c.selfIndex
	return !merges || c.wasFilled[pid] || handedOver
}
