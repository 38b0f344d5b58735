package member

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/member/statefile"
	"headroom/node/internal/protocol/absence"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/lineage"
	"headroom/node/partition"
)

// The successors of a replica are the nodes that took over its partition when this node left, and that may
// therefore have newer records (see absence.Successors). This file tracks them, and stores them in
// NAME.successors. In a strong-consistency namespace the votes already reveal a later View, so only
// holdTornReplicasForComparison adds successors there.

const successorsMagic = "HDRMSUC1"

func (ns *Namespace) successorsFileName() string { return ns.cfg.Name + ".successors" }

// holdTornReplicasForComparison handles the replicas with an unreadable block that was probably torn by the crash,
// but may be corrupt. These replicas serve only after all members of the last view have returned, so that each is
// first compared with all other replicas. They are not simply demoted, because a power cut can tear a block on
// every node.
func (ns *Namespace) holdTornReplicasForComparison(last *cluster.View) {
	ns.migration.mu.Lock()
	defer ns.migration.mu.Unlock()
	for _, pid := range ns.files.maybeTornPartitions {
		successors := ns.migration.successors[pid]
		successors.ViewCounter = max(successors.ViewCounter, ns.migration.core.ReplicaStates().Replicas[pid].Key.Counter)
		for _, m := range last.Members {
			if m.Node != ns.n.id && !slices.Contains(successors.Nodes, m.Node) {
				successors.Nodes = append(successors.Nodes, m.Node)
			}
		}
		if ns.migration.successors == nil {
			ns.migration.successors = map[int]absence.Successors{}
		}
		ns.migration.successors[pid] = successors
	}
}

// reportOutdatedAsSubsetLocked turns the outdated replicas in a report into Subsets. The caller holds the
// migration lock.
func (ns *Namespace) reportOutdatedAsSubsetLocked(r *partition.Report, members []cluster.Member) {
	ns.migration.reportedAsSubset = ns.migration.reportedAsSubset[:0]
	reportAsSubset := func(pid int) {
		r.Replicas[pid].State = lineage.Subset
		ns.migration.reportedAsSubset = append(ns.migration.reportedAsSubset, pid)
	}

	ns.migration.reportIsInvalid = false
	withNamespace := slices.DeleteFunc(slices.Clone(members), ns.isKnownToLackNamespaceLocked)
	for pid, successors := range ns.migration.successors {
		if successors.Outdates(r.Replicas[pid], withNamespace) {
			reportAsSubset(pid)
		}
	}

	// After a long downtime, the nodes that this node still awaits may have newer records of any partition.
	if absences := &ns.n.absences.Core; !ns.IsStrong() && absences.LacksAwaited(members) {
		counter, _ := absences.AwaitedView()
		for pid, replica := range r.Replicas {
			if replica.State == lineage.Full && replica.Key.Counter <= counter {
				reportAsSubset(pid)
			}
		}
	}
}

func (ns *Namespace) isKnownToLackNamespaceLocked(m cluster.Member) bool {
	return slices.ContainsFunc(ns.migration.withoutNamespace, func(o cluster.Member) bool { return o.Node == m.Node && o.Inc == m.Inc })
}

// checkSuccessorsHaveNamespace reports whether this node's report for a View still holds. A successor that has restarted
// without the namespace is a member, but cannot supply its newer records. Only the commit reveals that, so this node must
// reject the View. Its next report lists the replica as a Subset.
func (ns *Namespace) checkSuccessorsHaveNamespace(plans *viewplan.Cluster) bool {
	m := &ns.migration
	m.mu.Lock()
	defer m.mu.Unlock()

	v := plans.Namespaces[ns.cfg.Name].View
	without := slices.DeleteFunc(slices.Clone(plans.View.Members), func(x cluster.Member) bool { return v.Index(x.Node) >= 0 })
	if ns.IsStrong() || len(without) == 0 {
		return !m.reportIsInvalid
	}

	unexpected := slices.DeleteFunc(slices.Clone(without), ns.isKnownToLackNamespaceLocked)
	isUnexpected := func(id cluster.NodeID) bool {
		return slices.ContainsFunc(unexpected, func(x cluster.Member) bool { return x.Node == id })
	}
	for _, successors := range m.successors {
		if !successors.MasterStayed && slices.ContainsFunc(successors.Nodes, isUnexpected) {
			m.reportIsInvalid = true
		}
	}
	m.withoutNamespace = without
	return !m.reportIsInvalid
}

// demoteOutdatedLocked demotes the replicas that reportOutdatedAsSubsetLocked reported as Subsets, if another member
// serves the partition. The remaining replicas stay Full, because their successors may have left at the same
// time and have nothing newer. The caller holds the migration lock.
func (ns *Namespace) demoteOutdatedLocked(committed *viewplan.Namespace) {
	for _, pid := range ns.migration.reportedAsSubset {
		if committed.Plan.Partitions[pid].Available {
			ns.migration.core.DemoteOutdated(pid)
		}
	}
}

// forgetSuccessorsLocked deletes the successors of each served partition whose old replica is gone from the replica state
// file. Until then, a crash brings that replica back as Full, and it must not serve without them. The caller holds files.mu.
func (ns *Namespace) forgetSuccessorsLocked() {
	ns.migration.mu.Lock()
	defer ns.migration.mu.Unlock()

	committed, stored := ns.CommittedPlan(), ns.files.recoverable
	maps.DeleteFunc(ns.migration.successors, func(pid int, s absence.Successors) bool {
		mayReturn := s.AppliesTo(stored.Online.Replicas[pid]) || stored.Offline != nil && s.AppliesTo(stored.Offline.Replicas[pid])
		return committed != nil && committed.Plan.Partitions[pid].Available && !mayReturn
	})
}

// AwaitedNodes lists the absent nodes that took over partitions from this node before it restarted, or that may have
// taken them over during its long downtime. Those partitions are unavailable until these nodes return or an operator
// revives them.
func (ns *Namespace) AwaitedNodes() (list []cluster.NodeID) {
	committed := ns.CommittedPlan()
	if committed == nil {
		return nil
	}
	ns.migration.mu.Lock()
	defer ns.migration.mu.Unlock()
	if len(ns.migration.reportedAsSubset) > 0 {
		list = slices.Clone(ns.n.absences.MissingNodes())
	}
	for pid, x := range ns.migration.successors {
		for _, id := range x.Nodes {
			isAwaited := !committed.Plan.Partitions[pid].Available && committed.View.Index(id) < 0
			if isAwaited && !slices.Contains(list, id) {
				list = append(list, id)
			}
		}
	}
	slices.Sort(list)

	// The partitions of a removed successor still wait, for the nodes that took them over from it.
	return slices.DeleteFunc(list, func(id cluster.NodeID) bool { return ns.n.Records()[id].IsRemoved() })
}

// currentSuccessors returns, for each partition, the successors that this node's replica would have if the process
// ended now. stopping is true if the process is ending and the control plane has stopped. The caller holds files.mu.
func (ns *Namespace) currentSuccessors(stopping bool) map[int]absence.Successors {
	ns.migration.mu.Lock()
	defer ns.migration.mu.Unlock()

	committed := ns.CommittedPlan()
	all := map[int]absence.Successors{}
	maps.Copy(all, ns.migration.successors)
	if committed == nil || ns.IsStrong() {
		return all
	}
	if !ns.n.leaving.Load() && !ns.n.IsQuiesced() {
		return all
	}

	self := uint16(committed.View.Index(ns.n.id))
	durable := ns.migration.core.DurableStates()
	for pid := range committed.Plan.Partitions {
		part := &committed.Plan.Partitions[pid]
		hasReplica := durable.Replicas[pid].State == lineage.Full || slices.Contains(part.WriteSet, self)
		if !part.Available || !hasReplica {
			continue
		}

		successors := absence.Successors{ViewCounter: committed.View.Key.Counter, Nodes: writeSetWithout(committed, pid, ns.n.id)}
		if m, ok := ns.Routes.Master(pid); ok && stopping {
			successors.Nodes = slices.DeleteFunc(successors.Nodes, func(id cluster.NodeID) bool {
				return ns.n.control.goodbyes[id] == committed.View.Key
			})

			master := committed.View.Members[m]
			// After a handover, the new master may not have stored yet that its replica is Full.
			stored := ns.migration.core.ReplicaStates().EstablishedViews[pid] == committed.View.Key && m == part.Master
			// A View that this node has accepted but not installed may rely on this node's replica.
			successors.MasterStayed = stored && !master.Quiesced && slices.Contains(successors.Nodes, master.Node) && !ns.n.frozen.Load()
		}

		// A replica from before the last restart may still lack the writes of its earlier successors.
		replica := durable.Replicas[pid]
		if ns.migration.core.IsOffline(pid) { // it returns with its device, in the state that was stored
			replica, _ = ns.recoveredReplica(ns.files.recoverable, pid, false)
		}
		if earlier, ok := all[pid]; ok && earlier.AppliesTo(replica) {
			successors.Nodes = slices.Compact(slices.Sorted(slices.Values(slices.Concat(successors.Nodes, earlier.Nodes))))
			successors.MasterStayed = successors.MasterStayed || earlier.MasterStayed
		}
		if len(successors.Nodes) > 0 {
			all[pid] = successors
		}
	}
	return all
}

// storeSuccessorsLocked writes the successors file if it has changed. The caller holds files.mu.
//
// A node often stops because its file system is full. The file is therefore created before it is needed, which reserves
// the space for a summary (see disk.RewriteFile).
func (ns *Namespace) storeSuccessorsLocked(stopping bool) error {
	all := ns.currentSuccessors(stopping)
	b := absence.EncodeSuccessors(all)
	unchanged := string(b) == ns.files.storedSuccessors
	if unchanged && ns.files.hasSuccessorsFile {
		return nil
	}

	err := statefile.Write(ns.cfg.Dir, ns.successorsFileName(), successorsMagic, b)
	if err != nil && len(all) > 0 {
		err = statefile.Write(ns.cfg.Dir, ns.successorsFileName(), successorsMagic, absence.EncodeSummary(all))
	}
	switch {
	case err == nil:
		ns.files.storedSuccessors, ns.files.hasSuccessorsFile = string(b), true
	case !unchanged:
		return fmt.Errorf("store %s, without which this node must be started after the others: %w", ns.successorsFileName(), err)
	}
	return nil
}

// loadSuccessors reads the file that the previous process stored.
func (ns *Namespace) loadSuccessors() error {
	b, err := statefile.Read(ns.cfg.Dir, ns.successorsFileName(), successorsMagic)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	all, decodeErr := absence.DecodeSuccessors(b)
	ns.migration.successors = all
	ns.files.storedSuccessors, ns.files.hasSuccessorsFile = string(b), true
	if err = errors.Join(err, decodeErr); err != nil {
		return fmt.Errorf("%w: remove %s from the data directory, and start this node after the others", err, ns.successorsFileName())
	}
	return nil
}
