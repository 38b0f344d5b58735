package member

import (
	"errors"
	"sync"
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
	uptimeRelease    uint64 // the last release of tombstones that StoreUptime has seen

	written atomic.Bool // this process has written the replica state file

	mu                sync.Mutex         // guards all below; taken before the locks of the cores
	recoverable       statefile.Replicas // the replica states that were last loaded or stored
	storedStates      string             // contents of the replica state file
	storedChangeCount uint64             // migrate.Core.ChangeCount when storedStates was encoded
	storedSuccessors  string             // contents of the successors file
	hasSuccessorsFile bool               // the successors file exists, even if it lists none
}

// StoreReplicaStates persists the replica states if they have changed. It first flushes the replicas'
// records to the devices.
func (s *Namespace) StoreReplicaStates() error {
	k := &s.files
	k.mu.Lock()
	defer k.mu.Unlock()
	var mark uint64
	s.WithReplicaStates(func(*partition.Report) { mark = s.migration.core.ChangeCount() })
	if k.storedStates != "" && mark == k.storedChangeCount {
		return s.storeProvenance()
	}

	detachments := s.devices.detachments.Load()
	states, mark := s.replicaStatesLocked(false)
	if err := errors.Join(s.storeSuccessorsLocked(false), s.storeProvenance()); err != nil {
		return err
	}

	unflushed := s.store.Flush()
	if unflushed != nil && !errors.Is(unflushed, storage.ErrDeviceFull) {
		s.devices.changed.Store(true) // the Host's call of DevicesChanged may come too late for commitNamespaces
		return unflushed
	}
	if s.devices.detachments.Load() != detachments { // the flush may have skipped records that the states promise
		return nil
	}

	if b := states.Encode(s.cfg.Name, s.cfg.RF); string(b) != k.storedStates {
		if err := disk.RewriteFile(s.cfg.Dir, statefile.ReplicasFileName(s.cfg.Name), b); err != nil {
			return err
		}
		k.storedStates = string(b)
		k.recoverable = states
		k.written.Store(true)
	}

	// The records could not be flushed. The node keeps serving reads, but the view does not count as stored until a
	// later call succeeds.
	if unflushed != nil {
		return nil
	}
	k.storedChangeCount = mark
	announced := s.MigrationProgress().ViewStored
	s.withMigrationCore(func(core *migrate.Core) { core.NotePersisted(mark) })
	s.n.host.WakeMigration(s)
	if !announced && !s.n.OwnProgress().View.IsZero() {
		s.n.SendProgress()
	}
	return nil
}

// Shutdown persists the records and replica states for a clean restart, and closes the engine. The node
// must not be used afterwards.
func (s *Namespace) Shutdown() error {
	if s.cfg.Dir == nil {
		return s.store.Shutdown()
	}
	s.files.mu.Lock()
	defer s.files.mu.Unlock()

	// A device may have resumed since the last View. Its replicas would otherwise be stored as after a crash.
	s.migration.mu.Lock()
	s.applyDeviceChangesLocked()
	s.migration.mu.Unlock()

	states, _ := s.replicaStatesLocked(true)
	if err := errors.Join(s.storeSuccessorsLocked(true), s.storeProvenance()); err != nil {
		return errors.Join(err, s.store.Shutdown())
	}

	// Without the index file, the replicas are still complete.
	err := s.store.Shutdown()
	if err != nil && !errors.Is(err, storage.ErrIndexNotSaved) {
		return err
	}
	return errors.Join(err, disk.RewriteFile(s.cfg.Dir, statefile.ReplicasFileName(s.cfg.Name), states.Encode(s.cfg.Name, s.cfg.RF)))
}

// replicaStatesLocked returns the current contents of the replica state file, and the value of
// migrate.Core.ChangeCount that they reflect. The caller holds files.mu.
func (s *Namespace) replicaStatesLocked(clean bool) (r statefile.Replicas, mark uint64) {
	if clean {
		r.Shutdown = statefile.Clean
	} else if s.votes != nil && !s.cfg.CommitToDevice {
		r.Shutdown = statefile.Unsynced
	}

	s.WithReplicaStates(func(*partition.Report) {
		r.Online = s.migration.core.DurableStates()
		s.migration.core.EachPendingDrop(func(pid int) { r.Online.Replicas[pid] = lineage.Replica{} })
		if clean {
			s.markHandedOverAsSpare(r.Online)
		}
		r.Offline = s.offlineStatesLocked()
		mark = s.migration.core.ChangeCount()
	})
	return r, mark
}

// offlineStatesLocked returns the value for statefile.Replicas.Offline. A failed device has only what was stored before
// its failure, so each replica gets the state that a crash at that moment would have left. The caller holds files.mu
// and the migration lock.
func (s *Namespace) offlineStatesLocked() (r *partition.Report) {
	for pid, o := range s.migration.core.KeptOffline {
		if r == nil {
			r = new(partition.Report)
		}
		k, views := s.recoveredReplica(s.files.recoverable, pid, false)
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
func (s *Namespace) markHandedOverAsSpare(r *partition.Report) {
	c := s.CommittedPlan()
	for pid := range r.Replicas {
		handedOver := c != nil && r.Replicas[pid].State == lineage.None && !s.isOutdated(pid)
		if handedOver && !s.store.Partition(pid).Empty() && !s.migration.core.IsOffline(pid) {
			r.Replicas[pid] = lineage.Replica{State: lineage.Leftover, Key: c.View.Key}
		}
	}
}

// storeProvenance writes the provenance file if it has changed. A strong-consistency namespace has none.
func (s *Namespace) storeProvenance() error {
	if s.votes != nil {
		return nil
	}
	return s.provenance.Store(s.cfg.Dir, s.cfg.Name)
}
