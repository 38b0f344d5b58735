package serverstats

import (
	"maps"
	"strings"
	"time"

	"headroom/loadgen/probe"
	"headroom/loadgen/result"
)

// aerospikeCPUPeriod is the period in which Aerospike replaces process_cpu_pct with the mean of the period that just ended.
const aerospikeCPUPeriod = 10 * time.Second

// aerospikeReading interprets the snapshot of a node.
func aerospikeReading(node *probe.Aerospike, limits Limits) *Reading {
	stats, ns := node.Stats, node.Namespace
	r := newReading(result.ProductAerospike, maps.Clone(stats))
	for key, value := range ns {
		r.Raw["namespace."+key] = value
	}

	r.Server.Version = strings.TrimSpace(node.Build + " " + node.Edition)
	r.Server.Cores = limits.Cores
	r.Server.Settings = ns.Select("replication-factor", "effective_replication_factor", "strong-consistency", "write-commit-level-override",
		"rack-id", "storage-engine", "storage-engine.commit-to-device", "default-ttl", "storage-engine.evict-used-pct")
	maps.Copy(r.Server.Settings, node.Network.Select("heartbeat.interval", "heartbeat.timeout"))
	r.Instance = node.NodeID

	g := &r.Gauges
	g.ViewKey = stats["cluster_key"]
	g.Members = int(stats.Number("cluster_size"))
	g.CPUPct = stats.Number("process_cpu_pct")
	r.cpuPeriod = aerospikeCPUPeriod
	g.Evicted = int64(ns.Number("evicted_objects"))
	g.StopWrites = ns["stop_writes"] == "true"
	g.PartitionsLeft = int64(ns.Number("migrate_tx_partitions_remaining"))
	g.Unavailable = int64(ns.Number("unavailable_partitions", "dead_partitions"))
	g.UsedBytes = int64(ns.Number("index_used_bytes", "data_used_bytes"))
	if g.UsedBytes < 0 { // servers before 7.0 use other names
		g.UsedBytes = int64(ns.Number("memory_used_bytes"))
	}

	in := stats.Number("fabric_bulk_recv_rate", "fabric_ctrl_recv_rate", "fabric_meta_recv_rate", "fabric_rw_recv_rate")
	out := stats.Number("fabric_bulk_send_rate", "fabric_ctrl_send_rate", "fabric_meta_send_rate", "fabric_rw_send_rate")
	if in >= 0 && out >= 0 {
		r.netRates = &trafficRates{in, out}
		r.NetInBytes = 0
		r.NetOutBytes = 0
	}

	r.markNotMeasured(limits.Cores == 0, "CPU utilization: Aerospike does not report its number of cores (give --target-cores)")
	r.markNotMeasured(true, "CPU in the first 10 to 20 s of a run: Aerospike reports it for ten seconds at a time")
	r.markNotMeasured(true, "resident memory: Aerospike reports only the bytes of its index and data")
	r.markNotMeasured(true, "client traffic and network utilization: Aerospike reports only the traffic between its nodes")
	return r.markMissingStats(limits)
}
