package member

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/partition"
)

// A replica that is too old to merge safely may be set aside: it stays on its node's storage, but serves no
// requests and gets no writes. That state is stored in NAME.copies, so it survives restarts. Package
// partition decides which replicas are set aside, and an operator merges or drops them with Node.ResolveSetAside.

// setAsideState is the state of a namespace's replicas that are set aside.
type setAsideState struct {
	decision atomic.Pointer[partition.Disposal] // an operator's decision for the next report, or nil
	logged   bool                               // the replicas were logged; used only by the control plane
}

// oldReplicaDecision says whether to merge, drop or set aside one partition's old replica.
type oldReplicaDecision struct {
	pid int
	partition.Disposal
}

// whyReplicasAreTooOld returns the cause for which a new view may find this node's replicas too old to merge. Call it
// before the view is installed.
func (s *Namespace) whyReplicasAreTooOld(c *viewplan.Namespace) string {
	self, released := uint16(c.View.Index(s.n.id)), s.n.absences.TombstoneReleases().ViewCounter
	missedRelease := false
	s.WithReplicaStates(func(r *partition.Report) {
		for pid := range c.Plan.Partitions {
			part := &c.Plan.Partitions[pid]
			isTooOld := slices.Contains(part.SetAside, self) || slices.Contains(part.DropAsTooOld, self)
			missedRelease = missedRelease || isTooOld && r.Replicas[pid].Key.Counter < released
		}
	})

	if missedRelease {
		return "the cluster has released tombstones that they lack"
	}
	return fmt.Sprintf("their data has been absent for longer than %v", s.n.cfg.MaxAbsence)
}

// planOldReplicaDisposal decides what happens to this node's replicas that a new view finds too old to
// merge. Call it before the view is installed.
func (s *Namespace) planOldReplicaDisposal(c *viewplan.Namespace) (list []oldReplicaDecision) {
	if s.votes != nil {
		return nil
	}
	s.provenance.Commit(c)
	self := uint16(c.View.Index(s.n.id))
	s.WithReplicaStates(func(r *partition.Report) {
		for pid := range c.Plan.Partitions {
			if k := r.Replicas[pid]; slices.Contains(c.Plan.Partitions[pid].SetAside, self) && !k.IsSetAside() {
				old := partition.OldReplica{Partition: pid, Member: self, Copy: k, Regimes: s.store.Regimes(pid),
					CommitsOnMaster: s.cfg.CommitMaster}
				list = append(list, oldReplicaDecision{pid, c.Plan.DecideDisposal(s.cfg.Name, &old)})
			}
		}
	})
	return list
}

// finishOldReplicas carries out the result of planOldReplicaDisposal after the view is installed, and requests the view in
// which the decisions take effect.
func (s *Namespace) finishOldReplicas(c *viewplan.Namespace, list []oldReplicaDecision, whyTooOld string) {
	n := s.n
	counts := s.applyOldReplicaDecisions(list)
	// Both the decisions in list and an operator's pending decision need another view. The operator's decision is
	// still pending if it arrived after this node sent its report for this view.
	if len(list) > 0 || s.commands.setAside.decision.Load() != nil {
		n.control.membership.WantView(n.host.Now())
	}
	if counts[partition.Merge] > 0 {
		n.log.Info("old replicas are merged, because they have missed no delete", "namespace", s.cfg.Name,
			"partitions", counts[partition.Merge])
	}
	reported := c.Plan.SetAside.Replicas != nil && c.Plan.SetAside.Replicas[c.View.Index(n.id)] > 0
	if counts[partition.Keep] > 0 || reported && !s.commands.setAside.logged {
		s.commands.setAside.logged = true
		n.log.Error("replicas set aside: they are too old to merge, and may hold the only copy of some records", "namespace", s.cfg.Name,
			"partitions", len(s.setAsidePartitions()), "records", s.SetAsideRecords(), "cause", whyTooOld,
			"next", SetAsideAdvice(s.cfg.Name, n.control.self.Addr))
	}
}

// applyOldReplicaDecisions merges, drops or sets aside each listed replica, and returns the number of
// replicas per outcome. Only the control plane may call it.
func (s *Namespace) applyOldReplicaDecisions(list []oldReplicaDecision) (counts [partition.Merge + 1]int) {
	if len(list) == 0 {
		return counts
	}
	s.withMigrationCore(func(core *migrate.Core) {
		for _, d := range list {
			core.ApplyDisposal(d.pid, d.Disposal)
			if d.Disposal == partition.Drop {
				s.store.DropPartition(d.pid) // drop explicitly, because a leaving node keeps the records of dropped replicas
			}
			counts[d.Disposal]++
		}
	})
	if counts[partition.Merge] > 0 {
		s.n.absences.Core.SetMerged() // otherwise the next view would find the replicas too old again
	}
	return counts
}

// applyOperatorDecision carries out an operator's decision. Call it just before the replicas are reported.
func (s *Namespace) applyOperatorDecision() {
	d := s.commands.setAside.decision.Swap(nil)
	if d == nil {
		return
	}
	var list []oldReplicaDecision
	for _, pid := range s.setAsidePartitions() {
		list = append(list, oldReplicaDecision{pid, *d})
	}
	s.applyOldReplicaDecisions(list)
}

// isOutdated reports whether this node's replica of a partition may hold records whose tombstones are released.
func (s *Namespace) isOutdated(pid int) bool {
	c := s.CommittedPlan()
	return c != nil && c.Plan.Partitions[pid].IsOutdated(uint16(c.View.Index(s.n.id)))
}

// setAsidePartitions lists the partitions whose replica this node has set aside.
func (s *Namespace) setAsidePartitions() (pids []int) {
	s.WithReplicaStates(func(r *partition.Report) {
		for pid := range r.Replicas {
			if r.Replicas[pid].IsSetAside() {
				pids = append(pids, pid)
			}
		}
	})
	return pids
}

// SetAsideRecords counts the records in the replicas that this node has set aside.
func (s *Namespace) SetAsideRecords() (records int64) {
	for _, pid := range s.setAsidePartitions() {
		records += s.store.Partition(pid).Records
	}
	return records
}

// SetAsideAdvice returns instructions on how to resolve the replicas that the node at addr has set aside.
func SetAsideAdvice(namespace, addr string) string {
	return fmt.Sprintf("run `headroom-node resolve --namespace %s --addr %s` with --merge to keep their records, "+
		"which can bring deleted records back, or with --drop to erase them", namespace, addr)
}

// ResolveSetAside merges or drops the replicas of a namespace that this node has set aside. It returns a description
// of the action for the operator.
func (n *Node) ResolveSetAside(name string, d partition.Disposal) (string, error) {
	s, err := n.namespaceByName(name)
	if err != nil {
		return "", err
	}
	count, records := len(s.setAsidePartitions()), s.SetAsideRecords()
	if count == 0 {
		return "has set aside no replicas of " + name, nil
	}
	if s.CommittedPlan() == nil {
		return "", errors.New("this node has not joined a cluster yet")
	}
	if !n.host.Post(func(now cluster.Instant) {
		s.commands.setAside.decision.Store(&d)
		n.control.membership.WantView(now)
	}) {
		return "", errors.New("this node is overloaded; try again")
	}
	action := "merging"
	if d == partition.Drop {
		action = "dropping"
	}
	n.log.Warn("an operator has resolved the replicas that were set aside",
		"namespace", name, "action", action, "partitions", count, "records", records)
	return fmt.Sprintf("is %s %d replicas of %s with %d records", action, count, name, records), nil
}
