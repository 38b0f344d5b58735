// Package aerospike observes a namespace of Aerospike, or of Headroom's gateway, through statistics and scans.
//
// Start reading at Observe.
package aerospike

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"headroom/loadgen/probe"
	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target/aerospike"
	"headroom/loadgen/target/drivers"
	"headroom/loadgen/target/headroom"
	"headroom/planner/internal/observe"
	"headroom/planner/model"
	"headroom/planner/requirements"
	aerostore "headroom/planner/store/aerospike"
	"headroom/workloads/display"
)

// aerospikeCluster holds the methods of *aerospike.Target that this package uses.
type aerospikeCluster interface {
	probe.AerospikeCluster
	Sample(ctx context.Context, q aerospike.SampleRequest) ([]aerospike.SampledRecord, error)
}

// aerospikeNamespace is one namespace of a cluster.
type aerospikeNamespace struct {
	cluster    aerospikeCluster
	name       string
	nodeStats  []serverinfo.Table // the statistics of the nodes that responded
	sets       []serverinfo.Table // the statistics of each set on each of those nodes
	isHeadroom bool               // the servers are Headroom nodes
}

// Observe observes a namespace through the statistics of its nodes.
func Observe(ctx context.Context, cfg *observe.Config) (*observe.Observation, error) {
	opening, cancel := context.WithTimeout(ctx, observe.ConnectTimeout)
	defer cancel()
	t, err := drivers.Open(opening, &cfg.Target, headroom.Config{})
	if err != nil {
		return nil, err
	}
	defer t.Close()
	c, ok := t.(aerospikeCluster)
	if !ok {
		return nil, fmt.Errorf("%s has no statistics", cfg.Target.Scheme)
	}
	return (&aerospikeNamespace{cluster: c, name: cfg.Target.Namespace}).observe(ctx, cfg)
}

func (a *aerospikeNamespace) observe(ctx context.Context, cfg *observe.Config) (*observe.Observation, error) {
	seen := &observe.Observation{Name: "aerospike " + cfg.Target.Addrs[0]}
	if err := a.readStatistics(ctx, seen); err != nil {
		return nil, err
	}

	// The nodes share their settings, so the first node stands for all.
	first, responding := a.nodeStats[0], float64(len(a.nodeStats))
	copies := cmp.Or(first.Sum("replication-factor"), first.Sum("effective_replication_factor"))
	seen.Servers = observe.SourcedValue{Value: max(first.Sum("ns_cluster_size"), responding), Source: "nodes of the cluster"}
	seen.Copies = observe.SourcedValue{Value: copies, Source: "as configured"}
	seen.AddMode(first["strong-consistency"] == "true")

	// A node that does not respond is assumed to have as many records as the others.
	records := a.sumOverNodes("master_objects") * seen.Servers.Value / responding
	if records == 0 {
		return nil, fmt.Errorf("the namespace %q has no records: nothing to plan for", a.name)
	}
	ns := observe.Namespace{Name: a.name, Flash: first["storage-engine"] == "device"}
	ns.Records = observe.SourcedValue{Value: records, Source: "master_objects of all nodes"}
	if a.sumOverNodes("migrate_tx_partitions_remaining") > 0 {
		ns.Warn("The cluster is rebalancing, so the number of records may be too low.")
	}

	a.recordIndexes(seen, &ns)
	a.recordSettings(seen, &ns)
	a.sampleSets(ctx, &ns)
	ns.Note("The servers do not count partial updates separately, so they are planned as whole writes.")
	seen.Namespaces = []observe.Namespace{ns}

	if err := a.watchLoad(ctx, cfg, seen); err != nil {
		return nil, err
	}
	return seen, nil
}

// recordIndexes records the memory that secondary indexes and set indexes need for each record.
func (a *aerospikeNamespace) recordIndexes(seen *observe.Observation, ns *observe.Namespace) {
	// Each statistic has one name since version 7, and another before.
	secondaryBytes := a.sumOverNodes("sindex_used_bytes", "memory_used_sindex_bytes")
	setBytes := a.sumOverNodes("set_index_used_bytes", "memory_used_set_index_bytes")

	if secondaryBytes > 0 {
		seen.AddDependency(requirements.Queries)
	}
	if medium := a.nodeStats[0]["sindex-type"]; medium == "flash" || medium == "pmem" {
		ns.Warn("Secondary indexes take %s on %s, which plans do not include.", display.Bytes(secondaryBytes), medium)
		secondaryBytes = 0
	}
	ns.Costs.IndexBytes = (secondaryBytes + setBytes) / a.sumOverNodes("objects")
}

// watchLoad polls the counters of every node, and records the load and the features that the application uses.
func (a *aerospikeNamespace) watchLoad(ctx context.Context, cfg *observe.Config, seen *observe.Observation) error {
	w := observe.Watcher{ListServers: a.cluster.Servers, ReadServer: func(addr string) (observe.Snapshot, error) {
		node, err := a.readNode(ctx, addr)
		if err != nil {
			return observe.Snapshot{}, err
		}
		return observe.Snapshot{Counts: aerospikeCounts(a.name, node.Namespace), Gauges: aerospikeGauges(node.Namespace, node.Stats)}, nil
	}}
	if err := w.Watch(ctx, cfg.WatchDuration, seen); err != nil {
		return err
	}
	seen.AddDependencies(seen.CountersInUse(w.MeanRates(), w.Totals()))

	processes := w.Processes()
	for _, p := range processes {
		p.Rates[observe.Rejections] = 0
		if slices.Contains(p.Faults, requirements.WritesStopped) {
			p.Rates[observe.Rejections] = p.Rates[failedWritesCounter]
		}
	}
	seen.RecordProcesses(processes, &seen.Namespaces[0])
	return nil
}

// failedWritesCounter counts the writes that failed for any reason. While the node has stopped writes, these failures count as
// rejections.
var failedWritesCounter = observe.CostCounter("failed writes")

// recordSettings records the persistence and eviction of the namespace.
func (a *aerospikeNamespace) recordSettings(seen *observe.Observation, ns *observe.Namespace) {
	first := a.nodeStats[0]
	ns.DefaultTTL = first.Sum("default-ttl")
	ns.SyncWrite = ns.Flash && first["storage-engine.commit-to-device"] == "true"
	ns.Storage.FlashIndex = ns.Flash && first["index-type"] == "flash"
	algorithm, ratio := first["storage-engine.compression"], first.Number("data_compression_ratio")
	if slices.Contains(requirements.CompressionAlgorithms, algorithm) && ratio > 0 && ratio <= 1 {
		ns.Storage.Compression, ns.Storage.CompressionRatio = algorithm, model.Exact(ratio)
	}

	// A namespace in memory is durable too, if it has a file or a device behind it.
	hasBacking := first["storage-engine.file[0]"] != "" || first["storage-engine.device[0]"] != ""
	if ns.Flash || first["storage-engine"] == "pmem" || hasBacking {
		seen.SetDurable(ns.SyncWrite)
	}
	evicts := first.Sum("storage-engine.evict-used-pct", "evict-sys-memory-pct", "evict-indexes-memory-pct",
		"high-water-memory-pct", "high-water-disk-pct", "evicted_objects") > 0
	if evicts {
		seen.Settings.EvictionPolicy = requirements.TTLPolicy
	}
	if float64(len(a.nodeStats)) < seen.Servers.Value {
		seen.MarkUnknown(requirements.UnknownTopology)
	}
}

// aerospikeGauges interprets the statistics of a namespace and of its node.
func aerospikeGauges(t, node serverinfo.Table) observe.Gauges {
	stopWritesFill := cmp.Or(t.Sum("storage-engine.stop-writes-used-pct")/100, aerostore.StopWritesFill)
	g := observe.Gauges{UsedBytes: t.Sum("data_used_bytes"), LimitBytes: t.Sum("data_total_bytes") * stopWritesFill, Keys: t.Sum("objects"),
		HasEvicted: t.Sum("evicted_objects") > 0, UsedCores: node.Sum("process_cpu_pct") / 100}
	if t["stop_writes"] == "true" || t["clock_skew_stop_writes"] == "true" {
		g.Faults = append(g.Faults, requirements.WritesStopped)
	}
	if t.Sum("unavailable_partitions", "dead_partitions") > 0 {
		g.Faults = append(g.Faults, requirements.Unavailable)
	}
	return g
}

func (a *aerospikeNamespace) readNode(ctx context.Context, addr string) (*probe.Aerospike, error) {
	ctx, cancel := context.WithTimeout(ctx, observe.RequestTimeout)
	defer cancel()
	return probe.ReadAerospike(ctx, a.cluster, addr, a.name)
}

func (a *aerospikeNamespace) addSets(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, observe.RequestTimeout)
	defer cancel()
	sets, err := probe.ReadAerospikeSets(ctx, a.cluster, addr, a.name)
	a.sets = append(a.sets, sets...)
	return err
}

// readStatistics reads the nodes that respond and have the namespace. If there is none, it returns the last node's error.
func (a *aerospikeNamespace) readStatistics(ctx context.Context, seen *observe.Observation) error {
	failure := errors.New("no node responds")
	for _, addr := range a.cluster.Servers() {
		node, err := a.readNode(ctx, addr)
		if err == nil {
			err = a.addSets(ctx, addr)
		}
		if err != nil {
			failure = fmt.Errorf("%s: %w", addr, err)
			seen.Warn("Node %s does not respond (%v). Its records are estimated from the others.", addr, err)
			seen.AddFault(requirements.ServerDown, addr)
			continue
		}
		failure = a.addNode(addr, node, seen)
	}

	if len(a.nodeStats) == 0 {
		return failure
	}
	return nil
}

// addNode records the snapshot of one node. It returns an error if that lacks the statistics of the namespace.
func (a *aerospikeNamespace) addNode(addr string, node *probe.Aerospike, seen *observe.Observation) error {
	if !node.MasterObjects.Known {
		if node.Namespaces == nil || slices.Contains(node.Namespaces, a.name) {
			return fmt.Errorf("%s does not report the statistics of %q: %.100q", addr, a.name, node.NamespaceResponse)
		}
		return fmt.Errorf("the cluster has no namespace %q; it has %s", a.name, strings.Join(node.Namespaces, ", "))
	}
	a.nodeStats = append(a.nodeStats, node.Namespace)

	a.isHeadroom = node.Edition == "Headroom"
	seen.CurrentCluster.Store = observe.StoreID(aerostore.Name, node.Build)
	if a.isHeadroom {
		seen.CurrentCluster.Store = model.StoreID{Name: model.DefaultStore}
	}

	// All nodes list the same namespaces, so only the first one causes a warning.
	if others := len(node.Namespaces) - 1; others > 0 && len(a.nodeStats) == 1 {
		seen.MarkUnknown(requirements.UnknownTopology)
		seen.Warn("The cluster has %s that share its servers and are not observed. Observe each, and list them all under \"namespaces\".",
			display.Plural(others, "other namespace"))
	}

	connections := node.Stats.Sum("client_connections")
	if connections > seen.Clients.Connections.Value {
		seen.Clients.Connections = observe.SourcedValue{Value: connections, Source: "client_connections of the node with the most"}
	}
	return nil
}

// sumOverNodes adds up statistics of the namespace over all nodes.
func (a *aerospikeNamespace) sumOverNodes(keys ...string) (total float64) {
	for _, node := range a.nodeStats {
		total += node.Sum(keys...)
	}
	return total
}

// aerospikeCounts interprets the counters of a namespace on one node. Operations that fail or
// are filtered out count too, because they cost the server about as much.
func aerospikeCounts(ns string, stats serverinfo.Table) observe.Counts {
	counts := observe.Counts{}
	add := func(v float64, kind observe.OpClass, name string) {
		counts[kind.NamedCounter(ns, name)] += v
	}
	addFeature := func(v float64, f requirements.Feature) { add(v, observe.ClassFeature, string(f)) }
	outcomes := func(prefix string) float64 {
		return stats.Sum(prefix+"_success", prefix+"_complete", prefix+"_not_found", prefix+"_filtered_out", prefix+"_error",
			prefix+"_timeout", prefix+"_abort")
	}
	// A proxied request is counted by the node that executes it, under from_proxy.
	for _, origin := range []string{"client", "batch_sub", "from_proxy", "from_proxy_batch_sub", "udf_sub", "ops_sub"} {
		udfs := outcomes(origin + "_udf")
		add(outcomes(origin+"_read"), observe.ClassRead, "")
		add(outcomes(origin+"_write"), observe.ClassWrite, "")
		add(outcomes(origin+"_delete"), observe.ClassRemove, "")
		add(stats.Sum(origin+"_lang_read_success"), observe.ClassRead, "")
		add(udfs-stats.Sum(origin+"_lang_read_success"), observe.ClassUpdate, "")
		addFeature(udfs, requirements.UDFs)
		addFeature(stats.Sum(origin+"_read_filtered_out", origin+"_write_filtered_out", origin+"_delete_filtered_out", origin+"_udf_filtered_out"),
			requirements.Expressions) // the server counts only the expressions that did not match
		counts[observe.Hits] += stats.Sum(origin + "_read_success")
		counts[observe.Misses] += stats.Sum(origin + "_read_not_found")
		counts[failedWritesCounter] += stats.Sum(origin + "_write_error")
		add(stats.Sum(origin+"_tsvc_error", origin+"_tsvc_timeout"), observe.ClassUnmodelled, "requests rejected before execution")
	}
	add(stats.Sum("read_touch_success"), observe.ClassUpdate, "")
	for _, kind := range []string{"short_basic", "long_basic", "aggr", "udf_bg", "ops_bg"} {
		addFeature(outcomes("si_query_"+kind), requirements.Queries)
		if strings.HasSuffix(kind, "basic") {
			add(outcomes("pi_query_"+kind), observe.ClassUnmodelled, "scans")
		} else {
			addFeature(outcomes("pi_query_"+kind), requirements.Queries)
		}
	}
	add(stats.Sum("scan_basic_complete"), observe.ClassUnmodelled, "scans") // before version 6
	addFeature(stats.Sum("query_basic_complete", "query_lookups"), requirements.Queries)
	addFeature(outcomes("mrt_roll_forward"), requirements.Transactions)
	// Past rejections at stop_writes have no counter, so a zero here would not mean that there were none.
	if invalid := stats.Sum("fail_record_too_big", "fail_key_busy"); invalid > 0 {
		counts[observe.InvalidWrites] = invalid
	}
	counts[observe.Evictions], counts[observe.Expirations] = stats.Sum("evicted_objects"), stats.Sum("expired_objects")
	return counts
}
