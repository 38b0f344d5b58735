package member

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/progress"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// This file tells the transaction cores which replicas are overdue with their flushes; see flush.go in package txn.

const (
	// MaxUnflushedAge limits how many seconds of a partition's acknowledged writes may be unflushed on all replicas.
	// A write waits up to a second for its flush to begin, which leaves another second for the device.
	MaxUnflushedAge = 2 * time.Second
	// announceOverdueAge is the age of an unflushed write at which a replica notifies the masters. The margin gives
	// the notice time to arrive.
	announceOverdueAge = MaxUnflushedAge - 500*time.Millisecond
)

// flushAdapter implements txn.Flushes.
type flushAdapter struct{ *Namespace }

// flushes returns the value for txn.Config.Flushes. With CommitToDevice, every write waits for its flush anyway.
func (ns *Namespace) flushes() txn.Flushes {
	if !ns.store.OnDevices() || ns.cfg.CommitToDevice {
		return nil
	}
	ns.devices.overduePeers.Store(new(map[cluster.NodeID]wire.OverdueBitmap))
	return flushAdapter{ns}
}

func (a flushAdapter) IsOverdue(now cluster.Instant, pid int) bool {
	return a.store.UnflushedSince(pid).Add(MaxUnflushedAge) < now
}

func (a flushAdapter) IsOverdueOn(n cluster.NodeID, pid int) bool {
	return (*a.devices.overduePeers.Load())[n].Has(pid)
}

func (a flushAdapter) IsFull(pid int) bool { return a.store.Fullness(pid, 0) >= 1 }

// overdueReplicas returns the value for progress.Report.Overdue.
func (pr *progressReporter) overdueReplicas(now cluster.Instant) (o wire.Overdue) {
	for _, ns := range pr.namespaces {
		o = o.With(ns.id, ns.store.PartitionsUnflushedBefore(now.Add(-announceOverdueAge)))
	}
	return o
}

// setOverduePeers publishes the overdue replicas that the other members have reported.
func (ns *Namespace) setOverduePeers(reports map[cluster.NodeID]progress.Report) {
	peers := map[cluster.NodeID]wire.OverdueBitmap{}
	for m, p := range reports {
		if id, ok := ns.idOnPeer(m); ok {
			peers[m] = p.Overdue.Of(id)
		}
	}
	ns.devices.overduePeers.Store(&peers)
}
