package member

import (
	"errors"
	"io/fs"

	"headroom/node/cluster"
	"headroom/node/internal/member/statefile"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/txn"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/storage"
)

// loadReplicaStates restores the replica states that the previous process stored, and reconciles them with the records
// that the engine has found.
func (ns *Namespace) loadReplicaStates() error {
	if ns.cfg.Dir == nil {
		return nil
	}
	recovery := ns.store.Recovery()
	stored, err := ns.readReplicaStates()
	if err != nil {
		return err
	}

	clean := stored.Shutdown == statefile.Clean && recovery.Clean
	r := stored.Online
	for pid := range r.Replicas {
		r.Replicas[pid], r.Lineages[pid] = ns.recoveredReplica(stored, pid, clean)
	}
	ns.demoteSuspectReplicas(r, recovery)
	ns.migration.core.LoadReplicaStates(r)
	ns.files.recoverable = statefile.Replicas{Shutdown: statefile.Clean, Online: r} // Clean, as r already reflects a crash
	if recovery.Fresh && !ns.files.hadStateFile {
		return nil
	}

	ns.takeLostReplicasOffline(recovery)
	if ns.cfg.RF > 1 { // request a comparison, which replicas that were shut down together would otherwise skip
		for _, pid := range recovery.PartitionsToRepair {
			ns.repairs.divergence.AddMissedWrites([]txn.MissedWrite{{Partition: pid}})
		}
	}

	ns.files.previousProcessCrashed = !clean
	ns.Reaper.RecordTTLOrTombstone() // the recovered records have not been checked for expiry times
	if recovery.IndexErr != nil {
		ns.n.log.Warn("the devices were scanned, because the saved index is unusable", "namespace", ns.cfg.Name, "err", recovery.IndexErr)
	}
	ns.n.log.Info("records found on devices", "namespace", ns.cfg.Name, "records", ns.store.Stats().Records,
		"clean", recovery.Clean, "warm", recovery.WarmStart, "torn", recovery.TornRegions, "corrupt", recovery.CorruptRegions,
		"lost_partitions", len(recovery.LostPartitions))
	return nil
}

// readReplicaStates reads the replica state file and the files that go with it.
func (ns *Namespace) readReplicaStates() (statefile.Replicas, error) {
	stored, err := statefile.ReadReplicas(ns.cfg.Dir, ns.cfg.Name)
	if errors.Is(err, fs.ErrNotExist) {
		return statefile.Replicas{Online: ns.unknownReplicaStates()}, nil
	}
	if err = errors.Join(err, ns.loadSuccessors()); err != nil {
		return stored, err
	}
	ns.files.hadStateFile = true
	err = ns.provenance.Load(ns.cfg.Dir, ns.cfg.Name, stored.Online)

	// The states describe other devices if the engine's own state file was removed. An empty replica that claimed to
	// be Full could supersede the real ones.
	if ns.store.Recovery().Fresh {
		stored = statefile.Replicas{Online: &partition.Report{EstablishedViews: stored.Online.EstablishedViews}}
	}
	return stored, err
}

// unknownReplicaStates returns the states for devices without a replica state file. Their records may be the last copy,
// and may be of any age, so they count as Subsets of the earliest view.
func (ns *Namespace) unknownReplicaStates() *partition.Report {
	r := new(partition.Report)
	key := lineage.RecoveredKey(cluster.ViewKey{Counter: 1}, ns.n.id, ns.n.cfg.Inc)
	for pid := range r.Replicas {
		if !ns.store.Partition(pid).Empty() {
			r.Replicas[pid] = lineage.Replica{State: lineage.Subset, Key: key}
		}
	}

	if ns.store.Stats().Records > 0 {
		ns.n.log.Warn("the replica state file (.copies) is missing, so the replicas count as incomplete", "namespace", ns.cfg.Name)
	}
	return r
}

// recoveredReplica returns the state and lineage with which a stored replica returns. clean means that its device was
// closed properly.
func (ns *Namespace) recoveredReplica(stored statefile.Replicas, pid int, clean bool) (lineage.Replica, lineage.Views) {
	if r := stored.Offline; r != nil && r.Replicas[pid].State != lineage.None {
		return r.Replicas[pid], r.Lineages[pid]
	}

	// With strong consistency, only acknowledged writes matter. A process replaces Clean in the file before it
	// acknowledges any, so a start that failed has lost none.
	synced := stored.Shutdown == statefile.Running && ns.cfg.CommitToDevice
	hasAcknowledged := ns.IsStrong() && (synced || stored.Shutdown == statefile.Clean)

	replica := stored.Online.Replicas[pid]
	if replica.State == lineage.Full && !clean && !hasAcknowledged {
		replica.Key = lineage.RecoveredKey(replica.Key, ns.n.id, ns.n.cfg.Inc)
	}
	return replica, stored.Online.Lineages[pid]
}

// demoteSuspectReplicas handles the Full replicas on devices with corruption that cannot be traced to particular records.
func (ns *Namespace) demoteSuspectReplicas(r *partition.Report, rec storage.Recovery) {
	if rec.CorruptRegions == 0 || ns.cfg.RF == 1 {
		return
	}
	for _, pid := range rec.SuspectPartitions {
		switch {
		case r.Replicas[pid].State != lineage.Full || ns.store.Access(pid) != storage.Online:
		case rec.CorruptRegions == rec.MaybeTornRegions: // the crash may explain all of them; see holdTornReplicasForComparison
			ns.files.maybeTornPartitions = append(ns.files.maybeTornPartitions, pid)
		default:
			r.Replicas[pid].State = lineage.Subset
		}
	}
}

// takeLostReplicasOffline keeps the replicas of missing devices, and drops the records that belong to no replica.
func (ns *Namespace) takeLostReplicasOffline(rec storage.Recovery) {
	core := ns.migration.core
	for _, pid := range rec.LostPartitions {
		core.TakeOffline(pid, migrate.OfflineReplica{})
	}
	for pid, k := range &core.ReplicaStates().Replicas {
		if k.State == lineage.None {
			ns.dropPartitionRecords(pid)
		}
	}

	if count := core.Progress().Offline; count > 0 {
		ns.devices.mayHaveOffline = true
		ns.origin.TrackVersion(&record.Meta{Expiry: 1}) // the records may be of any age, and no other cluster may replace them
		ns.n.log.Warn("a device that held replicas is missing or empty: other nodes refill what they have; "+
			"unless you have replaced the device, check its path and mount, and restart this node",
			"namespace", ns.cfg.Name, "partitions", count)
	}
}
