package member

import (
	"errors"
	"io/fs"
	"sync"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/internal/member/statefile"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/txn"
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
	uptimeRelease    uint64 // the last Node.TombstoneReleaseView that StoreUptime has seen

	mu                sync.Mutex // guards all below; taken before the locks of the cores
	storedStates      string     // contents of the replica state file
	storedChangeCount uint64     // migrate.Core.ChangeCount when storedStates was encoded
	storedSuccessors  string     // contents of the successors file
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
	b, mark := s.encodeReplicaStates(false)
	if err := errors.Join(s.storeSuccessorsLocked(false), s.storeProvenance()); err != nil {
		return err
	}
	unflushed := s.store.Flush()
	if unflushed != nil && !errors.Is(unflushed, storage.ErrDeviceFull) {
		return unflushed
	}
	if string(b) != k.storedStates {
		if err := disk.RewriteFile(s.cfg.Dir, statefile.ReplicasFileName(s.cfg.Name), b); err != nil {
			return err
		}
		k.storedStates = string(b)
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
	file, _ := s.encodeReplicaStates(true)
	if err := errors.Join(s.storeSuccessorsLocked(true), s.storeProvenance(), s.store.Shutdown()); err != nil {
		return err
	}
	return disk.RewriteFile(s.cfg.Dir, statefile.ReplicasFileName(s.cfg.Name), file)
}

// encodeReplicaStates returns the current contents of the replica state file, and the value of
// migrate.Core.ChangeCount that they reflect.
func (s *Namespace) encodeReplicaStates(clean bool) (file []byte, mark uint64) {
	state := statefile.Running
	if clean {
		state = statefile.Clean
	} else if s.votes != nil && !s.cfg.CommitToDevice {
		state = statefile.Unsynced
	}
	var c *partition.Report
	s.WithReplicaStates(func(*partition.Report) {
		c = s.migration.core.DurableStates()
		s.migration.core.EachPendingDrop(func(pid int) { c.Replicas[pid] = lineage.Replica{} })
		if clean {
			s.markHandedOverAsSpare(c)
		}
		mark = s.migration.core.ChangeCount()
	})
	return statefile.EncodeReplicas(s.cfg.Name, s.cfg.RF, c, state), mark
}

// markHandedOverAsSpare marks as spare the replicas that this node handed over while leaving but still has on
// its devices. When the node returns, migration then sends only the differences.
func (s *Namespace) markHandedOverAsSpare(r *partition.Report) {
	c := s.CommittedPlan()
	for pid := range r.Replicas {
		if c != nil && r.Replicas[pid].State == lineage.None && !s.store.Partition(pid).Empty() {
			r.Replicas[pid] = lineage.Replica{State: lineage.Leftover, Key: c.View.Key}
		}
	}
}

// loadReplicaStates restores the replica states that the previous process stored, for the partitions whose
// records are still on the devices.
func (s *Namespace) loadReplicaStates() error {
	if s.cfg.Dir == nil {
		return nil
	}
	rec := s.store.Recovery()
	b, err := statefile.ReadReplicas(s.cfg.Dir, s.cfg.Name)
	if errors.Is(err, fs.ErrNotExist) {
		if !rec.Fresh {
			s.n.log.Warn("the replica state file (.copies) is missing, so the records on the devices are dropped", "namespace", s.cfg.Name)
			for pid := range cluster.Partitions {
				s.store.DropPartition(pid)
			}
		}
		return nil
	}
	if err != nil {
		return err
	}
	r, state, err := statefile.DecodeReplicas(s.cfg.Name, b)
	if err = errors.Join(err, s.loadSuccessors()); err != nil {
		return err
	}
	if err := s.provenance.Load(s.cfg.Dir, s.cfg.Name, r); err != nil {
		return err
	}
	clean := state == statefile.Clean
	s.downgradeReplicaStates(r, rec, clean && rec.Clean, state != statefile.Unsynced && s.cfg.CommitToDevice)
	s.migration.core.LoadReplicaStates(r)
	if s.cfg.RF > 1 { // request a comparison, which replicas that were shut down together would otherwise skip
		for _, pid := range rec.PartitionsToRepair {
			s.repairs.divergence.AddMissedWrites([]txn.MissedWrite{{Partition: pid}})
		}
	}
	s.files.hadStateFile = true
	s.files.previousProcessCrashed = !clean || !rec.Clean
	s.Reaper.NoteTTLOrTombstone() // the recovered records have not been checked for expiry times
	s.n.log.Info("records found on devices", "namespace", s.cfg.Name, "records", s.store.Stats().Records,
		"clean", rec.Clean, "warm", rec.WarmStart, "torn", rec.TornRegions, "corrupt", rec.CorruptRegions, "lost_partitions", len(rec.LostPartitions))
	return nil
}

// downgradeReplicaStates downgrades the states of replicas that may lack records. synced means that the
// previous process acknowledged only writes that were on the devices.
func (s *Namespace) downgradeReplicaStates(r *partition.Report, rec storage.Recovery, clean, synced bool) {
	for pid := range r.Replicas {
		k := &r.Replicas[pid]
		if k.State == lineage.None {
			s.store.DropPartition(pid)
		}
		kept := s.votes != nil && synced // every acknowledged write is present, and unacknowledged ones do not matter
		if k.State == lineage.Full && !clean && !kept {
			k.Key = lineage.RecoveredKey(k.Key, s.n.id, s.n.cfg.Inc)
		}
	}
	for _, pid := range rec.LostPartitions {
		r.Replicas[pid] = lineage.Replica{}
	}
	if rec.CorruptRegions == 0 || s.cfg.RF == 1 {
		return
	}
	for _, pid := range rec.SuspectPartitions {
		switch {
		case r.Replicas[pid].State != lineage.Full:
		case rec.CorruptRegions == rec.MaybeTornRegions:
			s.files.maybeTornPartitions = append(s.files.maybeTornPartitions, pid)
		default:
			r.Replicas[pid].State = lineage.Subset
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
