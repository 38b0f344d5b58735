package member

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/partition"
)

// A stand-in replica is one that a node holds only because another node is absent: stopped, failed
// or quiesced. Stand-in replicas are filled after migrate-fill-delay, and only up to
// migrate.StandInLimit. Each node identifies them from the Views that it has seen. Nodes need not
// agree, because the result affects only when replicas are filled.

// absentees tracks the absent nodes whose replicas the cluster has not replaced yet.
type absentees struct {
	delay atomic.Int64 // migrate-fill-delay, in nanoseconds

	mu      sync.Mutex       // guards all below; nothing is called under it
	view    cluster.ViewKey  // the View that list describes
	present []cluster.Member // members of that View that are not quiesced
	list    []absentee       // longest absence first
}

type absentee struct {
	cluster.Member
	since cluster.Instant
}

func activeMembers(members []cluster.Member) []cluster.Member {
	return slices.DeleteFunc(slices.Clone(members), func(m cluster.Member) bool { return m.Quiesced })
}

func hasNode(members []cluster.Member, id cluster.NodeID) bool {
	return slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Node == id })
}

// commit updates the list for a new View. A node that joins for the first time counts as
// the replacement of the node that has been absent longest.
func (a *absentees) commit(now cluster.Instant, v *cluster.View) {
	a.mu.Lock()
	defer a.mu.Unlock()
	present, known := activeMembers(v.Members), len(a.list)
	for _, m := range a.present {
		if !hasNode(present, m.Node) {
			a.list = append(a.list, absentee{m, now})
		}
	}
	size := len(a.present) + known
	a.list = slices.DeleteFunc(a.list, func(x absentee) bool { return hasNode(present, x.Node) })
	replaced := len(present) + len(a.list) - size
	a.list = a.list[min(max(replaced, 0), len(a.list)):]
	a.view = v.Key
	a.present = present
}

// forget empties the list, as all migrations of the View have finished.
func (a *absentees) forget(view cluster.ViewKey) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.view == view {
		a.list = nil
	}
}

// delayedUntil returns when the fill delay ends. The delay counts from the longest absence, so
// further failures do not postpone a repair.
func (a *absentees) delayedUntil() cluster.Instant {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.list) == 0 {
		return 0
	}
	return a.list[0].since.Add(time.Duration(a.delay.Load()))
}

// whole returns v with all absent nodes as active members, or nil if none is absent.
func (a *absentees) whole(v *cluster.View) *cluster.View {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.list) == 0 {
		return nil
	}
	var all []cluster.Member
	for _, x := range a.list {
		all = append(all, x.Member)
	}
	for _, m := range v.Members {
		if !hasNode(all, m.Node) {
			all = append(all, m)
		}
	}
	slices.SortFunc(all, func(x, y cluster.Member) int { return cmp.Compare(y.Node, x.Node) })
	return &cluster.View{Key: v.Key, Members: all}
}

// standIn compares the placement under v with the placement that includes the absent nodes.
// That table is computed on first use, so a failover without a delay does not wait for it.
// While a namespace is being removed, the members that no longer have it count as absent.
func (s *Space) standIn(c *viewplan.Namespace) migrate.StandIn {
	v := c.View
	whole := s.n.absent.whole(v)
	if c.Removing {
		whole = cmp.Or(s.n.absent.whole(s.n.View()), s.n.View())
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
	n.absent.delay.Store(int64(d))
	for _, s := range n.spaces {
		s.mig.mu.Lock()
		s.mig.core.DelayFills(n.absent.delayedUntil())
		s.mig.mu.Unlock()
		n.host.Wake(s)
	}
}

// FillDelayLeft returns how much longer delayed fills wait.
func (n *Node) FillDelayLeft() time.Duration {
	return max(n.absent.delayedUntil().Sub(n.host.Now()), 0)
}

// checkReplicaSpace lets the migration core decline an incomplete replica that a replicated write has made
// grow.
func (s *Space) checkReplicaSpace(pid int) {
	c := s.Committed()
	if c != nil && len(c.Plan.Parts[pid].Fill) > 0 && s.store.Fullness(pid, 0) > migrate.StandInLimit {
		s.migrate(func(core *migrate.Core) { core.CheckSpace(pid) })
	}
}

const (
	// refillEvery is the interval between attempts to get declined replicas, unless usage has
	// fallen by refillGain since the last attempt. An attempt costs a View change, and fails if a
	// single partition is larger than the free space.
	refillEvery = time.Minute
	refillGain  = 0.02
)

// refill describes the last attempt to get declined replicas. Only the control plane uses it.
type refill struct {
	next     cluster.Instant
	fullness float64
}

// wantsRefill reports whether to request a View because there is space for declined replicas.
func (s *Space) wantsRefill(now cluster.Instant) bool {
	if !s.declined.Load() || s.n.leaving.Load() {
		return false
	}
	s.mig.mu.Lock()
	fullness, ok := s.mig.core.Reclaimable()
	s.mig.mu.Unlock()
	if !ok || now < s.refill.next && fullness > s.refill.fullness-refillGain {
		return false
	}
	s.refill = refill{now.Add(refillEvery), fullness}
	s.n.log.Info("there is space for declined replicas again: re-replication resumes", "namespace", s.cfg.Name)
	return true
}
