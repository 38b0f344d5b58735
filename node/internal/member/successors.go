package member

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/wire"
)

// A node that leaves may still have Full copies: the cluster has too few other nodes, or
// the handover timed out. The other replicas, its successors, go on taking writes. If the
// node then starts before them, no member knows of a later View, and its copies would serve
// stale data. So it stores the successors of each copy, and its next process reports the
// copy as a Subset until they are back. The votes of a strong namespace show by themselves
// that a later View exists, so it has successors only through awaitComparison.

// successors are the nodes that may have newer records than this node's copy of a partition.
type successors struct {
	counter uint64 // of the last View in which the copy got every write
	nodes   []cluster.NodeID
	// stayed says that one of them was the master, had stored the View and was not leaving.
	// The copy then never serves by itself, even if that node comes back without its data.
	stayed bool
}

// The file NAME.successors lists them. For each partition: its number, counter, stayed, and
// the count and ids of the nodes.
const successorsMagic = "HDRMSUC1"

func (s *Space) successorsName() string { return s.cfg.Name + ".successors" }

// outdated reports whether the copy k may lack writes that no one of members has.
func (x *successors) outdated(k lineage.Copy, members []cluster.Member) bool {
	if k.State != lineage.Full || k.Key.Counter > x.counter || planted.Is(planted.SuccessorsForgotten) {
		return false
	}
	return x.stayed || slices.ContainsFunc(x.nodes, func(id cluster.NodeID) bool {
		return !slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Node == id })
	})
}

// awaitComparison handles the replicas on a device with a block that the crash has probably torn,
// but that may be corrupt. They serve only when all members of the last view are back, so that they
// are compared with every other replica first. A power cut can tear a block on every node.
func (s *Space) awaitComparison(last *cluster.View) {
	s.mig.mu.Lock()
	defer s.mig.mu.Unlock()
	for _, pid := range s.keeping.maybeTorn {
		x := s.successors[pid]
		x.counter = max(x.counter, s.mig.core.Copies().Copies[pid].Key.Counter)
		for _, m := range last.Members {
			if m.Node != s.n.id && !slices.Contains(x.nodes, m.Node) {
				x.nodes = append(x.nodes, m.Node)
			}
		}
		if s.successors == nil {
			s.successors = map[int]successors{}
		}
		s.successors[pid] = x
	}
}

// hideOutdatedLocked turns the outdated copies of a report into Subsets. The migration's lock
// is held.
func (s *Space) hideOutdatedLocked(r *partition.Report, members []cluster.Member) {
	s.hidden = s.hidden[:0]
	for pid, x := range s.successors {
		if x.outdated(r.Copies[pid], members) {
			r.Copies[pid].State, s.hidden = lineage.Subset, append(s.hidden, pid)
		}
	}
	if a := &s.n.ctl.absences; s.votes == nil && a.lacksAwaited(members) {
		for pid, k := range r.Copies {
			if k.State == lineage.Full && k.Key.Counter <= a.asleep {
				r.Copies[pid].State, s.hidden = lineage.Subset, append(s.hidden, pid)
			}
		}
	}
}

// settleOutdatedLocked makes the copies what the last report said, where another member
// serves the partition. The others stay Full, in case their successors left at the same time
// and have nothing newer. The migration's lock is held.
func (s *Space) settleOutdatedLocked(c *Committed) {
	for _, pid := range s.hidden {
		if c.Plan.Parts[pid].Available {
			s.mig.core.Demote(pid)
		}
	}
	maps.DeleteFunc(s.successors, func(pid int, _ successors) bool { return c.Plan.Parts[pid].Available })
}

// Awaited lists the absent nodes that took over partitions from this node before it
// restarted, or may have during its long downtime. Those partitions are unavailable until these nodes return or an operator revives
// them.
func (s *Space) Awaited() (list []cluster.NodeID) {
	c := s.Committed()
	if c == nil {
		return nil
	}
	s.mig.mu.Lock()
	defer s.mig.mu.Unlock()
	if missing := s.n.ctl.absences.missing.Load(); missing != nil && len(s.hidden) > 0 {
		list = slices.Clone(*missing)
	}
	for _, x := range s.successors {
		for _, id := range x.nodes {
			if c.View.Index(id) < 0 && !slices.Contains(list, id) {
				list = append(list, id)
			}
		}
	}
	slices.Sort(list)
	return list
}

// currentSuccessors returns the successors of all copies if this process ended now. stopping
// says that it does, and that the control plane has ended.
func (s *Space) currentSuccessors(stopping bool) map[int]successors {
	s.mig.mu.Lock()
	defer s.mig.mu.Unlock()
	all, c := map[int]successors{}, s.Committed()
	maps.Copy(all, s.successors)
	if c == nil || s.votes != nil || !s.n.leaving.Load() && !s.n.quiesced.Load() {
		return all
	}
	self := uint16(c.View.Index(s.n.id))
	for pid := range c.Plan.Parts {
		part, full := &c.Plan.Parts[pid], s.mig.core.IsDurablyFull(pid)
		if !part.Available || !full && !slices.Contains(part.WriteSet, self) {
			continue
		}
		x := successors{counter: c.View.Key.Counter, nodes: writeSetWithout(c, pid, s.n.id)}
		if m, ok := s.Master(pid); ok && stopping {
			x.nodes = slices.DeleteFunc(x.nodes, func(id cluster.NodeID) bool { return slices.Contains(s.n.ctl.departed, id) })
			master := c.View.Members[m]
			// After a handover, the new master may not have stored yet that its replica is Full.
			stored := s.mig.core.Copies().Established[pid] == c.View.Key && m == part.Master
			// A View that this node has accepted and not installed may rely on its copy.
			x.stayed = stored && !master.Quiesced && slices.Contains(x.nodes, master.Node) && !s.n.frozen.Load()
		}
		if len(x.nodes) > 0 {
			all[pid] = x
		}
	}
	return all
}

// storeSuccessorsLocked writes the successors file if it has changed. keeping.mu is held.
func (s *Space) storeSuccessorsLocked(stopping bool) error {
	all := s.currentSuccessors(stopping)
	var b []byte
	for _, pid := range slices.Sorted(maps.Keys(all)) {
		x := all[pid]
		b = wire.AppendBool(wire.AppendUvarint(wire.AppendU16(b, uint16(pid)), x.counter), x.stayed)
		b = wire.AppendUvarint(b, uint64(len(x.nodes)))
		for _, id := range x.nodes {
			b = wire.AppendUvarint(b, uint64(id))
		}
	}
	if string(b) == s.keeping.successors {
		return nil
	}
	if err := writeChecked(s.cfg.Dir, s.successorsName(), successorsMagic, b); err != nil {
		return err
	}
	s.keeping.successors = string(b)
	return nil
}

// loadSuccessors reads what the last process stored.
func (s *Space) loadSuccessors() error {
	b, err := readChecked(s.cfg.Dir, s.successorsName(), successorsMagic)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	s.keeping.successors, s.successors = string(b), map[int]successors{}
	in := wire.NewReader(b)
	for in.Len() > 0 {
		pid, x := int(in.U16()), successors{counter: in.Uvarint(), stayed: in.Bool()}
		for range in.Count(cluster.MaxMembers, 1) {
			x.nodes = append(x.nodes, cluster.NodeID(in.Uvarint()))
		}
		if pid >= cluster.Partitions {
			in.Fail("unknown partition")
			break
		}
		s.successors[pid] = x
	}
	if err = errors.Join(err, in.Err()); err != nil {
		return fmt.Errorf("%w: remove %s from the data directory, and start this node after the others", err, s.successorsName())
	}
	return nil
}
