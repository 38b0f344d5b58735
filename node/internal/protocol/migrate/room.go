package migrate

import (
	"errors"
	"slices"

	"headroom/node/internal/planted"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/wire"
)

// A fill must not push its receiver into stop-writes. A receiver without free space
// declines the copy: it drops the incomplete copy, leaves the write set and notifies the
// working master, whose job then waits (wait.go). Pausing the fill would not be enough,
// because an incomplete copy also grows with every replicated write.
//
// The limits are fractions of the usage at which writes stop.
const (
	// StandInLimit applies to copies that replace those of an absent node. The rest of
	// the space is left to clients.
	StandInLimit = 0.90
	// ownLimit applies to all other copies. It is higher, so that a node of a nearly full
	// cluster gets its own share back after a restart.
	ownLimit = 0.97
	// No fill begins within startMargin of its limit, as it would probably be dropped again.
	startMargin = 0.02
	// retryMargin is how far usage must fall below the limit before a declined copy is
	// requested again.
	retryMargin = 0.05
	// RefillBelow is the usage below which every declined copy is requested again.
	RefillBelow = StandInLimit - retryMargin
)

// intake is the state of an incomplete copy on its receiver, in the current View.
type intake uint8

const (
	redundant  intake = iota // the working master has every record of the copy
	unabsorbed               // the copy may hold records that the working master lacks
	declined                 // the copy was dropped for lack of space
)

// resetIntake sets the intake of a copy at the commit.
func (c *Core) resetIntake(pid int) {
	part := &c.plan.Parts[pid]
	c.intake[pid] = redundant
	if slices.Contains(part.Duplicates, c.self) || slices.Contains(part.Represented, c.self) {
		c.intake[pid] = unabsorbed
	}
}

// noteAbsorbed records that the working master has all records of this node's copy.
func (c *Core) noteAbsorbed(pid int) {
	if c.intake[pid] == unabsorbed {
		c.intake[pid] = redundant
	}
}

// exceeds reports whether extra more bytes in a partition would bring this node within
// margin of the limit for that copy.
func (c *Core) exceeds(pid, extra int, margin float64) bool {
	if c.cfg.Fullness == nil || planted.Is(planted.FillIgnoresSpace) {
		return false
	}
	f := c.cfg.Fullness(pid, extra) + margin
	return f > ownLimit || f > StandInLimit && c.isStandIn(pid, c.self)
}

// lacksRoom reports whether this node's copy is incomplete and has no space to grow.
func (c *Core) lacksRoom(pid, extra int, margin float64) bool {
	k := c.report.Copies[pid]
	return k.State == lineage.Subset && k.Key == c.view.Key && c.exceeds(pid, extra, margin)
}

// admitFill checks a message of the working master against the free space. It returns
// false if the message must not be handled.
func (c *Core) admitFill(m *wire.Migrate) bool {
	pid := int(m.Partition)
	switch {
	case c.intake[pid] == declined:
		c.sendDeclined(pid)
		return false
	case m.Step == wire.StepSummaryAsk:
		if c.lacksRoom(pid, 0, startMargin) && c.store.Partition(pid).Records == 0 {
			return !c.decline(pid)
		}
	case m.Step == wire.StepRecords:
		c.noteAbsorbed(pid) // fills follow absorbing
		if c.lacksRoom(pid, sizeOf(m.Records), 0) {
			c.decline(pid) // if that must wait, the master repeats the message
			return false
		}
	}
	return true
}

func sizeOf(records []wire.MigrateRecord) (size int) {
	for i := range records {
		size += recordOverhead + len(records[i].Body)
	}
	return size
}

// storeFailed declines an incomplete copy whose records the store rejects for good. That
// happens below the limits if memory is fragmented.
func (c *Core) storeFailed(pid int, err error) {
	var passing interface{ Retryable() bool }
	if c.cfg.Fullness != nil && !errors.As(err, &passing) && c.report.Copies[pid].State == lineage.Subset {
		c.decline(pid)
	}
}

// CheckRoom declines this node's incomplete copy of a partition if it is over its limit.
// Call it after a replicated write when usage is above StandInLimit.
func (c *Core) CheckRoom(pid int) {
	if c.view != nil && !c.frozen && c.self != partition.Nobody && c.plan.Parts[pid].Available && c.lacksRoom(pid, 0, 0) {
		c.decline(pid)
	}
}

// decline drops an incomplete copy and reports whether it did. It keeps a copy that may
// hold the only version of a record. It also waits while the stored state may still be Full.
func (c *Core) decline(pid int) bool {
	if c.intake[pid] != redundant && !planted.Is(planted.DeclinedBeforeAbsorbed) {
		return false
	}
	if !c.demoted[pid].key.IsZero() {
		return false
	}
	if c.cfg.Keeps && c.kept < max(c.committed, c.released) {
		c.out.Keep = true
		return false
	}
	c.intake[pid] = declined
	c.progress.Declined++
	c.drop(pid)
	c.sendDeclined(pid)
	return true
}

// sendDeclined notifies the working master. A master of an earlier release ignores the
// message and repeats its request until the View changes.
func (c *Core) sendDeclined(pid int) {
	c.send(c.plan.Parts[pid].Master, uint16(pid), &wire.Migrate{Step: wire.StepDone, Answers: wire.StepRecords})
}

// Reclaimable reports whether this node has space again for a copy that it declined, and
// the usage that applies to that copy. Only a new View starts the fill again.
func (c *Core) Reclaimable() (fullness float64, ok bool) {
	if c.progress.Declined == 0 || c.frozen {
		return 0, false
	}
	for pid, state := range &c.intake {
		if state == declined && !c.exceeds(pid, 0, retryMargin) {
			return c.cfg.Fullness(pid, 0), true
		}
	}
	return 0, false
}
