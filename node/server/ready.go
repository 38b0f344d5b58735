package server

import (
	"cmp"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/internal/protocol/heartbeat"
)

// These are the values of the query parameter "check" of /readyz. Each check requires that clients can
// read records through this node.
const (
	// checkRejoined is the default, for load balancers. If the node started empty, it must also have found its cluster.
	// If it joined running nodes, the resulting migrations must have ended. It must also be able to store records.
	checkRejoined = ""
	// checkServing requires only that clients can read records through this node.
	checkServing = "serving"
	// checkRedundant also requires that the whole cluster is redundant at present. It suits
	// orchestrators that stop a node when all others are ready.
	checkRedundant = "redundant"
)

// failoverHeartbeats is the number of heartbeat intervals for which a node stays ready while it is
// frozen or has no lease. Every failover briefly puts all nodes in that state, and requests wait instead of failing.
const failoverHeartbeats = 20

// migrationStallTimeout is how long a joining node waits for migrations that make no progress.
const migrationStallTimeout = time.Minute

// readiness holds the state from which /readyz decides whether the node is ready.
type readiness struct {
	// rejoined is set once the migrations that followed the node's joining have ended.
	rejoined atomic.Bool
	// lastLeaseAt is the cluster.Instant at which the node was last seen with a lease, or zero.
	lastLeaseAt atomic.Int64
	// progress is the remaining migration work when it last changed, or nil. It is updated only until rejoined is set.
	progress atomic.Pointer[migrationsLeft]
}

// migrationsLeft holds the remaining migration work, and the time since which it has not changed.
type migrationsLeft struct {
	partitions uint32
	bytes      uint64
	since      cluster.Instant
}

// updateReadiness updates n.ready. The periodic tasks call it too, so that the result does not depend on
// the timing of probes.
func (n *Node) updateReadiness() {
	r := &n.ready
	if now := n.core.Now(); now.HasLease() {
		r.lastLeaseAt.Store(int64(now.Mono))
	}
	if !r.rejoined.Load() && n.core.JoinedRunningNodes() && (n.core.WhyMigrating() == "" || n.detectMigrationStall()) {
		r.rejoined.Store(true)
	}
}

// detectMigrationStall reports whether the cluster's migrations have made no progress for migrationStallTimeout. It
// records any progress for the next call.
func (n *Node) detectMigrationStall() bool {
	r, now := &n.ready, n.monotonicNow()
	sum, _ := n.core.ClusterProgress(n.View())
	if last := r.progress.Load(); last != nil && last.partitions == sum.Partitions && last.bytes == sum.Bytes {
		return now.Sub(last.since) >= migrationStallTimeout
	}
	r.progress.Store(&migrationsLeft{sum.Partitions, sum.Bytes, now})
	return false
}

// whyNotReady returns the reason why the node fails a check, or "" if it passes.
func (n *Node) whyNotReady(check string) string {
	n.updateReadiness()
	if why := cmp.Or(n.whyOutOfService(check), n.expiryProblem(time.Now())); why != "" {
		return why
	}

	// A missing roster fails only the default check: deployments wait for the other checks before they set the first roster.
	if why := n.core.WhyNoRecords(); why != "" && (why != member.NoRosterReason || check == checkRejoined) {
		return why
	}

	switch {
	case check != checkServing && n.core.AllDevicesFailed():
		return member.NoDeviceReason
	case check == checkRedundant && n.core.WhyAwaitingCluster() != "": // the other checks need only one namespace that serves
		return n.core.WhyAwaitingCluster()
	case check == checkRejoined && n.core.JoinedRunningNodes() && !n.ready.rejoined.Load():
		return n.core.WhyMigrating()
	case check == checkRedundant && n.core.IsSeparated(),
		check == checkRejoined && n.core.IsSeparated() && n.core.IsEmpty():
		return "this node has restarted and has not found its cluster; if it is meant to be the only node, restart it once more"
	case check == checkRedundant:
		return cmp.Or(n.dir.problem(), n.core.WhyNotRedundant())
	}
	return ""
}

// whyOutOfService returns the reason why the node counts as not serving for the given check, or "" if it serves.
func (n *Node) whyOutOfService(check string) string {
	if p := n.storeFailure.Load(); p != nil {
		return *p
	}

	// A node stays ready during a failover; see failoverHeartbeats.
	s := n.state()
	inFailover := (s == "waiting" || s == "frozen") && n.servedRecently()
	if inFailover && check != checkRedundant {
		return ""
	}

	switch s {
	case "serving":
		return ""
	case "waiting":
		return "waiting for the other members to confirm this node (no lease); see status for broken links"
	case "unstored":
		return s + ": " + n.dir.problem()
	case "slow":
		return s + ": " + n.slownessProblem()
	case "wrong-clock":
		return s + ": " + n.clockProblem()
	case "rejected":
		return s + ": " + cmp.Or(n.core.FatalProblem(), n.core.RejectionReason())
	case "joining":
		return cmp.Or(n.core.WhyAwaitingCluster(), s)
	case MemberRemoved:
		return s + ": " + n.core.RemovedReason()
	case "revoked":
		return s + ": " + n.revokedProblem()
	default:
		return s
	}
}

// servedRecently reports whether the node had a lease within the duration of a failover.
func (n *Node) servedRecently() bool {
	at := cluster.Instant(n.ready.lastLeaseAt.Load())
	return at != 0 && n.monotonicNow().Sub(at) < n.failoverDuration()
}

func (n *Node) failoverDuration() time.Duration {
	return failoverHeartbeats * cmp.Or(n.cfg.HeartbeatInterval, heartbeat.DefaultInterval)
}

// readyz responds with 200 if the node passes the requested check, and otherwise with 503 and the
// reason. The body of a 200 response names the failed devices.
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

	// whyNotReady leaves this out, because a node's start must not wait for the nodes that start after it.
	s := n.Status()
	if v := findLackOfMembers(s); check == checkRedundant && v.LacksMembers() {
		http.Error(w, v.Reason, http.StatusServiceUnavailable)
		return
	}

	fmt.Fprintln(w, "ready")
	for _, d := range s.Devices {
		if d.Error != "" {
			fmt.Fprintf(w, "device %s failed: %s\n", d.Path, d.Error)
		}
	}
}
