package migrate

import (
	"slices"

	"headroom/node/internal/planted"
)

// HasCompleteReplica reports whether this node is a replica of a partition and has every record that the master
// can serve. During a merge, even a Full replica lacks the records that the master merges. The replica is complete
// once the master has copied those records to it. With strong consistency, the master confirms each read, so Full is enough.
//
// The result becomes true in Commit, or with Effects.FilledPartitions.
func (c *Core) HasCompleteReplica(pid int) bool {
	if c.frozen || c.plan == nil {
		return false
	}

	part := &c.plan.Partitions[pid]
	if planted.Is(planted.IncompleteReplicaServes) {
		return slices.Contains(part.Replicas, c.selfIndex)
	}
	if !part.Available || !c.isFullInView(pid) || !slices.Contains(part.Replicas, c.selfIndex) {
		return false
	}

	// A former acting master is never filled, but has merged all records itself.
	merges := len(part.Duplicates) > 0 || part.MayDiffer
	handedOver := part.Master == c.selfIndex && c.actingMasters[pid] != c.selfIndex
	return c.cfg.Strong || !merges || c.wasFilled[pid] || handedOver
}
