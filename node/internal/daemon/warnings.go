package daemon

import (
	"slices"
	"time"

	"headroom/node/cluster"
)

// joinWarnings logs why a node has not joined its cluster. Only the reaper's goroutine uses it.
type joinWarnings struct {
	*environment
	dir     *dataDir
	net     *nodeNetwork
	control *controlLoop

	warnedNoPeers         bool   // warnIfNoPeers has logged its warning
	loggedClusterWait     string // the reason that warnIfAwaitingCluster last saw
	checkedAwaitedMembers bool   // warnAwaitedMembers has run its check
}

// warnAwaitedMembers logs, once, which former members this node is waiting for, if the wait exceeds a
// normal startup. See AwaitedNodes in package membership.
func (w *joinWarnings) warnAwaitedMembers() {
	if w.checkedAwaitedMembers || time.Since(w.startedAt) < time.Second {
		return
	}
	w.checkedAwaitedMembers = true
	w.control.post(func(now cluster.Instant) {
		var list []string
		for _, id := range w.core.Membership().AwaitedNodes(now) {
			if i := w.dir.meta.View.Index(id); i >= 0 {
				list = append(list, id.String()+" at "+w.dir.meta.View.Members[i].Addr)
			}
		}
		if list != nil && !w.core.IsRemoved() {
			w.log.Warn("waiting for members of the previous view; if none responds within 10 s of startup, this node will serve without them",
				"members", list)
		}
	})
}

// warnIfAwaitingCluster logs what the node waits for before it serves, whenever that changes after a normal startup.
func (w *joinWarnings) warnIfAwaitingCluster() {
	why := w.core.WhyAwaitingCluster()
	if why == w.loggedClusterWait || time.Since(w.startedAt) < noPeersWarningDelay {
		return
	}

	w.loggedClusterWait = why
	if why != "" {
		w.log.Warn("declining requests until the cluster is found; start the missing nodes, or repair the network to them", "why", why)
	}
}

// noPeersWarningDelay is how long a node with seeds waits before it warns that no peer responds.
const noPeersWarningDelay = 5 * time.Second

// warnIfNoPeers warns once that no seed answers, and names possible reasons.
func (w *joinWarnings) warnIfNoPeers() {
	h := w.core.PeerSnapshot()
	hasPeers := h != nil && len(h.Peers) > 0
	if hasPeers || len(w.core.Identity.ForeignNodes()) > 0 {
		w.warnedNoPeers = false
		return
	}

	expectsPeers := slices.ContainsFunc(w.cfg.Seeds, func(seed string) bool { return seed != w.addr }) && !w.core.IsRemoved()
	if !expectsPeers || w.warnedNoPeers || time.Since(w.startedAt) < noPeersWarningDelay {
		return
	}

	w.warnedNoPeers = true
	w.log.Warn("no other node responds; check the seeds, this node's advertise address, cluster-name, and that all credentials come from the same CA",
		"seeds", w.cfg.Seeds, "advertises", w.addr, "datagrams_not_of_this_cluster", w.net.endpoint.Stats().PulsesGarbage.Load())
}
