package identity

import (
	"cmp"
	"errors"
	"io/fs"
	"slices"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/internal/member/statefile"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/wire"
)

// The file node.search exists while a restarted node searches. It holds the node's last view from before the search,
// as encoded by wire.AppendView, because the views of the search replace that view in node.meta.
const (
	searchFile  = "node.search"
	searchMagic = "HDRMSRC1"
)

// search is the state of a process's search for its cluster.
//
// A node without records cannot tell a new cluster from one that it cannot reach. It therefore reports whether it
// misses a node, and the plan of the view decides whether partitions may start empty (viewplan.Cluster.Searching).
type search struct {
	found           bool                     // this process has committed a view whose members were not searching
	blocksService   bool                     // a namespace of the current view awaits the cluster
	reportedMissing bool                     // the last report had origin.Origin.MissesNodes
	unreached       atomic.Pointer[[]string] // the addresses that were missing at the last check
	lastView        cluster.View             // the last view before the search
	isStored        bool                     // searchFile exists
}

// FormerMembers returns the nodes that may hold the cluster's records. last is the last view of the previous process. Call
// it before Start.
func (t *Tracker) FormerMembers(last *cluster.View) []cluster.Member {
	t.search.lastView = *last
	if t.cfg.Dir == nil {
		return last.Members
	}

	b, err := statefile.Read(t.cfg.Dir, searchFile, searchMagic)
	if errors.Is(err, fs.ErrNotExist) {
		return last.Members
	}
	t.search.isStored = true

	r := wire.NewReader(b)
	stored := wire.ReadView(&r)
	if err := cmp.Or(err, r.Done()); err != nil {
		t.cfg.Log.Warn("ignoring the stored former members", "err", err)
		return last.Members
	}
	t.search.lastView = stored
	return stored.Members
}

// storeSearch creates or removes searchFile, so that a restart does not end the wait for the former members.
func (t *Tracker) storeSearch() {
	wanted := t.search.blocksService && len(t.search.lastView.Members) > 1
	if t.cfg.Dir == nil || wanted == t.search.isStored {
		return
	}

	var err error
	if wanted {
		err = statefile.Write(t.cfg.Dir, searchFile, searchMagic, wire.AppendView(nil, &t.search.lastView))
	} else if err = t.cfg.Dir.Remove(searchFile); err == nil {
		err = t.cfg.Dir.Sync()
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.cfg.Log.Error("cannot store whether this node waits for its former members", "err", err)
		return
	}
	t.search.isStored = wanted
}

// SkipSearch lets this process serve empty partitions without having found its cluster. Call it before the first view.
func (t *Tracker) SkipSearch() { t.search.found = true }

// commitSearch adopts the outcome of the search in a view.
func (t *Tracker) commitSearch(m *viewplan.Cluster) {
	t.search.found = !m.Searching
	t.search.blocksService = slices.ContainsFunc(t.namespaces, func(s *Namespace) bool { return m.Namespaces[s.name].AwaitsCluster })
	t.heartbeat.SetSearching(t.search.blocksService)
	t.storeSearch()
}

// missesNodes reports whether a node outside members may hold the cluster's records.
func (t *Tracker) missesNodes(members []cluster.Member) bool {
	unreached := t.heartbeat.UnreachedAddrs(members, t.cfg.CountNodes)
	t.search.unreached.Store(&unreached)

	// A wiped node may be its own only seed, and then depends on the others to contact it.
	return len(unreached) > 0 || len(members) == 1 && t.heartbeat.MayYetBeContacted()
}

// SearchNeedsView reports whether this node has stopped missing nodes since its last report, so that a view of the same
// members could end the search.
func (t *Tracker) SearchNeedsView() bool {
	return t.search.blocksService && t.search.reportedMissing && !t.cfg.Node.IsFrozen() && !t.missesNodes(t.cfg.Node.View().Members)
}

// UnreachedAddrs returns the seeds and former members that the search waits for. It may be called from any goroutine.
func (t *Tracker) UnreachedAddrs() []string {
	if addrs := t.search.unreached.Load(); addrs != nil {
		return *addrs
	}
	return nil
}
