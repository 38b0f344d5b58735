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
	"headroom/node/status"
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
func (ns *Namespace) whyReplicasAreTooOld(committed *viewplan.Namespace) string {
	if slices.Contains(committed.Overruled, ns.n.id) {
		return "this node's side of a network partition removed the other side by force, but that side went on serving"
	}

	self, purged := uint16(committed.View.Index(ns.n.id)), ns.n.absences.TombstonePurges().ViewCounter
	missedPurge := false
	ns.WithReplicaStates(func(r *partition.Report) {
		for pid := range committed.Plan.Partitions {
			part := &committed.Plan.Partitions[pid]
			isTooOld := slices.Contains(part.SetAside, self) || slices.Contains(part.DropAsTooOld, self)
			if isTooOld && r.Replicas[pid].Key.Counter < purged {
				missedPurge = true
			}
		}
	})

	if missedPurge {
		return "the cluster has purged tombstones that they lack"
	}
	return fmt.Sprintf("their data has been absent for longer than %v", ns.n.cfg.MaxAbsence)
}

// planOldReplicaDisposal decides what happens to this node's replicas that a new view finds too old to
// merge. Call it before the view is installed.
func (ns *Namespace) planOldReplicaDisposal(committed *viewplan.Namespace) (list []oldReplicaDecision) {
	if ns.IsStrong() {
		return nil
	}
	ns.provenance.Commit(committed)
	self := uint16(committed.View.Index(ns.n.id))
	ns.WithReplicaStates(func(r *partition.Report) {
		for pid := range committed.Plan.Partitions {
			if k := r.Replicas[pid]; slices.Contains(committed.Plan.Partitions[pid].SetAside, self) && !k.IsSetAside() {
				old := partition.OldReplica{Partition: pid, Member: self, Copy: k, Regimes: ns.store.Regimes(pid),
					CommitsOnMaster: ns.cfg.CommitMaster}
				disposal := committed.Plan.DecideDisposal(ns.cfg.Name, &old)
				if disposal == partition.Merge && slices.Contains(committed.Overruled, ns.n.id) {
					disposal = partition.Keep // this side may have revived partitions, and written over records that it lacked
				}
				list = append(list, oldReplicaDecision{pid, disposal})
			}
		}
	})
	return list
}

// finishOldReplicas carries out the result of planOldReplicaDisposal after the view is installed, and requests the view in
// which the decisions take effect.
func (ns *Namespace) finishOldReplicas(committed *viewplan.Namespace, list []oldReplicaDecision, whyTooOld string) {
	n := ns.n
	counts := ns.applyOldReplicaDecisions(list)

	// Both the decisions in list and an operator's pending decision need another view. The operator's decision is
	// still pending if it arrived after this node sent its report for this view.
	if len(list) > 0 || ns.commands.setAside.decision.Load() != nil {
		n.control.membership.WantView(n.host.Now())
	}

	if counts[partition.Merge] > 0 {
		n.log.Info("old replicas are merged, because they have missed no delete", "namespace", ns.cfg.Name,
			"partitions", counts[partition.Merge])
	}

	// Replicas that an earlier process has set aside are logged too, but only once.
	reported := committed.Plan.SetAside.Replicas != nil && committed.Plan.SetAside.Replicas[committed.View.Index(n.id)] > 0
	hasUnlogged := reported && !ns.commands.setAside.logged
	if counts[partition.Keep] > 0 || hasUnlogged {
		ns.commands.setAside.logged = true
		n.log.Error("replicas set aside: they are too old to merge, and may hold the only copy of some records", "namespace", ns.cfg.Name,
			"partitions", len(ns.setAsidePartitions()), "records", ns.SetAsideRecords(), "cause", whyTooOld,
			"next", (&status.SetAside{Addr: n.control.self.Addr}).Advice(ns.cfg.Name))
	}
}

// applyOldReplicaDecisions merges, drops or sets aside each listed replica, and returns the number of
// replicas per outcome. Only the control plane may call it.
func (ns *Namespace) applyOldReplicaDecisions(list []oldReplicaDecision) (counts [partition.Merge + 1]int) {
	if len(list) == 0 {
		return counts
	}
	ns.withMigrationCore(func(core *migrate.Core) {
		for _, d := range list {
			core.ApplyDisposal(d.pid, d.Disposal)
			if d.Disposal == partition.Drop {
				ns.store.DropPartition(d.pid) // drop explicitly, because a leaving node keeps the records of dropped replicas
			}
			counts[d.Disposal]++
		}
	})
	if counts[partition.Merge] > 0 {
		ns.n.absences.Core.SetMerged() // otherwise the next view would find the replicas too old again
	}
	return counts
}

// applyOperatorDecision carries out an operator's decision. Call it just before the replicas are reported.
func (ns *Namespace) applyOperatorDecision() {
	d := ns.commands.setAside.decision.Swap(nil)
	if d == nil {
		return
	}
	var list []oldReplicaDecision
	for _, pid := range ns.setAsidePartitions() {
		list = append(list, oldReplicaDecision{pid, *d})
	}
	ns.applyOldReplicaDecisions(list)
}

// isOutdated reports whether this node's replica of a partition may hold records whose tombstones are purged.
func (ns *Namespace) isOutdated(pid int) bool {
	committed := ns.CommittedPlan()
	return committed != nil && committed.Plan.Partitions[pid].IsOutdated(uint16(committed.View.Index(ns.n.id)))
}

// setAsidePartitions lists the partitions whose replica this node has set aside.
func (ns *Namespace) setAsidePartitions() (pids []int) {
	ns.WithReplicaStates(func(r *partition.Report) {
		for pid := range r.Replicas {
			if r.Replicas[pid].IsSetAside() {
				pids = append(pids, pid)
			}
		}
	})
	return pids
}

// SetAsideRecords counts the records in the replicas that this node has set aside.
func (ns *Namespace) SetAsideRecords() (records int64) {
	for _, pid := range ns.setAsidePartitions() {
		records += ns.store.Partition(pid).Records
	}
	return records
}

// resolveSetAside implements Node.ResolveSetAside.
func (ns *Namespace) resolveSetAside(d partition.Disposal) (string, error) {
	n, name := ns.n, ns.cfg.Name
	count := len(ns.setAsidePartitions())
	records := ns.SetAsideRecords()
	if count == 0 {
		return "has set aside no replicas of " + name, nil
	}
	if ns.CommittedPlan() == nil {
		return "", errors.New("this node has not joined a cluster yet")
	}

	posted := n.host.Post(func(now cluster.Instant) {
		ns.commands.setAside.decision.Store(&d)
		n.control.membership.WantView(now)
	})
	if !posted {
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
