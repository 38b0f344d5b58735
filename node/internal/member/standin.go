package member

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/partition"
)

// standInPredicate returns a function that reports whether a member holds a partition only because another node is
// absent. It returns nil if no node is absent. The function compares the View's placement with a second placement
// that includes the absent nodes. The second placement is computed on first use, so a failover without a fill delay
// does not wait for it. Members without a working device count as absent. So do members that no longer have a
// namespace that is being removed.
func (ns *Namespace) standInPredicate(committed *viewplan.Namespace) migrate.StandInFunc {
	v := committed.View
	withAbsent := ns.n.absentees.ViewWithAbsentNodes(v)
	if committed.BeingRemoved {
		withAbsent = cmp.Or(ns.n.absentees.ViewWithAbsentNodes(ns.n.View()), ns.n.View())
	}
	if len(committed.MembersWithoutDevice) > 0 {
		withAbsent = cmp.Or(withAbsent, v)
	}
	if withAbsent == nil {
		return nil
	}
	table := sync.OnceValue(func() *partition.Table { return ns.n.cfg.NewTable(withAbsent, ns.cfg.RF) })
	return func(pid int, member uint16) bool {
		id := v.Members[member].Node
		return !slices.ContainsFunc(table().Replicas(pid), func(m uint16) bool { return withAbsent.Members[m].Node == id })
	}
}

// SetFillDelay sets how long after a node's departure the others wait before they
// re-replicate its partitions. A change also applies to fills that are waiting.
func (at *absenceTracker) SetFillDelay(d time.Duration) {
	at.absentees.SetDelay(d)
	for _, ns := range at.namespaces {
		ns.migration.mu.Lock()
		ns.migration.core.DelayFills(at.absentees.DelayedUntil())
		ns.migration.mu.Unlock()
		at.host.WakeMigration(ns)
	}
}

// FillDelayLeft returns how much longer delayed fills wait.
func (at *absenceTracker) FillDelayLeft() time.Duration {
	return max(at.absentees.DelayedUntil().Sub(at.host.Now()), 0)
}

// AbsentSince returns since when replicas have been missing because nodes are absent or quiesced. mayReturn is false if there is
// no such node, or an operator has removed one.
func (at *absenceTracker) AbsentSince() (since cluster.Instant, mayReturn bool) {
	since, isAbsent := at.absentees.Since(at.host.Now(), at.AbsentNodes())
	return since, isAbsent && !at.absentees.Any(at.records.isBeingRemoved)
}

// checkReplicaSpace is called after a replicated write. If the partition is being filled and its storage is
// fuller than the limit for stand-ins, the migration core may decline the replica.
func (ns *Namespace) checkReplicaSpace(pid int) {
	c := ns.CommittedPlan()
	if c != nil && c.HasFills && len(c.Plan.Partitions[pid].ReplicasToFill) > 0 && ns.store.Fullness(pid, 0) > ns.Eviction.StandInLimit() {
		ns.withMigrationCore(func(core *migrate.Core) { core.CheckSpace(pid) })
	}
}

// claimRefillAttempt reports whether to request a View because there is space for declined replicas again. If so, it
// records the attempt, because attempts are rate-limited.
func (ns *Namespace) claimRefillAttempt(now cluster.Instant) bool {
	if !ns.repairs.hasDeclinedReplicas.Load() || ns.n.leaving.Load() {
		return false
	}
	ns.migration.mu.Lock()
	fullness, ok := ns.migration.core.HasSpaceForDeclined()
	ns.migration.mu.Unlock()
	if !ok || !ns.repairs.refill.Allow(now, fullness) {
		return false
	}
	ns.n.log.Info("there is space for declined replicas again: re-replication resumes", "namespace", ns.cfg.Name)
	return true
}
