package member

import (
	"errors"
	"sync/atomic"

	"headroom/node/disk"
	"headroom/node/internal/member/statefile"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/storage"
)

// replicaFiles tracks the files from which the node restores its replica states after a restart.
type replicaFiles struct {
	// These are set before the node joins.
	hadStateFile           bool  // an earlier process left the replica state file
	previousProcessCrashed bool  // the previous process did not close its devices
	maybeTornPartitions    []int // partitions with a block that the crash has probably torn

	uptimeStoredAtMS int64  // when StoreUptime last stored the uptime, in Unix milliseconds
	uptimePurge      uint64 // the last purge of tombstones that StoreUptime has seen

	written atomic.Bool // this process has written the replica state file

	mu                diskMutex          // guards all below; taken before the locks of the cores
	recoverable       statefile.Replicas // the replica states that were last loaded or stored
	storedStates      string             // contents of the replica state file
	storedChangeCount uint64             // migrate.Core.ChangeCount when storedStates was encoded
	storedSuccessors  string             // contents of the successors file
	hasSuccessorsFile bool               // the successors file exists, even if it lists none
}

// diskMutex is a mutex that is held while a disk is awaited. It is a channel with capacity 1, because a goroutine that
// waits for a sync.Mutex stops the virtual time of package synctest.
type diskMutex chan struct{}

func (m diskMutex) Lock()   { m <- struct{}{} }
func (m diskMutex) Unlock() { <-m }

// StoreReplicaStates persists the replica states if they have changed. It first flushes the replicas'
// records to the devices.
func (ns *Namespace) StoreReplicaStates() error {
	files := &ns.files
	files.mu.Lock()
	defer files.mu.Unlock()
	var changeCount uint64
	ns.WithReplicaStates(func(*partition.Report) { changeCount = ns.migration.core.ChangeCount() })
	if files.storedStates != "" && changeCount == files.storedChangeCount {
		return ns.storeProvenance()
	}

	const stopping = false
	detachments := ns.devices.detachments.Load()
	states, changeCount := ns.replicaStatesLocked(stopping)
	if err := errors.Join(ns.storeSuccessorsLocked(stopping), ns.storeProvenance()); err != nil {
		return err
	}

	flushErr := ns.store.Flush()
	if flushErr != nil && !errors.Is(flushErr, storage.ErrDeviceFull) {
		ns.devices.changed.Store(true) // the Host's call of DevicesChanged may come too late for beginSealing
		return flushErr
	}
	if ns.devices.detachments.Load() != detachments { // the flush may have skipped records that the states promise
		return nil
	}

	if b := states.Encode(ns.cfg.Name, ns.cfg.RF); string(b) != files.storedStates {
		if err := disk.RewriteFile(ns.cfg.Dir, statefile.ReplicasFileName(ns.cfg.Name), b); err != nil {
			return err
		}
		files.storedStates = string(b)
		files.recoverable = states
		files.written.Store(true)
	}

	// The records could not be flushed. The node keeps serving reads, but the view does not count as stored until a
	// later call succeeds.
	if flushErr != nil {
		return nil
	}
	files.storedChangeCount = changeCount
	wasViewStored := ns.MigrationProgress().ViewStored
	ns.withMigrationCore(func(core *migrate.Core) { core.MarkPersisted(changeCount) })
	ns.n.host.WakeMigration(ns)

	// The other members wait for the news that the view is stored; see storedview.go.
	if !wasViewStored && !ns.n.OwnProgress().View.IsZero() {
		ns.n.SendProgress()
	}

	// Successors are added before the states that they restrict, and removed after them.
	ns.forgetSuccessorsLocked()
	return ns.storeSuccessorsLocked(stopping)
}

// Shutdown persists the records and replica states for a clean restart, and closes the engine. The node
// must not be used afterwards.
func (ns *Namespace) Shutdown() error {
	if ns.cfg.Dir == nil {
		return ns.store.Shutdown()
	}
	ns.files.mu.Lock()
	defer ns.files.mu.Unlock()

	// A device may have resumed since the last View. Its replicas would otherwise be stored as after a crash.
	ns.migration.mu.Lock()
	ns.applyDeviceChangesLocked()
	ns.migration.mu.Unlock()

	const stopping = true
	states, _ := ns.replicaStatesLocked(stopping)
	if err := errors.Join(ns.storeSuccessorsLocked(stopping), ns.storeProvenance()); err != nil {
		return errors.Join(err, ns.store.Shutdown())
	}

	// Without the index file, the replicas are still complete.
	err := ns.store.Shutdown()
	if err != nil && !errors.Is(err, storage.ErrIndexNotSaved) {
		return err
	}
	return errors.Join(err, disk.RewriteFile(ns.cfg.Dir, statefile.ReplicasFileName(ns.cfg.Name), states.Encode(ns.cfg.Name, ns.cfg.RF)))
}

// replicaStatesLocked returns the current contents of the replica state file, and the value of
// migrate.Core.ChangeCount that they reflect. The caller holds files.mu.
func (ns *Namespace) replicaStatesLocked(clean bool) (r statefile.Replicas, changeCount uint64) {
	if clean {
		r.Shutdown = statefile.Clean
	} else if ns.IsStrong() && !ns.cfg.CommitToDevice {
		r.Shutdown = statefile.Unsynced
	}

	ns.WithReplicaStates(func(*partition.Report) {
		r.Online = ns.migration.core.DurableStates()
		ns.migration.core.EachPendingDrop(func(pid int) { r.Online.Replicas[pid] = lineage.Replica{} })
		if clean {
			ns.markHandedOverAsSpare(r.Online)
		}
		r.Offline = ns.offlineStatesLocked()
		changeCount = ns.migration.core.ChangeCount()
	})
	return r, changeCount
}

// offlineStatesLocked returns the value for statefile.Replicas.Offline. A failed device has only what was stored before
// its failure, so each replica gets the state that a crash at that moment would have left. The caller holds files.mu
// and the migration lock.
func (ns *Namespace) offlineStatesLocked() (r *partition.Report) {
	for pid, o := range ns.migration.core.KeptOffline {
		if r == nil {
			r = new(partition.Report)
		}
		k, views := ns.recoveredReplica(ns.files.recoverable, pid, false)
		if k.State != lineage.None && o.Distrusted {
			k.State = lineage.Leftover
			views = ""
		}
		r.Replicas[pid] = k
		r.Lineages[pid] = views
	}
	return r
}

// markHandedOverAsSpare marks as spare the replicas that this node handed over while leaving but still has on
// its devices. When the node returns, migration then sends only the differences.
func (ns *Namespace) markHandedOverAsSpare(r *partition.Report) {
	committed := ns.CommittedPlan()
	for pid := range r.Replicas {
		handedOver := committed != nil && r.Replicas[pid].State == lineage.None && !ns.isOutdated(pid)
		if handedOver && !ns.store.Partition(pid).Empty() && !ns.migration.core.IsOffline(pid) {
			r.Replicas[pid] = lineage.Replica{State: lineage.Leftover, Key: committed.View.Key}
		}
	}
}

// storeProvenance writes the provenance file if it has changed. A strong-consistency namespace has none.
func (ns *Namespace) storeProvenance() error {
	if ns.IsStrong() {
		return nil
	}
	return ns.provenance.Store(ns.cfg.Dir, ns.cfg.Name)
}
