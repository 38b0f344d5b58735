package member

import (
	"slices"
	"sync"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/txn"
	"headroom/node/lineage"
	"headroom/node/partition"
)

// differ tracks replicas that count as equal but may have diverged, because a record is corrupt
// here or a member had no space for a write until the write was abandoned. The next report lists
// them, and the acting master compares them. This node requests a new View as soon as a comparison
// can help.
type differ struct {
	mu      sync.Mutex       // a leaf lock; guards all below
	lacking []txn.Lacking    // oldest first; no duplicates since the last report
	told    int              // number of entries of lacking that the last report included
	stopped []cluster.NodeID // members that reject writes
}

func (u *differ) note(list []txn.Lacking) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, l := range list {
		if !slices.Contains(u.lacking[u.told:], l) {
			u.lacking = append(u.lacking, l)
		}
	}
}

func (u *differ) setStopped(nodes []cluster.NodeID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.stopped = nodes
}

// tell marks the affected partitions in a report.
func (u *differ) tell(r *partition.Report) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.told = len(u.lacking)
	for _, l := range u.lacking {
		r.MayDiffer[l.Partition] |= lineage.Uncompared
	}
}

// committed removes the entries that the View's reports included. The migration core tracks them
// from here on.
func (u *differ) committed() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.lacking, u.told = slices.Clone(u.lacking[u.told:]), 0
}

// WantsComparison reports whether a new View is needed to compare replicas: some may have diverged,
// and the members that lack writes accept writes again. A corrupt record needs a comparison
// regardless of free space.
func (s *Space) WantsComparison() bool {
	c, u := s.plan.Load(), &s.differ
	u.mu.Lock()
	defer u.mu.Unlock()
	if c == nil || len(u.lacking) == 0 {
		return false
	}
	damaged := slices.ContainsFunc(u.lacking, func(l txn.Lacking) bool { return l.Node == 0 })
	return damaged || !slices.ContainsFunc(u.lacking, func(l txn.Lacking) bool {
		return l.Node == s.n.id && s.refusesWrites() || c.View.Index(l.Node) >= 0 && slices.Contains(u.stopped, l.Node)
	})
}
