package serverstats

import (
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strings"

	"headroom/loadgen/probe"
	"headroom/loadgen/result"
)

// RedisConfigKeys are the settings that INFO does not report.
var RedisConfigKeys = []string{
	"save", "appendonly", "appendfsync", "min-replicas-to-write", "io-threads",
	"cluster-node-timeout", "cluster-require-full-coverage",
}

// RedisReading interprets the snapshot of a server that speaks the Redis protocol.
func RedisReading(server *probe.RedisServer, limits Limits) *Reading {
	info, config := server.Info, server.Config
	r := newReading(result.ProductRedis, info)
	r.Server.Version = info["redis_version"]
	if server.Product == probe.ProductValkey || server.Product == probe.ProductHeadroom {
		r.Server.Product, r.Server.Version = string(server.Product), server.Version
	}
	r.Server.Cores = 1 // commands run on the main thread
	if limits.Cores > 0 {
		r.Server.Cores = min(1, limits.Cores)
	}
	r.Server.Settings = info.Select("role", "connected_slaves", "cluster_enabled", "aof_enabled", "maxmemory", "maxmemory_policy")
	maps.Copy(r.Server.Settings, config)

	if server.Product == probe.ProductHeadroom {
		r.Server.Cores = limits.Cores // a node serves requests on all its cores
		r.Server.Settings[result.GatewaySetting] = result.ProductRedis
		r.markNotMeasured(limits.Cores == 0, "CPU utilization: INFO does not report the node's number of cores (give --target-cores)")
	}

	r.Instance = server.RunID
	r.CPUSec = info.Number("used_cpu_sys", "used_cpu_user")
	r.BusySec = info.Number("used_cpu_sys_main_thread", "used_cpu_user_main_thread")
	if r.BusySec < 0 { // servers before 6.2 do not report the main thread's time
		r.BusySec = r.CPUSec
	}
	r.NetInBytes, r.NetOutBytes = info.Number("total_net_input_bytes"), info.Number("total_net_output_bytes")

	g := &r.Gauges
	g.RSSBytes = int64(info.Number("used_memory_rss"))
	g.UsedBytes = int64(info.Number("used_memory"))
	g.Evicted = int64(info.Number("evicted_keys"))
	limit := info.Number("maxmemory")
	g.StopWrites = limit > 0 && info["maxmemory_policy"] == "noeviction" && float64(g.UsedBytes) >= limit
	g.Members = 1
	g.ViewKey = shortHash(r.Instance, info["role"])
	if server.Cluster != nil && server.Cluster.Nodes != nil {
		r.readClusterNodes(server.Cluster.Nodes)
	}

	r.markNotMeasured(len(config) == 0, "persistence settings: the server rejects CONFIG GET")
	return r.markMissingStats(limits)
}

// readClusterNodes sets the members, the view key and the peers.
func (r *Reading) readClusterNodes(nodes []probe.ClusterNode) {
	var members []string
	for _, node := range nodes {
		if node.HasFailed || node.IsJoining {
			continue
		}
		members = append(members, fmt.Sprint(node.ID, !node.IsReplica))
		if node.Addr != "" && !node.IsSelf {
			r.Peers = append(r.Peers, node.Addr)
		}
	}
	slices.Sort(members)
	r.Gauges.Members = len(members)
	r.Gauges.ViewKey = shortHash(append(members, r.Instance)...)
}

// shortHash returns a view key that changes whenever one of the parts does.
func shortHash(parts ...string) string {
	h := fnv.New32a()
	h.Write([]byte(strings.Join(parts, "\n")))
	return fmt.Sprintf("%08x", h.Sum32())
}
