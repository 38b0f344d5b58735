package redis

import (
	"cmp"
	"slices"
	"strings"

	"headroom/loadgen/serverinfo"
	"headroom/planner/internal/observe"
	"headroom/planner/requirements"
	"headroom/planner/store/valkey"
	"headroom/workloads/display"
)

// ConfigDirectives are the directives that a new configuration must keep and INFO does not report.
var ConfigDirectives = append(valkey.InheritedDirectiveNames(),
	"save", "appendonly", "appendfsync", "notify-keyspace-events", "min-replicas-to-write", "cluster-node-timeout")

// aofPoliciesByStrength lists the values of store.aof from the weakest guarantee to the strongest.
var aofPoliciesByStrength = []string{"", "no", "everysec", "always"}

// MergeSettings merges the guarantees of one process into the settings, keeping the stronger ones.
// It assumes the strongest guarantee where the configuration is unknown.
func MergeSettings(seen *observe.Observation, config serverinfo.Table, hasAOF bool) {
	settings := &seen.Settings
	save, known := config["save"]
	settings.Snapshots = settings.Snapshots || save != "" || !known
	if requirements.SavePattern.MatchString(save) {
		settings.SnapshotSchedule = cmp.Or(settings.SnapshotSchedule, save)
	}

	if hasAOF || config["appendonly"] == "yes" {
		rank := slices.Index(aofPoliciesByStrength, config["appendfsync"])
		if rank < 1 { // the file is written, but its policy is unknown
			rank, known = len(aofPoliciesByStrength)-1, false
		}
		settings.AOF = aofPoliciesByStrength[max(rank, slices.Index(aofPoliciesByStrength, settings.AOF))]
	}
	if !known {
		seen.MarkUnknown(requirements.UnknownPersistence)
	}

	// Without K or E, the server publishes no events.
	if events := config["notify-keyspace-events"]; strings.ContainsAny(events, "KE") && requirements.EventsPattern.MatchString(events) {
		settings.KeyspaceEvents = events
		seen.AddDependency(requirements.KeyspaceEvents)
	}

	settings.MinReplicas = max(settings.MinReplicas, int(min(config.Sum("min-replicas-to-write"), requirements.MaxCopies)))
	if seen.CurrentCluster.Shards > 1 {
		// The directive is in milliseconds, and NodeTimeout is in seconds.
		settings.NodeTimeout = max(settings.NodeTimeout, min(config.Sum("cluster-node-timeout")/1000, 3600))
	}
}

// RecordConfig records the directives of the first primary whose configuration could be read, and warns if another differs.
func RecordConfig(seen *observe.Observation, configs []serverinfo.Table) {
	var differing []string
	for _, config := range configs {
		list := valkey.InheritedConfig(seen.CurrentCluster.Store, config)
		if seen.Settings.Config == nil {
			seen.Settings.Config = list
		}
		for _, d := range slices.Concat(list, seen.Settings.Config) {
			isInOnlyOne := slices.Contains(list, d) != slices.Contains(seen.Settings.Config, d)
			if len(config) > 0 && isInOnlyOne {
				differing = append(differing, d.Name)
			}
		}
	}
	slices.Sort(differing)
	if len(differing) > 0 {
		seen.Warn("The primaries differ in %s. store.config has the values of the first.", strings.Join(slices.Compact(differing), ", "))
	}
}

// ApplyPersistence applies the persistence settings to the namespace, and warns if they were assumed. why is the reason
// to give if the configuration is unknown.
func ApplyPersistence(seen *observe.Observation, ns *observe.Namespace, why string) {
	c := &seen.Settings
	ns.Flash, ns.SyncWrite = c.AOF != "", c.AOF == "always"
	if !seen.CurrentCluster.IsUnknown(requirements.UnknownPersistence) {
		return
	}
	assumed := "snapshots"
	if c.AOF == "always" {
		assumed += " and appendfsync always"
	}
	seen.Warn("The persistence settings and keyspace notifications are unknown, because %s. The requirements assume %s; correct them under \"store\".", why, assumed)
}

// recordRedisServers records the version, layout and settings of the servers.
func recordRedisServers(seen *observe.Observation, primaries, replicas []*redisServer, ns *observe.Namespace) {
	today := &seen.CurrentCluster
	today.Store, today.Shards = StoreIDFromInfo(primaries[0].Info), len(primaries)
	recordRedisLayout(seen, primaries)
	var configs []serverinfo.Table
	for _, server := range slices.Concat(primaries, replicas) {
		if ram := server.Info.Sum("total_system_memory"); ram > 0 {
			today.Memory = min(cmp.Or(today.Memory, ram), ram)
		}
		if policy := server.Info["maxmemory_policy"]; requirements.IsEvictionPolicy(policy) {
			seen.Settings.EvictionPolicy = cmp.Or(seen.Settings.EvictionPolicy, policy)
		}
		config := server.Config
		if aof := server.Info.Sum("aof_enabled") > 0; len(config) > 0 || aof || slices.Contains(primaries, server) {
			MergeSettings(seen, config, aof)
		}
		configs = append(configs, config)
	}
	RecordConfig(seen, configs[:len(primaries)])
	ApplyPersistence(seen, ns, "the server rejects CONFIG GET or hides them")
}

// recordRedisLayout counts machines and replicas, and finds single points of failure.
func recordRedisLayout(seen *observe.Observation, primaries []*redisServer) {
	primariesOnHost := map[string]int{}
	for _, p := range primaries {
		primariesOnHost[p.Host]++
		if len(primaries) > 1 && 2*primariesOnHost[p.Host] >= len(primaries) {
			seen.SinglePointOfFailure = "one server runs half of the primaries or more"
		}
	}

	replicas := 0
	hosts := map[string]bool{}
	for _, p := range primaries {
		hosts[p.Host] = true
		hasRemoteReplica := false
		for _, r := range p.Replicas {
			if !r.IsOnline {
				seen.AddFault(requirements.ReplicaDown, r.Addr)
			} else if r.Host != p.Host {
				hasRemoteReplica = true
			}
			hosts[r.Host] = true
			replicas++
		}
		if !hasRemoteReplica {
			seen.SinglePointOfFailure = "a primary has no replica on another server"
		}
	}

	from := display.Plural(len(primaries), "master") + " and " + display.Plural(replicas, "replica")
	seen.Servers = observe.SourcedValue{Value: float64(len(hosts)), Source: "addresses of " + from}
	seen.Copies = observe.SourcedValue{Value: min(1+float64(replicas/len(primaries)), requirements.MaxCopies), Source: from}
}
