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

// standIn compares the placement under v with the placement that includes the absent nodes.
// That table is computed on first use, so a failover without a delay does not wait for it.
// While a namespace is being removed, the members that no longer have it count as absent.
func (s *Space) standIn(c *viewplan.Namespace) migrate.StandIn {
	v := c.View
	whole := s.n.absent.Whole(v)
	if c.Removing {
		whole = cmp.Or(s.n.absent.Whole(s.n.View()), s.n.View())
	}
	if whole == nil {
		return nil
	}
	table := sync.OnceValue(func() *partition.Table { return s.n.cfg.Table(whole, s.cfg.RF) })
	return func(pid int, member uint16) bool {
		id := v.Members[member].Node
		return !slices.ContainsFunc(table().Replicas(pid), func(m uint16) bool { return whole.Members[m].Node == id })
	}
}

// SetFillDelay sets how long after a node's departure the others wait before they
// re-replicate its partitions. A change also applies to fills that are waiting.
func (n *Node) SetFillDelay(d time.Duration) {
	n.absent.SetDelay(d)
	for _, s := range n.spaces {
		s.mig.mu.Lock()
		s.mig.core.DelayFills(n.absent.DelayedUntil())
		s.mig.mu.Unlock()
		n.host.Wake(s)
	}
}

// FillDelayLeft returns how much longer delayed fills wait.
func (n *Node) FillDelayLeft() time.Duration {
	return max(n.absent.DelayedUntil().Sub(n.host.Now()), 0)
}

// checkReplicaSpace lets the migration core decline an incomplete replica that a replicated write has made
// grow.
func (s *Space) checkReplicaSpace(pid int) {
	c := s.Committed()
	if c != nil && len(c.Plan.Parts[pid].Fill) > 0 && s.store.Fullness(pid, 0) > migrate.StandInLimit {
		s.migrate(func(core *migrate.Core) { core.CheckSpace(pid) })
	}
}

// wantsRefill reports whether to request a View because there is space for declined replicas.
func (s *Space) wantsRefill(now cluster.Instant) bool {
	if !s.repairs.declined.Load() || s.n.leaving.Load() {
		return false
	}
	s.mig.mu.Lock()
	fullness, ok := s.mig.core.Reclaimable()
	s.mig.mu.Unlock()
	if !ok || !s.repairs.refill.Try(now, fullness) {
		return false
	}
	s.n.log.Info("there is space for declined replicas again: re-replication resumes", "namespace", s.cfg.Name)
	return true
}
