package migrate

import (
	"errors"
	"slices"

	"headroom/node/internal/planted"
	"headroom/node/lineage"
	"headroom/node/sizing"
	"headroom/node/wire"
)

// A fill must not push its receiver into stop-writes. A receiver without free space declines the
// replica: it drops the incomplete replica, leaves the write set and notifies the acting master,
// whose job then waits (wait.go). Pausing the fill would not be enough, because an incomplete
// replica also grows with every replicated write.
//
// A node without a working device declines all replicas at the commit. Any other node may need 100 ms after a view
// change to decline a replica. On a very small node, writes can stop for that time.
//
// While a cache waits for an absent node, the limit for the replicas that replace that node's is at most 95 % of
// evict-used.
//
// The limits are fractions of the usage at which writes stop.
const (
	// StandInUsageLimit is the usage up to which a node accepts replicas that replace those of an absent node. The
	// rest of the space is left to clients.
	StandInUsageLimit = sizing.StandInUsageLimit
	// regularFillLimit is the usage up to which a node accepts all other replicas. It is higher than StandInUsageLimit, so
	// that a node of a nearly full cluster gets its own share back after a restart.
	regularFillLimit = 0.97
	// fillStartMargin is the free space below the limit that a fill needs to begin. With less, the replica
	// would probably be dropped again.
	fillStartMargin = 0.02
	// fillRetryMargin is how far usage must fall below the limit before a declined replica is
	// requested again.
	fillRetryMargin = 0.05
	// RefillUsageLimit is the usage below which every declined replica is requested again.
	RefillUsageLimit = StandInUsageLimit - fillRetryMargin
)

// fillState is the state of an incomplete replica on its receiver, in the current View.
type fillState uint8

const (
	fillMerged   fillState = iota // the acting master has every record of the replica
	fillUnmerged                  // the replica may hold records that the acting master lacks
	fillDeclined                  // the replica was dropped for lack of space or of a working device
)

// resetFillState records at the commit whether the local replica has yet to be merged, or is declined.
func (c *Core) resetFillState(pid int) {
	part := &c.plan.Partitions[pid]
	c.fillStates[pid] = fillMerged
	if hasDiverged(part, c.selfIndex) {
		c.fillStates[pid] = fillUnmerged
	}

	// A master never declines; see SetWithoutDevice.
	canStore := !c.withoutDevice && !c.IsOffline(pid)
	if canStore || part.Master == c.selfIndex || !slices.Contains(part.WriteSet, c.selfIndex) {
		return
	}

	c.fillStates[pid] = fillDeclined
	c.setReplicaState(pid, lineage.Replica{})
	if part.StartsEmpty { // the master has no job that would count the partition
		c.progress.NoSpace++
		c.progress.UnderReplicated++
	}
}

// HasDeclined reports whether this node has declined its replica of a partition in the current View.
func (c *Core) HasDeclined(pid int) bool { return c.fillStates[pid] == fillDeclined }

// markMerged records that the acting master has all records of this node's replica.
func (c *Core) markMerged(pid int) {
	if c.fillStates[pid] == fillUnmerged {
		c.fillStates[pid] = fillMerged
	}
}

// exceedsSpaceLimit reports whether extra more bytes in a partition would bring this node within
// margin of the limit for that replica.
func (c *Core) exceedsSpaceLimit(pid, extra int, margin float64) bool {
	if c.cfg.Fullness == nil || planted.Is(planted.FillIgnoresSpace) {
		return false
	}

	usage := c.cfg.Fullness(pid, extra) + margin
	if usage > regularFillLimit {
		return true
	}

	limit := StandInUsageLimit
	if c.cfg.StandInLimit != nil {
		limit = c.cfg.StandInLimit()
	}
	return usage > limit && c.isStandIn(pid, c.selfIndex)
}

// lacksSpace reports whether this node's replica is incomplete and has no space to grow.
func (c *Core) lacksSpace(pid, extra int, margin float64) bool {
	replica := c.replicaStates.Replicas[pid]
	return replica.State == lineage.Subset && replica.Key == c.view.Key && c.exceedsSpaceLimit(pid, extra, margin)
}

// admitFill reports whether to process a migration message from the acting master. If this node lacks space for the
// incoming replica, it tries to decline the replica.
func (c *Core) admitFill(m *wire.Migrate) bool {
	pid := int(m.Partition)
	switch {
	case c.fillStates[pid] == fillDeclined:
		c.sendFillDeclined(pid)
		return false
	case m.Step == wire.StepHashesRequest:
		if c.lacksSpace(pid, 0, fillStartMargin) && c.store.Partition(pid).Records == 0 {
			return !c.declineReplica(pid)
		}
	case m.Step == wire.StepRecords:
		c.markMerged(pid) // a fill starts only after all merges
		if c.lacksSpace(pid, encodedSize(m.Records), 0) {
			c.declineReplica(pid) // if the replica cannot be dropped yet, the master resends the message
			return false
		}
	}
	return true
}

func encodedSize(records []wire.MigrateRecord) (size int) {
	for i := range records {
		size += recordOverheadBytes + len(records[i].Body)
	}
	return size
}

// handleStoreError declines an incomplete replica whose records the store rejects permanently. That can
// happen below the limits if the system has no memory.
func (c *Core) handleStoreError(pid int, err error) {
	var transient interface{ Retryable() bool }
	if c.cfg.Fullness != nil && !errors.As(err, &transient) && c.replicaStates.Replicas[pid].State == lineage.Subset {
		c.declineReplica(pid)
	}
}

// CheckSpace declines this node's incomplete replica of a partition if it is over its limit.
// Call it after a replicated write when usage is above Config.StandInLimit.
func (c *Core) CheckSpace(pid int) {
	if c.isRunning() && c.plan.Partitions[pid].Available && c.lacksSpace(pid, 0, 0) {
		c.declineReplica(pid)
	}
}

// declineReplica drops an incomplete replica and reports whether it did. It keeps a replica that may hold
// the only version of a record, and one that the devices may still record as Full.
func (c *Core) declineReplica(pid int) bool {
	if c.fillStates[pid] != fillMerged && !planted.Is(planted.DeclinedBeforeMerged) {
		return false
	}

	// While the devices may record the replica as Full, a crash after the drop would restore a Full replica without
	// records.
	if !c.demotedReplicas[pid].key.IsZero() {
		return false
	}
	if c.HasUnstoredDemotions() {
		c.effects.Persist = true
		return false
	}

	c.fillStates[pid] = fillDeclined
	c.progress.Declined++
	c.dropReplica(pid)
	c.sendFillDeclined(pid)
	return true
}

// sendFillDeclined notifies the acting master. The notice is a StepAck for StepRecords, which is unambiguous because
// stored records are acknowledged with StepRecordsAck.
func (c *Core) sendFillDeclined(pid int) {
	c.send(c.plan.Partitions[pid].Master, uint16(pid), &wire.Migrate{Step: wire.StepAck, AckedStep: wire.StepRecords})
}

// HasSpaceForDeclined reports whether this node has space again for a replica that it declined, and returns the usage
// of that replica's storage (see Config.Fullness). Only a new View restarts the fill.
func (c *Core) HasSpaceForDeclined() (fullness float64, ok bool) {
	if c.progress.Declined == 0 || c.frozen {
		return 0, false
	}
	for pid, state := range &c.fillStates {
		if state == fillDeclined && !c.exceedsSpaceLimit(pid, 0, fillRetryMargin) {
			return c.cfg.Fullness(pid, 0), true
		}
	}
	return 0, false
}
