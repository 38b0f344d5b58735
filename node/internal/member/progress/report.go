// Package progress exchanges the members' progress reports.
//
// Every member reports to the others how much it still has to migrate, which namespaces reject
// writes, and which have stored the View. It reports immediately when one of these conditions
// begins or ends, and otherwise every minProgressInterval. It keeps reporting with backoff while nothing
// changes, because a message can be lost with its connection.
//
// Every node thus knows whether all partitions are fully replicated, and whether it is safe to
// stop. A master knows which replica nodes are out of space, and rejects the writes that need them.
//
// Start reading at Report, then Exchange.
package progress

import (
	"headroom/node/cluster"
	"headroom/node/wire"
)

// Report is the state of migration on one member, or on all. Partitions includes waiting
// partitions only if they are under-replicated.
type Report struct {
	wire.Progress
	Migrating     bool // some partitions are migrating or queued
	FillsDelayed  bool // some fills wait for the fill delay
	FillsDeclined bool // some nodes have no space for their replicas
	XDRCaughtUp   bool // no migration runs, and the XDR links are caught up
	HasCorrupt    bool // the member has found corrupt records that are not repaired yet

	Overdue wire.Overdue // the partitions whose writes the member has not flushed in time

	receivedAt   cluster.Instant // when it arrived from another member
	readsOverdue bool            // the member's release accepts wire.ProgressWithOverdue
}

// Done reports whether no migration runs or waits.
func (p *Report) Done() bool { return p.Partitions == 0 && !p.FillsDelayed && !p.FillsDeclined }

func (p *Report) flags() (f uint8) {
	f = wire.FlagReadsOverdue
	if p.FillsDelayed {
		f |= wire.FlagFillsDelayed
	}
	if p.FillsDeclined {
		f |= wire.FlagFillsDeclined
	}
	if p.Partitions > 0 && !p.Migrating {
		f |= wire.FlagOnlyWaiting
	}
	if p.XDRCaughtUp {
		f |= wire.FlagCaughtUp
	}
	if p.HasCorrupt {
		f |= wire.FlagHasCorrupt
	}
	return f
}

func (p *Report) setFlags(f uint8) {
	p.FillsDelayed = f&wire.FlagFillsDelayed != 0
	p.FillsDeclined = f&wire.FlagFillsDeclined != 0
	p.readsOverdue = f&wire.FlagReadsOverdue != 0
	p.XDRCaughtUp = f&wire.FlagCaughtUp != 0
	p.HasCorrupt = f&wire.FlagHasCorrupt != 0
	p.Migrating = p.Partitions > 0 && f&wire.FlagOnlyWaiting == 0
}
