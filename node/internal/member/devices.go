package member

import (
	"cmp"
	"slices"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/storage"
	"headroom/node/wire"
)

// This file handles devices that fail or resume. Their replicas go offline or return with the next view change; see
// offline.go in package migrate.

const (
	// DeviceAdvice tells the operator what to do about a failed device.
	DeviceAdvice = "a stalled device resumes by itself; otherwise repair or replace it, and restart the node"
	// NoDeviceReason is the reason why a node stores nothing; see AllDevicesFailed.
	NoDeviceReason = "this node has no working device and serves no replicas: " + DeviceAdvice

	// A superseded offline replica is kept for MaxAbsence divided by keepOfflineDivisor (10 minutes by default). The
	// node is not absent in that time, so it must be well below the hour by which tombstones outlast MaxAbsence.
	keepOfflineDivisor = 144
)

// deviceState tracks the failures of a namespace's devices.
type deviceState struct {
	changed     atomic.Bool   // a device has failed or resumed since this node's last report
	allFailed   atomic.Bool   // no device works
	detachments atomic.Uint64 // counts the calls of Store.DetachFailedDevices

	// readTimer times one read after the other, without its wait in the queue: a device that is overloaded is not slow.
	readTimer    diskTimer
	overduePeers atomic.Pointer[map[cluster.NodeID]wire.OverdueBitmap] // see flushes.go

	// Only the control plane uses these fields.
	reportedWithout bool // no device worked at the last report
	mayHaveOffline  bool // saves taking the migration lock to look for offline replicas
}

// DevicesChanged reports that a device has failed or resumed. Writes that were waiting to become durable are in doubt.
// Calls must not overlap.
func (ns *Namespace) DevicesChanged() {
	ns.DurabilityGate.Fail()

	allFailed := ns.store.NumHealthyDevices() == 0
	if !ns.devices.allFailed.Swap(allFailed) && allFailed {
		ns.n.log.Error("all devices have failed, so this node serves no replicas of the namespace", "namespace", ns.cfg.Name)
	}

	ns.devices.changed.Store(true)
	ns.n.wakeControlPlane()
}

// WantsRepair reports whether a device has failed or resumed since this node's last report.
func (ns *Namespace) WantsRepair() bool { return ns.devices.changed.Load() }

// IsWithoutDevice reports whether all devices of the namespace have failed.
func (ns *Namespace) IsWithoutDevice() bool { return ns.devices.allFailed.Load() }

// applyDeviceChangesLocked takes the replicas of failed devices offline and restores those of resumed devices, for the
// report that is about to be made. The caller holds the migration lock, and has frozen the shards.
func (ns *Namespace) applyDeviceChangesLocked() {
	if !ns.devices.changed.Swap(false) {
		return
	}

	// The gate ignores a detached device, so it must not hold the response to any write to that device.
	ns.DurabilityGate.Fail()
	ns.devices.detachments.Add(1)
	ns.store.DetachFailedDevices()
	ns.devices.mayHaveOffline = true

	core := ns.migration.core
	keepUntil := ns.n.host.Now().Add(ns.n.cfg.MaxAbsence / keepOfflineDivisor)
	anyOnline := false
	for pid := range cluster.Partitions {
		if access := ns.store.Access(pid); access == storage.Online {
			core.BringOnline(pid, ns.n.cfg.Inc)
		} else {
			core.TakeOffline(pid, migrate.OfflineReplica{Stalled: access == storage.Stalled, KeepUntil: keepUntil})
			ns.dropPartitionRecords(pid) // moves a partition without a replica to a working device
		}
		anyOnline = anyOnline || ns.store.Access(pid) == storage.Online
	}

	ns.devices.reportedWithout = !anyOnline && ns.store.NumHealthyDevices() == 0 && !planted.Is(planted.FailedDeviceIgnored)
	core.SetWithoutDevice(ns.devices.reportedWithout)
}

// stalledReplicas returns the value for partition.NamespaceReport.Stalled.
// The namespaces share the report's limit on sets equally, and each keeps the sets of its newest views.
func (ns *Namespace) stalledReplicas() (sets []partition.StalledSet) {
	if ns.IsStrong() { // the votes already reveal every view that has served
		return nil
	}
	ns.WithReplicaStates(func(r *partition.Report) {
		for pid, o := range ns.migration.core.KeptOffline {
			if k := o.Replica; o.Stalled && k.State == lineage.Full && k.Key.Counter > r.EstablishedViews[pid].Counter {
				sets = partition.AddStalled(sets, pid, k.Key.Counter)
			}
		}
	})

	slices.SortFunc(sets, func(a, b partition.StalledSet) int { return cmp.Compare(b.ViewCounter, a.ViewCounter) })
	return sets[:min(len(sets), partition.MaxStalledSets/len(ns.n.namespaces))]
}

// dropSupersededReplicas drops the offline replicas that other nodes have replaced.
func (ns *Namespace) dropSupersededReplicas(now cluster.Instant) {
	committed := ns.CommittedPlan()
	if committed == nil || !ns.devices.mayHaveOffline {
		return
	}

	stored := ns.membersThatStored(committed)
	ns.withMigrationCore(func(core *migrate.Core) {
		core.DropSuperseded(now, stored)
		ns.devices.mayHaveOffline = core.Progress().Offline > 0
	})
}
