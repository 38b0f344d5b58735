package redis

import (
	"fmt"
	"slices"

	"headroom/loadgen/serverstats"
	"headroom/planner/internal/observe"
	"headroom/planner/requirements"
)

// markFailoverUnchecked records that a condition of a failover could not be read.
func markFailoverUnchecked(seen *observe.Observation, format string, args ...any) {
	seen.MarkUnknown(requirements.UnknownFailover)
	seen.Warn("The failover is not checked, because %s.", fmt.Sprintf(format, args...))
}

// checkWritesAfterPromotion checks the min-replicas-to-write of a replica. After its promotion, only the other replicas of
// its primary are left to satisfy that setting.
func (r *redisSystem) checkWritesAfterPromotion(s *redisServer) {
	if s.info[goodReplicasField] == "" {
		return
	}

	others := -1.0
	for _, p := range r.primaries {
		for _, replica := range redisReplicas(p.info) {
			if p.info["master_replid"] == s.info["master_replid"] && replica["state"] == "online" {
				others++
			}
		}
	}

	const setting = "min-replicas-to-write"
	config, _ := serverstats.ReadRedisConfig(s.request, []string{setting}) // the watch reports a lost connection
	if max(config.Sum(setting), 1) > others {
		r.observation.AddFault(requirements.WritesWouldStop, s.Addr)
	} else if config[setting] == "" {
		markFailoverUnchecked(r.observation, "%s hides its %s", s.Addr, setting)
	}
}

// checkClusterFailover records the obstacles to a failover in one node's view of its cluster.
func checkClusterFailover(seen *observe.Observation, nodes []serverstats.ClusterNode) {
	// A cluster without any replica is a choice, which plans report as a single point of failure.
	hasReplicas := slices.ContainsFunc(nodes, func(n serverstats.ClusterNode) bool { return n.HasFlag("slave") })

	voters, liveVoters := 0, 0
	for _, primary := range nodes {
		if primary.HasOpenSlot {
			seen.AddFault(requirements.OpenSlot, primary.Addr)
		}
		if !primary.HasSlots {
			continue
		}

		voters++
		if !primary.HasFlag("fail", "fail?") {
			liveVoters++
		}
		canReplace := func(n serverstats.ClusterNode) bool {
			return n.PrimaryID == primary.ID && !n.HasFlag("fail", "nofailover")
		}
		if hasReplicas && !slices.ContainsFunc(nodes, canReplace) {
			seen.AddFault(requirements.NoCandidate, primary.Addr)
		}
	}

	// A replica needs the votes of most primaries, and the one that it replaces cannot vote.
	if voters > 0 && liveVoters-1 <= voters/2 {
		seen.AddFault(requirements.NoQuorum)
	}
}
