// Package repair tracks the reasons to repair replicas, and decides when a repair is due: nodes that are
// absent (Absentees), replicas that may have diverged (Divergence), and replicas that were declined for
// lack of space (Refill). Package member requests the View in which package migrate does the repair.
package repair

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
)

// A stand-in replica is one that a node holds only because another node is absent: stopped, failed
// or quiesced. Stand-in replicas are filled after migrate-fill-delay, and only up to
// migrate.StandInLimit. Each node identifies them from the Views that it has seen. Nodes need not
// agree, because the result affects only when replicas are filled.

// Absentees tracks the absent nodes whose replicas the cluster has not replaced yet. It is
// safe for concurrent use.
type Absentees struct {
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

// ActiveMembers returns the members that are not quiesced.
func ActiveMembers(members []cluster.Member) []cluster.Member {
	return slices.DeleteFunc(slices.Clone(members), func(m cluster.Member) bool { return m.Quiesced })
}

func hasNode(members []cluster.Member, id cluster.NodeID) bool {
	return slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Node == id })
}

// Resume sets the members of the last View that the previous process committed.
func (a *Absentees) Resume(last *cluster.View) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.present = ActiveMembers(last.Members)
}

// SetDelay sets migrate-fill-delay.
func (a *Absentees) SetDelay(d time.Duration) { a.delay.Store(int64(d)) }

// Commit updates the list for a new View. A node that joins for the first time counts as
// the replacement of the node that has been absent longest.
func (a *Absentees) Commit(now cluster.Instant, v *cluster.View) {
	a.mu.Lock()
	defer a.mu.Unlock()
	present, known := ActiveMembers(v.Members), len(a.list)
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

// Forget empties the list, as all migrations of the View have finished.
func (a *Absentees) Forget(view cluster.ViewKey) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.view == view {
		a.list = nil
	}
}

// DelayedUntil returns when the fill delay ends. The delay counts from the longest absence, so
// further failures do not postpone a repair.
func (a *Absentees) DelayedUntil() cluster.Instant {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.list) == 0 {
		return 0
	}
	return a.list[0].since.Add(time.Duration(a.delay.Load()))
}

// Whole returns v with all absent nodes as active members, or nil if none is absent.
func (a *Absentees) Whole(v *cluster.View) *cluster.View {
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
