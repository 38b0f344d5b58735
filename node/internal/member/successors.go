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

func (s *Namespace) successorsFileName() string { return s.cfg.Name + ".successors" }

// holdTornReplicasForComparison handles the replicas with an unreadable block that was probably torn by the crash,
// but may be corrupt. These replicas serve only after all members of the last view have returned, so that each is
// first compared with all other replicas. They are not simply demoted, because a power cut can tear a block on
// every node.
func (s *Namespace) holdTornReplicasForComparison(last *cluster.View) {
	s.migration.mu.Lock()
	defer s.migration.mu.Unlock()
	for _, pid := range s.files.maybeTornPartitions {
		x := s.migration.successors[pid]
		x.ViewCounter = max(x.ViewCounter, s.migration.core.ReplicaStates().Replicas[pid].Key.Counter)
		for _, m := range last.Members {
			if m.Node != s.n.id && !slices.Contains(x.Nodes, m.Node) {
				x.Nodes = append(x.Nodes, m.Node)
			}
		}
		if s.migration.successors == nil {
			s.migration.successors = map[int]absence.Successors{}
		}
		s.migration.successors[pid] = x
	}
}

// reportOutdatedAsSubsetLocked turns the outdated replicas in a report into Subsets. The caller holds the
// migration lock.
func (s *Namespace) reportOutdatedAsSubsetLocked(r *partition.Report, members []cluster.Member) {
	s.migration.reportedAsSubset = s.migration.reportedAsSubset[:0]
	hide := func(pid int) {
		r.Replicas[pid].State = lineage.Subset
		s.migration.reportedAsSubset = append(s.migration.reportedAsSubset, pid)
	}
	for pid, x := range s.migration.successors {
		if x.Outdates(r.Replicas[pid], members) {
			hide(pid)
		}
	}
	if a := &s.n.absences.Core; s.votes == nil && a.LacksAwaited(members) {
		counter, _ := a.AwaitedView()
		for pid, k := range r.Replicas {
			if k.State == lineage.Full && k.Key.Counter <= counter {
				hide(pid)
			}
		}
	}
}

// demoteOutdatedLocked demotes the replicas that reportOutdatedAsSubsetLocked reported as Subsets, if another member
// serves the partition. The remaining replicas stay Full, because their successors may have left at the same
// time and have nothing newer. The caller holds the migration lock.
func (s *Namespace) demoteOutdatedLocked(c *viewplan.Namespace) {
	for _, pid := range s.migration.reportedAsSubset {
		if c.Plan.Partitions[pid].Available {
			s.migration.core.Demote(pid)
		}
	}
	maps.DeleteFunc(s.migration.successors, func(pid int, _ absence.Successors) bool { return c.Plan.Partitions[pid].Available })
}

// AwaitedNodes lists the absent nodes that took over partitions from this node before it restarted, or that may have
// taken them over during its long downtime. Those partitions are unavailable until these nodes return or an operator
// revives them.
func (s *Namespace) AwaitedNodes() (list []cluster.NodeID) {
	c := s.CommittedPlan()
	if c == nil {
		return nil
	}
	s.migration.mu.Lock()
	defer s.migration.mu.Unlock()
	if len(s.migration.reportedAsSubset) > 0 {
		list = slices.Clone(s.n.absences.MissingNodes())
	}
	for _, x := range s.migration.successors {
		for _, id := range x.Nodes {
			if c.View.Index(id) < 0 && !slices.Contains(list, id) {
				list = append(list, id)
			}
		}
	}
	slices.Sort(list)
	return list
}

// currentSuccessors returns, for each partition, the successors that this node's replica would have if the process
// ended now. stopping is true if the process is ending and the control plane has stopped.
func (s *Namespace) currentSuccessors(stopping bool) map[int]absence.Successors {
	s.migration.mu.Lock()
	defer s.migration.mu.Unlock()
	c := s.CommittedPlan()
	all := map[int]absence.Successors{}
	maps.Copy(all, s.migration.successors)
	if c == nil || s.votes != nil || !s.n.leaving.Load() && !s.n.quiesced.Load() {
		return all
	}
	self := uint16(c.View.Index(s.n.id))
	for pid := range c.Plan.Partitions {
		part, full := &c.Plan.Partitions[pid], s.migration.core.IsDurablyFull(pid)
		if !part.Available || !full && !slices.Contains(part.WriteSet, self) {
			continue
		}
		x := absence.Successors{ViewCounter: c.View.Key.Counter, Nodes: writeSetWithout(c, pid, s.n.id)}
		if m, ok := s.Routes.Master(pid); ok && stopping {
			x.Nodes = slices.DeleteFunc(x.Nodes, func(id cluster.NodeID) bool { return slices.Contains(s.n.control.departedMembers, id) })
			master := c.View.Members[m]
			// After a handover, the new master may not have stored yet that its replica is Full.
			stored := s.migration.core.ReplicaStates().EstablishedViews[pid] == c.View.Key && m == part.Master
			// A View that this node has accepted but not installed may rely on this node's replica.
			x.MasterStayed = stored && !master.Quiesced && slices.Contains(x.Nodes, master.Node) && !s.n.frozen.Load()
		}
		if len(x.Nodes) > 0 {
			all[pid] = x
		}
	}
	return all
}

// storeSuccessorsLocked writes the successors file if it has changed. The caller holds files.mu.
//
// A node often stops because its file system is full. The file is therefore created before it is needed, which reserves
// the space for a summary (see disk.RewriteFile).
func (s *Namespace) storeSuccessorsLocked(stopping bool) error {
	all := s.currentSuccessors(stopping)
	b := absence.EncodeSuccessors(all)
	unchanged := string(b) == s.files.storedSuccessors
	if unchanged && s.files.hasSuccessorsFile {
		return nil
	}

	err := statefile.Write(s.cfg.Dir, s.successorsFileName(), successorsMagic, b)
	if err != nil && len(all) > 0 {
		err = statefile.Write(s.cfg.Dir, s.successorsFileName(), successorsMagic, absence.EncodeSummary(all))
	}
	switch {
	case err == nil:
		s.files.storedSuccessors, s.files.hasSuccessorsFile = string(b), true
	case !unchanged:
		return fmt.Errorf("store %s, without which this node must be started after the others: %w", s.successorsFileName(), err)
	}
	return nil
}

// loadSuccessors reads the file that the previous process stored.
func (s *Namespace) loadSuccessors() error {
	b, err := statefile.Read(s.cfg.Dir, s.successorsFileName(), successorsMagic)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	all, decodeErr := absence.DecodeSuccessors(b)
	s.migration.successors = all
	s.files.storedSuccessors, s.files.hasSuccessorsFile = string(b), true
	if err = errors.Join(err, decodeErr); err != nil {
		return fmt.Errorf("%w: remove %s from the data directory, and start this node after the others", err, s.successorsFileName())
	}
	return nil
}
