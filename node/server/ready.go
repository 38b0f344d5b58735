package server

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"time"
)

// The values of the parameter check of /readyz. Each check requires that the node serves requests.
const (
	// checkRejoined is the default. It also requires that all partitions have had their replicas
	// at some time since this node started. It suits load balancers, because the failure of
	// another node does not fail it.
	checkRejoined = ""
	// checkServing requires nothing else.
	checkServing = "serving"
	// checkRedundant also requires that the whole cluster is redundant at present. It suits
	// orchestrators that stop a node when all others are ready.
	checkRedundant = "redundant"
)

// readiness records what has happened since the node started.
type readiness struct {
	// hadPeers is set if the last View before the start had other members. It is constant after
	// the start.
	hadPeers bool
	// metPeers is set once a View has had other members.
	metPeers atomic.Bool
	// replicated is set once all members have reported that no partition lacks a replica.
	replicated atomic.Bool
}

// updateReadiness sets the flags of n.ready. The chores call it too, so that the flags do not
// depend on the timing of probes.
func (n *Node) updateReadiness() {
	v, r := n.View(), &n.ready
	if v == nil {
		return
	}
	if len(v.Members) > 1 && !r.metPeers.Swap(true) {
		r.replicated.Store(false) // what held for this node alone says nothing about the cluster
	}
	if !r.replicated.Load() && n.core.WhyUnderReplicated() == "" {
		r.replicated.Store(true)
	}
}

// whyNotReady returns the reason why the node fails a check, or "" if it passes.
func (n *Node) whyNotReady(check string) string {
	if p := n.unstored.Load(); p != nil {
		return *p
	}
	switch s := n.state(); {
	case s == "waiting":
		return "waiting for the other members to confirm this node (no lease); see status for broken links"
	case s == "wrong-clock":
		return s + ": " + n.clockProblem()
	case s == "revoked":
		return s + ": " + n.revokedProblem()
	case s != "serving":
		return s
	}
	if why := n.expiryProblem(time.Now()); why != "" {
		return why
	}
	n.updateReadiness()
	switch {
	case check == checkRejoined && !n.ready.replicated.Load():
		return n.core.WhyUnderReplicated()
	case check == checkRedundant && n.ready.hadPeers && !n.ready.metPeers.Load():
		return "this node has restarted and has not found its cluster; if it is meant to be the only node, restart it once more"
	case check == checkRedundant:
		return n.core.WhyNotRedundant()
	}
	return ""
}

// readyz responds with 200 if the node passes the requested check, and otherwise with 503 and the
// reason. A node with a failed device still serves, and the body names the device.
func (n *Node) readyz(w http.ResponseWriter, r *http.Request) {
	check := r.URL.Query().Get("check")
	if check != checkRejoined && check != checkServing && check != checkRedundant {
		http.Error(w, "check must be serving or redundant", http.StatusBadRequest)
		return
	}
	if why := n.whyNotReady(check); why != "" {
		http.Error(w, why, http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "ready")
	for _, d := range n.Status().Devices {
		if d.Error != "" {
			fmt.Fprintf(w, "device %s failed: %s\n", d.Path, d.Error)
		}
	}
}
