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
	IsQueueing    bool // clients wait in a queue of the member, so migrations must yield

	Overdue wire.Overdue // the partitions whose writes the member has not flushed in time

	receivedAt cluster.Instant // when it arrived from another member
}

// Done reports whether no migration runs or waits.
func (r *Report) Done() bool { return r.Partitions == 0 && !r.FillsDelayed && !r.FillsDeclined }

func (r *Report) flags() (f uint8) {
	if r.FillsDelayed {
		f |= wire.FlagFillsDelayed
	}
	if r.FillsDeclined {
		f |= wire.FlagFillsDeclined
	}
	if r.Partitions > 0 && !r.Migrating {
		f |= wire.FlagOnlyWaiting
	}
	if r.XDRCaughtUp {
		f |= wire.FlagCaughtUp
	}
	if r.HasCorrupt {
		f |= wire.FlagHasCorrupt
	}
	if r.IsQueueing {
		f |= wire.FlagClientsWait
	}
	return f
}

func (r *Report) setFlags(f uint8) {
	r.FillsDelayed = f&wire.FlagFillsDelayed != 0
	r.FillsDeclined = f&wire.FlagFillsDeclined != 0
	r.XDRCaughtUp = f&wire.FlagCaughtUp != 0
	r.HasCorrupt = f&wire.FlagHasCorrupt != 0
	r.IsQueueing = f&wire.FlagClientsWait != 0
	r.Migrating = r.Partitions > 0 && f&wire.FlagOnlyWaiting == 0
}
