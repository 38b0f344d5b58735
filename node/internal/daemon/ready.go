package daemon

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/status"
)

// These are the values of the query parameter "check" of /readyz. Each check requires that clients can
// read records through this node.
const (
	// checkRejoined is the default, for load balancers. If the node started empty, it must also have found its cluster.
	// If it joined running nodes, the resulting migrations must have ended. It must also be able to store records,
	// and no strong-consistency namespace may have lost its majority.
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
	*environment
	dir         *dataDir
	certs       *certStore
	revocations *revocationSync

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

// update records the lease and the end of the migrations. The periodic tasks call it too, so that the
// result does not depend on the timing of probes.
func (r *readiness) update() {
	if now := r.core.Now(); now.HasLease() {
		r.lastLeaseAt.Store(int64(now.Mono))
	}
	if !r.rejoined.Load() && r.core.JoinedRunningNodes() && (r.core.WhyMigrating() == "" || r.detectMigrationStall()) {
		r.rejoined.Store(true)
	}
}

// detectMigrationStall reports whether the cluster's migrations have made no progress for migrationStallTimeout. It
// records any progress for the next call.
func (r *readiness) detectMigrationStall() bool {
	now := r.monotonicNow()
	sum, _ := r.core.ClusterProgress(r.core.View())
	if last := r.progress.Load(); last != nil && last.partitions == sum.Partitions && last.bytes == sum.Bytes {
		return now.Sub(last.since) >= migrationStallTimeout
	}
	r.progress.Store(&migrationsLeft{sum.Partitions, sum.Bytes, now})
	return false
}

// whyNotReady returns the reason why the node fails a check, or "" if it passes.
func (r *readiness) whyNotReady(check string) string {
	r.update()
	if why := cmp.Or(r.whyOutOfService(check), r.certs.expiryProblem(time.Now())); why != "" {
		return why
	}

	// A missing roster fails only the default check. It waits for all nodes, whose start may wait for the other checks.
	if why := r.core.WhyNoRecords(); why != "" && (why != member.NoRosterReason || check == checkRejoined) {
		return why
	}

	switch {
	case check != checkServing && r.core.AllDevicesFailed():
		return member.NoDeviceReason
	case check == checkRedundant && r.core.WhyAwaitingCluster() != "": // the other checks need only one namespace that serves
		return r.core.WhyAwaitingCluster()
	case check == checkRejoined && r.core.JoinedRunningNodes() && !r.rejoined.Load():
		return r.core.WhyMigrating()
	case check == checkRedundant && r.core.IsSeparated(),
		check == checkRejoined && r.core.IsSeparated() && r.core.IsEmpty():
		return "this node has restarted and has not found its cluster; if it is meant to be the only node, restart it once more"
	case check == checkRedundant:
		return cmp.Or(r.dir.problem(), r.core.WhyNotRedundant())
	}
	return ""
}

// whyOutOfService returns the reason why the node counts as not serving for the given check, or "" if it serves.
func (r *readiness) whyOutOfService(check string) string {
	if p := r.dir.storeFailure.Load(); p != nil {
		return *p
	}

	// A node stays ready during a failover; see failoverHeartbeats.
	s := r.state()
	inFailover := (s == "waiting" || s == "frozen") && r.servedRecently()
	if inFailover && check != checkRedundant {
		return ""
	}

	switch s {
	case "serving":
		return ""
	case "waiting":
		return "waiting for the other members to confirm this node (no lease); see status for broken links"
	case "unstored":
		return s + ": " + r.dir.problem()
	case "slow":
		return s + ": " + slownessProblem(r.core)
	case "wrong-clock":
		return s + ": " + clockProblem(r.core)
	case "rejected":
		return s + ": " + cmp.Or(r.core.FatalProblem(), r.core.RejectionReason())
	case "joining":
		return cmp.Or(r.core.WhyAwaitingCluster(), s)
	case status.MemberRemoved:
		return s + ": " + r.core.RemovedReason()
	case "revoked":
		return s + ": " + r.revocations.revokedProblem()
	default:
		return s
	}
}

// servedRecently reports whether the node had a lease within the duration of a failover.
func (r *readiness) servedRecently() bool {
	at := cluster.Instant(r.lastLeaseAt.Load())
	return at != 0 && r.monotonicNow().Sub(at) < r.cfg.failoverDuration()
}

func (c *Config) failoverDuration() time.Duration {
	return failoverHeartbeats * cmp.Or(c.HeartbeatInterval, heartbeat.DefaultInterval)
}

// state returns the name of the node's state, such as "serving"; see Status.State.
func (r *readiness) state() string {
	switch {
	case strings.HasPrefix(r.core.FatalProblem(), member.CannotJoinPrefix), r.core.RejectionReason() != "":
		return "rejected"
	case r.core.FatalProblem() != "":
		return "duplicate"
	case r.core.IsLeaving():
		return "leaving"
	case r.core.IsRemoved():
		return status.MemberRemoved
	case r.core.IsWithdrawn():
		return "revoked"
	case clockProblem(r.core) != "":
		return "wrong-clock"
	case r.dir.isBlocking():
		return "unstored"
	case r.core.IsExcludedAsSlow():
		return status.StateSlow
	case r.core.View() == nil, !slices.ContainsFunc(r.namespaces, func(ns *namespace) bool { return !ns.AwaitsCluster() }):
		return "joining"
	case r.core.IsFrozen():
		return "frozen"
	}
	if now := r.core.Now(); !now.HasLease() {
		return "waiting" // the node has no lease: a link is broken, or the others have formed a View without it
	}
	return "serving"
}
