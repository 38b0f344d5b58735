package prometheus

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strings"
	"time"

	"headroom/loadgen/serverinfo"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/redis"
	"headroom/planner/internal/promql"
	"headroom/planner/requirements"
	"headroom/workloads/display"
)

// replicaLinks records which Redis servers replicate which.
type replicaLinks struct {
	ids   map[string]string // by seriesID; a replica has the replication ID of its primary
	links []promql.Series   // one for each replica
}

// readReplicaLinks reads the links of the servers that sel matches.
func (p *promClient) readReplicaLinks(ctx context.Context, sel promql.Selector) replicaLinks {
	defer func(own promql.Selector) { p.Selector = own }(p.Selector)
	p.Selector = sel
	r := replicaLinks{ids: map[string]string{}, links: p.Query(ctx, "redis_master_link_up{$sel}")}
	for _, s := range p.Query(ctx, "redis_instance_info{$sel}") {
		r.ids[seriesID(s)] = s.Labels["master_replid"]
	}
	return r
}

// replicasOf returns the instances that replicate a primary and have its system labels.
func (r replicaLinks) replicasOf(primary promql.Series) (instances []string) {
	// An exporter that scrapes several servers has each server's URL as the instance. Otherwise the instance is the
	// exporter's own address, so only its host identifies the server.
	_, addr, isURL := strings.Cut(primary.Labels["instance"], "://")
	if !isURL {
		addr = primary.Labels["instance"]
	}
	host, port, _ := net.SplitHostPort(addr)
	within, id := systemSelector(primary.Labels), r.ids[seriesID(primary)]
	for _, s := range r.links {
		if !within.Matches(s.Labels) {
			continue
		}
		replicates := s.Labels["master_host"] == cmp.Or(host, addr) && (!isURL || s.Labels["master_port"] == port)
		if own := r.ids[seriesID(s)]; id != "" && own != "" {
			replicates = id == own
		}
		if replicates {
			instances = append(instances, s.Labels["instance"])
		}
	}
	return instances
}

// observeRedisServers records the version, layout and settings of a Redis system. It returns an error
// if the selector matches only a part of a cluster, several clusters, or one server twice.
func (p *promClient) observeRedisServers(ctx context.Context, s *system, servers *promServers, seen *observe.Observation) error {
	today := &seen.CurrentCluster
	primaries := p.Value(ctx, "count("+s.bytesQuery+")")
	today.Store = redis.StoreIDFromInfo(nil)
	today.Shards = int(max(primaries, 1))

	instances := map[string]string{}
	for _, info := range p.Query(ctx, "redis_instance_info{$sel}") {
		instance, runID := info.Labels["instance"], info.Labels["run_id"]
		if redis.LooksLikeNode(info.Labels) {
			return fmt.Errorf("%s appears to be a Headroom node, whose devices and replicas the Redis exporter omits: "+
				"observe its redis:// address instead", display.Printable(instance))
		}
		if runID != "" && instances[runID] != "" {
			return fmt.Errorf("%s and %s are the same server: select one of them",
				display.Printable(instances[runID]), display.Printable(instance))
		}
		instances[runID] = instance

		today.Store = redis.StoreIDFromInfo(info.Labels)
		if policy := info.Labels["maxmemory_policy"]; requirements.IsEvictionPolicy(policy) {
			seen.Settings.EvictionPolicy = policy
		}
		if server := servers.byTarget[targetOf(info)]; server != nil {
			server.ReplicationID = info.Labels["master_replid"]
		}
	}

	switch shards := p.Value(ctx, "max(redis_cluster_size{$sel})"); {
	case shards > primaries:
		return fmt.Errorf("the cluster has %.0f shards, but only %.0f of their primaries are scraped and selected: widen --selector, or observe the cluster directly",
			shards, primaries)
	case shards > 0 && shards < float64(len(s.primaries)):
		return fmt.Errorf("%d primaries have keys, but none belongs to a cluster of more than %.0f shards: "+
			"name the servers of one cluster in --selector, as in instance=~\"a|b|c\"", len(s.primaries), shards)
	}

	p.observeReplicas(ctx, s, seen)
	today.Memory = p.OptionalValue(ctx, "min(redis_total_system_memory_bytes{$sel})")
	for fault, query := range redisFaultQueries {
		if failing := p.OptionalQuery(ctx, query); len(failing) > 0 {
			seen.AddFault(fault, instancesOf(failing)...)
		}
	}
	p.observeRedisSettings(ctx, seen)
	return nil
}

// redisFaultQueries return a series for each server that has the fault now.
var redisFaultQueries = map[requirements.Fault]string{
	requirements.ReplicaDown: "redis_master_link_up{$sel} == 0",
	requirements.Unavailable: "redis_cluster_state{$sel} == 0 or redis_cluster_slots_ok{$sel} < 16384",
	requirements.Loading:     "redis_loading_dump_file{$sel} == 1" + mastersOnlyFilter,
	requirements.PersistenceFailing: "redis_rdb_last_bgsave_status{$sel} == 0 or redis_aof_last_write_status{$sel} == 0 or " +
		"redis_aof_last_bgrewrite_status{$sel} == 0",
	// The exporter omits the number of replicas in sync. A lag of zero turns the rule off.
	requirements.TooFewReplicas: `redis_connected_slaves{$sel} < ignoring (key) redis_config_value{key="min-replicas-to-write",$sel}` +
		` unless ignoring (key) redis_config_value{key="min-replicas-max-lag",$sel} == 0` + mastersOnlyFilter,
}

// observeRedisClients records the subscribers and the rejected requests of the present. It adds the latter to rates.
func (p *promClient) observeRedisClients(ctx context.Context, seen *observe.Observation, rates observe.Counts) {
	// If a server publishes messages, its only channel may be Sentinel's, so that channel does not count here. If the
	// channel is the application's, its PUBLISH calls already record the dependency.
	const subscribed = `redis_pubsub_patterns{$sel} > 0 or redis_pubsubshard_channels{$sel} > 0 or redis_pubsub_channels{$sel} > 1 or ` +
		`redis_pubsub_channels{$sel} == 1 unless ignoring (cmd) rate(redis_commands_total{cmd="publish",$sel}[$step]) > 0`
	if len(p.OptionalQuery(ctx, subscribed)) > 0 {
		seen.AddDependency(requirements.PubSub)
	}

	for _, s := range p.OptionalQuery(ctx, promRate("redis_errors_total", `err=~"`+strings.Join(redis.RequestErrors, "|")+`",`)) {
		rates[observe.CostCounter(s.Labels["err"])] += s.Value
	}
	redis.RecordRequestErrors(seen, rates, promql.Step.Seconds())
}

func (p *promClient) observeRedisSettings(ctx context.Context, seen *observe.Observation) {
	settings := p.OptionalQuery(ctx, `redis_config_key_value{key=~"`+strings.Join(redis.ConfigDirectives, "|")+`",$sel}`+mastersOnlyFilter)
	var configs []serverinfo.Table
	for _, ofServer := range groupSeries(settings, seriesID) {
		config := serverinfo.Table{}
		for _, setting := range ofServer {
			config[setting.Labels["key"]] = setting.Labels["value"]
		}
		configs = append(configs, config)
	}
	if len(configs) == 0 {
		configs = append(configs, nil)
	}

	aof := p.OptionalValue(ctx, "max(redis_aof_enabled{$sel})") > 0
	for _, config := range configs {
		redis.MergeSettings(seen, config, aof)
	}
	redis.RecordConfig(seen, configs)
	redis.ApplyPersistence(seen, &seen.Namespaces[0], "the exporter runs without --include-config-metrics")
	for _, db := range p.Query(ctx, `sum by (db) (redis_db_keys{db!="db0",$sel}) > 0`) {
		number := observe.ParseNumber(strings.TrimPrefix(db.Labels["db"], "db"))
		redis.RecordDatabaseInUse(seen, int(min(number, 1<<16)))
	}
}

// observeReplicas sets the replication factor, and reports replicas that are not selected.
func (p *promClient) observeReplicas(ctx context.Context, s *system, seen *observe.Observation) {
	primaries := float64(seen.CurrentCluster.Shards)
	replicas := p.OptionalValue(ctx, "sum(redis_connected_slaves{$sel}"+mastersOnlyFilter+")")
	if primary := s.primaries[0]; len(s.primaries) == 1 { // the search includes instances that the selector excludes
		links := p.readReplicaLinks(ctx, systemSelector(primary.Labels))
		replicas = max(replicas, float64(len(links.replicasOf(primary))))
	}
	if selected := seen.Servers.Value - primaries; replicas > selected {
		seen.MarkUnknown(requirements.UnknownReplicas)
		seen.Warn("The primaries have %.0f replicas, but only %.0f are scraped and selected. The reads that the others serve are not counted.",
			replicas, selected)
		seen.Servers = observe.SourcedValue{Value: primaries + replicas, Source: "the primaries and their replicas"}
	}
	seen.Copies = observe.SourcedValue{Value: min(float64(int(seen.Servers.Value/primaries)), requirements.MaxCopies), Source: "servers per master"}
}

// monitoredBySentinel reports whether Sentinel explains the publish/subscribe traffic: there is at most one channel,
// and the message rate is about what a few Sentinels would publish. published is the messages per second on all
// primaries together.
func (p *promClient) monitoredBySentinel(ctx context.Context, seen *observe.Observation, published float64) bool {
	const minRate, maxRate = 0.8 * redis.SentinelMessagesPerSec, 2 * 7 * redis.SentinelMessagesPerSec
	perPrimary := published / float64(seen.CurrentCluster.Shards)
	channels := p.OptionalValue(ctx, "max("+overHistory("max", "redis_pubsub_channels{$sel} + redis_pubsub_patterns{$sel}")+")")
	return seen.Copies.Value > 1 && channels <= 1 && perPrimary >= minRate && perPrimary <= maxRate
}

// observeRedisCosts records the commands that the application depends on and their costs.
func (p *promClient) observeRedisCosts(ctx context.Context, seen *observe.Observation, servers *promServers, rates observe.Counts,
	historySpan time.Duration) {
	const infoBytes = 6000 // about the size of a response to the exporter's INFO
	totals, ns := observe.Counts{}, &seen.Namespaces[0]
	totals.Add(rates, historySpan.Seconds())
	redis.ExcludeFailoverCommands(totals)
	redis.ExcludeSamplingCommands(totals, totals)
	used := seen.CountersInUse(nil, totals)
	seen.AddDependencies(used)
	redis.RecordCommands(seen, used, totals)
	seen.MarkUnknown(requirements.UnknownLargestKey)
	if seen.CurrentCluster.Shards == 1 && p.Value(ctx, "max(redis_cluster_enabled{$sel})") == 0 {
		redis.RecordCrossSlotCommands(seen, used, rates, false)
	}

	query := overHistory("sum", "sum by ("+targetLabels+", cmd) ("+promRate("redis_commands_duration_seconds_total", "")+")")
	for _, s := range p.OptionalQuery(ctx, query) {
		if server := servers.byTarget[targetOf(s)]; server != nil {
			command, _ := redis.Classify(s.Labels["cmd"])
			command.CountTime(server.Rates, s.Labels["cmd"], 1e6*s.Value/server.scrapedSteps)
		}
	}
	servers.each(p.OptionalQuery(ctx, "max_over_time(redis_io_threads_active{$sel}[$period]) > 0"), func(s *promServer, _ float64) {
		s.BusyWaits, s.Saturation.PeakCPU = true, 0
	})
	for _, s := range servers.list { // assume the worst case of two socket calls per operation
		commandCores := (s.Rates[redis.ReadCommandMicros] + s.Rates[redis.WriteCommandMicros]) / 1e6
		socketCores := 2 * redis.SocketCallSeconds * rates.PlannedOps(ns.Name) / float64(seen.CurrentCluster.Shards)
		s.Rates[observe.ActiveCPUTime] = commandCores + socketCores
	}

	redis.AddUnsampledCollections(ns, rates)
	redis.SetCosts(ns, servers.processes(), infoBytes)
}
