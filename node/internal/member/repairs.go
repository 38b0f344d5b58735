package member

import (
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/repair"
	"headroom/node/internal/protocol/txn"
)

// minRepairInterval is the minimum interval between requests for a new View because replicas were lost or
// may have diverged. Repairs within the interval share one View.
const minRepairInterval = time.Second

// repairState holds the reasons for which a namespace needs a new View.
type repairState struct {
	divergence          repair.Divergence
	drainedForNextView  atomic.Bool // this node has drained partitions for the next View
	hasDeclinedReplicas atomic.Bool // this node has declined replicas in the current View

	// Only the control plane uses these fields.
	refill            repair.RefillLimiter
	nextViewRequestAt cluster.Instant // earliest time for the next View request
	restartAt         cluster.Instant // when a cache stops waiting for the absent replicas of unavailable partitions, or zero
}

// ReportCorruptRecord reports that a record of a partition is corrupt. In the next View the replicas are
// compared, and this node gets the record from another. If no node has it, the record is
// unavailable everywhere until it is rewritten; see record.Version.Damaged.
func (ns *Namespace) ReportCorruptRecord(pid int) {
	// Without a second replica there is nothing to compare. A replica whose node returns later is compared anyway.
	if committed := ns.CommittedPlan(); committed != nil && len(committed.Plan.Partitions[pid].WriteSet) > 1 {
		// The entry names no node, so the comparison does not wait for free space.
		ns.repairs.divergence.AddMissedWrites([]txn.MissedWrite{{Partition: pid}})
	}
}

// requestViewForRepairs requests a new View if replicas were lost since this node's last report, or if they
// may have diverged and can be compared.
func (ns *Namespace) requestViewForRepairs(now cluster.Instant) {
	r := &ns.repairs
	// Requests for the drained partitions are waiting for a new View, so request one without delay.
	if !ns.n.frozen.Load() && r.drainedForNextView.Swap(false) {
		ns.n.control.membership.WantView(now)
	}

	if now < r.nextViewRequestAt {
		return
	}
	differ := ns.WantsComparison()
	if differ {
		ns.n.log.Info("comparing replicas, because one may lack a record or have an unreadable one",
			"namespace", ns.cfg.Name)
	}

	mayRestart := r.restartAt != 0 && now >= r.restartAt
	if differ || mayRestart || ns.WantsRepair() || ns.claimRefillAttempt(now) {
		r.nextViewRequestAt = now.Add(minRepairInterval)
		ns.n.control.membership.WantView(now)
	}
}

// WantsComparison reports whether a new View is needed to compare replicas that may have diverged.
func (ns *Namespace) WantsComparison() bool {
	committed := ns.CommittedPlan()
	return committed != nil && ns.repairs.divergence.WantsComparison(committed.View, ns.n.id, ns.rejectsWrites)
}

// rejectsWrites reports whether this node rejects the namespace's writes. It still accepts deletes.
func (ns *Namespace) rejectsWrites() bool { return ns.store.Stats().StopWrites }
