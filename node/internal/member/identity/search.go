package identity

import (
	"slices"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/registry"
	"headroom/node/internal/protocol/viewplan"
)

// search is the state of a process's search for its cluster.
//
// A node without records cannot tell a new cluster from one that it cannot reach. It therefore reports whether it
// misses a node, and the plan of the view decides whether partitions may start empty (viewplan.Cluster.Searching).
type search struct {
	found           bool                     // this process has committed a view whose members were not searching
	blocksService   bool                     // a namespace of the current view awaits the cluster
	blocksStrong    bool                     // a namespace cannot become strong until the search ends
	reportedMissing bool                     // the last report had origin.Origin.MissesNodes
	unreached       atomic.Pointer[[]string] // the addresses that were missing at the last check
	staleSeeds      atomic.Pointer[[]string] // see Tracker.StaleSeeds
}

// SkipSearch lets this process serve empty partitions without having found its cluster. Call it before the first view.
func (t *Tracker) SkipSearch() { t.search.found = true }

// commitSearch adopts the outcome of the search in a view.
func (t *Tracker) commitSearch(plans *viewplan.Cluster) {
	t.search.found = !plans.Searching
	t.search.blocksService = slices.ContainsFunc(t.namespaces, func(ns *Namespace) bool { return plans.Namespaces[ns.name].AwaitsCluster })
	t.heartbeat.SetSearching(t.search.blocksService)

	awaitsStrong := func(ns *Namespace) bool { return plans.Namespaces[ns.name].WhyNotStrong != "" }
	t.search.blocksStrong = plans.Searching && slices.ContainsFunc(t.namespaces, awaitsStrong)
}

// missesNodes reports whether a node outside members may hold the cluster's records.
func (t *Tracker) missesNodes(members []cluster.Member) bool {
	records := t.cfg.Node.Records()
	unreached := t.heartbeat.UnreachedSeeds(members, records.Select(registry.Record.IsRemoved), t.cfg.CountNodes)
	for _, former := range records.Select(registry.Record.IsPresent) {
		isBack := slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Node == former.Node || m.Addr == former.Addr })
		if !isBack && !slices.Contains(unreached, former.Addr) {
			unreached = append(unreached, former.Addr)
		}
	}
	t.search.unreached.Store(&unreached)

	// A wiped node may be its own only seed, and then depends on the others to contact it.
	return len(unreached) > 0 || (len(members) == 1 && t.heartbeat.MayYetBeContacted())
}

// SearchNeedsView reports whether a new view of the same members could end the search. That is the case if this
// node's last report said that nodes were missing, and none is missing any more.
func (t *Tracker) SearchNeedsView() bool {
	isAwaited := t.search.blocksService || t.search.blocksStrong
	return isAwaited && t.search.reportedMissing && !t.cfg.Node.IsFrozen() && !t.missesNodes(t.cfg.Node.View().Members)
}

// UnreachedAddrs returns the seeds and former members that the search waits for. It may be called from any goroutine.
func (t *Tracker) UnreachedAddrs() []string {
	if addrs := t.search.unreached.Load(); addrs != nil {
		return *addrs
	}
	return nil
}

// refreshStaleSeeds publishes the result of StaleSeeds.
func (t *Tracker) refreshStaleSeeds() {
	var remembered []cluster.Member
	if t.cfg.Dir != nil {
		remembered = t.cfg.Node.Records().Select(registry.Record.IsRemoved)
	}
	if v := t.cfg.Node.View(); v != nil {
		t.search.staleSeeds.Store(new(t.heartbeat.UnreachedSeeds(v.Members, remembered, func(string) int { return 1 })))
	}
}

// StaleSeeds returns the seeds that a search would wait for after a restart of the current members. It may be called from
// any goroutine.
func (t *Tracker) StaleSeeds() []string {
	if addrs := t.search.staleSeeds.Load(); addrs != nil {
		return *addrs
	}
	return nil
}
